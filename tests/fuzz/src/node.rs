//! What the node reads beyond the protocol: messages of replication, payloads of `RESTORE`, its configuration.

use bytes::BytesMut;
use korum_node::command::key::rdb;
use korum_node::config::Config;
use korum_node::dispatch::glance::{Sight, put_key, take_key};
use korum_node::replication::answer::Answer;
use korum_node::replication::effect::Effect;
use korum_node::replication::message::{self, Body};
use korum_protocol::peer::frame::{VERSION, VERSION_MIN};
use korum_protocol::rdb::form::{VERSION_MAX, VERSION_VALKEY};
use korum_protocol::rdb::payload;
use korum_protocol::rope::Rope;

/// Messages of a primary with the effects in them, and answers of a replica. The first byte chooses.
pub fn replication(input: &[u8]) {
    let Some((&kind, mut rest)) = input.split_first() else { return };
    if kind % 2 == 0 {
        let version = if kind % 4 == 0 { VERSION_MIN } else { VERSION };
        if let Ok(answer) = Answer::decode(rest, version) {
            assert_eq!(Answer::decode(&answer.encode(version), version), Ok(answer));
        }
        return;
    }
    while let Ok(message) = message::decode(&mut rest) {
        let mut written = Rope::default();
        message.encode(&mut written);
        assert_eq!(message::decode(&mut &written.flat()[..]).as_ref(), Ok(&message));
        let (Body::Effects { mut bytes, .. } | Body::Passing { mut bytes } | Body::Chunk { mut bytes, .. }) =
            message.body
        else {
            continue;
        };
        while let Ok(effect) = Effect::decode(&mut bytes) {
            let _ = effect.key();
        }
    }
}

/// A value that was written here gives itself back. The first byte says whose format it is.
pub fn restore(input: &[u8]) {
    let Some((&whose, body)) = input.split_first() else { return };
    let mut sealed = body.to_vec();
    payload::finish(&mut sealed, if whose % 2 == 0 { VERSION_MAX } else { VERSION_VALKEY });
    if let Ok(value) = rdb::restore(&sealed) {
        let own = rdb::restore(&rdb::dump(value.as_ref())).expect("what was written can be read");
        assert_eq!(rdb::restore(&rdb::dump(own.as_ref())), Ok(own));
    }
}

/// A configuration that is accepted is the same after printing and reading it.
pub fn config(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    if let Ok(mut config) = Config::of_text(text) {
        // A text alone leaves this to the machine.
        config.limits.threads = config.limits.threads.max(1);
        let printed = config.to_toml();
        let again = Config::of_text(&printed).expect("what was printed can be read");
        assert_eq!(again.to_toml(), printed);
    }
}

/// The keys of a glance, and its sights: what is read is written as the bytes that it was read from.
pub fn glance(input: &[u8]) {
    let (mut rest, mut keys) = (input, Vec::new());
    while let Some((slot, key)) = take_key(&mut rest) {
        put_key(&mut keys, slot, None, key);
        assert_eq!(keys.len() + rest.len(), input.len());
    }
    assert!(input.starts_with(&keys));
    let (mut rest, mut sights) = (input, BytesMut::new());
    while let Some(sight) = Sight::take(&mut rest) {
        sight.put(&mut sights);
        assert_eq!(sights.len() + rest.len(), input.len());
    }
    assert!(input.starts_with(&sights));
}

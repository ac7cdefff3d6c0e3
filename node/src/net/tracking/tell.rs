//! The messages that say what is outdated.
//!
//! For: their form, and the connection that gets them for a client.
//! Not here: who is told of what (`table`, `broadcast`).

use std::collections::BTreeMap;

use korum_protocol::resp::ProtocolVersion::{self, Resp2, Resp3};
use korum_protocol::resp::ReplyWriter;

use super::Tracked;
use super::broadcast::Issue;
use crate::net::clients::Flag;
use crate::net::herald::Fanout;
use crate::net::outbox::{Frame, Versions};

/// What stands before the keys. In RESP2 they go to another client, which listens to this channel.
fn head(version: ProtocolVersion) -> &'static [u8] {
    match version {
        Resp3 => b">2\r\n$10\r\ninvalidate\r\n",
        Resp2 => b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n",
    }
}

/// Tells clients that a key, or everything, is outdated.
pub(super) fn tell(
    clients: &mut BTreeMap<u64, Tracked>,
    ids: &[u64],
    key: Option<&[u8]>,
    fanout: &mut Fanout<'_>,
) {
    let mut message = Versions::of(|reply: &mut ReplyWriter<'_>| {
        reply.raw(head(reply.version()));
        let Some(key) = key else { return reply.null() };
        reply.array(1);
        reply.bulk(key);
    });
    for id in ids {
        if let Some(tracked) = clients.get_mut(id) {
            tracked.hand(|version| message.frame(version), fanout);
        }
    }
}

/// Gives a bulletin to its readers. If one cannot hear now it is closed, since that one may want the next key.
pub(super) fn issue(clients: &mut BTreeMap<u64, Tracked>, begun: &Issue<'_>, fanout: &mut Fanout<'_>) {
    let message = |version| Frame::ending_in(head(version), begun.bulletin.share());
    for id in begun.readers() {
        if !clients.get_mut(id).is_some_and(|tracked| tracked.hand(message, fanout)) {
            begun.bulletin.close();
        }
    }
}

impl Tracked {
    /// Hands a message to the connection that gets it for this client, in that one's RESP; false if there is none.
    fn hand(&mut self, message: impl FnOnce(ProtocolVersion) -> Frame, fanout: &mut Fanout<'_>) -> bool {
        let redirect = self.redirect.as_ref().map(|target| target.upgrade());
        let (target, version) = match &redirect {
            None if self.client.version() == Resp3 => (&self.client, Resp3),
            Some(Some(target)) if target.version() == Resp3 => (target, Resp3),
            Some(Some(target)) if target.has_flag(Flag::Subscribed) => (target, Resp2),
            None | Some(Some(_)) => return false,
            Some(None) => {
                self.tell_broken(fanout);
                return false;
            }
        };
        fanout.push(target, message(version));
        true
    }

    /// Tells it once that the client is gone that got its messages.
    fn tell_broken(&mut self, fanout: &mut Fanout<'_>) {
        self.client.set_flag(Flag::TrackingBroken, true);
        if !std::mem::replace(&mut self.is_broken, true) && self.client.version() == Resp3 {
            let frame = Frame::write(Resp3, |reply| {
                reply.push(2);
                reply.bulk(b"tracking-redir-broken");
                reply.integer(self.client.redirect());
            });
            fanout.push(&self.client, frame);
        }
    }
}

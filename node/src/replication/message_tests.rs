//! Messages come back as they were written, and what is malformed is refused.

use super::*;

fn position(era: u64, sequence: u64) -> Position {
    Position { era: Epoch(era), sequence }
}

fn service(place: u64) -> Service {
    let token = Token { node: u64::MAX, booth: place, number: 3 };
    Service { place: HashPosition::new(place), token }
}

#[test]
fn a_chunk_that_ends_before_it_begins_or_has_more_services_than_are_kept_is_refused() {
    for (to, services) in [(0, 0), (2, SERVICES_MAX + 1)] {
        let body = Body::Chunk { from: 1, to, services: vec![service(1); services], bytes: &b""[..] };
        let mut out = Rope::new();
        Message { partition: 7, era: Epoch(3), body }.encode(&mut out);
        assert_eq!(decode(&mut &out.into_bytes()[..]), Err(Malformed));
    }
}

/// One of each kind.
pub fn messages() -> Vec<Message<&'static [u8]>> {
    let at = |body| Message { partition: 7, era: Epoch(3), body };
    vec![
        at(Body::Effects { first: 9, count: 2, bytes: &b"effects"[..] }),
        at(Body::Passing { bytes: b"" }),
        at(Body::Compare { question: 5, path: Path::new() }),
        at(Body::Repair {
            from: position(2, 4),
            common: position(2, 3),
            path: [position(2, 3), position(3, 1)].into_iter().collect(),
            steps: vec![HashPosition::new(1 << 47)],
            ahead: vec![HashPosition::new(7), HashPosition::new(8)],
            services: vec![service(7), service(8)],
            bytes: b"states",
        }),
        at(Body::Chunk { from: 1, to: u64::MAX, services: vec![service(2)], bytes: b"chunk" }),
        at(Body::Part { begins: true, bytes: b"part" }),
        at(Body::Complete { path: [position(3, 11)].into_iter().collect() }),
        at(Body::Uses { bytes: b"report" }),
    ]
}

#[test]
fn messages_read_back_in_order() {
    let mut out = Rope::new();
    messages().iter().for_each(|message| message.encode(&mut out));
    let out = out.into_bytes();
    let mut input = &out[..];
    for message in messages() {
        assert_eq!(decode(&mut input), Ok(message));
    }
    assert!(input.is_empty());
}

#[test]
fn truncated_messages_are_refused() {
    for message in messages() {
        let mut out = Rope::new();
        message.encode(&mut out);
        let out = out.into_bytes();
        assert!((out.len()..out.len() + 20).contains(&message.size()));
        for end in 0..out.len() {
            assert_eq!(decode(&mut &out[..end]), Err(Malformed), "{message:?} cut at {end}");
        }
    }
}

#[test]
fn paths_that_are_too_long_or_out_of_order_or_end_elsewhere_are_refused() {
    let refused = |path: Path| {
        let mut out = Rope::new();
        let message: Message<&[u8]> = Message { partition: 7, era: Epoch(3), body: Body::Complete { path } };
        message.encode(&mut out);
        assert_eq!(decode(&mut &out.into_bytes()[..]), Err(Malformed));
    };
    refused([position(2, 1), position(3, 1), position(3, 2)].into_iter().collect());
    refused((0..=PATH_MAX as u64).map(|era| position(era, 1)).collect());
    refused(Path::new());
    refused([position(2, 1)].into_iter().collect());
    refused([position(3, u64::MAX)].into_iter().collect());
}

//! A holder that is half-way through a stream, and what each turn of events makes of it.

use korum_protocol::id::{Epoch, Incarnation, NodeId, Position};
use korum_protocol::map::{MapChange, Move, View};

use super::world::{Book, PARTITION, empty_partition};
use crate::command::test_maps;
use crate::replication::effect::Effects;
use crate::replication::message::{Body, Message};
use crate::replication::replica::{Refused, receive};
use crate::replication::transition::{Me, transition};
use crate::store::{Garbage, Partition, Source, StringRef, ValueRef};

struct Holder {
    partition: Partition,
    view: View,
    me: Me,
    primary: NodeId,
    era: Epoch,
}

impl Holder {
    /// It has the key `old`, and a stream has brought `new`.
    fn streamed() -> Self {
        let view = test_maps::after(&test_maps::single(64), &test_maps::join(2));
        let view = view.apply(&MapChange::SetReplication { replication: 2 }).unwrap_or(view);
        let view = test_maps::caught_up(&view);
        let row = view.row(PARTITION);
        let (primary, node, era) = (row.holders[0], row.holders[1], row.era);
        let me = Me { node, run: view.map.nodes[&node].incarnation };
        let mut holder = Self { partition: empty_partition(0), view, me, primary, era };
        holder.adopt(&[]);
        holder.bring(b"old");
        holder.complete().expect("it follows");
        holder.bring(b"new");
        assert!(holder.partition.keyspace.is_staging());
        holder
    }

    fn adopt(&mut self, changes: &[MapChange]) {
        self.view = test_maps::after(&self.view, changes);
        let _ = transition(&mut self.partition, PARTITION, self.me, &self.view, false, &Book(&[], 0));
    }

    fn receive(&mut self, body: Body<&[u8]>) -> Result<(), Refused> {
        let (message, row) =
            (Message { partition: PARTITION, era: self.era, body }, self.view.row(PARTITION));
        let (source, garbage) = (&Source::none(), &mut Garbage::default());
        receive(&mut self.partition, self.me.node, self.primary, row, &message, source, garbage).map(drop)
    }

    fn bring(&mut self, key: &[u8]) {
        let mut effects = Effects::new(true);
        effects.set(self.partition.keyspace.place(key), ValueRef::String(StringRef::Integer(1)), None);
        self.receive(Body::Passing { bytes: &effects.rope().flat() }).expect("it follows");
    }

    fn position(&self) -> Position {
        Position { era: self.era, sequence: 1 }
    }

    fn complete(&mut self) -> Result<(), Refused> {
        self.receive(Body::Complete { path: [self.position()].into_iter().collect() })
    }

    #[track_caller]
    fn assert_has_only(&self, key: &[u8]) {
        let keyspace = &self.partition.keyspace;
        assert!(keyspace.contains(key) && keyspace.len() == 1 && !keyspace.is_staging());
    }
}

#[test]
fn a_whole_stream_replaces_what_it_had() {
    let mut holder = Holder::streamed();
    holder.complete().expect("it follows");
    holder.assert_has_only(b"new");
}

#[test]
fn as_the_successor_it_serves_what_it_had_and_acknowledges_nothing_of_its_predecessor() {
    let mut holder = Holder::streamed();
    let (node, at) = (holder.primary, holder.position());
    holder.adopt(&[MapChange::MarkDown { node, incarnation: holder.view.map.nodes[&node].incarnation }]);
    let (path, steps, ahead, services) = Default::default();
    let repair = Body::Repair { from: at, common: at, path, steps, ahead, services, bytes: &[][..] };
    assert!(matches!(holder.receive(repair), Err(Refused::NotFollowing(_))));
    assert!(matches!(holder.complete(), Err(Refused::NotFollowing(_))));
    holder.assert_has_only(b"old");
}

#[test]
fn once_it_is_dropped_the_stream_goes_on_in_place() {
    let mut holder = Holder::streamed();
    let Me { node, run: incarnation } = holder.me;
    let drops = vec![Move { partition: PARTITION, era: holder.era, node, incarnation }];
    holder.adopt(&[MapChange::DropHolders { drops }]);
    holder.assert_has_only(b"new");
    assert_eq!(holder.partition.history.position(), None);
}

#[test]
fn its_next_run_keeps_nothing_of_the_stream() {
    let mut holder = Holder::streamed();
    holder.me.run = Incarnation(holder.me.run.0 + 1);
    holder.adopt(&[]);
    holder.assert_has_only(b"old");
}

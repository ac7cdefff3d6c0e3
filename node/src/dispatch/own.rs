//! Requests that a node writes itself.
//!
//! For: running one that stands for a whole command (a transaction, a script) on its partition, here or as a task; keeping
//! short ones without an allocation for each.
//! Not here: their form (`command::unit`), asking many partitions (`fan`).
//!
//! A short one that runs here at once is no task: its reply stands among the others, as that of any command.

use std::cell::RefCell;
use std::mem::{replace, take};

use bytes::{Bytes, BytesMut};
use korum_protocol::command::{CommandSpec, lookup, resolve};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::resp::request::RequestParser;
use korum_protocol::resp::{Args, ProtocolVersion, ReplyWriter};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope};

use super::batch::Batch;
use super::caller::Caller;
use super::parts::{Into, TaskRequest};
use super::reader;
use crate::command::LENGTHY_BYTES;
use crate::executor::aside_if;
use crate::node::Node;
use crate::store::Source;

/// Requests and replies that are kept share allocations of so many bytes: some dozens of them.
const SHARED_BYTES: usize = 4 << 10;
/// More than a header takes, with the end of its string, bytes.
const FRAMING_BYTES: usize = 32;

thread_local! {
    /// Where a request is written, and read again.
    static DESK: RefCell<(Rope, RequestParser)> = RefCell::new((Rope::new(), RequestParser::unlimited()));
}

/// What a batch keeps of them.
#[derive(Default)]
pub(super) struct Own {
    /// What is left of the last allocation.
    room: BytesMut,
    /// Those that ran here and only read, so that they may have to be repeated: by command, with their partitions.
    pub reads: Vec<(usize, PartitionId, Bytes)>,
}

impl Own {
    /// The request of these arguments.
    pub fn encode(&mut self, args: &Args<'_>) -> Bytes {
        self.write(args.bytes() + FRAMING_BYTES * (1 + args.len()), |room| {
            let mut writer = ReplyWriter::new(room, ProtocolVersion::Resp2);
            writer.array(args.len());
            args.iter().for_each(|word| writer.bulk(word));
        })
        .freeze()
    }

    /// Empties `scratch` of the reply to one; behind a short reply its room stays.
    pub fn take_reply(&mut self, scratch: &mut Rope) -> Rope {
        if !scratch.is_flat() || scratch.len() > SHARED_BYTES / 4 {
            return take(scratch);
        }
        let reply = self.keep(scratch.copied());
        scratch.clear();
        reply.into()
    }

    fn keep(&mut self, bytes: &[u8]) -> BytesMut {
        self.write(bytes.len(), |room| room.extend_from_slice(bytes))
    }

    /// What `write` appends, which is `most` bytes at most.
    fn write(&mut self, most: usize, write: impl FnOnce(&mut BytesMut)) -> BytesMut {
        if !self.room.try_reclaim(most) {
            self.room = BytesMut::with_capacity(most.max(SHARED_BYTES));
        }
        write(&mut self.room);
        if most > SHARED_BYTES { take(&mut self.room) } else { self.room.split() }
    }
}

/// Runs the request that `write` appends on a partition, as all of the opened command. Its long strings may be parts of
/// the batch's source.
pub(super) fn run(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    caller: Caller,
    write: impl FnOnce(&Source, &mut Rope),
) {
    at_desk(|request, parser| {
        write(&batch.means.source, request);
        if request.len() >= HELD_BYTES_MIN {
            return submit_rope(batch, node, view, partition, take(request), caller);
        }
        let (request, before) = (request.copied(), batch.operations.len());
        let args = parser.whole(request).expect("a request that was just encoded");
        let (spec, is_here) = (command_of(&args), view.row(partition).primary == Some(node.id()));
        if !(is_here && batch.execute(node, partition, spec, &args, caller, Into::Out)) {
            let request = batch.own.keep(request).freeze();
            batch.postpone(spec, partition, TaskRequest::Part(request), false);
        } else if let Some(read) = batch.operations.get(before).filter(|operation| !operation.is_write) {
            let request = batch.own.keep(request).freeze();
            batch.own.reads.push((read.command, partition, request));
        }
    });
}

/// Runs a short request on a partition of this node; its reply is the batch's scratch. False if it cannot run now.
pub(super) fn run_into_scratch(
    batch: &mut Batch,
    node: &Node,
    partition: PartitionId,
    caller: Caller,
    write: impl FnOnce(&mut Rope),
) -> bool {
    at_desk(|request, parser| {
        write(request);
        let args = parser.whole(request.copied()).expect("a request that was just encoded");
        batch.scratch.clear();
        batch.execute(node, partition, command_of(&args), &args, caller, Into::Scratch)
    })
}

/// Makes a request a task of the opened command, which is done already if it can run here and now.
pub(super) fn submit(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    request: Bytes,
    caller: Caller,
) {
    submit_by(&mut RequestParser::unlimited(), batch, node, view, partition, request, caller);
}

/// The same for the request that `write` appends; a short one takes no allocation of its own.
pub(super) fn submit_written(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    caller: Caller,
    write: impl FnOnce(&mut Rope),
) {
    at_desk(|request, parser| {
        write(request);
        if request.len() >= HELD_BYTES_MIN {
            return submit_rope(batch, node, view, partition, take(request), caller);
        }
        let request = batch.own.keep(request.copied()).freeze();
        submit_by(parser, batch, node, view, partition, request, caller);
    });
}

fn submit_by(
    parser: &mut RequestParser,
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    request: Bytes,
    caller: Caller,
) {
    let args = parser.whole(&request).expect("a request that was just encoded");
    let spec = command_of(&args);
    let is_here = view.row(partition).primary == Some(node.id());
    batch.scratch.clear();
    let is_done = is_here && batch.execute(node, partition, spec, &args, caller, Into::Scratch);
    batch.postpone(spec, partition, TaskRequest::Part(request), false);
    if is_done {
        batch.answer_last();
    }
}

/// As [`submit`], for one that may hold long strings. If joining them is lengthy, that is left to [`Batch::join_request`], and
/// the batch takes no more commands.
pub(super) fn submit_rope(
    batch: &mut Batch,
    node: &Node,
    view: &View,
    partition: PartitionId,
    request: Rope,
    caller: Caller,
) {
    if request.is_flat() {
        submit(batch, node, view, partition, request.into_bytes(), caller);
    } else if request.len() < LENGTHY_BYTES {
        let joined = Source::joined(request);
        let (request, outer) = (joined.buffer().clone(), replace(&mut batch.means.source, joined));
        submit(batch, node, view, partition, request, caller);
        batch.means.source = outer;
    } else {
        // Nobody asks which command it is before it has been read.
        let any = lookup(b"exec").expect("it is in the table");
        batch.postpone(any, partition, TaskRequest::Whole, false);
        let is_here = view.row(partition).primary == Some(node.id());
        batch.unjoined = Some(Unjoined { request, is_here });
    }
}

/// The request of a batch's last task, while it is in pieces.
pub(super) struct Unjoined {
    request: Rope,
    /// It will run on this node, as a lengthy command.
    pub is_here: bool,
}

impl Batch {
    /// Makes one buffer of the request that is in pieces, where nobody waits for that. From then on it is the source.
    /// Its bytes, if there is one.
    pub(super) async fn join_request(&mut self) -> Option<usize> {
        let request = self.unjoined.take()?.request;
        let bytes = request.len();
        let (request, joined) = aside_if(true, || {
            let joined = Source::joined(request);
            (reader::parse(joined.buffer()).expect("a request that was just encoded"), joined)
        })
        .await;
        let spec = command_of(&request.args());
        self.keep(request.into());
        let task = self.tasks.last_mut().expect("it has closed the batch");
        (task.spec, task.request) = (spec, TaskRequest::Part(joined.buffer().clone()));
        self.means.source = joined;
        Some(bytes)
    }
}

/// Lends this thread's place for a request, empty, and its parser.
fn at_desk<T>(work: impl FnOnce(&mut Rope, &mut RequestParser) -> T) -> T {
    DESK.with_borrow_mut(|(request, parser)| {
        request.clear();
        work(request, parser)
    })
}

/// Which command such a request is.
pub(super) fn command_of(args: &Args<'_>) -> &'static CommandSpec {
    resolve(args).expect("what nodes tell each other is in the table")
}

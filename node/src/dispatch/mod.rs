//! The gates that a command passes, in order:
//!
//! 1. `resolve` (in `korum_protocol::command`): is there such a command, with so many arguments?
//! 2. `admit`: may this connection run it now? `rights`: and its user, on these keys?
//!    What is `plain` needs no closer look in most states of a connection.
//! 3. `route`: where do its keys live?
//! 4. `place`: run it here at once (`local`), or leave a task; `split` takes multi-key commands apart.
//! 5. `finish`: wait once, for acknowledgements (`settle`) and for other nodes (`remote`); what is lengthy has its `turn`,
//!    and so has a long write that needs `room`.
//! 6. `assemble`: the replies, in request order; `count`: what was run, for the statistics.
//!
//! `GET`, `MGET` and `SET` of short strings run in rows (`short`); the `GET`s of many clients at once in a `glance`.
//! Commands without keys are answered by `keyless`, those that wait for the cluster by `alone` (`WAIT` by `wait`, for what
//! was `written`; `SHUTDOWN` by `stop`, those that wait for something to come by `blocking`); those that speak for the whole
//! cluster on the client port by `everywhere` (which asks by `fan` what is not `vacant`), some of them about databases by `databases` and `sizes`,
//! `KEYS` by `keys`, those of a slot by `slot_keys`, which keys stand out by `notable`;
//! what each node knows for itself by `others`; what is said between `MULTI` and `EXEC` is queued by
//! `transaction`; scripts find their way through `scripts`, functions through `functions`; messages go out by
//! `publish`, those about keys by `events`, and scripts wait for `receipts` of theirs; thousands of `subscriptions` change in steps;
//! new values of settings take effect in `settings`.
//! Transactions and scripts reach their partitions as requests of the node's `own`; a blocking pop and `WATCH` are tried `at_once`.
//! Primaries hear of `copy_reads`, so that they do not evict those keys.

pub mod caller;
pub mod admit;
pub mod rights;
pub mod users;
pub mod plain;
pub mod route;
pub mod execute;
mod parts;
mod means;
pub mod batch;
pub mod reader;
mod place;
mod local;
pub mod room;
pub mod short;
pub mod glance;
mod forwarded;
pub mod split;
pub mod slices;
mod own;
mod fan;
pub mod everywhere;
pub mod others;
mod notable;
pub mod databases;
pub mod sizes;
mod slot_keys;
pub mod keys;
mod vacant;
pub mod blocking;
pub mod transaction;
pub mod at_once;
pub mod publish;
pub mod events;
pub mod subscriptions;
pub mod track;
pub mod copy_reads;
pub mod scripts;
mod brief;
pub mod functions;
pub mod settings;
mod finish;
mod turn;
mod receipts;
mod remote;
mod settle;
mod repeat;
pub mod written;
mod wait;
mod assemble;
mod count;
pub mod keyless;
pub mod alone;
mod stop;

pub use batch::Batch;
pub use caller::Caller;
pub use route::Port;
pub use turn::Patron;

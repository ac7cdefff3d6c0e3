//! `MULTI` and `EXEC`: several calls as one unit.
//!
//! For: transactions, and changes that depend on what was read ([`Client::watch`]).
//! Not here: connections of one's own (`own`).
//!
//! The commands of a transaction travel as one piece, so they need no connection of their own; only `WATCH` does.

use std::future::Future;
use std::time::Duration;

use bytes::BytesMut;
use korum_protocol::placement::slot::slot_of;
use korum_protocol::resp::decode::{Reply, encode_request};
use tokio::time::{Instant, sleep};

use crate::args::{Args, ToArgs};
use crate::batch::Batch;
use crate::batch::sealed::Orders;
use crate::client::Client;
use crate::copies::ReadFrom;
use crate::error::{AttemptError, Error, ServerError};
use crate::execute::{judge, only};
use crate::request::{Name, Order, Request};
use crate::retry::{Failure, backoff, with_jitter};
use crate::target::Route;

/// First pause after somebody else was faster.
const PAUSE_FIRST: Duration = Duration::from_millis(1);
/// Longest pause.
const PAUSE_LONGEST: Duration = Duration::from_millis(100);

impl Client {
    /// Executes calls as one atomic unit, in their order; all of their values.
    ///
    /// The keys have to be in one slot: give them a common `{hash tag}`.
    /// Nobody ever sees half of it, also not after a failover.
    ///
    /// ```no_run
    /// # async fn example(client: korum_client::Client) -> Result<(), korum_client::Error> {
    /// let (orders, ()) =
    ///     client.transaction((client.incr("{user:7}:orders"), client.set("{user:7}:last", "tea"))).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. A command that fails when it is executed (`WRONGTYPE`) does not stop the others, as in Redis;
    /// its error is returned.
    pub async fn transaction<B: Batch>(&self, calls: B) -> Result<B::Values, Error> {
        let Some(unit) = unit(calls.orders())? else { return values::<B>(Vec::new()) };
        match self.core().execute(unit).await? {
            Reply::Array(replies) => values::<B>(replies),
            other => Err(Error::UnexpectedReply { expected: "the answers", got: crate::reply::kind(&other) }),
        }
    }

    /// As [`Client::transaction`], with the reply of `EXEC` as it is.
    #[cfg(feature = "redis")]
    pub(crate) async fn transaction_reply(&self, calls: Vec<crate::Call<'_, Reply>>) -> Result<Reply, Error> {
        match unit(crate::batch::sealed::Batch::orders(calls))? {
            Some(unit) => self.core().execute(unit).await,
            None => Ok(Reply::Array(Vec::new())),
        }
    }

    /// Changes keys depending on what they hold: `change` reads what it needs and returns the calls that are to be
    /// executed as one unit. If a watched key was changed by somebody else in the meantime, nothing is executed and
    /// `change` runs again, until the client's request deadline.
    ///
    /// The keys, and those of the calls, have to be in one slot. An error that `change` returns ends it.
    /// `change` has to read the watched keys from their primary, and through this client or a clone of it: a replica, or
    /// another client's near cache, may answer with what is older than the watch.
    ///
    /// ```no_run
    /// # async fn example(client: korum_client::Client) -> Result<(), korum_client::Error> {
    /// let (stock,) = client
    ///     .watch("stock", || async {
    ///         let stock: i64 = client.get("stock").await?.unwrap_or(0);
    ///         Ok::<_, korum_client::Error>((client.getset::<i64>("stock", (stock - 1).max(0)),))
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `change`, and as [`Client::transaction`]; [`Error::Unavailable`] if the keys kept changing.
    pub async fn watch<B, E, F, C>(&self, keys: impl ToArgs, mut change: C) -> Result<B::Values, E>
    where
        B: Batch,
        E: From<Error>,
        F: Future<Output = Result<B, E>>,
        C: FnMut() -> F,
    {
        let keys = Args::new().with(keys);
        let watch = watch_request(Args::new().with("WATCH").with(&keys))?;
        let core = self.core();
        let began = Instant::now();
        let deadline = began + core.settings.request_deadline;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let epoch = core.epoch();
            let failed = match core.own_link(watch.route) {
                None => crate::execute::not_served(),
                Some(mut own) => match judge(only(own.exchange(&watch, deadline).await)) {
                    Err(failed) => failed,
                    Ok(_) => {
                        // What the primary answers from now on is not older than the watch; what is kept here may be.
                        if let Some(near) = &core.near {
                            keys.iter().for_each(|key| near.forget(key));
                        }
                        let Some(unit) = unit(change().await?.orders())? else {
                            return Ok(values::<B>(Vec::new())?);
                        };
                        match judge(only(own.exchange(&unit, deadline).await)) {
                            Ok(Reply::Array(replies)) => {
                                own.release();
                                return Ok(values::<B>(replies)?);
                            }
                            Ok(_) => {
                                own.release();
                                (Failure::Busy, changed())
                            }
                            Err((Failure::Unknown, last)) if !unit.repeatable => {
                                core.wanted.poke();
                                return Err(Error::UnknownOutcome { command: "exec".into(), last }.into());
                            }
                            Err(failed) => failed,
                        }
                    }
                },
            };
            let (failure, last) = failed;
            if let (Failure::Final, AttemptError::NotServed(error)) = (failure, &last) {
                return Err(Error::Server(error.clone()).into());
            }
            let pause = with_jitter(backoff(attempts - 1, PAUSE_FIRST, PAUSE_LONGEST), rand::random());
            if Instant::now() + pause >= deadline {
                let waited = began.elapsed();
                return Err(Error::Unavailable { command: "watch".into(), attempts, waited, last }.into());
            }
            sleep(pause).await;
            if failure != Failure::Busy {
                core.wanted.newer_than(epoch, None, deadline.min(Instant::now() + PAUSE_LONGEST)).await;
            }
        }
    }
}

fn changed() -> AttemptError {
    AttemptError::NotServed(ServerError::new("TRYAGAIN a watched key was changed by somebody else"))
}

/// `WATCH`, which the command table keeps from shared connections.
fn watch_request(args: Args) -> Result<Request, Error> {
    let mut slots = args.iter().skip(1).map(slot_of);
    let slot = slots.next().ok_or_else(|| Error::Request("watch needs a key".into()))?;
    let is_one_slot = slots.all(|other| other == slot);
    drop(slots);
    if !is_one_slot {
        return Err(cross_slot("watched keys"));
    }
    let (route, name) = (Route::Slot(slot), Name::Known("watch"));
    Ok(Request {
        bytes: args.into_request(),
        count: 1,
        route,
        repeatable: true,
        name,
        reads: ReadFrom::Primary,
        waits: None,
    })
}

/// `MULTI`, the commands, `EXEC`; `None` without a command.
fn unit(orders: Orders) -> Result<Option<Request>, Error> {
    let mut bytes = BytesMut::new();
    encode_request(&["MULTI"], &mut bytes);
    let (mut count, mut repeatable, mut route) = (2, true, Route::AnyNode);
    for order in orders.0 {
        let Order::One(request) = order? else { return Err(cross_slot("keys of a command")) };
        match (route, request.route) {
            (_, Route::AnyNode) => {}
            (Route::AnyNode, slot) => route = slot,
            (known, slot) if known == slot => {}
            _ => return Err(cross_slot("keys of a transaction")),
        }
        bytes.extend_from_slice(&request.bytes);
        repeatable &= request.repeatable;
        count += 1;
    }
    encode_request(&["EXEC"], &mut bytes);
    let (bytes, name) = (bytes.freeze(), Name::Known("exec"));
    Ok((count > 2).then_some(Request {
        bytes,
        count,
        route,
        repeatable,
        name,
        reads: ReadFrom::Primary,
        waits: None,
    }))
}

fn cross_slot(what: &str) -> Error {
    Error::Request(format!("CROSSSLOT the {what} lie in different slots; give them a common {{hash tag}}"))
}

/// The values of what was executed, or the first error.
fn values<B: Batch>(replies: Vec<Reply>) -> Result<B::Values, Error> {
    let results = replies.into_iter().map(|reply| match reply {
        Reply::Error(text) => Err(Error::Server(ServerError::new(&String::from_utf8_lossy(&text)))),
        reply => Ok(reply),
    });
    B::values(B::answers(results))
}

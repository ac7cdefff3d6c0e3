//! The hauls of one worker: those that are under way, and the line of the others.
//!
//! For: whose turn it is. Who asks for less goes sooner, and nobody is passed for ever: a place in line is where the one
//! before has left, plus the bytes that are asked for (Golestani, "A self-clocked fair queueing scheme", 1994).
//! Not here: what a haul is, and what it weighs (`haul`); when those under way are not waited for any more (`throng`).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use crate::executor::lock;
use crate::net::connection::throng::{Throng, Ticket};

/// Only its worker changes it.
#[derive(Default)]
#[repr(align(128))] // no line of a cache is shared with that of another worker
pub struct Dock(Mutex<State>);

#[derive(Default)]
struct State {
    under_way: Throng,
    /// What those take.
    bytes: usize,
    line: BTreeMap<Place, Waker>,
    /// The furthest that has had its turn, and the last number that was given.
    last: Place,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    bytes: u64,
    /// Among equals, who came first goes first.
    number: u64,
}

/// A haul is under way until this is dropped.
pub struct Haul {
    dock: Arc<Dock>,
    ticket: Ticket,
    bytes: usize,
}

/// A place in line, until this is dropped.
struct InLine<'a> {
    dock: &'a Dock,
    place: Place,
}

impl Dock {
    /// One that takes so many bytes, and has this weight, is under way from now on, whether there is room or not.
    pub fn begin(self: &Arc<Self>, bytes: usize, weight: usize) -> Haul {
        let mut state = lock(&self.0);
        state.bytes += bytes;
        Haul { dock: Arc::clone(self), ticket: state.under_way.join(weight), bytes }
    }

    /// What those under way take.
    pub fn bytes(&self) -> usize {
        lock(&self.0).bytes
    }

    /// Would another one have to wait?
    pub fn has_line(&self) -> bool {
        let state = lock(&self.0);
        state.under_way.is_dense() || !state.line.is_empty()
    }

    /// Waits for the turn of who asks for so many bytes; `lacks_memory` as for [`Throng::admits`]. Safe to cancel.
    pub async fn turn(&self, bytes: usize, lacks_memory: impl Fn() -> bool) {
        let in_line = InLine { dock: self, place: lock(&self.0).place_for(bytes) };
        poll_fn(|context| {
            let mut state = lock(&self.0);
            state.line.insert(in_line.place, context.waker().clone());
            let is_first = state.line.keys().next() == Some(&in_line.place);
            if !is_first || !state.under_way.admits(context, &lacks_memory) {
                return Poll::Pending;
            }
            state.last.bytes = state.last.bytes.max(in_line.place.bytes);
            Poll::Ready(())
        })
        .await;
    }
}

impl State {
    fn place_for(&mut self, bytes: usize) -> Place {
        self.last.number += 1;
        Place { bytes: self.last.bytes + bytes as u64, number: self.last.number }
    }

    fn wake_first(&self) {
        self.line.values().take(1).for_each(Waker::wake_by_ref);
    }
}

impl Drop for Haul {
    fn drop(&mut self) {
        let mut state = lock(&self.dock.0);
        state.bytes -= self.bytes;
        if state.under_way.leave(&self.ticket) {
            state.wake_first();
        }
    }
}

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.dock.0);
        state.line.remove(&self.place);
        state.wake_first();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::Context;
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;
    use crate::net::connection::throng::WEIGHT_MAX;

    type Waiter<'a> = (usize, Pin<Box<dyn Future<Output = ()> + 'a>>);

    fn is_through((_, waiter): &mut Waiter<'_>) -> bool {
        waiter.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test(start_paused = true)]
    async fn who_asks_for_less_goes_sooner_but_nobody_is_passed_for_ever() {
        let dock = Arc::new(Dock::default());
        let waiter = |bytes| -> Waiter<'_> { (bytes, Box::pin(dock.turn(bytes, || false))) };
        let (mut line, mut order) = (vec![waiter(100), waiter(99), waiter(30)], Vec::new());
        for _ in 0..6 {
            let under_way = dock.begin(1, WEIGHT_MAX);
            assert!(!line.iter_mut().any(is_through));
            drop(under_way);
            let first = line.iter_mut().position(is_through).expect("there is room");
            order.push(line.remove(first).0);
            line.extend((order.last() == Some(&30)).then(|| waiter(30)));
        }
        assert_eq!(order, [30, 30, 30, 99, 100, 30]);
        drop(line);
        assert!(!dock.has_line() && dock.bytes() == 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_line_goes_on_though_nothing_ends_and_its_first_has_gone() {
        let (dock, began) = (Arc::new(Dock::default()), Instant::now());
        let _never_ends = dock.begin(1, WEIGHT_MAX);
        let [first, second] = [1, 2].map(|bytes| {
            let dock = Arc::clone(&dock);
            tokio::spawn(async move { dock.turn(bytes, || false).await })
        });
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(!first.is_finished() && !second.is_finished());
        first.abort();
        tokio::time::timeout(Duration::from_secs(1), second).await.unwrap().unwrap();
        assert_eq!(began.elapsed(), Duration::from_millis(20));
    }
}

//! Under which name a command that may wait is known to other nodes.
//!
//! For: as few names as commands wait at once, however many clients come and go. A command takes a booth that is free, and
//! the next number of that booth; so who knows of a later number may forget an earlier one (`tend`).
//! Not here: what is remembered under those names (`store::served`).

use std::sync::{Mutex, MutexGuard};

use korum_protocol::id::NodeId;
use rand::Rng;

use crate::env::random::random;
use crate::executor::lock;
use crate::store::served::Token;

/// The booths of a node.
#[derive(Default)]
pub struct Booths(Mutex<Free>);

#[derive(Default)]
struct Free {
    /// Of the last command in each booth that is free; the booth that was left last is taken first.
    last: Vec<Token>,
    /// Booths that there are.
    count: u64,
}

/// A command's booth; dropping it says that nobody will ask for that command again.
pub(super) struct Booth<'a> {
    booths: &'a Booths,
    pub token: Token,
}

impl Booths {
    /// A booth for a command of a client of this `node`.
    pub(super) fn take(&self, node: NodeId) -> Booth<'_> {
        let mut free = self.free();
        let token = free.last.pop().map(|last| Token { number: last.number.wrapping_add(1), ..last });
        let token = token.unwrap_or_else(|| {
            free.count += 1;
            Token { node: node.0, booth: free.count, number: random().next_u64() }
        });
        Booth { booths: self, token }
    }

    fn free(&self) -> MutexGuard<'_, Free> {
        lock(&self.0)
    }
}

impl Drop for Booth<'_> {
    fn drop(&mut self) {
        self.booths.free().last.push(self.token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_booth_has_one_command_at_a_time_and_numbers_them_in_a_row() {
        let booths = Booths::default();
        let (first, beside) = (booths.take(NodeId(7)), booths.take(NodeId(7)));
        let token = first.token;
        assert_ne!(token.booth, beside.token.booth);
        drop(first);
        assert_eq!(booths.take(NodeId(7)).token, Token { number: token.number.wrapping_add(1), ..token });
    }
}

//! The time of the cluster.
//!
//! For: telling which keys have expired. By the clock of this machine, living ones might be left out or deleted.
//! Not here: how long something takes.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use korum_protocol::resp::decode::Reply;

use crate::node::Node;

/// A clock that was set once.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Unix time then.
    shown: Duration,
    set: Instant,
}

impl Clock {
    /// That of this machine.
    pub fn local() -> Self {
        Self { shown: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(), set: Instant::now() }
    }

    /// That of a node, and never ahead of it; the local one for a user without `TIME`.
    pub async fn of(node: &mut Node) -> Self {
        let shown = node.call(&["TIME"]).await.ok().as_ref().and_then(time_in);
        shown.map_or_else(Self::local, |shown| Self { shown, set: Instant::now() })
    }

    /// Unix ms.
    pub fn now_ms(self) -> u64 {
        (self.shown + self.set.elapsed()).as_millis() as u64
    }
}

fn time_in(reply: &Reply) -> Option<Duration> {
    let Reply::Array(parts) = reply else { return None };
    let number = |at: usize| str::from_utf8(parts.get(at)?.as_bytes()?).ok()?.parse::<u32>().ok();
    Some(Duration::from_secs(number(0)?.into()) + Duration::from_micros(number(1)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_seconds_and_microseconds() {
        let time = |parts: &[&'static str]| {
            time_in(&Reply::Array(parts.iter().map(|&part| Reply::Bulk(part.into())).collect()))
        };
        assert_eq!(time(&["1800000000", "5000"]), Some(Duration::from_millis(1_800_000_000_005)));
        assert_eq!((time(&["1"]), time(&["-1", "0"])), (None, None));
    }
}

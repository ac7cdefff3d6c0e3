//! Waiting for a state, with a deadline; never for a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Calls `probe` until it says `Ok`, and returns that; panics with its last reason once `limit` is over.
///
/// # Panics
/// When the deadline passes.
pub fn until<T>(what: &str, limit: Duration, mut probe: impl FnMut() -> Result<T, String>) -> T {
    let begin = Instant::now();
    loop {
        match probe() {
            Ok(value) => return value,
            Err(why) if begin.elapsed() > limit => panic!("{what}: not after {limit:?}: {why}"),
            Err(_) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}

/// The same for what takes a moment, and is so or not.
///
/// # Panics
/// When it is not so after ten seconds.
pub fn so(what: &str, mut is_so: impl FnMut() -> bool) {
    until(what, Duration::from_secs(10), || if is_so() { Ok(()) } else { Err("it is not so".to_owned()) });
}

/// Checks a bound on a time of which a busy host may take as much by itself. It does so now and then, and a node that
/// has the fault every time: so the best of some measurements counts. `measure` gets the number of its attempt, must
/// not gain by earlier ones, and returns what was measured and the bound.
///
/// # Panics
/// When none is below its bound.
#[track_caller]
pub fn assert_quick(what: &str, measure: impl FnMut(usize) -> (Duration, Duration)) {
    const ATTEMPTS: usize = 6;
    let missed: Vec<_> = (0..ATTEMPTS).map(measure).take_while(|(time, bound)| time >= bound).collect();
    assert!(missed.len() < ATTEMPTS, "{what}: times and their bounds were {missed:?}");
}

/// Sets a flag when it goes, so also when the test fails: threads of a scope that work until then would never end
/// otherwise, and the test with them.
pub struct Ends<'a>(pub &'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

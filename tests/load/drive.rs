//! A run: requests are sent, answers are timed, and the outcome is told.
//!
//! For: the loop around `connection`, `keys`, `pace` and `histogram`.
//! Not here: the command line (`options`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use mio::{Events, Interest, Poll, Token};
use serde_json::{Value, json};

use crate::connection::{Answer, Connection, owners};
use crate::histogram::Histogram;
use crate::keys::{Chance, KEY_BYTES, Keys, share_out, write};
use crate::options::{End, KeysOf, Options, Test};
use crate::pace::Pace;

/// What wakes up for the pace.
const PACE: Token = Token(usize::MAX);
/// A run fails when nothing is answered for so long.
const SILENCE: Duration = Duration::from_secs(20);
/// Bytes that values are cut from, beside those of the longest: letters, so that no server takes them for a number.
const LETTERS: usize = 1 << 20;

/// Does what was asked for.
pub fn run(options: &Options) -> Result<Value, String> {
    let owners = owners(&options.slots_of)?;
    let keys = share_out(options, &owners);
    let ports = &options.nodes;
    let tls = options.authority.as_deref().map(crate::wire::trusting).transpose()?;
    let open =
        |number: usize| Connection::open(ports[number % ports.len()], number % ports.len(), tls.as_ref());
    let mut connections =
        (0..options.connections.max(ports.len())).map(open).collect::<Result<Vec<_>, _>>()?;
    if keys.iter().any(|keys| keys.count() == 0) {
        return Err(
            "there is no key for one of the nodes; more --keys, or look whether it has slots".to_owned()
        );
    }
    let mut run = Run::new(options, keys);
    let outcome = run.drive(&mut connections);
    outcome.map_err(|error| format!("after {} answers: {error}", run.all.total()))?;
    let error = connections.into_iter().find_map(|connection| connection.error);
    Ok(run.told(error))
}

struct Run<'a> {
    options: &'a Options,
    requests: Requests<'a>,
    /// How many are still to be sent; without end when time ends it.
    left: u64,
    began: Instant,
    began_ms: u64,
    seconds: f64,
    all: Histogram,
    window: Histogram,
    window_end: u64,
    windows: Vec<Value>,
    over: u64,
    errors: u64,
    nothing: u64,
}

impl<'a> Run<'a> {
    fn new(options: &'a Options, keys: Vec<Keys>) -> Self {
        let left = match options.end {
            End::Requests(count) => count,
            End::After(_) | End::InputClosed => u64::MAX,
            End::EachKeyOnce if options.keys_of == KeysOf::Any => keys[0].count() as u64,
            End::EachKeyOnce => keys.iter().map(|keys| keys.count() as u64).sum(),
        };
        Self {
            options,
            requests: Requests::new(options, keys),
            left,
            began: Instant::now(),
            began_ms: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64),
            seconds: 0.0,
            all: Histogram::default(),
            window: Histogram::default(),
            window_end: options.window.map_or(u64::MAX, nanos),
            windows: Vec::new(),
            over: 0,
            errors: 0,
            nothing: 0,
        }
    }

    fn now(&self) -> u64 {
        nanos(self.began.elapsed())
    }

    fn drive(&mut self, connections: &mut [Connection]) -> std::io::Result<()> {
        let mut poll = Poll::new()?;
        for (number, connection) in connections.iter_mut().enumerate() {
            poll.registry().register(
                &mut connection.wire.stream,
                Token(number),
                Interest::READABLE | Interest::WRITABLE,
            )?;
        }
        let mut pace = self
            .options
            .rate
            .map(|rate| Pace::new(rate, self.options.pipeline, poll.registry(), PACE))
            .transpose()?;
        self.began = Instant::now();
        let end = match self.options.end {
            End::After(time) => nanos(time),
            _ => u64::MAX,
        };
        let is_closed = Arc::new(AtomicBool::new(false));
        if self.options.end == End::InputClosed {
            watch_input(is_closed.clone());
        }
        let mut turn = 0;
        if pace.is_none() {
            connections.iter_mut().try_for_each(|connection| self.fill(connection))?;
        }
        let mut events = Events::with_capacity(1024);
        loop {
            if self.now() >= end || is_closed.load(Ordering::Relaxed) {
                self.left = 0;
            }
            if let Some(pace) = &mut pace {
                self.send_due(pace, connections, &mut turn)?;
            }
            if self.left == 0 && connections.iter().all(|connection| connection.under_way.is_empty()) {
                break;
            }
            let answered = self.all.total();
            poll.poll(&mut events, Some(SILENCE))?;
            for event in events.iter().filter(|event| event.token() != PACE) {
                let connection = &mut connections[event.token().0];
                connection.flush()?;
                self.receive(connection)?;
                if pace.is_none() && connection.under_way.is_empty() {
                    self.fill(connection)?;
                }
            }
            if events.is_empty() && self.all.total() == answered {
                return Err(std::io::Error::other(format!("no answer for {SILENCE:?}")));
            }
        }
        self.seconds = self.began.elapsed().as_secs_f64();
        self.close_window();
        Ok(())
    }

    /// Closed loop: as many requests as one connection may have under way.
    fn fill(&mut self, connection: &mut Connection) -> std::io::Result<()> {
        let now = self.now();
        for _ in 0..self.options.pipeline {
            if self.left == 0 || !self.requests.append(connection) {
                break;
            }
            self.left -= 1;
            connection.under_way.push_back(now);
        }
        connection.flush()
    }

    /// Paced: what is due by now, as many in a row on a connection as it would have under way in a closed loop.
    fn send_due(
        &mut self,
        pace: &mut Pace,
        connections: &mut [Connection],
        turn: &mut usize,
    ) -> std::io::Result<()> {
        let now = self.now();
        let row = self.options.pipeline;
        let first = *turn / row;
        let mut failed = 0;
        while self.left > 0 && pace.due() <= now && failed < connections.len() * row {
            let connection = &mut connections[*turn / row % connections.len()];
            *turn += 1;
            if !self.requests.append(connection) {
                failed += 1; // its node has been asked for all of its keys
                continue;
            }
            failed = 0;
            connection.under_way.push_back(pace.due());
            pace.advance();
            self.left -= 1;
        }
        for number in first..turn.div_ceil(row).min(first + connections.len()) {
            connections[number % connections.len()].flush()?;
        }
        if failed == connections.len() * row {
            self.left = 0;
        }
        if self.left > 0 { pace.arm(self.now()) } else { Ok(()) }
    }

    fn receive(&mut self, connection: &mut Connection) -> std::io::Result<()> {
        let now = self.now();
        if now >= self.window_end {
            self.close_window();
        }
        let over = nanos(self.options.over);
        connection.receive(|answer, began| {
            let took = now.saturating_sub(began);
            self.all.record(took);
            self.window.record(took);
            self.over += u64::from(took > over);
            self.errors += u64::from(answer == Answer::Error);
            self.nothing += u64::from(answer == Answer::Nothing);
        })
    }

    fn close_window(&mut self) {
        let Some(length) = self.options.window.map(nanos) else { return };
        let classes: Vec<_> =
            self.window.classes().map(|(upper, count)| json!([upper / 1000, count])).collect();
        let from = self.window_end.saturating_sub(length) / 1_000_000;
        self.windows
            .push(json!({"at_ms": self.began_ms + from, "max_us": self.window.max() / 1000, "us": classes}));
        self.window.clear();
        self.window_end = (self.now() / length + 1) * length;
    }

    fn told(self, error: Option<String>) -> Value {
        let micros = |share: f64| self.all.quantile(share) as f64 / 1000.0;
        let mut told = json!({
            "requests": self.all.total(), "seconds": self.seconds, "per_second": self.all.total() as f64 / self.seconds,
            "errors": self.errors, "first_error": error, "nothing": self.nothing, "over": self.over,
            "p50_us": micros(0.5), "p99_us": micros(0.99), "p999_us": micros(0.999), "p9999_us": micros(0.9999),
            "max_us": self.all.max() as f64 / 1000.0,
        });
        if self.options.window.is_some() {
            told["windows"] = Value::Array(self.windows);
        }
        told
    }
}

/// Makes requests.
struct Requests<'a> {
    options: &'a Options,
    keys: Vec<Keys>,
    /// With keys in turn: the place of the next one of each node.
    next: Vec<usize>,
    chance: Chance,
    letters: Vec<u8>,
}

impl<'a> Requests<'a> {
    fn new(options: &'a Options, keys: Vec<Keys>) -> Self {
        let mut chance = Chance::new(options.seed);
        let letters = (0..LETTERS + options.size.end()).map(|_| b'a' + chance.below(26) as u8).collect();
        Self { options, next: vec![0; keys.len()], keys, chance, letters }
    }

    /// The next request for a connection; false when its node has been asked for every key.
    fn append(&mut self, connection: &mut Connection) -> bool {
        let node = connection.node;
        let place = if self.options.end == End::EachKeyOnce {
            // each key once, whichever node is asked for it
            let next =
                if self.options.keys_of == KeysOf::Any { &mut self.next[0] } else { &mut self.next[node] };
            *next += 1;
            *next - 1
        } else {
            self.chance.below(self.keys[node].count())
        };
        if place >= self.keys[node].count() {
            return false;
        }
        let mut key = [0; KEY_BYTES];
        write(self.keys[node].number(place), self.options.is_tagged, &mut key);
        let test = match self.options.test {
            Test::Mixed if self.chance.below(4) == 0 => Test::Set,
            Test::Mixed => Test::Get,
            test => test,
        };
        let out = &mut connection.out;
        match test {
            Test::Set => self.append_set(&key, out),
            Test::Get | Test::Mixed => one_key(b"*2\r\n$3\r\nGET\r\n$16\r\n", &key, out),
            Test::Delete => one_key(b"*2\r\n$3\r\nDEL\r\n$16\r\n", &key, out),
        }
        true
    }

    fn append_set(&mut self, key: &[u8], out: &mut Vec<u8>) {
        let (least, most) = (*self.options.size.start(), *self.options.size.end());
        let size = if least == most { least } else { least + self.chance.below(most - least + 1) };
        let start = self.chance.below(LETTERS);
        let parts: &[u8] = if self.options.px.is_some() { b"*5" } else { b"*3" };
        out.extend_from_slice(parts);
        one_key(b"\r\n$3\r\nSET\r\n$16\r\n", key, out);
        bulk(&self.letters[start..start + size], out);
        if let Some(px) = self.options.px {
            out.extend_from_slice(b"$2\r\nPX\r\n");
            bulk(decimal(px, &mut [0; 20]), out);
        }
    }
}

fn one_key(before: &[u8], key: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(before);
    out.extend_from_slice(key);
    out.extend_from_slice(b"\r\n");
}

fn bulk(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'$');
    out.extend_from_slice(decimal(bytes.len() as u64, &mut [0; 20]));
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn decimal(mut number: u64, digits: &mut [u8; 20]) -> &[u8] {
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return &digits[at..];
        }
    }
}

/// Sets the flag at the end of the input.
fn watch_input(is_closed: Arc<AtomicBool>) {
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        is_closed.store(true, Ordering::Relaxed);
    });
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_what_servers_expect() {
        let mut out = Vec::new();
        let options = Options { size: 3..=3, px: Some(1500), ..Options::default() };
        let mut requests = Requests::new(&options, vec![Keys::All { from: 0, step: 1, count: 1 }]);
        requests.letters.fill(b'x');
        requests.append_set(b"key:000000000000", &mut out);
        let wanted = "*5\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$3\r\nxxx\r\n$2\r\nPX\r\n$4\r\n1500\r\n";
        assert_eq!(String::from_utf8(out).unwrap(), wanted);
    }
}

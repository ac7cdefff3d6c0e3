//! Hit ratios of the eviction by use, against an exact LRU, on traces of requests.
//!
//! `cargo bench -p korum-node --bench hits -- FILE…`, where each line of a file is `key` or `key,size`, as numbers, and
//! stands for a read and, on a miss, a write. Both caches hold exactly as many bytes of keys and values, so this tries the
//! policy alone; `scripts/bench hits` tries a node. Values have 100 bytes, or with `--sizes` what the trace says.
//! `--partitions N` spreads the keys over so many (4096 unless given).

#![expect(clippy::print_stdout, reason = "a table is what it is for")]

use std::env;
use std::fs;

use korum_node::env::random::random;
use korum_node::replication::effect::Effects;
use korum_node::store::evict::{Dial, Policy, ROUND_SHARE, Wish};
use korum_node::store::{Garbage, HashPosition, Keyspace, ValueRef};

/// Per cent of all bytes that fit.
const SHARES: [usize; 4] = [1, 5, 10, 25];
const VALUE_BYTES: usize = 100;
const KEY_BYTES: usize = size_of::<usize>();

struct Trace {
    requests: Vec<usize>,
    /// Bytes of key and value, by the number of the key.
    sizes: Vec<usize>,
}

impl Trace {
    fn read(path: &str, has_sizes: bool) -> Self {
        let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
        let (mut requests, mut sizes) = (Vec::new(), Vec::new());
        for line in text.lines() {
            let mut numbers = line.split(',').map_while(|word| word.trim().parse::<usize>().ok());
            let key = numbers.next().unwrap_or_else(|| panic!("{path}: not a number: {line}"));
            sizes.resize(sizes.len().max(key + 1), 0);
            sizes[key] = KEY_BYTES + numbers.next().filter(|_| has_sizes).unwrap_or(VALUE_BYTES);
            requests.push(key);
        }
        Self { requests, sizes }
    }

    /// Misses of a store with room for so many bytes.
    fn misses_by_use(&self, room: usize, partitions: usize) -> usize {
        let policy = Policy::named("allkeys-lru").expect("it evicts");
        let wish = Wish { policy, share: ROUND_SHARE, bytes_max: usize::MAX, now_ms: 0 };
        let mut store: Vec<_> = (0..partitions).map(|_| (Keyspace::new(7), Vec::new())).collect();
        let (mut dial, mut effects, mut held, mut misses) = (Dial::new(random()), Effects::new(false), 0, 0);
        for &number in &self.requests {
            let key = number.to_le_bytes();
            let (keyspace, numbers) = &mut store[HashPosition::of(1, &key).get() as usize % partitions];
            let place = keyspace.place(&key);
            if keyspace.read(place, 0, &mut effects).is_some() {
                continue;
            }
            let value = vec![b'v'; self.sizes[number] - KEY_BYTES];
            keyspace.put(place, ValueRef::string(&value), None, &mut Garbage::default());
            numbers.push(number);
            (held, misses) = (held + self.sizes[number], misses + 1);
            while held > room {
                let mut hand = dial.lend(partitions, usize::MAX).expect("no other is lent");
                let (keyspace, numbers) = &mut store[hand.partition().expect("it was lent for one")];
                if hand.visit(keyspace, &wish, &mut effects).evicted > 0 {
                    let gone = numbers.extract_if(.., |number| !keyspace.contains(&number.to_le_bytes()));
                    held -= gone.map(|number| self.sizes[number]).sum::<usize>();
                    effects.clear();
                }
                dial.take_back(hand);
            }
        }
        misses
    }

    /// The same of an exact LRU.
    fn misses_by_lru(&self, room: usize) -> usize {
        let mut last_uses = vec![None; self.sizes.len()];
        let (mut oldest, mut held, mut misses) = (self.requests.iter().enumerate(), 0, 0);
        for (now, &number) in self.requests.iter().enumerate() {
            if last_uses[number].replace(now).is_none() {
                (held, misses) = (held + self.sizes[number], misses + 1);
            }
            while held > room
                && let Some((then, &number)) = oldest.next()
            {
                if last_uses[number].take_if(|last| *last == then).is_some() {
                    held -= self.sizes[number];
                }
            }
        }
        misses
    }
}

fn main() {
    let (mut partitions, mut has_sizes, mut files) = (4096, false, Vec::new());
    let mut words = env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--bench" => {}
            "--sizes" => has_sizes = true,
            "--partitions" => {
                partitions = words.next().and_then(|word| word.parse().ok()).expect("--partitions N")
            }
            _ => files.push(word),
        }
    }
    println!("{:<18} {:>5} {:>8} {:>8} {:>8}", "misses of", "share", "LRU", "by use", "change");
    let mut changes = Vec::new();
    for file in &files {
        let (trace, name) = (Trace::read(file, has_sizes), file.rsplit('/').next().unwrap_or(file));
        for share in SHARES {
            let room = trace.sizes.iter().sum::<usize>() * share / 100;
            let [theirs, ours] = [trace.misses_by_lru(room), trace.misses_by_use(room, partitions)]
                .map(|misses| 100.0 * misses as f64 / trace.requests.len() as f64);
            let change = 100.0 * (ours / theirs - 1.0);
            println!("{name:<18} {share:>4}% {theirs:>7.2}% {ours:>7.2}% {change:>+7.1}%");
            changes.push(change);
        }
    }
    println!("mean: {:+.1}%", changes.iter().sum::<f64>() / changes.len().max(1) as f64);
}

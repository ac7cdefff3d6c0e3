//! What the policies let go, whether the keys share a partition or have one each.

use std::collections::VecDeque;
use std::ops::Range;

use rand::SeedableRng;

use super::*;
use crate::env::random::Random;
use crate::replication::effect::Effects;
use crate::store::keyspace::seconds;
use crate::store::{Garbage, HashPosition, Keyspace, ValueRef};

/// Keys that a cache holds.
const ROOM: usize = 2000;
/// Keys from this number on have one hash tag.
const TAGGED: u64 = 0xABCD << 32;

struct Cache {
    partitions: Vec<Keyspace>,
    keys: usize,
    wish: Wish,
    dial: Dial,
    /// So many make room in turns, with these hands.
    threads: usize,
    lent: VecDeque<Box<Hand>>,
}

impl Cache {
    fn new(partitions: usize, policy: &str) -> Self {
        let policy = Policy::named(policy).expect("it makes room");
        Self {
            partitions: (0..partitions).map(|_| Keyspace::new(5)).collect(),
            keys: 0,
            wish: Wish { policy, share: ROUND_SHARE, bytes_max: usize::MAX, now_ms: 0 },
            dial: Dial::new(Random::seed_from_u64(1)),
            threads: 1,
            lent: VecDeque::new(),
        }
    }

    /// With all keys in one partition, with some dozen in each, and with hardly one; the last with four threads too.
    fn of_each_kind(policy: &str) -> [Self; 4] {
        [(1, 1), (64, 1), (4096, 1), (4096, 4)]
            .map(|(partitions, threads)| Self { threads, ..Self::new(partitions, policy) })
    }

    fn keyspace(&mut self, key: &[u8]) -> &mut Keyspace {
        let is_tagged = key.ends_with(&TAGGED.to_le_bytes()[4..]);
        let at = if is_tagged { 0 } else { HashPosition::of(1, key).get() as usize % self.partitions.len() };
        &mut self.partitions[at]
    }

    fn put(&mut self, number: u64, bytes: usize, deadline_ms: Option<u64>) {
        self.shrink_to(ROOM - 1);
        let second = seconds(self.wish.now_ms);
        let (key, value) = (number.to_le_bytes(), vec![b'v'; bytes]);
        let keyspace = self.keyspace(&key);
        keyspace.tick(second);
        let is_new = !keyspace.contains(&key);
        keyspace.put(keyspace.place(&key), ValueRef::string(&value), deadline_ms, &mut Garbage::default());
        self.keys += usize::from(is_new);
    }

    /// Reads a key; whether it is there.
    fn has(&mut self, number: u64) -> bool {
        let (key, now_ms) = (number.to_le_bytes(), self.wish.now_ms);
        let keyspace = self.keyspace(&key);
        keyspace.read(keyspace.place(&key), now_ms, &mut Effects::new(false)).is_some()
    }

    /// Reads keys, and writes those that are missing; how many were there.
    fn ask(&mut self, numbers: Range<u64>) -> usize {
        let mut hits = 0;
        for number in numbers {
            if self.has(number) {
                hits += 1;
            } else {
                self.put(number, 10, None);
            }
        }
        hits
    }

    fn held(&mut self, numbers: impl Iterator<Item = u64>) -> usize {
        numbers.map(u64::to_le_bytes).filter(|key| self.keyspace(key).contains(key)).count()
    }

    fn shrink_to(&mut self, keys: usize) {
        let mut effects = Effects::new(false);
        while self.keys > keys {
            let wish = self.wish;
            self.keys -= self.with_hand(|hand, keyspace| hand.visit(keyspace, &wish, &mut effects).evicted);
        }
    }

    /// With the partition whose turn it is.
    fn with_hand<R>(&mut self, work: impl FnOnce(&mut Hand, &mut Keyspace) -> R) -> R {
        let lend = || self.dial.lend(self.partitions.len(), usize::MAX);
        self.lent.extend(std::iter::from_fn(lend).take(self.threads - self.lent.len()));
        let mut hand = self.lent.pop_front().expect("one is always to be had");
        let at = hand.partition().expect("it was lent for one");
        let outcome = work(&mut hand, &mut self.partitions[at]);
        self.dial.take_back(hand);
        outcome
    }
}

#[test]
fn names_of_policies() {
    let policy = |order, is_volatile| Some(Policy { order, is_volatile });
    assert_eq!(Policy::named("noeviction"), None);
    assert_eq!(Policy::named("allkeys-lru"), policy(Order::Use, false));
    assert_eq!(Policy::named("volatile-lfu"), policy(Order::Use, true));
    assert_eq!(Policy::named("allkeys-random"), policy(Order::Chance, false));
    assert_eq!(Policy::named("volatile-random"), policy(Order::Chance, true));
    assert_eq!(Policy::named("volatile-ttl"), policy(Order::Deadline, true));
}

#[test]
fn a_loop_larger_than_the_cache_leaves_something_in_it() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        let hits: Vec<usize> = (0..20).map(|_| cache.ask(0..2700)).collect();
        // Least recently used first would score nothing.
        assert!(hits[10..].iter().sum::<usize>() > 8000, "{hits:?}");
        cache.partitions.iter().for_each(Keyspace::check);
    }
}

#[test]
fn so_does_one_of_three_times_its_size_where_all_its_keys_are_remembered() {
    let mut cache = Cache::new(16_384, "allkeys-lru");
    let hits: usize = (0..24).map(|_| cache.ask(0..6000)).skip(8).sum();
    // The best that can be is a third.
    assert!(hits > 16 * 6000 / 11, "{hits}");
}

#[test]
fn so_does_one_that_reads_each_key_once_more_at_once() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        let mut twice = |number| [(); 2].map(|()| cache.ask(number..number + 1))[0];
        let hits: Vec<usize> = (0..20).map(|_| (0..2500).map(&mut twice).sum()).collect();
        assert!(hits[10..].iter().sum::<usize>() > 8000, "{hits:?}");
    }
}

#[test]
fn what_is_wanted_often_survives_a_scan() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        for round in 10..40 {
            cache.ask(0..1000);
            cache.ask(round * 200..round * 200 + 200);
        }
        cache.ask(100_000..120_000);
        assert_eq!(cache.held(0..1000), 1000);
    }
}

#[test]
fn what_was_read_survives_the_scan_that_fills_a_cache_whatever_the_pause_before_it() {
    for (pause_ms, ms_per_key) in [(0, 0), (1000, 0), (5000, 0), (5000, 1), (600_000, 0), (600_000, 10)] {
        for mut cache in [64, 4096].map(|partitions| Cache::new(partitions, "allkeys-lfu")) {
            assert_eq!([cache.ask(0..300), cache.ask(0..300)], [0, 300]);
            for number in 0..3000 {
                cache.wish.now_ms = pause_ms + ms_per_key * number;
                cache.put(1000 + number, 10, None);
            }
            assert_eq!(cache.held(0..300), 300, "after {pause_ms} ms, with {ms_per_key} for a key");
        }
    }
}

#[test]
fn a_key_that_was_hammered_once_outlasts_unused_ones_but_not_for_ever() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        (0..100).for_each(|_| _ = cache.ask(0..1000));
        cache.ask(1000..9000);
        let kept = cache.held(0..1000);
        assert!(kept > 980, "{kept} of 1000");
        cache.ask(9000..100_000);
        assert_eq!(cache.held(0..1000), 0);
    }
}

#[test]
fn a_hot_set_that_moves_is_followed() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        for from in [0, 100_000, 200_000] {
            let hits: Vec<usize> = (10..30)
                .map(|round| {
                    cache.ask(from + round * 200..from + round * 200 + 200);
                    cache.ask(from..from + 1500)
                })
                .collect();
            assert!(hits[3] > 750 && hits[6] > 1400, "{hits:?}");
        }
    }
}

#[test]
fn a_set_that_slides_on_is_not_pushed_out_by_the_keys_that_it_has_left_behind() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        let mut ask_any = |request: u64| {
            let any = request / 5 + HashPosition::of(3, &request.to_le_bytes()).get() % 1550;
            cache.ask(any..any + 1)
        };
        let hits: usize = (0..100_000).map(&mut ask_any).skip(50_000).sum();
        assert!(hits > 38_000, "{hits} of 50,000; each fifth request is the first of its key");
    }
}

#[test]
fn keys_that_are_first_read_long_after_they_were_written_stay_and_afterwards_a_scan_is_kept_out_again() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        let mut read_late = |number: u64| {
            cache.put(number + 600, 10, None);
            cache.has(number)
        };
        let hits: Vec<_> = (0..10)
            .map(|turn| (turn * 2000..(turn + 1) * 2000).filter(|&it| read_late(it)).count())
            .collect();
        assert!(hits[5..].iter().sum::<usize>() > 9500, "{hits:?}");
        cache.ask(100_000..120_000);
        (0..2).for_each(|_| _ = cache.ask(50_000..51_000));
        cache.ask(120_000..126_000);
        let kept = cache.held(50_000..51_000);
        assert!(kept > 700, "{kept} of 1000");
    }
}

#[test]
fn late_reads_that_need_most_of_the_cache_get_it_from_keys_that_are_read_more_seldom() {
    let mut cache = Cache::new(64, "allkeys-lru");
    (0..4).for_each(|_| _ = cache.ask(0..1400));
    let mut read_late = |number: u64| {
        if number.is_multiple_of(3) {
            let any = HashPosition::of(3, &number.to_le_bytes()).get() % 1400;
            cache.ask(any..any + 1);
        }
        cache.put(10_000 + number + 1250, 10, None);
        cache.has(10_000 + number)
    };
    let hits = (0..40_000).filter(|&number| read_late(number) && number >= 20_000).count();
    assert!(hits > 17_000, "{hits} of 20,000");
}

#[test]
fn of_keys_that_were_never_used_the_oldest_go() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        cache.ask(0..10_000);
        let [old, young] = [0..7500, 8500..10_000].map(|numbers| cache.held(numbers));
        // One may have been taken for a ghost with the same fingerprint.
        assert!(old <= 1 && young == 1500, "{old} of 7500 and {young} of 1500");
    }
}

#[test]
fn before_the_hand_knows_anything_those_go_that_were_idle_longest() {
    let mut cache = Cache::new(1, "allkeys-lru");
    for (now_ms, numbers) in [(0, 0..400), (1000, 0..400), (60_000, 0..200)] {
        cache.wish.now_ms = now_ms;
        cache.ask(numbers);
    }
    cache.shrink_to(250);
    assert_eq!(cache.held(0..200), 200);
}

#[test]
fn a_cache_that_is_full_for_the_first_time_loses_its_oldest_keys() {
    for mut cache in [64, 4096].map(|partitions| Cache::new(partitions, "allkeys-lru")) {
        for number in 0..2700 {
            cache.wish.now_ms = 100 * number;
            cache.put(number, 100 + number as usize % 20, None);
        }
        let [old, young] = [0..500, 1000..2700].map(|numbers| cache.held(numbers));
        assert!(old < 25 && young > 1680, "{old} of 500 and {young} of 1700");
    }
}

#[test]
fn large_keys_go_sooner_unless_they_are_used_or_written_anew() {
    for mut cache in Cache::of_each_kind("allkeys-lru") {
        cache.put(0, 100_000, None);
        for number in 2..10_000 {
            cache.put(number, if number % 10 == 0 { 2000 } else { 10 }, None);
            assert_eq!((cache.ask(0..1), cache.held(1..2)), (1, usize::from(number > 2)));
            cache.put(1, number as usize % 600, None);
        }
        let [large, small] = [8500, 8501].map(|from| cache.held((from..9000).step_by(10)));
        assert!(large < 5 && small == 50, "{large} and {small} of 50");
    }
}

#[test]
fn only_keys_with_a_deadline_go_where_that_is_the_policy_and_the_soonest_first() {
    for name in ["volatile-lru", "volatile-random", "volatile-ttl"] {
        for mut cache in Cache::of_each_kind(name) {
            (0..1600).rev().for_each(|number| cache.put(number, 1, (number < 800).then_some(1000 * number)));
            cache.shrink_to(1200);
            if name == "volatile-ttl" {
                let [soon, late] = [0..300, 500..800].map(|numbers| cache.held(numbers));
                assert!(soon == 0 && late > 295, "{soon} and {late} of 300");
            }
            cache.shrink_to(800);
            assert_eq!(cache.held(800..1600), 800, "{name}");
        }
    }
}

#[test]
fn a_hand_that_has_to_leave_a_partition_again_and_again_still_comes_to_all_of_its_keys() {
    let mut cache = Cache::new(1, "allkeys-lru");
    (0..2000).for_each(|number| cache.put(number, 500, None));
    let (wish, mut seen) = (Wish { share: 0.0, ..cache.wish }, 0);
    for visit in 0..100 {
        let has_ended = cache.with_hand(|hand, keyspace| {
            assert_eq!(hand.resume(), visit > 0);
            seen += hand.visit(keyspace, &wish, &mut Effects::new(false)).keys;
            hand.partition().inspect(|_| hand.break_off()).is_none()
        });
        if has_ended {
            break;
        }
    }
    assert_eq!(seen, 2000);

    cache.with_hand(|hand, keyspace| hand.visit(keyspace, &wish, &mut Effects::new(false)));
    for go_on in [Hand::break_off, Hand::leave] {
        cache.with_hand(|hand, _| go_on(hand));
    }
    assert!(
        !cache.with_hand(|hand, _| hand.resume()),
        "nothing is kept of a partition that was left for good"
    );
}

#[test]
fn used_keys_of_a_large_hash_tag_stay_though_one_hand_sees_little_else() {
    let mut cache = Cache { threads: 4, ..Cache::new(256, "allkeys-lru") };
    let tagged = TAGGED..TAGGED + 1000;
    tagged.clone().for_each(|number| cache.put(number, 500, None));
    let hits: Vec<_> = (0..60)
        .map(|turn| {
            (0..100).for_each(|number| cache.put(100 * turn + number, 500, None));
            tagged.clone().filter(|&number| cache.ask(number..number + 1) == 1).count()
        })
        .collect();
    assert_eq!(hits[30..].iter().min(), Some(&1000), "{hits:?}");
}

#[test]
fn where_all_is_wanted_used_keys_go_too_but_no_more_bytes_than_were_asked_for() {
    let mut cache = Cache::new(1, "allkeys-lru");
    (0..60).for_each(|number| cache.put(number, 2000, None));
    assert_eq!(cache.ask(0..60), 60);
    for (bytes_max, left) in [(5000, 57), (usize::MAX, 0)] {
        cache.wish = Wish { share: 1.0, bytes_max, ..cache.wish };
        cache.shrink_to(cache.keys - 1);
        assert_eq!(cache.keys, left);
    }
}

#[test]
fn keys_without_a_deadline_are_not_looked_at_again_and_again_but_go_once_they_have_one() {
    let mut cache = Cache::new(1, "volatile-lru");
    (0..1900).for_each(|number| cache.put(number, 10, None));
    (2000..2500).for_each(|number| cache.put(number, 10, Some(9000)));
    assert!(cache.partitions[0].ghost.heap_bytes() <= 256, "nor do they make the ghost larger");
    let idle = Wish { share: 0.0, ..cache.wish };
    let look =
        |hand: &mut Hand, keyspace: &mut Keyspace| hand.visit(keyspace, &idle, &mut Effects::new(false));
    let looked: Vec<_> = (0..20).map(|_| cache.with_hand(look).keys).collect();
    let keyspace = &mut cache.partitions[0];
    assert!(looked[10..].iter().all(|&keys| keys <= 100), "{looked:?}");
    for key in (0..1900_u64).step_by(2).map(u64::to_le_bytes) {
        keyspace.set_deadline(keyspace.place(&key), Some(9000));
    }
    keyspace.check();
    cache.shrink_to(950);
    assert_eq!(cache.held((1..1900).step_by(2)), 950);
}

#[test]
fn a_copy_is_told_three_times_of_a_key_that_is_always_used_and_never_of_others() {
    let [mut cache, mut copy] = [1, 1].map(|partitions| Cache::new(partitions, "allkeys-lru"));
    assert_eq!([cache.ask(0..50), copy.ask(0..50)], [0, 0]);
    let (idle, copy, mut told) = (Wish { share: 0.0, ..cache.wish }, &mut copy.partitions[0], Vec::new());
    for _ in 0..20 {
        cache.ask(0..1);
        let report = cache.with_hand(|hand, keyspace| {
            hand.visit(keyspace, &idle, &mut Effects::new(true));
            hand.report.copied().to_vec()
        });
        if !report.is_empty() {
            copy.adopt_uses(&report);
            let uses = |number: u64| copy.peek(&number.to_le_bytes(), 0).expect("it is there").frequency();
            told.push((uses(0), (1..50).map(uses).sum::<u8>()));
        }
    }
    assert_eq!(told, [(1, 0), (3, 0), (7, 0)]);
    copy.adopt_uses(&[u8::MAX; 100]);
    copy.check();
}

//! Whose keys are in which lane, and what has come back for each connection.
//!
//! For: telling when all that a connection has asked is there, or will not be; pure.
//! Not here: filling lanes, and their way (`relay`).

use bytes::Bytes;
use smallvec::SmallVec;

use crate::dispatch::glance::{KEYS_MAX, Sight};

// Keys and parts of a trip are counted in a byte.
const _: () = assert!(KEYS_MAX <= u8::MAX as usize);

/// The keys for one node, and whose they are.
#[derive(Default)]
pub(super) struct Lane {
    pub keys: Vec<u8>,
    pub riders: Vec<Rider>,
}

/// So many keys of a lane, which follow each other, are one part of a trip.
pub(super) struct Rider {
    seat: usize,
    ticket: u64,
    part: u8,
    count: u8,
}

/// The last trip of each seat.
#[derive(Default)]
pub(super) struct Trips {
    pub by_seat: Vec<Trip>,
    /// The last one that was handed out.
    ticket: u64,
    /// Seats whose trips have ended, and whether well.
    pub ended: Vec<(usize, bool)>,
}

/// The requests of one connection, from their keys to their replies.
#[derive(Default)]
pub(super) struct Trip {
    /// What comes with another ticket is for a trip that has ended.
    ticket: u64,
    /// The part of each request.
    pub order: SmallVec<[u8; 16]>,
    /// The sights of each part.
    pub parts: SmallVec<[Bytes; 3]>,
    /// The part that this node answers.
    pub own: Option<u8>,
    /// Parts that have not come.
    missing: usize,
}

impl Lane {
    /// The next key is of this trip; gives the part that it belongs to.
    #[inline]
    pub(super) fn add(&mut self, seat: usize, trip: &mut Trip) -> u8 {
        if let Some(rider) = self.riders.last_mut().filter(|rider| rider.ticket == trip.ticket) {
            rider.count += 1;
            return rider.part;
        }
        let part = trip.parts.len() as u8;
        self.riders.push(Rider { seat, ticket: trip.ticket, part, count: 1 });
        trip.parts.push(Bytes::new());
        trip.missing += 1;
        part
    }
}

impl Trips {
    /// What is still under way for the seat is of no use from now on.
    pub(super) fn begin(&mut self, seat: usize) -> &mut Trip {
        if self.by_seat.len() <= seat {
            self.by_seat.resize_with(seat + 1, Trip::default);
        }
        self.ticket += 1;
        let trip = &mut self.by_seat[seat];
        (trip.ticket, trip.own, trip.missing) = (self.ticket, None, 0);
        trip.order.clear();
        trip.parts.clear();
        trip
    }

    /// Hands the sights of a lane to its riders. Those for which one is refused, malformed or missing have failed.
    pub(super) fn arrive(&mut self, riders: &[Rider], sights: &Bytes) {
        let mut rest = &sights[..];
        for rider in riders {
            let (start, mut is_whole) = (sights.len() - rest.len(), true);
            for _ in 0..rider.count {
                let sight = Sight::take(&mut rest);
                is_whole &= matches!(sight, Some(Sight::Value(_) | Sight::Nothing));
                if sight.is_none() {
                    rest = &[];
                }
            }
            let trip = &mut self.by_seat[rider.seat];
            if trip.ticket != rider.ticket {
                continue;
            }
            if is_whole {
                trip.parts[usize::from(rider.part)] = sights.slice(start..sights.len() - rest.len());
                trip.missing -= 1;
            }
            if !is_whole || trip.missing == 0 {
                trip.ticket = 0;
                self.ended.push((rider.seat, is_whole));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &[u8] = b"\0\x01v";
    const NOTHING: &[u8] = b"\xFF\xFF";
    const REFUSED: &[u8] = b"\xFF\xFE";

    /// Begins a trip whose keys go to these lanes.
    fn board(trips: &mut Trips, lanes: &mut [Lane; 2], seat: usize, keys: &[usize]) {
        let trip = trips.begin(seat);
        keys.iter().for_each(|&lane| _ = lanes[lane].add(seat, trip));
    }

    /// The trips that end when a lane gets these sights.
    fn arrive(trips: &mut Trips, lane: &mut Lane, sights: &[&[u8]]) -> Vec<(usize, bool)> {
        trips.arrive(&std::mem::take(&mut lane.riders), &sights.concat().into());
        std::mem::take(&mut trips.ended)
    }

    #[test]
    fn a_trip_ends_with_its_last_part_or_its_first_refusal_whatever_the_others_do() {
        let (mut trips, mut lanes) = (Trips::default(), <[Lane; 2]>::default());
        board(&mut trips, &mut lanes, 0, &[0, 1, 0]);
        board(&mut trips, &mut lanes, 1, &[0, 0, 1]);
        board(&mut trips, &mut lanes, 2, &[0]);
        let first = [VALUE, NOTHING, REFUSED, VALUE, NOTHING];
        assert_eq!(arrive(&mut trips, &mut lanes[0], &first), [(1, false), (2, true)]);
        assert_eq!(trips.by_seat[2].parts[..], [NOTHING]);
        assert_eq!(arrive(&mut trips, &mut lanes[1], &[VALUE, VALUE]), [(0, true)]);
        assert_eq!(trips.by_seat[0].parts[..], [&[VALUE, NOTHING].concat()[..], VALUE]);
    }

    #[test]
    fn what_comes_for_an_earlier_trip_of_a_seat_is_not_taken_for_the_present_one() {
        let (mut trips, mut lanes) = (Trips::default(), <[Lane; 2]>::default());
        board(&mut trips, &mut lanes, 0, &[0]);
        board(&mut trips, &mut lanes, 0, &[0]);
        assert_eq!(arrive(&mut trips, &mut lanes[0], &[VALUE, NOTHING]), [(0, true)]);
        assert_eq!(trips.by_seat[0].parts[..], [NOTHING]);
    }

    #[test]
    fn nothing_behind_a_sight_that_is_cut_is_believed() {
        let (mut trips, mut lanes) = (Trips::default(), <[Lane; 2]>::default());
        (0..3).for_each(|seat| board(&mut trips, &mut lanes, seat, &[0]));
        let ended = arrive(&mut trips, &mut lanes[0], &[VALUE, b"\0\x09", VALUE]);
        assert_eq!(ended, [(0, true), (1, false), (2, false)]);
    }
}

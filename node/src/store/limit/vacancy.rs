//! The room that data has left, which the allocator has for the next.
//!
//! For: not taking it for a loss. Else a full node gains nothing by a deletion, and evicts for what it has evicted.
//! Figures in, figures out.
//! Not here: the loss (`overhead`), closing gaps that nothing fills (`store::gather`).

/// It is this part of the data at most: used memory is to be within a twentieth of what is resident.
const DATA_PART: u64 = 32;

/// What earlier looks have seen, bytes.
#[derive(Default)]
pub(super) struct Vacancy {
    /// Data, and the room that it has left.
    most: u64,
    /// What was resident beside data when there was no such room.
    beside: u64,
}

impl Vacancy {
    /// How much of what is `resident` it is, with so much `data`.
    pub(super) fn look(&mut self, resident: u64, data: u64) -> u64 {
        let beside = resident.saturating_sub(data);
        let vacant = self.most.saturating_sub(data).min(beside.saturating_sub(self.beside));
        self.most = data + vacant;
        if vacant == 0 {
            self.beside = beside;
        }
        vacant.min(data / DATA_PART)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(looks: &[(u64, u64)]) -> u64 {
        let mut vacancy = Vacancy::default();
        [(1100, 1000)].iter().chain(looks).fold(0, |_, &(resident, data)| vacancy.look(resident, data))
    }

    #[test]
    fn it_is_what_data_has_left_until_that_is_taken_again_or_given_back() {
        assert_eq!(after(&[(1150, 1000)]), 0, "a loss");
        assert_eq!(after(&[(1100, 980), (1100, 980)]), 20);
        assert_eq!(after(&[(1100, 980), (1100, 995)]), 5, "taken again");
        assert_eq!(after(&[(1100, 980), (1120, 1000)]), 0, "what came did not fit");
        assert_eq!(after(&[(1100, 980), (1080, 980), (1100, 980)]), 0, "given back");
        assert_eq!(after(&[(1100, 800), (1100, 960)]), 30, "a part at a time");
    }
}

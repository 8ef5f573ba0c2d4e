//! Deals *columns* (zones, hosts or members) to the ranks of many preference lists, like cards: no list gets a column
//! twice, and each rank gets each column exactly as often as its quota says.
//!
//! This always succeeds if all lists fill the same ranks. Read the quotas as a bipartite multigraph of ranks and
//! columns, in which no degree exceeds the number of lists left. By König's theorem it has a matching that covers every
//! rank and every column of full degree. Dealing that matching to the next list leaves such a graph again. Among the
//! columns that a rank could get, one is drawn at random, in proportion to the quotas left. So lists differ, and the
//! work of a failed member falls on many others.
//!
//! **Weak**: the theorem does not apply if lists fill different ranks, as they do when zones are visited a second time
//! in different orders. Then a rank may find only columns that its list already has. It gets another column beyond that
//! column's quota, and [`refine`] corrects what it can.

use alloc::vec::Vec;

use crate::layout::optimise::refine::refine;
use crate::types::random::SeededRandom;

/// How many leading ranks of a preference list are assigned by quota. A set of ranks must fit into a `u8`.
pub(crate) const RANKS_MAX: usize = 8;

/// The ranks of one preference list that are to be filled, as a bit set.
#[derive(Clone, Copy)]
pub(crate) struct Vacancy {
    pub(super) partition: u32,
    pub(super) ranks: u8,
}

/// The zone, host or member that was dealt to each rank of one preference list, or [`NONE`].
pub(crate) type Hand = [u16; RANKS_MAX];

pub(crate) const NONE: u16 = u16::MAX;

/// The state of dealing zones, hosts or members (*columns*) to preference lists: remaining quotas and the current list.
struct Table {
    /// How often each column (zone, host or member) must still be dealt to each rank.
    left: Vec<[u32; RANKS_MAX]>,
    /// How often each column (zone, host or member) must still be dealt, over all ranks.
    left_sum: Vec<u32>,
    /// How often each column (zone, host or member) was dealt to each rank beyond its quota (negative: too rarely).
    excess: Vec<[i32; RANKS_MAX]>,
    /// The number of preference lists that are still to be filled, the current one included.
    lists_left: u32,
    /// The ranks to fill in the current preference list, as a bit set.
    ranks: u8,
    /// The columns (zones, hosts or members) that were dealt to the current preference list, by rank.
    hand: Hand,
    /// For each column (zone, host or member), whether the current preference list has it.
    held: Vec<bool>,
    /// The columns (zones, hosts or members) that the current search for an augmenting path has visited.
    seen: Vec<bool>,
}

/// Fills every vacancy with columns (zones, hosts or members). `quotas` are by column, then rank. The quotas of a rank
/// add up to the number of vacancies with that rank.
pub(crate) fn deal(vacancies: &[Vacancy], quotas: Vec<[u32; RANKS_MAX]>, random: &mut SeededRandom) -> Vec<Hand> {
    let (mut hands, mut excess) = deal_in_turn(vacancies, quotas, random);
    refine(&mut hands, &mut excess);
    hands
}

/// Fills the vacancies one after another. Also returns how often each column (zone, host or member) was dealt to each
/// rank beyond its quota (negative: too rarely).
fn deal_in_turn(
    vacancies: &[Vacancy],
    quotas: Vec<[u32; RANKS_MAX]>,
    random: &mut SeededRandom,
) -> (Vec<Hand>, Vec<[i32; RANKS_MAX]>) {
    let columns_count = quotas.len();
    let mut table = Table {
        left_sum: quotas.iter().map(|ranks| ranks.iter().sum()).collect(),
        left: quotas,
        excess: alloc::vec![[0; RANKS_MAX]; columns_count],
        lists_left: vacancies.len() as u32,
        ranks: 0,
        hand: [NONE; RANKS_MAX],
        held: alloc::vec![false; columns_count],
        seen: alloc::vec![false; columns_count],
    };
    let mut hands: Vec<Hand> = Vec::with_capacity(vacancies.len());
    for vacancy in vacancies {
        table.begin_hand(vacancy.ranks);
        table.draw(random);
        table.fill_empty_ranks();
        table.include_full_columns();
        for rank in ranks_of(vacancy.ranks) {
            match table.hand[rank] {
                NONE => table.overdraw(rank),
                column => table.spend(column, rank),
            }
        }
        hands.push(table.hand);
        table.lists_left -= 1;
    }
    (hands, table.excess)
}

/// The ranks in a bit set, ascending.
pub(crate) fn ranks_of(set: u8) -> impl Iterator<Item = usize> + Clone {
    (0..RANKS_MAX).filter(move |rank| set >> rank & 1 == 1)
}

impl Table {
    /// Resets the table for the next preference list, whose `ranks` are to be filled.
    fn begin_hand(&mut self, ranks: u8) {
        for column in self.hand {
            if column != NONE {
                self.held[usize::from(column)] = false;
            }
        }
        self.hand = [NONE; RANKS_MAX];
        self.ranks = ranks;
    }

    fn give(&mut self, rank: usize, column: usize) {
        self.hand[rank] = column as u16;
        self.held[column] = true;
    }

    /// Decrements the remaining quota of a column (zone, host or member) at a rank.
    fn spend(&mut self, column: u16, rank: usize) {
        let column = usize::from(column);
        self.left[column][rank] -= 1;
        self.left_sum[column] -= 1;
    }

    /// Draws a zone, host or member for each rank, in proportion to the remaining quotas. A rank may get none.
    fn draw(&mut self, random: &mut SeededRandom) {
        for rank in ranks_of(self.ranks) {
            let weight = |column: usize| if self.held[column] { 0 } else { self.left[column][rank] };
            let total: u32 = (0..self.left.len()).map(weight).sum();
            if total == 0 {
                continue;
            }
            let mut drawn = random.below(total);
            let chosen = (0..self.left.len()).find(|column| {
                let found = drawn < weight(*column);
                drawn = drawn.saturating_sub(weight(*column));
                found
            });
            if let Some(column) = chosen {
                self.give(rank, column);
            }
        }
    }

    /// Fills the current list's empty ranks by reassigning its other ranks (augmenting paths).
    fn fill_empty_ranks(&mut self) {
        for rank in ranks_of(self.ranks) {
            if self.hand[rank] == NONE {
                self.seen.fill(false);
                self.find_column(rank);
            }
        }
    }

    /// Searches an augmenting path that gives `rank` a zone, host or member. Returns whether there is one.
    fn find_column(&mut self, rank: usize) -> bool {
        for column in 0..self.left.len() {
            if self.left[column][rank] == 0 || self.seen[column] {
                continue;
            }
            self.seen[column] = true;
            let holder = ranks_of(self.ranks).find(|other| usize::from(self.hand[*other]) == column);
            if holder.is_none_or(|holder| self.find_column(holder)) {
                self.give(rank, column);
                return true;
            }
        }
        false
    }

    /// Gives the current list each zone, host or member that must be in all remaining lists to meet its quota.
    fn include_full_columns(&mut self) {
        for column in 0..self.left.len() {
            if self.is_full(column) && !self.held[column] {
                self.find_rank(column, 0);
            }
        }
    }

    /// Whether a column (zone, host or member) must be in all remaining lists to meet its quota.
    fn is_full(&self, column: usize) -> bool {
        self.left_sum[column] >= self.lists_left
    }

    /// Finds a rank for a column (zone, host or member), displacing a column that not all remaining lists need. Skips
    /// the ranks in `tried`. Returns all ranks tried, or `None` on success.
    fn find_rank(&mut self, column: usize, mut tried: u8) -> Option<u8> {
        for rank in ranks_of(self.ranks) {
            if tried >> rank & 1 == 1 || self.left[column][rank] == 0 {
                continue;
            }
            tried |= 1 << rank;
            let other = self.hand[rank];
            if other != NONE && self.is_full(usize::from(other)) {
                if let Some(more) = self.find_rank(usize::from(other), tried) {
                    tried = more;
                    continue;
                }
            } else if other != NONE {
                self.held[usize::from(other)] = false;
            }
            self.give(rank, column);
            return None;
        }
        Some(tried)
    }

    /// Fills a rank whose remaining quotas name only columns (zones, hosts or members) that the list already has. One
    /// column then exceeds its quota, and another falls short.
    fn overdraw(&mut self, rank: usize) {
        let columns = 0..self.left.len();
        let free = columns.clone().filter(|column| !self.held[*column]);
        if let Some(over) = free.max_by_key(|column| self.left_sum[*column]) {
            self.give(rank, over);
            self.excess[over][rank] += 1;
        }
        if let Some(under) = columns.clone().find(|column| self.left[*column][rank] > 0) {
            self.spend(under as u16, rank);
            self.excess[under][rank] -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use crate::layout::optimise::deal::{Hand, RANKS_MAX, Vacancy, deal, deal_in_turn, ranks_of};
    use crate::types::random::SeededRandom;

    /// Vacancies with the same ranks.
    fn vacancies(count: u32, ranks: u8) -> Vec<Vacancy> {
        (0..count).map(|partition| Vacancy { partition, ranks }).collect()
    }

    /// Quotas of the first few ranks.
    fn quotas<const RANKS: usize>(columns: &[[u32; RANKS]]) -> Vec<[u32; RANKS_MAX]> {
        let widen = |quota: &[u32; RANKS]| {
            let mut wide = [0; RANKS_MAX];
            wide[..RANKS].copy_from_slice(quota);
            wide
        };
        columns.iter().map(widen).collect()
    }

    fn assert_dealt(vacancies: &[Vacancy], hands: &[Hand], quotas: &[[u32; RANKS_MAX]]) {
        for (column, quota) in (0..).zip(quotas) {
            for (rank, quota) in quota.iter().enumerate() {
                let dealt = hands.iter().filter(|hand| hand[rank] == column).count();
                assert_eq!(dealt as u32, *quota, "column {column} at rank {rank}");
            }
            for hand in hands {
                assert!(hand.iter().filter(|held| **held == column).count() <= 1, "{hand:?}");
            }
        }
        for (vacancy, hand) in vacancies.iter().zip(hands) {
            assert!(
                ranks_of(vacancy.ranks).all(|rank| usize::from(hand[rank]) < quotas.len()),
                "{hand:?}"
            );
        }
    }

    #[test]
    fn lists_with_the_same_ranks_are_dealt_without_a_miss() {
        // The first two columns are in every list. A list that drew the other two first could not
        // have both.
        let two_full = quotas(&[[450, 450, 100], [450, 450, 100], [50, 50, 400], [50, 50, 400]]);
        let all_full = quotas(&[[700, 200, 100], [200, 100, 700], [100, 700, 200]]);
        let one_to_spare = quotas(&[[999, 0], [1, 999], [0, 1]]);
        for (quotas, ranks) in [(two_full, 0b111), (all_full, 0b111), (one_to_spare, 0b11)] {
            let vacancies = vacancies(1_000, ranks);
            let (hands, excess) = deal_in_turn(&vacancies, quotas.clone(), &mut SeededRandom::new(1));
            assert!(excess.iter().all(|ranks| *ranks == [0; RANKS_MAX]), "{excess:?}");
            assert_dealt(&vacancies, &hands, &quotas);
        }
    }

    #[test]
    fn misses_between_lists_with_different_ranks_are_corrected() {
        // Two zones are visited twice, each time in any order. Both members of this one are in
        // every list.
        let vacancy = |partition: u32| Vacancy {
            partition,
            ranks: [0b0101, 0b1001, 0b0110, 0b1010][partition as usize % 4],
        };
        let vacancies: Vec<Vacancy> = (0..1_000).map(vacancy).collect();
        let quotas = quotas(&[[250; 4]; 2]);
        let (_, excess) = deal_in_turn(&vacancies, quotas.clone(), &mut SeededRandom::new(1));
        assert!(
            excess.iter().any(|ranks| *ranks != [0; RANKS_MAX]),
            "no misses to correct: choose harder quotas"
        );
        assert_dealt(
            &vacancies,
            &deal(&vacancies, quotas.clone(), &mut SeededRandom::new(1)),
            &quotas,
        );
    }

    #[test]
    fn quotas_that_cannot_be_met_are_missed_without_harm() {
        // Both ranks want the same column in every list, and the quotas of rank 1 are too small.
        let vacancies = vacancies(10, 0b11);
        let hands = deal(&vacancies, quotas(&[[10, 8], [0, 0]]), &mut SeededRandom::new(1));
        assert!(
            hands
                .iter()
                .all(|hand| hand[0] != hand[1] && hand[0] < 2 && hand[1] < 2),
            "{hands:?}"
        );
    }
}

//! Deals columns (zones, hosts or members) to the ranks of many lists, like cards: no list gets a
//! column twice, and each rank gets each column exactly as often as its quota says.
//!
//! This always succeeds if all lists fill the same ranks. Read the quotas as a bipartite multigraph
//! of ranks and columns, in which no degree exceeds the number of lists left. By König's theorem it
//! has a matching that covers every rank and every column of full degree. Dealing that matching to
//! the next list leaves such a graph again. Among the columns that a rank could get, one is drawn
//! at random, in proportion to the quotas left. So lists differ, and the work of a failed member
//! falls on many others.
//!
//! **Weak**: the theorem does not apply if lists fill different ranks, as they do when zones are
//! visited a second time in different orders. Then a rank may find only columns that its list
//! already has. It gets another column beyond that one's quota, and [`refine`] corrects what it
//! can.

use alloc::vec::Vec;

use crate::layout::optimise::refine::refine;
use crate::types::random::SeededRandom;

/// Ranks that are dealt. A set of ranks is a `u8`.
pub(crate) const RANKS_MAX: usize = 8;

/// The ranks of one list that are to be filled, as bits.
#[derive(Clone, Copy)]
pub(crate) struct Vacancy {
    pub(super) partition: u32,
    pub(super) ranks: u8,
}

/// The column at each rank of a list. [`NONE`]: nothing was dealt.
pub(crate) type Hand = [u16; RANKS_MAX];

pub(crate) const NONE: u16 = u16::MAX;

/// What is left to deal, and the list that is being dealt to.
struct Table {
    /// Quotas left, by column, then rank.
    left: Vec<[u32; RANKS_MAX]>,
    /// Quotas left, by column.
    left_sum: Vec<u32>,
    /// By column, then rank: how often the column was dealt beyond its quota (negative: too
    /// rarely).
    excess: Vec<[i32; RANKS_MAX]>,
    /// Lists left, the current one included.
    lists_left: u32,
    /// The ranks of the current list.
    ranks: u8,
    /// The columns of the current list.
    hand: Hand,
    /// For each column, whether the current list has it.
    held: Vec<bool>,
    /// Columns that the current search has visited.
    seen: Vec<bool>,
}

/// Deals to every vacancy. `quotas` are by column, then rank. Those of a rank add up to the number of
/// vacancies with that rank.
pub(crate) fn deal(vacancies: &[Vacancy], quotas: Vec<[u32; RANKS_MAX]>, random: &mut SeededRandom) -> Vec<Hand> {
    let (mut hands, mut excess) = deal_in_turn(vacancies, quotas, random);
    refine(&mut hands, &mut excess);
    hands
}

/// The hands, and by column, then rank, how often the column was dealt beyond its quota (negative:
/// too rarely).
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

/// The ranks in a set, ascending.
pub(crate) fn ranks_of(set: u8) -> impl Iterator<Item = usize> + Clone {
    (0..RANKS_MAX).filter(move |rank| set >> rank & 1 == 1)
}

impl Table {
    /// Begins with the next list.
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

    /// Takes one from a quota.
    fn spend(&mut self, column: u16, rank: usize) {
        let column = usize::from(column);
        self.left[column][rank] -= 1;
        self.left_sum[column] -= 1;
    }

    /// Draws a column for each rank, in proportion to the quotas left. A rank may get none.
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

    /// Finds columns for empty ranks, by giving other ranks another column (augmenting paths).
    fn fill_empty_ranks(&mut self) {
        for rank in ranks_of(self.ranks) {
            if self.hand[rank] == NONE {
                self.seen.fill(false);
                self.find_column(rank);
            }
        }
    }

    /// Finds a column for a rank. Returns whether there is one.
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

    /// Makes sure that the current list has every column that all remaining lists need.
    fn include_full_columns(&mut self) {
        for column in 0..self.left.len() {
            if self.is_full(column) && !self.held[column] {
                self.find_rank(column, 0);
            }
        }
    }

    /// Whether all remaining lists need a column.
    fn is_full(&self, column: usize) -> bool {
        self.left_sum[column] >= self.lists_left
    }

    /// Finds a rank for a column, in place of a column that not all lists need. Ranks in `tried`
    /// are left out. Returns all ranks tried, or `None` on success.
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

    /// Fills a rank for which only columns are left that the list already has. It gets a column
    /// beyond that one's quota, and another column misses one.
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

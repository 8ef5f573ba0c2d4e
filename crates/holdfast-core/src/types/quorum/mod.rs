//! Counts the answers for a quorum, and decides whether it is met or out of reach. Pure arithmetic, after the put and
//! get cores of Riak.
//!
//! A tally counts homes, each once, by name: W answers stand for W different homes (rule Q1). In a joint layout it
//! counts the old and the new homes apart, and reports on the set that lags (rule L3). Where members are disks, it
//! counts hosts as well, and a write may count zones (`spread.rs`).

mod spread;

use alloc::vec::Vec;

use crate::types::ids::NodeId;

pub(crate) use spread::FailureDomain;
pub use spread::ZoneRule;

/// The size of a majority: any two sets of this size share a home.
#[must_use]
pub const fn majority(homes: usize) -> usize {
    homes / 2 + 1
}

/// What is known of a home's answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Vote {
    /// The node has not been asked yet.
    Spare,
    /// The node was asked, and has not answered yet.
    Asked,
    /// The node has done what it was asked.
    Yes,
    /// The node has refused the request.
    No,
    /// The node cannot be reached.
    Down,
}

impl Vote {
    const fn may_be_yes(self) -> bool {
        matches!(self, Self::Yes | Self::Asked | Self::Spare)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuorumState {
    Pending,
    /// Enough homes have answered for the quorum.
    Met,
    /// Too few homes are left to reach the quorum.
    Unreachable,
}

/// One home's *seat* in a quorum: the home, its answer, and the node that stands in for it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Seat {
    home: NodeId,
    /// Whether the home is among the old homes of a joint layout, and whether it is among the new ones.
    sets: [bool; 2],
    vote: Vote,
    stand_in: Option<(NodeId, Vote)>,
    /// For each [`FailureDomain`], the index of the home's host or zone, and then that of its stand-in (rules K6, Z2).
    places: [[usize; 2]; 2],
}

impl Seat {
    /// The node whose vote for this home satisfies `counts`: the home itself, or else its stand-in.
    fn filled_by(&self, counts: impl Fn(Vote) -> bool) -> Option<NodeId> {
        if counts(self.vote) {
            return Some(self.home);
        }
        self.stand_in.filter(|(_, vote)| counts(*vote)).map(|(node, _)| node)
    }
}

/// The answers of the homes of a key or chunk, in order of preference, and of their stand-ins.
///
/// A home and its stand-in count once together, and so does a stand-in for several homes (rule Q1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tally {
    seats: Vec<Seat>,
    /// The answers needed from the old homes and from the new homes. Outside a layout change, the second number is 0.
    needed: [usize; 2],
    /// A node that must answer *yes* for the quorum to be met: for writes, the coordinator itself (rule Q1).
    required: Option<NodeId>,
    /// Caps the number of different hosts that a quorum with stand-ins must span (rule T2).
    hosts_max: usize,
    zone_rule: ZoneRule,
    /// A planted fault: a home and its stand-in count twice.
    counts_twice: bool,
}

impl Tally {
    /// A quorum counter that needs `needed` answers of the given homes, or all if there are fewer (rule B2).
    #[must_use]
    pub fn new(homes: impl IntoIterator<Item = NodeId>, needed: usize) -> Self {
        let seats: Vec<_> = homes
            .into_iter()
            .map(|home| Seat {
                home,
                vote: Vote::Spare,
                sets: [true, false],
                stand_in: None,
                places: [[0; 2]; 2],
            })
            .collect();
        let needed = [needed.clamp(1, seats.len().max(1)), 0];
        Self {
            seats,
            needed,
            required: None,
            hosts_max: usize::MAX,
            zone_rule: ZoneRule::Ignored,
            counts_twice: false,
        }
    }

    /// A quorum counter for a layout change, which needs both the old and the new homes. Other homes do not count.
    pub(crate) fn joint(homes: impl IntoIterator<Item = NodeId>, sets: [(&[NodeId], usize); 2]) -> Self {
        let mut tally = Self::new(homes, 1);
        tally.needed = sets.map(|(set, needed)| needed.max(1).min(set.len()));
        for seat in &mut tally.seats {
            seat.sets = sets.map(|(set, _)| set.contains(&seat.home));
        }
        tally
    }

    /// A copy of this quorum counter in which old and new homes each need at least `answers`, or all if they are fewer.
    pub(crate) fn needing(&self, answers: usize) -> Self {
        Self {
            needed: [0, 1].map(|set| self.needed[set].max(answers.min(self.seats_of(set).count()))),
            ..self.clone()
        }
    }

    /// Makes the quorum depend on a *yes* from the given node.
    #[must_use]
    pub fn requiring(mut self, node: NodeId) -> Self {
        self.required = Some(node);
        self
    }

    pub(crate) fn requires(&self, node: NodeId) -> bool {
        self.required == Some(node)
    }

    /// Plants the fault that a home and its stand-in count twice.
    #[must_use]
    pub(crate) const fn counting_twice(mut self, planted: bool) -> Self {
        self.counts_twice = planted;
        self
    }

    /// A fresh quorum counter for the same homes, without their answers and stand-ins.
    #[must_use]
    pub fn anew(&self) -> Self {
        let mut tally = self.clone();
        for seat in &mut tally.seats {
            (seat.vote, seat.stand_in) = (Vote::Spare, None);
        }
        tally
    }

    #[must_use]
    pub fn needed(&self) -> usize {
        self.needed[0].max(self.needed[1])
    }

    /// The smaller of the quorums of the old and the new homes.
    pub(crate) fn needed_of_each_set(&self) -> usize {
        self.needed.into_iter().filter(|needed| *needed > 0).min().unwrap_or(0)
    }

    /// The quorum of the old homes. Every write acknowledged in a joint layout, or in the one before, has met it.
    pub(crate) const fn needed_of_old_homes(&self) -> usize {
        self.needed[0]
    }

    /// Records the vote of a home or a stand-in. A *yes* or *no* is final. Other nodes are ignored.
    pub fn set(&mut self, node: NodeId, vote: Vote) {
        for seat in &mut self.seats {
            let old = match &mut seat.stand_in {
                Some((stand_in, old)) if *stand_in == node => old,
                _ if seat.home == node => &mut seat.vote,
                _ => continue,
            };
            if !matches!(old, Vote::Yes | Vote::No) {
                *old = vote;
            }
        }
    }

    /// Records that a stand-in was asked in place of a home.
    pub fn seat(&mut self, home: NodeId, stand_in: NodeId) {
        if let Some(seat) = self.seats.iter_mut().find(|seat| seat.home == home) {
            seat.stand_in = Some((stand_in, Vote::Asked));
        }
    }

    /// Where the old or the new homes of a joint layout lack stand-ins, counts the homes that belong only to the other
    /// set as stand-ins, with their present votes. Only reads may do that, because a home accepts no hint.
    pub(crate) fn seat_homes_of_other_set(&mut self) {
        let reach = |tally: &Self| [0, 1].map(|set| tally.filled_in(set, Vote::may_be_yes).min(tally.needed[set]));
        let mut spares = self.seats.clone();
        spares.retain(|seat| seat.sets[0] != seat.sets[1] && matches!(seat.vote, Vote::Yes | Vote::Asked));
        for spare in spares {
            for at in 0..self.seats.len() {
                let mut trial = self.clone();
                let seat = &mut trial.seats[at];
                seat.stand_in = Some((spare.home, spare.vote));
                seat.places = [0, 1].map(|domain| [seat.places[domain][0], spare.places[domain][0]]);
                let [before, after] = [reach(self), reach(&trial)];
                if self.seats[at].vote == Vote::Down && after != before && (0..2).all(|set| after[set] >= before[set]) {
                    *self = trial;
                }
            }
        }
    }

    /// Allows a home that has answered *no* to answer again.
    pub fn ask_again(&mut self, home: NodeId) {
        let refused = self.seats.iter_mut().filter(|seat| seat.vote == Vote::No);
        for seat in refused.filter(|seat| seat.home == home) {
            seat.vote = Vote::Asked;
        }
    }

    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<Vote> {
        self.seats.iter().find_map(|seat| match seat.stand_in {
            Some((stand_in, vote)) if stand_in == node => Some(vote),
            _ => (seat.home == node).then_some(seat.vote),
        })
    }

    #[must_use]
    pub fn count(&self, vote: Vote) -> usize {
        self.with(vote).count()
    }

    /// The homes with the given vote, in order of preference.
    pub fn with(&self, vote: Vote) -> impl Iterator<Item = NodeId> + '_ {
        let with = self.seats.iter().filter(move |seat| seat.vote == vote);
        with.map(|seat| seat.home)
    }

    /// The stand-ins that have given this answer, as pairs of home and stand-in.
    pub fn stand_ins(&self, vote: Vote) -> impl Iterator<Item = (NodeId, NodeId)> + '_ {
        let seats = self.seats.iter();
        seats.filter_map(move |seat| Some((seat.home, seat.stand_in.filter(|(_, own)| *own == vote)?.0)))
    }

    /// Homes and stand-ins that have not answered yet.
    #[must_use]
    pub fn asked(&self) -> Vec<NodeId> {
        let mut asked: Vec<NodeId> = self.with(Vote::Asked).collect();
        for (_, node) in self.stand_ins(Vote::Asked) {
            if !asked.contains(&node) {
                asked.push(node);
            }
        }
        asked
    }

    /// The homes that have given this answer and have no stand-in.
    #[must_use]
    pub fn vacant(&self, vote: Vote) -> Vec<NodeId> {
        self.with(vote).filter(|home| !self.has_stand_in(*home)).collect()
    }

    pub(crate) fn has_stand_in(&self, home: NodeId) -> bool {
        let mut seats = self.seats.iter();
        seats.any(|seat| seat.home == home && matches!(seat.stand_in, Some((_, Vote::Asked | Vote::Yes))))
    }

    /// All homes of the request, in order of preference.
    pub fn homes(&self) -> impl ExactSizeIterator<Item = NodeId> + '_ {
        self.seats.iter().map(|seat| seat.home)
    }

    fn seats_of(&self, set: usize) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(move |seat| seat.sets[set])
    }

    /// Whether `is_short` holds for a set of homes that contains `home`: 0 for the old homes, 1 for the new ones.
    fn any_set_of(&self, home: NodeId, is_short: impl Fn(usize) -> bool) -> bool {
        (0..2).any(|set| self.seats_of(set).any(|seat| seat.home == home) && is_short(set))
    }

    /// Whether a read must ask this home so that a quorum of answers, plus `beyond`, has arrived or is awaited.
    pub(crate) fn wants(&self, home: NodeId, beyond: usize) -> bool {
        self.any_set_of(home, |set| {
            self.seats_of(set)
                .filter(|seat| matches!(seat.vote, Vote::Yes | Vote::Asked))
                .count()
                < self.needed[set] + beyond
        })
    }

    /// Whether a home needs a stand-in, because a set of homes that contains it cannot reach its quorum otherwise.
    pub(crate) fn wants_stand_in(&self, home: NodeId) -> bool {
        self.any_set_of(home, |set| self.filled_in(set, Vote::may_be_yes) < self.needed[set])
    }

    /// Whether the quorum is met without stand-ins.
    pub(crate) fn is_met_by_homes(&self) -> bool {
        (0..2).all(|set| self.seats_of(set).filter(|seat| seat.vote == Vote::Yes).count() >= self.needed[set])
    }

    /// Whether a read's quorum is met. During a layout change a stand-in counts for both old and new homes, but each
    /// set still waits for the pending answers of its own homes (rule Q3).
    pub(crate) fn verdict_homes_first(&self) -> QuorumState {
        let count = |set, vote| self.seats_of(set).filter(|seat| seat.vote == vote).count();
        match self.verdict() {
            QuorumState::Met
                if (0..2).any(|set| count(set, Vote::Yes) < self.needed[set] && count(set, Vote::Asked) > 0) =>
            {
                QuorumState::Pending
            }
            verdict => verdict,
        }
    }

    /// Whether an old home and a new home each have this vote. New homes alone may not have received the data yet.
    pub(crate) fn has_home_with(&self, vote: Vote) -> bool {
        (0..2).all(|set| self.needed[set] == 0 || self.seats_of(set).any(|seat| seat.vote == vote))
    }

    /// How many answers satisfy `counts`. During a layout change: [`Self::needed`] minus the larger shortfall.
    fn filled(&self, counts: impl Fn(Vote) -> bool) -> usize {
        let sets = (0..2).filter(|set| self.needed[*set] > 0);
        sets.map(|set| self.filled_in(set, &counts) + self.needed() - self.needed[set])
            .min()
            .unwrap_or(0)
    }

    /// How many different nodes have a vote that satisfies `counts`, as a home of the set or as its stand-in.
    fn filled_in(&self, set: usize, counts: impl Fn(Vote) -> bool) -> usize {
        if self.seats.iter().all(|seat| seat.stand_in.is_none()) {
            return self.seats_of(set).filter(|seat| counts(seat.vote)).count();
        }
        let by: Vec<NodeId> = self.seats_of(set).filter_map(|seat| seat.filled_by(&counts)).collect();
        if self.counts_twice {
            let stand_ins = self.seats_of(set).filter_map(|seat| seat.stand_in);
            return by.len()
                + stand_ins
                    .filter(|(node, vote)| counts(*vote) && !by.contains(node))
                    .count();
        }
        let nodes = by.iter().enumerate().filter(|(at, node)| !by[..*at].contains(node));
        nodes.count().min(self.limit_by_places(set, counts))
    }

    /// How many *yes* votes of homes and stand-ins count towards the quorum.
    #[must_use]
    pub fn yes(&self) -> usize {
        self.filled(|vote| vote == Vote::Yes)
    }

    /// How many *yes* votes count towards the quorum already, or may still come.
    #[must_use]
    pub fn possible(&self) -> usize {
        self.filled(Vote::may_be_yes)
    }

    #[must_use]
    pub fn verdict(&self) -> QuorumState {
        let required = self.required.and_then(|node| self.get(node)).unwrap_or(Vote::Yes);
        if self.yes() >= self.needed() && required == Vote::Yes && !self.awaits_zone() {
            return QuorumState::Met;
        }
        if self.possible() < self.needed() || matches!(required, Vote::No | Vote::Down) {
            QuorumState::Unreachable
        } else {
            QuorumState::Pending
        }
    }

    /// Whether every home and stand-in that was asked has answered or is down.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.count(Vote::Asked) == 0 && self.stand_ins(Vote::Asked).next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `homes` as letters: s spare, a asked, y yes, n no, d down.
    fn tally(homes: &str, needed: usize) -> Tally {
        let mut tally = Tally::new((0..homes.len() as u64).map(NodeId), needed);
        for (index, letter) in homes.chars().enumerate() {
            let vote = match letter {
                's' => Vote::Spare,
                'a' => Vote::Asked,
                'y' => Vote::Yes,
                'n' => Vote::No,
                _ => Vote::Down,
            };
            tally.set(NodeId(index as u64), vote);
        }
        tally
    }

    #[test]
    fn verdicts_by_table() {
        let table = [
            ("aaa", 2, QuorumState::Pending),
            ("yaa", 2, QuorumState::Pending),
            ("yya", 2, QuorumState::Met),
            ("ynd", 2, QuorumState::Unreachable),
            ("ysd", 2, QuorumState::Pending),
            ("nnn", 1, QuorumState::Unreachable),
            ("y", 3, QuorumState::Met),
            ("d", 1, QuorumState::Unreachable),
        ];
        for (homes, needed, verdict) in table {
            assert_eq!(tally(homes, needed).verdict(), verdict, "{homes} needing {needed}");
        }
    }

    #[test]
    fn a_required_home_must_say_yes() {
        assert_eq!(tally("ayy", 2).requiring(NodeId(0)).verdict(), QuorumState::Pending);
        assert_eq!(tally("nyy", 2).requiring(NodeId(0)).verdict(), QuorumState::Unreachable);
        assert_eq!(tally("yya", 2).requiring(NodeId(0)).verdict(), QuorumState::Met);
    }

    #[test]
    fn a_stand_in_and_its_home_count_once() {
        let mut tally = tally("dda", 2);
        assert_eq!(tally.verdict(), QuorumState::Unreachable);
        tally.seat(NodeId(0), NodeId(7));
        assert_eq!(tally.verdict(), QuorumState::Pending);
        tally.set(NodeId(7), Vote::Yes);
        tally.set(NodeId(0), Vote::Yes);
        assert_eq!((tally.yes(), tally.verdict()), (1, QuorumState::Pending));
        tally.set(NodeId(2), Vote::Yes);
        assert_eq!((tally.yes(), tally.verdict()), (2, QuorumState::Met));
        assert_eq!(tally.vacant(Vote::Down), [NodeId(1)]);
    }

    #[test]
    fn one_stand_in_for_two_homes_is_one_copy() {
        let mut tally = tally("ddy", 3);
        tally.seat(NodeId(0), NodeId(7));
        tally.seat(NodeId(1), NodeId(7));
        tally.set(NodeId(7), Vote::Yes);
        assert_eq!((tally.yes(), tally.verdict()), (2, QuorumState::Unreachable));
        assert_eq!(tally.stand_ins(Vote::Yes).count(), 2);
        // One of the homes has the write after all. The stand-in is now the copy for the other.
        tally.set(NodeId(0), Vote::Yes);
        assert_eq!(tally.verdict(), QuorumState::Met);
    }

    /// The old homes are 0 to 2. Home 3 replaces 2, and node 4 is in neither set.
    fn joint(homes: &str) -> Tally {
        let mut joint = Tally::joint(
            (0..5).map(NodeId),
            [(&[0, 1, 2].map(NodeId), 2), (&[0, 1, 3].map(NodeId), 2)],
        );
        for seat in tally(homes, 1).seats {
            joint.set(seat.home, seat.vote);
        }
        joint
    }

    #[test]
    fn a_joint_count_needs_both_sets() {
        use QuorumState::{Met, Pending, Unreachable};
        for (homes, yes, verdict) in [
            ("yyddd", 2, Met),
            ("ydyyd", 2, Met),
            ("yayay", 1, Pending),
            ("yaayy", 1, Pending),
            ("aayyy", 1, Pending),
            ("ydydy", 1, Unreachable),
            ("ydnyy", 1, Unreachable),
        ] {
            assert_eq!((joint(homes).yes(), joint(homes).verdict()), (yes, verdict), "{homes}");
        }
        assert_eq!(joint("yyyad").needing(9).verdict(), Pending);
        assert_eq!(joint("yyyyd").needing(9).verdict(), Met);
        assert!(!joint("dddyy").has_home_with(Vote::Yes));
        assert_eq!(
            [1, 2, 3, 4].map(|home| joint("ysass").wants(NodeId(home), 0)),
            [true, false, true, false]
        );
    }

    #[test]
    fn sets_of_different_sizes_need_different_numbers() {
        let homes = [0, 1, 2].map(NodeId);
        for (yes, verdict) in [
            ([0, 1], QuorumState::Met),
            ([1, 2], QuorumState::Pending),
            ([0, 0], QuorumState::Pending),
        ] {
            let mut tally = Tally::joint(homes, [(&homes[..1], 2), (&homes, 2)]);
            for home in yes {
                tally.set(NodeId(home), Vote::Yes);
            }
            assert_eq!(tally.verdict(), verdict, "{yes:?}");
        }
    }

    #[test]
    fn a_stand_in_counts_in_the_sets_of_its_home() {
        let with_stand_in = |homes, home| {
            let mut tally = joint(homes);
            tally.seat(NodeId(home), NodeId(7));
            tally.set(NodeId(7), Vote::Yes);
            assert!(!tally.is_met_by_homes());
            (tally.verdict(), tally.verdict_homes_first())
        };
        assert_eq!(with_stand_in("ydddd", 2).0, QuorumState::Unreachable);
        assert_eq!(with_stand_in("ydddd", 1), (QuorumState::Met, QuorumState::Met));
        assert_eq!(with_stand_in("ydadd", 1), (QuorumState::Met, QuorumState::Pending));
    }

    #[test]
    fn an_answer_is_final() {
        let mut tally = tally("y", 1);
        tally.set(NodeId(0), Vote::Down);
        assert_eq!(tally.get(NodeId(0)), Some(Vote::Yes));
    }
}

//! Records the eras from which a layout descends, to detect layouts of forked histories (rule T6).
//!
//! Each forced layout begins an *era*. Its upper 16 bits count the forced layouts, and the lower ones are random. One
//! history has one era for each count. Comparing only the present eras would miss a fork in which one side was forced
//! more often.
//!
//! **Weak**: releases before 0.4.0 listed no eras, so their forks show only while both sides have the same count.

use alloc::vec::Vec;

use crate::layout::{Layout, MemberRole};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;

const RANDOM_BITS: u32 = 16;

/// The history of forced layouts and take-overs that later layouts inherit. It needs format level 7.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Lineage {
    /// The earlier eras of this layout's history, oldest first. Each layout forced without a vote begins an era.
    earlier_eras: Vec<u32>,
    /// The lost disks that a take-over has excluded from voting, by ascending id.
    pub(super) taken_over_from: Vec<NodeId>,
}

/// Whether neither of two histories descends from the other. Each is given by its [`Layout::eras`].
#[must_use]
pub fn have_forked(one: &[u32], other: &[u32]) -> bool {
    let is_rival = |era: u32, rival: u32| era != rival && era >> RANDOM_BITS == rival >> RANDOM_BITS;
    one.iter().any(|era| other.iter().any(|rival| is_rival(*era, *rival)))
}

impl Layout {
    /// The eras of this layout's history, up to the present one. Each layout forced without a vote begins an era.
    #[must_use]
    pub fn eras(&self) -> Vec<u32> {
        [&self.lineage.earlier_eras[..], &[self.era()]].concat()
    }

    #[must_use]
    pub const fn lists_eras(&self) -> bool {
        !self.lineage.earlier_eras.is_empty()
    }

    /// Whether `other` belongs to a forked history of a single machine, so that adopting it would discard our history.
    /// A rival excludes `disk`, or has a voter that this layout excludes. Of two layouts that the same half has forced
    /// concurrently, neither is a rival, and the higher one wins.
    #[must_use]
    pub fn is_rivalled_by(&self, other: &Self, disk: NodeId) -> bool {
        let is_of_other_half = other.does_without(disk) || other.voters().any(|voter| self.does_without(voter));
        is_of_other_half && self.is_single_machine() && have_forked(&self.eras(), &other.eras())
    }

    fn does_without(&self, disk: NodeId) -> bool {
        matches!(self.role(disk), None | Some(MemberRole::Gone)) || self.taken_over_from().contains(&disk)
    }

    pub(super) fn begin_era(&mut self, random: u16) {
        self.stamp.era = ((self.stamp.era >> RANDOM_BITS) + 1) << RANDOM_BITS | u32::from(random);
    }

    /// Records that this layout was forced from `before`, so that forked histories can be detected.
    pub(crate) fn list_era_of(&mut self, before: &Self) {
        self.lineage.earlier_eras = before.eras();
    }

    pub(super) fn write_lineage(&self, to: &mut Encoder) {
        to.count(self.lineage.earlier_eras.len());
        self.lineage.earlier_eras.iter().for_each(|era| to.u32(*era));
        to.count(self.taken_over_from().len());
        self.taken_over_from().iter().for_each(|node| to.u64(node.0));
    }

    pub(super) fn read_lineage(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        for _ in 0..from.count(size_of::<u32>())? {
            self.lineage.earlier_eras.push(from.u32()?);
        }
        for _ in 0..from.count(size_of::<NodeId>())? {
            self.lineage.taken_over_from.push(NodeId(from.u64()?));
        }
        let lost = self.taken_over_from();
        let is_half = !self.is_joint()
            && 2 * lost.len() == self.serving().count()
            && lost.is_sorted_by(|a, b| a < b)
            && lost.iter().all(|node| self.is_serving(*node));
        if self.lists_eras() && self.eras().is_sorted_by(|a, b| a < b) && (lost.is_empty() || is_half) {
            Ok(())
        } else {
            Err(DecodeError::NotCanonical { what: "list of eras" })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::have_forked;

    #[test]
    fn a_fork_shows_however_often_each_side_was_forced() {
        let (founded, once, twice) = ([1], [1, 0x1_0002], [1, 0x1_0002, 0x2_0004]);
        assert!(!have_forked(&founded, &twice) && !have_forked(&twice, &once) && !have_forked(&once, &once));
        let rival = [1, 0x1_0003];
        assert!(have_forked(&once, &rival) && have_forked(&twice, &rival) && have_forked(&rival, &twice));
    }

    #[test]
    fn eras_that_an_earlier_release_has_not_listed_cause_no_alarm() {
        assert!(!have_forked(&[0x1_0002], &[0x2_0004]));
        assert!(have_forked(&[0x1_0002], &[0x1_0003]));
    }
}

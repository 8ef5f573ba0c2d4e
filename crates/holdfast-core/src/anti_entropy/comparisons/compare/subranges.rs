//! Splits the ranges that a comparison has yet to ask about, and joins them again where most rows differ (rule A1).

use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::CompareOp;
use crate::anti_entropy::comparisons::compare::answer::{ROWS_MAX, in_groups, shared_pieces};
use crate::replica::parts::Parts;
use crate::types::fingerprint::{Fingerprint, KeyRange, together};

impl CompareOp {
    /// Splits a range into smaller ones, which are then compared one after the other. Returns false
    /// if it cannot be split.
    pub(super) fn split(&mut self, step: &mut AntiEntropyStep<'_>, range: &KeyRange) -> bool {
        let Some(Ok(pieces)) = self
            .what()
            .map(|what| shared_pieces(step.replica_mut(), self.peer, what, range))
        else {
            return false;
        };
        let can = pieces.len() > 1;
        if can {
            let ends = in_groups(pieces, range).into_iter().map(|(to, _)| (to, None));
            self.push_pieces(range.clone(), ends.collect());
        }
        can
    }

    /// Queues the subranges of a range for comparison. Ignores them unless they lie in order within the range, because
    /// splitting could otherwise go on without end.
    pub(super) fn push_pieces(&mut self, range: KeyRange, pieces: Vec<(Vec<u8>, Option<Fingerprint>)>) {
        if pieces.len() < 2 {
            return;
        }
        let mut from = range.from;
        let mut pending = Vec::with_capacity(pieces.len());
        let last = pieces.len() - 1;
        for (at, (to, fingerprint)) in pieces.into_iter().enumerate() {
            let to = if at == last { range.to.clone() } else { to };
            let is_forward = to > from || at == last && to.is_empty();
            if !is_forward || !range.to.is_empty() && to > range.to {
                return;
            }
            pending.push((KeyRange::new(from, to.clone()), fingerprint));
            from = to;
        }
        self.pending.extend(pending.into_iter().rev());
    }

    /// Joins the next ranges that the peer can read, as far as one answer can list their rows.
    pub(super) fn join_pending(&mut self) {
        while let [.., (second, Some(of_second)), (first, Some(of_first))] = &mut self.pending[..] {
            let of_both = together([*of_first, *of_second].into_iter());
            if first.to != second.from || of_both.is_unknown() || of_both.count > ROWS_MAX as u64 {
                return;
            }
            (second.from, *of_second) = (core::mem::take(&mut first.from), of_both);
            self.pending.pop();
        }
    }
}

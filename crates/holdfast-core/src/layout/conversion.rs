//! Converts buckets to other erasure codes in *steps*, a range of partitions at a time (rule E9).
//!
//! An operator's request only sets a target code. Each step selects the first partitions that differ from a target, and
//! gives them the targets of all buckets. So cancelling, and any further request, is just another target.
//!
//! **Invariant**: the code of a bucket changes only in the partitions of the step. The step ends only when all members
//! have handed over under the step's latest codes.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use crate::layout::codes::{CodeChoice, Codes, Recoding, Scope};
use crate::layout::homes::Lists;
use crate::layout::slots::Slots;
use crate::layout::{Layout, LayoutRefusal, N_DEFAULT};
use crate::types::bucket::Copies;
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId, Partition};

/// How long converting one range of partitions to another code should take, in microseconds. Comparisons pause there.
const STEP_US: u64 = 3_600_000_000;
/// A change of erasure code covers at least this many ranges of partitions in turn, to bound the extra disk space.
const STEPS_MIN: usize = 4;
/// The speed that is assumed without a throttle, to choose how many partitions change their erasure code at once.
const UNTHROTTLED_BYTES_PER_US: u64 = 250;

/// The progress of a conversion between erasure codes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conversion {
    /// The changes of code in this conversion: the default's first, then by bucket id.
    pub changes: Vec<CodeChange>,
    /// Partitions in which all buckets have reached their target codes. A further request lowers this number.
    pub partitions_done: usize,
    pub partitions_in_step: usize,
    pub partitions_total: usize,
    /// Whether all changes of this conversion are cancelled, and are being undone.
    pub is_cancelled: bool,
    pub pause: Option<ConversionPause>,
}

/// What a conversion does to one bucket, or to the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CodeChange {
    /// The bucket that is converted, or `None` for the cluster's default.
    pub bucket: Option<BucketId>,
    pub from: CodeChoice,
    pub to: CodeChoice,
    /// Whether the change of code is being undone. If so, `to` is the choice that applied before the change.
    pub is_cancelled: bool,
}

/// Why a conversion to another erasure code does not proceed to further partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConversionPause {
    /// The members or a bucket's N are changing, or chunks are still moving after such a change.
    MembersChange,
    /// Too few members serve to fill this target code's slots. No old piece could be dropped, so the disks would fill.
    TooFewMembers(Code),
}

impl Recoding {
    /// Builds runs of partitions with the same choice of code, given the partitions at which the choice may change.
    pub(super) fn runs_of(
        starts: BTreeSet<usize>,
        choice_in: impl Fn(usize) -> CodeChoice,
    ) -> Vec<(usize, CodeChoice)> {
        let mut runs: Vec<_> = starts.into_iter().map(|start| (start, choice_in(start))).collect();
        runs.dedup_by_key(|(_, choice)| *choice);
        runs
    }

    fn assign(&mut self, partitions: &Range<usize>, choice: CodeChoice, total: usize) {
        let starts = self.starts().chain([partitions.start, partitions.end]);
        self.runs = Self::runs_of(starts.filter(|start| *start < total).collect(), |start| {
            if partitions.contains(&start) {
                choice
            } else {
                self.choice_in(start)
            }
        });
    }
}

impl Codes {
    /// Sets the target code of a scope. Requesting the choice from before a running conversion cancels that conversion.
    pub(super) fn request(&mut self, scope: Scope, choice: CodeChoice) {
        let former = self.target(scope);
        if choice == former {
            return;
        }
        let recoding = self.recodings.entry(scope).or_insert_with(|| Recoding {
            from: former,
            is_cancelled: false,
            runs: vec![(0, former)],
        });
        if recoding.is_cancelled || recoding.from == choice {
            (recoding.from, recoding.is_cancelled) = (former, !recoding.is_cancelled);
        }
        self.set_target(scope, choice);
    }

    /// Between two conversion steps, drops the finished conversions and the slots of codes that no longer apply.
    pub(super) fn drop_finished(&mut self) {
        if self.step.is_some() {
            return;
        }
        let mut recodings = core::mem::take(&mut self.recodings);
        recodings.retain(|scope, recoding| recoding.runs != [(0, self.target(*scope))]);
        self.recodings = recodings;
        let holding = self.holding_codes();
        self.slots.retain(|code, _| holding.contains(code));
    }

    /// For each partition, whether some bucket, or the default, has not reached its target code there.
    fn pending(&self, total: usize) -> Vec<bool> {
        let mut pending = vec![false; total];
        for (scope, recoding) in &self.recodings {
            let ends = recoding.starts().skip(1).chain([total]);
            for ((start, choice), end) in recoding.runs.iter().zip(ends) {
                if *choice != self.target(*scope) {
                    pending[*start..end].fill(true);
                }
            }
        }
        pending
    }

    /// Switches all buckets to their target codes in the partitions of the present conversion step.
    fn convert_step(&mut self, lists: Lists<'_>) {
        let Some(step) = &self.step else { return };
        for (scope, recoding) in &mut self.recodings {
            let target = self.targets.get(scope).copied().unwrap_or(Self::unset(*scope));
            recoding.assign(step, target, lists.partition_count());
            if let Some(code) = target.code() {
                self.slots.entry(code).or_insert_with(|| Slots::by_rank(code, lists));
            }
        }
    }
}

impl Layout {
    /// Whether some bucket, or the default, has not reached its target code.
    #[must_use]
    pub fn is_converting(&self) -> bool {
        self.codes.as_ref().is_some_and(|codes| !codes.recodings.is_empty())
    }

    fn step(&self) -> Option<&Range<usize>> {
        self.codes.as_ref()?.step.as_ref()
    }

    /// Whether a range of partitions is being converted to another erasure code.
    #[must_use]
    pub fn has_conversion_step(&self) -> bool {
        self.step().is_some()
    }

    /// Whether a partition is in the running conversion step, so members may still hold pieces of its former codes.
    #[must_use]
    pub fn is_converting_in(&self, partition: Partition) -> bool {
        let partition = usize::from(partition.0) % self.partition_count();
        self.step().is_some_and(|step| step.contains(&partition))
    }

    /// Whether a member that had handed over its chunks in `before` has done so for this layout's codes, too.
    pub(crate) fn keeps_codes_of(&self, before: &Self) -> bool {
        let Some(codes) = &self.codes else { return true };
        // `before` must be the direct predecessor, because a layout in between may have had other codes.
        let is_next = (self.era(), self.epoch()) == (before.era(), before.epoch() + 1);
        let has_same_slots = |old: &Codes| {
            let is_kept = |(code, slots)| old.slots.get(code) == Some(slots);
            codes.slots.iter().all(is_kept)
        };
        let has_same_step = |old: &Codes| codes.step == old.step && codes.recodings == old.recodings;
        let old = before.codes.as_ref();
        is_next && old.is_none_or(has_same_slots) && (codes.step.is_none() || old.is_some_and(has_same_step))
    }

    /// The progress of the running conversion, or `None` if there is none.
    #[must_use]
    pub fn conversion(&self) -> Option<Conversion> {
        let codes = self.codes.as_ref().filter(|_| self.is_converting())?;
        let change = |(scope, recoding): (&Scope, &Recoding)| CodeChange {
            bucket: *scope,
            from: recoding.from,
            to: codes.target(*scope),
            is_cancelled: recoding.is_cancelled,
        };
        let step = codes.step.clone().unwrap_or_default();
        let mut is_open = codes.pending(self.partition_count());
        is_open[step.clone()].fill(true);
        Some(Conversion {
            changes: codes.recodings.iter().map(change).collect(),
            partitions_done: is_open.iter().filter(|is_open| !**is_open).count(),
            partitions_in_step: step.len(),
            partitions_total: self.partition_count(),
            is_cancelled: codes.recodings.values().all(|recoding| recoding.is_cancelled),
            pause: self.conversion_pause(),
        })
    }

    fn conversion_pause(&self) -> Option<ConversionPause> {
        let members_change = self.is_changing() || self.is_moving_chunks();
        let too_wide = self.too_wide_target().map(ConversionPause::TooFewMembers);
        too_wide.or(members_change.then_some(ConversionPause::MembersChange))
    }

    /// The erasure code to which a scope converts. A bucket whose N is not in the layout is assumed to have N=3.
    pub(super) fn target_of(&self, scope: Scope) -> Option<Code> {
        self.target_code(Copies {
            bucket: scope,
            ..N_DEFAULT.into()
        })
    }

    fn too_wide_target(&self) -> Option<Code> {
        let scopes = self.codes.iter().flat_map(|codes| codes.recodings.keys());
        let mut targets = scopes.filter_map(|scope| self.target_of(*scope));
        targets.find(|code| self.check_width(*code).is_err())
    }

    /// Whether a conversion between erasure codes advances once all members have moved their data.
    pub(crate) fn awaits_conversion_step(&self) -> bool {
        self.has_conversion_step() || (self.is_converting() && self.conversion_pause().is_none())
    }

    /// How many partitions should change their erasure code at once, if `node` stores `stored_bytes`.
    #[must_use]
    pub fn step_partitions_count(&self, node: NodeId, stored_bytes: u64) -> usize {
        let all_us = match self.settings.move_bytes_per_s {
            0 => stored_bytes / UNTHROTTLED_BYTES_PER_US,
            _ => self.move_us(node, stored_bytes),
        };
        let count = self.partition_count() as u64 * STEP_US / all_us.max(1);
        count.min((self.partition_count() / STEPS_MIN) as u64).max(1) as usize
    }

    /// Ends the conversion step, which all members have handed over, and begins the next unless the conversion pauses.
    pub(super) fn take_step(&mut self, partitions_count: usize) {
        let is_paused = self.conversion_pause().is_some();
        let Some(codes) = &mut self.codes else { return };
        codes.step = None;
        codes.drop_finished();
        let pending = codes.pending(self.lists.len());
        let first = pending.iter().position(|is_pending| *is_pending);
        codes.step = first.filter(|_| !is_paused).map(|start| {
            let run = pending[start..].iter().take_while(|is_pending| **is_pending);
            start..start + run.take(partitions_count.max(1)).count()
        });
        codes.convert_step(Lists::new(&self.lists, self.witness));
    }

    /// Applies new target codes at once to the partitions that are being converted. Otherwise a conversion that is
    /// stuck, for example because the disks are full, could not be cancelled.
    pub(super) fn retarget_step(&mut self) {
        let may_convert = !self.is_joint() && self.too_wide_target().is_none();
        if let Some(codes) = self.codes.as_mut().filter(|_| may_convert) {
            codes.convert_step(Lists::new(&self.lists, self.witness));
        }
    }

    pub(super) fn cancel_conversion(&mut self) -> Result<(), LayoutRefusal> {
        let codes = self.codes.as_mut().filter(|codes| !codes.recodings.is_empty());
        let codes = codes.ok_or(LayoutRefusal::NoConversion)?;
        let running = codes.recodings.iter().filter(|(_, recoding)| !recoding.is_cancelled);
        let origins: Vec<_> = running.map(|(scope, recoding)| (*scope, recoding.from)).collect();
        for (scope, origin) in origins {
            codes.request(scope, origin);
        }
        Ok(())
    }

    /// The next layout once all members have moved their data. It converts the next `partitions_count` partitions to
    /// their target codes. `None` during a change of homes, or if nothing would change.
    #[must_use]
    pub fn after_step(&self, partitions_count: usize) -> Option<Self> {
        (!self.is_joint()).then(|| self.after_reports(|_| true, partitions_count))?
    }

    /// The layout that results once the running change of homes and all possible code conversions have finished.
    #[must_use]
    pub fn converted(&self) -> Self {
        let mut layout = if self.is_joint() { self.settled() } else { self.clone() };
        while let Some(next) = layout.after_step(usize::MAX) {
            layout = next;
        }
        layout
    }

    /// [`Layout::after_handover`], which also advances a code conversion if all members have moved their data.
    pub(crate) fn after_reports(
        &self,
        has_handed_over: impl Fn(NodeId) -> bool,
        partitions_count: usize,
    ) -> Option<Self> {
        let after_handover = self.after_handover(&has_handed_over);
        let base = after_handover.as_ref().unwrap_or(self);
        if !base.awaits_conversion_step() || !self.chunk_holders().all(has_handed_over) {
            return after_handover;
        }
        let mut next = after_handover.unwrap_or_else(|| self.successor());
        next.take_step(partitions_count);
        Some(next)
    }
}

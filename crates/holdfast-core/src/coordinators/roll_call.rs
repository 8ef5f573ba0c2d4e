//! Decides whom a whole read waits for, and whether the members that stayed silent may hide a write (rule M11).
//!
//! An acknowledged write lies on W different members, and handoff only moves it from a stand-in to that stand-in's home.
//! So a read that asks the stand-ins first and the homes afterwards finds it, unless W members are silent. Any member
//! can be a stand-in, and gossip reports hints late, so all members are asked.
//!
//! **Weak:** a member that has just become a home answers without its own hints, until it has merged them (rule H2).

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::layout::MemberRole;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, Partition, RequestId};
use crate::types::planted::Planted;
use crate::types::quorum::Vote;
use crate::types::reserved::SALVAGE_READ;
use crate::wire::operation::{Progress, RESEND_MS};
use crate::wire::request::{ReadFault, ReadGap};

/// The members that a whole read waits for, and those that it has given up on.
pub(super) struct RollCall {
    pub(super) waiting: Vec<NodeId>,
    pub(super) silent: Vec<NodeId>,
    /// How many members hold an acknowledged write, and so how many must be silent to hide one.
    copies: usize,
    asked_us: u64,
    /// Until this time, the read retries a slow member if it could miss a write without that member.
    patience_us: u64,
}

/// The members whose copies count: all but spares, and removed members whose loss an operator has accepted.
pub(super) fn storing_members<'a>(step: &CoordinatorStep<'a>) -> impl Iterator<Item = NodeId> + use<'a> {
    let layout = step.layout();
    let members = layout.members().iter().map(|member| member.id);
    members.filter(|node| match layout.role(*node) {
        Some(MemberRole::Spare) => false,
        Some(MemberRole::Gone) => !layout.gives_up(),
        _ => true,
    })
}

/// The homes of a partition, and the members that are known to hold hints for it.
fn known_holders(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> Vec<NodeId> {
    let mut known: Vec<NodeId> = step.layout().homes(partition, settings.copies()).collect();
    known.extend(step.membership().gossip.hint_holders(partition));
    known.extend(step.hints().index().are_of(partition).then(|| step.me()));
    known
}

/// The members that may hold an acknowledged write of a partition.
pub(super) fn possible_holders(
    step: &CoordinatorStep<'_>,
    settings: &BucketSettings,
    partition: Partition,
) -> Vec<NodeId> {
    let known = known_holders(step, settings, partition);
    let members = storing_members(step);
    members.filter(|node| settings.sloppy || known.contains(node)).collect()
}

/// The header fields of a read's messages: the version of the bucket's settings, and whether it is for a salvage.
pub(super) fn about_read(settings: &BucketSettings, is_salvage: bool) -> About {
    About {
        settings_version: settings.version,
        request: if is_salvage { SALVAGE_READ } else { RequestId(0) },
        ..About::default()
    }
}

/// Fails unless `heard` includes a home, of both layouts during a change. Stand-ins know only the writes sent to them.
pub(super) fn require_home(
    step: &CoordinatorStep<'_>,
    settings: &BucketSettings,
    partition: Partition,
    heard: &[NodeId],
) -> Result<(), ReadFault> {
    let mut tally = step.buckets().tally(partition, settings, 1);
    heard.iter().for_each(|node| tally.set(*node, Vote::Yes));
    if tally.has_home_with(Vote::Yes) {
        return Ok(());
    }
    Err(ReadFault::Unavailable {
        needed: 1,
        reached: 0,
        down: tally.with(Vote::Spare).collect(),
    })
}

pub(super) fn copies_of_write(step: &CoordinatorStep<'_>, settings: &BucketSettings, partition: Partition) -> usize {
    let tally = step.buckets().tally(partition, settings, settings.w);
    tally.needed_of_old_homes()
}

impl ReadGap {
    /// Adds a partition's silent members to the gap, if they are enough to hold all copies of an acknowledged write.
    pub(super) fn add_partition(
        &mut self,
        step: &CoordinatorStep<'_>,
        settings: &BucketSettings,
        partition: Partition,
        is_heard: impl Fn(NodeId) -> bool,
    ) {
        let mut silent = possible_holders(step, settings, partition);
        if step.is_planted(Planted::SloppyQuorumIsEvidence)
            && silent.iter().filter(|node| is_heard(**node)).count() >= settings.r.into()
        {
            return;
        }
        silent.retain(|node| !is_heard(*node));
        let copies = copies_of_write(step, settings, partition).max(1);
        if silent.len() >= copies && !step.half().is_some_and(|half| half.is_guaranteed(&silent, copies)) {
            let known = known_holders(step, settings, partition);
            self.has_known_holders |= silent.iter().filter(|node| known.contains(node)).count() >= copies;
            self.silent.extend(silent);
            self.silent.sort_unstable();
            self.silent.dedup();
        }
    }
}

impl RollCall {
    pub(super) fn new(step: &CoordinatorStep<'_>, settings: &BucketSettings, deadline_ms: u32) -> Self {
        Self {
            waiting: Vec::new(),
            silent: storing_members(step).filter(|node| !step.is_up(*node)).collect(),
            copies: copies_of_write(step, settings, Partition(0)),
            asked_us: step.now().mono_us,
            // Retry slow members for only half of the deadline, so that time is left to read without them.
            patience_us: step.now().after_ms(u64::from(deadline_ms / 2)),
        }
    }

    /// Makes the read retry every slow member, because even one silent member leaves a gap.
    pub(super) const fn require_all(&mut self) {
        self.copies = 1;
    }

    /// Begins to wait for replies from `members`, except those that the read has given up on.
    pub(super) fn call(&mut self, step: &CoordinatorStep<'_>, members: impl Iterator<Item = NodeId>) {
        self.waiting = members.filter(|node| !self.silent.contains(node)).collect();
        self.asked_us = step.now().mono_us;
    }

    /// Stops waiting for a member. Returns whether its answer was awaited.
    pub(super) fn note(&mut self, node: NodeId, has_answered: bool) -> bool {
        let was_awaited = self.waiting.contains(&node);
        self.waiting.retain(|awaited| *awaited != node);
        self.silent.extend((was_awaited && !has_answered).then_some(node));
        was_awaited
    }

    /// Whether the read may ignore `silent_count` members: they are too few to hide a write, or time is running out.
    pub(super) fn tolerates(&self, step: &CoordinatorStep<'_>, silent_count: usize) -> bool {
        silent_count < self.copies || step.now().mono_us >= self.patience_us
    }

    /// Whether the read has no reply left to wait for. It gives up on unresponsive members if it can do without them.
    pub(super) fn is_over(&mut self, step: &CoordinatorStep<'_>) -> bool {
        if self.waiting.iter().all(|node| step.is_unresponsive(*node)) {
            self.give_up_if_tolerated(step);
        }
        self.waiting.is_empty()
    }

    /// Gives up on the late members if the read can do without them. The caller must retry those still in `waiting`.
    pub(super) fn time_out(&mut self, step: &mut CoordinatorStep<'_>) {
        let others: Vec<NodeId> = self.waiting.iter().copied().filter(|node| *node != step.me()).collect();
        step.note_unanswered(&others, self.asked_us);
        self.give_up_if_tolerated(step);
    }

    fn give_up_if_tolerated(&mut self, step: &CoordinatorStep<'_>) {
        if self.tolerates(step, self.silent.len() + self.waiting.len()) {
            self.silent.append(&mut self.waiting);
        }
    }

    pub(super) fn next_wake(step: &CoordinatorStep<'_>) -> Progress {
        Progress::Until(step.now().after_ms(RESEND_MS))
    }
}

//! Decides which undelivered hints and strays keep a comparison from counting towards a member's refill (rule E8).
//!
//! Comparisons cover neither, and the lost disk may have had their other copy. Another member's hint counts because it
//! may reach this node after a comparison. But a write that came after the loss has lost nothing. So once a member
//! was seen without hints well after the loss, its later hints hold up nothing.
//!
//! Beside a witness, the lost disk may also have held a stray that was a chunk's second copy. No member knows of that
//! stray, so the homes of chunks must compare with each other before the refill ends (rule W3).
//!
//! **Weak**: gossip does not date hints. A member that is never without hints holds up the refill, and all hints count
//! again after a new layout, or when this node and the refilling member reconnect. Beside a witness, each such return
//! also restarts the wait of two message lives, because gossip may not yet show that the disk was lost again.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::bodies::compare::is_refilling;
use crate::layout::{DEFAULT_COPIES, MemberRole};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::NodeId;

/// Gossip about hints is not believed for this long after a refill was noticed or any member has returned, in
/// milliseconds. Meanwhile the writes that the lost disk has confirmed end, and the news of their hints spreads.
const GOSSIP_DELAY_MS: u64 = 60_000;

/// The time between two checks of which members hold hints according to gossip, in milliseconds.
const SAMPLE_EVERY_MS: u64 = 500;

/// The pause before a comparison with a chunk partner is retried for a refill, in milliseconds.
const PARTNERS_RETRY_MS: u64 = 30_000;

/// Which hints and strays have been delivered since one refilling member lost its disk.
#[derive(Default)]
struct Delivered {
    /// The id of the refilling member's process run. A new run may follow another loss, so it resets this state.
    run: Option<u64>,
    /// The members that were seen without hints since the loss. Their later hints do not delay the refill.
    hints_of: BTreeSet<NodeId>,
    /// This node had no strays at some time after the hints that delayed the refill (and can become strays) were gone.
    own_strays: bool,
    /// The [`chunk_partners`] with which this node has not compared its chunks since the loss.
    uncompared: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(crate) struct RefillDeliveries {
    by_refilling: BTreeMap<NodeId, Delivered>,
    /// From when gossip about hints is believed, and when it is sampled next, both in monotonic microseconds.
    believed_from_us: u64,
    next_sample_us: u64,
    /// Beside a witness, when the last write has ended that may rely on a lost disk, in monotonic microseconds. Such a
    /// write leaves a single copy and no hint, so earlier comparisons do not count.
    writes_end_us: u64,
    /// When this node next compares with the chunk partners that a refill waits for, in monotonic microseconds.
    next_comparisons_us: u64,
    /// A member whose hints or strays held up some refill at the last sample.
    pub(crate) last_blocker: Option<NodeId>,
}

fn run_of(step: &ReplicaStep<'_>, node: NodeId) -> Option<u64> {
    step.membership().gossip.facts_of(node).map(|facts| facts.run)
}

fn hint_holders(step: &ReplicaStep<'_>) -> BTreeSet<NodeId> {
    let may_deliver = |node: &NodeId| step.layout().role(*node).is_some_and(|role| role != MemberRole::Gone);
    let own = step.hints().index().all().next().map(|_| step.me());
    step.membership()
        .gossip
        .all_hint_holders()
        .filter(may_deliver)
        .chain(own)
        .collect()
}

/// Beside a witness, the members that hold the second copies of this node's chunks, except for `refilling`.
fn chunk_partners(step: &ReplicaStep<'_>, refilling: NodeId) -> BTreeSet<NodeId> {
    let (layout, me) = (step.layout(), step.me());
    let partitions = layout.partitions().take_while(|_| layout.has_witness());
    let homes = partitions.map(|partition| layout.old_list(partition, layout.chunk_copies(DEFAULT_COPIES)));
    let partners = homes.filter(|homes| homes.contains(&me)).flatten().copied();
    partners.filter(|node| ![me, refilling].contains(node)).collect()
}

impl Delivered {
    /// A member whose hints or strays delay the refill, preferably one that is down, because it needs an operator.
    fn blocker(&self, step: &ReplicaStep<'_>) -> Option<NodeId> {
        let (holders, strays) = (hint_holders(step), &step.chunks().pieces().strays);
        let with_hints = holders.difference(&self.hints_of).min_by_key(|node| step.is_up(**node));
        let with_strays = (strays.count > strays.unawaited && !self.own_strays).then(|| step.me());
        with_hints.copied().or(with_strays)
    }

    fn sample(&mut self, step: &ReplicaStep<'_>) {
        let is_heard = |node| step.is_up(node) && run_of(step, node).is_some();
        let (holders, members) = (
            hint_holders(step),
            step.layout().members().iter().map(|member| member.id),
        );
        self.hints_of
            .extend(members.filter(|node| is_heard(*node) && !holders.contains(node)));
        // Require zero strays, because the finding that no home needs them may predate the loss of the disk.
        let has_no_old_strays = self.own_strays || step.chunks().pieces().strays.count == 0;
        self.own_strays = has_no_old_strays && self.blocker(step).is_none();
    }
}

impl RefillDeliveries {
    /// Restarts the tracking when a member returns, perhaps with an empty disk or with hints unknown to gossip.
    pub(super) fn member_returned(&mut self, step: &ReplicaStep<'_>, node: NodeId) {
        self.by_refilling.remove(&node);
        self.believed_from_us = step.now().after_ms(GOSSIP_DELAY_MS);
    }

    /// Whether undelivered hints or pieces keep a comparison with `peer` from counting towards that peer's refill.
    pub(super) fn are_awaited(&self, step: &ReplicaStep<'_>, peer: NodeId) -> bool {
        let delivered = self
            .by_refilling
            .get(&peer)
            .filter(|delivered| delivered.run == run_of(step, peer));
        let is_blocked = delivered.unwrap_or(&Delivered::default()).blocker(step).is_some();
        let awaits_partners = delivered.map_or(step.layout().has_witness(), |delivered| {
            !delivered.uncompared.is_empty()
        });
        let awaits_writes = step.now().mono_us < self.writes_end_us;
        is_blocked || awaits_partners || awaits_writes || step.layouts().may_hold_unconverted()
    }

    /// The chunk partners for which some refill waits, if a comparison with them is due.
    pub(super) fn take_due_partners(&mut self, step: &ReplicaStep<'_>) -> Vec<NodeId> {
        if step.now().mono_us < self.writes_end_us.max(self.next_comparisons_us) {
            return Vec::new();
        }
        let partners = self.by_refilling.values().flat_map(|delivered| &delivered.uncompared);
        let partners = Vec::from_iter(partners.copied().filter(|node| step.is_up(*node)));
        if !partners.is_empty() {
            self.next_comparisons_us = step.now().after_ms(PARTNERS_RETRY_MS);
        }
        partners
    }

    /// Records a complete comparison of chunks. It counts only if the writes that a lost disk has confirmed had ended.
    pub(super) fn chunks_compared(&mut self, peer: NodeId, begun_us: u64) {
        for delivered in self
            .by_refilling
            .values_mut()
            .filter(|_| begun_us >= self.writes_end_us)
        {
            delivered.uncompared.remove(&peer);
        }
    }

    /// Records which members have no hints according to gossip, if a sample is due. Returns whether one was due.
    pub(super) fn sample_if_due(&mut self, step: &ReplicaStep<'_>) -> bool {
        let now = step.now();
        if now.mono_us < self.next_sample_us {
            return false;
        }
        self.next_sample_us = now.after_ms(SAMPLE_EVERY_MS);
        let is_watched = |node: &NodeId| *node != step.me() && is_refilling(step, *node) && step.is_up(*node);
        self.by_refilling
            .retain(|node, delivered| is_watched(node) && delivered.run == run_of(step, *node));
        for node in step
            .layout()
            .members()
            .iter()
            .map(|member| member.id)
            .filter(is_watched)
        {
            let delivered = self.by_refilling.entry(node).or_default();
            if delivered.run.is_none() {
                (delivered.run, self.believed_from_us) = (run_of(step, node), now.after_ms(GOSSIP_DELAY_MS));
                delivered.uncompared = chunk_partners(step, node);
                if step.layout().has_witness() {
                    // A confirmation counts for two message lives at most (rule Z1).
                    self.writes_end_us = now.after_ms(step.config().message_life_ms.saturating_mul(2));
                }
            }
            // A change of members hands over all chunks, which makes the comparisons with former partners needless.
            delivered
                .uncompared
                .retain(|partner| step.layout().old_serving().contains(partner));
            if now.mono_us >= self.believed_from_us.max(self.writes_end_us) {
                delivered.sample(step);
            }
        }
        self.last_blocker = self.by_refilling.values().find_map(|delivered| delivered.blocker(step));
        true
    }
}

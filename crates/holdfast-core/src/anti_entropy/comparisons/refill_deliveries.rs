//! Decides what keeps a comparison from counting towards a member's refill of pieces (rule E8).
//!
//! Comparisons cover neither hints nor strays, and the lost disk may have had their other copy. Another member's hint
//! counts because it may reach this node after a comparison. But a write that came after the loss has lost nothing. So
//! once a member was seen without hints well after the loss, its later hints hold up nothing.
//!
//! The lost disk may also have stood in for a home of a chunk or a record. No member knows of that copy, and a comparison
//! with the refilling member does not cover it. So the other homes must compare with each other before the refill ends.
//!
//! **Invariant**: all that is known here is about one process run of the refilling member, in one layout. A further
//! loss needs a restart, so that knowledge outlasts a dropped link. It counts again once that same run has answered
//! over the new connection.
//!
//! **Weak**: gossip does not date hints. A member that is never without hints, or never up for a minute, holds up the
//! refill with each hint. All hints count again after a new layout, and after a restart of either member.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::comparisons::record_partners::awaited_record_partners;
use crate::layout::{DEFAULT_COPIES, LayoutStamp, MemberRole};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::comparison::ComparisonObstacle;
use crate::types::ids::NodeId;
use crate::types::time::Now;

/// Gossip about a member's hints is not believed for this long after a refill was noticed or that member has returned,
/// in milliseconds. Meanwhile the news of its hints spreads.
const GOSSIP_DELAY_MS: u64 = 60_000;

/// Which hints and strays have been delivered since one refilling member lost its disk.
struct Delivered {
    /// The refilling member's process run, and the layout.
    of: (u64, LayoutStamp),
    /// From when gossip about hints is believed, in monotonic microseconds.
    believed_from_us: u64,
    /// When the last write has ended that may count a confirmation of the lost disk, in monotonic microseconds. Its
    /// other pieces may arrive until then, and it leaves no hint, so earlier comparisons do not count.
    writes_end_us: u64,
    /// The members that were seen without hints since the loss. Their later hints do not delay the refill.
    hints_of: BTreeSet<NodeId>,
    /// This node had no strays at some time after the hints that delayed the refill (and can become strays) were gone.
    own_strays: bool,
    /// The [`chunk_partners`] with which this node has not compared its chunks since the loss.
    uncompared: BTreeSet<NodeId>,
    /// From when comparisons of records count, in monotonic microseconds. A hint may bring a record to this node alone,
    /// so they must begin after the last delivery.
    records_from_us: u64,
    /// The members with which this node has compared its records since then.
    records_compared: BTreeSet<NodeId>,
    /// The members with which it must still compare them.
    record_partners: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(super) struct RefillDeliveries(BTreeMap<NodeId, Delivered>);

/// If gossip says that a member refills, the process run in which it does, and the present layout.
fn refill_of(step: &ReplicaStep<'_>, node: NodeId) -> Option<(u64, LayoutStamp)> {
    let facts = step.membership().gossip.facts_of(node)?;
    (facts.pieces.is_refilling && node != step.me()).then(|| (facts.run, step.layout().stamp()))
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

/// The other homes of this node's chunks, wherever `refilling` is no home and so may have stood in for one. A change of
/// members hands over all chunks, which makes the comparisons with former partners needless.
fn chunk_partners(step: &ReplicaStep<'_>, refilling: NodeId) -> BTreeSet<NodeId> {
    let (layout, me, mut partners) = (step.layout(), step.me(), BTreeSet::new());
    let buckets = step.buckets();
    let in_use = buckets.registry().buckets().map(|it| it.settings.copies());
    let by_count = in_use.chain([DEFAULT_COPIES]).map(|it| (layout.chunk_n(it)[0], it));
    let by_count = BTreeMap::from_iter(by_count);
    for partition in layout.partitions() {
        let of_copies = (by_count.values()).map(|it| layout.old_list(partition, layout.chunk_copies(*it)).to_vec());
        // Fragments have stand-ins only under a raised default (rule T3).
        let codes = layout.codes_in_use().filter(|_| layout.has_raised_default());
        let of_stripes = codes.map(|code| Vec::from_iter(layout.slots(partition, code).iter().flatten().copied()));
        let own = of_copies.chain(of_stripes).filter(|homes| homes.contains(&me));
        partners.extend(own.filter(|homes| !homes.contains(&refilling)).flatten());
    }
    partners.retain(|node| *node != me && layout.old_serving().contains(node));
    partners
}

impl Delivered {
    fn new(step: &ReplicaStep<'_>, refilling: NodeId, of: (u64, LayoutStamp), earlier: Option<Self>) -> Self {
        // A confirmation counts for two message lives at most (rule Z1). A new layout does not restart that wait.
        let writes_end_us = match earlier.filter(|earlier| earlier.of.0 == of.0) {
            Some(earlier) => earlier.writes_end_us.max(step.now().mono_us),
            None => step.now().after_ms(step.config().message_life_ms.saturating_mul(2)),
        };
        Self {
            of,
            believed_from_us: step.now().after_ms(GOSSIP_DELAY_MS).max(writes_end_us),
            writes_end_us,
            hints_of: BTreeSet::new(),
            own_strays: false,
            uncompared: chunk_partners(step, refilling),
            records_from_us: writes_end_us,
            records_compared: BTreeSet::new(),
            record_partners: BTreeSet::new(),
        }
    }

    /// A member whose hints or strays delay the refill, preferably one that is down, because it needs an operator.
    fn blocker(&self, step: &ReplicaStep<'_>) -> Option<NodeId> {
        let (holders, strays) = (hint_holders(step), &step.chunks().pieces().strays);
        let with_hints = holders.difference(&self.hints_of).min_by_key(|node| step.is_up(**node));
        let with_strays = (strays.count > strays.unawaited && !self.own_strays).then(|| step.me());
        with_hints.copied().or(with_strays)
    }

    fn update_record_partners(&mut self, step: &ReplicaStep<'_>, refilling: NodeId) {
        if self.blocker(step).is_some() {
            self.records_from_us = self.records_from_us.max(step.now().mono_us);
            self.records_compared.clear();
        }
        let has_compared = |member| self.records_compared.contains(&member);
        self.record_partners = awaited_record_partners(step, Some(refilling), has_compared);
    }

    fn sample(&mut self, step: &ReplicaStep<'_>) {
        let is_believed = |node: &NodeId| {
            let is_steady = (step.membership().observer).has_been_up_for(step.now(), *node, GOSSIP_DELAY_MS);
            *node == step.me() || is_steady && step.membership().gossip.facts_of(*node).is_some()
        };
        let (holders, members) = (hint_holders(step), step.layout().members().iter());
        let up = BTreeSet::from_iter(members.map(|member| member.id).filter(|node| step.is_up(*node)));
        self.hints_of
            .extend(up.difference(&holders).copied().filter(is_believed));
        // Require zero strays, because the finding that no home needs them may predate the loss of the disk.
        let has_no_strays = step.chunks().pieces().strays.count == 0;
        let are_hints_gone = up.iter().all(|node| self.hints_of.contains(node) || is_believed(node));
        self.own_strays = (self.own_strays || has_no_strays && are_hints_gone) && self.blocker(step).is_none();
    }
}

impl RefillDeliveries {
    /// Notices the refills that gossip reports, and records which members have no hints.
    pub(super) fn sample(&mut self, step: &ReplicaStep<'_>) {
        let mut before = core::mem::take(&mut self.0);
        for member in step.layout().members() {
            if let Some(of) = refill_of(step, member.id) {
                let mut delivered = match before.remove(&member.id) {
                    Some(current) if current.of == of => current,
                    earlier => Delivered::new(step, member.id, of, earlier),
                };
                if step.now().mono_us >= delivered.believed_from_us {
                    delivered.sample(step);
                }
                delivered.update_record_partners(step, member.id);
                self.0.insert(member.id, delivered);
            }
        }
    }

    /// What keeps a comparison with a refilling member from counting towards its refill.
    pub(super) fn obstacle(&self, step: &ReplicaStep<'_>, member: NodeId) -> Option<ComparisonObstacle> {
        let is_current = |delivered: &&Delivered| {
            refill_of(step, member) == Some(delivered.of) && step.disk().is_gossip_current(member)
        };
        let Some(delivered) = self.0.get(&member).filter(is_current) else {
            return Some(ComparisonObstacle::Gossip);
        };
        let awaits_handover = step.layouts().may_hold_unmoved_pieces() || step.layouts().is_handing_over_chunks();
        let partner = delivered.record_partners.first().or(delivered.uncompared.first());
        let obstacles = [
            delivered.blocker(step).map(ComparisonObstacle::Deliveries),
            (step.now().mono_us < delivered.writes_end_us).then_some(ComparisonObstacle::OldWrites),
            partner.copied().map(ComparisonObstacle::Partner),
            awaits_handover.then_some(ComparisonObstacle::Handover),
        ];
        obstacles.into_iter().flatten().next()
    }

    /// Whether some refill waits for a comparison of records with this partner, and one that begins now would count.
    pub(super) fn awaits_record_partner(&self, now: Now, partner: NodeId) -> bool {
        (self.0.values())
            .any(|refill| refill.record_partners.contains(&partner) && now.mono_us > refill.records_from_us)
    }

    /// Records a comparison that has made the records equal.
    pub(super) fn records_compared(&mut self, partner: NodeId, begun_us: u64) {
        for refill in self.0.values_mut().filter(|refill| begun_us > refill.records_from_us) {
            refill.records_compared.insert(partner);
        }
    }

    /// Whether some refill waits for a comparison of chunks with this partner, and one that begins now would count.
    pub(super) fn awaits_chunk_partner(&self, now: Now, partner: NodeId) -> bool {
        (self.0.values()).any(|refill| refill.uncompared.contains(&partner) && now.mono_us >= refill.writes_end_us)
    }

    /// Records a complete comparison of chunks. It counts only if the writes that a lost disk has confirmed had ended.
    pub(super) fn chunks_compared(&mut self, partner: NodeId, begun_us: u64) {
        for refill in self.0.values_mut().filter(|refill| begun_us >= refill.writes_end_us) {
            refill.uncompared.remove(&partner);
        }
    }
}

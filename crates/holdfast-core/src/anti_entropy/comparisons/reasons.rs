//! Derives from this node's state which comparisons it wants, and which of them must wait (rule A1).
//!
//! No event adds a reason or clears it, so none can be forgotten: a reason holds for as long as its proof is missing.

use crate::anti_entropy::AntiEntropyStep;
use crate::bodies::compare::is_refilling;
use crate::bodies::serve::awaits_records_of;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::comparison::ComparedData::{Chunks, Records};
use crate::types::comparison::ComparisonReason::{
    CatchUp, DamagedRange, DamagedTable, IncompleteRegistry, MemberRefill, OwnRefill, RepairOnDemand, ThirdRefill,
    UnreadableChunks,
};
use crate::types::comparison::{ComparisonObstacle, WantedComparison};
use crate::types::ids::NodeId;

impl AntiEntropyStep<'_> {
    /// The comparisons that this node wants with a member that is up, apart from the routine ones.
    pub(super) fn wanted_with(&self, member: NodeId) -> impl Iterator<Item = WantedComparison> + use<> {
        let (state, now) = (&*self.anti_entropy, self.now());
        let (catch_up, deliveries) = (state.comparisons.catch_up_with(member), &state.comparisons.deliveries);
        let lacks_rows = self.disk().trust().is_to_fill_from(member) || awaits_records_of(self.replica(), member);
        let reasons = [
            (Records, CatchUp, !catch_up.has_equal_records),
            (Records, OwnRefill, lacks_rows),
            (Records, ThirdRefill, deliveries.awaits_record_partner(now, member)),
            (Records, IncompleteRegistry, self.buckets().may_lack_rows()),
            (Records, DamagedTable, state.lasting.awaits_comparison(member)),
            (Records, DamagedRange, self.has_repairable_range()),
            (Records, RepairOnDemand, state.repair.awaits(member, Records)),
            (Chunks, CatchUp, !catch_up.has_sent_chunks),
            // The report of a comparison is not acknowledged, so it is repeated until the refill has ended.
            (Chunks, MemberRefill, is_refilling(self.replica(), member)),
            (Chunks, ThirdRefill, deliveries.awaits_chunk_partner(now, member)),
            (Chunks, UnreadableChunks, state.damage.withholds_chunks_from(member)),
            (Chunks, RepairOnDemand, state.repair.awaits(member, Chunks)),
        ];
        let holding = reasons.into_iter().filter(|(_, _, holds)| *holds);
        holding.map(move |(data, reason, _)| WantedComparison { member, data, reason })
    }

    /// What a comparison must wait for, because it would not count for its reason yet.
    pub(super) fn obstacle_to(&self, wanted: WantedComparison) -> Option<ComparisonObstacle> {
        let state = &self.anti_entropy.comparisons;
        let obstacle = match wanted.reason {
            OwnRefill if !self.disk().may_fill_at(self.now().mono_us) => Some(ComparisonObstacle::OldWrites),
            MemberRefill => state.deliveries.obstacle(self.replica(), wanted.member),
            _ => None,
        };
        // Records come first: a reader asks every node for a chunk that it knows of, but cannot ask for an unknown key.
        let awaits_records = wanted.data == Chunks && !state.catch_up_with(wanted.member).has_compared_records;
        obstacle.or(awaits_records.then_some(ComparisonObstacle::Records))
    }
}

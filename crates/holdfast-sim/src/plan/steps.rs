//! The kinds of step that a seed can stretch, and which of them it does. `world/stretches.rs` delays them.

use super::{ClientKind, SeedPlan};
use crate::listed_enum::listed_enum;
use crate::rng::{Rng, Stream};

/// How often a seed stretches no, one, two and three kinds of step.
const COUNT_WEIGHTS: [u64; 4] = [25, 25, 30, 20];

listed_enum! {
    /// A kind of message or of disk operation.
    pub enum SlowStep {
        /// Requests and replies of the vote on a layout (rule L2).
        Vote,
        /// A chosen layout, and the reports of progress by which it is settled.
        LayoutNews,
        /// A new home fetches rows (rule L5).
        Fill,
        /// A former home offers and sends its rows and chunks.
        Handover,
        /// A stand-in delivers a hint (rule H3).
        Handoff,
        /// A piece travels in the background, for a handover, a handoff or a repair.
        Transfer,
        /// Surveys, confirmations and orders to make a piece (rules E5 to E7).
        Rebuild,
        Comparison,
        Repair,
        /// Comparisons and repairs of a member that has lost its disk (rule S2).
        Refill,
        /// A member announces its start (rule S1).
        Announcement,
        /// Prepares and accepts of a round, and their replies (rule C1).
        Ballot,
        /// The commit of a round.
        Commit,
        /// The questions and orders of the garbage collector (rules D10, G1).
        Collection,
        /// A coordinator sends a client's record or piece to a replica.
        Replication,
        /// A write is forwarded to a home, which asks for a go-ahead (rule D7).
        Forwarding,
        /// A replica's reply to a get or a listing.
        ReadReply,
        Sync,
        /// A disk writes, reads or removes pieces.
        ChunkOperation,
        /// A disk loads rows (rule Q5).
        Load,
    }
}

impl SeedPlan {
    /// Draws among the steps that this seed takes. Those that only few seeds take weigh more.
    pub(super) fn draw_stretched_steps(&self) -> Vec<SlowStep> {
        let mut rng = Rng::new(self.seed, Stream::Stretches);
        let moves = self.changes_members() || self.witness.is_some();
        let has_rounds = ClientKind::needed_for(self.factors) != [ClientKind::Plain];
        let mut weights = SlowStep::ALL.map(|step| match step {
            SlowStep::Vote => 8 * u64::from(moves || self.erasure.is_some()),
            SlowStep::LayoutNews => 3 * u64::from(moves || self.erasure.is_some()),
            SlowStep::Fill => 4 * u64::from(moves),
            SlowStep::Handover => 8 * u64::from(moves),
            SlowStep::Rebuild => 5 * u64::from(self.writes_many_chunks()),
            SlowStep::Refill => 5 * u64::from(self.forgets() && self.factors.disks_lost_at_once() > 0),
            SlowStep::Ballot | SlowStep::Commit => 3 * u64::from(has_rounds),
            SlowStep::Collection => 5 * u64::from(self.forgets()),
            // In a smaller cluster, every member is a home of most keys.
            SlowStep::Handoff => 6 * u64::from(self.members > 3),
            SlowStep::ChunkOperation => 3,
            SlowStep::Transfer | SlowStep::Comparison => 2,
            _ => 1,
        });
        let count = if self.is_calm() {
            0
        } else {
            rng.weighted(&COUNT_WEIGHTS)
        };
        let draw = |_| {
            let at = rng.weighted(&weights);
            weights[at] = 0;
            SlowStep::ALL[at]
        };
        (0..count).map(draw).collect()
    }
}

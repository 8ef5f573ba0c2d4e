//! Chooses the chunks that a sweep rechecks although an earlier sweep has found them in an object (rule D10).
//!
//! The homes of an object note its chunks as garbage when they drop it, but notes can be lost. So each partition is
//! rechecked every 30 days, and all are once a member loses its disk or changes its role. One home of each chunk asks.

use crate::bodies::placement::Placement;
use crate::gc::GcStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::Partition;
use crate::types::place::first_u64;
use crate::types::storage::ChunkHeader;

const LAP_DAYS: u64 = 30;

const DAY_KEY: &[u8] = b"rechecked-day";
const DISKS_KEY: &[u8] = b"rechecked-disks";

/// Which partitions one sweep rechecks. Days are counted from 1970, so all members agree on whose turn it is.
pub(super) struct Recheck {
    today: u64,
    /// The number of days since this node last completed a sweep.
    days_due: u64,
    disks_hash: u64,
    have_disks_changed: bool,
}

/// A hash of the members' disks and roles. If it changes, rows that list garbage may have been lost.
fn disks_hash(step: &GcStep<'_>) -> u64 {
    let (layout, mut hasher) = (step.layout(), blake3::Hasher::new());
    hasher.update(&[layout.is_joint().into()]);
    for member in layout.members() {
        let actor = step.disk().actor_of_peer(member.id).map_or(0, |actor| actor.0);
        hasher.update(&member.id.0.to_be_bytes());
        hasher.update(&actor.to_be_bytes());
        hasher.update(&[layout.is_serving(member.id).into()]);
    }
    first_u64(&hasher.finalize())
}

impl Recheck {
    pub(super) fn begin(step: &GcStep<'_>) -> Self {
        let (today, disks_hash) = (step.now().wall_ms / step.config().sweep_ms().max(1), disks_hash(step));
        Self {
            today,
            days_due: step.stored_number(DAY_KEY).map_or(0, |day| today.saturating_sub(day)),
            disks_hash,
            have_disks_changed: step.stored_number(DISKS_KEY).is_some_and(|hash| hash != disks_hash),
        }
    }

    /// The number that selects which home rechecks a partition's chunks, or `None` if the partition is not due. The
    /// homes take turns every 30 days, because one of them may lack its piece.
    pub(super) fn turn_in(&self, partition: Partition) -> Option<u64> {
        if self.have_disks_changed {
            return Some(0);
        }
        let day = self.today + u64::from(partition.0);
        (day % LAP_DAYS < self.days_due).then_some(day / LAP_DAYS)
    }

    /// Whether this node rechecks that a chunk is in use. The holder of a stray always does: it may be the only piece.
    pub(super) fn covers(&self, step: &GcStep<'_>, header: &ChunkHeader) -> bool {
        self.turn_in(header.partition).is_some_and(|turn| {
            Placement::of_header(step.buckets(), header).is_none_or(|placement| {
                let rank = placement.homes().position(|home| home == step.me());
                rank.is_none_or(|rank| rank as u64 == turn % placement.homes().count() as u64)
            })
        })
    }

    pub(super) fn finish(&self, step: &mut GcStep<'_>) {
        step.store_number(DAY_KEY, self.today);
        step.store_number(DISKS_KEY, self.disks_hash);
    }
}

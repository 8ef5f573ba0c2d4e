//! Requests to half of a single machine's disks: reads need fewer homes, and writes keep their W (rule T5).

use crate::coordinators::CoordinatorStep;
use crate::coordinators::roll_call::{copies_of_write, possible_holders};
use crate::evidence::ALL_HOMES;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::ids::Partition;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, majority};
use crate::wire::fault::unchanged;
use crate::wire::request::{Answer, Get, List, ReadFault, Request, WriteFault};

/// The tally of a read. In a half, all remaining homes stand for a majority if no write can lie on the lost disks alone.
pub(super) fn read_tally(step: &CoordinatorStep<'_>, partition: Partition, settings: &BucketSettings) -> Tally {
    let tally = step.buckets().tally(partition, settings, settings.r);
    let Some(half) = step.half() else { return tally };
    let homes = step.layout().new_homes(partition, settings.copies());
    let remaining = homes.iter().filter(|home| !half.lost.contains(home)).count();
    let holders = possible_holders(step, settings, partition);
    let lost_holders = holders.iter().filter(|node| half.lost.contains(node)).count();
    // A round is chosen by a majority, however high W is.
    let acknowledged = copies_of_write(step, settings, partition).min(majority(homes.len()));
    let wants_majority = settings.r != ALL_HOMES && tally.needed() == majority(homes.len());
    if wants_majority && lost_holders < acknowledged && remaining < tally.needed() {
        step.layout().tally(partition, settings.copies(), |_| remaining)
    } else {
        tally
    }
}

/// The answer to a request that a half cannot serve. A write is refused before any disk stores it, because reads would
/// show a failed write for as long as the half lasts.
pub(super) fn refusal_by_half(step: &CoordinatorStep<'_>, request: &mut Request) -> Option<Answer> {
    let half = step.half()?;
    let (reached, down) = (half.lost.len() as u8, half.lost.clone());
    let is_read = request.is_read();
    let (settings, w) = match request {
        // A strict bucket promises the latest value, and a restarted half cannot know its age.
        Request::Get(Get { settings, .. }) | Request::List(List { settings, .. })
            if settings.strict && half.has_restarted =>
        {
            let needed = reached + 1;
            return Some(Answer::ReadFailed(ReadFault::Unavailable { needed, reached, down }));
        }
        Request::Put(put) if step.is_planted(Planted::HalfWrites) => {
            put.w = Some(1);
            return None;
        }
        Request::Put(put) => (put.settings, put.w),
        Request::WriteChunk(write) => (write.settings, None),
        Request::Upload(upload) if !is_read => (upload.settings, None),
        _ => return None,
    };
    let tally = step.buckets().tally(Partition(0), &settings, w.unwrap_or(settings.w));
    let needed = tally.needed() as u8;
    (needed > reached).then(|| unchanged(WriteFault::ReadOnly { needed, reached, down }))
}

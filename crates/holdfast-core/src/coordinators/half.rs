//! Adapts requests to a half (of a single machine's disks): reads need fewer homes, but writes keep W (rule T5).

use crate::coordinators::CoordinatorStep;
use crate::coordinators::roll_call::{copies_of_write, possible_holders, storing_members};
use crate::evidence::ALL_HOMES;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, Partition};
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, majority};
use crate::wire::fault::unchanged;
use crate::wire::request::{Answer, Get, List, ReadFault, Request, WriteFault};

/// The quorum for a read. A half needs all its homes instead of a majority, if every write quorum includes one of them.
pub(super) fn read_tally(step: &CoordinatorStep<'_>, partition: Partition, settings: &BucketSettings) -> Tally {
    let tally = step.buckets().tally(partition, settings, settings.r);
    let Some(half) = step.half() else { return tally };
    let (layout, n) = (step.layout(), settings.copies());
    let old_homes = layout.old_list(partition, n);
    let remaining = layout
        .old_homes(partition, n)
        .filter(|home| !half.lost.contains(home))
        .count();
    // Count the unread members that may hold a write. Every write had a quorum of the old homes or their stand-ins
    // (rule L3). A new home is not a stand-in here, but a joining disk may be one in other partitions.
    let may_hide_write = |node: &&NodeId| {
        if layout.is_home(**node, partition, n) {
            half.lost.contains(node) && old_homes.contains(node)
        } else {
            half.lost.contains(node) || layout.is_joint()
        }
    };
    let unread = possible_holders(step, settings, partition)
        .iter()
        .filter(may_hide_write)
        .count();
    // Assume at most a majority of copies, because a majority commits a conditional write, even if W is higher.
    let acknowledged = copies_of_write(step, settings, partition).min(majority(old_homes.len()));
    let homes_count = old_homes.len().max(layout.homes_count(n));
    let wants_majority = settings.r != ALL_HOMES && tally.needed() == majority(homes_count);
    if wants_majority && unread < acknowledged && remaining < tally.needed() {
        layout.tally(partition, n, |_| remaining)
    } else {
        tally
    }
}

/// The error for a request that a half of the disks cannot serve. A write is refused before any disk stores it, because
/// reads would otherwise return the failed write for as long as the other half is missing.
pub(super) fn refusal_by_half(step: &CoordinatorStep<'_>, request: &mut Request) -> Option<Answer> {
    let half = step.half()?;
    let (reached, down) = (half.lost.len() as u8, half.lost.clone());
    let is_read = request.is_read();
    let (settings, w) = match request {
        // Fail strict reads in a restarted half, which cannot know whether the other half has newer writes.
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
    // Disks that are joining may complete the quorum as stand-ins, unless every disk is a home.
    let layout = step.layout();
    let may_stand_in = layout.is_joint() && layout.homes_count(settings.copies()) < layout.serving().count();
    let reached = if may_stand_in {
        storing_members(step).filter(|node| step.is_up(*node)).count() as u8
    } else {
        reached
    };
    (needed > reached).then(|| unchanged(WriteFault::ReadOnly { needed, reached, down }))
}

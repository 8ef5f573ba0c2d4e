//! *Each epoch has one layout, no node goes back to an older one, copies stay spread over zones,
//! and former homes hand everything over* (rules L1 to L5).

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::node::Node;
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::ids::{ChunkId, NodeId, SYSTEM_BUCKET};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::request::{Answer, ReadFault, WriteError, WriteFault};
use holdfast_store::MemoryStore;

use crate::checkers::chunks::witness;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chosen::ChosenLayouts;
use crate::truth::{Truth, copies_of, n_of_any};
use crate::world::World;

/// Longer than forwarding a request takes, and much shorter than its deadline.
const AT_ONCE_US: u64 = 100_000;

impl ChosenLayouts {
    pub fn check_chosen(&mut self, layout: &Arc<Layout>) -> Option<String> {
        let first = self.0.entry(layout.stamp()).or_insert_with(|| layout.clone());
        (first != layout).then(|| {
            format!(
                "both {} and {} are chosen",
                trace_text::layout(first),
                trace_text::layout(layout)
            )
        })
    }

    /// An operator whose change was made has got the layout of its preview.
    #[must_use]
    pub fn check_preview(&self, stamp: LayoutStamp, preview: &Layout) -> Option<String> {
        (self.0.get(&stamp).map(Arc::as_ref) != Some(preview)).then(|| {
            format!(
                "an operator was told wrongly that {} is chosen",
                trace_text::layout(preview)
            )
        })
    }
}

/// Checks two layouts that a node had with the same disk.
#[must_use]
pub fn check_rise(member: usize, before: &Layout, after: &Layout) -> Option<String> {
    (after.stamp() < before.stamp())
        .then(|| format!("n{member} went back from epoch {} to {}", before.epoch(), after.epoch()))
}

/// The homes of each partition are in as many zones as they can be.
#[must_use]
pub fn check_zones(layout: &Layout) -> Option<String> {
    if layout.witness().is_some() {
        return witness::check_homes(layout);
    }
    let all: BTreeSet<&String> = layout.serving().map(|member| &member.zone).collect();
    layout.partitions().find_map(|partition| {
        let homes = layout.new_homes(partition, N_DEFAULT);
        let zones: BTreeSet<&String> = homes
            .iter()
            .filter_map(|home| Some(&layout.member(*home)?.zone))
            .collect();
        (zones.len() < homes.len().min(all.len()))
            .then(|| format!("epoch {} has {partition:?} in {zones:?} of {all:?}", layout.epoch()))
    })
}

/// Every read quorum of a settled layout includes a home that has had each acknowledged write. Reads
/// seldom show a gap, because comparisons close it soon.
#[must_use]
pub fn check_filled(truth: &Truth, layout: &Layout, nodes: &[NodeId]) -> Option<String> {
    truth.all_keys().find_map(|(key, of)| {
        let homes = layout.new_homes(of.place.partition, copies_of(&of.settings));
        let r = if of.settings.id == SYSTEM_BUCKET || layout.settled_settings(of.settings) != of.settings {
            homes.len() / 2 + 1
        } else {
            homes.len().min(of.settings.r.into())
        };
        let missed = of.acked.iter().map(|write| truth.write(*write)).find(|write| {
            let is_due = write.acked.as_ref().is_some_and(|acked| acked.by_homes)
                && write
                    .dots
                    .iter()
                    .all(|dot| of.dots[dot.0].dead_us.is_none() && !of.forgotten.contains(dot.0));
            let homes = nodes.iter().zip(&truth.copies).filter(|(node, _)| homes.contains(node));
            is_due
                && homes
                    .filter(|(_, copies)| {
                        !write
                            .dots
                            .iter()
                            .any(|dot| copies.once_covered(key, of.dots[dot.0].dot))
                    })
                    .count()
                    >= r
        })?;
        Some(format!(
            "the layout is settled, but {r} homes of {:?} never had {}",
            of.place.key, missed.request
        ))
    })
}

/// Finds what a node holds without being its home. A stand-in keeps its chunks until they are garbage.
/// In a cluster with codes, `pieces.rs` checks the chunks.
#[must_use]
pub fn check_nothing_left(
    id: NodeId,
    node: &Node,
    store: &MemoryStore,
    was_hinted: impl Fn(ChunkId) -> bool,
) -> Option<String> {
    let is_stray = |partition, bucket| {
        let n = n_of_any(&node.registry(), bucket).filter(|_| bucket != SYSTEM_BUCKET);
        n.is_some_and(|n| !node.layout().is_home(id, partition, n))
    };
    for space in [
        Space::Rows,
        Space::Bodies,
        Space::Uploads,
        Space::Parts,
        Space::Registers,
        Space::Proposals,
        Space::Receipts,
    ] {
        let mut places = store.rows(space).filter_map(|(key, _)| Place::parse(key));
        if let Some((place, _)) = places.find(|(place, _)| is_stray(place.partition, place.bucket)) {
            return Some(format!("still holds {space:?} of {:?}", place.key));
        }
    }
    let mut chunks = node
        .layout()
        .partitions()
        .flat_map(|partition| store.chunks(partition, None, usize::MAX).unwrap_or_default())
        .map(|chunk| chunk.header)
        .filter(|_| !node.layout().handles_pieces());
    let left = chunks.find(|chunk| is_stray(chunk.partition, chunk.owner.bucket) && !was_hinted(chunk.id))?;
    Some(format!("still holds chunk {:?}", left.id))
}

/// Checks an answer in a run without faults. A request may fail only because of what clients did.
#[must_use]
pub fn check_undisturbed(answer: &Answer, took_us: u64) -> Option<String> {
    let has_failed = match answer {
        // The homes have answered, but another client has replaced the write meanwhile (rule D7).
        // A retry of a replaced write gets the same answer at once.
        Answer::WriteFailed(WriteError {
            fault: WriteFault::TimedOut { needed, synced },
            ..
        }) => synced < needed && took_us > AT_ONCE_US,
        Answer::WriteFailed(error) => !matches!(
            error.fault,
            WriteFault::TooManySiblings
                | WriteFault::Unmet(_)
                | WriteFault::BucketDeleting
                | WriteFault::BucketDeleted
                | WriteFault::NoSuchUpload
                | WriteFault::SettingsChanged
        ),
        Answer::ReadFailed(fault) => *fault != ReadFault::NoSuchUpload,
        _ => false,
    };
    has_failed.then(|| format!("a request failed without any fault: {answer:?}"))
}

impl World {
    /// A member is about to start with a layout, or to adopt it.
    pub(crate) fn check_adoption(&self, monitor: &mut Monitor, member: usize, layout: &Layout) {
        if let Some(before) = &self.members[member].layout {
            monitor.report(
                self.now_us,
                Promise::EpochsNeverFall,
                check_rise(member, before, layout),
            );
        }
    }

    /// Some node takes this layout for chosen.
    pub(crate) fn check_chosen_layout(&self, monitor: &mut Monitor, layout: &Arc<Layout>) {
        let found = monitor.layouts.check_chosen(layout);
        monitor.report(self.now_us, Promise::OneLayoutPerEpoch, found);
    }

    /// This layout is newer than all that were chosen before.
    pub(crate) fn check_newest_layout(&self, monitor: &mut Monitor, layout: &Layout) {
        monitor.report(self.now_us, Promise::ZonesKept, check_zones(layout));
        if !layout.is_joint() {
            let found = check_filled(&monitor.truth, layout, &self.ids);
            monitor.report(self.now_us, Promise::FilledFirst, found);
        }
    }

    /// An operator is told that a change has made the layout with this stamp.
    pub(crate) fn check_change_made(&self, monitor: &mut Monitor, stamp: LayoutStamp, preview: Option<&Layout>) {
        let found = preview.and_then(|preview| monitor.layouts.check_preview(stamp, preview));
        monitor.report(self.now_us, Promise::OneLayoutPerEpoch, found);
    }
}

//! *Beside a witness, an acknowledged chunk lies on two machines, and belongs on the two servers* (rules W1 to W3).
//!
//! These checkers count hosts and zones by themselves. They demand two machines only while every layout by which a write
//! may have gone has its homes on different hosts, so they are never wrong about a cluster that has lost a server.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, Member, N_DEFAULT};
use holdfast_core::types::ids::NodeId;

use crate::checkers::budget::MachineSet;
use crate::checkers::pieces::{check_disks, check_losses, losses_when_written};
use crate::plan::most_on_one_host;
use crate::truth::chunks::{ChunkTruth, HeldPiece};

type SiteOf = fn(&Member) -> &str;
const SITES: [SiteOf; 2] = [|member| &member.zone, |member| &member.host];

/// Checks a layout in which a witness serves. The homes of a record are the witness and the two homes of a chunk, which
/// share no zone or host unless all members do that store chunks.
#[must_use]
pub fn check_homes(layout: &Layout) -> Option<String> {
    let witness = layout.witness()?;
    let storing = Vec::from_iter(layout.serving().map(|member| member.id).filter(|node| *node != witness));
    let spread = |nodes: &[NodeId]| {
        SITES.map(|site| {
            let sites = BTreeSet::from_iter(nodes.iter().filter_map(|node| layout.member(*node)).map(site));
            sites.len().min(2)
        })
    };
    layout.partitions().find_map(|partition| {
        let of_records = layout.new_homes(partition, N_DEFAULT);
        let of_chunks = layout.new_homes(partition, layout.chunk_copies(N_DEFAULT.into()));
        let is_right = of_chunks.len() == 2
            && of_records.split_last() == Some((&witness, of_chunks))
            && spread(of_chunks) == spread(&storing);
        let epoch = layout.epoch();
        (!is_right)
            .then(|| format!("epoch {epoch} has {partition:?} on {of_records:?}, and its chunks on {of_chunks:?}"))
    })
}

/// Checks that a new chunk survives the loss of any host, also while the members change. `layouts` are those by which its
/// write may have gone, and `hosts` has the host of each machine if members are disks.
#[must_use]
pub fn check_machines<'a>(
    chunk: &ChunkTruth,
    held: &[HeldPiece],
    mut layouts: impl Iterator<Item = &'a Layout>,
    hosts: &[u64],
) -> Option<String> {
    let needs_two = |layout: &Layout| {
        layout.has_witness()
            && !layout.gives_up()
            && chunk.placement(layout).code().is_none()
            && losses_when_written(chunk, layout) > 0
            && most_on_one_host(layout, layout.new_homes(chunk.partition, chunk.settings.copies())) == 1
    };
    if !layouts.all(needs_two) {
        return None;
    }
    let disks_of = |host: &u64| MachineSet::from_iter((0..hosts.len()).filter(|disk| hosts[*disk] == *host));
    check_losses(chunk, held, &Vec::from_iter(hosts.iter().map(disks_of)))
        .map(|what| format!("{what}, which is a single machine"))
}

/// Whether a chunk has one copy, and an operator has accepted in one of these layouts that one of its homes gets none.
#[must_use]
pub fn is_accepted_single_copy<'a>(
    chunk: &ChunkTruth,
    held: &[HeldPiece],
    mut layouts: impl Iterator<Item = &'a Layout>,
) -> bool {
    let has_uncovered_home = |layout: &Layout| {
        let mut homes = layout.old_homes(chunk.partition, layout.chunk_copies(chunk.settings.copies()));
        layout.has_witness() && homes.any(|home| layout.uncovered_members().contains(&home))
    };
    layouts.any(has_uncovered_home) && check_disks(chunk, held, 0).is_none()
}

/// Whether the homes stay as spread without a dead member. Either one of these `spares` has its zone and host or unused
/// ones, or its server has another member.
#[must_use]
pub fn keeps_shape_without<'a>(layout: &Layout, dead: NodeId, mut spares: impl Iterator<Item = &'a Member>) -> bool {
    let Some(old) = layout.member(dead) else { return false };
    let staying = Vec::from_iter(layout.serving().filter(|member| member.id != dead));
    let takes_its_place = |new: &Member| {
        let fits = |site: SiteOf| site(new) == site(old) || staying.iter().all(|other| site(other) != site(new));
        SITES.into_iter().all(fits)
    };
    let is_beside = |other: &&Member| !other.is_witness && (&other.zone, &other.host) == (&old.zone, &old.host);
    spares.any(takes_its_place) || !old.is_witness && staying.len() > 2 && staying.iter().any(is_beside)
}

//! *Beside a witness, an acknowledged chunk lies on two machines, and belongs on the two servers* (rules W1 to W3).
//!
//! These checkers count hosts and zones by themselves. They demand two machines only while every layout by which a write
//! may have gone has its homes on different hosts, so they are never wrong about a cluster that has lost a server.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, Member, N_DEFAULT};
use holdfast_core::types::ids::NodeId;

use crate::checkers::chunks::pieces::{check_losses, losses_when_written};
use crate::machine_set::MachineSet;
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

/// Whether an operator has accepted in this layout that one of the chunk's homes gets no copy, and the chunk has one on a
/// member that is not uncovered. `ids` has the id of each machine.
#[must_use]
pub fn is_accepted_single_copy(chunk: &ChunkTruth, held: &[HeldPiece], layout: &Layout, ids: &[NodeId]) -> bool {
    let is_uncovered = |node: NodeId| layout.uncovered_members().contains(&node);
    let mut homes = layout.old_homes(chunk.partition, layout.chunk_copies(chunk.settings.copies()));
    let uncovered = MachineSet::from_iter((0..ids.len()).filter(|machine| is_uncovered(ids[*machine])));
    layout.has_witness() && homes.any(is_uncovered) && check_losses(chunk, held, &[uncovered]).is_none()
}

/// Whether the homes surely stay on as many members, zones and hosts without a dead member, with one of these `spares` or
/// with none.
#[must_use]
pub fn keeps_shape_without<'a>(layout: &'a Layout, dead: NodeId, spares: impl Iterator<Item = &'a Member>) -> bool {
    let keeps_spread = |then: &[&Member], site: SiteOf| {
        let now = BTreeSet::from_iter(layout.serving().map(site));
        let storing = BTreeSet::from_iter(then.iter().copied().filter(|member| !member.is_witness).map(site));
        let is_witness_apart = (then.iter()).any(|member| member.is_witness && !storing.contains(site(member)));
        storing.len().min(2) + usize::from(is_witness_apart) >= now.len().min(N_DEFAULT.into())
    };
    spares.map(Some).chain([None]).any(|spare| {
        let then = Vec::from_iter(layout.serving().filter(|member| member.id != dead).chain(spare));
        keeps_spread(&then, |member| &member.name) && SITES.into_iter().all(|site| keeps_spread(&then, site))
    })
}

/// Whether the budget still covers the loss of a dead member, although the uncovered members count as lost, too. That is
/// so if it is the only one of them, or if they are disks of its host and every write lies on another host as well.
#[must_use]
pub fn is_covered_despite_single_copies(layout: &Layout, dead: NodeId) -> bool {
    let uncovered = Vec::from_iter(layout.uncovered_members().iter().copied());
    let is_spread = |partition| most_on_one_host(layout, layout.new_homes(partition, N_DEFAULT)) == 1;
    let is_host_covered = layout.settings().members_are_disks
        && !layout.is_moving_chunks()
        && layout.codes_in_use().next().is_none()
        && layout.partitions().all(is_spread);
    uncovered.iter().all(|node| *node == dead)
        || uncovered.contains(&dead) && most_on_one_host(layout, &uncovered) == uncovered.len() && is_host_covered
}

//! *What a node says that the cluster can lose, it can lose, and a repaired cluster says all that it can* (rule T1).
//!
//! The node's figures are the claim. They are judged by what the disks have synced, and by plain counting.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, N_ALL, N_DEFAULT};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::quorum::majority;

/// The disks and the hosts that a repaired cluster with these buckets must say it can lose.
#[must_use]
pub fn owed_when_repaired(layout: &Layout, buckets: &[BucketSettings]) -> (usize, usize) {
    // Beside a witness only three members are homes or voters, however many serve (rules W1, W4).
    let has_witness = layout.serving().any(|member| member.is_witness);
    let voters = if has_witness {
        N_DEFAULT.into()
    } else {
        layout.serving().count()
    };
    // A number of homes, and how many of them may be lost.
    let of_bucket = |bucket: &BucketSettings| {
        let homes = voters.min(bucket.n.into());
        let needed = usize::from(bucket.r.max(bucket.w)).clamp(majority(homes), homes);
        (bucket.n, (homes - needed).min(usize::from(bucket.w) - 1))
    };
    let of_codes = layout.codes_in_use().map(|code| (code.width(), code.m().into()));
    let of_registry = (N_ALL, voters - majority(voters));
    let spares = Vec::from_iter(buckets.iter().map(of_bucket).chain(of_codes).chain([of_registry]));
    let survives_host = |&(homes, spare): &(u8, usize)| {
        (layout.partitions()).all(|at| crate::plan::most_on_one_host(layout, layout.new_homes(at, homes)) <= spare)
    };
    let disks = spares.iter().map(|(_, spare)| *spare).min().unwrap_or(0);
    let hosts = BTreeSet::from_iter(layout.members().iter().map(|member| &member.host));
    if hosts.len() == layout.members().len() {
        return (disks, disks);
    }
    (
        disks,
        (layout.settings().members_are_disks && spares.iter().all(survives_host)).into(),
    )
}

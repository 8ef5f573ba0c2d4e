//! A change of the members as an operator sees it: the request, its preview, and why it is refused.
//! All of it is pure. The core decides what is safe, and `health/moves.rs` tells the progress.

mod preview;
mod refusal;
mod request;
#[cfg(test)]
mod tests;
mod tolerance;

use std::collections::BTreeMap;

use holdfast_core::bucket::BucketSettings;
use holdfast_core::ids::NodeId;
use holdfast_core::layout::{Layout, LayoutSettings, LayoutStamp, MemberRole};
use holdfast_core::registry::N_DEFAULT;

use crate::wording::{bytes_text, duration_text, join_names};
pub(crate) use preview::{ChangePreview, PlannedChange};
pub(crate) use refusal::explain_refusal;
pub(crate) use request::ChangeRequest;

pub(crate) const MEMBER_ROLES: [MemberRole; 4] = [
    MemberRole::Serving,
    MemberRole::Spare,
    MemberRole::Leaving,
    MemberRole::Gone,
];

pub(crate) const fn role_name(role: MemberRole) -> &'static str {
    match role {
        MemberRole::Serving => "serving",
        MemberRole::Spare => "spare",
        MemberRole::Leaving => "leaving",
        MemberRole::Gone => "gone",
    }
}

pub(crate) fn stamp_text(stamp: LayoutStamp) -> String {
    format!("{}.{}", stamp.era, stamp.epoch)
}

pub(crate) fn settings_text(settings: LayoutSettings) -> String {
    let throttle = match settings.move_bytes_per_s {
        0 => "Data move without a limit.".to_owned(),
        rate => format!("Each member moves at most {}/s.", bytes_text(rate)),
    };
    match settings.replace_after_ms {
        0 => format!("{throttle} The autopilot is off."),
        ms => format!(
            "{throttle} The autopilot replaces a member that is dead for {}.",
            duration_text(ms)
        ),
    }
}

pub(crate) fn member_names(layout: &Layout, nodes: impl IntoIterator<Item = NodeId>) -> String {
    let name = |node| {
        layout
            .member(node)
            .map_or("an unknown member", |member| member.name.as_str())
    };
    join_names(&nodes.into_iter().map(name).collect::<Vec<_>>())
}

/// The N for which shares and bytes are counted.
pub(crate) fn largest_n(buckets: &[BucketSettings]) -> u8 {
    buckets.iter().map(|bucket| bucket.n).max().unwrap_or(N_DEFAULT)
}

/// Of how many partitions each member is a home: before a joint layout, and after it.
pub(crate) fn partition_counts(layout: &Layout, n: u8) -> BTreeMap<NodeId, [u64; 2]> {
    let mut counts: BTreeMap<_, _> = layout.members().iter().map(|member| (member.id, [0_u64; 2])).collect();
    for partition in layout.partitions() {
        for home in layout.old_homes(partition, n) {
            counts.entry(home).or_default()[0] += 1;
        }
        for home in layout.new_homes(partition, n) {
            counts.entry(*home).or_default()[1] += 1;
        }
    }
    counts
}

//! A change of the layout as an operator sees it: the request, its preview, and why it is refused.
//! `copies`, `tolerance` and `traffic` compute parts of the preview, and `failure_sentence` also serves the status.
//! `codes` reads requests for erasure codes, `auto` chooses one, and `conversion` previews them.
//! `hosts` resolves names, and `shares` says how copies and fragments spread over the members. `witness` has the
//! sentences for two servers and a witness. All functions here are pure.
//! The core decides what is safe, and `health/moves.rs` reports the progress.

mod auto;
mod change_refusal;
mod codes;
mod conversion;
mod copies;
mod failure_sentence;
mod hosts;
mod preview;
mod refusal;
mod replacement;
mod request;
mod shared_drives;
pub(crate) mod shares;
mod take_over;
#[cfg(test)]
mod tests;
mod tolerance;
mod traffic;
mod witness;
mod zones;

use std::collections::BTreeMap;

use holdfast_core::layout::{Layout, LayoutSettings, LayoutStamp, MemberRole};
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::backend::CachedRegistry;
use holdfast_objects::storage::hidden_buckets::HiddenBucket;

use super::wording::{bytes_text, duration_text};

pub use auto::auto_advice;
pub(crate) use auto::unusable_space;
pub use change_refusal::{ChangeRefusal, ChangeResult};
pub(crate) use codes::code_text;
pub use codes::{code_name, former_code};
pub use copies::all_nodes_needed;
pub(crate) use copies::{all_members_needed, settings_in};
pub use failure_sentence::stop_warning;
pub(crate) use failure_sentence::{protection, protection_text};
pub(crate) use hosts::member_names;
pub use hosts::{NamedMembers, members_named, one_disk_warning};
pub(crate) use preview::{MemberSpace, PlannedChange, require_room};
pub use refusal::explain_refusal;
pub(crate) use refusal::{require_salvaged, what_is_at_risk};
pub use request::pin_request;
pub(crate) use request::resolve_request;
pub(crate) use shared_drives::{DriveGroups, SharedDrives};
pub(crate) use take_over::check_take_over;
pub(crate) use tolerance::bucket_codes;
#[cfg(test)]
pub(crate) use tolerance::tolerances;
pub use witness::warning_beside_witness;
pub(crate) use witness::{ONLY_SINGLE_COPIES_AT_RISK, gets_new_witness};
pub use zones::zone_rule_name;
pub(crate) use zones::{is_second_zone_unenforced, zone_advice};

/// The name of a bucket, and the settings in its row.
pub type NamedBucket<'a> = (&'a str, BucketSettings);

pub(crate) const MEMBER_ROLES: [MemberRole; 4] = [
    MemberRole::Serving,
    MemberRole::Spare,
    MemberRole::Leaving,
    MemberRole::Gone,
];

pub const fn role_name(role: MemberRole) -> &'static str {
    match role {
        MemberRole::Serving => "serving",
        MemberRole::Spare => "spare",
        MemberRole::Leaving => "leaving",
        MemberRole::Gone => "gone",
    }
}

pub fn stamp_text(stamp: LayoutStamp) -> String {
    format!("{}.{}", stamp.era, stamp.epoch)
}

pub fn settings_text(settings: LayoutSettings) -> String {
    let throttle = match settings.move_bytes_per_s {
        0 => "Data move without a limit.".to_owned(),
        rate if settings.is_throttle_per_member => {
            format!("Each disk moves or rebuilds at most {}/s.", bytes_text(rate))
        }
        rate => format!("Each host sends and receives at most {}/s.", bytes_text(rate)),
    };
    let zones = zones::zone_settings_text(settings.zones);
    match settings.replace_after_ms {
        0 => format!("{throttle} The autopilot is off.{zones}"),
        ms => format!(
            "{throttle} The autopilot replaces a {} that is dead for {}.{zones}",
            if settings.members_are_disks { "disk" } else { "node" },
            duration_text(ms)
        ),
    }
}

/// The unit to which the throttle of moves applies: "disk" or "host" (rule K5).
const fn throttled_unit(settings: LayoutSettings) -> &'static str {
    if settings.is_throttle_per_member {
        "disk"
    } else {
        "host"
    }
}

/// Lists the buckets without the usage history. Nobody asked for that, so its copies must cause no finding or warning.
pub fn named_buckets(registry: &CachedRegistry) -> Vec<NamedBucket<'_>> {
    registry
        .buckets()
        .filter(|bucket| bucket.name != HiddenBucket::Usage.name())
        .map(|bucket| (bucket.name.as_str(), bucket.settings))
        .collect()
}

/// The most copies of any bucket's chunks, before a joint layout and after it. Shares and bytes are counted for this
/// N, which leaves a witness out.
pub fn largest_n(layout: &Layout, buckets: &[NamedBucket<'_>]) -> [u8; 2] {
    let each = buckets.iter().map(|(_, row)| layout.chunk_n(row.copies()));
    each.reduce(|most, n| [most[0].max(n[0]), most[1].max(n[1])])
        .unwrap_or_else(|| layout.chunk_n(N_DEFAULT.into()))
}

/// Counts the partitions of which each member is a home, before a joint layout and after it.
pub fn partition_counts(layout: &Layout, [old_n, new_n]: [u8; 2]) -> BTreeMap<NodeId, [u64; 2]> {
    let mut counts: BTreeMap<_, _> = layout.members().iter().map(|member| (member.id, [0_u64; 2])).collect();
    for partition in layout.partitions() {
        for home in layout.old_homes(partition, old_n) {
            counts.entry(home).or_default()[0] += 1;
        }
        for home in layout.new_homes(partition, new_n) {
            counts.entry(*home).or_default()[1] += 1;
        }
    }
    counts
}

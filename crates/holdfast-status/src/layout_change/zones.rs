//! Reads and describes the settings for the links between zones, and says what a cluster lacks to survive the loss of
//! one (rules Z2, Z4).

use holdfast_client::types::layout::FailureTolerance;
use holdfast_client::types::zones::{SECOND_ZONE_WORDS, ZoneTuning};
use holdfast_core::layout::{Layout, ZoneSettings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::quorum::ZoneRule;

use super::NamedBucket;
use super::change_refusal::{ChangeRefusal, ChangeResult};
use super::failure_sentence::healthy_budget;
use crate::wording::bytes_text;

/// The lowest uplink limit, at which one chunk already takes a minute. A lower one is likely a forgotten unit.
const UPLINK_BYTES_PER_S_MIN: u64 = 64 << 10;
/// The highest uplink limit, which equals the highest throttle of a move.
const UPLINK_BYTES_PER_S_MAX: u64 = 1 << 40;

/// The value of `--second-zone` that selects this rule. JSON uses the same word.
pub const fn zone_rule_name(rule: ZoneRule) -> &'static str {
    SECOND_ZONE_WORDS[rule as usize]
}

/// Applies an operator's request to the zone settings, and validates them.
pub(super) fn tuned_zones(now: ZoneSettings, tuning: &ZoneTuning) -> ChangeResult<ZoneSettings> {
    let word = tuning.second_zone.as_deref().unwrap_or(zone_rule_name(now.rule));
    let mut rules = [ZoneRule::Ignored, ZoneRule::Counted, ZoneRule::Required].into_iter();
    let rule = rules
        .find(|rule| zone_rule_name(*rule) == word)
        .ok_or_else(|| ChangeRefusal::bad_request("second_zone has an unknown value", "give off, wait or require"))?;
    let is_allowed = |rate: u64| rate == 0 || (UPLINK_BYTES_PER_S_MIN..=UPLINK_BYTES_PER_S_MAX).contains(&rate);
    if !tuning.uplink_bytes_per_s.is_none_or(is_allowed) {
        return Err(ChangeRefusal::bad_request(
            "the limit on a zone's uplink is at least 64 KiB/s, and at most 1 TiB/s",
            "give bytes in a second, such as 2MB, or turn the limit off",
        ));
    }
    Ok(ZoneSettings {
        rule,
        uplink_bytes_per_s: tuning.uplink_bytes_per_s.unwrap_or(now.uplink_bytes_per_s),
    })
}

/// Describes the zone settings that differ from the default. Each sentence begins with a space, so the text can be appended.
pub(super) fn zone_settings_text(settings: ZoneSettings) -> String {
    let rule = match settings.rule {
        ZoneRule::Ignored => "",
        ZoneRule::Counted => {
            " Given three zones, writes wait for a second one, but a zone that is cut off takes them alone."
        }
        ZoneRule::Required => " Given three zones, writes fail without a second one.",
    };
    match settings.uplink_bytes_per_s {
        0 => rule.to_owned(),
        rate => format!(
            "{rule} At most {}/s of background work leave each zone.",
            bytes_text(rate)
        ),
    }
}

/// Whether this layout acknowledges writes in one zone although the operator has required a second.
pub(crate) fn is_second_zone_unenforced(layout: &Layout) -> bool {
    layout.settings().zones.rule == ZoneRule::Required
        && !layout.is_joint()
        && healthy_budget(layout, Vec::new()).zones == 0
}

/// Advises on `--second-zone` if its setting keeps the layout from surviving a zone's loss, or cannot achieve that.
pub(crate) fn zone_advice(layout: &Layout) -> Option<String> {
    if is_second_zone_unenforced(layout) {
        return Some(
            "The cluster cannot afford to lose a zone, although `--second-zone require` is set. With fewer than three \
             zones a quorum lies in one of them, which then takes writes alone. Spread the nodes over three zones."
                .to_owned(),
        );
    }
    let now = layout.settings().zones;
    if now.rule != ZoneRule::Ignored || !layout.has_stand_ins_within_zones() {
        return None;
    }
    let rule = ZoneRule::Counted;
    let counted = layout.clone().with_zone_settings(ZoneSettings { rule, ..now });
    (healthy_budget(&counted, Vec::new()).zones > 0).then(|| {
        "A write can be acknowledged while only one zone has it, so the cluster cannot afford to lose a zone. Run \
         `holdfast cluster tune --second-zone wait`."
            .to_owned()
    })
}

/// Lowers the number of zones that a preview says may fail, from what quorums tolerate to what acknowledged writes
/// survive.
pub(super) fn with_durable_zones(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    tolerance: FailureTolerance,
) -> FailureTolerance {
    if tolerance.zones == 0 {
        return tolerance;
    }
    let rows: Vec<BucketSettings> = buckets.iter().map(|(_, row)| *row).collect();
    let zones = healthy_budget(layout, rows).zones as u64;
    // The failure budget promises at most one zone. Without stand-ins within zones, the homes' higher figure holds.
    if zones > 0 && !layout.has_stand_ins_within_zones() {
        return tolerance;
    }
    FailureTolerance { zones, ..tolerance }
}

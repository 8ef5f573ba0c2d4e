//! What lies between the zones of a seed, and which rule its layout has for them (rules Z1 to Z4).

use std::sync::Arc;

use holdfast_core::layout::{Layout, ZoneSettings};
use holdfast_core::types::quorum::ZoneRule;

use super::{SeedPlan, Setting};
use crate::rng::{Rng, Stream};
use crate::uplinks::WideArea;

/// The round trip between continents.
pub(crate) const FAR_ROUND_TRIP_US: u64 = 300_000;

/// A limit leaves this part of an uplink to background work.
const LIMIT_DIVISOR: u64 = 8;

#[derive(Clone, Copy, Debug)]
pub struct ZonesPlan {
    /// `None`: no more lies between the zones than between any two machines.
    pub wide_area: Option<WideArea>,
    pub settings: ZoneSettings,
}

impl ZonesPlan {
    /// `has_sites`: whether the founders are in several zones. Disks without sites require a second zone that they do not
    /// have, which must change nothing: hosts still count, and no write fails for lack of a zone.
    pub(super) fn draw(seed: u64, has_sites: bool, are_disks: bool, setting: Option<Setting>) -> Self {
        let (mut rng, is_far) = (Rng::new(seed, Stream::Zones), setting == Some(Setting::FarZones));
        let near_us = rng.spread(5_000, 60_000);
        let wide_area = WideArea {
            round_trip_us: if rng.per_mille(200) || is_far {
                FAR_ROUND_TRIP_US
            } else {
                near_us
            },
            // The chunks of a run are tiny, so its links are as much slower.
            bytes_per_s: rng.spread(30_000, 1_000_000),
        };
        let wide_area = (has_sites && (rng.per_mille(250) || is_far)).then_some(wide_area);
        let is_limited = rng.per_mille(400) || is_far;
        let weights = match setting {
            Some(Setting::RequiredZones) => [0, 0, 1],
            _ if are_disks => [1, 0, 1],
            _ => [45, 35, 20],
        };
        let settings = ZoneSettings {
            rule: [ZoneRule::Ignored, ZoneRule::Counted, ZoneRule::Required][rng.weighted(&weights)],
            uplink_bytes_per_s: (wide_area.filter(|_| is_limited)).map_or(0, |it| it.bytes_per_s / LIMIT_DIVISOR),
        };
        Self { wide_area, settings }
    }

    /// Zones without a distance between them. They count in half of the seeds.
    pub(super) fn side_by_side(seed: u64) -> Self {
        let mut settings = ZoneSettings::default();
        if Rng::numbered(seed, Stream::Holding, 2).per_mille(500) {
            settings.rule = ZoneRule::Counted;
        }
        Self {
            wide_area: None,
            settings,
        }
    }
}

impl SeedPlan {
    /// Whether a write waits for a second zone (rule Z2).
    pub(crate) fn counts_zones(&self) -> bool {
        self.zones.settings.rule != ZoneRule::Ignored
    }

    /// Whether operators give no member another zone, because the members are disks of a layout that requires a second one.
    pub(crate) fn keeps_one_zone(&self) -> bool {
        self.counts_zones() && !self.hosts.is_empty()
    }

    /// The site of each machine. It is that of its first zone, whatever an operator calls it later.
    pub(crate) fn sites(&self) -> Vec<usize> {
        let zones = Vec::from_iter((1..=self.machines() as u64).map(|number| self.member(number).zone));
        let first_in = |zone: &String| zones.iter().position(|other| other == zone).unwrap_or(0);
        zones.iter().map(first_in).collect()
    }

    pub(super) fn with_zone_settings(&self, layout: Arc<Layout>) -> Arc<Layout> {
        if self.zones.settings == ZoneSettings::default() {
            return layout;
        }
        if self.zones.settings.rule == ZoneRule::Counted && self.zones.wide_area.is_none() {
            return Arc::new(Layout::clone(&layout).counting_zones());
        }
        Arc::new(Layout::clone(&layout).with_zone_settings(self.zones.settings))
    }
}

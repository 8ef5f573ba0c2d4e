//! A layout's settings for the links between zones, and whether it can lose a whole zone (rules Z2, Z4).

use alloc::collections::BTreeSet;

use crate::layout::{Layout, LayoutSettings, Member};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::quorum::ZoneRule;

/// How writes must span zones, and the bandwidth limit between zones. Non-default values need format level 8.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ZoneSettings {
    pub rule: ZoneRule,
    /// The most bytes of background work that leave each zone in a second. 0: no limit.
    pub uplink_bytes_per_s: u64,
}

impl ZoneSettings {
    pub(super) fn write(self, to: &mut Encoder) {
        to.u8(self.rule as u8);
        to.u64(self.uplink_bytes_per_s);
    }

    pub(super) fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (what, tag) = ("settings of zones", from.u8()?);
        let rules = [ZoneRule::Ignored, ZoneRule::Counted, ZoneRule::Required];
        let settings = Self {
            rule: *rules.get(usize::from(tag)).ok_or(DecodeError::BadTag { what, tag })?,
            uplink_bytes_per_s: from.u64()?,
        };
        if settings == Self::default() {
            return Err(DecodeError::NotCanonical { what });
        }
        Ok(settings)
    }
}

impl Layout {
    /// This founding layout with `ZoneRule::Counted`, if one zone could otherwise form a quorum with stand-ins alone.
    #[must_use]
    pub fn counting_zones(mut self) -> Self {
        if self.has_stand_ins_within_zones() {
            self.settings.zones.rule = ZoneRule::Counted;
        }
        self
    }

    #[must_use]
    pub fn with_zone_settings(self, zones: ZoneSettings) -> Self {
        let settings = LayoutSettings { zones, ..self.settings };
        Self { settings, ..self }
    }

    /// Whether there are several zones, and one of them could form a quorum with stand-ins by itself. It cannot if it is
    /// one node, or one host whose disks count as one (rule K6).
    #[must_use]
    pub fn has_stand_ins_within_zones(&self) -> bool {
        let zones: BTreeSet<&str> = self.serving().map(|member| member.zone.as_str()).collect();
        let place = |member: &'_ Member| {
            let node = (!self.settings.members_are_disks).then_some(member.id);
            (member.zone.clone(), member.host.clone(), node)
        };
        zones.len() > 1 && self.serving().map(place).collect::<BTreeSet<_>>().len() > zones.len()
    }
}

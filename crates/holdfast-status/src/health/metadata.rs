//! Health findings about metadata devices. If one fails, all disks of its host stop (rule K7).

use std::collections::BTreeSet;

use holdfast_client::types::protection::Protection;
use holdfast_objects::server::MemberStatus;
use holdfast_store::DiskBytes;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{duration_text, join_names};

const MAKE_ROOM: &str = "enlarge the device, restart with a larger one as --metadata, or delete small objects. \
                         `holdfast server --check` names the directories on it that no disk uses";

impl ClusterHealth<'_> {
    fn metadata_report(&self, member: &MemberStatus) -> Option<(u64, u64, bool)> {
        self.reports.get(&member.id)?.metadata
    }

    pub(super) fn has_metadata_device(&self, member: &MemberStatus) -> bool {
        self.metadata_report(member).is_some()
    }

    pub(super) fn metadata_space(&self, member: &MemberStatus) -> Option<DiskBytes> {
        let (used, total, _) = self.metadata_report(member)?;
        (total > 0).then(|| DiskBytes::new(used, total))
    }

    fn is_metadata_full(&self, member: &MemberStatus) -> bool {
        matches!(self.metadata_report(member), Some((.., true)))
    }

    pub(super) fn is_only_metadata_full(&self, member: &MemberStatus) -> bool {
        self.is_metadata_full(member) && !self.disk(member).is_some_and(DiskBytes::has_only_reserve)
    }

    /// Names the hosts of the members that are up and satisfy `is_meant`, or returns `None` if there are none.
    fn device_hosts(&self, is_meant: impl Fn(&MemberStatus) -> bool) -> Option<String> {
        let meant = self.members_up().filter(|member| is_meant(member));
        let hosts = Vec::from_iter(BTreeSet::from_iter(meant.map(|member| self.host(member.id))));
        let noun = if hosts.len() == 1 { "host" } else { "hosts" };
        (!hosts.is_empty()).then(|| format!("{noun} {}", join_names(&hosts)))
    }

    pub(super) fn full_metadata(&self) -> Option<HealthFinding> {
        let hosts = self.device_hosts(|member| self.is_metadata_full(member))?;
        let finding = HealthFinding {
            kind: FindingKind::DiskFull,
            text: format!("The metadata device is full on {hosts}: the disks there refuse new data."),
            advice: MAKE_ROOM.into(),
        };
        let full = Vec::from_iter(self.members_up().filter(|member| self.is_metadata_full(member)));
        Some(self.with_refusal(finding, &full))
    }

    pub(super) fn low_metadata(&self) -> Option<HealthFinding> {
        // Warns at a quarter: merges need room, so a device of small objects is full before only a tenth is left.
        let is_low = |device: DiskBytes| device.free() < device.total / 4;
        let hosts = self
            .device_hosts(|member| !self.is_metadata_full(member) && self.metadata_space(member).is_some_and(is_low))?;
        Some(HealthFinding {
            kind: FindingKind::DiskLow,
            text: format!("Less than 25 % of the metadata device is free on {hosts}."),
            advice: MAKE_ROOM.into(),
        })
    }

    /// Adds notes on metadata devices, which an operator would mistake for disks that may be lost (rule T1).
    pub(super) fn with_metadata_devices(&self, mut shown: Protection) -> Protection {
        let Some(hosts) = self.device_hosts(|member| self.has_metadata_device(member)) else {
            return shown;
        };
        let note = format!("On {hosts}, losing the metadata device is losing the host.");
        shown.notes.push(note);
        if self.has_disks() && shown.disks > 0 && shown.hosts == 0 {
            shown.sentence.push_str(" Cannot lose a metadata device.");
        }
        if self.host_count(self.layout.serving().map(|member| member.id)) == 1 {
            shown.notes.push("That device must be a mirror.".to_owned());
        }
        shown
    }

    /// Adds a note on disks that may sleep, because one that dies asleep is noticed only at its next test (rule K8).
    pub(super) fn with_sleeping_disks(&self, mut shown: Protection) -> Protection {
        if let Some(untested_s) = self.reporting().filter_map(|(_, report)| report.untested_s).max() {
            let ago = duration_text(untested_s.saturating_mul(1_000));
            shown
                .notes
                .push(format!("Disks may sleep, and were last tested {ago} ago."));
        }
        shown
    }
}

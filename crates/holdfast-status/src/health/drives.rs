//! What the failure budget cannot see: members that share a drive, and members whose disk is full (rule R5).

use holdfast_client::types::protection::Protection;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::{ClusterHealth, FindingKind, HealthFinding, MemberReport};
use crate::layout_change::{DriveGroups, SharedDrives};
use crate::wording::counted;

/// Most shared drives that the finding names. It only counts the others.
const DRIVES_NAMED_MAX: usize = 3;

impl ClusterHealth<'_> {
    /// Groups the members that share a drive. Those that are down are left out, as the budget has subtracted them.
    pub(super) fn shared_drives(&self) -> SharedDrives {
        let groups = |is_meant: &dyn Fn(&MemberReport) -> bool| {
            let meant = self.reporting().filter(|(_, report)| is_meant(report));
            DriveGroups::of(meant.map(|(member, report)| (member.id, report.drive_ids.as_slice())))
        };
        SharedDrives {
            // Sharing matters only if members are disks: a cluster of nodes promises no number of disks, and nodes on
            // one machine share more than a drive.
            unintended: groups(&|report| self.has_disks() && !report.may_share_drive),
            all: groups(&|_| true),
        }
    }

    pub(super) fn shared_drive_finding(&self) -> Option<HealthFinding> {
        let groups = self.shared_drives().unintended.with_data(self.layout);
        let describe = |group: &Vec<NodeId>| {
            let members = self.members_up().filter(|member| group.contains(&member.id));
            let drive = self.drive(group[0], &[]);
            let drive = drive.map_or_else(String::new, |drive| format!(" ({})", drive.device));
            format!("{} lie on one drive{drive}, and fail together.", self.places(members))
        };
        let mut texts = Vec::from_iter(groups.iter().map(describe));
        texts.sort_unstable();
        if texts.len() > DRIVES_NAMED_MAX {
            let others = texts.drain(DRIVES_NAMED_MAX..).count() as u64;
            texts.push(format!(
                "{} shared, too.",
                counted(others, "other drive is", "other drives are")
            ));
        }
        (!texts.is_empty()).then(|| FindingKind::SharedDrive.says(texts.join(" ")))
    }

    /// Adds to the failure tolerance what full disks mean. A full disk keeps its data, so it lowers no figure that a
    /// removal or a deletion depends on. But it accepts no write, so fewer losses than promised can stop writes.
    pub(super) fn with_full_disks(&self, mut shown: Protection) -> Protection {
        let is_full = |member: &&MemberStatus| self.is_full(member) && self.layout.is_serving(member.id);
        let subject = match self.members_up().filter(is_full).count() {
            0 => return shown,
            _ if shown.writable_disks == 0 => return shown,
            1 => "While a disk is full",
            _ => "While disks are full",
        };
        let drives = self.shared_drives().unintended;
        let [rounds, plain] = (self.write_margins())
            .map(|margin| margin.map(|members| drives.drives_within(self.layout, members, 0) as u64));
        let promised = shown.writable_disks;
        let losing = |margin: u64| match (self.has_disks(), shown.hosts) {
            (false, _) => counted(margin + 1, "node", "nodes"),
            (true, 0) => counted(margin + 1, "disk", "disks"),
            (true, _) => format!("{} or a host", counted(margin + 1, "disk", "disks")),
        };
        let limit = match (rounds, plain) {
            (_, None) => "that holds only for reads".to_owned(),
            (None, Some(plain)) if plain < promised => {
                format!("some writes fail already, and losing {} can stop all", losing(plain))
            }
            (None, Some(_)) => "some multipart uploads and conditional writes fail already".to_owned(),
            (Some(rounds), Some(plain)) if plain < promised => {
                format!("losing {} can stop writes", losing(rounds.min(plain)))
            }
            (Some(rounds), Some(_)) if rounds < promised || (self.has_disks() && shown.hosts > 0) => {
                format!(
                    "losing {} can stop multipart uploads and conditional writes",
                    losing(rounds)
                )
            }
            (Some(_), Some(_)) => return shown,
        };
        shown.sentence.push_str(&format!(" {subject}, {limit}."));
        shown.writable_disks = promised.min(rounds.min(plain).unwrap_or(0));
        shown
    }
}

//! Tests of the health summary where members are disks, and where a disk has failed.

use holdfast_client::types::cluster::HealthVerdict::{Degraded, Ok};
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::conditions::MemberConditions;

use super::{NOW_MS, Story};
use crate::health::HealthLevel::{Alarm, Good, Warning};
use crate::health::{FindingKind, ReportedDisk, raise_stalled_disk};
use crate::host_disks::{IdleCause, IdleDisk};

/// Hosts are called `a`, `b` and so on.
pub(super) fn host_of(member: u64, disks_per_host: u64) -> String {
    char::from(b'a' + ((member - 1) / disks_per_host) as u8).to_string()
}

impl Story {
    /// Hosts of twelve disks each.
    pub(super) fn of_disks(disks: u64) -> Self {
        let mut story = Self::of(disks);
        story.disks_per_host = Some(12);
        for number in 1..=disks {
            let bay = (number - 1) % 12 + 1;
            story.member(number as usize).name = format!("{}-d{bay}", host_of(number, 12));
            story.report(number).path = Some(format!("/mnt/d{bay}"));
        }
        story
    }

    /// The launcher of the first host reports one of its disks.
    pub(super) fn idle(mut self, number: u64, cause: IdleCause) -> Self {
        self.idle.push(ReportedDisk {
            by: NodeId(1),
            disk: IdleDisk {
                path: format!("/mnt/d{number}"),
                member: Some(number),
                drive: None,
                cause,
                is_readable: false,
                was_killed: false,
                error: "Input/output error".to_owned(),
                advice: "run chown".to_owned(),
                next: None,
                since_ms: NOW_MS - 120_000,
            },
            has_launcher: true,
        });
        self
    }

    pub(super) fn failed(self, number: u64) -> Self {
        self.down(number as usize, 120).idle(number, IdleCause::Failed)
    }

    fn kinds(&self) -> Vec<&'static str> {
        let findings = self.judge().findings;
        findings.iter().map(|finding| finding.kind.name()).collect()
    }

    #[track_caller]
    pub(super) fn advises(&self, kind: FindingKind, part: &str) {
        let findings = self.judge().findings;
        let advice = &findings
            .iter()
            .find(|finding| finding.kind == kind)
            .unwrap()
            .advice
            .text();
        assert!(advice.contains(part), "{advice}");
    }
}

#[test]
fn disks_and_hosts_are_counted() {
    let well = "All 36 disks on 3 hosts are up. No damage is known.";
    Story::of_disks(36).says(Good, Ok, well);
}

#[test]
fn a_failed_disk_is_named_instead_of_its_member() {
    let story = Story::of_disks(12).failed(3);
    let text = "The disk at /mnt/d3 on host a (a-d3) has failed: Input/output error. That began 2 min ago.";
    story.mentions(Warning, Degraded, text);
    assert_eq!(story.kinds(), ["disk_failed", "copies_missing"]);
    let summary = story.judge();
    assert_eq!(summary.headline, "1 of 12 disks has failed.");
    assert!(summary.is_found(FindingKind::NodeDown));
    for part in [
        "mount an empty disk at /mnt/d3: the cluster takes it within a minute",
        "holds the cluster's secrets",
        "The autopilot replaces it in about 58 min",
    ] {
        story.advises(FindingKind::DiskFailed, part);
    }
    story.down(4, 5).advises(FindingKind::DiskFailed, "`holdfast recover`");
}

#[test]
fn a_member_is_found_by_its_path_if_the_launcher_does_not_know_it() {
    let mut story = Story::of_disks(12).failed(3).idle(3, IdleCause::Hung);
    story.idle[0].disk.member = None;
    assert_eq!(story.kinds(), ["disk_failed", "copies_missing"]);
    story.mentions(Warning, Degraded, "(a-d3) has failed");
}

#[test]
fn a_node_without_a_launcher_is_not_told_to_mount_a_disk() {
    let mut story = Story::of(4).failed(3);
    (story.idle[0].by, story.idle[0].has_launcher) = (NodeId(3), false);
    story.mentions(Warning, Degraded, "The disk at /mnt/d3 on host node-3");
    story.advises(FindingKind::DiskFailed, "start the node again");
    story.advises(FindingKind::DiskFailed, "`holdfast recover`");
}

#[test]
fn many_failed_disks_of_a_host_are_one_finding() {
    let story = (2..=12).fold(Story::of_disks(36), Story::failed);
    assert_eq!(story.kinds(), ["disk_failed", "copies_missing"]);
    story.mentions(Warning, Degraded, "11 disks on host a have failed: ");
    assert_eq!(story.judge().idle_disks.len(), 11);
}

#[test]
fn a_host_that_is_down_is_one_finding() {
    let without = |last| (13..=last).fold(Story::of_disks(36), |story, number| story.down(number, 30));
    let mut story = without(24);
    let text = "Host b with its 12 disks has been down for 30 s. New objects have 2 copies instead of 3 until the \
                disks are back.";
    story.says(Warning, Degraded, text);
    assert_eq!(story.judge().headline, "1 of 3 hosts is down.");
    (13..=24).for_each(|number| story.member(number).maintenance = true);
    story.mentions(Warning, Ok, "Host b with its 12 disks is down for maintenance. New");
    assert!(
        without(25)
            .judge()
            .headline
            .ends_with("1 of 3 hosts and 1 other disk are down.")
    );
    // The twelve disks that are left do not stand in for another host (rule K6).
    without(36).mentions(Alarm, Degraded, "Writes fail: they need 2 copies, and 1 can be stored.");
}

#[test]
fn a_disk_in_maintenance_alerts_nobody() {
    let mut story = Story::of_disks(12).down(3, 120).idle(3, IdleCause::NotMounted);
    story.member(3).maintenance = true;
    assert_eq!(story.kinds(), ["maintenance", "copies_missing"]);
    assert!(!story.judge().is_found(FindingKind::NodeDown));
}

/// A forgotten mark made a disk that died with I/O errors pass for maintenance, with exit code 0.
#[test]
fn a_fault_of_a_disk_is_never_maintenance() {
    for cause in [IdleCause::Failed, IdleCause::Hung, IdleCause::Retired] {
        let mut story = Story::of_disks(12).down(3, 120).idle(3, cause);
        (1..=12).for_each(|number| story.member(number).maintenance = true);
        assert_eq!(story.kinds(), ["disk_failed", "copies_missing"]);
        story.mentions(Warning, Degraded, "Input/output error");
        assert!(story.diagnosis().problem.contains("Input/output error"));
        assert!(!story.judge().idle_disks[0].is_planned);
    }
}

/// After `kill -9` of a worker, the status advised to copy its disk, although the worker was back within seconds.
#[test]
fn a_killed_worker_points_to_memory_and_not_to_its_disk() {
    let mut story = Story::of_disks(12).failed(3);
    story.idle[0].disk.was_killed = true;
    story.advises(FindingKind::DiskFailed, "lack of memory");
    let action = story.diagnosis().action();
    assert!(
        action.contains("restarts by itself") && !action.contains("cp -a"),
        "{action}"
    );
}

#[test]
fn broken_disks_have_one_word() {
    let story = Story::of_disks(12).failed(2).down(3, 120).idle(3, IdleCause::Retired);
    assert!(story.judge().headline.ends_with("2 of 12 disks have failed."));
    assert!(story.diagnosis().problem.starts_with("2 disks have failed: "));
    assert!(!story.judge().sentence.contains("retired"));
}

#[test]
fn a_directory_that_is_no_member_is_judged_by_its_cause() {
    let refused = Story::of_disks(4).idle(5, IdleCause::Refused);
    refused.mentions(Warning, Degraded, "The other 4 disks on 1 host are up.");
    refused.advises(FindingKind::DiskFailed, "run chown");
    let removed = Story::of_disks(4).idle(5, IdleCause::Removed);
    removed.mentions(Good, Ok, "The disk at /mnt/d5 on host a was removed from the cluster");
}

#[test]
fn full_and_stalled_disks_are_named_by_host_and_path() {
    let (mut story, conditions) = (Story::of_disks(24), MemberConditions::default());
    story.report(14).is_full = true;
    raise_stalled_disk(&conditions, std::time::Duration::from_secs(9));
    story.report(5).conditions = conditions.all();
    story.mentions(Warning, Degraded, "The disk b:/mnt/d2 is full");
    story.mentions(Warning, Degraded, "Disk operations hang on a:/mnt/d5:");
}

#[test]
fn a_metadata_device_counts_as_its_host_and_is_named_when_it_fills_up() {
    for (disks, ending) in [(12, " Cannot lose a metadata device."), (36, " or 1 host.")] {
        let mut story = Story::of_disks(disks);
        story.report(1).metadata = Some((80, 100, false));
        let shown = story.judge().protection.unwrap();
        assert!(shown.sentence.ends_with(ending), "{shown:?}");
        assert!(shown.notes.concat().contains("On host a, losing the metadata device"));
        assert_eq!(shown.notes.concat().contains("mirror"), disks == 12);
        story.advises(FindingKind::DiskLow, "--metadata");
        story.report(1).metadata = Some((99, 100, true));
        story.report(1).is_full = true;
        story.mentions(Warning, Degraded, "The metadata device is full on host a");
        assert!(!story.judge().sentence.contains("a:/mnt/d1 is full"));
    }
}

#[test]
fn a_spare_comes_with_its_command() {
    let mut story = Story::of_disks(6);
    story.spares = 1;
    story.member(6).name = "a-d3-2".to_owned();
    story.report(6).path = Some("/mnt/d3".to_owned());
    story.advises(FindingKind::DiskUnused, "`holdfast cluster add a-d3-2`");
    let mut story = story.down(2, 60).down(3, 60);
    assert!(story.judge().sentence.contains("can take the place of a-d3."));
    story.reports.remove(&NodeId(3));
    assert!(story.judge().sentence.contains("can take the place of a-d3."));
    story.member(3).name = "a-d9".to_owned();
    story.member(6).name = "--yes".to_owned();
    story.advises(
        FindingKind::DiskUnused,
        &format!("`holdfast cluster add {}`", NodeId(6)),
    );
}

/// A cluster of five disks, of which those in `bays` have died and have a spare at their path.
pub(super) fn swapped(bays: &[usize]) -> Story {
    let mut story = Story::of_disks(5 + bays.len() as u64);
    story.spares = bays.len();
    for (spare, bay) in (6..).zip(bays) {
        story.member(spare).name = format!("a-d{bay}-2");
        story.report(spare as u64).path = Some(format!("/mnt/d{bay}"));
        story = story.down(*bay, 2);
    }
    story
}

#[test]
fn a_dead_disk_and_its_successor_count_once() {
    let summary = swapped(&[2, 4]).judge();
    assert!(summary.headline.ends_with("2 of 5 disks are down."));
    assert!(!summary.sentence.contains("down for"));
}

//! Tests of shared drives and full disks (rule R5), and of the advice on a disk that is out of service.

use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::ids::NodeId;

use super::Story;
use super::recovery::machine;
use crate::health::FindingKind;
use crate::host_disks::IdleCause;
use crate::layout_change::protection_text;

impl Story {
    /// Puts the members on physical drives. Each character of `drives` names the drive of one member.
    fn on_drives(mut self, drives: &str, may_share_drive: bool) -> Self {
        for (number, drive) in (1..).zip(drives.chars()) {
            let report = self.report(number);
            (report.drive_ids, report.may_share_drive) = (vec![drive.into()], may_share_drive);
        }
        self
    }

    #[track_caller]
    fn promises(&self, beginning: &str) {
        let text = protection_text(&self.judge().protection.unwrap());
        assert!(text.starts_with(beginning), "{text}");
    }
}

/// Two drives with three partitions each were said to survive the loss of two disks, and did not survive one.
#[test]
fn directories_on_one_drive_count_as_one_disk() {
    for (drives, beginning, disks) in [
        ("abcdef", "Can lose 2 disks. All disks", 2),
        ("aabcde", "Can lose 1 disk. Directories on one drive", 1),
        ("aabbcc", "Can lose 1 disk. Directories on one drive", 1),
        ("aaabbb", "Cannot afford to lose a disk. Directories on one drive", 0),
    ] {
        let story = machine(6, 4, true).on_drives(drives, false);
        story.promises(beginning);
        let (summary, is_shared) = (story.judge(), disks < 2);
        assert_eq!(summary.is_found(FindingKind::SharedDrive), is_shared);
        let shown = summary.protection.unwrap();
        assert_eq!(
            [
                shown.disks,
                shown.writable_disks,
                shown.durable_disks,
                shown.healthy_disks
            ],
            [disks; 4]
        );
    }
    let story = machine(6, 4, true).on_drives("aabbcc", false);
    story.failed(1).promises("Cannot afford to lose a disk.");
}

#[test]
fn a_drive_is_survived_if_its_host_is() {
    let mut story = Story::of_disks(6).on_drives("aabbcc", false);
    story.disks_per_host = Some(2);
    story.promises("Can lose 1 disk or 1 host.");
    story
        .on_drives("abacde", false)
        .promises("Cannot afford to lose a disk.");
}

#[test]
fn a_drive_that_is_shared_on_purpose_or_by_nodes_only_qualifies_the_sentence() {
    let story = machine(6, 4, true).on_drives("aaaaaa", true);
    story.promises("Can lose 2 disks. But several disks share a drive, so it cannot afford to lose that drive.");
    assert!(story.judge().diagnosis.is_none());
    (story.on_drives("aabbcc", true))
        .promises("Can lose 2 disks. But several disks share a drive, so it can lose only 1");
    (Story::of(3).on_drives("aaa", false)).promises("Can lose 1 node. But several nodes share a drive");
}

#[test]
fn a_full_disk_qualifies_the_sentence_and_spends_no_budget() {
    let mut story = machine(6, 4, true);
    story.report(1).is_full = true;
    story.promises("Can lose 2 disks. While a disk is full, losing 2 disks can stop multipart uploads and conditional");
    let shown = story.judge().protection.unwrap();
    assert_eq!([shown.disks, shown.writable_disks, shown.durable_disks], [2, 1, 2]);
    (2..=6).for_each(|number| story.report(number).is_full = true);
    story.promises("Can lose 2 disks. While disks are full, that holds only for reads.");
    assert!(
        story
            .failed(2)
            .diagnosis()
            .plan
            .is_some_and(|plan| !plan.step.gives_up())
    );

    let mut nodes = Story::of(3);
    nodes.report(1).is_full = true;
    nodes.promises("Can lose 1 node. While a disk is full, losing 1 node can stop writes.");
}

#[test]
fn advice_goes_from_a_copy_over_fsck_to_giving_up() {
    let found = machine(6, 4, true).failed(1).failed(2).failed(3).diagnosis();
    let places =
        ["`cp -a`", "fsck", "`holdfast salvage OLD_DISK`", "--give-up"].map(|step| found.action().find(step).unwrap());
    assert!(places.is_sorted(), "{}", found.action());
    assert!(
        found.risk.starts_with("All large objects are unreadable, unless"),
        "{}",
        found.risk
    );
    let wide = machine(12, 4, true).failed(1).failed(2).failed(3).diagnosis();
    assert!(!wide.risk.contains("All large"), "{}", wide.risk);
}

/// The status promised that fsck and a restart would take a removed disk back.
#[test]
fn a_removed_disk_is_only_kept_for_salvage() {
    let mut leaving = Story::of_disks(5).down(5, 120).idle(5, IdleCause::Retired);
    leaving.advises(FindingKind::DiskFailed, "fsck");
    leaving.edit = Some(LayoutEdit::Remove(NodeId(5)));
    let [failed, removed] = [IdleCause::Failed, IdleCause::Removed].map(|cause| Story::of_disks(4).idle(5, cause));
    assert!(
        removed
            .judge()
            .sentence
            .contains("was removed from the cluster. That began")
    );
    for story in [leaving, failed, removed] {
        let advice = story.judge().idle_disks[0].advice.text();
        assert!(
            advice.contains("`holdfast salvage OLD_DISK`") && !advice.contains("fsck"),
            "{advice}"
        );
    }
}

#[test]
fn a_node_whose_disk_hangs_need_not_be_started() {
    let mut story = Story::of(3).down(2, 60).idle(2, IdleCause::Hung);
    (story.idle[0].by, story.idle[0].has_launcher) = (NodeId(2), false);
    let found = story.diagnosis();
    assert!(
        found.problem.starts_with("Disk node-2:/mnt/d2 hangs"),
        "{}",
        found.problem
    );
    assert!(found.action().contains("Holdfast runs there"), "{}", found.action());
}

//! Tests that the status is calm while nothing is wrong, and that its advice fits the state.

use holdfast_client::types::advice::StepKind;
use holdfast_client::types::cluster::HealthVerdict::Ok;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::encryption::vault::VaultFault;
use holdfast_objects::features::backup::history::ReportedBackup;
use holdfast_objects::server::conditions::MemberConditions;

use super::disks::swapped;
use super::recovery::machine;
use super::{DAY_S, NOW_MS, Story};
use crate::health::HealthLevel::Good;
use crate::health::proposal::RecoveryStep::{Add, Admit, Remove, Replace};
use crate::health::report::ReturnReport;
use crate::health::{FindingKind, raise_unrecorded_backup};

impl Story {
    fn tips(&self) -> String {
        self.judge().tips(&self.layout()).concat()
    }
}

fn backup(age_s: u64, is_whole: bool) -> ReportedBackup {
    ReportedBackup {
        archive: "/backup".to_owned(),
        began_ms: NOW_MS - age_s * 1_000,
        is_whole,
        ..ReportedBackup::default()
    }
}

/// A single node showed a problem on every page, also after its operator had made the backup that it advised.
#[test]
fn a_single_node_has_a_tip_until_it_has_a_recent_backup() {
    let mut story = Story::of(1).with_photos();
    let summary = story.judge();
    assert!(summary.diagnosis.is_none() && summary.level() == Good);
    assert_eq!(summary.headline, "The one node is up. No damage is known.");
    story.backups.last = Some(backup(4, false));
    assert!(story.tips().contains("no recent backup. Keep a backup"));
    story.backups.last_whole = Some(backup(4, true));
    story.says(Good, Ok, "The one node is up. No damage is known.");
    assert_eq!(story.tips(), "");
    story.backups.last_whole = Some(backup(3 * DAY_S, true));
    assert_eq!(story.diagnosis().kind, FindingKind::BackupOld);
    story.backups.age_s_max = Some(0);
    assert!(story.tips().contains("no recent backup"));
    story.backups.last_whole = Some(backup(4, true));
    assert_eq!(story.tips(), "");
}

/// A cluster without a majority could not store the report of a backup, and `recover` then knew of none.
#[test]
fn a_backup_during_a_failure_is_known() {
    let (mut story, conditions) = (Story::of(3).down(2, 60).down(3, 60), MemberConditions::default());
    let risks = |story: &Story| story.diagnosis().plan.unwrap().risks.concat();
    assert!(risks(&story).contains("No backup was recorded before the failure."));
    raise_unrecorded_backup(&conditions, &backup(4, false));
    story.report(1).conditions = conditions.all();
    assert!(risks(&story).contains("to /backup, was not whole."));
}

#[test]
fn a_mark_on_a_running_member_is_a_tip_and_silences_no_alert() {
    let mut story = Story::of_disks(36);
    story.member(13).maintenance = true;
    assert!(story.tips().contains("`holdfast cluster maintenance b-d1 --off`"));
    (13..=24).for_each(|number| story.member(number).maintenance = true);
    assert!(story.tips().contains("`holdfast cluster maintenance host:b --off`"));
    assert!(story.judge().findings.is_empty());
}

#[test]
fn a_full_cluster_is_offered_its_spare() {
    let mut story = machine(7, 4, true);
    story.spares = 1;
    assert!(story.judge().diagnosis.is_none_or(|found| found.plan.is_none()));
    (1..=6).for_each(|number| story.report(number).is_full = true);
    story.proposes(Some(Add), "`holdfast recover`");
    let found = story.diagnosis();
    assert!(found.kind == FindingKind::DiskFull && found.problem.contains("are full"));
    story.report(7).is_full = true;
    story.proposes(None, "Enlarge the disk");
}

#[test]
fn full_disks_are_not_offered_as_the_place_for_a_rebuild() {
    let mut story = machine(12, 6, true).failed(2);
    story.report(1).is_full = true;
    story.proposes(Some(Remove), "mount an empty disk there");
    assert!(!story.diagnosis().is_ready);
}

/// `recover` answered with the status, which advised to run `recover`.
#[test]
fn recover_names_the_hardware_that_it_waits_for() {
    for (story, ending) in [
        (machine(6, 4, true).failed(2), "until you mount an empty disk there."),
        (
            Story::of(3).down(2, 60),
            "until you let a new machine join (`holdfast cluster token`).",
        ),
    ] {
        let mut found = story.diagnosis();
        found.adapt_to_recovery();
        let action = found.action();
        assert!(action.ends_with(ending) && !action.contains("recover"), "{action}");
    }
    let mut marked = swapped(&[2]).with_photos();
    marked.member(2).maintenance = true;
    marked.proposes(Some(Replace), "Run `holdfast recover`.");
}

#[test]
fn a_disk_that_has_grown_gets_a_tip_unless_its_capacity_was_chosen() {
    let mut story = Story::of(3);
    story.report(2).disk_bytes = Some((0, 1_100 << 30));
    assert_eq!(story.tips(), "");
    story.report(2).disk_bytes = Some((0, 3 << 40));
    assert!(
        story
            .tips()
            .contains("`holdfast cluster set node-2 --capacity 3072GiB`")
    );
    story.report(2).has_set_capacity = true;
    assert_eq!(story.tips(), "");
}

#[test]
fn a_member_whose_removal_is_being_voted_on_counts_as_lost() {
    let mut story = Story::of(3);
    let disks = |story: &Story| story.judge().protection.expect("this is no gateway").disks;
    assert_eq!(disks(&story), 1);
    story.view.pending_removals.insert(NodeId(2));
    assert_eq!(disks(&story), 0);
}

#[test]
fn catching_up_promises_no_loss_and_shows_beside_a_maintenance() {
    let mut story = Story::of(5);
    story.report(1).not_caught_up = vec![3];
    assert!(!story.diagnosis().risk.contains("Can lose"));
    story = story.down(5, 60);
    story.member(5).maintenance = true;
    assert_eq!(story.diagnosis().others[0].kind, FindingKind::CatchingUp);
}

#[test]
fn a_node_with_an_empty_disk_is_admitted_and_then_replaces_its_former_self() {
    let claim = |id, is_approved| ReturnReport {
        former: 2,
        id,
        is_approved,
    };
    let mut story = Story::of(3).with_photos();
    story.report(1).returning = vec![claim(7, false)];
    assert!(story.judge().diagnosis.is_none(), "the member is up");
    story = story.down(2, 60);
    story.proposes(Some(Admit), "mount the disk");
    assert_eq!(story.diagnosis().problem, "node-2 runs with an empty disk.");
    let first = story.diagnosis().plan.unwrap();
    assert_eq!(first.admitted, [NodeId(7)]);
    story.report(3).returning = vec![claim(8, false)];
    story.proposes(None, "Start Holdfast there");
    story.report(1).returning.clear();
    assert_ne!(story.diagnosis().plan.unwrap().id, first.id);
    story.report(3).returning = vec![claim(8, true)];
    story.proposes(None, "Wait until");

    let mut joined = Story::of(4).with_photos().down(2, 60);
    joined.spares = 1;
    for number in [2, 4] {
        joined.member(number).address = "b:9002".to_owned();
    }
    joined.proposes(Some(Replace), "Run `holdfast recover`.");
}

/// The advice was to restart a node to clear an alarm, although a sealed Vault could not give it the master key back.
#[test]
fn advice_to_stop_a_node_warns_while_vault_fails() {
    for fault in [None, Some(VaultFault::NoToken)] {
        let mut story = Story::of(3);
        let key = serde_json::json!({ "state": "usable", "is_new": false, "vault": { "fault": fault } });
        story.report(2).master_key = Some(serde_json::from_value(key).unwrap());
        story.report(2).copies_lost = 1;
        let advice = story.diagnosis().advice;
        assert!(advice.steps().any(|step| step.kind == StepKind::Stop));
        assert_eq!(advice.caution.contains("master key"), fault.is_some());
        let findings = story.judge().findings;
        let loss = findings.iter().find(|one| one.kind == FindingKind::DataLoss).unwrap();
        assert_eq!(loss.advice.caution.contains("master key"), fault.is_some());
    }
}

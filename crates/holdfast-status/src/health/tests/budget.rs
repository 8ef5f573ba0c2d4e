//! Tests of what lowers the status's budget besides dead disks (rule T1).

use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::{Hinted, Trust};

use super::disks::swapped;
use super::{Story, facts};
use crate::health::proposal::RecoveryStep;
use crate::health::report::{DamageReport, RegisterReport};
use crate::health::{FindingKind, MoveReport, PieceReport};

fn promised_disks(story: &Story) -> u64 {
    story.judge().protection.unwrap().disks
}

/// The autopilot counted such a spare, and so refused to heal a loss that the status had promised to survive.
#[test]
fn a_down_spare_with_hints_counts_as_lost() {
    let mut story = Story::of(4).down(4, 60);
    story.spares = 1;
    assert_eq!(promised_disks(&story), 1);
    story.member(4).facts.insert(facts()).hinted = Hinted::Many;
    assert_eq!(promised_disks(&story), 0);
}

#[test]
fn a_disk_that_cannot_read_what_others_may_lack_counts_as_lost() {
    let mut story = Story::of(3);
    story.report(2).has_unreadable_chunks = true;
    assert_eq!(promised_disks(&story), 0);
    let diagnosis = story.judge().diagnosis.unwrap();
    assert_eq!(diagnosis.problem, "node-2 cannot read data that other nodes may lack.");
    assert!(diagnosis.action().contains("`holdfast repair`"));
}

#[test]
fn a_damaged_register_counts_as_lost_and_each_stall_has_a_remedy() {
    let mut story = Story::of(4);
    story.report(1).registers = Some(RegisterReport::Repairing);
    assert_eq!(promised_disks(&story), 0);
    story.report(1).registers = Some(RegisterReport::Lost);
    assert!(
        story
            .judge()
            .diagnosis
            .unwrap()
            .action()
            .contains("`--disk-lost=give-up`")
    );

    let plan = |story: &Story| story.judge().diagnosis.unwrap().plan;
    story = story.down(4, 60);
    story.report(1).registers = Some(RegisterReport::Repairing);
    assert!(plan(&story).unwrap().risks[0].contains("have damage"));
    story.edit = Some(LayoutEdit::Remove(NodeId(4)));
    assert!(plan(&story).is_none());
    story.report(1).registers = Some(RegisterReport::NeedsRemovedHomes);
    let proposed = plan(&story).unwrap();
    assert!(proposed.step == RecoveryStep::GiveUp && proposed.change.unwrap().give_up);
}

/// A drain waited for ever behind damaged blocks, and the status said only to keep everything running.
#[test]
fn a_change_that_damage_holds_up_has_a_way_out() {
    let stalled = |edit, is_settled, stalled_s| {
        let mut story = Story::of(4).with_photos();
        (story.edit, story.is_settled) = (Some(edit), is_settled);
        for member in [1, 2] {
            story.report(member).damage = Some(DamageReport {
                is_lasting: member == 1,
                rows: 1,
                is_unverified: false,
            });
        }
        let stamp = (1, 2 + u64::from(is_settled));
        story.report(3).moves = Some(MoveReport {
            stamp,
            stalled_s: Some(stalled_s),
            ..MoveReport::default()
        });
        story
    };
    let drain = || LayoutEdit::Drain(NodeId(4));
    assert_eq!(stalled(drain(), false, 5).diagnosis().kind, FindingKind::Changing);
    let problem = stalled(drain(), false, 60).diagnosis().problem;
    assert!(
        problem.contains("block of records on node-1, and damaged copies on node-2"),
        "{problem}"
    );
    stalled(drain(), false, 60).proposes(None, "`holdfast cluster cancel`");
    for way in ["--as-last-copy", "delete them"] {
        stalled(drain(), true, 60).proposes(None, way);
    }
    // Findings on lost writes come first. Their records may be intact in the block.
    let mut repaired = stalled(drain(), false, 60);
    repaired.report(1).copies_lost = 1;
    repaired.proposes(
        None,
        "--as-last-copy` on node-1, and start them again. Otherwise restore",
    );
    let removal = stalled(LayoutEdit::Remove(NodeId(4)), false, 60).down(4, 60);
    removal.proposes(Some(RecoveryStep::GiveUp), "`holdfast salvage OLD_DISK`");
}

#[test]
fn the_flag_for_lost_registers_is_not_advised_beside_an_incomplete_disk() {
    let mut refilling = Story::of(4);
    refilling.member(2).facts.insert(facts()).trust = Trust::Filling;
    for mut story in [refilling, Story::of(4).down(2, 60)] {
        story.report(1).registers = Some(RegisterReport::Lost);
        assert!(story.judge().findings[0].advice.text().starts_with("first bring back"));
    }
}

/// The status said "All requests work" while large reads failed, and `recover` asked for no `--give-up`.
#[test]
fn damage_beyond_the_budget_needs_giving_up_after_every_harmless_step() {
    let mut story = swapped(&[2]);
    assert_eq!(
        story.judge().diagnosis.unwrap().plan.unwrap().step,
        RecoveryStep::Replace
    );
    story.member(1).facts.insert(facts()).pieces.is_damaged = true;
    let found = story.judge().diagnosis.unwrap();
    assert!(
        found
            .problem
            .ends_with("There is also damage on a-d1. An earlier rebuild or layout change is unfinished."),
        "{}",
        found.problem
    );
    assert!(found.risk.contains("`holdfast repair` lists") && !found.risk.contains("All requests work"));
    let steps = ["back", "copy each disk", "`holdfast salvage OLD_DISK`", "--give-up"];
    assert!(steps.map(|step| found.action().find(step).unwrap()).is_sorted());
    let plan = found.plan.unwrap();
    assert!(plan.step == RecoveryStep::GiveUp && plan.change.unwrap().give_up);
    assert!(plan.risks.concat().contains("`holdfast salvage OLD_DISK`"));
}

#[test]
fn damaged_copies_count_without_a_code_and_a_single_node_hears_the_truth() {
    let action = |nodes, is_lasting| {
        let mut story = Story::of(nodes);
        let report = story.report(1);
        report.path = Some("/srv/my data".to_owned());
        report.pieces.insert(PieceReport::default()).missing = 2;
        report.damage.insert(DamageReport::default()).is_lasting = is_lasting;
        assert_eq!(promised_disks(&story), 0);
        story.judge().diagnosis.unwrap().action()
    };
    assert!(action(3, false).ends_with("run `holdfast repair` if it lasts for some minutes."));
    assert!(action(3, true).starts_with("Keep everything running"));
    assert!(action(1, false).contains("restore the lost objects from a backup"));
    assert!(action(1, true).starts_with("Stop the server, run `holdfast salvage '/srv/my data'`"));
}

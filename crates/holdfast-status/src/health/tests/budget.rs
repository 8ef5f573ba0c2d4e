//! Tests of what lowers the status's budget besides dead disks (rule T1).

use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::{Hinted, Trust};

use super::{Story, facts};
use crate::health::recovery::RecoveryStep;
use crate::health::report::RegisterReport;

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
    assert!(diagnosis.action.contains("`holdfast repair`"));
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
            .action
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

#[test]
fn the_flag_for_lost_registers_is_not_advised_beside_an_incomplete_disk() {
    let mut refilling = Story::of(4);
    refilling.member(2).facts.insert(facts()).trust = Trust::Filling;
    for mut story in [refilling, Story::of(4).down(2, 60)] {
        story.report(1).registers = Some(RegisterReport::Lost);
        assert!(story.judge().findings[0].advice.starts_with("first bring back"));
    }
}

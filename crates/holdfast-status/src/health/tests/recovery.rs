//! Tests of the diagnosis (problem, risk and action), and of the recovery that is proposed for each failure.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_client::types::drive::Drive;
use holdfast_core::layout::Half;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::member::state::MemberState;

use super::disks::swapped;
use super::{Story, facts};
use crate::health::proposal::RecoveryStep::{self, Add, EndRefill, GiveUp, Remove, Replace, TakeOver};
use crate::health::report::RegisterReport;
use crate::health::{FindingKind, HealthDiagnosis};
use crate::host_disks::IdleCause;

impl Story {
    pub(super) fn diagnosis(&self) -> HealthDiagnosis {
        self.judge().diagnosis.unwrap()
    }

    #[track_caller]
    pub(super) fn proposes(&self, step: Option<RecoveryStep>, advice: &str) {
        let found = self.diagnosis();
        assert_eq!(found.plan.as_ref().map(|plan| plan.step), step, "{}", found.action());
        assert!(found.action().contains(advice), "{}", found.action());
    }

    pub(super) fn with_photos(self) -> Self {
        let mut story = self.bucket("photos", 3, true);
        story.buckets[0].1.id = BucketId(7);
        story
    }

    fn without_half(mut self, lost: &[u64]) -> Self {
        self.view.half = Some(Half {
            lost: lost.iter().copied().map(NodeId).collect(),
            has_restarted: true,
            guarantors: Vec::new(),
        });
        lost.iter().copied().fold(self, Self::failed)
    }
}

pub(super) fn machine(disks: u64, k: u8, has_five_copies: bool) -> Story {
    let mut story = Story::of_disks(disks).with_photos();
    (story.code, story.has_raised_default) = (Code::new(k, 2), has_five_copies);
    story
}

#[test]
fn two_dead_disks_with_their_drives_take_under_80_words() {
    let drive = r#"{"device":"/dev/sdc","model":"WDC WD40EFRX-68N32N0","serial":"WD-7K1","is_remembered":true}"#;
    for mut story in [
        machine(6, 4, true).failed(2).failed(3),
        machine(6, 4, false).failed(2).failed(3),
        machine(12, 6, true).failed(2).failed(3),
        machine(4, 2, true).without_half(&[2, 3]),
        Story::of_disks(3).with_photos().failed(2).failed(3),
    ] {
        for idle in &mut story.idle {
            idle.disk.drive = Some(serde_json::from_str::<Drive>(drive).unwrap());
        }
        let found = story.diagnosis();
        let text = format!("Problem: {} Risk: {} Do: {}", found.problem, found.risk, found.action());
        assert!(
            text.split_whitespace().count() < 80 && found.others.is_empty(),
            "{text}"
        );
        assert!(
            text.contains("a:/mnt/d2 (last seen as /dev/sdc") && text.contains("WD-7K1"),
            "{text}"
        );
        for jargon in ["node", "member", "stray", "partition", "idle", "network"] {
            assert!(!text.contains(jargon), "{text}");
        }
    }
}

#[test]
fn a_disk_that_is_only_suspected_is_not_removed() {
    let mut story = machine(12, 6, true).failed(2);
    story.proposes(Some(Remove), "holdfast recover");
    story.member(2).state = MemberState::Suspect;
    story.proposes(
        None,
        "wait a few seconds until the failure is confirmed, and run `holdfast recover`",
    );
}

#[test]
fn the_risk_names_the_requests_that_fail() {
    let risk = |story: Story| story.failed(2).failed(3).diagnosis().risk;
    assert!(risk(machine(6, 4, true)).starts_with("All requests work. Cannot afford to lose a disk."));
    assert!(risk(machine(6, 4, false)).starts_with("Some multipart uploads and conditional writes fail."));
    assert!(risk(Story::of(5).with_photos()).starts_with("Some reads, multipart uploads and"));
}

#[test]
fn consequences_fold_under_their_cause_and_other_causes_stay() {
    let mut story = Story::of(3).with_photos();
    story.report(1).hints = vec![(2, 5)];
    assert!(story.judge().diagnosis.is_none());
    (2..=3).for_each(|number| story.report(number).is_full = true);
    story.report(1).unsafe_no_sync = true;
    let found = story.diagnosis();
    assert_eq!(found.kind, FindingKind::DiskFull);
    assert!(found.risk.starts_with("Writes fail."), "{}", found.risk);
    assert_eq!(
        Vec::from_iter(found.others.iter().map(|other| other.kind)),
        [FindingKind::UnsafeNoSync]
    );
}

#[test]
fn a_removal_that_leaves_slots_empty_is_offered_only_when_space_is_low() {
    machine(12, 6, true)
        .failed(2)
        .failed(3)
        .proposes(Some(Remove), "rebuilds on the other disks");
    let mut story = machine(6, 4, true).failed(2);
    story.proposes(None, "mount an empty disk there");
    story.report(1).disk_bytes = Some((95 << 30, 100 << 30));
    story.proposes(Some(Remove), "also works without new hardware");
    assert!(story.diagnosis().plan.unwrap().change.unwrap().ignore_space);
    assert!(!story.diagnosis().is_ready);
}

#[test]
fn one_of_three_hosts_is_replaced_and_not_removed() {
    let without_b = |disks| (13..=24).fold(Story::of_disks(disks).with_photos(), |story, disk| story.down(disk, 60));
    without_b(36).proposes(None, "let a new machine join");
    let mut story = without_b(48);
    story.spares = 12;
    story.proposes(Some(Replace), "run `holdfast recover`");
    assert_eq!(story.diagnosis().plan.unwrap().change.unwrap().replace.len(), 12);
}

#[test]
fn only_a_loss_beyond_the_budget_gives_up_and_a_backup_comes_first() {
    swapped(&[2])
        .with_photos()
        .proposes(Some(Replace), "The rebuild starts by itself");
    let advice = "make a backup, and run `holdfast recover --give-up`";
    swapped(&[2, 4]).with_photos().proposes(Some(GiveUp), advice);
    let mut story = Story::of(3).with_photos().down(2, 60).down(3, 60);
    story.proposes(Some(GiveUp), advice);
    story.member(3).maintenance = true;
    story.proposes(None, "Otherwise first start node-3");
}

#[test]
fn a_half_takes_over_once_every_dead_path_has_an_empty_disk() {
    let mut story = machine(4, 2, true).without_half(&[2, 3]);
    assert!(story.diagnosis().risk.contains("stale"));
    story.idle[0].disk.cause = IdleCause::Waiting;
    story.proposes(None, "mount an empty disk at a:/mnt/d3, and run `holdfast recover`.");
    story.idle[1].disk.cause = IdleCause::Waiting;
    story.proposes(Some(TakeOver), "Run `holdfast recover`.");
    story.report(1).registers = Some(RegisterReport::Repairing);
    story.proposes(Some(GiveUp), "--give-up");
    story.report(1).registers = None;
    story.has_raised_default = false;
    story.proposes(Some(GiveUp), "--give-up");
}

#[test]
fn refills_are_given_up_only_when_all_are_stuck() {
    let mut story = Story::of(3).with_photos();
    (2..=3).for_each(|number| story.member(number).facts.insert(facts()).trust = Trust::Filling);
    story.report(2).is_refill_stuck = true;
    story.proposes(None, "Keep everything running");
    story.report(3).is_refill_stuck = true;
    story.proposes(Some(EndRefill), "`holdfast recover --give-up`");
    story.view.soundness = Trust::Filling;
    for number in 1..=3 {
        let report = story.report(number);
        (report.is_refill_stuck, report.is_rolled_back) = (true, true);
    }
    story.proposes(Some(EndRefill), "--as-last-copy");
    story.report(3).is_rolled_back = false;
    story.proposes(Some(EndRefill), "--as-last-copy");
    story.report(3).lacks_registry = Some(false);
    story.proposes(Some(EndRefill), "`holdfast recover --give-up`");
}

/// The salvage that `recover --give-up` named could decide on no record, because a member was still down.
#[test]
fn a_salvage_after_giving_up_waits_for_the_members_that_are_down() {
    let mut story = Story::of(3).with_photos().down(3, 60);
    story.member(2).facts.insert(facts()).trust = Trust::Filling;
    story.report(2).is_refill_stuck = true;
    let plan = story.diagnosis().plan.unwrap();
    assert_eq!(plan.step, EndRefill);
    let first_steps = Vec::from_iter(plan.afterwards.ways.iter().map(|way| way.steps[0].kind.clone()));
    assert_eq!(first_steps, [StepKind::BringBack, StepKind::Wait]);
    assert!((plan.afterwards.ways.iter()).all(|way| way.steps[1].kind == StepKind::Salvage));
}

/// A refused disk had only a sentence, and hid the advice to bring back the disk that was not mounted.
#[test]
fn a_refused_disk_gives_its_steps_after_those_of_the_other_disks() {
    let story = machine(6, 4, true).down(2, 120).idle(2, IdleCause::Refused);
    let mut story = story.down(3, 120).idle(3, IdleCause::NotMounted);
    let next = Advice::first([AdviceStep::new(StepKind::MakeWritable, "run chown")]);
    story.idle[0].disk.next = Some(Box::new(next));
    let advice = story.diagnosis().advice;
    let [bring_back, mend, ..] = &Vec::from_iter(advice.steps())[..] else {
        panic!("{advice:?}");
    };
    assert_eq!(
        (&bring_back.kind, &mend.kind),
        (&StepKind::BringBack, &StepKind::MakeWritable)
    );
    assert_eq!(bring_back.members, ["a-d3"]);
    assert_eq!(mend.paths, ["/mnt/d2"]);
}

/// The only running member had damaged records. The status advised waiting for a refill that needed the dead ones.
#[test]
fn nobody_waits_for_a_refill_that_no_majority_can_confirm() {
    let mut story = Story::of(3).with_photos().down(2, 60).down(3, 60);
    story.view.soundness = Trust::Filling;
    let report = story.report(1);
    (report.is_rolled_back, report.lacks_registry) = (true, Some(true));
    story.proposes(None, "--as-last-copy");
    assert!(story.diagnosis().advice.steps().all(|step| step.kind != StepKind::Wait));
    story.report(1).lacks_registry = Some(false);
    story.proposes(
        None,
        "wait until the refill has ended, or the status says that it cannot. Otherwise stop every server",
    );
    story.report(1).is_rolled_back = false;
    story.proposes(None, "restart node-1 once with `--disk-lost=give-up`");
}

/// The status advised `--disk-lost=give-up`, which the disk refused, because the only other one was not confirmed.
#[test]
fn an_emptied_disk_that_may_not_give_up_is_swapped() {
    let mut story = (3..=6).fold(machine(6, 4, true), Story::failed);
    story.member(2).facts.insert(facts()).trust = Trust::Filling;
    story.report(2).lacks_registry = Some(false);
    story.proposes(None, "`--disk-lost=give-up`");
    story.report(2).lacks_registry = Some(true);
    story.proposes(None, "Otherwise mount an empty disk at a:/mnt/d2");
}

/// Two refills and a member with a damaged block waited for each other. Giving up would have lost what the block hides.
#[test]
fn a_damaged_block_that_holds_up_refills_is_salvaged() {
    let mut story = Story::of(3).with_photos();
    (2..=3).for_each(|number| story.member(number).facts.insert(facts()).trust = Trust::Filling);
    assert!(!story.diagnosis().action().contains("salvage"));
    story.report(1).unhealed = 5;
    assert!(
        !story.diagnosis().action().contains("restore"),
        "no loss is proven during the refills"
    );
    story.report(1).unhealed = 0;
    story.report(1).damage.get_or_insert_default().is_lasting = true;
    story.proposes(None, "--as-last-copy");
    // What a repair could not heal meanwhile hid that way behind the advice to restore objects.
    story.report(1).unhealed = 5;
    story.proposes(None, "--as-last-copy");
}

#[test]
fn spares_are_added_only_while_copies_lack_a_home() {
    let mut story = Story::of(4).with_photos();
    story.spares = 2;
    story.proposes(Some(Add), "`holdfast recover`");
    story.spares = 1;
    assert!(story.judge().diagnosis.is_none_or(|found| found.plan.is_none()));
}

#[test]
fn an_upgraded_machine_is_told_of_auto_while_nothing_is_broken() {
    let tips = |story: Story| story.judge().tips(&story.layout()).concat();
    assert!(tips(machine(6, 4, false)).ends_with("Run `holdfast cluster erasure auto`."));
    assert_eq!(tips(machine(6, 4, false).failed(2)), "");
    assert_eq!(tips(machine(6, 4, true)), "");
}

/// New disks that had joined but not started yet were taken for dead, and removed.
#[test]
fn a_spare_that_looks_down_is_not_removed() {
    let mut story = Story::of_disks(3).with_photos().down(2, 0).down(3, 0);
    story.spares = 2;
    story.proposes(None, "joins within a minute");
}

#[test]
fn the_id_changes_with_the_members_and_not_with_time() {
    let id = |dead, for_s| Story::of(5).down(dead, for_s).diagnosis().plan.unwrap().id;
    assert_eq!(id(2, 60), id(2, 600));
    assert_ne!(id(2, 60), id(3, 60));
}

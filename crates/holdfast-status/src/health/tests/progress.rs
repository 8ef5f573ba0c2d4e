//! Tests of the progress of refills and of changes of the layout.

use holdfast_client::types::cluster::HealthVerdict::Degraded;
use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;

use super::{Story, facts};
use crate::health::HealthLevel::Warning;
use crate::health::{FindingKind, MoveReport, RecordReport};

impl Story {
    fn with_stores(mut self, sizes: [u64; 3]) -> Self {
        for (number, bytes) in (1..).zip(sizes) {
            self.report(number).stored_bytes = Some(bytes);
        }
        self
    }

    /// Lets the first member hold `copied` records of the 600 that the second has for it.
    fn copy_records(&mut self, copied: u64) {
        for report in self.reports.values_mut() {
            report.records = Some(RecordReport::default());
        }
        self.report(1).records.get_or_insert_default().copied = copied;
        self.report(2).records.get_or_insert_default().wanted = 600;
    }

    /// Lets the first member be the only busy one, with so much work left of 1,000 units.
    fn leave_work(&mut self, left: u64) {
        let layout = self.layout();
        for (id, report) in &mut self.reports {
            let is_busy = *id == NodeId(1);
            report.moves = Some(MoveReport {
                stamp: (layout.era(), layout.epoch()),
                is_done: !is_busy,
                left: if is_busy { left } else { 0 },
                total: if is_busy { 1_000 } else { 0 },
                ..MoveReport::default()
            });
        }
    }
}

/// A member that has set its rows aside keeps its chunks, so the size of its store said "99 %" from the start.
#[test]
fn a_refill_follows_the_records() {
    let mut story = Story::of(3).with_stores([9_990, 10_000, 10_000]);
    story.view.soundness = Trust::Filling;
    story.copy_records(150);
    story.report(1).records.get_or_insert_default().per_s = 15;
    story.mentions(Warning, Degraded, ": 25 % done, about 30 s left.");
    // A member of release 0.5.0 may be the first source of further records.
    story.report(3).records = None;
    story.mentions(Warning, Degraded, "from the other nodes. It serves no reads");
}

/// The figure stood at 99 % for minutes, and did not name the member that the refill was waiting for.
#[test]
fn a_refill_that_has_its_records_says_what_is_left() {
    for (mut story, wait) in [
        (Story::of(4), "."),
        (
            Story::of(4).down(4, 60),
            ", and may have to wait for the return of node-4.",
        ),
    ] {
        story.view.soundness = Trust::Filling;
        story.copy_records(600);
        let findings = story.judge().findings;
        let refill = findings.iter().find(|one| one.kind == FindingKind::Refilling).unwrap();
        let check = format!("It now checks that no record is missing{wait} It serves no reads until that is done.");
        assert!(refill.text.ends_with(&check), "{}", refill.text);
        // Programs take a missing figure for the end of the refill.
        let figure = story.judge().members[&NodeId(1)].refill;
        assert_eq!(figure.map(|figure| figure.percent), Some(99));
    }
}

/// Chunks arrived for minutes while the records were checked, and the status showed no figure for them.
#[test]
fn a_refill_that_has_its_records_follows_the_chunks_while_they_arrive() {
    let mut story = Story::of(3).with_stores([3_000, 10_000, 10_000]);
    story.view.soundness = Trust::Filling;
    story.copy_records(600);
    story.mentions(Warning, Degraded, "from the other nodes. It now checks");
    story.report(1).refill_bytes_per_s = 200;
    let figure = "from the other nodes. By size: 30 % done, about 35 s left. It now checks";
    story.mentions(Warning, Degraded, figure);
}

#[test]
fn a_refill_of_chunks_follows_the_store() {
    let mut story = Story::of(3).with_stores([10_000, 3_000, 10_000]);
    story.member(2).facts.insert(facts()).pieces.is_refilling = true;
    story.mentions(Warning, Degraded, "large objects from the other nodes: 30 % done.");
    story.report(2).stored_bytes = Some(10_000);
    story.mentions(Warning, Degraded, "large objects from the other nodes.");
}

#[test]
fn a_refill_names_its_own_full_disk() {
    let (mut of_records, mut of_chunks) = (Story::of(3), Story::of(3));
    of_records.member(2).facts.insert(facts()).trust = Trust::Filling;
    of_chunks.member(2).facts.insert(facts()).pieces.is_refilling = true;
    for mut story in [of_records, of_chunks] {
        story.report(2).is_full = true;
        let findings = story.judge().findings;
        let refill = findings.iter().find(|one| one.kind == FindingKind::Refilling).unwrap();
        assert!(refill.text.ends_with("because node-2 is full."), "{}", refill.text);
        assert!(refill.advice.text().contains("space on node-2"));
    }
}

/// Comparisons had brought 506 of 600 records, but the figure followed only the new home's scan, which had not moved.
#[test]
fn the_first_step_of_a_change_follows_the_records() {
    let mut story = Story::of(4);
    story.edit = Some(LayoutEdit::Drain(NodeId(4)));
    let percents = [(0, 1_000), (300, 1_000), (600, 1_000), (600, 500), (600, 0)].map(|(copied, left)| {
        story.copy_records(copied);
        story.leave_work(left);
        story.judge().change.percent
    });
    assert_eq!(percents, [0, 40, 80, 90, 99].map(Some));
}

#[test]
fn the_second_step_of_a_change_follows_the_records() {
    let mut story = Story::of(4);
    (story.edit, story.is_settled) = (Some(LayoutEdit::Drain(NodeId(4))), true);
    story.leave_work(0);
    story.report(4).records = Some(RecordReport {
        stray: 450,
        dropped: 150,
        ..RecordReport::default()
    });
    let sentence = story.judge().change.sentence;
    assert!(sentence.contains("hands the records over: 26 % done."), "{sentence}");
}

//! Tests of the findings about coded chunks.

use holdfast_client::types::cluster::HealthVerdict::{DataLoss, Degraded, Ok};
use holdfast_core::layout::{CodeChoice, LayoutEdit};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId};

use super::{Story, facts};
use crate::health::HealthLevel::{Alarm, Good, Warning};
use crate::health::{FindingKind, PieceReport};

const WELL: &str = "All 6 nodes up. No damage is known.";

fn coded(k: u8, m: u8) -> Story {
    let mut story = Story::of(6).bucket("photos", 3, true);
    (story.code, story.buckets[0].1.id) = (Code::new(k, m), BucketId(7));
    story
}

#[test]
fn each_home_that_is_down_takes_from_the_margin() {
    coded(4, 2).says(Good, Ok, WELL);
    let one = coded(4, 2).down(6, 60);
    one.mentions(
        Warning,
        Degraded,
        "as few as 5 of their 6 fragments: they can lose 1 more.",
    );
    let two = one.down(5, 60);
    two.mentions(
        Alarm,
        Degraded,
        "as few as 4 of their 6 fragments: the next failure makes them unreadable.",
    );
    two.down(4, 60).mentions(
        Alarm,
        Degraded,
        "100 % of the chunks with the code 4+2 may be unreadable: a read needs 4 fragments, and they have as few as 3.",
    );
}

#[test]
fn maintenance_shows_the_margin_and_fails_no_script() {
    let mut story = coded(4, 1).down(6, 60);
    story.member(6).maintenance = true;
    story.mentions(
        Warning,
        Ok,
        "4 of their 5 fragments: the next failure makes them unreadable.",
    );
}

#[test]
fn a_code_that_no_bucket_has_is_not_judged() {
    let mut story = coded(4, 2).down(6, 60);
    story.buckets[0].1.n = 4;
    assert!(!story.judge().sentence.contains("fragment"));
}

#[test]
fn a_member_that_rebuilds_its_fragments_counts_as_missing() {
    let mut story = coded(4, 2);
    story.member(2).facts.insert(facts()).pieces.is_refilling = true;
    story.mentions(Warning, Degraded, "node-2 rebuilds its large objects");
    story.mentions(Warning, Degraded, "5 of their 6 fragments");
    story.member(2).facts = Some(facts());
    story.says(Good, Ok, WELL);
}

#[test]
fn a_refill_names_what_it_waits_for() {
    let waiting = |blocker| {
        let mut story = coded(4, 2);
        story.member(2).facts.insert(facts()).pieces.is_refilling = true;
        story.report(2).refill_awaits = Some(3);
        story.report(3).refill_blocker = blocker;
        story.report(4).hints = vec![(6, 9), (5, 1)];
        story
    };
    let mut beside_full = waiting(Some(4));
    beside_full.report(5).is_full = true;
    for (story, words) in [
        (waiting(None), "needs a complete comparison with node-3."),
        (waiting(Some(4)).down(3, 60), "with node-3, and node-3 is down."),
        (
            waiting(Some(4)),
            "before node-4 has delivered the writes that it holds for node-6.",
        ),
        (waiting(Some(4)).down(4, 60), "holds for others, and node-4 is down."),
        (beside_full, "holds for node-5, and node-5 is full."),
    ] {
        let texts = Vec::from_iter(story.judge().findings.iter().map(|finding| finding.text.clone()));
        assert!(texts.iter().any(|text| text.contains(words)), "{texts:?}");
    }
}

#[test]
fn a_removal_below_the_width_leaves_slots_empty() {
    let mut story = coded(4, 2).down(6, 60);
    story.edit = Some(LayoutEdit::Remove(NodeId(6)));
    story.mentions(
        Warning,
        Degraded,
        "The code 4+2 needs 6 nodes, and only 5 serve: 1 fragment of each chunk",
    );
}

#[test]
fn no_margin_is_promised_while_the_fragments_of_a_removed_member_are_rebuilt() {
    let mut story = coded(3, 2).down(6, 60).down(5, 60);
    (story.edit, story.is_settled) = (Some(LayoutEdit::Remove(NodeId(6))), true);
    let sentence = story.judge().sentence;
    assert!(
        sentence.contains("4 of their 5 fragments: some may have fewer"),
        "{sentence}"
    );
}

#[test]
fn what_a_member_reports_has_a_finding_until_it_is_over() {
    let none = PieceReport::default();
    let strays = |stay_s| PieceReport {
        strays: 7,
        stay_s,
        ..none
    };
    for (pieces, level, verdict, words) in [
        (
            strays(599),
            Good,
            Ok,
            "at least 7 chunks wait on node-2 and node-3 until",
        ),
        (strays(600), Warning, Ok, "without progress for 10 min."),
        (
            PieceReport { missing: 2, ..none },
            Warning,
            Ok,
            "4 fragments are missing",
        ),
        (
            PieceReport { mismatch: true, ..none },
            Warning,
            Ok,
            "failed their check",
        ),
        (
            PieceReport { conflict: true, ..none },
            Alarm,
            Degraded,
            "different checksums",
        ),
        (
            PieceReport { short: true, ..none },
            Alarm,
            DataLoss,
            "too few fragments",
        ),
    ] {
        let mut story = coded(4, 2);
        for member in [2, 3] {
            story.report(member).pieces = Some(pieces);
        }
        story.mentions(level, verdict, words);
        assert!(!story.judge().sentence.contains("No write waits"));
    }
}

#[test]
fn without_codes_listed_chunks_are_writes_that_wait() {
    let mut story = Story::of(4).bucket("photos", 3, true);
    story.report(2).pieces = Some(PieceReport {
        strays: 7,
        ..PieceReport::default()
    });
    let kinds = Vec::from_iter(story.judge().findings.iter().map(|finding| finding.kind));
    assert!(kinds.contains(&FindingKind::WritesWaiting) && !kinds.contains(&FindingKind::Strays));
}

#[test]
fn a_healthy_conversion_is_no_warning() {
    let mut story = coded(4, 2);
    story.edit = Some(LayoutEdit::Code {
        bucket: Some(BucketId(7)),
        choice: CodeChoice::Off,
    });
    for member in 1..=6 {
        story.report(member).moves = Some(super::MoveReport {
            stamp: (1, 2),
            is_done: true,
            ..Default::default()
        });
    }
    story.mentions(Good, Ok, "photos");
}

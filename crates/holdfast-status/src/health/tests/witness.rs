//! Tests of the health summary, the room and the recovery of two servers and a witness.

use holdfast_client::types::advice::StepKind;
use holdfast_client::types::cluster::HealthVerdict::{Degraded, Ok};
use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::member::state::MemberState;

use super::{NOW_MS, Story};
use crate::health::HealthLevel::{Alarm, Good, Warning};
use crate::health::proposal::RecoveryStep::{AcceptSingleCopies, Add, GiveUp, Remove, Replace};
use crate::health::{FindingKind, MoveReport, PieceReport};
use crate::layout_change::protection_text;
use crate::room::estimate_room;

const GIB: u64 = 1 << 30;

/// Two servers and a witness with 80 GiB of room. `None`: all three are nodes. Otherwise each server has so many disks.
fn servers(disks: Option<u64>) -> Story {
    let witness = 2 * disks.unwrap_or(1) + 1;
    let mut story = Story::of(witness).with_photos();
    story.disks_per_host = disks;
    (1..witness).for_each(|number| story.report(number).disk_bytes = Some((0, 1 << 40)));
    story.member(witness as usize).is_witness = true;
    story.witness_using(10)
}

/// Each shape, with the name by which sentences call its second server.
fn shapes() -> [(Story, &'static str); 3] {
    [
        (servers(None), "node-2"),
        (servers(Some(1)), "node-2"),
        (servers(Some(6)), "6 disks of host b"),
    ]
}

impl Story {
    fn witness(&self) -> u64 {
        self.view.members.iter().find(|member| member.is_witness).unwrap().id.0
    }

    fn second_server(&self) -> std::ops::Range<u64> {
        self.witness() / 2 + 1..self.witness()
    }

    /// Sets how many of the witness's 100 GiB are used. It keeps the last 10 for records.
    fn witness_using(mut self, used_gib: u64) -> Self {
        self.report(self.witness()).disk_bytes = Some((used_gib * GIB, 100 * GIB));
        self
    }

    fn without_server(self) -> Self {
        (self.second_server()).fold(self, |story, number| story.down(number as usize, 60))
    }

    fn with_spare(mut self, is_witness: bool) -> Self {
        let number = self.view.members.len() as u64 + 1;
        let mut larger = Self::of(number);
        larger.member(number as usize).is_witness = is_witness;
        self.reports.insert(NodeId(number), larger.report(number).clone());
        self.view.members.extend(larger.view.members.pop());
        self.spares += 1;
        self.reporting_moves(true)
    }

    fn accepting_single_copies(mut self) -> Self {
        self.edit = Some(LayoutEdit::AcceptSingleCopies(
            self.second_server().map(NodeId).collect(),
        ));
        self.reporting_moves(true)
    }

    fn reporting_moves(mut self, is_done: bool) -> Self {
        let layout = self.layout();
        for report in self.reports.values_mut() {
            report.moves = Some(MoveReport {
                stamp: (layout.era(), layout.epoch()),
                is_done,
                ..MoveReport::default()
            });
        }
        self
    }

    fn budget(&self) -> String {
        protection_text(&self.judge().protection.unwrap())
    }

    #[track_caller]
    fn finds(&self, kind: FindingKind, text: &str) {
        let summary = self.judge();
        let found = summary.findings.iter().find(|finding| finding.kind == kind);
        assert_eq!(
            found.map(|found| found.text.as_str()),
            Some(text),
            "{}",
            summary.sentence
        );
    }

    fn offers_single_copies(&self) -> bool {
        let plan = self.judge().diagnosis.and_then(|found| found.plan);
        plan.is_some_and(|plan| plan.step == AcceptSingleCopies)
    }
}

#[test]
fn the_healthy_shape_has_one_sentence_and_no_tip() {
    for (mut story, _) in shapes() {
        // The witness's disk exceeds its capacity in the layout. For a full member, the status would advise raising that.
        story.report(story.witness()).disk_bytes = Some((0, 1 << 42));
        let summary = story.judge();
        assert!(summary.findings.is_empty(), "{}", summary.sentence);
        assert_eq!(summary.tips(&story.layout()), [""; 0]);
        assert_eq!(story.budget(), "Can lose 1 host.");
        let (second, witness) = (story.second_server(), story.witness());
        second.for_each(|number| "b".clone_into(&mut story.member(number as usize).zone));
        "w".clone_into(&mut story.member(witness as usize).zone);
        assert_eq!(story.budget(), "Can lose 1 host or 1 zone.");
    }
}

#[test]
fn the_witness_and_an_absent_server_do_not_change_the_room() {
    let room = |story: &Story| estimate_room(&story.layout(), &story.buckets, &[], &story.judge().members).unwrap();
    for (story, _) in shapes() {
        let (healthy, of_server) = (room(&story), (story.second_server().count() as u64) << 40);
        assert!((of_server / 10 * 8..of_server).contains(&healthy.bytes), "{healthy:?}");
        assert_eq!(healthy.forms_text(), "With 2 copies of each object.");
        assert_eq!(room(&story.witness_using(100).without_server()).bytes, healthy.bytes);
    }
}

#[test]
fn the_witness_says_how_long_it_can_stand_in_and_warns_in_time() {
    use FindingKind::{WitnessLow, WitnessStandsIn};
    for (used_gib, rate, kind, forecast) in [
        (10, None, WitnessStandsIn, "The rate of writes is not measured yet."),
        (
            10,
            Some(0),
            WitnessStandsIn,
            "At the present rate, that lasts more than a year.",
        ),
        (
            10,
            Some(100 << 10),
            WitnessStandsIn,
            "At the present rate of 100.0 KiB/s, that lasts about 10 days.",
        ),
        (
            10,
            Some(10 << 20),
            WitnessLow,
            "At the present rate of 10.0 MiB/s, that lasts about 2 h.",
        ),
        (
            85,
            Some(0),
            WitnessLow,
            "At the present rate, that lasts more than a year.",
        ),
    ] {
        for (story, server) in shapes() {
            let mut story = story.without_server().witness_using(used_gib);
            let (witness, room_gib) = (story.witness(), 90 - used_gib);
            story.report(witness).witness_bytes_per_s = rate;
            let text = format!(
                "The witness node-{witness} stands in for {server}, and has {room_gib}.0 GiB of room left. {forecast}"
            );
            story.finds(kind, &text);
            let found = story.diagnosis();
            assert!(
                found.risk.starts_with("All requests work.") && found.plan.is_none(),
                "{}",
                found.risk
            );
            let is_among_others = found.others.iter().any(|other| other.text == text);
            assert_eq!([is_among_others, !found.risk.ends_with(&text)], [kind == WitnessLow; 2]);
            let figures = story.judge().witness.unwrap();
            assert_eq!(figures.room_bytes, Some(room_gib * GIB));
            assert_eq!(figures.room_s, rate.and_then(|rate| (room_gib * GIB).checked_div(rate)));
        }
    }
    let mut story = servers(None).without_server();
    story.report(3).disk_bytes = None;
    story.finds(
        WitnessStandsIn,
        "The witness node-3 stands in for node-2. Its room is unknown.",
    );
}

#[test]
fn copies_and_votes_are_counted_as_the_witness_has_them() {
    let records = "New records and small objects have 2 copies instead of 3 until it is back.";
    servers(None).down(3, 60).finds(FindingKind::CopiesMissing, records);
    let both = format!("{records} Some large objects have 1 instead of 2.");
    servers(None).without_server().finds(FindingKind::CopiesMissing, &both);

    // The first server has six of the eight disks, but only one vote.
    let mut unequal = Story::of(13).with_photos();
    unequal.view.members.drain(7..12);
    (unequal.disks_per_host, unequal.member(8).is_witness) = (Some(6), true);
    unequal.says(Good, Ok, "All 8 disks on 3 hosts are up. No damage is known.");
    assert_eq!(unequal.budget(), "Can lose 1 host.");
    unequal.view.node = NodeId(7);
    let unequal = (1..=6).fold(unequal, |story, number| story.down(number, 60));
    assert_eq!(unequal.judge().level(), Warning);
    assert!(unequal.diagnosis().risk.starts_with("All requests work."));
}

#[test]
fn a_single_dead_disk_needs_no_witness() {
    let story = servers(Some(6)).down(8, 600).witness_using(95);
    story.proposes(Some(Remove), "rebuilds on the other disks");
    assert!(story.diagnosis().risk.starts_with("All requests work."));
    assert!(!servers(Some(6)).down(8, 600).judge().sentence.contains("witness"));
}

#[test]
fn a_witness_without_room_is_a_warning_while_all_are_up() {
    let mut story = servers(None).witness_using(95);
    let text = "The witness node-3 has no room to stand in for a server, and 4.0 GiB left for records.";
    story.says(Warning, Ok, &format!("{text} {}", super::WELL));
    story.proposes(None, "Enlarge the witness's disk, or replace it by a larger witness");
    story.report(3).pieces = Some(PieceReport {
        strays: 9,
        ..PieceReport::default()
    });
    story.proposes(None, "Keep everything running while it passes on its chunks");

    let mut story = story.with_spare(false);
    story.report(3).is_full = true;
    story.finds(
        FindingKind::DiskFull,
        "The witness node-3 has no room for records: it refuses new data.",
    );
    story.proposes(None, "or delete unneeded small objects");
}

#[test]
fn a_witness_on_the_host_of_a_server_is_a_warning() {
    let mut story = Story::of(4);
    (story.disks_per_host, story.member(4).is_witness) = (Some(2), true);
    story.mentions(Warning, Ok, "The witness node-4 shares host b with node-3.");
    story.proposes(None, "Start a witness on a third machine");
    assert_eq!(story.budget(), "Can lose 1 disk. It cannot lose a whole host.");
}

#[test]
fn more_members_are_not_advised_for_a_bucket_with_five_copies() {
    let story = servers(None).bucket("five", 5, true).with_spare(false);
    let text = "Beside a witness, small objects have 3 copies and large ones 2, also in five.";
    story.finds(FindingKind::FewerNodesThanCopies, text);
    story.advises(FindingKind::FewerNodesThanCopies, "--witness off");
    assert!(story.judge().diagnosis.is_none());
}

#[test]
fn a_full_witness_fails_large_writes_and_single_copies_are_offered() {
    for (story, server) in shapes() {
        let mut story = story.without_server().witness_using(90);
        let full = format!("no room left to stand in for {server}, so large writes get 503.");
        story.mentions(Alarm, Degraded, &full);
        story.proposes(
            Some(AcceptSingleCopies),
            "Otherwise give the witness more room. Otherwise run `holdfast recover`",
        );
        let found = story.diagnosis();
        assert!(
            found.problem.contains("down") && found.problem.ends_with(&full),
            "{}",
            found.problem
        );
        assert!(
            found.risk.starts_with("Large writes fail. Cannot afford"),
            "{}",
            found.risk
        );
        assert!(found.others.is_empty() && !found.is_ready);
        let plan = found.plan.unwrap();
        assert_eq!(
            plan.summary,
            format!("Accept large writes with a single copy until the return of {server}.")
        );
        assert!(plan.risks[0].contains("keep their copies") && plan.change.unwrap().remove.is_empty());
        let names = story.second_server().map(|number| format!("node-{number}"));
        assert_eq!(plan.uncovered, Vec::from_iter(names));

        (story.second_server()).for_each(|number| story.member(number as usize).maintenance = true);
        story.proposes(
            Some(AcceptSingleCopies),
            &format!("Bring back {server}. Otherwise give the witness"),
        );
    }
}

#[test]
fn single_copies_are_offered_in_no_other_state() {
    let full = || servers(None).witness_using(95);
    assert!(full().without_server().offers_single_copies());
    let with = |change: fn(&mut Story)| {
        let mut story = full().without_server();
        change(&mut story);
        story
    };
    let mut full_server = full();
    full_server.report(2).is_full = true;
    full_server.advises(FindingKind::WitnessFull, "free space on the server");
    for (state, story) in [
        ("all are up", full()),
        ("there is room", servers(None).without_server().witness_using(89)),
        ("the witness is down", full().down(3, 60)),
        ("no majority", full().without_server().down(3, 60)),
        ("already accepted", full().without_server().accepting_single_copies()),
        ("a spare", full().without_server().with_spare(false)),
        (
            "another dead disk",
            servers(Some(6)).witness_using(95).without_server().down(2, 60),
        ),
        ("the server is full", full_server),
        ("a link is cut", with(|story| story.member(2).state = MemberState::Up)),
        ("an old release", with(|story| story.member(2).is_too_old = true)),
        ("no room for records", with(|story| story.report(3).is_full = true)),
    ] {
        assert!(!story.offers_single_copies(), "{state}");
    }
}

#[test]
fn single_copies_are_counted_until_the_server_has_them() {
    let kind = FindingKind::SecondCopyMissing;
    for (story, server) in shapes() {
        let mut story = story.without_server().witness_using(95).accepting_single_copies();
        let accepted = format!("Single copies were accepted until the return of {server}");
        story.finds(kind, &format!("{accepted}: no chunk is known to have only one copy."));
        story.report(1).single_copies = Some(1_200);
        story.finds(kind, &format!("{accepted}: 1,200 chunks have only one copy."));
        let (summary, risk) = (story.judge(), story.diagnosis().risk);
        assert!(
            summary.level() == Warning && risk.starts_with("All requests work. Cannot afford"),
            "{risk}"
        );
        assert_eq!(summary.witness.unwrap().single_copies, 1_200);
        assert_eq!(summary.protection.unwrap().healthy_hosts, 1);

        for member in &mut story.view.members {
            (member.up, member.state) = (true, MemberState::Up);
        }
        story.has_returned = true;
        let mut story = story.witness_using(10).reporting_moves(false);
        let found = story.diagnosis();
        assert_eq!(
            found.problem,
            "The second copies are being made: 1,200 chunks have only one so far."
        );
        assert!(found.plan.is_none() && story.budget().ends_with("That rises when all data have moved."));
        story.report(1).single_copies = None;
        story.mentions(Warning, Ok, "checks the copies");
        let text = format!(
            "{} {} {}",
            story.judge().sentence,
            story.diagnosis().risk,
            story.budget()
        );
        assert!(
            ["lost", "remov", "only"].iter().all(|word| !text.contains(word)),
            "{text}"
        );

        story.report(1).single_copies = Some(1);
        let story = story.without_server();
        story.finds(kind, "1 chunk has only one copy.");
        for text in [story.diagnosis().risk, story.budget()] {
            assert!(
                text.contains("Records, deletions and small objects are safe."),
                "{text}"
            );
        }
        let mut story = story;
        let away = story.view.members.iter().filter(|member| !member.up);
        story.view.returned = away.map(|member| member.id).collect();
        let text = format!("{} {}", story.diagnosis().risk, story.budget());
        assert!(!text.contains("at risk") && !text.contains("exist only"), "{text}");
        let witness = story.witness() as usize;
        let risk = story.down(witness, 60).diagnosis().risk;
        assert!(
            risk.contains("Some writes may exist only on what is missing."),
            "{risk}"
        );
    }
}

/// A spare disk of the first server was proposed as the second server's successor. That put both copies on one machine.
#[test]
fn a_spare_disk_of_the_other_server_replaces_no_server() {
    let mut story = servers(Some(1)).with_spare(false).down(2, 600);
    story.proposes(Some(Replace), "run `holdfast recover`");
    story.host_of_spares = Some("a");
    story.proposes(None, "let a new machine join");
    let ways = story.diagnosis().advice.ways;
    let kinds = Vec::from_iter(
        ways.iter()
            .map(|way| Vec::from_iter(way.steps.iter().map(|step| step.kind.clone()))),
    );
    assert_eq!(
        kinds,
        [vec![StepKind::BringBack], vec![StepKind::AddMachine, StepKind::Recover]]
    );
}

#[test]
fn what_is_dead_for_good_is_replaced_by_its_like_and_never_just_removed() {
    for (mut story, _) in shapes() {
        // Low space makes other clusters propose a removal without new hardware.
        story.report(1).disk_bytes = Some((95 * GIB, 100 * GIB));
        story
            .without_server()
            .proposes(None, "let a new machine join (`holdfast cluster token`), and run");
    }
    for (story, _) in shapes() {
        let witness = story.witness() as usize;
        let story = story.down(witness, 600);
        story.proposes(None, "let a new machine with --witness join");
        story.advises(FindingKind::NodeDown, "if a spare witness has joined");
    }
    let spare = |dead, is_witness| servers(None).down(dead, 600).with_spare(is_witness);
    spare(2, false).proposes(Some(Replace), "holdfast recover");
    spare(3, true).proposes(Some(Replace), "holdfast recover");
    spare(2, true).proposes(None, "let a new machine join");
    let mut story = spare(3, false);
    story.proposes(None, "with --witness");
    (3..=4).for_each(|number| "192.0.2.3:9002".clone_into(&mut story.member(number).address));
    let risks = story.diagnosis().plan.unwrap().risks;
    assert!(risks.last().unwrap().starts_with("node-4 is no witness"), "{risks:?}");

    let mut damaged = servers(None).without_server();
    damaged.report(1).has_unreadable_chunks = true;
    damaged.proposes(
        None,
        "let a new machine join (`holdfast cluster token`), and run `holdfast recover --give-up`",
    );
}

#[test]
fn one_server_can_go_on_alone_but_the_witness_cannot() {
    for (story, _) in shapes() {
        let witness = story.witness() as usize;
        let story = story.without_server().down(witness, 60);
        story.mentions(Alarm, Degraded, "Only 1 of 3 voting");
        story.proposes(Some(GiveUp), "holdfast recover --give-up");
    }
    for (mut story, _) in shapes() {
        story.view.node = NodeId(story.witness());
        let story = (1..story.witness()).fold(story, |story, number| story.down(number as usize, 60));
        story.proposes(None, "cannot go on without a server");
    }
}

#[test]
fn a_spare_witness_is_added_only_beside_two_members() {
    let added = |story: Story| story.judge().diagnosis.and_then(|found| found.plan);
    assert!(added(Story::of(1).with_photos().with_spare(true)).is_none());
    let plan = added(Story::of(1).with_photos().with_spare(false).with_spare(true)).unwrap();
    assert_eq!((plan.step, plan.change.unwrap().add.len()), (Add, 2));
    (Story::of(1).with_photos().with_spare(false).with_spare(true))
        .proposes(Some(Add), "`holdfast cluster add node-2 node-3`");
    let story = servers(Some(1)).with_spare(true);
    assert_eq!(story.judge().tips(&story.layout()), [""; 0]);
}

#[test]
fn no_finding_speaks_of_fragments() {
    let mut story = servers(None);
    story.report(3).pieces = Some(PieceReport {
        strays: 40,
        stay_s: 7_200,
        ..PieceReport::default()
    });
    let text = "Extra copies of at least 40 chunks wait on node-3 until their homes have them";
    story.finds(FindingKind::Strays, &format!("{text}."));
    story.advises(FindingKind::Strays, "once both servers have theirs");
    (1..=3).for_each(|number| story.member(number).since_ms = NOW_MS - 1_200_000);
    story.finds(
        FindingKind::StraysStay,
        &format!("{text}, without progress for 20 min."),
    );
    assert_eq!(story.judge().headline, "Some chunks are not in place. All 3 nodes up.");
    let mut story = story.without_server();
    story.report(1).pieces = Some(PieceReport {
        missing: 2,
        short: true,
        ..PieceReport::default()
    });
    let sentence = story.judge().sentence;
    assert!(
        !sentence.contains("fragment") && !sentence.contains("Extra copies"),
        "{sentence}"
    );
    assert!(sentence.contains("2 copies of chunks are missing") && sentence.contains("a chunk that no disk has"));
}

#[test]
fn the_refill_of_a_witness_is_not_measured_against_the_servers() {
    let mut story = servers(None);
    for (number, bytes) in [(1, 4_000), (2, 10_000), (3, 100)] {
        story.report(number).stored_bytes = Some(bytes);
    }
    story.view.soundness = Trust::Filling;
    story.mentions(Warning, Degraded, ": 40 % done");
    story.view.node = NodeId(3);
    story.mentions(Warning, Degraded, "from the other nodes. It serves no reads");
}

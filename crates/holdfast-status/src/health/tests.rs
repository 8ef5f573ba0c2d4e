//! Tests of the health summary in each state of a cluster.

mod advice;
mod budget;
mod disks;
mod drives;
mod golden;
mod held_space;
mod links;
mod pieces;
mod progress;
mod recovery;
mod witness;

use std::collections::BTreeMap;

use holdfast_client::types::cluster::HealthVerdict::{self, DataLoss, Degraded, Ok};
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, Member, QuorumsInUse};
use holdfast_core::registry::system_settings;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::garbage::GarbageStats;
use holdfast_core::types::ids::{ActorId, BucketId, NodeId, Tick};
use holdfast_core::types::invariant::{DeletionCheck, RefusedDeletions};
use holdfast_core::types::member::facts::{Hinted, NodeFacts, Trust};
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::repair::RepairReport;
use holdfast_objects::features::backup::history::BackupHistory;
use holdfast_objects::server::CertificateValidity;
use holdfast_objects::server::conditions::MemberConditions;
use holdfast_objects::server::{ClusterView, MemberStatus};

use super::HealthLevel::{self, Alarm, Good, Warning};
use super::{ClusterHealth, FindingKind, HealthSummary, MemberReport, MoveReport, ReportedDisk, raise_garbage_backlog};

const NOW_S: u64 = 1_800_000_000;
const NOW_MS: u64 = NOW_S * 1_000;
const DAY_S: u64 = 86_400;
const WELL: &str = "All 3 nodes up. No damage is known.";

fn facts() -> NodeFacts {
    NodeFacts {
        actor: ActorId(1),
        boot: 1,
        epoch: 1,
        format_level: 1,
        disk_used_bytes: 0,
        disk_total_bytes: 0,
        hinted: Hinted::Only(Vec::new()),
        run: 1,
        tick_bound: Tick(0),
        trust: Trust::Sound,
        is_ending: false,
        pieces: Default::default(),
    }
}

/// A cluster as node-1 sees it.
struct Story {
    view: ClusterView,
    buckets: Vec<(&'static str, BucketSettings)>,
    reports: BTreeMap<NodeId, MemberReport>,
    repair: RepairReport,
    backups: BackupHistory,
    edit: Option<LayoutEdit>,
    /// Whether the layout is past the joint phase of `edit`: records are on their new homes, and chunks are not yet.
    is_settled: bool,
    /// `None`: the members are nodes, each on its own host.
    disks_per_host: Option<u64>,
    /// How many of the members, counted from the last, are spares.
    spares: usize,
    /// The host of all spares, in place of the one that follows from their numbers.
    host_of_spares: Option<&'static str>,
    idle: Vec<ReportedDisk>,
    /// The default erasure code with which the test cluster was founded.
    code: Option<Code>,
    has_raised_default: bool,
    /// Whether the layout has recorded the return of the members that `edit` has uncovered.
    has_returned: bool,
}

impl Story {
    fn of(nodes: u64) -> Self {
        let member = |number| MemberStatus {
            name: format!("node-{number}"),
            since_ms: NOW_MS,
            ..MemberStatus::at(NodeId(number), String::new(), true)
        };
        let report = MemberReport {
            version: "1.0.0".to_owned(),
            ..MemberReport::default()
        };
        Self {
            view: ClusterView::without_disk(NodeId(1), String::new(), 64, (1..=nodes).map(member).collect()),
            buckets: Vec::new(),
            reports: (1..=nodes).map(|number| (NodeId(number), report.clone())).collect(),
            repair: RepairReport::default(),
            backups: BackupHistory::default(),
            edit: None,
            is_settled: false,
            disks_per_host: None,
            spares: 0,
            host_of_spares: None,
            idle: Vec::new(),
            code: None,
            has_raised_default: false,
            has_returned: false,
        }
    }

    fn member(&mut self, number: usize) -> &mut MemberStatus {
        &mut self.view.members[number - 1]
    }

    fn report(&mut self, number: u64) -> &mut MemberReport {
        self.reports.get_mut(&NodeId(number)).unwrap()
    }

    fn down(mut self, number: usize, for_s: u64) -> Self {
        let member = self.member(number);
        (member.up, member.state, member.since_ms) = (false, MemberState::Down, NOW_MS - for_s * 1_000);
        self
    }

    fn bucket(mut self, name: &'static str, n: u8, sloppy: bool) -> Self {
        let (r, w) = (n / 2 + 1, n / 2 + 1);
        self.buckets.push((
            name,
            BucketSettings {
                n,
                r,
                w,
                sloppy,
                ..system_settings(1)
            },
        ));
        self
    }

    fn layout(&self) -> Layout {
        let members = self.view.members.iter().map(|member| Member {
            id: member.id,
            name: member.name.clone(),
            zone: format!("z{}", member.zone),
            host: (self.disks_per_host).map_or_else(|| member.name.clone(), |each| disks::host_of(member.id.0, each)),
            capacity_bytes: 1 << 40,
            is_witness: member.is_witness,
        });
        let mut members = Vec::from_iter(members);
        let mut spares = members.split_off(members.len() - self.spares);
        if let Some(host) = self.host_of_spares {
            spares.iter_mut().for_each(|spare| host.clone_into(&mut spare.host));
        }
        let mut layout = match self.disks_per_host {
            Some(_) => Layout::of_disks(members, 6),
            None => Layout::new(members, 6),
        };
        if let Some(code) = self.code {
            layout = layout.with_default_code(code).unwrap();
        }
        if self.has_raised_default {
            layout = layout.with_raised_default();
        }
        let joins = spares
            .into_iter()
            .map(|spare| LayoutEdit::Join(spare, "a:1".to_owned()));
        for edit in joins.chain(self.edit.clone()) {
            let change = LayoutChange {
                edits: vec![edit],
                ..LayoutChange::default()
            };
            layout = layout.changed(&change, &QuorumsInUse::new()).unwrap();
        }
        if self.has_returned {
            layout = layout.after_return(|_| true).unwrap();
        }
        if self.is_settled { layout.settled() } else { layout }
    }

    fn judge(&self) -> HealthSummary {
        ClusterHealth {
            view: &self.view,
            layout: &self.layout(),
            buckets: &self.buckets,
            reports: &self.reports,
            idle: &self.idle,
            repair: &self.repair,
            backups: &self.backups,
            now_ms: NOW_MS,
            protection: Default::default(),
            links: Default::default(),
        }
        .judge()
    }

    #[track_caller]
    fn says(&self, level: HealthLevel, verdict: HealthVerdict, sentence: &str) {
        let summary = self.judge();
        assert_eq!(
            (summary.level(), summary.verdict(), summary.sentence.as_str()),
            (level, verdict, sentence)
        );
    }

    #[track_caller]
    fn mentions(&self, level: HealthLevel, verdict: HealthVerdict, part: &str) {
        let summary = self.judge();
        assert!(summary.sentence.contains(part), "{}", summary.sentence);
        assert_eq!((summary.level(), summary.verdict()), (level, verdict));
    }
}

/// A node on ramfs kept no reserve, and its status was green.
#[test]
fn a_file_system_without_a_size_is_named() {
    let mut story = Story::of(3);
    for number in 1..=3 {
        let report = story.report(number);
        (report.file_system, report.disk_bytes) = (Some(number as u32), Some((0, 1 << 40)));
        report.metadata = Some((0, 1 << 30, false));
    }
    story.says(Good, Ok, WELL);
    story.report(2).disk_bytes = None;
    story.report(3).metadata = Some((0, 0, false));
    story.mentions(
        Warning,
        Ok,
        "reports no size on node-2 and node-3, so no reserve is kept",
    );
    let found = story.judge().diagnosis.unwrap();
    assert!(found.kind == FindingKind::DiskSizeUnknown && found.action().contains("ext4"));
}

#[test]
fn members_of_a_refused_release_are_to_be_upgraded_and_not_removed() {
    for (nodes, refused, problem) in [
        (4, &[4][..], "node-4 runs a release that is too old to connect."),
        (
            3,
            &[2, 3],
            "node-2 and node-3 run a release that is too old to connect.",
        ),
    ] {
        let mut story = Story::of(nodes).bucket("photos", 3, true);
        for number in refused {
            story = story.down(*number, 600);
            story.member(*number).is_too_old = true;
        }
        let found = story.judge().diagnosis.unwrap();
        assert_eq!(found.problem, problem);
        assert!(found.action().contains("install this release"), "{}", found.action());
        assert!(found.plan.is_none() && found.others.is_empty());
        assert!(!found.risk.contains("refuse"), "{}", found.risk);

        story.member(refused[0]).state = MemberState::Up;
        let found = story.judge().diagnosis.unwrap();
        assert_eq!(found.problem, problem);
        assert!(
            found.risk.starts_with("Upgraded nodes refuse all reads and writes."),
            "{}",
            found.risk
        );
    }
}

#[test]
fn copies_on_a_removed_member_are_missing() {
    let mut story = Story::of(4).down(4, 60);
    story.edit = Some(LayoutEdit::Remove(NodeId(4)));
    story.mentions(
        Warning,
        Ok,
        "copies the records. Some objects have 2 copies instead of 3.",
    );
}

#[test]
fn a_change_of_copies_names_its_bucket_and_is_judged_by_both_numbers() {
    let mut story = Story::of(5).bucket("photos", 3, false).down(5, 60);
    let bucket = BucketId(7);
    story.buckets[0].1.id = bucket;
    story.edit = Some(LayoutEdit::Copies { bucket, from: 3, to: 5 });
    story.mentions(Warning, Degraded, "waits for node-5");
    story.mentions(Warning, Degraded, "Bucket photos goes from 3 to 5 copies.");
    story.edit = Some(LayoutEdit::Copies { bucket, from: 3, to: 2 });
    story.mentions(Alarm, Degraded, "Bucket photos: Some writes fail");
}

#[test]
fn a_change_lasts_until_all_have_reported_its_end() {
    let mut story = Story::of(3);
    story.edit = Some(LayoutEdit::Tune(Default::default()));
    let report = |epoch, is_done| {
        Some(MoveReport {
            stamp: (1, epoch),
            is_done,
            idle_s: 1_800,
            ..MoveReport::default()
        })
    };
    (1..=3).for_each(|number| story.report(number).moves = report(2, true));
    story.says(Good, Ok, WELL);
    story.report(3).moves = report(1, true);
    story.mentions(Warning, Ok, "Waiting for node-3");
    story.report(3).moves = report(2, false);
    story.mentions(Warning, Degraded, "no progress for 30 min");
}

#[test]
fn all_is_well() {
    Story::of(3).says(Good, Ok, WELL);
    Story::of(1).says(Good, Ok, "The one node is up. No damage is known.");
}

/// In a cluster of three no node stands in, so no hints reveal the missing copy. The summary must still
/// report it.
#[test]
fn a_node_that_is_down_costs_a_copy() {
    Story::of(3).down(3, 14).says(
        Warning,
        Degraded,
        "node-3 has been down for 14 s. New objects have 2 copies instead of 3 until it is back.",
    );
}

/// One full disk must be reported, because the next failure stops all writes.
#[test]
fn a_full_disk_costs_a_copy() {
    let mut story = Story::of(3);
    story.report(2).disk_bytes = Some((95 << 30, 100 << 30));
    story.says(
        Warning,
        Ok,
        &format!("Less than 10 % of the disk is free on node-2. {WELL}"),
    );
    story.report(2).is_full = true;
    story.says(
        Warning,
        Degraded,
        "The disk of node-2 is full: it refuses new data. New objects have 2 copies instead of 3. All 3 nodes up.",
    );
    story.report(2).dead_bytes = Some(3 << 30);
    story.mentions(Warning, Degraded, "Deleted small objects still take about 3.0 GiB");
    story
        .down(3, 5)
        .mentions(Alarm, Degraded, "Writes fail: they need 2 copies, and 1 can be stored.");
}

#[test]
fn a_member_without_a_report_is_judged_by_gossip() {
    let mut story = Story::of(3);
    story.reports.remove(&NodeId(2));
    story.says(Good, Ok, WELL);
    story.member(2).since_ms -= 60_000;
    story.mentions(Warning, Ok, "one that does not report its number on node-2.");
    story.member(2).facts = Some(NodeFacts {
        disk_used_bytes: 999 << 30,
        disk_total_bytes: 1_000 << 30,
        ..facts()
    });
    story.mentions(Warning, Degraded, "The disk of node-2 is full");
}

#[test]
fn waiting_writes_are_counted_where_they_wait() {
    let mut story = Story::of(5);
    story.report(4).hints = vec![(2, 800)];
    story.report(5).hints = vec![(2, 1_012)];
    story.says(
        Warning,
        Ok,
        "1,812 writes are being delivered to node-2. All 5 nodes up.",
    );
    let mut story = story.down(2, 240);
    story.says(
        Warning,
        Degraded,
        "node-2 has been down for 4 min. Some objects have 2 copies instead of 3 until it is back. 1,812 writes wait for \
         node-2 on node-4 and node-5.",
    );
    story.reports.remove(&NodeId(5));
    story.member(5).facts = Some(NodeFacts {
        hinted: Hinted::Many,
        ..facts()
    });
    story.mentions(Warning, Degraded, "At least 800 writes wait for node-2 on node-4.");
}

#[test]
fn too_few_copies_for_a_read_are_an_alarm() {
    let story = Story::of(4).down(2, 60).down(3, 120);
    story.mentions(
        Alarm,
        Degraded,
        "% of the objects may be unreadable: a read needs 2 copies, and they have as few as 1.",
    );
    story.mentions(
        Alarm,
        Degraded,
        "node-2 has been down for 60 s, node-3 has been down for 2 min.",
    );
    story.mentions(Alarm, Degraded, "Only 2 of 4 nodes can be reached");
}

/// A bucket with five copies on three nodes can stop when one node fails, and the summary must say so.
#[test]
fn each_bucket_is_judged_by_its_own_settings() {
    let story = Story::of(3).bucket("five", 5, true).bucket("usual", 3, true);
    story.says(
        Good,
        Ok,
        "Bucket five: Requests fail unless all 3 nodes are up. There are too few nodes for five: objects have 3 \
         copies instead of 5. All 3 nodes up.",
    );
    story.down(3, 5).mentions(
        Alarm,
        Degraded,
        "Bucket five: Writes fail: they need 3 copies, and 2 can be stored.",
    );
    Story::of(2).says(Good, Ok, "Requests fail unless all 2 nodes are up. All 2 nodes up.");
    Story::of(3).bucket("one", 1, true).down(3, 5).mentions(
        Alarm,
        Degraded,
        "a read needs 1 copy, and they have as few as 0.",
    );
    Story::of(5)
        .bucket("strict", 2, false)
        .down(3, 5)
        .mentions(Alarm, Degraded, "Bucket strict: Some writes fail");
}

#[test]
fn hidden_buckets_are_named_by_what_they_hold() {
    let story = || Story::of(5).bucket("_beside", 2, false).down(3, 5);
    story().mentions(Alarm, Degraded, "Tags and ACLs: Some writes fail");
    let both = story().bucket("strict", 2, false);
    both.mentions(Alarm, Degraded, "Bucket strict, tags and ACLs: Some writes fail");
    let small = Story::of(2).bucket("_events", 3, true).bucket("photos", 3, true);
    small.mentions(Good, Ok, "too few nodes for photos, queued events:");
}

/// A node that was just killed must not be reported as down since its last start.
#[test]
fn a_member_lost_just_now_has_no_downtime_yet() {
    let mut story = Story::of(5).down(2, 3_600);
    story.member(2).state = MemberState::Up;
    story.mentions(Warning, Degraded, "node-2 was lost just now.");
    story.member(2).state = MemberState::Stopped;
    story.mentions(Warning, Degraded, "node-2 was stopped 60 min ago.");
    Story::of(5)
        .down(2, 0)
        .mentions(Warning, Degraded, "node-2 was lost just now.");
}

#[test]
fn maintenance_is_no_failure_but_costs_a_copy() {
    let mut story = Story::of(3).down(3, 7_200);
    story.member(3).maintenance = true;
    story.says(
        Warning,
        Ok,
        "node-3 is down for maintenance. New objects have 2 copies instead of 3 until it is back.",
    );
}

#[test]
fn only_the_wrong_clock_is_named() {
    let mut story = Story::of(3);
    story.member(2).clock_ahead_ms = Some(45_000);
    story.member(3).clock_ahead_ms = Some(9_000);
    story.says(Warning, Degraded, "The clock of node-2 is 45 s ahead. All 3 nodes up.");
    story.member(3).clock_ahead_ms = Some(45_000);
    story.view.clock_off_ms = Some(-45_000);
    story.says(Warning, Degraded, "The clock of node-1 is 45 s behind. All 3 nodes up.");
}

#[test]
fn a_certificate_is_reported_before_it_expires() {
    let with = |life_days: u64, not_after_s: u64| {
        let mut story = Story::of(3);
        story.report(2).certificate = Some(CertificateValidity {
            not_before_s: not_after_s - life_days * DAY_S,
            not_after_s,
        });
        story
    };
    with(90, NOW_S + 15 * DAY_S).says(Good, Ok, WELL);
    with(6, NOW_S + 3 * DAY_S).says(Good, Ok, WELL);
    with(90, NOW_S + 3 * DAY_S).mentions(Warning, Ok, "certificate of node-2 expires in 3 days.");
    with(90, NOW_S - 600).mentions(Alarm, Degraded, "certificate of node-2 expired 10 min ago");
}

#[test]
fn versions_unsafe_settings_and_repairs_fail_no_script() {
    let mut story = Story::of(3);
    story.report(3).version = "1.1.0".to_owned();
    story.report(2).unsafe_no_sync = true;
    story.repair.is_running = true;
    story.mentions(
        Warning,
        Ok,
        "Versions differ: 1.0.0 on node-1 and node-2; 1.1.0 on node-3.",
    );
    story.mentions(Warning, Ok, "UNSAFE: writes on node-2 are acknowledged before");
    story.mentions(Warning, Ok, "Repair is running: 0 % done.");
}

#[test]
fn a_loss_on_any_node_comes_first() {
    let mut story = Story::of(5).down(2, 60);
    story.report(4).unhealed = 3;
    story.mentions(
        Alarm,
        DataLoss,
        "the last repair on node-4 lists them. node-2 has been down",
    );
    story.report(3).copies_lost = 2;
    assert!(
        story
            .judge()
            .sentence
            .starts_with("2 objects on node-3 had several damaged copies")
    );
}

#[test]
fn a_refill_has_progress_and_time_left() {
    let mut story = Story::of(3);
    story.view.soundness = Trust::Filling;
    story.mentions(Warning, Degraded, "from the other nodes. It serves no reads");
    for (number, bytes) in [(1, 4_000), (2, 9_000), (3, 11_000)] {
        story.report(number).stored_bytes = Some(bytes);
    }
    story.report(1).refill_bytes_per_s = 10;
    story.mentions(Warning, Degraded, ": 40 % done, about 10 min left.");
    story.mentions(Warning, Degraded, "Some objects have 2 copies instead of 3.");
    story.report(1).stored_bytes = Some(12_000);
    story.mentions(Warning, Degraded, "from the other nodes. It serves no reads");
}

/// In a cluster of three no hints count what a node has missed, so its return alone must not clear the
/// warning.
#[test]
fn a_node_that_has_returned_is_named_until_it_has_caught_up() {
    let mut story = Story::of(3);
    story.report(1).not_caught_up = vec![3];
    story.report(2).not_caught_up = vec![3];
    story.says(
        Warning,
        Ok,
        "node-3 is still catching up with the other nodes: some objects may lack a copy. All 3 nodes up.",
    );
    story.report(1).not_caught_up.clear();
    story.mentions(Warning, Ok, "node-2 and node-3 are still catching up with each other");
    assert!(!story.down(3, 5).judge().sentence.contains("catching up"));
}

#[test]
fn a_disk_whose_reads_hang_is_a_finding_although_its_node_is_up() {
    let (mut story, conditions) = (Story::of(3), MemberConditions::default());
    let report = |story: &mut Story, waited_s| {
        super::raise_stalled_disk(&conditions, std::time::Duration::from_secs(waited_s));
        story.report(2).conditions = conditions.all();
    };
    report(&mut story, 4);
    story.says(Good, Ok, WELL);
    report(&mut story, 12);
    story.says(
        Warning,
        Degraded,
        "Disk operations hang on node-2: the oldest has waited for 12 s. Requests use the other copies, and fail if too \
         few of those answer. All 3 nodes up.",
    );
    report(&mut story, 0);
    story.says(Good, Ok, WELL);
}

#[test]
fn a_condition_of_one_member_is_a_finding_until_it_is_cleared() {
    let (mut story, conditions) = (Story::of(3), MemberConditions::default());
    assert!(conditions.raise(FindingKind::EventsWaiting.name(), 1, "mail"));
    assert!(!conditions.raise(FindingKind::EventsWaiting.name(), 1_200, "mail"));
    story.report(3).conditions = conditions.all();
    story.says(Warning, Ok, "1,200 events wait for a webhook: mail. All 3 nodes up.");
    assert!(conditions.clear(FindingKind::EventsWaiting.name()));
    story.report(3).conditions = conditions.all();
    story.says(Good, Ok, WELL);
}

#[test]
fn a_stalled_import_is_named_with_its_cause() {
    let (mut story, conditions) = (Story::of(3), MemberConditions::default());
    conditions.raise(FindingKind::ImportStalled.name(), 1, "photos: old does not answer.");
    story.report(2).conditions = conditions.all();
    let stalled = "1 import makes no progress: photos: old does not answer. All 3 nodes up.";
    story.says(Warning, Ok, stalled);
}

#[test]
fn overdue_garbage_is_a_finding_until_it_is_collected() {
    let (mut story, conditions) = (Story::of(3), MemberConditions::default());
    let report = |story: &mut Story, number, overdue_bodies| {
        let garbage = GarbageStats {
            bodies: 9_000_000,
            overdue_bodies,
            ..GarbageStats::default()
        };
        raise_garbage_backlog(&conditions, garbage);
        story.report(number).conditions = conditions.all();
    };
    report(&mut story, 2, 5_000);
    report(&mut story, 3, 70_000);
    let behind = "Garbage collection is behind on node-2 and node-3: the cleanup after up to 70,000 deletions and \
                  overwrites is overdue.";
    story.says(Warning, Ok, &format!("{behind} {WELL}"));
    report(&mut story, 2, 0);
    report(&mut story, 3, 12);
    story.says(Good, Ok, WELL);
    let few_but_large = GarbageStats {
        overdue_bodies: 12,
        overdue_bytes: 12 << 30,
        ..GarbageStats::default()
    };
    raise_garbage_backlog(&conditions, few_but_large);
    story.report(3).conditions = conditions.all();
    let large =
        "node-3: the cleanup after up to 12 deletions and overwrites is overdue, and would free up to 12.0 GiB.";
    story.mentions(Warning, Ok, large);
}

#[test]
fn a_refused_deletion_names_its_node_and_rule() {
    let (mut story, conditions) = (Story::of(3), MemberConditions::default());
    let last = Some(DeletionCheck::Hint);
    super::raise_refused_deletions(&conditions, RefusedDeletions { count: 2, last });
    story.report(2).conditions = conditions.all();
    let text = "2 deletions failed a safety check on node-2, so the data were kept (rule H3";
    story.mentions(Warning, Degraded, text);
}

#[test]
fn reports_of_other_releases_are_read() {
    let mut story = Story::of(3);
    let read = |json| serde_json::from_str::<MemberReport>(json).unwrap();
    *story.report(2) = read(r#"{"version":"1.0.0"}"#);
    *story.report(3) = read(r#"{"version":"1.0.0","later":1,"conditions":{"later":{"count":1,"later":2}}}"#);
    story.says(Good, Ok, WELL);
}

/// A node that is killed during a change causes many findings, which must not lengthen the headline.
#[test]
fn the_headline_stays_short_however_much_is_wrong() {
    assert_eq!(Story::of(3).judge().headline, WELL);
    let mut story = Story::of(5).bucket("photos", 3, false).down(5, 60);
    let bucket = BucketId(7);
    story.buckets[0].1.id = bucket;
    story.edit = Some(LayoutEdit::Copies { bucket, from: 3, to: 5 });
    assert!(story.judge().findings.len() > 3);
    assert_eq!(story.judge().headline, "1 of 5 nodes is down.");
    story.report(2).copies_lost = 1;
    assert_eq!(story.judge().headline, "Data may be lost. 1 of 5 nodes is down.");
}

/// With all nodes up and all disks full, the advice must not be to start the nodes that are down.
#[test]
fn the_advice_on_failing_requests_fits_their_cause() {
    let mut full = Story::of(3);
    (1..=3).for_each(|number| full.report(number).is_full = true);
    let down = Story::of(3).down(2, 5).down(3, 5);
    for (story, named, omitted) in [(full, "cluster free-space", "start"), (down, "start", "disks")] {
        let advice = story.judge().findings.remove(0).advice.text();
        assert!(advice.contains(named) && !advice.contains(omitted), "{advice}");
    }
}

#[test]
fn a_bucket_with_more_copies_than_nodes_shows_and_fails_no_script() {
    assert!(Story::of(1).bucket("scratch", 1, true).judge().findings.is_empty());
    Story::of(2)
        .bucket("photos", 3, true)
        .mentions(Good, Ok, "for photos: objects have 2 copies instead of 3.");
}

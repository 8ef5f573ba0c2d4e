//! Cut links, twins and moved disks.

use holdfast_client::types::advice::StepKind;
use holdfast_core::layout::CodeFacts;
use holdfast_node::runtime::LinkState::{self, JustDown, JustUp, OnlyInbound, OnlyOutbound, Silent, WithoutGossip};

use super::*;
use crate::health::{HealthDiagnosis, LinkReport, short_hash};
use crate::layout_change::stop_warning;

impl Story {
    /// Lets each member that node-1 reaches report these links, and all its others as up.
    fn with_links(mut self, links: &[(u64, u64, LinkState)]) -> Self {
        for (_, to, _) in links.iter().filter(|(from, _, state)| *from == 1 && !state.is_up()) {
            self.member(*to as usize).up = false;
        }
        let layout = self.layout();
        for member in &mut self.view.members {
            member.address = format!("192.0.2.{}:9002", member.id.0);
            let own = links.iter().filter(|(from, ..)| *from == member.id.0);
            let own = own.map(|(_, to, state)| (NodeId(*to), *state)).collect();
            self.reports.get_mut(&member.id).unwrap().links = member.up.then(|| LinkReport::new(&layout, &own));
        }
        self
    }

    fn on_hosts(mut self, hosts: &[&str]) -> Self {
        for (number, host) in (1..).zip(hosts) {
            self.report(number).host = Some(short_hash(host.as_bytes()));
        }
        self
    }

    fn found(&self) -> HealthDiagnosis {
        self.judge().diagnosis.unwrap()
    }

    fn warning_of_stop(&self, numbers: &[u64]) -> Option<String> {
        let stopping = Vec::from_iter(numbers.iter().copied().map(NodeId));
        stop_warning(&self.layout(), &CodeFacts::default(), &self.judge().losses, &stopping)
    }
}

fn hosts_of_two_disks() -> Story {
    Story {
        disks_per_host: Some(2),
        ..Story::of(6)
    }
}

fn kinds(found: &HealthDiagnosis) -> Vec<StepKind> {
    found.advice.steps().map(|step| step.kind.clone()).collect()
}

/// A refill was stuck because it could not reach its second source, and a third node advised giving up.
#[test]
fn a_refill_behind_a_cut_is_not_given_up() {
    let mut story = Story::of(3).with_photos();
    story.member(2).facts.insert(facts()).trust = Trust::Filling;
    story.report(2).is_refill_stuck = true;
    assert!(kinds(&story.found()).contains(&StepKind::GiveUp));
    let found = story.with_links(&[(2, 3, Silent), (3, 2, Silent)]).found();
    assert_eq!(
        (kinds(&found), found.plan.is_some()),
        (vec![StepKind::CheckNetwork], false)
    );
}

/// The witness said "Can lose 1 host" beside a cut, and stopping it failed every request.
#[test]
fn a_third_node_names_the_cut_and_promises_no_loss() {
    let story = Story::of(3).with_links(&[(2, 3, Silent), (3, 2, Silent)]);
    let found = story.found();
    assert_eq!(
        found.problem,
        "The link from node-2 to node-3 is cut, although both sides run."
    );
    assert_eq!(found.risk, "All requests work. Cannot afford to lose a node.");
    assert_eq!(story.judge().verdict(), Degraded);
    assert_eq!(
        story.warning_of_stop(&[1]).unwrap(),
        "Without node-1, some requests may fail. A link is cut between node-2 and node-3."
    );
    assert_eq!(story.warning_of_stop(&[2]), None, "the others reach each other");
}

/// Each server called the other lost, and advised a new machine, although the witness reached both.
#[test]
fn a_member_that_another_reaches_is_never_replaced() {
    for (state, problem) in [
        (
            Silent,
            "node-2 runs at 192.0.2.2:9002, but cannot be reached from here.",
        ),
        (
            OnlyInbound,
            "node-2 runs at 192.0.2.2:9002, but cannot be reached from here, although the other",
        ),
        (
            OnlyOutbound,
            "node-2 cannot connect to node-1 at 192.0.2.1:9002, although the other",
        ),
        (WithoutGossip, "UDP is blocked between node-1 and node-2"),
    ] {
        let story = Story::of(3).down(2, 600).with_links(&[(1, 2, state)]);
        let (summary, found) = (story.judge(), story.found());
        assert!(found.problem.starts_with(problem), "{}", found.problem);
        assert_eq!(kinds(&found), [StepKind::CheckNetwork]);
        assert!(found.plan.is_none() && found.others.is_empty());
        assert!(
            summary
                .findings
                .iter()
                .all(|one| !one.advice.text().contains("recover"))
        );
        assert!(summary.is_found(FindingKind::NodeDown), "released alerts keep firing");
    }
}

/// A leaving member relayed the probes and sent no report, so both ends of a cut called the other "lost just now" for ever.
#[test]
fn a_member_that_gossip_holds_up_is_cut_off() {
    let found = Story::of(3).with_links(&[(1, 2, Silent), (3, 2, JustDown)]).found();
    assert_eq!(kinds(&found), [StepKind::CheckNetwork], "{}", found.problem);
}

/// With UDP blocked, a member sent no report. The status promised a loss, and advised finishing an upgrade.
#[test]
fn a_connected_member_without_datagrams_is_a_cut_and_no_other_release() {
    let mut story = Story::of(3).with_links(&[(1, 2, WithoutGossip)]);
    story.member(2).up = true;
    story.reports.remove(&NodeId(2));
    let found = story.found();
    assert!(found.problem.starts_with("UDP is blocked") && found.others.is_empty());
    assert_eq!(story.judge().protection.unwrap().disks, 0);
}

#[test]
fn views_that_have_just_changed_are_no_cut_and_no_death() {
    for links in [&[(1, 2, JustDown)][..], &[(1, 2, Silent), (3, 2, JustUp)]] {
        let found = Story::of(3).down(2, 600).with_links(links).found();
        assert!(found.kind == FindingKind::NodeDown && found.plan.is_none());
        assert!(kinds(&found).contains(&StepKind::Wait), "{}", found.action());
    }
    let summary = Story::of(3).with_links(&[(2, 3, JustDown)]).judge();
    assert!(summary.diagnosis.is_none());
    assert_eq!(summary.protection.unwrap().disks, 0, "promises do not wait");
    let restarted = Story::of(3).with_links(&[(1, 3, JustUp), (2, 3, Silent)]).judge();
    assert_eq!((restarted.level(), restarted.protection.unwrap().disks), (Good, 1));
}

#[test]
fn a_member_that_nobody_reaches_is_dead() {
    let found = Story::of(4)
        .down(2, 600)
        .with_links(&[(1, 2, Silent), (3, 2, Silent), (4, 2, Silent)])
        .found();
    assert!(found.kind == FindingKind::NodeDown && found.plan.is_some());
    assert!(!kinds(&found).contains(&StepKind::CheckNetwork));
}

#[test]
fn a_spare_behind_a_firewall_prevents_no_recovery() {
    let story = Story {
        spares: 1,
        ..Story::of(5)
    }
    .down(2, 600);
    let found = story
        .with_links(&[(1, 2, Silent), (3, 2, Silent), (4, 2, Silent), (1, 5, OnlyInbound)])
        .found();
    assert!(found.plan.is_some() && found.others[0].kind == FindingKind::NodeUnreachable);
}

/// A site that was cut off advised giving up the two healthy ones.
#[test]
fn a_node_that_reaches_nobody_first_checks_its_own_line() {
    let mut story = Story::of(3).down(2, 600).down(3, 600);
    assert_eq!(kinds(&story.found())[0], StepKind::CheckNetwork);
    (story.member(2).state, story.member(3).state) = (MemberState::Stopped, MemberState::Stopped);
    assert_eq!(kinds(&story.found())[0], StepKind::BringBack, "both have said goodbye");
}

#[test]
fn a_cut_between_hosts_is_one_sentence_and_names_who_lacks_a_quorum() {
    let between = |ones: [u64; 2], others: [u64; 2]| {
        let pairs = ones.into_iter().flat_map(move |one| others.map(|other| (one, other)));
        pairs.flat_map(|(one, other)| [(one, other, Silent), (other, one, Silent)])
    };
    let story = hosts_of_two_disks().with_links(&Vec::from_iter(between([3, 4], [5, 6])));
    assert_eq!(
        story.found().problem,
        "The link from 2 disks of host b to 2 disks of host c is cut, although both sides run."
    );
    assert!(story.warning_of_stop(&[1, 2]).is_some());
    let story = Story::of(4).with_links(&[(2, 3, Silent), (2, 4, Silent)]);
    assert!(story.found().risk.starts_with("Requests through node-2 may fail."));
}

/// Two processes evicted each other ten times a second, and the status said "All 3 nodes up".
#[test]
fn a_twin_is_named_with_both_addresses_also_to_itself() {
    for twin in [1, 2] {
        let mut story = Story::of(3).down(3, 0);
        story.report(3).twins = vec![(twin, ["192.0.2.2:9002", "192.0.2.7:9002"].map(|at| at.parse().unwrap()))];
        let found = story.found();
        assert_eq!(
            found.problem,
            format!("node-{twin} runs twice, at 192.0.2.2:9002 and at 192.0.2.7:9002.")
        );
        assert!(found.plan.is_none());
        assert_eq!(
            found.others.len(),
            usize::from(twin != 1),
            "only the twin itself misjudges node-3"
        );
    }
}

/// The status said "Can lose 1 disk or 1 host", and without that machine no bucket could be made.
#[test]
fn a_disk_counts_for_the_machine_that_it_is_in() {
    for hosts in [["a", "a", "b", "a", "c", "c"], ["x", "x", "y", "x", "z", "z"]] {
        let story = hosts_of_two_disks().on_hosts(&hosts);
        assert_eq!(story.found().problem, "node-4 belongs to host b, but runs on host a.");
        assert_eq!(story.judge().protection.unwrap().sentence, "Can lose 1 disk.");
        assert!(story.warning_of_stop(&[1, 2]).unwrap().contains("node-4"));
    }
    for hosts in [["b", "b", "a", "a", "x", "x"], ["a", "a", "b", "d", "c", "c"]] {
        let summary = hosts_of_two_disks().on_hosts(&hosts).judge();
        assert_eq!((summary.level(), summary.protection.unwrap().hosts), (Good, 1));
    }
}

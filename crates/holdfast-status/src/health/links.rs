//! Tells a cut link from a dead machine, by what each member reports of its links to the others (rule F6).
//!
//! **Invariant**: no finding calls a member dead, and no advice replaces it, while another one has contact with it.
//!
//! **Weak**: members of release 0.5.0 report no links. A node that reaches nobody cannot tell who has failed.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::advice::Advice;
use holdfast_client::types::recovery::CutLink;
use holdfast_core::layout::{Layout, Losses, MemberRole, Service};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_node::runtime::LinkState;
use holdfast_objects::server::MemberStatus;
use serde::{Deserialize, Serialize};

use super::report::short_hash;
use super::steps::Step;
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::member_names;
use crate::wording::counted;

/// The finding describes at most this many groups of cuts. The field `cuts` of the status has them all.
const SENTENCES_MAX: usize = 3;

/// The letters by which states travel in a report. The first is left out at the end of a list.
const LETTERS: [(char, LinkState); 7] = [
    ('.', LinkState::Up),
    ('u', LinkState::JustUp),
    ('d', LinkState::JustDown),
    ('s', LinkState::Silent),
    ('i', LinkState::OnlyInbound),
    ('o', LinkState::OnlyOutbound),
    ('g', LinkState::WithoutGossip),
];

/// A member's links as they travel in its report. Ids would not fit into a datagram.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkReport {
    /// A hash of the ids of the sender's members. A receiver with other members cannot read `states`.
    members: u32,
    /// One of the [`LETTERS`] for each member, in the order of their ids.
    #[serde(skip_serializing_if = "String::is_empty")]
    states: String,
}

fn hash_of_members(layout: &Layout) -> u32 {
    short_hash(&Vec::from_iter(
        layout.members().iter().flat_map(|member| member.id.0.to_be_bytes()),
    ))
}

impl LinkReport {
    pub(crate) fn new(layout: &Layout, links: &BTreeMap<NodeId, LinkState>) -> Self {
        let states = (layout.members().iter()).map(|member| *links.get(&member.id).unwrap_or(&LinkState::Up));
        let letters = states.filter_map(|state| LETTERS.into_iter().find(|(_, other)| *other == state));
        let letters = String::from_iter(letters.map(|(letter, _)| letter));
        Self {
            members: hash_of_members(layout),
            states: letters.trim_end_matches(LETTERS[0].0).to_owned(),
        }
    }

    /// Decodes the state of each link, and skips unknown letters, which a later release may send.
    fn states<'a>(&'a self, layout: &'a Layout) -> impl Iterator<Item = (NodeId, LinkState)> + 'a {
        let letters = self.states.chars().chain(std::iter::repeat(LETTERS[0].0));
        layout.members().iter().zip(letters).filter_map(|(member, letter)| {
            let (_, state) = LETTERS.into_iter().find(|(other, _)| *other == letter)?;
            Some((member.id, state))
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum CutKind {
    BothWays,
    OneWay,
    OnlyDatagrams,
}

/// A link between two running members that has been down for some seconds. A one-way cut keeps `from` from connecting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cut {
    kind: CutKind,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
}

impl Cut {
    pub(crate) fn json(self) -> CutLink {
        let mut json = CutLink::default();
        (json.from, json.to) = (self.from.to_string(), self.to.to_string());
        json.is_one_way = self.kind == CutKind::OneWay;
        json
    }
}

/// Who reaches whom, as far as this node can ask.
#[derive(Default)]
pub(crate) struct Links {
    /// The members with which some member has contact, however briefly.
    reached: BTreeSet<NodeId>,
    /// The links between running members that are down now. Promises count them at once.
    pub(super) down: BTreeSet<[NodeId; 2]>,
    /// Those of them that have stayed down. Only these are findings.
    pub(super) cuts: Vec<Cut>,
}

impl ClusterHealth<'_> {
    pub(super) fn links(&self) -> &Links {
        self.links.get_or_init(|| self.judge_links())
    }

    /// What each member reports of its link to each other one. Members that are down for a known cause are left out.
    fn link_states(&self) -> BTreeMap<[NodeId; 2], LinkState> {
        let (me, members) = (self.view.node, hash_of_members(self.layout));
        let has_other_cause = |member: &&MemberStatus| {
            member.state == MemberState::Stopped
                || member.is_too_old
                || self.layout.role(member.id) == Some(MemberRole::Gone)
        };
        let left_out = BTreeSet::from_iter(self.view.members.iter().filter(has_other_cause).map(|member| member.id));
        let reported_by = |from: NodeId| {
            let report = self.reports.get(&from).and_then(|report| report.links.as_ref());
            let readable = report.filter(|links| links.members == members && !left_out.contains(&from));
            let states = readable.into_iter().flat_map(|links| links.states(self.layout));
            let others = states.filter(|(to, _)| !left_out.contains(to));
            others.filter_map(move |(to, state)| (to != from).then_some(([from, to], state)))
        };
        let in_contact = reported_by(me).filter_map(|([_, to], state)| state.has_contact().then_some(to));
        in_contact.chain([me]).flat_map(reported_by).collect()
    }

    fn judge_links(&self) -> Links {
        use LinkState::{JustDown, JustUp, OnlyInbound, OnlyOutbound, Silent, WithoutGossip};
        let (me, states) = (self.view.node, self.link_states());
        let in_contact = states.iter().filter(|(_, state)| state.has_contact());
        // Gossip holds a silent member up only if another one relays its probes. That one may send no report, because it
        // is leaving, or runs release 0.5.0.
        let is_vouched_for =
            |member: &&MemberStatus| member.state == MemberState::Up && states.get(&[me, member.id]) == Some(&Silent);
        let vouched_for = self.view.members.iter().filter(is_vouched_for).map(|member| member.id);
        let mut links = Links {
            reached: (in_contact.clone().map(|([_, to], _)| *to).chain(vouched_for.clone())).collect(),
            ..Links::default()
        };
        // A member that has just started has not had the time to connect to all others.
        let steady = in_contact.filter(|(_, state)| **state != JustUp);
        let running = BTreeSet::from_iter(steady.map(|([_, to], _)| *to).chain(vouched_for).chain([me]));
        let down =
            (states.iter()).filter(|(ends, state)| !state.is_up() && ends.iter().all(|end| running.contains(end)));
        // Cuts are told from this node's side, or else from that of the first name.
        let order = |end: &NodeId| (*end != me, self.layout.member(*end).map(|member| &member.name));
        for mut ends in down.map(|(ends, _)| *ends) {
            ends.sort_by_key(order);
            let [one, other] = ends;
            let both = [[one, other], [other, one]].map(|ends| states.get(&ends).copied());
            let is_steady = both.iter().flatten().any(|state| !state.is_up() && *state != JustDown);
            if !links.down.insert(ends) || !is_steady {
                continue;
            }
            let (kind, from, to) = match both {
                [Some(OnlyOutbound), _] => (CutKind::OneWay, other, one),
                [_, Some(OnlyOutbound)] => (CutKind::OneWay, one, other),
                [Some(WithoutGossip), _] | [_, Some(WithoutGossip)] => (CutKind::OnlyDatagrams, one, other),
                [Some(OnlyInbound), Some(OnlyInbound)] => (CutKind::BothWays, one, other),
                [Some(OnlyInbound), _] => (CutKind::OneWay, one, other),
                [_, Some(OnlyInbound)] => (CutKind::OneWay, other, one),
                _ => (CutKind::BothWays, one, other),
            };
            links.cuts.push(Cut { kind, from, to });
        }
        links
    }

    /// Whether this node or another one has contact with a member, which must then not be replaced.
    pub(super) fn is_reached(&self, member: &MemberStatus) -> bool {
        self.links().reached.contains(&member.id)
    }

    /// Whether a member runs, and is down for this node only because their link is cut.
    pub(super) fn is_cut_off(&self, member: &MemberStatus) -> bool {
        !member.up && self.has_cut_to(member)
    }

    pub(super) fn has_cut_to(&self, member: &MemberStatus) -> bool {
        let ends = [self.view.node, member.id];
        (self.links().cuts.iter()).any(|cut| ends == [cut.from, cut.to] || ends == [cut.to, cut.from])
    }

    /// Whether a member that holds data is cut off from this node. A spare that is cut off prevents no recovery.
    pub(super) fn has_own_cut(&self) -> bool {
        self.absent_members().any(|member| self.is_cut_off(member))
    }

    pub(super) fn cut_finding(&self) -> Option<HealthFinding> {
        let mut targets: BTreeMap<(CutKind, NodeId), BTreeSet<NodeId>> = BTreeMap::new();
        for cut in &self.links().cuts {
            targets.entry((cut.kind, cut.from)).or_default().insert(cut.to);
        }
        // The disks of a machine are cut from the same members, and share a sentence.
        let mut groups: BTreeMap<(CutKind, BTreeSet<NodeId>), BTreeSet<NodeId>> = BTreeMap::new();
        for ((kind, from), to) in targets {
            groups.entry((kind, to)).or_default().insert(from);
        }
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|((_, to), from)| !to.contains(&self.view.node) && !from.contains(&self.view.node));
        let untold = groups.iter().skip(SENTENCES_MAX);
        let untold: usize = untold.map(|((_, to), from)| to.len() * from.len()).sum();
        let told = groups.iter().take(SENTENCES_MAX);
        let mut sentences = Vec::from_iter(told.map(|((kind, to), from)| self.cut_text(*kind, from, to)));
        sentences
            .extend((untold > 0).then(|| format!("{} cut.", counted(untold as u64, "more link is", "more links are"))));
        let ends = BTreeSet::from_iter(self.links().cuts.iter().flat_map(|cut| [cut.from, cut.to]));
        let names = self.view.members.iter().filter(|member| ends.contains(&member.id));
        (!sentences.is_empty()).then(|| HealthFinding {
            kind: FindingKind::NodeUnreachable,
            text: sentences.join(" "),
            advice: Advice::first([Step::RestoreLinks(names.map(|member| member.name.clone()).collect())]),
        })
    }

    fn cut_text(&self, kind: CutKind, from: &BTreeSet<NodeId>, to: &BTreeSet<NodeId>) -> String {
        let [from_names, to_names] = [from, to].map(|nodes| member_names(self.layout, nodes.iter().copied()));
        let first = self.view.members.iter().find(|member| to.contains(&member.id));
        let further = if to.len() > 1 { " and further addresses" } else { "" };
        let at = first.map_or_else(String::new, |member| format!(" at {}{further}", member.address));
        let is_here = from.contains(&self.view.node) && self.host_count(from.iter().copied()) == 1;
        let runs = if to.len() == 1 { "runs" } else { "run" };
        let unreached = format!("{to_names} {runs}{at}, but cannot be reached from here");
        match kind {
            CutKind::BothWays if is_here => format!("{unreached}."),
            CutKind::BothWays => format!("The link from {from_names} to {to_names} is cut, although both sides run."),
            CutKind::OneWay if is_here => format!("{unreached}, although the other direction works."),
            CutKind::OneWay => format!(
                "{from_names} cannot connect to {to_names}{at}, although the other direction works: NAT or a firewall \
                 blocks the node port."
            ),
            CutKind::OnlyDatagrams => {
                format!("UDP is blocked between {from_names} and {to_names}, although TCP works.")
            }
        }
    }

    /// Names the other members that are cut from so many that requests through them may fail.
    pub(super) fn requests_behind_cuts(&self) -> Option<String> {
        let mut cut_from: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for Cut { from, to, .. } in &self.links().cuts {
            cut_from.entry(*from).or_default().insert(*to);
            cut_from.entry(*to).or_default().insert(*from);
        }
        cut_from.retain(|node, _| *node != self.view.node && self.members_up().any(|up| up.id == *node));
        // The disks of a machine have the same view, which is judged once.
        let (facts, mut verdicts) = (self.code_facts(), BTreeMap::new());
        let dead = (self.view.members.iter()).filter(|member| !member.up && !self.is_cut_off(member));
        let dead = BTreeSet::from_iter(dead.map(|member| member.id));
        cut_from.retain(|_, unreached| {
            let losses = Losses {
                down: &dead | unreached,
                ..Losses::default()
            };
            let fails = || self.layout.budget(&facts, &losses).service != Service::Full;
            *verdicts.entry(unreached.clone()).or_insert_with(fails)
        });
        let names = member_names(self.layout, cut_from.into_keys());
        (!names.is_empty()).then(|| format!("Requests through {names} may fail."))
    }
}

//! *Where members are disks, a node in promises P1 and P2 means a host* (rule K6).
//!
//! These checkers look at what disks have synced, and count hosts by themselves. They demand no more hosts
//! than every quorum of homes has, so they are never wrong about a cluster with one or two hosts.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, PutOutcome, WriteError, WriteFault};

use crate::coverage::Situation;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::observation::Cause;
use crate::promise::Promise;
use crate::trace_text::name;
use crate::truth::{KeyIx, Truth, WriteTruth};
use crate::world::{Process, World};

/// Any two hosts write to a bucket that follows a raised default (rule T2).
pub const HOSTS_OF_RAISED_DEFAULT: u8 = 2;

/// Checks that an acknowledged put is synced on enough hosts. `hosts` has the host of each machine.
#[must_use]
pub fn check_ack(truth: &Truth, key: KeyIx, outcome: &PutOutcome, w: u8, hosts: &[u64]) -> Option<String> {
    let number = |node: &NodeId| node.0 as usize - 1;
    truth.quorums(key, outcome, w).into_iter().find_map(|(homes, copies)| {
        let mut homes_by_host: BTreeMap<u64, usize> = BTreeMap::new();
        for home in &homes {
            *homes_by_host.entry(hosts[number(home)]).or_default() += 1;
        }
        let mut crowds: Vec<usize> = homes_by_host.into_values().collect();
        crowds.sort_unstable_by(|a, b| b.cmp(a));
        let mut needed = (0..=crowds.len()).find(|count| crowds[..*count].iter().sum::<usize>() >= copies)?;
        let row = truth.of(key).settings.copies();
        if truth
            .layout_of(outcome)
            .is_some_and(|layout| layout.follows_raised_default(row))
        {
            needed = needed.min(HOSTS_OF_RAISED_DEFAULT.into());
        }
        let stand_ins = outcome.hinted.iter().filter(|(home, _)| homes.contains(home));
        let holders = homes.iter().chain(stand_ins.map(|(_, node)| node)).map(number);
        let synced: BTreeSet<u64> = holders
            .filter(|holder| truth.copies[*holder].held(key, outcome.dot))
            .map(|holder| hosts[holder])
            .collect();
        (synced.len() < needed).then(|| {
            let (dot, key) = (name(outcome.dot), &truth.of(key).place.key);
            format!("{dot} of {key:?} is acknowledged, but synced on the hosts {synced:?} only")
        })
    })
}

/// Checks that a put is not acknowledged in one zone while a home in another is still being asked (rule Z2).
#[must_use]
pub fn check_zones(truth: &Truth, key: KeyIx, outcome: &PutOutcome, w: u8, layout: &Layout) -> Option<String> {
    let zone = |node: &NodeId| layout.member(*node).map(|member| &member.zone);
    let has_put = |member: &&Member| truth.copies[member.id.0 as usize - 1].held(key, outcome.dot);
    let synced = BTreeSet::from_iter(layout.members().iter().filter(has_put).map(|member| Some(&member.zone)));
    let is_unmet = |(homes, copies): &(Vec<NodeId>, usize)| {
        let beside = |home: &NodeId| homes.iter().filter(|other| zone(other) == zone(home)).count();
        let is_awaited = |home: &NodeId| outcome.pending.contains(home) && !synced.contains(&zone(home));
        homes.iter().all(|home| beside(home) < *copies) && homes.iter().any(is_awaited)
    };
    (synced.len() < 2 && truth.quorums(key, outcome, w).iter().any(is_unmet)).then(|| {
        let (dot, key) = (name(outcome.dot), &truth.of(key).place.key);
        format!("{dot} of {key:?} is acknowledged in the zone {synced:?}, although another can be reached")
    })
}

/// Checks that every acknowledged write that nothing has replaced would outlive each of these losses.
#[must_use]
pub fn check_losses(truth: &Truth, losses: &[MachineSet]) -> Option<String> {
    truth.all_keys().find_map(|(key, of)| {
        let is_live = |write: &&WriteTruth| {
            (write.dots.iter()).all(|dot| of.dots[dot.0].dead_us.is_none() && !of.forgotten.contains(dot.0))
        };
        of.acked
            .iter()
            .map(|write| truth.write(*write))
            .filter(is_live)
            .find_map(|write| {
                let has_copy = |machine: &usize| {
                    let mut dots = write.dots.iter();
                    dots.any(|dot| truth.copies[*machine].holds(key, of.dots[dot.0].dot))
                };
                let holders = MachineSet::from_iter((0..truth.copies.len()).filter(has_copy));
                let fatal = losses.iter().find(|lost| lost.includes(holders))?;
                Some(format!(
                    "{} of {:?} is acknowledged, but lies on {holders:?}, and would be lost with {fatal:?}",
                    write.request, of.place.key
                ))
            })
    })
}

/// Checks that a node which refuses a write for lack of hosts really reaches too few. In a joint layout a host
/// may be of use to only one set of homes.
pub fn check_refusal(layout: &Layout, node: NodeId, is_up: impl Fn(NodeId) -> bool, needed: u8) -> Judgement {
    let reached = layout.serving().filter(|member| is_up(member.id));
    let hosts: BTreeSet<&String> = reached.map(|member| &member.host).collect();
    if layout.is_joint() {
        return Err(Declined("the layout is joint"));
    }
    Ok((hosts.len() >= needed.into())
        .then(|| format!("{node} refuses a write that needs {needed} hosts, but reaches {hosts:?}")))
}

impl World {
    /// Checks for each host that may be lost what its loss would cost now.
    pub(crate) fn check_loss_of_hosts(&self, monitor: &mut Monitor) {
        let has_lost_disk = self.members.iter().any(|of| of.is_disk_lost || of.was_removed);
        for member in (0..self.members.len()).filter(|member| self.members[*member].is_host_expendable) {
            let lost = self.plan.disks_beside(member);
            // The loss of another host would be the second failure.
            if lost[0] != member {
                continue;
            }
            if has_lost_disk && !lost.contains(&self.victim()) {
                monitor.decline(Promise::HostLossSurvived, "another host has lost a disk");
            } else {
                let found = check_losses(&monitor.truth, &[lost.into_iter().collect()]);
                monitor.report(self.now_us, Promise::HostLossSurvived, found);
            }
        }
    }

    /// Checks a write that a node refuses for lack of hosts. Only in the step that takes the request has no member
    /// had the chance to refuse it.
    pub(crate) fn check_lack_of_hosts(&self, monitor: &mut Monitor, member: usize, cause: Cause, effect: &Effect) {
        let answer = match effect {
            Effect::Answer(_, answer) => answer,
            Effect::Send(_, envelope) => match &envelope.message {
                Message::ForwardReply { answer, .. } => answer,
                _ => return,
            },
            _ => return,
        };
        if let Answer::WriteFailed(WriteError {
            fault: WriteFault::TooFewHosts { needed, .. },
            ..
        }) = answer
            && let Process::Up(node) = &self.members[member].process
        {
            if cause == Cause::Other {
                return monitor.decline(Promise::HostsSuffice, "members may have refused the write");
            }
            monitor.coverage.note(Situation::TooFewHosts);
            // The node's own view can accuse it if the world confirms that view, but never excuses it.
            let is_up = |other: NodeId| {
                self.number_of(other).is_some_and(|other| {
                    other == member
                        || self.has_long_reached(member, other, self.now_us)
                        || node.is_up(self.ids[other]) && self.obstacle(member, other, self.now_us).is_none()
                })
            };
            let write = cause.request().and_then(|request| monitor.truth.write_of(request));
            let row = write.map(|write| monitor.truth.of(monitor.truth.write(write).key).settings);
            let needed = match row.filter(|row| node.layout().follows_raised_default(row.copies())) {
                Some(_) => HOSTS_OF_RAISED_DEFAULT.min(*needed),
                None => *needed,
            };
            let found = check_refusal(node.layout(), self.ids[member], is_up, needed);
            monitor.judge(self.now_us, Promise::HostsSuffice, found);
        }
    }
}

//! *A node that knows that its clock is off begins no write that another home can begin* (rule S4).
//!
//! The checker uses only what the node itself believes of the clocks at that moment, so it is never
//! wrong about correct nodes. A write that began while no other home could begin it continues: the
//! node's first dot of an attempt that it took over comes with the second fan-out, and is not a
//! beginning. If a node begins one all the same, the next home that does the write covers it (rule
//! D7), so no read would show it.

use std::collections::BTreeMap;

use holdfast_core::gossip::{CLOCK_OFF_MS, MemberView};
use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::monitor::Monitor;
use crate::observation::{Cause, RowChange};
use crate::promise::Promise;
use crate::world::reach::RECOVERED_US;
use crate::world::{Process, World};

/// Only one clock at a time is off by more than this.
const FAR_OFF_MS: u64 = 60_000;

/// A completion is routed when it arrives, and gets its dot after it has read its upload. Its deadline, at most
/// this long, bounds the time between the two.
const ROUTED_WITHIN_US: u64 = 5_000_000;

/// Another home, as the node that begins a write sees it.
#[derive(Clone, Copy, Debug)]
pub struct HomeClock {
    pub node: NodeId,
    /// Whether the node uses it.
    pub is_up: bool,
    /// Lead of its clock over the node's, in milliseconds. `None`: not heard yet.
    pub ahead_ms: Option<i64>,
}

impl HomeClock {
    #[must_use]
    pub const fn new(view: &MemberView, is_up: bool) -> Self {
        Self {
            node: view.node,
            is_up,
            ahead_ms: view.clock_ahead_ms,
        }
    }
}

/// The leads of the clocks that count for a node: one for each other host if members are disks and it has heard two such
/// hosts, and otherwise one for each member.
#[must_use]
pub fn counted_leads(me: NodeId, layout: &Layout, views: &[MemberView]) -> Vec<i64> {
    let host = |node| layout.member(node).map(|member| member.host.as_str());
    let mut hosts: BTreeMap<_, Vec<i64>> = BTreeMap::new();
    for view in views.iter().filter(|view| host(view.node) != host(me)) {
        hosts.entry(host(view.node)).or_default().extend(view.clock_ahead_ms);
    }
    hosts.retain(|_, leads| !leads.is_empty());
    if !layout.settings().members_are_disks || hosts.len() < 2 {
        return views.iter().filter_map(|view| view.clock_ahead_ms).collect();
    }
    hosts.values_mut().for_each(|leads| leads.sort_unstable());
    hosts.values().map(|leads| leads[leads.len() / 2]).collect()
}

/// Lead of a node's clock over the median of all clocks. `others` are the leads of the others over
/// the node's.
fn ahead_of_median_ms(others: &[i64]) -> i64 {
    let mut clocks: Vec<i64> = others.iter().copied().chain([0]).collect();
    clocks.sort_unstable();
    let middle = [clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]];
    let own = middle.map(|median| -median);
    own.into_iter().min_by_key(|ahead| ahead.unsigned_abs()).unwrap_or(0)
}

/// Checks a write that a node begins although it knows that its clock is off. `heard` has the leads
/// of all clocks that it has heard, `others` the other homes without the one that forwarded the
/// write.
#[must_use]
pub fn check_begun(name: usize, heard: &[i64], others: &[HomeClock]) -> Option<String> {
    let off_ms = ahead_of_median_ms(heard);
    if off_ms.unsigned_abs() <= CLOCK_OFF_MS {
        // By the clocks that the node has heard since it last checked, its own is right.
        return None;
    }
    let is_right = |ahead_ms: i64| off_ms.saturating_add(ahead_ms).unsigned_abs() <= CLOCK_OFF_MS;
    let better = others
        .iter()
        .find(|other| other.is_up && other.ahead_ms.is_some_and(is_right))?;
    Some(format!(
        "n{name}, whose clock is {off_ms} ms ahead, begins a write that {} could have begun",
        better.node
    ))
}

impl World {
    /// Rule S4 goes by what a node knows of its clock, so a node whose clock is far off must come to know that.
    pub(crate) fn check_clocks_noticed(&self, monitor: &mut Monitor) {
        for (member, of) in self.members.iter().enumerate() {
            let since_us = self.now_us.saturating_sub(RECOVERED_US);
            let is_steady = |peer: &usize| {
                self.has_long_reached(member, *peer, since_us)
                    && self.members[*peer].struck_us + RECOVERED_US < since_us
            };
            let Process::Up(node) = &of.process else { continue };
            if of.clock.offset_ms.unsigned_abs() <= FAR_OFF_MS {
                continue;
            }
            if node.clock_off_ms().is_some() || self.present().iter().all(is_steady) {
                let off_ms = of.clock.offset_ms;
                let found = node
                    .clock_off_ms()
                    .is_none()
                    .then(|| format!("n{member} has not noticed that its clock is off by {off_ms} ms"));
                monitor.report(self.now_us, Promise::RightClockFirst, found);
            } else {
                monitor.decline(
                    Promise::RightClockFirst,
                    "a fault may keep a member from comparing its clock",
                );
            }
        }
    }

    /// A broken promise, if a node whose clock is off has just begun a write.
    pub(crate) fn begun_by_a_wrong_clock(
        &self,
        monitor: &Monitor,
        member: usize,
        cause: Cause,
        change: &RowChange,
        is_completion: bool,
    ) -> Judgement {
        let of = &self.members[member];
        let Process::Up(node) = &of.process else {
            return Err(NoCase);
        };
        node.clock_off_ms().ok_or(NoCase)?;
        let by = match cause {
            Cause::Asked(_) => of.id,
            Cause::Handed(_, by) | Cause::Granted(by) => by,
            Cause::Other => return Err(NoCase),
        };
        let homes = monitor.begun(node.actor(), node.layout(), change).ok_or(NoCase)?;
        let is_recent = |jumped_us| self.now_us < jumped_us + ROUTED_WITHIN_US;
        if is_completion && of.clock.jumped_us.is_some_and(is_recent) {
            return Err(Declined("a completion may have been routed before the clock jumped"));
        }
        let views = node.members(of.clock.read(self.now_us));
        let heard = counted_leads(of.id, node.layout(), &views);
        let others = views.iter().filter(|view| view.node != of.id && view.node != by);
        let others: Vec<HomeClock> = others
            .filter(|view| homes.contains(&view.node))
            .map(|view| HomeClock::new(view, node.is_up(view.node)))
            .collect();
        Ok(check_begun(member, &heard, &others))
    }
}

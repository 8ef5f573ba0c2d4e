//! Whether one member could really have heard another during a request.
//!
//! The world owns the connections, links and disks, so it knows. Two obstacles are decisions of a node: a verdict of
//! gossip, and the refusal to answer for a disk. Each counts only while the world knows a cause for it.

use holdfast_core::gossip::ISOLATED_AFTER_US;
use holdfast_core::types::member::state::MemberState;

use super::World;

/// Nodes have noticed the end of a fault after this long.
pub(crate) const RECOVERED_US: u64 = 10_000_000;

/// What a client's request reads or writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Payload {
    Records,
    Chunks,
}

/// When each of these things last happened between a process and one peer.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contact {
    /// A message or datagram of the peer arrived.
    pub(crate) heard_us: u64,
    /// The connection was made or lost.
    pub(crate) connected_us: u64,
    /// A cut of the link to the peer began or ended.
    pub(crate) cut_us: u64,
    /// The world dropped a message to the peer, although the link had no fault.
    pub(crate) dropped_us: u64,
    /// By [`Payload`]: a stretch delays a message to the peer until then, or an operation of the disk if the peer is the
    /// process itself.
    pub(super) stretched_us: [u64; 2],
    /// The peer was asked to store a hint.
    pub(crate) hinted_us: u64,
    /// The peer's answer to a read arrived, and said that it abstains.
    pub(crate) abstained_us: Option<u64>,
    /// Gossip reported the peer as alive again.
    pub(crate) revived_us: u64,
    /// A process that had started after the peer's death got old news of the peer (rule F1).
    pub(crate) misled_us: Option<u64>,
}

/// Why a member may not have answered another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
    /// It did not run, or there was no working connection.
    Unreachable,
    /// A fault has just ended, and gossip had not noticed that yet.
    StillHeldDown,
    /// It had just started, or was refilling its disk (rules S1, S2).
    Abstaining,
    /// A process was frozen, its disk was slow, or messages were late or lost.
    Delayed,
}

impl World {
    /// What stood between two members at any moment from `since_us` until now.
    pub(crate) fn obstacle(&self, from: usize, to: usize, since_us: u64) -> Option<Obstacle> {
        if from != to {
            let is_cut = |a: usize, b: usize| self.network.is_cut(a, b) || self.contacts[a][b].cut_us >= since_us;
            if !self.is_connected_since(from, to, since_us) || is_cut(from, to) || is_cut(to, from) {
                return Some(Obstacle::Unreachable);
            }
            let is_held_down = self.pair(from, to).state.is_none_or(MemberState::is_down);
            if (is_held_down || self.contacts[from][to].revived_us >= since_us)
                && !self.has_long_reached(from, to, since_us)
            {
                return Some(Obstacle::StillHeldDown);
            }
        }
        if self.members[to].abstained_us >= since_us && self.may_abstain(to, since_us) {
            return Some(Obstacle::Abstaining);
        }
        (self.delayed_until_us(from, to) >= since_us).then_some(Obstacle::Delayed)
    }

    /// Whether a member had a cause to distrust its disk: the disk was lost or restored, the member was removed, or it has
    /// not yet reached a majority for long enough since its start or its join (rules S1, S2).
    fn may_abstain(&self, member: usize, since_us: u64) -> bool {
        let of = &self.members[member];
        let voters = Vec::from_iter(of.layout.as_ref().unwrap_or(&self.layout).voters());
        let could_confirm = |peer: &usize| {
            self.has_long_reached(member, *peer, since_us)
                && self.delayed_until_us(member, *peer) + RECOVERED_US <= since_us
        };
        let confirmers = voters.iter().filter_map(|id| self.number_of(*id)).filter(could_confirm);
        of.is_disk_lost || of.was_removed || 2 * confirmers.count() <= voters.len()
    }

    /// The last time at which a fault could delay an answer.
    pub(crate) fn delayed_until_us(&self, from: usize, to: usize) -> u64 {
        let peer = &self.members[to];
        if peer.slowness > 1 || peer.is_disk_hung {
            return self.now_us;
        }
        let link_us = |a, b| self.network.good_since(a, b).unwrap_or(self.now_us);
        let network_us = link_us(from, to).max(link_us(to, from));
        let paused_us = peer.paused_until_us.max(self.members[from].paused_until_us);
        let dropped_us = self.contacts[from][to].dropped_us;
        network_us
            .max(paused_us)
            .max(dropped_us)
            .max(peer.struck_us)
            .max(self.stretched_until_us(Payload::Records, from, to))
    }

    /// Whether nothing has disturbed two members for so long before `since_us` that each must know the other to be up.
    pub(crate) fn has_long_reached(&self, from: usize, to: usize, since_us: u64) -> bool {
        let good_since_us = self.pair(from, to).good_since_us;
        good_since_us.is_some_and(|good_us| good_us + RECOVERED_US <= since_us)
            && (from == to || self.is_connected_since(from, to, since_us))
    }

    fn is_connected_since(&self, from: usize, to: usize, since_us: u64) -> bool {
        self.members[to].is_up()
            && self.members[from].connected_to[to] == Some(self.members[to].incarnation)
            && self.contacts[from][to].connected_us < since_us
    }
}

/// Two members.
#[derive(Clone, Copy, Debug)]
pub struct MemberPair {
    /// The numbers of the observer and the observed member.
    pub names: (usize, usize),
    /// What the observer believes. `None`: it does not run.
    pub state: Option<MemberState>,
    /// Since when the pair has been good.
    pub good_since_us: Option<u64>,
    /// Since when the observer has run without a pause.
    pub observer_runs_since_us: Option<u64>,
    /// Since when the observed member has been dead.
    pub dead_since_us: Option<u64>,
}

/// The past intervals in which a member had to judge nobody, because no datagram had reached it (rule F3).
/// An isolation counts only after its end, because an isolated node must show unconnected members as down.
#[derive(Default, Debug)]
pub struct Isolations {
    heard_us: u64,
    pub(crate) intervals_us: Vec<(u64, u64)>,
}

impl Isolations {
    pub fn note_datagram(&mut self, now_us: u64) {
        let from_us = self.heard_us + ISOLATED_AFTER_US;
        if from_us < now_us {
            self.intervals_us.push((from_us, now_us));
        }
        self.heard_us = now_us;
    }
}

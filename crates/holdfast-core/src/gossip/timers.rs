//! Runs gossip's timers: fires those of foca, declares suspects down, and announces this node to members that are away
//! (rules F1, F3). Every such verdict is made here, so this is where an isolated or frozen node postpones it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use foca::{Member, Timer};

use crate::gossip::Peer;
use crate::gossip::{Gossip, ISOLATED_AFTER_US, PERIOD_US, START_PATIENCE_US};
use crate::layout::Layout;
use crate::types::backoff::Backoff;
use crate::types::ids::NodeId;
use crate::types::member::identity::{Generation, GossipIdentity};
use crate::types::member::state::MemberState;
use crate::types::time::Now;
use crate::wire::effect::Effect;

/// The pauses between announcements to a member that is away. A member that returns announces itself, and a new
/// connection is noticed at once, so the longest pause matters only for a network partition that heals silently.
pub(super) const ANNOUNCEMENTS: Backoff = Backoff::new(PERIOD_US / 1_000, 16 * PERIOD_US / 1_000);

/// A timer that is this late shows that the process was frozen. Answers to its probes may then still be unread.
const FROZEN_AFTER_US: u64 = PERIOD_US / 2;

/// foca's timers, and the time at which gossip's next timer of any kind is due.
#[derive(Debug)]
pub(crate) struct GossipTimers {
    swim: BTreeMap<(u64, u64), Timer<GossipIdentity>>,
    count: u64,
    next_us: Option<u64>,
}

impl GossipTimers {
    /// Creates the timers. If there are other members, the first announcement to them is due at once.
    pub(super) const fn new(has_peers: bool) -> Self {
        Self {
            swim: BTreeMap::new(),
            count: 0,
            next_us: if has_peers { Some(0) } else { None },
        }
    }

    pub(super) fn add(&mut self, at_us: u64, timer: Timer<GossipIdentity>) {
        self.count += 1;
        self.swim.insert((at_us, self.count), timer);
    }

    fn take_due(&mut self, now_us: u64) -> Option<Timer<GossipIdentity>> {
        let first = self.swim.first_entry()?;
        (first.key().0 <= now_us).then(|| first.remove())
    }
}

impl Gossip {
    /// When [`Gossip::timer`] must be called next.
    pub(crate) const fn next_us(&self) -> Option<u64> {
        self.timers.next_us
    }

    /// Announces this node to all members, at its first input.
    pub(super) fn join(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.joined.is_some() {
            return;
        }
        self.joined = Some(now);
        self.last_heard_us = now.mono_us;
        self.greet(now, self.peers.keys().copied().collect(), effects);
    }

    /// Adopts the members of a new layout: forgets those that have left, and announces this node to the new ones.
    pub(crate) fn set_members(&mut self, now: Now, layout: &Layout, effects: &mut Vec<Effect>) {
        self.join(now, effects);
        self.facts.change(self.me, |facts| facts.epoch = layout.epoch());
        self.clocks.set_hosts(self.me, layout);
        let left: Vec<_> = self
            .peers
            .extract_if(.., |node, _| layout.role(*node).is_none())
            .collect();
        for (node, Peer { generation, .. }) in left {
            self.facts.forget(node);
            self.clocks.forget(node);
            let down = core::iter::once(Member::down(GossipIdentity { node, generation }));
            let _ = self.with_swim(now, effects, |swim, outbox| swim.apply_many(down, false, outbox));
        }
        let members = layout.members().iter().map(|member| member.id);
        let new: Vec<NodeId> = members
            .filter(|node| *node != self.me && !self.peers.contains_key(node))
            .collect();
        self.peers.extend(new.iter().map(|node| (*node, Peer::unheard())));
        self.greet(now, new, effects);
    }

    fn greet(&mut self, now: Now, nodes: Vec<NodeId>, effects: &mut Vec<Effect>) {
        let unheard = nodes.iter().map(|node| {
            Member::alive(GossipIdentity {
                node: *node,
                generation: Generation::UNKNOWN,
            })
        });
        let _ = self.with_swim(now, effects, |swim, outbox| swim.apply_many(unheard, false, outbox));
        for node in nodes {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.since_ms = now.wall_ms;
                peer.verdict_due_us = Some(now.after_us(START_PATIENCE_US));
                peer.announce_due_us = Some(now.after_us(PERIOD_US));
            }
            self.announce(now, node, effects);
        }
        self.reschedule();
    }

    /// Whether this process was frozen in the last `within_us`. An overdue timer that has not fired yet counts, too.
    pub(crate) fn was_frozen_within(&self, now: Now, within_us: u64) -> bool {
        let is_overdue = self
            .timers
            .next_us
            .is_some_and(|due_us| now.mono_us > due_us + FROZEN_AFTER_US);
        is_overdue || self.unreliable_until_us > now.mono_us.saturating_sub(within_us)
    }

    /// Runs gossip's due timers: probes, verdicts on suspects, and announcements.
    pub(crate) fn timer(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(due_us) = self.timers.next_us.filter(|due_us| *due_us <= now.mono_us) else {
            return;
        };
        if self.joined.is_none() {
            return self.join(now, effects);
        }
        if now.mono_us - due_us > FROZEN_AFTER_US {
            self.unreliable_until_us = now.after_us(PERIOD_US);
        }
        while let Some(timer) = self.timers.take_due(now.mono_us) {
            let is_probe = matches!(timer, Timer::ProbeRandomMember(_));
            if is_probe {
                self.announce_each_period(now, effects);
                // No clock check after a freeze: the node reads old datagrams first, which make other clocks look
                // behind.
                if !self.is_unreliable(now) {
                    self.judge_clock(now, effects);
                }
            }
            // An isolated or frozen node postpones its next probe, because foca judges the last one at that moment.
            if is_probe && self.is_unreliable(now) {
                self.timers.add(now.after_us(PERIOD_US), timer);
            } else {
                let _ = self.with_swim(now, effects, |swim, outbox| swim.handle_timer(timer, outbox));
            }
        }
        for node in self.peers.keys().copied().collect::<Vec<_>>() {
            self.judge_member(now, node, effects);
            self.announce_if_due(now, node, effects);
        }
        self.reschedule();
    }

    /// Handles a new connection to a member, which proves that it runs: announces this node if gossip has lost contact.
    pub(crate) fn peer_up(&mut self, now: Now, node: NodeId, effects: &mut Vec<Effect>) {
        self.join(now, effects);
        let isolated = self.is_isolated(now);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if isolated || peer.state() != MemberState::Up {
            peer.announcements.reset();
            peer.announce_due_us = Some(now.after_us(PERIOD_US));
            self.announce(now, node, effects);
            self.reschedule();
        }
    }

    /// Whether no gossip has arrived for so long that this node itself must be cut off.
    pub(super) const fn is_isolated(&self, now: Now) -> bool {
        now.mono_us.saturating_sub(self.last_heard_us) > ISOLATED_AFTER_US
    }

    const fn is_unreliable(&self, now: Now) -> bool {
        self.is_isolated(now) || now.mono_us < self.unreliable_until_us
    }

    /// Once per period, announces this node to suspects, so that they learn of the suspicion. An
    /// isolated node announces itself to all members.
    fn announce_each_period(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let isolated = self.is_isolated(now);
        let mut suspects = Vec::new();
        for (node, peer) in &mut self.peers {
            if peer.state() == MemberState::Suspect {
                suspects.push(*node);
            } else if isolated && peer.announce_due_us.is_none() {
                peer.announcements.reset();
                peer.announce_due_us = Some(now.mono_us);
            }
        }
        for node in suspects {
            self.announce(now, node, effects);
        }
    }

    /// Declares a suspected member down if its time to refute the suspicion is over.
    fn judge_member(&mut self, now: Now, node: NodeId, effects: &mut Vec<Effect>) {
        let Some(peer) = self.peers.get(&node) else { return };
        if peer.verdict_due_us.is_none_or(|at_us| at_us > now.mono_us) {
            return;
        }
        if matches!(peer.state(), MemberState::Suspect | MemberState::Unheard) && !self.is_unreliable(now) {
            let verdict = Timer::ChangeSuspectToDown {
                member_id: GossipIdentity {
                    node,
                    generation: peer.generation,
                },
                incarnation: peer.incarnation,
                token: self.token,
            };
            let _ = self.with_swim(now, effects, |swim, outbox| swim.handle_timer(verdict, outbox));
        }
        if let Some(peer) = self.peers.get_mut(&node)
            && peer.verdict_due_us.is_some()
        {
            let is_open = matches!(peer.state(), MemberState::Suspect | MemberState::Unheard);
            peer.verdict_due_us = is_open.then(|| now.after_us(PERIOD_US));
        }
    }

    fn announce_if_due(&mut self, now: Now, node: NodeId, effects: &mut Vec<Effect>) {
        let isolated = self.is_isolated(now);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if peer.announce_due_us.is_none_or(|at_us| at_us > now.mono_us) {
            return;
        }
        if !isolated && matches!(peer.state(), MemberState::Up | MemberState::Suspect) {
            peer.announce_due_us = None;
            return;
        }
        peer.announcements.fail(now);
        peer.announce_due_us = Some(peer.announcements.due_us());
        self.announce(now, node, effects);
    }

    /// Recomputes when gossip's next timer is due. The result is cached, because the node asks after every input.
    pub(super) fn reschedule(&mut self) {
        let first_timer = self.timers.swim.first_key_value().map(|((at_us, _), _)| *at_us);
        let due_us = self
            .peers
            .values()
            .flat_map(|peer| [peer.verdict_due_us, peer.announce_due_us]);
        self.timers.next_us = due_us.chain([first_timer]).flatten().min();
    }
}

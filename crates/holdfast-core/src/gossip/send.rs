//! Sends gossip datagrams. Each carries a message of foca, this node's view of the receiver's state, members' facts and
//! maintenance marks.

use alloc::vec::Vec;
use foca::{Notification, Runtime, State as SwimState, Timer, TimerToken};

use crate::gossip::timers::GossipTimers;
use crate::gossip::{Gossip, Swim};
use crate::types::event::ClusterEvent;
use crate::types::ids::NodeId;
use crate::types::member::identity::GossipIdentity;
use crate::types::time::Now;
use crate::wire::effect::Effect;
use crate::wire::format::datagram::{FACTS_MAX, GossipDatagram, MARKS_MAX, PeerRegard};

/// Collects what foca wants to send and which timers it sets.
pub(super) struct Outbox<'a> {
    now: Now,
    timers: &'a mut GossipTimers,
    token: &'a mut TimerToken,
    messages: Vec<(NodeId, Vec<u8>)>,
}

impl Runtime<GossipIdentity> for Outbox<'_> {
    fn notify(&mut self, _: Notification<'_, GossipIdentity>) {
        // Unused: foca does not notify of suspicions, so all changes are read from its list of members afterwards.
    }

    fn send_to(&mut self, to: GossipIdentity, message: &[u8]) {
        self.messages.push((to.node, message.to_vec()));
    }

    fn submit_after(&mut self, timer: Timer<GossipIdentity>, after: core::time::Duration) {
        let token = match &timer {
            Timer::ProbeRandomMember(token) | Timer::PeriodicGossip(token) | Timer::SendIndirectProbe { token, .. } => {
                *token
            }
            // foca's other timers are dropped: each node has its own timer for each suspect, whichever node suspected
            // it first, and members are never removed from foca.
            _ => return,
        };
        *self.token = token;
        self.timers.add(self.now.after_us(after.as_micros() as u64), timer);
    }
}

impl Gossip {
    /// Runs an action of foca, then adopts the member states that it has changed, and sends its messages.
    pub(super) fn with_swim(
        &mut self,
        now: Now,
        effects: &mut Vec<Effect>,
        action: impl FnOnce(&mut Swim, &mut Outbox<'_>) -> Result<(), foca::Error>,
    ) -> Result<(), foca::Error> {
        let identity = *self.swim.identity();
        let mut outbox = Outbox {
            now,
            timers: &mut self.timers,
            token: &mut self.token,
            messages: Vec::new(),
        };
        let result = action(&mut self.swim, &mut outbox);
        // Applies an empty update to restart foca's timers, which it stops when it changes this node's identity.
        let _ = self.swim.apply_many(core::iter::empty(), false, &mut outbox);
        let messages = outbox.messages;
        let suspects = self.adopt_swim_state(now, effects);
        let rejoined = identity != *self.swim.identity();
        if rejoined {
            self.facts.renew(self.me, self.swim.identity().generation);
            effects.push(Effect::Event(ClusterEvent::Rejoined));
        }
        for (to, message) in messages {
            self.send(now, to, &message, effects);
        }
        for suspect in suspects {
            self.announce(now, suspect, effects);
        }
        if rejoined {
            // Announces the new generation to all members at once, because their probes of the old one are lost.
            for node in self.peers.keys().copied().collect::<Vec<_>>() {
                self.announce(now, node, effects);
            }
        }
        result
    }

    /// Announces this node to a member, which answers with the members that it knows. An
    /// announcement is the only message that is accepted under any generation of the receiver.
    pub(super) fn announce(&mut self, now: Now, node: NodeId, effects: &mut Vec<Effect>) {
        let Some(peer) = self.peers.get(&node) else { return };
        let to = GossipIdentity {
            node,
            generation: peer.generation,
        };
        let _ = self.with_swim(now, effects, |swim, outbox| swim.announce(to, outbox));
    }

    /// Tells all members that this node is stopping cleanly, so that they need not detect it as a failure (rule F5).
    pub(crate) fn say_goodbye(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.joined.is_none() {
            return;
        }
        self.facts.change(self.me, |facts| facts.is_ending = true);
        for node in self.peers.keys().copied().collect::<Vec<_>>() {
            self.announce(now, node, effects);
        }
    }

    fn send(&mut self, now: Now, to: NodeId, message: &[u8], effects: &mut Vec<Effect>) {
        let Some(peer) = self.peers.get(&to) else { return };
        let mut regard = PeerRegard {
            generation: peer.generation,
            incarnation: peer.incarnation,
            state: peer.state,
        };
        // Tells the receiver if its known facts have a higher generation than foca knows, so that it takes one above.
        // Facts spread further than foca's claims: a third member may still spread those of the receiver's lost disk.
        let highest = self.facts.generation_of(to).max(Some(peer.denied_generation));
        if let Some(generation) = highest.filter(|of| *of > peer.generation) {
            regard = PeerRegard {
                generation,
                incarnation: 0,
                state: SwimState::Alive,
            };
        }
        let datagram = GossipDatagram {
            regard,
            wall_ms: now.wall_ms,
            swim: message,
            facts: self.facts.piggyback(self.me, to, FACTS_MAX),
            marks: self.marks.piggyback(MARKS_MAX),
        };
        effects.push(Effect::Datagram(to, datagram.encode().into()));
    }
}

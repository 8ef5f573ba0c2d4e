//! Handles incoming gossip datagrams. The runtime has authenticated the sender, but a datagram may be old, duplicated
//! or truncated, and its sender may be mistaken. So its claims are filtered before foca sees them (rules F2, F3).

use alloc::vec::Vec;
use foca::{Header, Member, Message, State as SwimState};

use crate::gossip::{Gossip, PERIOD_US};
use crate::types::codec::DecodeError;
use crate::types::ids::NodeId;
use crate::types::member::facts::MemberFacts;
use crate::types::member::identity::{Generation, GossipIdentity};
use crate::types::planted::Planted;
use crate::types::storage::Storage;
use crate::types::time::Now;
use crate::wire::effect::Effect;
use crate::wire::format::datagram::{GossipDatagram, PeerRegard};
use crate::wire::format::swim::{header_of, screen, third};

/// The shortest interval between two corrections to a member that has a wrong view of this node's state.
const CORRECTION_PAUSE_US: u64 = PERIOD_US / 5;

impl Gossip {
    pub(crate) fn datagram(
        &mut self,
        now: Now,
        from: NodeId,
        bytes: &[u8],
        storage: &mut dyn Storage,
        effects: &mut Vec<Effect>,
    ) {
        self.join(now, effects);
        if self.receive(now, from, bytes, storage, effects).is_err() {
            self.junk_datagrams += 1;
        }
        self.reschedule();
    }

    fn receive(
        &mut self,
        now: Now,
        from: NodeId,
        bytes: &[u8],
        storage: &mut dyn Storage,
        effects: &mut Vec<Effect>,
    ) -> Result<(), DecodeError> {
        let datagram = GossipDatagram::decode(bytes)?;
        let header = header_of(datagram.swim)?;
        self.check_members(from, &header)?;
        let (claims, highest_own) = self.screen_claims(&datagram)?;
        self.last_heard_us = now.mono_us;
        // Ignores the clock in a late datagram of the sender's earlier run, which says nothing about its present clock.
        let is_of_this_run = self
            .peers
            .get(&from)
            .is_some_and(|peer| header.src.generation >= peer.generation);
        if is_of_this_run && self.clocks.record(now, from, datagram.wall_ms) {
            self.judge_clock(now, effects);
        }
        // The facts in a datagram from the sender's earlier run are ignored. They may include an old goodbye whose
        // generation is higher than that of a member whose disk has been wiped since.
        for stated in datagram.facts.into_iter().filter(|_| is_of_this_run) {
            if stated.node != from && self.deny_hearsay(&stated) {
                continue;
            }
            // Facts about this node are never adopted from other members, because only this node itself states them.
            if self.peers.contains_key(&stated.node) {
                let (node, generation, is_ending) = (stated.node, stated.generation, stated.facts.is_ending);
                self.facts.learn(stated);
                if is_ending {
                    self.apply_goodbye(now, node, generation, effects);
                }
            } else if stated.node == self.me && self.facts.collides_with(&stated) {
                self.disown_earlier_facts(now, effects);
            }
        }
        self.learn_marks(&datagram.marks, storage, effects);
        let ignores = Planted::RefutationLeftOut.is(self.planted);
        if ignores && header.message == Message::TurnUndead {
            return Ok(());
        }
        let mistaken = !ignores && self.refute(now, datagram.regard, highest_own, effects);
        // The error is ignored: foca returns one for a message that it cannot use, and has then changed nothing.
        let _ = self.with_swim(now, effects, |swim, outbox| swim.handle_data(&claims, outbox));
        if mistaken || (header.dst.generation < self.swim.identity().generation && header.message != Message::Announce)
        {
            self.correct_peer(now, from, effects);
        }
        Ok(())
    }

    /// Notes which run of a member has answered over the present connection, if any.
    pub(crate) fn set_connected_run(&mut self, node: NodeId, run: Option<u64>) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.connected_run = run;
        }
    }

    /// Whether a third member's facts are of another run than the connected one, and must be ignored. They may be those of
    /// a lost disk, whose generation was higher (rule F4).
    fn deny_hearsay(&mut self, stated: &MemberFacts) -> bool {
        let (Some(peer), Some(known)) = (self.peers.get_mut(&stated.node), self.facts.of(stated.node)) else {
            return false;
        };
        if peer.connected_run != Some(known.run) || stated.facts.run == known.run {
            return false;
        }
        let to_pass = if self.facts.collides_with(stated) {
            stated.generation.above()
        } else {
            stated.generation
        };
        peer.denied_generation = peer.denied_generation.max(to_pass);
        true
    }

    /// Marks a member that has announced a clean stop as down at once, without a suspicion (rule F5). When the member
    /// returns, it has a later generation.
    fn apply_goodbye(&mut self, now: Now, node: NodeId, generation: Generation, effects: &mut Vec<Effect>) {
        let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.generation <= generation) else {
            return;
        };
        peer.stopped_in = Some(generation);
        let claim = Member::new(GossipIdentity { node, generation }, peer.incarnation, SwimState::Down);
        let _ = self.with_swim(now, effects, |swim, outbox| {
            swim.apply_many(core::iter::once(claim), false, outbox)
        });
    }

    /// Refuses a datagram whose header names another sender than the authenticated one, or nodes that are not members.
    fn check_members(&self, from: NodeId, header: &Header<GossipIdentity>) -> Result<(), DecodeError> {
        let is_member = |node: NodeId| node == self.me || self.peers.contains_key(&node);
        let is_plausible = header.src.node == from
            && from != self.me
            && is_member(from)
            && header.dst.node == self.me
            && third(&header.message).is_none_or(|third| is_member(third.node));
        if is_plausible {
            Ok(())
        } else {
            Err(DecodeError::Unsupported { what: "member" })
        }
    }

    /// Filters the membership claims in foca's message. Returns the message with the claims that this node accepts, and
    /// the highest generation of this node that the datagram mentions.
    fn screen_claims(&self, datagram: &GossipDatagram<'_>) -> Result<(Vec<u8>, Generation), DecodeError> {
        let own = self.swim.identity().generation;
        let mut highest_own = datagram.regard.generation;
        let claims = screen(datagram.swim, |claim| {
            let identity = *claim.id();
            if identity.node == self.me {
                highest_own = highest_own.max(identity.generation);
                if identity.generation != own || Planted::RefutationLeftOut.is(self.planted) {
                    return None;
                }
            } else if !self.peers.contains_key(&identity.node) {
                return None;
            }
            // Another node's verdict that a member is down counts only as a suspicion (rule F3).
            Some(if claim.state() == SwimState::Down {
                Member::new(identity, claim.incarnation(), SwimState::Suspect)
            } else {
                claim
            })
        })?;
        Ok((claims, highest_own))
    }

    /// Refutes a datagram sender's wrong view of this node's state. Returns whether the sender was mistaken.
    fn refute(&mut self, now: Now, regard: PeerRegard, highest_own: Generation, effects: &mut Vec<Effect>) -> bool {
        let own = *self.swim.identity();
        if highest_own > own.generation {
            // Goes above the generation that others remember: this node's disk was wiped, so its boot count restarted.
            self.renew_above(now, highest_own, effects);
            return true;
        }
        if regard.generation != own.generation || regard.state == SwimState::Alive {
            return false;
        }
        // foca answers a suspicion with a higher incarnation, and a death with a higher generation.
        let claim = Member::new(own, regard.incarnation, regard.state);
        let _ = self.with_swim(now, effects, |swim, outbox| {
            swim.apply_many(core::iter::once(claim), false, outbox)
        });
        true
    }

    /// Takes a higher gossip generation, because the other members remember facts of another disk of this node, perhaps
    /// under the current generation. They would otherwise ignore the present facts.
    pub(crate) fn disown_earlier_facts(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let generation = self.swim.identity().generation;
        self.renew_above(now, generation, effects);
        self.reschedule();
    }

    fn renew_above(&mut self, now: Now, generation: Generation, effects: &mut Vec<Effect>) {
        let above = GossipIdentity {
            node: self.me,
            generation: generation.above(),
        };
        let _ = self.with_swim(now, effects, |swim, outbox| swim.change_identity(above, outbox));
    }

    /// Announces this node to a member that has a wrong view of its state, unless that was done a moment ago.
    fn correct_peer(&mut self, now: Now, node: NodeId, effects: &mut Vec<Effect>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let recently = |at_us: u64| now.mono_us < at_us.saturating_add(CORRECTION_PAUSE_US);
        if !peer.last_corrected_us.is_some_and(recently) {
            peer.last_corrected_us = Some(now.mono_us);
            self.announce(now, node, effects);
        }
    }
}

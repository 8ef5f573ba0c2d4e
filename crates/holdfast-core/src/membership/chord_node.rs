//! Keeps this member's Chord table up to date ([`crate::chord`]), and answers lookups of nodes and gateways that do not
//! know the layout. Members find each other without Chord.
//!
//! Chord sends few datagrams, so that an idle node stays idle. It skips timeouts for members that gossip reports down.
//!
//! **Invariant**: ownership follows from the layout, never from Chord (rule L6).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::chord::lookup::LookupResult;
use crate::chord::{ChordMessage, ChordPeer, ChordTable, Hop, Lookup, SUCCESSORS, Stabilizer, StabilizerMessage};
use crate::config::NodeConfig;
use crate::gossip::Gossip;
use crate::membership::Membership;
use crate::types::ids::{NodeId, Position};
use crate::types::place::partition_of;
use crate::types::time::Now;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::format::chord;
use crate::wire::route_reply::{KeyRoute, PLACED_MAX, RouteReply};

/// The time between two of Chord's stabilisation cycles. Gossip reports deaths and returns at once, so a cycle only
/// finds what gossip could not.
const CYCLE_US: u64 = 30_000_000;

/// The delay of Chord's first stabilisation cycle. Members that start together have found each other by then.
const FIRST_CYCLE_US: u64 = 10_000_000;

/// The jitter of Chord's stabilisation cycles, so that members that start together do not all send at once.
const CYCLE_SPREAD_US: u64 = 1_000_000;

/// An unanswered Chord request is resent after this long.
const RETRY_US: u64 = 500_000;

/// After this many unanswered tries of a request, Chord considers the node dead.
const TRIES_MAX: u8 = 3;

/// The most concurrent Chord lookups. Further lookups of clients return no owner.
const LOOKUPS_MAX: usize = 64;

/// A Chord request that waits for its answer.
struct OpenQuestion {
    to: ChordPeer,
    what: QuestionSubject,
    tries: u8,
    retry_us: u64,
}

/// The purpose of a Chord request.
#[derive(Clone, Copy)]
enum QuestionSubject {
    /// A stabilisation cycle's request for a node's neighbours, with the stabiliser's token.
    Neighbours(u64),
    /// A hop of the Chord lookup with this number.
    Lookup(u64),
}

/// Who needs the result of a Chord lookup: the finger table or a client.
#[derive(Clone, Copy)]
enum LookupReason {
    Finger(usize),
    Client(ClientToken),
}

/// This member's state in the Chord ring.
pub(crate) struct ChordNode {
    stabilizer: Stabilizer,
    questions: BTreeMap<u64, OpenQuestion>,
    lookups: BTreeMap<u64, (LookupReason, Lookup)>,
    last_token: u64,
    /// When Chord's next stabilisation cycle is due, or `None` if there are no other members.
    next_cycle_us: Option<u64>,
    is_first_cycle_planned: bool,
}

impl ChordNode {
    /// Creates the Chord state with a complete routing table, since all members are known.
    pub(crate) fn new(me: NodeId, members: impl Iterator<Item = NodeId>) -> Self {
        let members: Vec<ChordPeer> = members.map(ChordPeer::of).collect();
        Self {
            next_cycle_us: (members.len() > 1).then_some(0),
            stabilizer: Stabilizer::new(ChordTable::with_members(ChordPeer::of(me), &members, SUCCESSORS)),
            questions: BTreeMap::new(),
            lookups: BTreeMap::new(),
            last_token: 0,
            is_first_cycle_planned: false,
        }
    }

    /// Rebuilds the Chord table for new members. Lookups that are under way continue.
    pub(super) fn set_members(&mut self, me: NodeId, members: impl Iterator<Item = NodeId>) {
        self.stabilizer = Self::new(me, members).stabilizer;
        self.questions
            .retain(|_, question| matches!(question.what, QuestionSubject::Lookup(_)));
        self.next_cycle_us.get_or_insert(0);
    }

    pub(crate) const fn table(&self) -> &ChordTable {
        self.stabilizer.table()
    }

    /// When [`Membership::chord_timer`] must be called next.
    pub(crate) fn next_us(&self) -> Option<u64> {
        let retries_us = self.questions.values().map(|question| question.retry_us);
        retries_us.chain(self.next_cycle_us).min()
    }

    fn token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }
}

/// What Chord may read and change while it handles one event.
struct ChordDispatch<'a> {
    now: Now,
    chord: &'a mut ChordNode,
    gossip: &'a Gossip,
    effects: &'a mut Vec<Effect>,
}

impl Membership {
    fn chord_dispatch<'a>(&'a mut self, now: Now, effects: &'a mut Vec<Effect>) -> ChordDispatch<'a> {
        ChordDispatch {
            now,
            chord: &mut self.chord,
            gossip: &self.gossip,
            effects,
        }
    }

    /// Looks up the owner of a position on the Chord ring, and answers the client with [`Effect::Found`].
    pub(crate) fn find(&mut self, now: Now, effects: &mut Vec<Effect>, token: ClientToken, to: Position) {
        if self.chord.lookups.len() >= LOOKUPS_MAX {
            let found = LookupResult {
                path: Vec::new(),
                timeouts: 0,
                owner: None,
            };
            return effects.push(Effect::Found(token, found));
        }
        self.chord_dispatch(now, effects)
            .start_lookup(LookupReason::Client(token), to);
    }

    pub(crate) fn chord_timer(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.chord_dispatch(now, effects).timer();
    }

    pub(crate) fn chord_datagram(&mut self, now: Now, effects: &mut Vec<Effect>, from: NodeId, bytes: &[u8]) {
        if let Ok(message) = chord::decode(from, bytes) {
            self.chord_dispatch(now, effects).receive(ChordPeer::of(from), message);
        }
    }

    /// Updates the Chord table when gossip reports a member as down, or as back.
    pub(crate) fn chord_peer_changed(&mut self, now: Now, effects: &mut Vec<Effect>, node: NodeId, is_down: bool) {
        let mut dispatch = self.chord_dispatch(now, effects);
        let peer = ChordPeer::of(node);
        if is_down {
            dispatch.chord.stabilizer.table_mut().remove(peer);
            for question in dispatch
                .chord
                .questions
                .values_mut()
                .filter(|question| question.to == peer)
            {
                (question.tries, question.retry_us) = (TRIES_MAX, dispatch.now.mono_us);
            }
        } else {
            let question = dispatch.chord.stabilizer.arrived(peer);
            dispatch.send_stabilizer_message(question);
        }
    }

    /// The next Chord hop towards a position, for a node or gateway that does not know the layout. The last hop is the
    /// node right before the position. Its reply adds the preference list, as the asker may not reach the owner itself.
    pub(crate) fn route_reply(&self, config: &NodeConfig, to: Position, dead: &[NodeId]) -> RouteReply {
        let hop = self.chord.table().hop(to, dead);
        let layout = &config.layout;
        // A node with no closer hop ends the lookup too: after a rolling restart it may briefly know no successor.
        let is_end = !matches!(&hop, Hop::Closer(closer) if !closer.is_empty());
        let route = is_end.then(|| {
            let partition = partition_of(to, layout.partition_bits());
            KeyRoute {
                partition_bits: layout.partition_bits(),
                partition,
                members: layout.serving().count() as u32,
                nodes: layout.preference_list(partition).take(PLACED_MAX).collect(),
            }
        });
        let (Hop::Owners(named) | Hop::Closer(named)) = &hop;
        let routed = route.iter().flat_map(|route| route.nodes.iter().copied());
        let named: BTreeSet<NodeId> = named.iter().map(|peer| peer.node).chain(routed).collect();
        let address = |node: NodeId| Some((node, config.addresses.get(&node)?.clone()));
        RouteReply {
            addresses: named.into_iter().filter_map(address).collect(),
            hop,
            key_route: route,
        }
    }
}

impl ChordDispatch<'_> {
    fn timer(&mut self) {
        let now_us = self.now.mono_us;
        let due: Vec<u64> = self
            .chord
            .questions
            .iter()
            .filter(|(_, question)| question.retry_us <= now_us)
            .map(|(token, _)| *token)
            .collect();
        for token in due {
            self.retry(token);
        }
        if self.chord.next_cycle_us.is_some_and(|at_us| at_us <= now_us) {
            let spread_us = self.chord.table().me().at.0 % CYCLE_SPREAD_US;
            if !core::mem::replace(&mut self.chord.is_first_cycle_planned, true) {
                self.chord.next_cycle_us = Some(self.now.after_us(FIRST_CYCLE_US + spread_us));
                return;
            }
            self.chord.next_cycle_us = Some(self.now.after_us(CYCLE_US + spread_us));
            let message = self.chord.stabilizer.begin();
            self.send_stabilizer_message(message);
            self.refresh_finger();
        }
    }

    /// Refreshes the next entry of Chord's finger table. Each stabilisation cycle refreshes one.
    fn refresh_finger(&mut self) {
        let (power, to) = self.chord.stabilizer.table_mut().next_finger();
        self.start_lookup(LookupReason::Finger(power), to);
    }

    fn start_lookup(&mut self, reason: LookupReason, to: Position) {
        let me = self.chord.table().me();
        let mut lookup = Lookup::new(to, [me]);
        lookup.answered(me, self.chord.table().hop(to, &[]));
        let number = self.chord.token();
        self.continue_lookup(number, reason, lookup);
    }

    /// Asks the next node of a Chord lookup, or ends the lookup and delivers its result.
    fn continue_lookup(&mut self, number: u64, reason: LookupReason, lookup: Lookup) {
        if let Some(next) = lookup.next() {
            let (to, dead) = (lookup.to(), lookup.dead().to_vec());
            self.chord.lookups.insert(number, (reason, lookup));
            let token = self.add_question(next, QuestionSubject::Lookup(number));
            return self.send(next.node, &ChordMessage::Find { token, to, dead });
        }
        match reason {
            LookupReason::Finger(power) => {
                if let Some(found) = lookup.owner() {
                    self.chord.stabilizer.table_mut().set_finger(power, found);
                }
            }
            LookupReason::Client(token) => self.effects.push(Effect::Found(
                token,
                LookupResult {
                    path: lookup.path().to_vec(),
                    timeouts: lookup.timeouts(),
                    owner: lookup.owner(),
                },
            )),
        }
    }

    fn receive(&mut self, from: ChordPeer, message: ChordMessage) {
        match message {
            ChordMessage::NeighboursRequest { token } => {
                let neighbours = self.chord.table().neighbours();
                self.send(from.node, &ChordMessage::NeighboursReply { token, neighbours });
            }
            ChordMessage::Notify => {
                let message = self.chord.stabilizer.notified(from);
                self.send_stabilizer_message(message);
            }
            ChordMessage::Find { token, to, dead } => {
                let hop = self.chord.table().hop(to, &dead);
                self.send(from.node, &ChordMessage::FindReply { token, hop });
            }
            ChordMessage::NeighboursReply { token, neighbours } => {
                if let Some(QuestionSubject::Neighbours(question)) = self.take_question(from, token) {
                    let message = self.chord.stabilizer.answered(question, &neighbours);
                    self.send_stabilizer_message(message);
                }
            }
            ChordMessage::FindReply { token, hop } => {
                if let Some(QuestionSubject::Lookup(number)) = self.take_question(from, token) {
                    self.lookup_answered(from, number, hop);
                }
            }
        }
    }

    fn lookup_answered(&mut self, from: ChordPeer, number: u64, hop: Hop) {
        if let Some((reason, mut lookup)) = self.chord.lookups.remove(&number) {
            lookup.answered(from, hop);
            self.continue_lookup(number, reason, lookup);
        }
    }

    /// Removes the open Chord request with this token and returns its purpose, if the request was sent to `from`.
    fn take_question(&mut self, from: ChordPeer, token: u64) -> Option<QuestionSubject> {
        let question = self.chord.questions.remove(&token)?;
        if question.to != from {
            self.chord.questions.insert(token, question);
            return None;
        }
        Some(question.what)
    }

    fn send_stabilizer_message(&mut self, message: Option<StabilizerMessage>) {
        match message {
            Some(StabilizerMessage::Ask { to, token: question }) => {
                let token = self.add_question(to, QuestionSubject::Neighbours(question));
                self.send(to.node, &ChordMessage::NeighboursRequest { token });
            }
            Some(StabilizerMessage::Notify { to }) => self.send(to.node, &ChordMessage::Notify),
            None => {}
        }
    }

    /// Records a Chord request that is being sent. A member that gossip reports down is asked once, in case gossip is
    /// wrong, and is not waited for.
    fn add_question(&mut self, to: ChordPeer, what: QuestionSubject) -> u64 {
        let is_down = self.gossip.is_down(to.node);
        let (tries, wait_us) = if is_down { (TRIES_MAX, 0) } else { (1, RETRY_US) };
        let token = self.chord.token();
        let retry_us = self.now.after_us(wait_us);
        self.chord.questions.insert(
            token,
            OpenQuestion {
                to,
                what,
                tries,
                retry_us,
            },
        );
        token
    }

    /// Resends a Chord request that has timed out, or after the last try considers its receiver dead.
    fn retry(&mut self, token: u64) {
        let Some(question) = self.chord.questions.get_mut(&token) else {
            return;
        };
        let (to, what) = (question.to, question.what);
        if question.tries < TRIES_MAX {
            question.tries += 1;
            question.retry_us = self.now.after_us(RETRY_US);
            let message = match what {
                QuestionSubject::Neighbours(_) => ChordMessage::NeighboursRequest { token },
                QuestionSubject::Lookup(number) => match self.chord.lookups.get(&number) {
                    Some((_, lookup)) => ChordMessage::Find {
                        token,
                        to: lookup.to(),
                        dead: lookup.dead().to_vec(),
                    },
                    None => return,
                },
            };
            return self.send(to.node, &message);
        }
        self.chord.questions.remove(&token);
        match what {
            QuestionSubject::Neighbours(question) => {
                let message = self.chord.stabilizer.unanswered(question);
                self.send_stabilizer_message(message);
            }
            QuestionSubject::Lookup(number) => {
                if let Some((reason, mut lookup)) = self.chord.lookups.remove(&number) {
                    lookup.unanswered(to);
                    self.continue_lookup(number, reason, lookup);
                }
            }
        }
    }

    fn send(&mut self, to: NodeId, message: &ChordMessage) {
        self.effects.push(Effect::Datagram(to, chord::encode(message).into()));
    }
}

//! A gateway as a state machine. It takes clients' requests, looks up where they belong
//! ([`crate::chord`]), and forwards each to a home of its key, or to the next home if that does not
//! answer (rule D7).
//!
//! **Invariants**: a gateway stores nothing and decides nothing about data. It has no layout and
//! does not know who is up, only connections to some nodes and recent routes. A home asks it for a
//! go-ahead before it writes, as it would ask a node. So a home that was frozen does not repeat what
//! another one has done meanwhile.
//!
//! `docs/internals/decisions/0018-gateway.md` has the reasons.

pub(crate) mod known_nodes;
pub(crate) mod request;
mod reroute;
pub(crate) mod route_cache;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::chord::lookup::LookupResult;
use crate::chord::{ChordPeer, Lookup};
use crate::coordinators::forward::attempt::ForwardAttempt;
use crate::gateway::known_nodes::KnownNodes;
use crate::gateway::request::{
    NextStep, PendingRequest, RequestStage, RequestSubject, answer_wait_ms, failure, forward_candidates, homes_in_turn,
    next_step, position_of, turn_of,
};
use crate::gateway::route_cache::RouteCache;
use crate::types::ids::{ClusterId, NodeId, Partition, Position, Tick};
use crate::types::response_times::{JUDGE_AGAIN_MS, ResponseTimes};
use crate::types::time::Now;
use crate::wire::effect::ClientToken;
use crate::wire::message::{Envelope, Message, MessageHeader, OpId};
use crate::wire::request::{Answer, ClientRequest};
use crate::wire::route_reply::RouteReply;

/// A gateway skips a node that does not answer a lookup within this many milliseconds.
const FIND_WAIT_MS: u64 = 500;

/// How long a gateway lets a request wait for a connection to a suitable node, in milliseconds.
const CONNECT_WAIT_MS: u64 = 3_000;

/// The deadline of a Chord lookup that a client has requested, in milliseconds.
const LOOKUP_DEADLINE_MS: u64 = 10_000;

/// An event that a gateway handles.
#[derive(Clone, Debug)]
pub enum GatewayInput {
    /// A client's request.
    Client(ClientToken, ClientRequest),
    /// A client wants to know the owner of a position on the Chord ring, and the path to it.
    Find(ClientToken, Position),
    /// A message from a node.
    Peer(NodeId, Envelope),
    /// The gateway has connected to the given node.
    PeerUp(NodeId),
    /// The gateway has lost its connection to the given node.
    PeerDown(NodeId),
    /// The time of [`Gateway::next_timer_us`] has come.
    Timer,
}

/// What a gateway wants its runtime to do.
#[derive(Clone, PartialEq, Debug)]
pub enum GatewayEffect {
    /// Send a message to a node. It may be lost.
    Send(NodeId, Envelope),
    /// Answer a client.
    Answer(ClientToken, Answer),
    /// Send a client the result of its Chord lookup.
    Found(ClientToken, LookupResult),
    /// Keep connections to exactly these nodes at these addresses.
    Connect(Vec<(NodeId, String)>),
}

/// The state of a gateway.
#[derive(Debug)]
pub struct Gateway {
    cluster: ClusterId,
    known_nodes: KnownNodes,
    routes: RouteCache,
    response_times: ResponseTimes,
    pending: BTreeMap<OpId, PendingRequest>,
    timers: BTreeSet<(u64, OpId)>,
    last_op: u64,
}

impl Gateway {
    /// Creates a gateway that initially knows `known_nodes`. `run` must be a new random number for each start, because
    /// nodes remember the ids of forwarded requests.
    #[must_use]
    pub fn new(now: Now, cluster: ClusterId, run: u64, known_nodes: &[(NodeId, String)]) -> Self {
        let mut gateway = Self {
            cluster,
            known_nodes: KnownNodes::default(),
            routes: RouteCache::default(),
            response_times: ResponseTimes::default(),
            pending: BTreeMap::new(),
            timers: BTreeSet::new(),
            last_op: run << 32,
        };
        for (node, address) in known_nodes {
            gateway.known_nodes.learn(now, *node, address, |_| false);
        }
        gateway
    }

    /// Handles an event, and appends what the runtime should do.
    pub fn handle(&mut self, now: Now, input: GatewayInput, effects: &mut Vec<GatewayEffect>) {
        let mut dispatch = GatewayDispatch {
            now,
            gateway: self,
            effects,
        };
        match input {
            GatewayInput::Client(token, request) => dispatch.begin(token, request),
            GatewayInput::Find(token, to) => dispatch.find(token, to),
            GatewayInput::Peer(from, envelope) => dispatch.receive(from, envelope),
            GatewayInput::PeerUp(node) => dispatch.peer_up(node),
            GatewayInput::PeerDown(node) => dispatch.peer_down(node),
            GatewayInput::Timer => dispatch.timer(),
        }
        if let Some(list) = self.known_nodes.take_changed() {
            effects.push(GatewayEffect::Connect(list));
        }
    }

    /// When [`GatewayInput::Timer`] must come next, in monotonic microseconds.
    #[must_use]
    pub fn next_timer_us(&self) -> Option<u64> {
        self.timers.first().map(|(wake_us, _)| *wake_us)
    }

    /// The cluster's numbers of members and of partitions, once a node has reported them.
    #[must_use]
    pub fn sizes(&self) -> Option<(u32, usize)> {
        self.routes.sizes()
    }

    /// The partition of a ring position, and that partition's nodes, best first. `None` if no route is cached.
    #[must_use]
    pub fn key_route(&self, now: Now, position: Position) -> Option<(Partition, Vec<NodeId>)> {
        let nodes = self.routes.nodes_of(now, position)?.to_vec();
        Some((self.routes.partition_of(position), nodes))
    }

    /// Number of requests in progress.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.pending.len()
    }
}

/// What a gateway may read and change while it handles one event.
struct GatewayDispatch<'a> {
    now: Now,
    gateway: &'a mut Gateway,
    effects: &'a mut Vec<GatewayEffect>,
}

impl GatewayDispatch<'_> {
    fn new_op(&mut self) -> OpId {
        self.gateway.last_op += 1;
        OpId(self.gateway.last_op)
    }

    fn begin(&mut self, token: ClientToken, request: ClientRequest) {
        let to = position_of(&request.what);
        let deadline_us = self.now.after_ms(u64::from(request.deadline_ms));
        self.start(token, RequestSubject::Request(Box::new(request)), to, deadline_us);
    }

    fn find(&mut self, token: ClientToken, to: Position) {
        let deadline_us = self.now.after_ms(LOOKUP_DEADLINE_MS);
        self.start(token, RequestSubject::Lookup, Some(to), deadline_us);
    }

    fn start(&mut self, token: ClientToken, subject: RequestSubject, position: Option<Position>, deadline_us: u64) {
        let pending = PendingRequest {
            token,
            subject,
            position,
            asked_ms: self.now.wall_ms,
            deadline_us,
            connect_until_us: self.now.after_ms(CONNECT_WAIT_MS).min(deadline_us),
            sent_to: Vec::new(),
            reroutes: 0,
            earlier: (false, Tick(0)),
            stage: RequestStage::Routing {
                lookup: Lookup::new(position.unwrap_or(Position(0)), self.gateway.known_nodes.chord_peers()),
                asked: None,
            },
            wake_us: 0,
        };
        let op = self.new_op();
        self.route(op, pending);
    }

    /// Forwards a request if the route to its ring position is cached, and otherwise looks the route up.
    fn route(&mut self, op: OpId, mut pending: PendingRequest) {
        let RequestSubject::Request(request) = &pending.subject else {
            return self.look_up_route(op, pending);
        };
        let known_nodes = &self.gateway.known_nodes;
        let candidates = match pending.position {
            None => Some(known_nodes.rotated(op.0).into()),
            Some(to) => {
                let nodes = self.gateway.routes.nodes_of(self.now, to);
                // Look the route up again if all its nodes have been evicted from the known nodes as idle.
                let nodes = nodes.filter(|nodes| nodes.iter().any(|node| known_nodes.knows(*node)));
                let homes = homes_in_turn(&request.what, || self.gateway.routes.suggests_witness());
                nodes.map(|nodes| forward_candidates(nodes, homes, turn_of(&request.what, op)))
            }
        };
        match candidates {
            Some(candidates) => {
                pending.stage = RequestStage::Forwarding(
                    ForwardAttempt::new(candidates, pending.deadline_us)
                        .after_earlier_attempts(pending.earlier.0, pending.earlier.1),
                );
                self.forward(op, pending);
            }
            None => self.look_up_route(op, pending),
        }
    }

    /// Queries the next node of a request's Chord lookup, or ends the lookup if no node is left.
    fn look_up_route(&mut self, op: OpId, mut pending: PendingRequest) {
        let RequestStage::Routing { lookup, asked } = &mut pending.stage else {
            return;
        };
        if let Some(next) = lookup.next() {
            *asked = Some(next.node);
            let wait_ms = if self.gateway.known_nodes.is_up(next.node) {
                let message = Message::Find {
                    op,
                    to: lookup.to(),
                    dead: lookup.dead().to_vec(),
                };
                self.send(next.node, message, None);
                FIND_WAIT_MS
            } else {
                // Wait longer for a node that a lookup has just named, because the gateway is still connecting to it.
                2 * FIND_WAIT_MS
            };
            let until_us = self.now.after_ms(wait_ms).min(pending.deadline_us);
            return self.store_until(op, pending, until_us);
        }
        if let RequestSubject::Lookup = pending.subject {
            let found = LookupResult {
                path: lookup.path().to_vec(),
                timeouts: lookup.timeouts(),
                owner: lookup.owner(),
            };
            return self.effects.push(GatewayEffect::Found(pending.token, found));
        }
        if self.now.mono_us < pending.connect_until_us {
            // No known node is reachable, perhaps only for a moment, so restart the lookup after a pause.
            *asked = None;
            *lookup = Lookup::new(lookup.to(), self.gateway.known_nodes.chord_peers());
            let until_us = self.now.after_ms(FIND_WAIT_MS).min(pending.connect_until_us);
            return self.store_until(op, pending, until_us);
        }
        let down = self.gateway.known_nodes.rotated(0);
        self.fail(&pending, false, down, false);
    }

    /// Forwards a request to the next node, or fails it if there is none.
    fn forward(&mut self, op: OpId, mut pending: PendingRequest) {
        let (RequestStage::Forwarding(attempt), RequestSubject::Request(request)) =
            (&mut pending.stage, &pending.subject)
        else {
            return;
        };
        let known_nodes = &self.gateway.known_nodes;
        let is_unresponsive = |node| known_nodes.is_unresponsive(self.now, node);
        let Some(node) = attempt.next(self.now, |node| known_nodes.is_up(node), is_unresponsive) else {
            if self.now.mono_us < pending.connect_until_us {
                let until_us = pending.connect_until_us;
                return self.store_until(op, pending, until_us);
            }
            let (may_have_begun, down) = (attempt.asked() > 0, attempt.candidates().collect());
            if let Some(pending) = self.reroute(pending, self.gateway.known_nodes.is_any_up()) {
                self.fail(&pending, may_have_begun, down, false);
            }
            return;
        };
        let needs_go_ahead = request.what.needs_go_ahead();
        if !needs_go_ahead {
            attempt.wait_ms(self.now, answer_wait_ms(&request.what) << attempt.laps().min(4));
        }
        // A node that gets a request again must see a new id, or it would drop the request as a duplicate. A write has
        // a new id at each home. A request that needs no go-ahead keeps its id when it goes to another node, since all
        // nodes may be slow and the first answer counts.
        let is_again = pending.sent_to.contains(&node) || needs_go_ahead && !pending.sent_to.is_empty();
        let op = if is_again { self.new_op() } else { op };
        if is_again {
            pending.sent_to.clear();
        }
        pending.sent_to.push(node);
        let mut request = (**request).clone();
        let left_us = pending.deadline_us.saturating_sub(self.now.mono_us);
        request.deadline_ms = u32::try_from(left_us / 1_000).unwrap_or(u32::MAX);
        let granted_up_to = attempt.granted_up_to();
        let until_us = attempt.until_us();
        let about = Some((request.request, request.deadline_ms, pending.asked_ms));
        self.send(
            node,
            Message::Forward {
                op,
                granted_up_to,
                request,
            },
            about,
        );
        self.store_until(op, pending, until_us);
    }

    fn receive(&mut self, from: NodeId, envelope: Envelope) {
        self.gateway.known_nodes.received_from(self.now, from);
        self.gateway.routes.note_stamp(&envelope.header);
        match envelope.message {
            Message::FindReply { op, route } => self.route_found(from, op, route),
            Message::GoAheadRequest { op, forward, up_to } => self.go_ahead_requested(from, op, forward, up_to),
            Message::ForwardReply { op, answer } => self.answered(from, op, answer),
            // Ignore all other messages, because nodes send none of them to gateways.
            _ => {}
        }
    }

    fn route_found(&mut self, from: NodeId, op: OpId, route: RouteReply) {
        let pending = &self.gateway.pending;
        let is_busy = |node| pending.values().any(|pending| pending.is_at(node));
        for (node, address) in &route.addresses {
            self.gateway.known_nodes.learn(self.now, *node, address, is_busy);
        }
        if let Some(key_route) = route.key_route {
            self.gateway.routes.learn(self.now, key_route);
        }
        let Some(mut pending) = self.take_request(op) else {
            return;
        };
        let RequestStage::Routing { lookup, asked } = &mut pending.stage else {
            // Ignore a late lookup reply for a request that was forwarded already, or its go-ahead would be forgotten.
            return self.store(op, pending);
        };
        if *asked == Some(from) {
            lookup.answered(ChordPeer::of(from), route.hop);
        }
        self.route(op, pending);
    }

    fn go_ahead_requested(&mut self, from: NodeId, go_ahead: OpId, op: OpId, up_to: Tick) {
        let Some(mut pending) = self.take_request(op) else {
            return;
        };
        let mut until_us = pending.wake_us;
        if let RequestStage::Forwarding(attempt) = &mut pending.stage
            && attempt.go_ahead_requested(self.now, from, up_to)
        {
            until_us = attempt.until_us();
            self.send(from, Message::GoAheadGrant { op: go_ahead, up_to }, None);
        }
        self.store_until(op, pending, until_us);
    }

    fn answered(&mut self, from: NodeId, op: OpId, answer: Answer) {
        let Some(mut pending) = self.take_request(op) else {
            return;
        };
        if let Some((work, begun_us)) = pending.disk_work()
            && !matches!(answer, Answer::ReadFailed(_) | Answer::WriteFailed(_))
        {
            self.gateway
                .response_times
                .of_mut(work)
                .measure(from, begun_us, self.now.mono_us);
        }
        let RequestStage::Forwarding(attempt) = &mut pending.stage else {
            return self.route(op, pending);
        };
        match next_step(answer, attempt.asked() > 1) {
            NextStep::Answer(answer) => self.effects.push(GatewayEffect::Answer(pending.token, answer)),
            // Ignore the refusal, because the request has been forwarded to another node by now.
            NextStep::TryOthers(_) if attempt.current().is_some_and(|node| node != from) => self.store(op, pending),
            NextStep::TryOthers(answer) => {
                attempt.refused();
                let is_up = |node| self.gateway.known_nodes.is_up(node);
                let is_final = matches!((&pending.subject, &answer),
                    (RequestSubject::Request(request), Answer::WriteFailed(error))
                        if attempt.is_final_refusal(self.now, &request.what, &error.fault, is_up));
                if !is_final && attempt.has_untried() && attempt.candidates().any(is_up) {
                    return self.forward(op, pending);
                }
                if let Some(pending) = self.reroute(pending, self.gateway.routes.has_layout_changed()) {
                    self.fail_unless_connecting(op, pending, answer);
                }
            }
        }
    }

    fn timer(&mut self) {
        while let Some((wake_us, op)) = self.gateway.timers.first().copied() {
            if wake_us > self.now.mono_us {
                return;
            }
            match self.take_request(op) {
                Some(pending) => self.timed_out(op, pending),
                None => {
                    self.gateway.timers.pop_first();
                }
            }
        }
    }

    /// Handles the timeout of a lookup or forwarded request: tries the next node, or fails at the deadline.
    fn timed_out(&mut self, op: OpId, mut pending: PendingRequest) {
        if self.now.mono_us >= pending.deadline_us {
            let may_have_begun = matches!(&pending.stage, RequestStage::Forwarding(attempt) if attempt.asked() > 0);
            return self.fail(&pending, may_have_begun, Vec::new(), true);
        }
        // Keep waiting while the disks are congested, because trying another node would only add load (rule Q2).
        if let (RequestStage::Forwarding(attempt), Some((work, _))) = (&pending.stage, pending.disk_work())
            && let Some(node) = attempt.current()
            && self
                .gateway
                .response_times
                .of_mut(work)
                .is_queued(work, node, attempt.asked_us(), self.now.mono_us)
        {
            let until_us = self.now.after_ms(JUDGE_AGAIN_MS).min(pending.deadline_us);
            return self.store_until(op, pending, until_us);
        }
        match &mut pending.stage {
            RequestStage::Routing { lookup, asked } => {
                if let Some(node) = asked.take() {
                    self.gateway.known_nodes.unanswered(self.now, node);
                    lookup.unanswered(ChordPeer::of(node));
                }
                self.route(op, pending);
            }
            RequestStage::Forwarding(attempt) => {
                if let Some(node) = attempt.home_without_go_ahead() {
                    self.gateway.known_nodes.unanswered(self.now, node);
                }
                self.forward(op, pending);
            }
        }
    }

    fn peer_up(&mut self, node: NodeId) {
        self.gateway.known_nodes.set_up(node, true);
        for op in self.pending_ops() {
            let Some(pending) = self.take_request(op) else { continue };
            match &pending.stage {
                RequestStage::Routing { asked, .. } if asked.is_none_or(|asked| asked == node) => {
                    self.route(op, pending)
                }
                RequestStage::Forwarding(attempt) if attempt.current().is_none() => self.forward(op, pending),
                _ => self.store(op, pending),
            }
        }
    }

    fn peer_down(&mut self, node: NodeId) {
        self.gateway.known_nodes.set_up(node, false);
        for op in self.pending_ops() {
            let Some(mut pending) = self.take_request(op) else {
                continue;
            };
            match &mut pending.stage {
                RequestStage::Routing { lookup, asked } if *asked == Some(node) => {
                    *asked = None;
                    lookup.unanswered(ChordPeer::of(node));
                    self.route(op, pending);
                }
                RequestStage::Forwarding(attempt) if attempt.has_lost_home(self.now, node) => self.forward(op, pending),
                _ => self.store(op, pending),
            }
        }
    }

    fn pending_ops(&self) -> Vec<OpId> {
        self.gateway.pending.keys().copied().collect()
    }

    fn fail(&mut self, pending: &PendingRequest, may_have_begun: bool, down: Vec<NodeId>, is_late: bool) {
        self.effects.push(match &pending.subject {
            RequestSubject::Request(request) => GatewayEffect::Answer(
                pending.token,
                failure(&request.what, may_have_begun || pending.earlier.0, down, is_late),
            ),
            RequestSubject::Lookup => {
                let (path, timeouts) = match &pending.stage {
                    RequestStage::Routing { lookup, .. } => (lookup.path().to_vec(), lookup.timeouts()),
                    RequestStage::Forwarding(_) => (Vec::new(), 0),
                };
                let owner = None;
                GatewayEffect::Found(pending.token, LookupResult { path, timeouts, owner })
            }
        });
    }

    fn take_request(&mut self, op: OpId) -> Option<PendingRequest> {
        let pending = self.gateway.pending.remove(&op)?;
        self.gateway.timers.remove(&(pending.wake_us, op));
        Some(pending)
    }

    fn store_until(&mut self, op: OpId, mut pending: PendingRequest, until_us: u64) {
        pending.wake_us = until_us;
        self.store(op, pending);
    }

    fn store(&mut self, op: OpId, pending: PendingRequest) {
        self.gateway.timers.insert((pending.wake_us, op));
        self.gateway.pending.insert(op, pending);
    }

    fn send(&mut self, to: NodeId, message: Message, about: Option<(crate::types::ids::RequestId, u32, u64)>) {
        let (request, deadline_ms, content_ms) = about.unwrap_or((Default::default(), 0, self.now.wall_ms));
        let header = MessageHeader {
            cluster: self.gateway.cluster,
            request,
            deadline_ms,
            content_ms,
            ..MessageHeader::default()
        };
        self.effects.push(GatewayEffect::Send(to, Envelope { header, message }));
    }
}

//! A gateway under one certificate: the core's state machine, and its connections to nodes.
//!
//! A renewed certificate gets a link of its own. The old link lives until its last request has ended,
//! so a renewal interrupts nothing.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::gateway::{Gateway, GatewayEffect, GatewayInput};
use holdfast_core::types::ids::{NodeId, Partition, Position};
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::format::message::{decode, encode};
use holdfast_core::wire::request::{Answer, ClientRequest, ReadFault};
use holdfast_core::wire::{FORMAT_LEVEL, PEER_LEVEL_MIN};
use holdfast_store::buffers;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::GatewayIdentity;
use super::registry_lease::RegistryLease;
use super::secret_messages::{QuestionMessage, RENEW_NOW, decode_answer, is_secret_message};
use crate::clock::unix_ms;
use crate::cluster::{ClusterSize, SecretAnswer, SecretQuestion};
use crate::lease_protocol::is_lease_message;
use crate::peer::{NodeConnections, NodeReceiver, SendOutcome};
use crate::random::random_u64;
use crate::tls::{CredentialsError, TlsCredentials};

/// The most requests in flight on a gateway's link. Further ones are refused as overloaded.
const REQUESTS_MAX: usize = 8_192;
/// How long a gateway that has just started tries to learn the size of the cluster.
const SIZE_WITHIN: Duration = Duration::from_secs(10);
/// A gateway is idle after this long without a request, like a node.
const IDLE_AFTER: Duration = Duration::from_secs(12);
/// Time between two attempts to learn the size of the cluster.
const SIZE_RETRY: Duration = Duration::from_millis(200);
/// How long a question about a secret waits for one node before the next is asked, too.
const NEXT_NODE_AFTER: Duration = Duration::from_millis(300);
/// How long a question about a secret waits for a first connection to a node.
const CONNECTED_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct ClusterLink {
    machine: Mutex<Gateway>,
    pub(super) connections: OnceLock<NodeConnections>,
    /// The registry's cache and lease, which all links of a gateway share.
    lease: Arc<RegistryLease>,
    waiting: Mutex<HashMap<u64, oneshot::Sender<ClientAnswer>>>,
    next_token: AtomicU64,
    started: Instant,
    /// Signalled when the gateway's state machine has changed the time at which it wants to be woken.
    timer_changed: Notify,
    /// Signalled when a node asks this gateway to renew its certificate, and so to reconnect.
    pub(super) renewal_wanted: Notify,
    /// The node that answered the last question about a secret.
    last_answered: AtomicU64,
    /// A client has sent a request since the timer last checked.
    has_activity: AtomicBool,
    on_idle: Arc<dyn Fn() + Send + Sync>,
}

/// What a waiting client receives: a request's answer, a Chord lookup's result, or an answer about a secret.
enum ClientAnswer {
    Answer(Answer),
    Found(LookupResult),
    Secret(SecretAnswer),
}

fn read_clocks(started: Instant) -> Now {
    Now {
        wall_ms: unix_ms(),
        mono_us: started.elapsed().as_micros() as u64,
    }
}

impl ClusterLink {
    pub(super) fn start(
        admitted: &GatewayIdentity,
        lease: Arc<RegistryLease>,
        on_idle: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Arc<Self>, CredentialsError> {
        let started = Instant::now();
        let now = read_clocks(started);
        let run = random_u64() >> 32;
        let machine = Gateway::new(now, admitted.cluster, run, &admitted.known_nodes);
        let link = Arc::new(Self {
            machine: Mutex::new(machine),
            connections: OnceLock::new(),
            lease,
            waiting: Mutex::new(HashMap::new()),
            next_token: AtomicU64::new(1),
            started,
            timer_changed: Notify::new(),
            renewal_wanted: Notify::new(),
            last_answered: AtomicU64::new(random_u64()),
            has_activity: AtomicBool::new(true),
            on_idle,
        });
        let receiver = Arc::new(NodeMessages(Arc::downgrade(&link)));
        let credentials = TlsCredentials {
            cluster: admitted.cluster,
            node: admitted.gateway,
            authority: admitted.authority.clone(),
            certificate: admitted.certificate.clone(),
            key: admitted.key.clone(),
        };
        let connections = NodeConnections::new(credentials, admitted.terms, (PEER_LEVEL_MIN, FORMAT_LEVEL), receiver)?;
        connections.connect(admitted.known_nodes.clone());
        let _ = link.connections.set(connections);
        tokio::spawn(run_timer(Arc::downgrade(&link)));
        Ok(link)
    }

    pub(super) fn nodes(&self) -> Vec<(NodeId, String, bool)> {
        self.connections.get().map(NodeConnections::status).unwrap_or_default()
    }

    pub(super) fn cached_placement(&self, to: Position) -> Option<(Partition, Vec<NodeId>)> {
        self.machine.lock().key_route(read_clocks(self.started), to)
    }

    fn unavailable(&self) -> ReadFault {
        ReadFault::Unavailable {
            needed: 1,
            reached: 0,
            down: self.nodes().into_iter().map(|(node, ..)| node).collect(),
        }
    }

    pub(super) fn known_size(&self) -> Option<ClusterSize> {
        let (members, partitions) = self.machine.lock().sizes()?;
        let members = members as usize;
        Some(ClusterSize { members, partitions })
    }

    /// Gives the gateway's state machine one input and carries out the effects that it returns.
    fn feed(&self, input: GatewayInput) {
        let mut effects = Vec::new();
        let (before, after) = {
            let mut machine = self.machine.lock();
            let before = machine.next_timer_us();
            machine.handle(read_clocks(self.started), input, &mut effects);
            (before, machine.next_timer_us())
        };
        if after != before {
            self.timer_changed.notify_one();
        }
        for effect in effects {
            self.apply_effect(effect);
        }
    }

    fn apply_effect(&self, effect: GatewayEffect) {
        let Some(connections) = self.connections.get() else {
            return;
        };
        match effect {
            GatewayEffect::Send(to, envelope) => {
                let (head, payload) = encode(&envelope);
                if let outcome @ (SendOutcome::TooLong | SendOutcome::Unknown) = connections.send(to, head, payload) {
                    tracing::error!(
                        %to,
                        ?outcome,
                        "dropped a message that cannot be sent; this is a bug, please report it"
                    );
                }
            }
            GatewayEffect::Answer(token, answer) => self.answer_client(token, ClientAnswer::Answer(answer)),
            GatewayEffect::Found(token, found) => self.answer_client(token, ClientAnswer::Found(found)),
            GatewayEffect::Connect(nodes) => connections.connect(nodes),
        }
    }

    fn answer_client(&self, token: ClientToken, answer: ClientAnswer) {
        let client = self.waiting.lock().remove(&token.0);
        if let Some(client) = client {
            let _ = client.send(answer);
        }
    }

    /// Registers a client that waits for an answer. Returns `None` if too many requests are in flight.
    fn enter(&self) -> Option<(WaitingClient<'_>, oneshot::Receiver<ClientAnswer>)> {
        self.has_activity.store(true, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        // The limit also counts the state machine's requests, because those of disconnected clients still run.
        if self.machine.lock().requests() >= REQUESTS_MAX {
            return None;
        }
        {
            let mut waiting = self.waiting.lock();
            if waiting.len() >= REQUESTS_MAX {
                return None;
            }
            waiting.insert(token, sender);
        }
        Some((WaitingClient { link: self, token }, answer))
    }

    /// Feeds an input of a client, and waits for the answer.
    async fn send_and_wait(&self, input: impl FnOnce(ClientToken) -> GatewayInput) -> Option<ClientAnswer> {
        let (client, answer) = self.enter()?;
        self.feed(input(ClientToken(client.token)));
        answer.await.ok()
    }

    pub(super) async fn handle(&self, request: ClientRequest) -> Option<Answer> {
        match self.send_and_wait(|token| GatewayInput::Client(token, request)).await? {
            ClientAnswer::Answer(answer) => Some(answer),
            _ => None,
        }
    }

    pub(super) async fn lookup(&self, to: Position) -> Option<LookupResult> {
        match self.send_and_wait(|token| GatewayInput::Find(token, to)).await? {
            ClientAnswer::Found(found) => Some(found),
            _ => None,
        }
    }

    /// Asks one node after another until the caller gives up. The node that answered last comes
    /// first, so a frozen node delays few questions. A forwarded request goes to one node, chosen at random.
    pub(super) async fn ask_about_secret(
        &self,
        key_id: &str,
        fingerprint: &str,
        question: SecretQuestion,
    ) -> Result<SecretAnswer, ReadFault> {
        let ((client, mut answer), connections) =
            self.enter().zip(self.connections.get()).ok_or(ReadFault::Overloaded)?;
        let message = QuestionMessage {
            number: client.token,
            key_id: key_id.to_owned(),
            fingerprint: fingerprint.to_owned(),
            question,
        };
        let (begun, mut from) = (Instant::now(), self.last_answered.load(Ordering::Relaxed));
        let (is_repeatable, mut is_sent) = (!matches!(message.question, SecretQuestion::Forward(_)), false);
        if !is_repeatable {
            from = random_u64();
        }
        loop {
            match connections.next_connected(NodeId(from)) {
                _ if is_sent && !is_repeatable => {}
                Some(node) => {
                    connections.send(node, message.encode(), Bytes::new());
                    (from, is_sent) = (node.0.wrapping_add(1), true);
                }
                None if begun.elapsed() > CONNECTED_WITHIN => return Err(self.unavailable()),
                None => {}
            }
            match tokio::time::timeout(NEXT_NODE_AFTER, &mut answer).await {
                Ok(Ok(ClientAnswer::Secret(answer))) => return Ok(answer),
                Ok(_) => return Err(ReadFault::Damaged),
                Err(_) => {}
            }
        }
    }

    /// The size of the cluster. If it is unknown, this looks up a random position, whose answer includes the size.
    pub(super) async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        let begun = Instant::now();
        loop {
            if let Some(sizes) = self.known_size() {
                return Ok(sizes);
            }
            if begun.elapsed() > SIZE_WITHIN {
                return Err(self.unavailable());
            }
            self.lookup(Position(random_u64())).await.ok_or(ReadFault::Overloaded)?;
            if self.known_size().is_none() {
                tokio::time::sleep(SIZE_RETRY).await;
            }
        }
    }
}

/// Removes a waiting client when it stops waiting early.
struct WaitingClient<'a> {
    link: &'a ClusterLink,
    token: u64,
}

impl Drop for WaitingClient<'_> {
    fn drop(&mut self) {
        let mut waiting = self.link.waiting.lock();
        waiting.remove(&self.token);
    }
}

/// Hands messages of nodes to the state machine.
struct NodeMessages(Weak<ClusterLink>);

impl NodeMessages {
    fn feed(&self, input: GatewayInput) {
        if let Some(link) = self.0.upgrade() {
            link.feed(input);
        }
    }
}

impl NodeReceiver for NodeMessages {
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
        if head == RENEW_NOW
            && let Some(link) = self.0.upgrade()
        {
            return link.renewal_wanted.notify_one();
        }
        if is_lease_message(&head) {
            if let Some(link) = self.0.upgrade()
                && let Some(connections) = link.connections.get()
            {
                link.lease.receive(connections, from, &head);
            }
            return;
        }
        if is_secret_message(&head)
            && let (Ok((number, answer)), Some(link)) = (decode_answer(&head), self.0.upgrade())
        {
            link.last_answered.store(from.0, Ordering::Relaxed);
            return link.answer_client(ClientToken(number), ClientAnswer::Secret(answer));
        }
        match decode(head, payload) {
            Ok(envelope) => self.feed(GatewayInput::Peer(from, envelope)),
            Err(error) => tracing::error!(
                %from,
                ?error,
                "ignored a message that cannot be decoded; run gateway and nodes in the same version"
            ),
        }
    }

    fn up(&self, node: NodeId) {
        self.feed(GatewayInput::PeerUp(node));
    }

    fn down(&self, node: NodeId) {
        self.feed(GatewayInput::PeerDown(node));
    }
}

/// Wakes the state machine when it wants to be woken, and reports when the gateway becomes idle.
/// Ends when the link is dropped.
async fn run_timer(link: Weak<ClusterLink>) {
    let (mut active_at, mut is_idle) = (Instant::now(), false);
    loop {
        let Some(running) = link.upgrade() else { return };
        let (next_us, requests) = {
            let machine = running.machine.lock();
            (machine.next_timer_us(), machine.requests())
        };
        let now_us = read_clocks(running.started).mono_us;
        if next_us.is_some_and(|at_us| at_us <= now_us) {
            running.feed(GatewayInput::Timer);
            continue;
        }
        if running.has_activity.swap(false, Ordering::Relaxed) || requests > 0 {
            (active_at, is_idle) = (Instant::now(), false);
        } else if !is_idle && active_at.elapsed() >= IDLE_AFTER {
            is_idle = true;
            buffers::release();
            (running.on_idle)();
        }
        let changed = running.timer_changed.notified();
        // The timer also wakes every few seconds, to notice that the link was dropped or has become idle.
        let wait = next_us.map_or(Duration::from_secs(5), |at_us| Duration::from_micros(at_us - now_us));
        let _ = tokio::time::timeout(wait, changed).await;
    }
}

//! A running gateway. The core's gateway state machine decides; this module connects it to clients
//! and nodes. A gateway has no disk, and no port for nodes: it dials them. It learns about the
//! cluster when it is admitted, and from the answers of nodes.

mod admission;
mod registry_cache;
mod token;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::effect::ClientToken;
use holdfast_core::gateway::{Gateway, GatewayEffect, GatewayInput};
use holdfast_core::ids::{NodeId, Partition, Position, RequestId};
use holdfast_core::registry::{Registry, RegistryEntry};
use holdfast_core::request::{Answer, ClientRequest, ReadFault, Request};
use holdfast_core::time::Now;
use holdfast_core::wire::message::{decode, encode};
use tokio::sync::{Notify, oneshot};

pub use admission::{GatewayAdmission, GatewayAdmissionError, GatewayIdentity, request_admission};
pub use token::GatewayToken;

use crate::buffers;
use crate::client::{CachedEntry, ClusterClient, ClusterClientConfig, ClusterSize, RequestHandler};
use crate::peer::{CredentialsError, NodeConnections, NodeReceiver, SendOutcome, TlsCredentials};
use crate::runtime::random_u64;
use registry_cache::RegistryCache;

/// Requests in flight. Further ones are refused as overloaded.
const REQUESTS_MAX: usize = 8_192;
/// How long a gateway that has just started tries to learn the size of the cluster.
const SIZE_WITHIN: Duration = Duration::from_secs(10);
/// A gateway is idle after this long without a request, like a node.
const IDLE_AFTER: Duration = Duration::from_secs(12);
/// Time between two attempts to learn the size of the cluster.
const SIZE_RETRY: Duration = Duration::from_millis(200);

/// A running gateway. Clones share it.
#[derive(Clone)]
pub struct RunningGateway {
    inner: Arc<Inner>,
    client: ClusterClient,
}

struct Inner {
    machine: Mutex<Gateway>,
    connections: OnceLock<NodeConnections>,
    waiting: Mutex<HashMap<u64, oneshot::Sender<ClientAnswer>>>,
    next_token: AtomicU64,
    started: Instant,
    /// Signalled when the time has changed at which the state machine wants to be woken.
    timer_changed: Notify,
    cache: RegistryCache,
    me: NodeId,
    /// A client has sent a request since the timer last checked.
    has_activity: AtomicBool,
    on_idle: Box<dyn Fn() + Send + Sync>,
}

/// The answer to a client.
enum ClientAnswer {
    Answer(Answer),
    Found(LookupResult),
}

impl RunningGateway {
    /// Starts an admitted gateway. `on_idle` is called once each time it becomes idle. Must be
    /// called within a tokio runtime. Fails when the certificate cannot be used.
    pub fn start(
        admitted: &GatewayIdentity,
        body_bytes_max: u64,
        commit_within_ms: u64,
        on_idle: Box<dyn Fn() + Send + Sync>,
    ) -> Result<Self, CredentialsError> {
        let started = Instant::now();
        let now = read_clocks(started);
        let run = random_u64() >> 32;
        let machine = Gateway::new(now, admitted.cluster, run, &admitted.known_nodes, None);
        let inner = Arc::new(Inner {
            machine: Mutex::new(machine),
            connections: OnceLock::new(),
            waiting: Mutex::new(HashMap::new()),
            next_token: AtomicU64::new(1),
            started,
            timer_changed: Notify::new(),
            cache: RegistryCache::default(),
            me: admitted.gateway,
            has_activity: AtomicBool::new(true),
            on_idle,
        });
        let receiver = Arc::new(NodeMessages(Arc::downgrade(&inner)));
        let credentials = TlsCredentials {
            cluster: admitted.cluster,
            node: admitted.gateway,
            authority: admitted.authority.clone(),
            certificate: admitted.certificate.clone(),
            key: admitted.key.clone(),
        };
        let connections = NodeConnections::new(credentials, (1, 1), receiver)?;
        connections.connect(admitted.known_nodes.clone());
        let _ = inner.connections.set(connections);
        tokio::spawn(run_timer(Arc::downgrade(&inner)));
        let client = ClusterClient::new(
            inner.clone(),
            ClusterClientConfig {
                root: admitted.root.clone(),
                context_key: admitted.context_key,
                body_bytes_max,
                commit_within_ms,
            },
        );
        Ok(Self { inner, client })
    }

    /// The client through which front ends send requests to the cluster.
    #[must_use]
    pub const fn client(&self) -> &ClusterClient {
        &self.client
    }

    /// This gateway's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.me
    }

    /// The nodes to which this gateway keeps connections: id, address, and whether it is connected.
    #[must_use]
    pub fn nodes(&self) -> Vec<(NodeId, String, bool)> {
        self.inner
            .connections
            .get()
            .map(NodeConnections::status)
            .unwrap_or_default()
    }

    /// The size of the cluster. `None`: no node has told it yet.
    #[must_use]
    pub fn cluster_size(&self) -> Option<ClusterSize> {
        self.inner.known_size()
    }

    /// Looks up the node that is responsible for a position in the Chord ring. `None`: too much is
    /// in flight.
    pub async fn lookup(&self, to: Position) -> Option<LookupResult> {
        self.inner.lookup(to).await
    }

    /// The partition of a position and the nodes that hold it, best first. `None`: no node has told
    /// them lately.
    #[must_use]
    pub fn cached_placement(&self, to: Position) -> Option<(Partition, Vec<NodeId>)> {
        self.inner.lock().key_route(read_clocks(self.inner.started), to)
    }
}

fn read_clocks(started: Instant) -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now {
        wall_ms: wall.as_millis() as u64,
        mono_us: started.elapsed().as_micros() as u64,
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, Gateway> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_size(&self) -> Option<ClusterSize> {
        let (members, partitions) = self.lock().sizes()?;
        let members = members as usize;
        Some(ClusterSize { members, partitions })
    }

    /// Gives the state machine one input and carries out its effects.
    fn feed(&self, input: GatewayInput) {
        let mut effects = Vec::new();
        let (before, after) = {
            let mut machine = self.lock();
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
        let client = self
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&token.0);
        if let Some(client) = client {
            let _ = client.send(answer);
        }
    }

    /// Feeds an input of a client, and waits for the answer.
    async fn send_and_wait(&self, input: impl FnOnce(ClientToken) -> GatewayInput) -> Option<ClientAnswer> {
        self.has_activity.store(true, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        // Requests of clients that went away still run, so they count.
        if self.lock().requests() >= REQUESTS_MAX {
            return None;
        }
        {
            let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            if waiting.len() >= REQUESTS_MAX {
                return None;
            }
            waiting.insert(token, sender);
        }
        let _client = WaitingClient { inner: self, token };
        self.feed(input(ClientToken(token)));
        answer.await.ok()
    }

    async fn lookup(&self, to: Position) -> Option<LookupResult> {
        match self.send_and_wait(|token| GatewayInput::Find(token, to)).await? {
            ClientAnswer::Found(found) => Some(found),
            ClientAnswer::Answer(_) => None,
        }
    }
}

/// Removes a waiting client when it stops waiting early.
struct WaitingClient<'a> {
    inner: &'a Inner,
    token: u64,
}

impl Drop for WaitingClient<'_> {
    fn drop(&mut self) {
        let mut waiting = self.inner.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.remove(&self.token);
    }
}

#[async_trait]
impl RequestHandler for Inner {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        let request = ClientRequest {
            request,
            deadline_ms,
            what,
        };
        match self.send_and_wait(|token| GatewayInput::Client(token, request)).await? {
            ClientAnswer::Answer(answer) => Some(answer),
            ClientAnswer::Found(_) => None,
        }
    }

    fn registry(&self) -> Arc<Registry> {
        self.cache.buckets(Instant::now())
    }

    fn cached_entry(&self, row_key: &str) -> CachedEntry {
        self.cache.entry(row_key, Instant::now())
    }

    /// A gateway starts without keys, so it also lacks those whose ids an operator chose.
    fn is_worth_reading(&self, id: &str) -> bool {
        crate::client::is_valid_key_id(id)
    }

    fn note_entry(&self, entry: &RegistryEntry, as_of: Instant) {
        self.cache.note_entry(entry, as_of);
    }

    /// Any lookup brings the first placement of a key, and with it the size of the cluster.
    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        let begun = Instant::now();
        loop {
            if let Some(sizes) = self.known_size() {
                return Ok(sizes);
            }
            if begun.elapsed() > SIZE_WITHIN {
                let down = self.connections.get().map(NodeConnections::status).unwrap_or_default();
                return Err(ReadFault::Unavailable {
                    needed: 1,
                    reached: 0,
                    down: down.into_iter().map(|(node, ..)| node).collect(),
                });
            }
            self.lookup(Position(random_u64())).await.ok_or(ReadFault::Overloaded)?;
            if self.known_size().is_none() {
                tokio::time::sleep(SIZE_RETRY).await;
            }
        }
    }
}

/// Hands messages of nodes to the state machine.
struct NodeMessages(Weak<Inner>);

impl NodeMessages {
    fn feed(&self, input: GatewayInput) {
        if let Some(inner) = self.0.upgrade() {
            inner.feed(input);
        }
    }
}

impl NodeReceiver for NodeMessages {
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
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
/// Ends when the gateway is dropped.
async fn run_timer(inner: Weak<Inner>) {
    let (mut active_at, mut is_idle) = (Instant::now(), false);
    loop {
        let Some(running) = inner.upgrade() else { return };
        let (next_us, requests) = {
            let machine = running.lock();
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
        // Also woken now and then, to notice that the gateway was dropped or has become idle.
        let wait = next_us.map_or(Duration::from_secs(5), |at_us| Duration::from_micros(at_us - now_us));
        let _ = tokio::time::timeout(wait, changed).await;
    }
}

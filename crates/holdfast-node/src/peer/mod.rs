//! Connections between nodes: opaque messages in frames, over TCP with mutual TLS.
//!
//! Each node dials every other member, and sends requests and replies alike on the connections that
//! it dialled. On accepted connections it only receives and answers pings. So both directions work
//! the same way, the two nodes need not agree whose connection to keep, and the loss of a
//! connection says at once that nothing can be sent: [`PeerReceiver::down`].
//!
//! Small messages to a peer share one connection, in order, many to a write. Large ones travel one
//! at a time on a few further connections, where TCP does the flow control. Those of clients go
//! before those of background work. Between the workers of one machine, all messages travel on Unix sockets.
//!
//! **Invariants:**
//! - Memory is bounded: queues by bytes, frames by the limits in [`frame`], connections by their
//!   number for each peer and for unauthenticated clients.
//! - [`PeerConnections::send`] never waits.
//! - A message is delivered at most once. Within a session, small messages arrive in order.
//! - No message outlives its session. The core is not told about lost messages; its timers expect
//!   them. It is told about those that are long on their way, for which its timers wait (rule Z1).
//!
//! **Weak:** large messages may overtake small ones and each other. If two processes run with the same node id, each
//! keeps ending the other's sessions, until an operator stops one (rule F7).

mod accept;
mod dial;
pub mod frame;
mod frame_io;
mod gateway_sessions;
mod handshake;
mod key_offers;
mod link_reports;
mod log_limiter;
mod member_lists;
mod neighbour_reads;
mod node_connections;
mod outbox;
mod payload_offset;
mod pings;
mod record;
mod transit;
mod unix_socket;

pub use accept::configure_socket;
pub use frame::Hello;
pub use frame_io::{Frame, FrameReader, FrameWriter, WireError};
pub(crate) use gateway_sessions::GATEWAY_CHECK_EVERY;
#[cfg(test)]
pub use handshake::accept as accept_tls;
pub use handshake::{HandshakeError, TlsConnection, dial as dial_tls};
pub(crate) use key_offers::KeyHolder;
pub use log_limiter::LogLimiter;
pub use neighbour_reads::OnPieceRead;
pub use node_connections::{NodeConnections, NodeReceiver};
pub use outbox::SendOutcome;
pub use transit::Ticket;

use crate::random::random_u128;
use crate::tls::{CredentialsError, TlsCredentials, names_node};

use bytes::Bytes;
use frame::Lane;
use futures_util::future::BoxFuture;
use holdfast_core::types::erasure::PieceRange;
use holdfast_core::types::ids::{ActorId, NodeId};
use holdfast_core::wire::link::LinkReport;
use holdfast_core::wire::message::OpId;
use outbox::{OutgoingMessage, PeerOutbox};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::task::AbortHandle;

/// Receives messages and connection changes of peers. Called on tokio tasks, so an implementation
/// must not block for long. While it runs, nothing more is read from that connection, and this is
/// how a busy node slows its peers down.
pub trait PeerReceiver: Send + Sync + 'static {
    /// A message from a member. Small ones of a session arrive in the order in which they were
    /// sent.
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes);
    /// Reports that a member is connected, so messages to it are sent from now on.
    fn up(&self, peer: &Hello);
    /// Reports that a member is disconnected. Messages to it are dropped from now on, and recent ones may be lost.
    fn down(&self, peer: NodeId);
    /// Reports that a connected member has no connection back to this node, and so cannot answer, or that it has one again.
    fn one_way(&self, peer: NodeId, is_one_way: bool) {
        let _ = (peer, is_one_way);
    }
    /// A member has answered a ping.
    fn pinged(&self, peer: NodeId, round_trip_us: u64) {
        let _ = (peer, round_trip_us);
    }
    /// Messages to a member have long been on their way.
    fn link_report(&self, peer: NodeId, report: LinkReport) {
        let _ = (peer, report);
    }
    /// Reads a range of this node's disk for another worker of its machine, without waiting for the disk.
    fn read_piece(&self, _: PieceRange, on_read: OnPieceRead) {
        on_read(None);
    }

    /// Called right before queued messages are written to a member or a gateway. If it returns `false`, they are dropped.
    fn prepare_to_send(&self) -> bool;

    /// The members as this node knows them, for a node with which it has no session.
    fn member_list(&self) -> Vec<u8> {
        Vec::new()
    }
    /// Accepts the member list of a node without a session. The sender has a node's certificate, but may be no member.
    fn take_member_list(&self, from: NodeId, list: &[u8]) {
        let _ = (from, list);
    }
    /// A message from a gateway, which may ask for far less than a member.
    fn gateway_message(&self, from: &Hello, head: Bytes, payload: Bytes) {
        let _ = (from, head, payload);
    }
    /// Whether a gateway is still served, or why not. `is_idle`: no message depends on the answer,
    /// so it is not worth a request to other members.
    fn check_gateway(&self, gateway: &Hello, is_idle: bool) -> BoxFuture<'static, Result<(), &'static str>> {
        let _ = (gateway, is_idle);
        Box::pin(async { Ok(()) })
    }
}

/// Serves clients that have no certificate yet: nodes that register (see [`crate::founding`]), and
/// gateways that ask for admission.
pub trait UnauthenticatedHandler: Send + Sync + 'static {
    /// Takes over a connection whose TLS handshake is done. Must limit how many it keeps.
    fn serve(self: Arc<Self>, reader: FrameReader, writer: FrameWriter, address: SocketAddr);
}

/// The address of a member's node port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    pub id: NodeId,
    /// The member's `host:port`. The name is resolved anew for each dial.
    pub address: String,
}

/// Limits for the messages that wait for one peer.
#[derive(Clone, Copy, Debug)]
pub struct PeerLimits {
    /// The most bytes of small messages that may be queued for one peer.
    pub small_queue_bytes_max: usize,
    /// The most bytes of large messages queued for one peer. Queues of other replicas share these bytes in memory.
    pub bulk_queue_bytes_max: usize,
    /// The number of connections for large messages to one peer.
    pub bulk_connections: usize,
}

impl Default for PeerLimits {
    fn default() -> Self {
        // 16 MiB are some ten thousand small messages, or 64 of the largest: more than a second of work. The limit for
        // large messages (chunks of 4 MiB) binds only replies, because each write limits its own pieces. Four
        // connections keep a link of 10 Gbit/s busy while one of them waits for the receiver.
        Self {
            small_queue_bytes_max: 16 << 20,
            bulk_queue_bytes_max: 64 << 20,
            bulk_connections: 4,
        }
    }
}

/// Settings of [`PeerConnections`].
pub struct PeerConfig {
    /// Certificate, key and authority. They also name this node and its cluster.
    pub credentials: TlsCredentials,
    /// The incarnation of this node's disk (rule S1).
    pub actor: ActorId,
    /// The number of this start (rule S1).
    pub boot: u64,
    /// The oldest and the newest format level that this version understands (rule L8).
    pub format_levels: (u16, u16),
    /// All members. This node may be among them, and is skipped.
    pub members: Vec<PeerAddress>,
    /// Limits for the messages that wait for one peer.
    pub limits: PeerLimits,
    /// This node is one of several that a launcher runs, and exchanges messages with them on Unix sockets.
    pub is_worker: bool,
    /// Serves nodes that want to register. With `None`, such nodes are refused.
    pub registration_handler: Option<Arc<dyn UnauthenticatedHandler>>,
    /// Serves gateways that want a certificate. `None`: they are refused.
    pub gateway_handler: Option<Arc<dyn UnauthenticatedHandler>>,
}

/// Counters of one peer since this process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerStatus {
    pub id: NodeId,
    /// Whether this node is connected to the peer.
    pub up: bool,
    /// Whether the peer has no connection back although this node has one to it, as with NAT or a firewall.
    pub is_one_way: bool,
    /// For how long `up` has had its value, at most since this process learned of the peer.
    pub unchanged_for: Duration,
    /// Whether the last dial was refused because the peer runs a release that is too old (rule L8).
    pub is_too_old: bool,
    /// Messages written to the network.
    pub sent: u64,
    /// Bytes of the messages written to the network.
    pub sent_bytes: u64,
    /// Messages dropped because the queue was full.
    pub dropped_full: u64,
    /// Messages dropped because the peer was disconnected.
    pub dropped_down: u64,
    /// Messages received.
    pub received: u64,
    /// Bytes of the messages received.
    pub received_bytes: u64,
    /// The latest round trip of a ping, or 0 if none was answered yet.
    pub round_trip_us: u64,
    /// How often this node has connected to the peer.
    pub connects: u64,
    /// Dials that had to wait, because too many others were being retried after a slow failure.
    pub dial_waits: u64,
    /// Connections for which this worker could not open a Unix socket. That is normal if the peer is on another machine.
    pub tls_fallbacks: u64,
    /// Large payloads that went through the Unix socket, because shared memory had no room for them.
    pub unshared_payloads: u64,
    /// Ranges of this neighbour's disk that were read through the cores, because its socket for reads was failing or late.
    pub read_fallbacks: u64,
}

/// This node's outgoing connection state for one other member.
struct Peer {
    id: NodeId,
    address: Mutex<String>,
    /// The address at which a search of the seeds has found the member. Only the next dial goes there, because the
    /// member's own address may be a name that outlives this IP address.
    found_at: Mutex<Option<SocketAddr>>,
    outbox: PeerOutbox,
    reads: neighbour_reads::NeighbourReader,
    /// When the member last acknowledged bytes that were waiting in the send queue, where they may delay a ping.
    backlog_moved: Mutex<Option<Instant>>,
    is_one_way: AtomicBool,
    /// When the last session began or ended.
    changed_at: Mutex<Instant>,
    /// The newest format level that the member has named in a greeting. 0: it has not greeted yet.
    level: AtomicU16,
    /// Whether the last dial ended in a refusal, as opposed to a session or a failure of the network.
    is_refused: AtomicBool,
    /// Signalled when there is a reason to dial before the backoff ends.
    redial: Notify,
}

struct Shared {
    config: PeerConfig,
    process: u128,
    receiver: Arc<dyn PeerReceiver>,
    keys: Box<dyn KeyHolder>,
    /// Tells the existing outgoing sessions to reconnect. Each holds a receiver of this channel until it has done so.
    reconnect: Mutex<watch::Sender<()>>,
    peers: RwLock<BTreeMap<NodeId, (Arc<Peer>, AbortHandle)>>,
    dial_turns: Semaphore,
    accepted: accept::AcceptedSessions,
    gateways: gateway_sessions::GatewaySessions,
    log_limiter: LogLimiter,
    buffer_files: Arc<unix_socket::BufferFiles>,
}

impl Shared {
    fn hello(&self, session: u128, lane: Lane) -> Hello {
        Hello {
            cluster: self.config.credentials.cluster,
            node: self.config.credentials.node,
            actor: self.config.actor,
            boot: self.config.boot,
            format_levels: self.config.format_levels,
            process: self.process,
            session,
            lane,
        }
    }

    fn new_outbox(&self, limits: &PeerLimits) -> PeerOutbox {
        let receiver = Arc::clone(&self.receiver);
        PeerOutbox::new(limits.small_queue_bytes_max, limits.bulk_queue_bytes_max)
            .with_barrier(Box::new(move || receiver.prepare_to_send()))
    }

    fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        let peers = self.peers.read();
        peers.get(&id).map(|(peer, _)| peer.clone())
    }

    /// Whether a certificate is that of another present member.
    fn names_peer(&self, certificate: &rustls::pki_types::CertificateDer<'_>) -> bool {
        let peers = self.peers.read();
        peers
            .keys()
            .any(|id| names_node(certificate, *id, self.config.credentials.cluster))
    }

    /// Why this greeting cannot be accepted. The text appears in the logs of both nodes.
    fn refusal_reason(&self, theirs: &Hello) -> Option<String> {
        let (ours, levels) = (&self.config.credentials, self.config.format_levels);
        if theirs.cluster != ours.cluster {
            return Some(format!(
                "the two nodes belong to different clusters, {} and {}",
                theirs.cluster, ours.cluster
            ));
        }
        if theirs.format_levels.0 > levels.1 || theirs.format_levels.1 < levels.0 {
            return Some(format!(
                "the two nodes have no common format level: one speaks levels {} to {}, the other {} to {}; upgrade \
                 the older one",
                theirs.format_levels.0, theirs.format_levels.1, levels.0, levels.1
            ));
        }
        None
    }

    fn set_members(self: &Arc<Self>, members: Vec<PeerAddress>) {
        let me = self.config.credentials.node;
        let wanted: BTreeMap<NodeId, String> = members
            .into_iter()
            .filter(|member| member.id != me)
            .map(|member| (member.id, member.address))
            .collect();
        let mut peers = self.peers.write();
        peers.retain(|id, (_, dialling)| {
            let stays = wanted.contains_key(id);
            if !stays {
                dialling.abort();
                self.accepted.disconnect(*id);
            }
            stays
        });
        for (id, address) in wanted {
            if let Some((peer, _)) = peers.get(&id) {
                let mut known = peer.address.lock();
                if *known != address {
                    *known = address;
                    peer.redial.notify_one();
                }
                continue;
            }
            let peer = Arc::new(Peer {
                id,
                address: Mutex::new(address),
                found_at: Mutex::new(None),
                outbox: self.new_outbox(&self.config.limits),
                reads: neighbour_reads::NeighbourReader::default(),
                backlog_moved: Mutex::new(None),
                is_one_way: AtomicBool::new(false),
                changed_at: Mutex::new(Instant::now()),
                level: AtomicU16::new(0),
                is_refused: AtomicBool::new(false),
                redial: Notify::new(),
            });
            let dialling = tokio::spawn(dial::keep_dialling(self.clone(), peer.clone())).abort_handle();
            peers.insert(id, (peer, dialling));
        }
    }
}

/// All connections of this node to other nodes. They close when it is dropped.
pub struct PeerConnections {
    shared: Arc<Shared>,
    accepting: Vec<AbortHandle>,
}

impl std::fmt::Debug for PeerConnections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers")
            .field("node", &self.shared.config.credentials.node)
            .finish_non_exhaustive()
    }
}

impl PeerConnections {
    /// Starts to accept on `listener` and to dial the members. Must be called within a tokio
    /// runtime.
    pub fn start(
        config: PeerConfig,
        listener: Arc<TcpListener>,
        receiver: Arc<dyn PeerReceiver>,
    ) -> Result<Self, CredentialsError> {
        let keys = Arc::new(config.credentials.tls()?);
        Ok(Self::start_with(config, listener, receiver, Box::new(keys)))
    }

    /// Like [`Self::start`], with keys that take the place of those in the credentials.
    pub(crate) fn start_with(
        mut config: PeerConfig,
        listener: Arc<TcpListener>,
        receiver: Arc<dyn PeerReceiver>,
        keys: Box<dyn KeyHolder>,
    ) -> Self {
        let members = std::mem::take(&mut config.members);
        let shared = Arc::new(Shared {
            config,
            process: random_u128(),
            receiver,
            keys,
            reconnect: Mutex::default(),
            peers: RwLock::default(),
            dial_turns: Semaphore::new(dial::DIAL_TURNS),
            accepted: accept::AcceptedSessions::default(),
            gateways: gateway_sessions::GatewaySessions::default(),
            log_limiter: LogLimiter::default(),
            buffer_files: Arc::default(),
        });
        // Sets the members before accepting connections, or one that is already waiting would be refused as unknown.
        shared.set_members(members);
        let mut accepting = vec![tokio::spawn(accept::accept(shared.clone(), listener)).abort_handle()];
        let listen = || {
            std::io::Result::Ok((
                unix_socket::listen(shared.process)?,
                neighbour_reads::listen(shared.process)?,
            ))
        };
        match shared.config.is_worker.then(listen) {
            Some(Ok((messages, reads))) => {
                accepting.push(tokio::spawn(unix_socket::accept(shared.clone(), messages)).abort_handle());
                let (files, receiver) = (shared.buffer_files.clone(), shared.receiver.clone());
                let read_piece = move |range, on_read| receiver.read_piece(range, on_read);
                accepting.push(tokio::spawn(neighbour_reads::accept(reads, files, read_piece)).abort_handle());
            }
            Some(Err(error)) => tracing::warn!(
                "cannot open a Unix socket: {error}. The workers use TLS instead, which costs more CPU. \
                 Allow AF_UNIX for this service"
            ),
            None => {}
        }
        Self { shared, accepting }
    }

    /// Queues a message for a member, or drops it. Never waits, and may be called from any thread.
    /// The outcome serves metrics only: even a queued message may be lost.
    pub fn send(&self, to: NodeId, head: Vec<u8>, payload: Bytes) -> SendOutcome {
        self.send_with_ticket(to, head, payload, None)
    }

    /// Like [`Self::send`], for a message that may carry bytes of objects.
    pub fn send_with_ticket(&self, to: NodeId, head: Vec<u8>, payload: Bytes, ticket: Option<Ticket>) -> SendOutcome {
        let peers = self.shared.peers.read();
        match peers.get(&to) {
            Some((peer, _)) => peer.outbox.push(OutgoingMessage { head, payload, ticket }),
            None if to == self.shared.config.credentials.node => SendOutcome::Unknown,
            // A receiver that is no member can only be a gateway, which may have disconnected.
            None => self.shared.gateways.send(to, OutgoingMessage::new(head, payload)),
        }
    }

    /// Begins to read a range from the disk of another worker of this machine. Returns `None` if the member is no such
    /// worker, or takes no reads now. The channel closes if the read fails.
    #[must_use]
    pub fn read_from_neighbour(&self, member: NodeId, range: PieceRange) -> Option<oneshot::Receiver<Bytes>> {
        self.shared.peer(member)?.reads.read(range)
    }

    /// Counts a message that was dropped before it reached the member's queue, because too much was waiting.
    pub fn count_overflow(&self, to: NodeId) {
        if let Some(peer) = self.shared.peer(to) {
            peer.outbox.counters.dropped_full.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Drops the pieces and records that an operation has queued for a member. Returns whether there were any.
    #[must_use]
    pub fn withdraw(&self, to: NodeId, op: OpId) -> bool {
        self.shared.peer(to).is_some_and(|peer| peer.outbox.withdraw(op) > 0)
    }

    /// Replaces the list of members: dials new ones, disconnects removed ones, and takes over
    /// changed addresses. A connection that stands stays until it breaks. Must be called within a
    /// tokio runtime.
    pub fn set_members(&self, members: Vec<PeerAddress>) {
        self.shared.set_members(members);
    }

    /// Asks which member listens at an address, and dials it there unless it is connected.
    pub async fn look_at(&self, address: SocketAddr) -> Result<(), WireError> {
        let id = dial::identify(&self.shared, address).await?;
        // Member lists are exchanged, as that node may know members that we do not.
        let _ = member_lists::exchange(&self.shared, address.to_string()).await;
        if let Some(peer) = self.shared.peer(id).filter(|peer| !peer.outbox.is_up()) {
            *peer.found_at.lock() = Some(address);
            peer.redial.notify_one();
        }
        Ok(())
    }

    /// Disconnects the gateways whose certificates, in DER, fail this test.
    pub fn retain_gateways(&self, is_trusted: impl Fn(&[u8]) -> bool) {
        self.shared.gateways.retain(is_trusted);
    }

    /// The connected gateways.
    #[must_use]
    pub fn gateway_ids(&self) -> Vec<NodeId> {
        self.shared.gateways.ids()
    }

    /// How many gateways are connected.
    #[must_use]
    pub fn gateways(&self) -> usize {
        self.shared.gateways.count()
    }

    /// Whether messages to this member are sent at present, and it is not known to lack a way back.
    #[must_use]
    pub fn is_up(&self, id: NodeId) -> bool {
        self.shared
            .peer(id)
            .is_some_and(|peer| peer.outbox.is_up() && !peer.is_one_way.load(Ordering::Relaxed))
    }

    /// Counters of every peer, for metrics and the status page.
    #[must_use]
    pub fn status(&self) -> Vec<PeerStatus> {
        let too_old = 1..self.shared.config.format_levels.0;
        let peers = self.shared.peers.read();
        let status = |peer: &Peer| {
            let count = &peer.outbox.counters;
            PeerStatus {
                id: peer.id,
                up: peer.outbox.is_up(),
                is_one_way: peer.is_one_way.load(Ordering::Relaxed),
                unchanged_for: peer.changed_at.lock().elapsed(),
                is_too_old: peer.is_refused.load(Ordering::Relaxed)
                    && too_old.contains(&peer.level.load(Ordering::Relaxed)),
                sent: count.sent.load(Ordering::Relaxed),
                sent_bytes: count.sent_bytes.load(Ordering::Relaxed),
                dropped_full: count.dropped_full.load(Ordering::Relaxed),
                dropped_down: count.dropped_down.load(Ordering::Relaxed),
                received: count.received.load(Ordering::Relaxed),
                received_bytes: count.received_bytes.load(Ordering::Relaxed),
                round_trip_us: count.round_trip_us.load(Ordering::Relaxed),
                connects: count.connects.load(Ordering::Relaxed),
                dial_waits: count.dial_waits.load(Ordering::Relaxed),
                tls_fallbacks: count.tls_fallbacks.load(Ordering::Relaxed),
                unshared_payloads: count.unshared_payloads.load(Ordering::Relaxed),
                read_fallbacks: peer.reads.fallbacks(),
            }
        };
        peers.values().map(|(peer, _)| status(peer)).collect()
    }
}

impl Drop for PeerConnections {
    fn drop(&mut self) {
        self.accepting.iter().for_each(AbortHandle::abort);
        let peers = self.shared.peers.read();
        for (id, (_, dialling)) in peers.iter() {
            dialling.abort();
            self.shared.accepted.disconnect(*id);
        }
        self.shared.gateways.end();
    }
}

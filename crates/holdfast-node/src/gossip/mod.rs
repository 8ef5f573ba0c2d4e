//! Gossip transport: sealed datagrams over UDP, on the same address and port number as the node's
//! TCP port.
//!
//! The core decides what gossip says. This module seals datagrams (`seal.rs`) and sends them to the
//! current address of a member (`udp_addresses.rs`). It opens, counts and hands on what arrives. A
//! datagram that no member sealed is dropped without an answer or a log line, because its sender
//! could abuse both.
//!
//! **Invariants:** [`GossipSocket::send`] never waits, neither for the socket nor for a name.
//! Only a few datagrams are kept for each member: while its name is being resolved, and until it has
//! answered (`sessions.rs`).

mod seal;
mod sessions;
mod udp_addresses;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::format::datagram::SEALED_BYTES_MAX;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use parking_lot::Mutex;
use sessions::DatagramSessions;
use udp_addresses::UdpAddresses;

use crate::clock::unix_ms;

/// The most members whose DNS names may be queued for resolution.
const LOOKUPS_MAX: usize = 64;

/// Receives the datagrams of members.
pub trait DatagramReceiver: Send + Sync + 'static {
    /// Handles an authenticated datagram from a member.
    fn datagram(&self, from: NodeId, bytes: Bytes);
}

/// Settings of a [`GossipSocket`].
pub struct GossipConfig {
    /// This node's id.
    pub node: NodeId,
    /// The gossip keys, which all members share. The first seals outgoing datagrams, and any may open incoming ones.
    pub keys: Vec<[u8; 32]>,
    /// The address to listen on: that of the node port.
    pub address: SocketAddr,
    /// All members with the `host:port` of their node ports. This node may be among them.
    pub members: Vec<(NodeId, String)>,
}

/// Counters of datagrams since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GossipCounters {
    /// Datagrams handed to the network.
    pub sent: u64,
    /// Datagrams received from members.
    pub received: u64,
    /// Received datagrams that were dropped: not from a member, damaged, or not known to be fresh.
    pub junk: u64,
    /// Datagrams that were not sent, because the address is unknown or the network refused them.
    pub unsent: u64,
}

#[derive(Default)]
struct Counters {
    sent: AtomicU64,
    received: AtomicU64,
    junk: AtomicU64,
    unsent: AtomicU64,
}

struct Shared {
    socket: UdpSocket,
    is_ipv6: bool,
    sessions: Mutex<DatagramSessions>,
    addresses: Mutex<UdpAddresses>,
    lookups: mpsc::Sender<NodeId>,
    counters: Counters,
}

/// The gossip socket of a node. It closes when this is dropped.
pub struct GossipSocket {
    shared: Arc<Shared>,
    tasks: [AbortHandle; 2],
}

impl std::fmt::Debug for GossipSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Datagrams").finish_non_exhaustive()
    }
}

impl GossipSocket {
    /// Opens the socket and starts to receive. Must be called within a tokio runtime. Fails when
    /// the port cannot be opened.
    pub fn start(config: GossipConfig, receiver: Arc<dyn DatagramReceiver>) -> io::Result<Self> {
        Self::start_on(UdpSocket::bind(config.address)?, config, receiver)
    }

    /// Like [`Self::start`], on a socket that is bound already.
    pub fn start_on(socket: UdpSocket, config: GossipConfig, receiver: Arc<dyn DatagramReceiver>) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let listening = tokio::net::UdpSocket::from_std(socket.try_clone()?)?;
        let (lookups, wanted) = mpsc::channel(LOOKUPS_MAX);
        let others = config.members.into_iter().filter(|(node, _)| *node != config.node);
        let challenge = u64::from_be_bytes(crate::random::random_bytes());
        let shared = Arc::new(Shared {
            is_ipv6: socket.local_addr()?.is_ipv6(),
            socket,
            sessions: Mutex::new(DatagramSessions::new(
                config.keys,
                config.node,
                process_stamp(),
                challenge,
            )),
            addresses: Mutex::new(UdpAddresses::new(others)),
            lookups,
            counters: Counters::default(),
        });
        let listener = tokio::spawn(listen(shared.clone(), listening, receiver));
        let resolver = tokio::spawn(resolve(shared.clone(), wanted));
        Ok(Self {
            shared,
            tasks: [listener.abort_handle(), resolver.abort_handle()],
        })
    }

    /// Sends a datagram to a member, or drops it. Never waits.
    pub fn send(&self, to: NodeId, bytes: Bytes) {
        let shared = &self.shared;
        let aim = shared.addresses.lock().target(to, Instant::now());
        if aim.needs_lookup && shared.lookups.try_send(to).is_ok() {
            shared.addresses.lock().keep_pending(to, bytes.clone());
        }
        match aim.address {
            Some(address) => shared.send_to(to, address, &bytes),
            None => count(&shared.counters.unsent),
        }
    }

    /// Replaces [`GossipConfig::keys`].
    pub fn set_keys(&self, keys: Vec<[u8; 32]>) {
        self.shared.sessions.lock().keys = keys;
    }

    /// Replaces the other members, with the `host:port` of each.
    pub fn set_members(&self, others: impl Iterator<Item = (NodeId, String)>) {
        self.shared.addresses.lock().set_members(others);
    }

    /// Whether a member's datagrams have been arriving for some seconds, and still do.
    #[must_use]
    pub fn is_heard_steadily(&self, node: NodeId) -> bool {
        self.shared.addresses.lock().is_heard_steadily(node, Instant::now())
    }

    /// Whether a datagram of a member has arrived within this time.
    #[must_use]
    pub fn was_heard_within(&self, node: NodeId, time: Duration) -> bool {
        let last = self.shared.addresses.lock().last_received(node);
        last.is_some_and(|at| at.elapsed() < time)
    }

    /// The members that were seen to run twice within this time, each with the addresses of both processes.
    #[must_use]
    pub fn twins(&self, within: Duration) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        let addresses = self.shared.addresses.lock();
        let recent = addresses.twins().filter(|(_, (at, _))| at.elapsed() < within);
        recent.map(|(node, (_, both))| (node, both)).collect()
    }

    /// The datagram counters since the process started.
    #[must_use]
    pub fn counters(&self) -> GossipCounters {
        let counters = &self.shared.counters;
        GossipCounters {
            sent: counters.sent.load(Ordering::Relaxed),
            received: counters.received.load(Ordering::Relaxed),
            junk: counters.junk.load(Ordering::Relaxed),
            unsent: counters.unsent.load(Ordering::Relaxed),
        }
    }
}

impl Drop for GossipSocket {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Shared {
    fn send_to(&self, to: NodeId, address: SocketAddr, bytes: &Bytes) {
        let sealed = self.sessions.lock().seal(to, bytes, Instant::now());
        self.transmit(sealed, address);
    }

    fn transmit(&self, sealed: Option<Vec<u8>>, address: SocketAddr) {
        let sent = match (sealed, self.reachable(address)) {
            (Some(sealed), Some(address)) => self.socket.send_to(&sealed, address).is_ok(),
            _ => false,
        };
        count(if sent {
            &self.counters.sent
        } else {
            &self.counters.unsent
        });
    }

    /// The address in the IP version of this socket, or `None` if the socket cannot reach it.
    fn reachable(&self, address: SocketAddr) -> Option<SocketAddr> {
        match address.ip() {
            IpAddr::V4(ip) if self.is_ipv6 => Some(SocketAddr::new(ip.to_ipv6_mapped().into(), address.port())),
            IpAddr::V6(_) if !self.is_ipv6 => None,
            _ => Some(address),
        }
    }
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

async fn listen(shared: Arc<Shared>, socket: tokio::net::UdpSocket, receiver: Arc<dyn DatagramReceiver>) {
    // The buffer exceeds the longest datagram by one byte, so that one which the kernel has truncated is recognized.
    let mut buffer = [0; SEALED_BYTES_MAX + 1];
    loop {
        // A receive error is ignored: it echoes an earlier datagram ("port unreachable"), not the next one.
        let Ok((length, source)) = socket.recv_from(&mut buffer).await else {
            tokio::task::yield_now().await;
            continue;
        };
        let opened = (length <= SEALED_BYTES_MAX)
            .then(|| shared.sessions.lock().open(&buffer[..length], Instant::now()))
            .flatten();
        let known = opened.filter(|opened| shared.addresses.lock().knows(opened.from));
        let Some(opened) = known else {
            count(&shared.counters.junk);
            continue;
        };
        if opened.is_newest {
            let source = SocketAddr::new(source.ip().to_canonical(), source.port());
            shared
                .addresses
                .lock()
                .note_source(opened.from, opened.process, source, Instant::now());
        }
        for reply in opened.replies {
            shared.transmit(Some(reply), source);
        }
        match opened.bytes {
            None => count(&shared.counters.junk),
            Some(bytes) if bytes.is_empty() => {}
            Some(bytes) => {
                count(&shared.counters.received);
                receiver.datagram(opened.from, bytes);
            }
        }
    }
}

async fn resolve(shared: Arc<Shared>, mut wanted: mpsc::Receiver<NodeId>) {
    while let Some(node) = wanted.recv().await {
        let Some(name) = shared.addresses.lock().name(node) else {
            continue;
        };
        let mut found: Vec<SocketAddr> = match tokio::net::lookup_host(&name).await {
            Ok(found) => found.collect(),
            Err(_) => Vec::new(),
        };
        found.retain(|address| shared.reachable(*address).is_some());
        let pending = shared.addresses.lock().resolved(node, found.first().copied());
        if let Some((address, bytes)) = pending {
            shared.send_to(node, address, &bytes);
        }
    }
}

/// Distinguishes this process from all others that ran on this node, because no two may seal with
/// the same key.
fn process_stamp() -> u64 {
    (unix_ms() << 16) | u64::from(u16::from_be_bytes(crate::random::random_bytes()))
}

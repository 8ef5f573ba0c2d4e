//! A gateway's connections to nodes (the nodes' side is [`super::gateway_sessions`]). The gateway
//! dials, and both sides send on the connections that it made, because no node can dial a gateway.
//! One connection for small messages is the session. A few more carry large ones.

use super::dial::{Backoff, send_small, write_in_time};
use super::frame::{FrameKind, Hello, Lane};
use super::frame_io::{FrameReader, FrameWriter, WireError};
use super::gateway_sessions::{send_bulk, within};
use super::handshake::{self, TlsConnection};
use super::outbox::{OutgoingMessage, PeerOutbox, SendOutcome};
use super::{PeerLimits, random_u128};
use crate::tls::gateway_terms::GatewayTerms;
use crate::tls::{CredentialsError, TlsCredentials, server_name};
use bytes::Bytes;
use holdfast_core::types::ids::{ActorId, NodeId};
use parking_lot::{Mutex, RwLock};
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{debug, info};

/// How often a gateway pings a node. This interval and the timeouts below are the same as between members.
const PING_EVERY: Duration = Duration::from_secs(4);
const PONG_WITHIN: Duration = Duration::from_secs(5);
const DIAL_WITHIN: Duration = Duration::from_secs(5);
/// A gateway's connections for large messages to each node: one carries a chunk while the other takes the next.
const BULK_CONNECTIONS: usize = 2;

/// Receives messages and connection changes of nodes.
pub trait NodeReceiver: Send + Sync + 'static {
    /// A message from a node.
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes);
    /// Reports that a node is connected, so messages to it are sent from now on.
    fn up(&self, node: NodeId);
    /// Reports that a node is disconnected, so messages to it are dropped from now on.
    fn down(&self, node: NodeId);
}

/// A gateway's connection state for one node.
struct NodeConnection {
    id: NodeId,
    address: Mutex<String>,
    outbox: PeerOutbox,
}

struct Shared {
    credentials: TlsCredentials,
    terms: GatewayTerms,
    tls: Arc<ClientConfig>,
    process: u128,
    format_levels: (u16, u16),
    receiver: Arc<dyn NodeReceiver>,
}

/// All connections of a gateway to nodes. They close when it is dropped.
pub struct NodeConnections {
    shared: Arc<Shared>,
    nodes: RwLock<BTreeMap<NodeId, (Arc<NodeConnection>, AbortHandle)>>,
}

impl NodeConnections {
    /// Creates a gateway's set of connections, which is empty at first. Fails when the certificate cannot be used.
    pub fn new(
        credentials: TlsCredentials,
        terms: GatewayTerms,
        format_levels: (u16, u16),
        receiver: Arc<dyn NodeReceiver>,
    ) -> Result<Self, CredentialsError> {
        let tls = credentials.client()?;
        let shared = Shared {
            credentials,
            terms,
            tls,
            process: random_u128(),
            format_levels,
            receiver,
        };
        Ok(Self {
            shared: Arc::new(shared),
            nodes: RwLock::default(),
        })
    }

    /// Keeps connections to these nodes and to no others. Must be called within a tokio runtime.
    pub fn connect(&self, nodes: Vec<(NodeId, String)>) {
        let wanted: BTreeMap<NodeId, String> = nodes.into_iter().collect();
        let mut nodes = self.nodes.write();
        nodes.retain(|id, (_, dialling)| {
            let stays = wanted.contains_key(id);
            if !stays {
                dialling.abort();
            }
            stays
        });
        let PeerLimits {
            small_queue_bytes_max,
            bulk_queue_bytes_max,
            ..
        } = PeerLimits::default();
        for (id, address) in wanted {
            if let Some((host, _)) = nodes.get(&id) {
                *host.address.lock() = address;
                continue;
            }
            let host = Arc::new(NodeConnection {
                id,
                address: Mutex::new(address),
                outbox: PeerOutbox::new(small_queue_bytes_max, bulk_queue_bytes_max),
            });
            let dialling = tokio::spawn(keep_dialling(self.shared.clone(), host.clone()));
            nodes.insert(id, (host, dialling.abort_handle()));
        }
    }

    /// Queues a message for a node, or drops it. Never waits.
    pub fn send(&self, to: NodeId, head: Vec<u8>, payload: Bytes) -> SendOutcome {
        let nodes = self.nodes.read();
        match nodes.get(&to) {
            Some((host, _)) => host.outbox.push(OutgoingMessage::new(head, payload)),
            None => SendOutcome::Down,
        }
    }

    /// The first connected node, searched in a circle from this id.
    pub fn next_connected(&self, from: NodeId) -> Option<NodeId> {
        let nodes = self.nodes.read();
        let mut hosts = nodes
            .range(from..)
            .chain(nodes.range(..from))
            .map(|(_, (host, _))| host);
        hosts.find(|host| host.outbox.is_up()).map(|host| host.id)
    }

    /// Every node with its address, and whether it is connected.
    pub fn status(&self) -> Vec<(NodeId, String, bool)> {
        let nodes = self.nodes.read();
        let status = |host: &NodeConnection| {
            let address = host.address.lock().clone();
            (host.id, address, host.outbox.is_up())
        };
        nodes.values().map(|(host, _)| status(host)).collect()
    }
}

impl Drop for NodeConnections {
    fn drop(&mut self) {
        let nodes = self.nodes.read();
        nodes.values().for_each(|(_, dialling)| dialling.abort());
    }
}

async fn keep_dialling(shared: Arc<Shared>, host: Arc<NodeConnection>) {
    let mut backoff = Backoff::default();
    loop {
        let (was_up, error) = session(&shared, &host).await;
        if was_up {
            info!(node = %host.id, "lost the connection to a node: {error}");
            backoff = Backoff::default();
        } else {
            debug!(node = %host.id, "cannot connect to a node, trying again: {error}");
        }
        sleep(backoff.next()).await;
    }
}

/// Reports that the node is down when the session ends, even if its task is aborted.
struct UpGuard<'a> {
    shared: &'a Shared,
    host: &'a NodeConnection,
}

impl Drop for UpGuard<'_> {
    fn drop(&mut self) {
        self.host.outbox.close();
        self.shared.receiver.down(self.host.id);
    }
}

/// Runs one session. Returns whether it was established, and why it ended.
async fn session(shared: &Arc<Shared>, host: &Arc<NodeConnection>) -> (bool, WireError) {
    let session = random_u128();
    let (reader, writer) = match dial(shared, host, session, Lane::GatewaySmall).await {
        Ok(connected) => connected,
        Err(error) => return (false, error),
    };
    // The set aborts its tasks when it is dropped, so the session's other connections end with it.
    let mut tasks: JoinSet<WireError> = JoinSet::new();
    for _ in 0..BULK_CONNECTIONS {
        tasks.spawn(carry_bulk(shared.clone(), host.clone(), session));
    }
    let _up = UpGuard { shared, host };
    host.outbox.open();
    info!(node = %host.id, "connected to a node");
    shared.receiver.up(host.id);
    let error = tokio::select! {
        error = send_small(writer, &host.outbox) => error,
        error = receive(shared, host, reader) => error,
        ended = tasks.join_next() => match ended {
            Some(Ok(error)) => error,
            _ => WireError::Closed,
        },
    };
    (true, error)
}

/// Runs a gateway's connection for large messages. It is opened at once, because the node sends most of them.
async fn carry_bulk(shared: Arc<Shared>, host: Arc<NodeConnection>, session: u128) -> WireError {
    let (mut reader, writer) = match dial(&shared, &host, session, Lane::GatewayBulk).await {
        Ok(connected) => connected,
        Err(error) => return error,
    };
    tokio::select! {
        error = send_bulk(writer, &host.outbox) => error,
        error = async {
            loop {
                match reader.next().await {
                    Ok(frame) if frame.kind == FrameKind::Message => shared.receiver.message(host.id, frame.head, frame.payload),
                    Ok(frame) => return WireError::Unexpected(frame.kind),
                    Err(error) => return error,
                }
            }
        } => error,
    }
}

/// Connects to the node, and authenticates both sides.
async fn dial(
    shared: &Shared,
    host: &NodeConnection,
    session: u128,
    lane: Lane,
) -> Result<(FrameReader, FrameWriter), WireError> {
    let dialled = async {
        let address = host.address.lock().clone();
        let stream = TcpStream::connect(&address).await?;
        super::accept::configure_socket(&stream)?;
        let credentials = &shared.credentials;
        let name = server_name(host.id, credentials.cluster)
            .ok_or_else(|| io::Error::other("the id of the node makes no valid server name"))?;
        let TlsConnection {
            mut reader, mut writer, ..
        } = handshake::dial(stream, shared.tls.clone(), name).await?;
        reader.hello().await?;
        let hello = Hello {
            cluster: credentials.cluster,
            node: credentials.node,
            actor: ActorId(shared.terms.generation),
            boot: shared.terms.until_s,
            format_levels: shared.format_levels,
            process: shared.process,
            session,
            lane,
        };
        write_in_time(&mut writer, FrameKind::Hello, &hello.encode(), &[]).await?;
        reader.expect(FrameKind::Welcome).await?;
        reader.use_large_buffer();
        Ok((reader, writer))
    };
    within(DIAL_WITHIN, "no greeting in time", dialled).await
}

/// Delivers a node's messages to the gateway. Returns once the connection ends or a ping is not answered.
async fn receive(shared: &Shared, host: &NodeConnection, mut reader: FrameReader) -> WireError {
    let due = sleep(PING_EVERY);
    tokio::pin!(due);
    let mut asked: Option<Instant> = None;
    loop {
        tokio::select! {
            frame = reader.next() => match frame {
                Ok(frame) if frame.kind == FrameKind::Message => {
                    shared.receiver.message(host.id, frame.head, frame.payload);
                }
                Ok(frame) if frame.kind == FrameKind::Pong => {
                    asked = None;
                    due.as_mut().reset(tokio::time::Instant::now() + PING_EVERY);
                }
                Ok(frame) => return WireError::Unexpected(frame.kind),
                Err(error) => return error,
            },
            () = &mut due => {
                if asked.is_some() {
                    return WireError::Io(io::Error::new(io::ErrorKind::TimedOut, "no answer to a ping"));
                }
                asked = Some(Instant::now());
                host.outbox.request_ping();
                due.as_mut().reset(tokio::time::Instant::now() + PONG_WITHIN);
            }
        }
    }
}

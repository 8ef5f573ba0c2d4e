//! Nodes for tests: identities founded together in a temporary directory, ports chosen by the
//! kernel, and received messages in a channel.

use bytes::Bytes;
use holdfast_core::types::ids::{ActorId, NodeId};
use holdfast_node::founding::{FoundedMember, NodeDescription, Registration, SettingsError, found_together};
use holdfast_node::peer::{Hello, PeerAddress, PeerConfig, PeerConnections, PeerLimits, PeerReceiver};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// A temporary directory of one test, which is removed when this is dropped.
pub struct TestDirectory(PathBuf);

impl TestDirectory {
    pub fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "holdfast-node-it-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&path).expect("scratch directory");
        Self(path)
    }

    /// A new directory within it.
    pub fn directory(&self, name: &str) -> PathBuf {
        let path = self.0.join(name);
        std::fs::create_dir_all(&path).expect("directory");
        path
    }
}

impl AsRef<Path> for TestDirectory {
    fn as_ref(&self) -> &Path {
        &self.0
    }
}

impl Drop for TestDirectory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

pub fn describe(name: &str, address: impl ToString) -> NodeDescription {
    NodeDescription {
        name: name.into(),
        node_address: address.to_string(),
        s3_address: "127.0.0.1:9000".into(),
        rest_address: "127.0.0.1:9001".into(),
        zone: "z".into(),
        host: name.into(),
        capacity_bytes: 1 << 30,
        is_witness: false,
    }
}

pub async fn listener() -> (Arc<TcpListener>, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("address");
    (Arc::new(listener), address)
}

#[derive(Debug)]
pub enum Event {
    Message(NodeId, Bytes, Bytes),
    Up(Hello),
    Down(NodeId),
    /// A message from a gateway.
    Guest(NodeId, Bytes, Bytes),
}

struct Recorder(mpsc::UnboundedSender<Event>);

impl PeerReceiver for Recorder {
    fn prepare_to_send(&self) -> bool {
        true
    }

    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
        let _ = self.0.send(Event::Message(from, head, payload));
    }

    fn up(&self, peer: &Hello) {
        let _ = self.0.send(Event::Up(*peer));
    }

    fn down(&self, peer: NodeId) {
        let _ = self.0.send(Event::Down(peer));
    }

    fn gateway_message(&self, from: &Hello, head: Bytes, payload: Bytes) {
        let _ = self.0.send(Event::Guest(from.node, head, payload));
    }
}

/// A node of the cluster under test.
pub struct TestNode {
    pub founding: FoundedMember,
    pub data: PathBuf,
    pub address: SocketAddr,
    pub listener: Arc<TcpListener>,
    pub is_worker: bool,
    pub peers: Option<PeerConnections>,
    pub events: mpsc::UnboundedReceiver<Event>,
}

impl TestNode {
    pub fn id(&self) -> NodeId {
        self.founding.identity.node
    }

    pub fn peers(&self) -> &PeerConnections {
        self.peers.as_ref().expect("started")
    }

    /// Ends all connections, as if the process had been killed. Only the listening socket stays.
    pub fn stop(&mut self) {
        self.peers = None;
    }

    pub fn start(&mut self, boot: u64, limits: PeerLimits) {
        self.start_with(boot, limits, self.founding.peers(), (1, 1));
    }

    pub fn start_with(&mut self, boot: u64, limits: PeerLimits, members: Vec<PeerAddress>, format_levels: (u16, u16)) {
        let (sender, events) = mpsc::unbounded_channel();
        self.events = events;
        let config = PeerConfig {
            credentials: self.founding.identity.credentials(),
            actor: ActorId(self.id().0 ^ 1),
            boot,
            format_levels,
            members,
            limits,
            is_worker: self.is_worker,
            registration_handler: None,
            gateway_handler: None,
        };
        self.peers =
            Some(PeerConnections::start(config, self.listener.clone(), Arc::new(Recorder(sender))).expect("start"));
    }

    /// The next event. Fails if it takes too long.
    pub async fn event(&mut self) -> Event {
        timeout(Duration::from_secs(30), self.events.recv())
            .await
            .expect("in time")
            .expect("open")
    }

    /// Waits until this node has connected to so many peers.
    pub async fn wait_up(&mut self, mut peers: usize) {
        while peers > 0 {
            match self.event().await {
                Event::Up(_) => peers -= 1,
                other => panic!("expected up, got {other:?}"),
            }
        }
    }

    pub async fn message(&mut self) -> (NodeId, Bytes, Bytes) {
        loop {
            match self.event().await {
                Event::Message(from, head, payload) => return (from, head, payload),
                Event::Up(_) | Event::Down(_) | Event::Guest(..) => {}
            }
        }
    }

    pub async fn wait_down(&mut self) -> NodeId {
        loop {
            if let Event::Down(id) = self.event().await {
                return id;
            }
        }
    }
}

/// Nodes of one cluster, not started.
pub async fn founded(scratch: &TestDirectory, count: usize) -> Vec<TestNode> {
    founded_with(scratch, count, |_| Ok(b"layout".to_vec())).await
}

/// Like [`founded`]. `compose` makes the payload of the founding.
pub async fn founded_with(
    scratch: &TestDirectory,
    count: usize,
    compose: impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError>,
) -> Vec<TestNode> {
    let mut listeners = Vec::new();
    let mut nodes = Vec::new();
    for index in 0..count {
        let (listener, address) = listener().await;
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let unique = NEXT.fetch_add(1, Ordering::Relaxed);
        let data = scratch.directory(&format!("node-{index}-{unique}"));
        nodes.push((data.clone(), describe(&format!("n{index}"), address)));
        listeners.push((data, listener, address));
    }
    let founded = found_together(nodes, compose).expect("founding");
    let node = |(founding, (data, listener, address)): (FoundedMember, _)| TestNode {
        data,
        founding,
        address,
        listener,
        is_worker: false,
        peers: None,
        events: mpsc::unbounded_channel().1,
    };
    founded.into_iter().zip(listeners).map(node).collect()
}

/// Nodes of one cluster, all connected.
pub async fn running(scratch: &TestDirectory, count: usize) -> Vec<TestNode> {
    let mut nodes = founded(scratch, count).await;
    for node in &mut nodes {
        node.start(1, PeerLimits::default());
    }
    for node in &mut nodes {
        node.wait_up(count - 1).await;
    }
    nodes
}

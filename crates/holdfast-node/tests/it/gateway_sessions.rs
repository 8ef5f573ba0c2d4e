//! Connections between gateways and nodes: messages in both directions, sessions that are replaced,
//! nodes that restart, and what a gateway's certificate does not allow.

use crate::cluster::{Event, TestDirectory, TestNode, running};
use crate::refusals::assert_undisturbed;
use crate::sessions::body;
use bytes::Bytes;
use holdfast_core::types::ids::{ActorId, NodeId};
use holdfast_node::peer::frame::{FrameKind, Hello, Lane, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};
use holdfast_node::peer::{NodeConnections, NodeReceiver, PeerLimits, SendOutcome, TlsConnection, WireError, dial_tls};
use holdfast_node::tls::TlsCredentials;
use holdfast_node::tls::authority::{Authority, generate_key, node_name, public_key};
use holdfast_node::tls::gateway_terms::GatewayTerms;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const GATEWAY: NodeId = NodeId(0x1234_5678);
/// No step takes a tenth of this on an idle machine.
const SOON: Duration = Duration::from_secs(30);

/// What a gateway receives.
#[derive(Debug)]
enum Heard {
    Message(NodeId, Bytes, Bytes),
    Up(NodeId),
    Down(NodeId),
}

struct Recorder(mpsc::UnboundedSender<Heard>);

impl NodeReceiver for Recorder {
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
        let _ = self.0.send(Heard::Message(from, head, payload));
    }

    fn up(&self, node: NodeId) {
        let _ = self.0.send(Heard::Up(node));
    }

    fn down(&self, node: NodeId) {
        let _ = self.0.send(Heard::Down(node));
    }
}

/// The connections of a gateway, and what arrives on them.
struct Gateway {
    hosts: NodeConnections,
    heard: mpsc::UnboundedReceiver<Heard>,
}

impl Gateway {
    fn start(credentials: TlsCredentials, nodes: &[TestNode]) -> Self {
        let (sender, heard) = mpsc::unbounded_channel();
        let hosts = NodeConnections::new(credentials, GatewayTerms::default(), (1, 1), Arc::new(Recorder(sender)))
            .expect("usable");
        hosts.connect(nodes.iter().map(|node| (node.id(), node.address.to_string())).collect());
        Self { hosts, heard }
    }

    async fn next(&mut self) -> Heard {
        timeout(SOON, self.heard.recv()).await.expect("in time").expect("open")
    }

    async fn wait_up(&mut self, node: NodeId) {
        while !matches!(self.next().await, Heard::Up(up) if up == node) {}
    }

    async fn wait_down(&mut self, node: NodeId) {
        while !matches!(self.next().await, Heard::Down(down) if down == node) {}
    }

    async fn message(&mut self) -> (NodeId, Bytes, Bytes) {
        loop {
            if let Heard::Message(from, head, payload) = self.next().await {
                return (from, head, payload);
            }
        }
    }
}

/// The credentials that nodes of this cluster give to a gateway.
fn credentials(nodes: &[TestNode], gateway: NodeId) -> TlsCredentials {
    let identity = &nodes[0].founding.identity;
    let authority_key = identity.authority_key.as_ref().expect("a founding member has it");
    let authority = Authority::load(identity.cluster, identity.authority.clone(), authority_key).expect("authority");
    let key = generate_key().expect("key");
    let public = public_key(&key).expect("public key");
    TlsCredentials {
        cluster: identity.cluster,
        node: gateway,
        authority: identity.authority.clone(),
        certificate: authority
            .admit_gateway(gateway, GatewayTerms::default(), &public)
            .expect("certificate"),
        key,
    }
}

async fn gateway_message(node: &mut TestNode) -> (NodeId, Bytes, Bytes) {
    loop {
        if let Event::Guest(from, head, payload) = node.event().await {
            return (from, head, payload);
        }
    }
}

/// Waits until this many gateways are connected to a node.
async fn wait_for_gateways(node: &TestNode, count: usize) {
    let counted = async {
        while node.peers().gateways() != count {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(SOON, counted).await.expect("in time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_all_sizes_go_both_ways_beside_those_of_members() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 2).await;
    let mut gateway = Gateway::start(credentials(&nodes, GATEWAY), &nodes);
    for _ in 0..2 {
        assert!(matches!(gateway.next().await, Heard::Up(_)));
    }
    let sizes = [
        0,
        1,
        16_385,
        SMALL_BYTES_MAX,
        SMALL_BYTES_MAX + 1,
        1 << 20,
        MESSAGE_BYTES_MAX - 4,
    ];
    for size in sizes {
        let head = u32::try_from(size).expect("small").to_le_bytes().to_vec();
        for node in &mut nodes {
            assert_eq!(
                gateway.hosts.send(node.id(), head.clone(), body(size)),
                SendOutcome::Queued
            );
            let (from, told, payload) = gateway_message(node).await;
            assert_eq!(
                (from, &told[..], payload == body(size)),
                (GATEWAY, &head[..], true),
                "{size} bytes"
            );
            assert_eq!(
                node.peers().send(GATEWAY, head.clone(), body(size)),
                SendOutcome::Queued
            );
            let (from, told, payload) = gateway.message().await;
            assert_eq!(
                (from, &told[..], payload == body(size)),
                (node.id(), &head[..], true),
                "{size} bytes"
            );
        }
    }
    assert!(gateway.hosts.status().iter().all(|(.., up)| *up));
    assert_eq!(gateway.hosts.send(NodeId(9), vec![1], Bytes::new()), SendOutcome::Down);
    assert!(!nodes[0].peers().is_up(GATEWAY), "a gateway is not a member");
    assert_undisturbed(&mut nodes).await;
    drop(gateway);
    for node in &nodes {
        wait_for_gateways(node, 0).await;
        assert_eq!(node.peers().send(GATEWAY, vec![1], Bytes::new()), SendOutcome::Down);
    }
    assert_undisturbed(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_is_connected_to_again() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 1).await;
    let mut gateway = Gateway::start(credentials(&nodes, GATEWAY), &nodes);
    let id = nodes[0].id();
    for boot in 2..5 {
        gateway.wait_up(id).await;
        assert_eq!(gateway.hosts.send(id, vec![7], body(500_000)), SendOutcome::Queued);
        assert_eq!(gateway_message(&mut nodes[0]).await.2, body(500_000));
        nodes[0].stop();
        gateway.wait_down(id).await;
        assert_eq!(gateway.hosts.send(id, vec![7], Bytes::new()), SendOutcome::Down);
        nodes[0].start(boot, PeerLimits::default());
    }
    gateway.wait_up(id).await;
    assert_eq!(
        nodes[0].peers().send(GATEWAY, vec![8], body(600_000)),
        SendOutcome::Queued
    );
    assert_eq!(gateway.message().await.2, body(600_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_session_of_a_gateway_replaces_the_one_before() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 1).await;
    let (id, credentials) = (nodes[0].id(), credentials(&nodes, GATEWAY));
    let mut before = Gateway::start(credentials.clone(), &nodes);
    before.wait_up(id).await;
    let mut after = Gateway::start(credentials, &nodes);
    after.wait_up(id).await;
    before.wait_down(id).await;
    // It would connect again, just like the later one after it is replaced.
    drop(before);
    let arrives = async {
        loop {
            let _ = nodes[0].peers().send(GATEWAY, vec![1], body(300_000));
            let _ = timeout(Duration::from_millis(200), async {
                while !matches!(after.next().await, Heard::Message(..)) {}
            })
            .await
            .map(|()| after.heard.close());
            if after.heard.is_closed() {
                return;
            }
        }
    };
    timeout(SOON, arrives).await.expect("in time");
    assert_eq!(nodes[0].peers().gateways(), 1);
    assert_eq!(after.hosts.send(id, vec![2], Bytes::new()), SendOutcome::Queued);
    assert_eq!(&gateway_message(&mut nodes[0]).await.1[..], [2]);
}

/// What a node answers to this greeting with this certificate.
async fn greeted(node: &TestNode, credentials: &TlsCredentials, hello: Hello) -> Result<FrameKind, WireError> {
    let stream = TcpStream::connect(node.address).await.expect("connect");
    let name = rustls::pki_types::ServerName::try_from(node_name(node.id(), credentials.cluster)).expect("name");
    let secured = dial_tls(stream, credentials.client().expect("usable"), name).await;
    let TlsConnection {
        mut reader, mut writer, ..
    } = secured.expect("of the cluster's authority");
    reader.hello().await?;
    writer.put(FrameKind::Hello, &hello.encode(), &[]).await?;
    writer.flush().await?;
    Ok(timeout(SOON, reader.next()).await.expect("in time")?.kind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateways_certificate_makes_no_member_and_no_other_gateway() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 2).await;
    let credentials = credentials(&nodes, GATEWAY);
    let hello = |node: NodeId, lane: Lane| Hello {
        cluster: credentials.cluster,
        node,
        actor: ActorId(0),
        boot: 0,
        format_levels: (1, 1),
        process: 1,
        session: 1,
        lane,
    };
    let refused = [
        // As a member, with its own id and with that of a member.
        hello(GATEWAY, Lane::Small),
        hello(GATEWAY, Lane::Bulk),
        hello(nodes[1].id(), Lane::Small),
        hello(nodes[1].id(), Lane::Bulk),
        // As a gateway with a member's id, which would then receive the member's messages, and as
        // another gateway.
        hello(nodes[1].id(), Lane::GatewaySmall),
        hello(NodeId(GATEWAY.0 + 1), Lane::GatewaySmall),
        // As part of a session that does not exist.
        hello(GATEWAY, Lane::GatewayBulk),
    ];
    for hello in refused {
        let answer = greeted(&nodes[0], &credentials, hello).await;
        assert!(!matches!(answer, Ok(FrameKind::Welcome)), "{hello:?}: {answer:?}");
    }
    assert_eq!(nodes[0].peers().gateways(), 0);
    let welcome = greeted(&nodes[0], &credentials, hello(GATEWAY, Lane::GatewaySmall)).await;
    assert!(
        matches!(welcome, Ok(FrameKind::Welcome)),
        "the same in order: {welcome:?}"
    );
    // A member's certificate makes no gateway either.
    let member = nodes[1].founding.identity.credentials();
    let answer = greeted(&nodes[0], &member, hello(nodes[1].id(), Lane::GatewaySmall)).await;
    assert!(!matches!(answer, Ok(FrameKind::Welcome)), "{answer:?}");
    assert_undisturbed(&mut nodes).await;
}

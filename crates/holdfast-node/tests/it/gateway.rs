//! A gateway before a running node. Once admitted by its token it does what clients ask. Nodes
//! ignore any message that a gateway must not send.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::announcement::Announcement;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{NodeId, ObjectKey, Partition, Position, RequestId, SYSTEM_BUCKET};
use holdfast_core::types::place::Place;
use holdfast_core::wire::PEER_LEVEL_MIN;
use holdfast_core::wire::format::message::{decode, encode};
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId, RecordCopy, ReplicaWrite, WritePurpose};
use holdfast_core::wire::request::{Get, Put, PutValue, WantedBodies};
use holdfast_node::cluster::CreateBucket;
use holdfast_node::founding::JoinToken;
use holdfast_node::gateway::{GatewayAdmissionError, GatewayIdentity, GatewayToken, RunningGateway, request_admission};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::peer::{NodeConnections, NodeReceiver, SendOutcome};
use holdfast_node::runtime::RunningNode;
use holdfast_node::tls::{ALPN_GATEWAY, TlsCredentials, any_member_name, provider};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::cluster::{TestDirectory, listener};
use crate::registry::{founded, start};

const SOON: Duration = Duration::from_secs(30);

/// A cluster of one node, its address, and its gateway token.
pub async fn alone(scratch: &TestDirectory) -> (RunningNode, SocketAddr, GatewayToken) {
    let (data, identity, listener) = founded(scratch, 1).await;
    let (address, token) = (listener.local_addr().expect("address"), GatewayToken::first(&identity));
    (start(data, identity, listener).await, address, token)
}

/// Hands on the messages that an admitted gateway receives from nodes.
struct Told(mpsc::UnboundedSender<Option<Message>>);

impl NodeReceiver for Told {
    fn message(&self, _: NodeId, head: Bytes, payload: Bytes) {
        let envelope = decode(head, payload).expect("readable");
        let _ = self.0.send(Some(envelope.message));
    }

    fn up(&self, _: NodeId) {
        let _ = self.0.send(None);
    }

    fn down(&self, _: NodeId) {}
}

/// Connections like those of an admitted gateway, on which a test can send any message.
pub fn connected(admitted: &GatewayIdentity) -> (NodeConnections, mpsc::UnboundedReceiver<Option<Message>>) {
    connected_at_level(admitted, PEER_LEVEL_MIN)
}

pub fn connected_at_level(
    admitted: &GatewayIdentity,
    level: u16,
) -> (NodeConnections, mpsc::UnboundedReceiver<Option<Message>>) {
    let (sender, told) = mpsc::unbounded_channel();
    let credentials = TlsCredentials {
        cluster: admitted.cluster,
        node: admitted.gateway,
        authority: admitted.authority.clone(),
        certificate: admitted.certificate.clone(),
        key: admitted.key.clone(),
    };
    let hosts = NodeConnections::new(credentials, admitted.terms, (1, level), Arc::new(Told(sender))).expect("usable");
    hosts.connect(admitted.known_nodes.clone());
    (hosts, told)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_reads_and_writes_like_a_node() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let admitted = request_admission(address, &token, 600).await.expect("admitted");
    let another = request_admission(address, &token, 600).await.expect("admitted");
    assert_ne!(admitted.gateway, another.gateway, "a new id for each start");
    let rests = Arc::new(AtomicUsize::new(0));
    let rested = rests.clone();
    let on_idle = Box::new(move || {
        rested.fetch_add(1, Ordering::Relaxed);
    });
    let gateway = RunningGateway::start(&admitted, 64 << 20, 60_000, on_idle).expect("starts");
    let client = gateway.client();
    let node_id = admitted.known_nodes[0].0;
    let made = client
        .create_bucket("photos", CreateBucket::default())
        .await
        .expect("made");
    assert_eq!((made.created, made.coordinator), (true, node_id), "the node did it");
    let bucket = made.bucket;
    assert_eq!(
        node.client().bucket("photos").await.expect("read"),
        Some(bucket.clone())
    );
    let again = client.create_bucket("photos", CreateBucket::default()).await;
    let again = again.expect("there");
    assert_eq!((again.created, again.coordinator), (false, node_id));
    let brief = client.create_bucket("brief", CreateBucket::default()).await;
    let brief = brief.expect("made").bucket;
    assert_eq!(client.delete_bucket(&brief).await, Ok(node_id));
    let key = || ObjectKey {
        bucket: bucket.settings.id,
        key: "cat".into(),
    };
    let put = Put {
        settings: bucket.settings,
        key: key(),
        context: None,
        value: PutValue::Object {
            etag: "e".into(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from_static(b"meow")),
        },
        w: None,
        wait_all: false,
        condition: None,
    };
    let outcome = client.put(RequestId(7), put.clone()).await.expect("written");
    let again = client.put(RequestId(7), put).await.expect("written");
    assert_eq!(outcome.dot, again.dot, "the same request is one write");
    let get = || Get {
        settings: bucket.settings,
        key: key(),
        r: None,
        bodies: WantedBodies::Newest,
        version: Default::default(),
    };
    for body in [
        client.get(get()).await.expect("read").bodies[0].1.clone(),
        node.client().get(get()).await.expect("read").bodies[0].1.clone(),
    ] {
        assert_eq!(&body[..], b"meow");
    }
    // A gateway and a node read each other's context tokens.
    let token = client.seal_context(bucket.settings.id, "cat", &outcome.context);
    assert_eq!(
        node.client().open_context(bucket.settings.id, "cat", &token),
        Some(holdfast_node::cluster::OpenedContext::Proven(outcome.context))
    );
    let found = gateway.lookup(Position(1)).await.expect("not too busy");
    assert_eq!(found.owner.map(|owner| owner.node), Some(node_id));
    let came_to_rest = async {
        while rests.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(SOON, came_to_rest).await.expect("it comes to rest");
    drop(gateway);
    node.stop().await.expect("stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_gateways_with_the_token_of_this_cluster_are_admitted() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let JoinToken {
        cluster, fingerprint, ..
    } = token.0;
    let guessed = GatewayToken(JoinToken::new(cluster, fingerprint, [7; 16]));
    let refused = request_admission(address, &guessed, 600).await.err().expect("refused");
    assert!(
        matches!(&refused, GatewayAdmissionError::Refused(why) if why.contains("not valid")),
        "{refused:?}"
    );
    let foreign = GatewayToken(JoinToken::new(cluster, [7; 32], token.0.secret.0));
    let refused = request_admission(address, &foreign, 600).await.err().expect("refused");
    assert!(matches!(refused, GatewayAdmissionError::WrongCluster(_)), "{refused:?}");
    let (closed, nowhere) = listener().await;
    drop(closed);
    let nobody = request_admission(nowhere, &token, 600)
        .await
        .err()
        .expect("nobody answers");
    assert!(matches!(nobody, GatewayAdmissionError::Retry(_)), "{nobody:?}");
    node.stop().await.expect("stops");
}

/// A connection as far as anybody can open one without a certificate, by asking for admission as a
/// gateway.
async fn anonymous_connection(identity: &NodeIdentity, address: SocketAddr) -> TlsStream<TcpStream> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(identity.authority.clone().into()).expect("root");
    let mut config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN_GATEWAY.to_vec()];
    let stream = TcpStream::connect(address).await.expect("connect");
    let name = any_member_name(identity.cluster).expect("name");
    let connector = TlsConnector::from(Arc::new(config));
    let mut stream = connector.connect(name, stream).await.expect("handshake");
    stream.read_u8().await.expect("it is welcomed");
    stream
}

/// Silent connections must not keep gateways out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_do_not_keep_gateways_out() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(anonymous_connection(node.identity(), address).await);
    }
    request_admission(address, &token, 600)
        .await
        .expect("admitted at the first attempt");
    drop(silent);
    node.stop().await.expect("stops");
}

/// A node accepts messages between members only from members. A gateway can neither write nor read
/// a replica, nor pass for a member that has started.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_only_members_may_send_are_ignored_from_a_gateway() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let admitted = request_admission(address, &token, 600).await.expect("admitted");
    let (hosts, mut told) = connected(&admitted);
    let mut next = async || timeout(SOON, told.recv()).await.expect("in time").expect("open");
    assert_eq!(next().await, None, "it is connected");
    let place = || Place {
        partition: Partition(0),
        bucket: SYSTEM_BUCKET,
        shard: 0,
        key: "k/forged".into(),
        version: Default::default(),
    };
    let forged = [
        Message::Write(ReplicaWrite {
            op: OpId(1),
            place: place(),
            own_context: Default::default(),
            copy: RecordCopy::default(),
            multipart: Vec::new(),
            purpose: WritePurpose::Repair,
            stands_for: Vec::new(),
            becomes_current: false,
        }),
        Message::Read {
            op: OpId(2),
            place: place(),
            known: None,
            bodies: WantedBodies::All,
            to_merge: false,
            versions: Default::default(),
        },
        Message::ReadMultipart {
            op: OpId(3),
            ranges: Vec::new(),
            count_max: 1,
        },
        Message::Announce {
            op: OpId(4),
            said: Announcement::default(),
        },
    ];
    let find = Message::Find {
        op: OpId(5),
        to: Position(1),
        dead: Vec::new(),
    };
    for message in forged.into_iter().chain([find]) {
        let header = MessageHeader {
            cluster: admitted.cluster,
            deadline_ms: 5_000,
            ..MessageHeader::default()
        };
        let (head, payload) = encode(&Envelope { header, message });
        assert_eq!(
            hosts.send(admitted.known_nodes[0].0, head, payload),
            SendOutcome::Queued
        );
    }
    // Small messages keep their order, and only the last one is answered.
    let answer = next().await;
    assert!(
        matches!(answer, Some(Message::FindReply { op: OpId(5), .. })),
        "{answer:?}"
    );
    drop(hosts);
    node.stop().await.expect("stops");
}

//! Connections and context tokens while the shared keys are replaced (rule L9).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{NodeId, SYSTEM_BUCKET};
use holdfast_core::wire::PEER_LEVEL_MIN;
use holdfast_node::cluster::OpenedContext;
use holdfast_node::gateway::request_admission;
use holdfast_node::identity::keyring::SharedKey;
use holdfast_node::peer::frame::FrameKind;
use holdfast_node::peer::{NodeConnections, NodeReceiver, SendOutcome, dial_tls};
use holdfast_node::tls::{TlsCredentials, any_member_name};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::cluster::{Event, TestDirectory, running};
use crate::gateway::alone;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moving_to_new_connections_loses_no_message_and_keeps_their_order() {
    let scratch = TestDirectory::new();
    let mut nodes = running(&scratch, 2).await;
    let large = Bytes::from(vec![7; 1 << 20]);
    for number in 0..200u8 {
        let payload = if number % 5 == 0 { large.clone() } else { Bytes::new() };
        assert_eq!(
            nodes[0].peers().send(nodes[1].id(), vec![number], payload),
            SendOutcome::Queued
        );
        if number % 20 == 0 {
            // Some large messages are on the wire by then.
            tokio::time::sleep(Duration::from_millis(2)).await;
            nodes[0].peers().reconnect().await;
        }
    }
    let mut small = Vec::new();
    for _ in 0..200 {
        let (_, head, payload) = nodes[1].message().await;
        small.extend(payload.is_empty().then_some(head[0]));
    }
    assert!(small.len() == 160 && small.is_sorted());
    assert!(!matches!(nodes[0].events.try_recv(), Ok(Event::Down(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_offers_no_keys_and_its_open_session_ends_with_the_authority() {
    let scratch = TestDirectory::new();
    let (node, address, token) = alone(&scratch).await;
    let admitted = request_admission(address, &token, 600).await.expect("admitted");
    let credentials = TlsCredentials {
        certificate: admitted.certificate.clone(),
        key: admitted.key.clone(),
        ..node.identity().credentials()
    };
    let mut tls = Arc::unwrap_or_clone(credentials.client().expect("usable"));
    tls.alpn_protocols = vec![b"holdfast-keys/1".to_vec()];
    let stream = TcpStream::connect(address).await.expect("connects");
    let name = any_member_name(admitted.cluster).expect("a name");
    let mut offering = dial_tls(stream, Arc::new(tls), name).await.expect("secured");
    assert_eq!(offering.reader.next().await.expect("a frame").kind, FrameKind::Refusal);

    // This gateway does not renew its certificate when it is asked to.
    let (sender, mut is_up) = mpsc::unbounded_channel();
    let credentials = TlsCredentials {
        node: admitted.gateway,
        ..credentials
    };
    let gateway =
        NodeConnections::new(credentials, admitted.terms, (1, PEER_LEVEL_MIN), Arc::new(IsUp(sender))).expect("usable");
    gateway.connect(admitted.known_nodes);
    assert_eq!(is_up.recv().await, Some(true));
    node.rotate(SharedKey::Authority).await.expect("replaced");
    assert_eq!(timeout(Duration::from_secs(5), is_up.recv()).await, Ok(Some(false)));
    assert_ne!(timeout(Duration::from_secs(1), is_up.recv()).await, Ok(Some(true)));
}

struct IsUp(mpsc::UnboundedSender<bool>);

impl NodeReceiver for IsUp {
    fn message(&self, _: NodeId, _: Bytes, _: Bytes) {}

    fn up(&self, _: NodeId) {
        let _ = self.0.send(true);
    }

    fn down(&self, _: NodeId) {
        let _ = self.0.send(false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_secret_proves_no_context() {
    let scratch = TestDirectory::new();
    let (node, ..) = alone(&scratch).await;
    for _ in 0..2 {
        let token = node.client().seal_context(SYSTEM_BUCKET, "key", &Context::new());
        let open = |key| node.client().open_context(SYSTEM_BUCKET, key, &token);
        assert_eq!(open("key"), Some(OpenedContext::Proven(Context::new())));
        node.rotate(SharedKey::Secret).await.expect("replaced");
        assert_eq!(open("key"), Some(OpenedContext::Claimed(Context::new())));
        assert_eq!(open("other"), None);
    }
}

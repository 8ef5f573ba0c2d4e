//! Changes of one bucket or access key that race with each other (rule B3).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use futures_util::future::join_all;
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::{AccessKey, KeyState, key_id};
use holdfast_core::types::ids::RequestId;
use holdfast_core::wire::request::{Answer, ReadFault, Request};
use holdfast_node::cluster::RootKey;
use holdfast_node::cluster::{ClusterClient, ClusterClientConfig, ClusterSize, CreateBucket, RequestHandler};
use holdfast_node::runtime::BODY_BYTES_MAX;
use holdfast_objects::server::{MemoryNode, Server as _};

use crate::rest::request;
use crate::server::{KEY, SECRET, Server};

/// Lets the other clients run before each request, so that all have read before one writes.
struct TakingTurns(ClusterClient);

#[async_trait]
impl RequestHandler for TakingTurns {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        tokio::task::yield_now().await;
        self.0.handle(request, deadline_ms, what).await
    }

    fn registry(&self) -> Arc<Registry> {
        self.0.registry()
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        self.0.cluster_size().await
    }
}

fn client() -> ClusterClient {
    let config = ClusterClientConfig {
        root: RootKey {
            id: KEY.to_owned(),
            secret: SECRET.to_owned(),
        },
        context_key: [1; 32],
        body_bytes_max: BODY_BYTES_MAX,
        commit_within_ms: 60_000,
    };
    ClusterClient::new(
        Arc::new(TakingTurns(MemoryNode::start(KEY, SECRET).client().clone())),
        config,
    )
}

#[tokio::test]
async fn one_creation_of_a_bucket_wins_and_all_learn_its_settings() {
    let client = client();
    let create = |n| {
        client.create_bucket(
            "raced",
            CreateBucket {
                n: Some(n),
                ..CreateBucket::default()
            },
        )
    };
    let outcomes: Vec<_> = join_all((1..=5).map(create))
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    assert_eq!(outcomes.iter().filter(|outcome| outcome.created).count(), 1);
    assert!(outcomes.iter().all(|outcome| outcome.bucket == outcomes[0].bucket));
}

#[tokio::test]
async fn no_change_of_a_key_is_lost() {
    let (client, id, attempts) = (client(), key_id(1), AtomicUsize::new(0));
    let key = AccessKey {
        id: id.clone(),
        secret: SECRET.to_owned(),
        name: String::new(),
        created_ms: 0,
        state: KeyState::Enabled,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    };
    client.create_access_key_once(key).await.unwrap();
    let append = |key: Option<AccessKey>| {
        attempts.fetch_add(1, Ordering::Relaxed);
        key.map(|key| AccessKey {
            name: format!("{}x", key.name),
            ..key
        })
    };
    join_all((0..5).map(|_| client.change_access_key(&id, append))).await;
    assert_eq!(client.access_key(&id).await.unwrap().unwrap().name, "xxxxx");
    assert!(attempts.into_inner() > 5, "the changes did not race");
}

#[test]
fn a_deleted_key_cannot_be_enabled() {
    let server = Server::start();
    let made = request(&server, "POST", "/v1/keys", &[], b"").json();
    let key = format!("/v1/keys/{}", made["access_key_id"].as_str().unwrap());
    let status = |method, path: &str| request(&server, method, path, &[], b"").status;
    assert_eq!(status("DELETE", &key), 200);
    assert_eq!(
        (status("POST", &format!("{key}/enable")), status("DELETE", &key)),
        (404, 404)
    );
}

//! Running nodes of a cluster that was founded with an erasure code (rule E10).

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ChunkId, ObjectKey};
use holdfast_node::cluster::{BodyReader, ChunkedWriter, CreateBucket, RootKey};
use holdfast_node::founding::Registration;
use holdfast_node::runtime::{ClusterSpec, RunningNode};

use crate::body_reads::wait_until;
use crate::cluster::{TestDirectory, TestNode, founded_with};
use crate::leases::await_connections;
use crate::registry::start;

/// Four members with the code 2+2, not started.
async fn coded(scratch: &TestDirectory) -> Vec<TestNode> {
    let compose = |nodes: &[Registration]| {
        let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
        Ok(ClusterSpec::found(nodes, 4, RootKey { id, secret })?.coded().encode())
    };
    founded_with(scratch, 4, compose).await
}

async fn run(node: &TestNode) -> RunningNode {
    start(node.data.clone(), node.founding.identity.clone(), node.listener.clone()).await
}

#[tokio::test]
async fn earlier_releases_cannot_open_the_store() {
    let scratch = TestDirectory::new();
    let nodes = coded(&scratch).await;
    let running = run(&nodes[0]).await;
    let format = std::fs::read_to_string(nodes[0].data.join("store/FORMAT")).expect("exists");
    assert_eq!(format.trim(), "holdfast-store 3");
    running.stop().await.expect("stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chunk_is_rebuilt_by_one_request_while_two_homes_are_down() {
    let scratch = TestDirectory::new();
    let mut nodes = Vec::new();
    for node in coded(&scratch).await {
        nodes.push(run(&node).await);
    }
    await_connections(&nodes).await;
    let created = nodes[0].client().create_bucket("coded", CreateBucket::default()).await;
    let settings = created.expect("created").bucket.settings;
    let owner = ObjectKey {
        bucket: settings.id,
        key: "key".to_owned(),
    };
    let body: Bytes = (0..3_000_000_u32).map(|at| (at % 251) as u8).collect();
    let mut writer = ChunkedWriter::part(nodes[0].client(), settings, owner);
    writer.write(body.clone()).await.expect("written");
    let Ok(StoredBody::Chunked { manifest, .. }) = writer.finish().await else {
        panic!("a part is stored in chunks");
    };
    let part = &manifest.parts[0];
    let read_at = async |node: &RunningNode| {
        let mut reader = BodyReader::part(node.client(), settings, part.clone(), 0..part.size);
        let mut bytes = Vec::new();
        while let Some(next) = reader.next().await {
            bytes.extend_from_slice(&next.expect("readable"));
        }
        assert!(bytes == body);
    };
    // The write ends when its last fragment is synced.
    wait_until(|| nodes[0].load().stragglers == 0).await;
    // Only the later reads find the fragments in the page cache.
    for node in nodes.iter().cycle().take(8) {
        read_at(node).await;
    }

    let chunk = ChunkId {
        part: part.id,
        index: 0,
    };
    let homes = nodes[0].chunk_homes(settings.copies(), chunk, part.chunk_length(0));
    let (data, parity): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| homes.contains(&node.node()));
    assert_eq!(data.len(), 2);
    for node in data {
        node.stop().await.expect("stops");
    }
    let reader = &parity[0];
    wait_until(|| reader.peers().iter().filter(|peer| peer.up).count() == 1).await;
    let before = reader.piece_stats().degraded_reads;
    read_at(reader).await;
    assert_eq!(reader.piece_stats().degraded_reads, before + 1);
}

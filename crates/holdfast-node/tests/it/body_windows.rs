//! How much of a body is in flight, by the time that its requests take. The clock is simulated.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use holdfast_core::registry::{Registry, system_settings};
use holdfast_core::types::content::{CHUNK_BYTES, ManifestPart};
use holdfast_core::types::ids::{ObjectKey, PartId, RequestId};
use holdfast_core::wire::request::{Answer, ReadFault, Request};
use holdfast_node::cluster::{
    BodyReader, ChunkedWriter, ClusterClient, ClusterClientConfig, ClusterSize, RequestHandler, RootKey,
};

const MIB: usize = 1 << 20;
const BODY_MIB: usize = 128;
const AMPLE_BYTES: u64 = 1 << 30;

struct DistantNode {
    latency: Duration,
    range: Bytes,
    /// Each request in flight holds a clone.
    in_flight: Arc<()>,
    /// The requests in flight when each one began.
    counts: Mutex<Vec<usize>>,
}

impl DistantNode {
    /// The most requests in flight during the second half.
    fn settled_count(&self) -> usize {
        let counts = self.counts.lock().unwrap();
        *counts[counts.len() / 2..].iter().max().unwrap()
    }
}

#[async_trait]
impl RequestHandler for DistantNode {
    async fn handle(&self, _: RequestId, _: u32, what: Request) -> Option<Answer> {
        let held = self.in_flight.clone();
        self.counts.lock().unwrap().push(Arc::strong_count(&held) - 1);
        tokio::time::sleep(self.latency).await;
        Some(match what {
            Request::ReadChunk(_) => Answer::ChunkRead(self.range.clone()),
            _ => Answer::ChunkWritten,
        })
    }

    fn registry(&self) -> Arc<Registry> {
        Arc::default()
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        Err(ReadFault::Overloaded)
    }
}

fn distant_node(latency_ms: u64, body_bytes_max: u64) -> (Arc<DistantNode>, ClusterClient) {
    let node = Arc::new(DistantNode {
        latency: Duration::from_millis(latency_ms),
        range: vec![0; MIB].into(),
        in_flight: Arc::default(),
        counts: Mutex::default(),
    });
    let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
    let config = ClusterClientConfig {
        root: RootKey { id, secret },
        context_key: [0; 32],
        body_bytes_max,
        commit_within_ms: 0,
    };
    (node.clone(), ClusterClient::new(node, config))
}

#[tokio::test(start_paused = true)]
async fn a_download_reads_further_ahead_from_afar_and_less_from_long_queues() {
    for (latency_ms, memory, ahead_mib) in [
        (1, AMPLE_BYTES, 4),
        (30, AMPLE_BYTES, 32),
        (30, 0, 3),
        (500, AMPLE_BYTES, 2),
        (1_000, AMPLE_BYTES, 1),
    ] {
        let ((node, client), size) = (distant_node(latency_ms, memory), (BODY_MIB * MIB) as u64);
        let part = ManifestPart {
            id: PartId(1),
            number: 1,
            size,
            chunk_bytes: CHUNK_BYTES,
            checksums: Vec::new(),
        };
        let mut reader = BodyReader::part(&client, system_settings(2), part, 0..size);
        while reader.next().await.transpose().expect("readable").is_some() {}
        assert_eq!(node.settled_count(), 1 + ahead_mib, "{latency_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_sends_more_chunks_at_once_to_afar_and_fewer_to_long_queues() {
    for (latency_ms, memory, chunks) in [
        (1, AMPLE_BYTES, 2),
        (30, AMPLE_BYTES, 8),
        (30, 64 << 20, 4),
        (1_000, AMPLE_BYTES, 1),
    ] {
        let ((node, client), settings) = (distant_node(latency_ms, memory), system_settings(2));
        let owner = ObjectKey {
            bucket: settings.id,
            key: "key".to_owned(),
        };
        let mut writer = ChunkedWriter::object(&client, settings, owner);
        for _ in 0..BODY_MIB {
            writer.write(node.range.clone()).await.expect("written");
        }
        writer.finish().await.expect("written");
        assert_eq!(node.settled_count(), chunks, "{latency_ms} ms");
    }
}

//! Which ranges of a body are read without the core, and what happens when the own disk fails.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use holdfast_core::registry::{Registry, system_settings};
use holdfast_core::types::content::{CHUNK_BYTES, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ObjectKey, PartId, RequestId};
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request};
use holdfast_node::cluster::RootKey;
use holdfast_node::cluster::{
    BodyReader, ChunkedWriter, ClusterClient, ClusterClientConfig, ClusterSize, LocalChunks, RequestHandler,
};
use holdfast_store::CachedRead;
use tokio::sync::oneshot;

use crate::cluster::TestDirectory;
use crate::registry::{founded_all, start};

const MIB: usize = 1 << 20;

/// Two chunks, in which no range looks like another.
fn body() -> Bytes {
    let mut bytes = vec![0; 6 * MIB];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes.into()
}

async fn read(client: &ClusterClient, part: &ManifestPart, range: Range<usize>) -> Vec<u8> {
    let range = range.start as u64..range.end as u64;
    let mut reader = BodyReader::part(client, system_settings(2), part.clone(), range);
    let mut bytes = Vec::new();
    while let Some(piece) = reader.next().await {
        bytes.extend_from_slice(&piece.expect("readable"));
    }
    bytes
}

async fn wait_until(has_happened: impl Fn() -> bool) {
    let waiting = async {
        while !has_happened() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), waiting)
        .await
        .expect("in time");
}

#[tokio::test]
async fn a_read_that_meets_damage_takes_another_copy_and_repairs_its_own() {
    let scratch = TestDirectory::new();
    let mut nodes = Vec::new();
    for (data, identity, listener) in founded_all(&scratch, 2).await {
        nodes.push(start(data, identity, listener).await);
    }
    wait_until(|| nodes[0].is_up(nodes[1].node()) && nodes[1].is_up(nodes[0].node())).await;
    let (client, settings, body) = (nodes[0].client(), system_settings(2), body());
    let owner = ObjectKey {
        bucket: settings.id,
        key: "key".to_owned(),
    };
    let mut writer = ChunkedWriter::part(client, settings, owner);
    writer.write(body.clone()).await.expect("written");
    let Ok(StoredBody::Chunked { manifest, .. }) = writer.finish().await else {
        panic!("a part is stored in chunks");
    };
    let part = &manifest.parts[0];
    // Chunks are written and twice read past the page cache, so only the later reads find them there.
    for range in [0..6 * MIB, 0..6 * MIB, 0..6 * MIB, 0..6 * MIB, 70_001..5 * MIB + 3] {
        assert!(read(client, part, range.clone()).await == body[range]);
    }

    let segment = scratch.as_ref().join("n0/store/segments/00000001.seg");
    let segment = std::fs::OpenOptions::new().write(true).open(segment).expect("exists");
    segment.write_all_at(b"damage", 3 * MIB as u64).expect("written");
    assert!(read(client, part, 0..6 * MIB).await == body);
    wait_until(|| nodes[0].disk_health().chunks_repaired == 1).await;
    nodes[1].stop().await.expect("stops");
    assert!(read(client, part, 0..6 * MIB).await == body);
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Disk {
    Cached,
    Cold,
    LacksSecondChunk,
    Fails,
    Hangs,
}

/// A node with one body, which counts the requests to its core.
struct CountingNode {
    body: Bytes,
    disk: Disk,
    requests: Mutex<usize>,
    hanging: Mutex<Vec<oneshot::Sender<Bytes>>>,
}

impl CountingNode {
    fn range(&self, read: &ReadChunk) -> Bytes {
        let from = (read.id.index * CHUNK_BYTES + read.from) as usize;
        self.body.slice(from..from + read.length as usize)
    }
}

impl LocalChunks for CountingNode {
    fn read_cached(&self, read: &ReadChunk) -> CachedRead {
        match self.disk {
            Disk::LacksSecondChunk if read.id.index == 1 => CachedRead::Unavailable,
            Disk::Cached | Disk::LacksSecondChunk => CachedRead::Hit(self.range(read)),
            Disk::Cold | Disk::Fails | Disk::Hangs => CachedRead::Miss,
        }
    }

    fn read(&self, read: &ReadChunk) -> oneshot::Receiver<Bytes> {
        let (sender, receiver) = oneshot::channel();
        match self.disk {
            Disk::Fails => drop(sender),
            Disk::Hangs => self.hanging.lock().unwrap().push(sender),
            _ => sender.send(self.range(read)).unwrap(),
        }
        receiver
    }
}

#[async_trait]
impl RequestHandler for CountingNode {
    async fn handle(&self, _: RequestId, _: u32, what: Request) -> Option<Answer> {
        let Request::ReadChunk(read) = what else { return None };
        *self.requests.lock().unwrap() += 1;
        Some(Answer::ChunkRead(self.range(&read)))
    }

    fn local_chunks(&self) -> Option<&dyn LocalChunks> {
        Some(self)
    }

    fn registry(&self) -> Arc<Registry> {
        Arc::default()
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        Err(ReadFault::Overloaded)
    }
}

#[tokio::test(start_paused = true)]
async fn the_core_is_asked_only_for_ranges_that_the_own_disk_does_not_give() {
    let part = ManifestPart {
        id: PartId(1),
        number: 1,
        size: 6 * MIB as u64,
        chunk_bytes: CHUNK_BYTES,
        checksums: Vec::new(),
    };
    for (disk, requests) in [
        (Disk::Cached, 0),
        (Disk::Cold, 0),
        (Disk::LacksSecondChunk, 2),
        (Disk::Fails, 6),
        (Disk::Hangs, 6),
    ] {
        let node = Arc::new(CountingNode {
            body: body(),
            disk,
            requests: Mutex::default(),
            hanging: Mutex::default(),
        });
        let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
        let config = ClusterClientConfig {
            root: RootKey { id, secret },
            context_key: [0; 32],
            body_bytes_max: 0,
            commit_within_ms: 0,
        };
        let client = ClusterClient::new(node.clone(), config);
        assert!(read(&client, &part, 7..6 * MIB).await == node.body[7..], "{disk:?}");
        assert_eq!(*node.requests.lock().unwrap(), requests, "{disk:?}");
        let hanging = node.hanging.lock().unwrap().len();
        assert_eq!(
            hanging,
            if disk == Disk::Hangs { 5 } else { 0 },
            "four ranges are read ahead"
        );
    }
}

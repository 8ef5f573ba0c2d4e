//! Which ranges of a body are read without the core, and what happens when the own disk fails.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use holdfast_core::registry::{Registry, system_settings};
use holdfast_core::types::content::{CHUNK_BYTES, ManifestPart, StoredBody};
use holdfast_core::types::erasure::{BLOCK_BYTES, Code, Stripe};
use holdfast_core::types::ids::{ObjectKey, PartId, RequestId};
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request};
use holdfast_node::cluster::RootKey;
use holdfast_node::cluster::{
    BodyReader, ChunkedWriter, ClusterClient, ClusterClientConfig, ClusterSize, LocalChunks, RequestHandler,
    StripeState,
};
use holdfast_store::CachedRead;
use tokio::sync::oneshot;

use crate::cluster::TestDirectory;
use crate::registry::{founded_all, start};

const MIB: usize = 1 << 20;

/// Two chunks, in which no range looks like another.
fn body() -> Bytes {
    crate::sessions::body(6 * MIB)
}

async fn read(client: &ClusterClient, part: &ManifestPart, range: Range<usize>) -> Vec<u8> {
    let range = range.start as u64..range.end as u64;
    let mut reader = BodyReader::part(client, system_settings(2), part.clone(), range);
    let mut bytes = Vec::new();
    while let Some(piece) = reader.next().await {
        let piece = piece.expect("readable");
        assert!(piece.len() <= MIB);
        bytes.extend_from_slice(&piece);
    }
    bytes
}

pub async fn wait_until(has_happened: impl Fn() -> bool) {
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
    Empty,
    LacksSecondChunk,
    Fails,
    Hangs,
}

/// A node with one body, which records the requests to its core.
struct CountingNode {
    body: Bytes,
    disk: Disk,
    state: Option<StripeState>,
    requests: Mutex<Vec<ReadChunk>>,
    hanging: Mutex<Vec<oneshot::Sender<Bytes>>>,
    /// A chunk, and how many more reads of its first range are refused for overload.
    refusals: Mutex<(u32, u32)>,
}

impl CountingNode {
    fn range(&self, read: &ReadChunk) -> Bytes {
        let from = (read.id.index * CHUNK_BYTES + read.from) as usize;
        self.body.slice(from..from + read.length as usize)
    }
}

impl LocalChunks for CountingNode {
    fn stripe_state(&self, read: &ReadChunk) -> Option<StripeState> {
        let mut state = self.state?;
        state.stripe.chunk_length = read.chunk_length.expect("named");
        Some(state)
    }

    fn read_cached(&self, read: &ReadChunk) -> CachedRead {
        match self.disk {
            Disk::Empty => CachedRead::Unavailable,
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
        self.requests.lock().unwrap().push(read.clone());
        if let (chunk, times @ 1..) = &mut *self.refusals.lock().unwrap()
            && (read.id.index, read.from) == (*chunk, 0)
        {
            *times -= 1;
            return Some(Answer::ReadFailed(ReadFault::Overloaded));
        }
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

const PART: ManifestPart = ManifestPart {
    id: PartId(1),
    number: 1,
    size: 6 * MIB as u64,
    chunk_bytes: CHUNK_BYTES,
    checksums: Vec::new(),
};

/// The client has the least memory for bodies.
fn counting_node(disk: Disk, state: Option<StripeState>) -> (Arc<CountingNode>, ClusterClient) {
    let node = Arc::new(CountingNode {
        body: body(),
        disk,
        state,
        requests: Mutex::default(),
        hanging: Mutex::default(),
        refusals: Mutex::default(),
    });
    let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
    let config = ClusterClientConfig {
        root: RootKey { id, secret },
        context_key: [0; 32],
        body_bytes_max: 0,
        commit_within_ms: 0,
    };
    (node.clone(), ClusterClient::new(node, config))
}

#[tokio::test(start_paused = true)]
async fn the_core_is_asked_only_for_ranges_that_the_own_disk_does_not_give() {
    for (disk, requests) in [
        (Disk::Cached, 0),
        (Disk::Cold, 0),
        (Disk::LacksSecondChunk, 2),
        (Disk::Fails, 6),
        (Disk::Hangs, 6),
    ] {
        let (node, client) = counting_node(disk, None);
        assert!(read(&client, &PART, 7..6 * MIB).await == node.body[7..], "{disk:?}");
        assert_eq!(node.requests.lock().unwrap().len(), requests, "{disk:?}");
        let hanging = node.hanging.lock().unwrap().len();
        assert_eq!(
            hanging,
            if disk == Disk::Hangs { 5 } else { 0 },
            "four ranges are read ahead"
        );
    }
}

/// One refusal for overload cut a download off in the middle of its body.
#[tokio::test(start_paused = true)]
async fn overload_refuses_a_download_at_its_start_and_later_only_if_it_lasts() {
    for (refusals, expected) in [((0, 1), Err(0)), ((1, 5), Ok(6 * MIB)), ((1, 6), Err(4 * MIB))] {
        let (node, client) = counting_node(Disk::Empty, None);
        *node.refusals.lock().unwrap() = refusals;
        let (mut reader, mut bytes) = (BodyReader::part(&client, system_settings(2), PART, 0..PART.size), 0);
        let outcome = loop {
            match reader.next().await {
                Some(Ok(range)) => bytes += range.len(),
                Some(Err(_)) => break Err(bytes),
                None => break Ok(bytes),
            }
        };
        assert_eq!(outcome, expected);
    }
}

/// The requests for a range of a body with the code 3+2, as chunk, first block and blocks. `readers` other downloads
/// have begun and stopped before.
async fn coded_requests(missing: u16, range: Range<usize>, readers: usize) -> Vec<(u32, u32, u32)> {
    let stripe = Stripe {
        code: Code::new(3, 2).unwrap(),
        chunk_length: 0,
        block_bytes: BLOCK_BYTES,
    };
    let (node, client) = counting_node(Disk::Empty, Some(StripeState { stripe, missing }));
    let mut stopped = Vec::new();
    for _ in 0..readers {
        let mut reader = BodyReader::part(&client, system_settings(2), PART, 0..u64::from(CHUNK_BYTES));
        reader.next().await.unwrap().unwrap();
        stopped.push(reader);
    }
    node.requests.lock().unwrap().clear();
    assert!(read(&client, &PART, range.clone()).await == node.body[range]);
    let in_blocks = |read: &ReadChunk| (read.id.index, read.from / BLOCK_BYTES, read.length / BLOCK_BYTES);
    node.requests.lock().unwrap().iter().map(in_blocks).collect()
}

#[tokio::test(start_paused = true)]
async fn a_coded_chunk_is_read_by_fragments_unless_one_must_be_rebuilt() {
    // The first chunk has runs of 22, 21 and 21 blocks, and the second of 11, 11 and 10.
    let healthy = [
        (0, 22, 16),
        (0, 38, 5),
        (0, 43, 16),
        (0, 59, 5),
        (1, 0, 11),
        (1, 11, 11),
        (1, 22, 10),
    ];
    let from_second = 22 * BLOCK_BYTES as usize..6 * MIB;
    assert_eq!(coded_requests(0b11000, from_second.clone(), 0).await, healthy);
    let mut rebuilt = healthy[..4].to_vec();
    rebuilt.push((1, 0, 32));
    assert_eq!(coded_requests(0b001, from_second, 0).await, rebuilt);
    assert_eq!(coded_requests(0b110, 0..4 * MIB, 0).await, [(0, 0, 64)]);
    // The other download holds the memory for rebuilding a whole chunk.
    let small = [(0, 0, 16), (0, 16, 6), (0, 22, 4), (0, 26, 4), (0, 30, 2)];
    assert_eq!(coded_requests(0b010, 0..2 * MIB, 1).await, small);
}

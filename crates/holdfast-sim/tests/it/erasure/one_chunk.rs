//! The setting of these stories: a bucket with N=3 and W=2, and one chunk in the partition with which every
//! conversion begins. It has the requests for that chunk, and ways to inspect and damage its pieces.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::bodies::placement::{Placement, chunk_position};
use holdfast_core::config::NodeConfig;
use holdfast_core::layout::{Layout, LayoutEdit, Member};
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::erasure::{Code, Piece, PieceId};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_core::types::place::partition_of;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{ChunkToken, Storage};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::request::{Answer, Put, PutValue, ReadChunk, Request, WriteChunk};
use holdfast_store::MemoryStore;
use holdfast_store::memory::StoreEvent;

use crate::members::edits;
use crate::one_key::{must_put, register_bucket, sloppy_value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, collect_soon, key, member, node_at, settings};

pub(super) const PARTITION: Partition = Partition(0);
pub(super) const BLOCK_BYTES: u32 = 8;
/// Eight blocks, of which the last one is short.
pub(super) const CHUNK_BYTES: u32 = 61;

pub(super) const fn configure(config: &mut NodeConfig) {
    collect_soon(config);
    config.block_bytes = BLOCK_BYTES;
}

/// So many nodes whose default is the code K+M, or copies if K is 0, and the chunk's preference list. The
/// first three nodes of the list are the homes of copies, and fragment i begins on the node of rank i.
pub(super) fn coded<const K: u8, const M: u8, const NODES: usize>(
    fault: Option<Planted>,
) -> (SmallCluster, [usize; NODES]) {
    on_hosts::<K, M, NODES, NODES>(fault)
}

pub(super) fn copied<const NODES: usize>(fault: Option<Planted>) -> (SmallCluster, [usize; NODES]) {
    coded::<0, 0, NODES>(fault)
}

/// Like [`coded`], with the node at index i on host i modulo `HOSTS`.
pub(super) fn on_hosts<const K: u8, const M: u8, const NODES: usize, const HOSTS: usize>(
    fault: Option<Planted>,
) -> (SmallCluster, [usize; NODES]) {
    founded::<K, M, NODES, HOSTS>(fault, configure)
}

/// Like [`coded`], and every node begins a comparison every 20 seconds.
pub(super) fn comparing<const K: u8, const M: u8, const NODES: usize>() -> (SmallCluster, [usize; NODES]) {
    comparing_with::<K, M, NODES>()
}

pub(super) fn comparing_with<const K: u8, const M: u8, const NODES: usize>() -> (SmallCluster, [usize; NODES]) {
    founded::<K, M, NODES, NODES>(None, |config| {
        configure(config);
        config.compare_every_ms = 20_000;
    })
}

/// Like [`on_hosts`], with members that are disks, and N=5 by default.
pub(super) fn raised<const K: u8, const NODES: usize, const HOSTS: usize>(
    fault: Option<Planted>,
) -> (SmallCluster, [usize; NODES]) {
    let layout = Layout::of_disks(members_on(NODES, HOSTS), PARTITION_BITS);
    let layout = layout.with_default_code(Code::new(K, 2).expect("a code"));
    started(layout.expect("the code fits").with_raised_default(), fault, configure)
}

fn members_on(count: usize, hosts: usize) -> Vec<Member> {
    let members = (0..count).map(|at| Member {
        host: format!("h{}", at % hosts),
        ..member(node_at(at).0)
    });
    members.collect()
}

fn founded<const K: u8, const M: u8, const NODES: usize, const HOSTS: usize>(
    fault: Option<Planted>,
    configure: fn(&mut NodeConfig),
) -> (SmallCluster, [usize; NODES]) {
    let mut layout = Layout::new(members_on(NODES, HOSTS), PARTITION_BITS);
    if let Some(code) = Code::new(K, M) {
        layout = layout.with_default_code(code).expect("the code fits");
    }
    started(layout, fault, configure)
}

fn started<const NODES: usize>(
    layout: Layout,
    fault: Option<Planted>,
    configure: fn(&mut NodeConfig),
) -> (SmallCluster, [usize; NODES]) {
    let list = layout.preference_list(PARTITION).map(|node| node.0 as usize - 1);
    let roles = Vec::from_iter(list).try_into().expect("all nodes");
    let mut cluster = SmallCluster::founded(layout, fault, configure);
    register_bucket(&mut cluster, "bucket", settings(2));
    cluster.pass_ms(10_000);
    (cluster, roles)
}

pub(super) const fn first_chunk_of(part: u128) -> ChunkId {
    ChunkId {
        part: PartId(part),
        index: 0,
    }
}

pub(super) fn chunk() -> ChunkId {
    let lies_there = |id: &ChunkId| partition_of(chunk_position(*id), PARTITION_BITS) == PARTITION;
    (0..).map(first_chunk_of).find(lies_there).expect("some chunk")
}

pub(super) fn body() -> Bytes {
    (0..CHUNK_BYTES).map(|at| (at * at + 7) as u8).collect()
}

pub(super) fn fragment(k: u8, m: u8, index: u8) -> PieceId {
    PieceId {
        partition: PARTITION,
        chunk: chunk(),
        piece: Piece::from_bytes([k, m, index]).expect("a fragment"),
    }
}

#[track_caller]
pub(super) fn write_as(cluster: &mut SmallCluster, at: usize, id: ChunkId, body: Bytes) {
    assert_eq!(cluster.ask(at, write_request(id, body)), Answer::ChunkWritten);
}

pub(super) fn write_request(id: ChunkId, body: Bytes) -> Request {
    Request::WriteChunk(WriteChunk {
        settings: settings(2),
        owner: key("k"),
        id,
        commit_deadline_ms: u64::MAX,
        body,
    })
}

/// Writes the chunk. No object names it yet.
#[track_caller]
pub(super) fn write(cluster: &mut SmallCluster, at: usize) {
    write_as(cluster, at, chunk(), body());
}

/// Writes the chunk as copies, because its encoding fails.
#[track_caller]
pub(super) fn write_copies(cluster: &mut SmallCluster, at: usize) {
    cluster.has_faulty_codec = true;
    write(cluster, at);
    cluster.has_faulty_codec = false;
}

/// Puts the object whose body is the chunk.
pub(super) fn commit(cluster: &mut SmallCluster, at: usize) {
    let part = ManifestPart {
        id: chunk().part,
        number: 1,
        size: CHUNK_BYTES.into(),
        chunk_bytes: CHUNK_BYTES,
        checksums: Vec::new(),
    };
    let value = PutValue::Object {
        etag: "large".into(),
        headers: Vec::new(),
        body: StoredBody::Chunked {
            manifest: Manifest { parts: vec![part] },
            commit_deadline_ms: u64::MAX,
        },
    };
    let blind = sloppy_value("", 2);
    must_put(cluster, 1, at, Put { value, ..blind });
}

/// A read of the whole chunk by a client that does not know its length. It begins with a survey.
pub(super) fn blind_read() -> ReadChunk {
    ReadChunk {
        settings: settings(2),
        id: chunk(),
        from: 0,
        length: u32::MAX,
        chunk_length: None,
    }
}

pub(super) fn read_range(cluster: &mut SmallCluster, at: usize, from: u32, length: u32) -> Answer {
    let read = ReadChunk {
        from,
        length,
        chunk_length: Some(CHUNK_BYTES),
        ..blind_read()
    };
    cluster.ask(at, Request::ReadChunk(read))
}

/// Whether a client gets the bytes that were written.
pub(super) fn is_read(cluster: &mut SmallCluster, at: usize) -> bool {
    read_range(cluster, at, 0, CHUNK_BYTES) == Answer::ChunkRead(body())
}

#[track_caller]
pub(super) fn edit(cluster: &mut SmallCluster, at: usize, edit: LayoutEdit) {
    cluster.change(at, edits(&[edit])).expect("chosen");
}

/// Asks for the code k+m, or for copies if k is 0, and waits until the chunk's partition is being converted.
#[track_caller]
pub(super) fn convert(cluster: &mut SmallCluster, at: usize, k: u8, m: u8) {
    let (bucket, code) = (Some(settings(2).id), Code::new(k, m));
    let choice = code.into();
    edit(cluster, at, LayoutEdit::Code { bucket, choice });
    wait_for_layout(cluster, at, |layout| {
        layout.code_of(PARTITION, settings(2).copies()) == code
    });
}

/// Whether something comes true within this time. It is checked after every timer, and time stops then.
pub(super) fn happens(cluster: &mut SmallCluster, within_ms: u64, is_true: impl Fn(&SmallCluster) -> bool) -> bool {
    let until_ms = cluster.passed_ms() + within_ms;
    while !is_true(cluster) && cluster.passed_ms() < until_ms {
        cluster.pass_to_next_timer();
    }
    is_true(cluster)
}

#[track_caller]
pub(super) fn wait_for(cluster: &mut SmallCluster, is_true: impl Fn(&SmallCluster) -> bool) {
    let has_happened = happens(cluster, 60_000, is_true);
    assert!(has_happened, "it never happens; the disks hold {:?}", holdings(cluster));
}

#[track_caller]
pub(super) fn wait_for_layout(cluster: &mut SmallCluster, at: usize, is_true: impl Fn(&Layout) -> bool) {
    wait_for(cluster, |cluster| is_true(cluster.nodes[at].0.layout()));
}

/// Whether the layout says that all pieces have arrived.
pub(super) fn is_at_rest(layout: &Layout) -> bool {
    !layout.is_changing() && !layout.is_moving_chunks() && !layout.is_converting()
}

/// The intact pieces of the chunk on a node's disk.
pub(super) fn pieces(cluster: &SmallCluster, at: usize) -> Vec<Piece> {
    let stored = cluster.nodes[at].1.pieces().filter(|stored| !stored.is_damaged);
    let of_chunk = stored.filter(|stored| stored.header.id == chunk());
    of_chunk.map(|stored| stored.body.piece).collect()
}

pub(super) fn holdings(cluster: &SmallCluster) -> Vec<Vec<Piece>> {
    (0..cluster.nodes.len()).map(|at| pieces(cluster, at)).collect()
}

/// Whether every member of a node's layout holds the piece that belongs there, and no other.
pub(super) fn is_in_place(cluster: &SmallCluster, at: usize) -> bool {
    let layout = cluster.nodes[at].0.layout();
    let placement = Placement::of_chunk(layout, chunk(), settings(2).copies()).with_length(CHUNK_BYTES, BLOCK_BYTES);
    let mut members = layout.members().iter().map(|member| member.id);
    members.all(|node| pieces(cluster, node.0 as usize - 1) == placement.piece_of(node).as_slice())
}

/// Whether the other disks hold a copy, or k fragments of one code.
pub(super) fn survives_loss_of(cluster: &SmallCluster, is_lost: impl Fn(usize) -> bool) -> bool {
    let disks = (0..cluster.nodes.len()).filter(|at| !is_lost(*at));
    let left: BTreeSet<Piece> = disks.flat_map(|at| pieces(cluster, at)).collect();
    left.iter().any(|piece| match piece {
        Piece::Copy => true,
        Piece::Fragment(fragment) => {
            let stripe = fragment.code().fragments().map(Piece::Fragment);
            stripe.filter(|other| left.contains(other)).count() >= fragment.code().k().into()
        }
    })
}

/// Whether the chunk survives the loss of every combination of `losses` disks.
pub(super) fn survives(cluster: &SmallCluster, losses: u32) -> bool {
    let mut choices = (0..1_u32 << cluster.nodes.len()).filter(|lost| lost.count_ones() == losses);
    choices.all(|lost| survives_loss_of(cluster, |at| lost >> at & 1 == 1))
}

/// Whether that stays true for ten seconds, in which every member walks its chunks several times.
pub(super) fn keeps_surviving(cluster: &mut SmallCluster, losses: u32) -> bool {
    !happens(cluster, 10_000, |cluster| !survives(cluster, losses))
}

/// Changes a disk without its node noticing.
pub(super) fn tamper(cluster: &mut SmallCluster, at: usize, change: impl FnOnce(&mut MemoryStore, ChunkToken)) {
    let store = &mut cluster.nodes[at].1;
    change(store, ChunkToken(u64::MAX));
    assert!(matches!(
        store.chunk_ops()[..],
        [StoreEvent::ChunkWritten(_, Ok(())) | StoreEvent::ChunksRemoved(_, Ok(()))]
    ));
}

/// Takes the chunk's pieces off a disk.
pub(super) fn erase(cluster: &mut SmallCluster, at: usize) {
    tamper(cluster, at, |store, token| {
        store.remove_chunks(token, vec![(PARTITION, chunk())]);
    });
}

/// A node dies with its disk.
pub(super) fn destroy(cluster: &mut SmallCluster, at: usize) {
    cluster.isolate(at);
    erase(cluster, at);
}

pub(super) fn piece_request(message: &Message) -> Option<&PieceRequest> {
    match message {
        Message::Piece { ask, .. } => Some(ask),
        _ => None,
    }
}

pub(super) fn is_make(message: &Message) -> bool {
    matches!(piece_request(message), Some(PieceRequest::Make(..)))
}

pub(super) const fn is_write(event: &StoreEvent) -> bool {
    matches!(event, StoreEvent::ChunkWritten(..))
}

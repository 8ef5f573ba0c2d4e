//! Both ends of the reads from a neighbour, with a disk whose reads the test answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::erasure::{Piece, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_store::RANGE_BYTES;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, yield_now};

use super::client::{IDLE_PERIOD, OVERDUE, PAUSE, PENDING_MAX};
use super::{NeighbourReader, OnPieceRead, accept, listen};
use crate::peer::unix_socket::BufferFiles;
use crate::random::random_u128;

fn range(length: u32) -> PieceRange {
    let id = PieceId {
        partition: Partition(0x0102),
        chunk: ChunkId {
            part: PartId(u128::MAX - 3),
            index: 4,
        },
        piece: Piece::from_bytes([4, 2, 3]).expect("a fragment"),
    };
    PieceRange {
        id,
        from: 5,
        length,
        with_checksums: false,
    }
}

/// Lets this time pass, and the millisecond to which timers are rounded.
async fn skip(time: Duration) {
    tokio::time::advance(time + Duration::from_millis(1)).await;
    settle().await;
}

/// Lets both ends handle all that is in their sockets.
async fn settle() {
    for _ in 0..20 {
        yield_now().await;
    }
}

struct Workers {
    reader: Arc<NeighbourReader>,
    reading: JoinHandle<()>,
    serving: JoinHandle<()>,
    /// The shared buffers of the serving worker.
    files: Arc<BufferFiles>,
    disk: mpsc::UnboundedReceiver<(PieceRange, OnPieceRead)>,
    /// Keeps a blocking task alive, without which the paused clock would jump while a socket is awaited.
    _clock_hold: oneshot::Sender<()>,
}

impl Workers {
    async fn connected() -> Self {
        let (_clock_hold, released) = oneshot::channel();
        tokio::task::spawn_blocking(|| released.blocking_recv());
        let (process, files) = (random_u128(), Arc::new(BufferFiles::default()));
        let (to_disk, disk) = mpsc::unbounded_channel();
        let read_piece = move |range, on_read| drop(to_disk.send((range, on_read)));
        let serving = tokio::spawn(accept(listen(process).expect("bound"), files.clone(), read_piece));
        let reader = Arc::new(NeighbourReader::default());
        let running = reader.clone();
        let reading = tokio::spawn(async move { running.run(&BufferFiles::default(), process).await });
        let workers = Self {
            reader,
            reading,
            serving,
            files,
            disk,
            _clock_hold,
        };
        settle().await;
        workers.connect().await;
        workers
    }

    async fn connect(&self) {
        assert!(self.reader.read(range(1)).is_none(), "no read waits for a connection");
        settle().await;
    }

    async fn begin(&mut self, length: u32) -> (oneshot::Receiver<Bytes>, OnPieceRead) {
        let bytes = self.reader.read(range(length)).expect("taken");
        let (asked, on_read) = self.disk.recv().await.expect("asked");
        assert_eq!(asked, range(length));
        (bytes, on_read)
    }

    async fn assert_reads(&mut self) {
        let (bytes, on_read) = self.begin(5).await;
        on_read(Some("bytes".into()));
        assert_eq!(bytes.await.expect("read"), "bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn replies_find_their_reads_in_any_order_and_from_any_thread() {
    let mut workers = Workers::connected().await;
    let (first, on_first) = workers.begin(5).await;
    let (second, on_second) = workers.begin(RANGE_BYTES).await;
    let body = Bytes::from(vec![7; RANGE_BYTES as usize]);
    on_second(Some(body.clone()));
    assert!(second.await.expect("read") == body);
    std::thread::spawn(|| on_first(Some("first".into())));
    assert_eq!(first.await.expect("read"), "first");
}

#[tokio::test(start_paused = true)]
async fn abandoned_reads_return_their_buffers() {
    let mut workers = Workers::connected().await;
    for _ in 0..100 {
        let (_, on_read) = workers.begin(4).await;
        on_read(Some("late".into()));
        workers.assert_reads().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_disk_gets_no_further_reads_until_it_answers() {
    let mut workers = Workers::connected().await;
    let (_, on_read) = workers.begin(4).await;
    for time in [OVERDUE, IDLE_PERIOD, IDLE_PERIOD] {
        skip(time).await;
        assert!(workers.reader.read(range(1)).is_none());
    }
    on_read(Some("late".into()));
    settle().await;
    workers.assert_reads().await;
}

#[tokio::test(start_paused = true)]
async fn unanswered_reads_are_bounded_and_fail_with_the_neighbour() {
    let workers = Workers::connected().await;
    let reads = Vec::from_iter(std::iter::from_fn(|| workers.reader.read(range(1))));
    assert_eq!(reads.len(), PENDING_MAX);
    workers.serving.abort();
    for read in reads {
        assert!(read.await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_or_oversized_read_pauses_the_reads() {
    let mut workers = Workers::connected().await;
    let (bytes, on_read) = workers.begin(4).await;
    on_read(None);
    assert!(bytes.await.is_err() && workers.reader.read(range(1)).is_none());
    skip(PAUSE).await;
    workers.assert_reads().await;
    let oversized = workers.reader.read(range(RANGE_BYTES + 1)).expect("taken");
    assert!(oversized.await.is_err() && workers.reader.read(range(1)).is_none());
    assert!(workers.disk.is_empty());
    assert_eq!(workers.reader.fallbacks(), 4);
}

#[tokio::test(start_paused = true)]
async fn only_a_connection_without_a_goodbye_retires_the_shared_buffers() {
    let mut workers = Workers::connected().await;
    let (_, buffers) = workers.files.own().expect("memory");
    workers.assert_reads().await;
    skip(IDLE_PERIOD).await;
    skip(IDLE_PERIOD).await;
    assert!(!workers.files.is_retired(&buffers));
    workers.connect().await;
    let (bytes, _on_read) = workers.begin(4).await;
    workers.reading.abort();
    assert!(bytes.await.is_err());
    settle().await;
    assert!(workers.files.is_retired(&buffers));
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_retired_buffers_is_replaced() {
    let mut workers = Workers::connected().await;
    workers.files.retire(&workers.files.own().expect("memory").1);
    assert!(workers.reader.read(range(1)).expect("taken").await.is_err());
    skip(PAUSE).await;
    workers.connect().await;
    workers.assert_reads().await;
}

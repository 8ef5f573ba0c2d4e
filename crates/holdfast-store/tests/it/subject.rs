//! The two stores behind one trait for tests, whose methods wait for results.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::types::erasure::{BLOCK_BYTES, Checksums, Piece, PieceBody, PieceChecksums, PieceId, PieceRange};
use holdfast_core::types::ids::{BucketId, ChunkId, ObjectKey, PartId, Partition};
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkToken, ChunkWriteError, PieceSlice, ReadError, ScrubFindings, Space, Storage, Visit,
    WriteSeq,
};
use holdfast_store::memory::StoreEvent;
use holdfast_store::{Completions, Engine, MemoryStore, OpenError, Options, StoreFailure};

pub const BLOCK: usize = BLOCK_BYTES as usize;

pub type PieceRead = Result<Option<Box<PieceSlice>>, ReadError>;

/// Held exclusively while a test starts a process. Until that process runs its own program, it also
/// has all files open that this one has, and so keeps the lock of a store that is closed meanwhile.
pub static STARTS_A_PROCESS: RwLock<()> = RwLock::new(());

/// Opens an engine, also in a directory where one has just been closed.
pub fn open_engine(directory: &Path, options: Options, completions: Arc<dyn Completions>) -> Result<Engine, OpenError> {
    let _no_process_starts = STARTS_A_PROCESS.read();
    Engine::open(directory, options, completions)
}

/// A directory of one test, removed at its end.
pub struct TempDir(PathBuf);

impl TempDir {
    pub fn new(name: &str) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let unique = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("holdfast-store-{name}-{}-{unique}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).expect("a temporary directory");
        Self(path)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Copies a directory, and skips the hole at the end of each journal. It starts no process, which would inherit the
/// locks of other tests' stores.
pub fn copy_tree(from: &Path, to: &Path) {
    use rustix::fs::{SeekFrom, seek};
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("readable").flatten() {
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_tree(&path, &target);
            continue;
        }
        let (source, mut copy) = (
            fs::File::open(&path).expect("there"),
            fs::File::create(target).expect("made"),
        );
        let (length, mut end) = (source.metadata().expect("there").len(), 0);
        while let Ok(hole) = seek(&source, SeekFrom::Data(end)).and_then(|data| seek(&source, SeekFrom::Hole(data))) {
            end = hole;
        }
        seek(&source, SeekFrom::Start(0)).expect("rewound");
        std::io::copy(&mut std::io::Read::take(source, end), &mut copy).expect("copied");
        copy.set_len(length.max(end)).expect("extended");
    }
}

/// Records what the engine reports.
#[derive(Default)]
pub struct Recorder {
    events: Mutex<Vec<StoreEvent>>,
    failure: Mutex<Option<StoreFailure>>,
    news: Condvar,
}

impl Recorder {
    fn record(&self, event: StoreEvent) {
        self.events.lock().expect("unpoisoned").push(event);
        self.news.notify_all();
    }

    /// Waits for an event that `wanted` accepts, and removes it.
    pub fn wait<T>(&self, wanted: impl Fn(&StoreEvent) -> Option<T>) -> T {
        let begun = Instant::now();
        let mut events = self.events.lock().expect("unpoisoned");
        loop {
            if let Some((place, found)) = events
                .iter()
                .enumerate()
                .find_map(|(place, event)| wanted(event).map(|found| (place, found)))
            {
                events.remove(place);
                return found;
            }
            assert!(begun.elapsed() < Duration::from_secs(60), "the engine never reported");
            events = self
                .news
                .wait_timeout(events, Duration::from_secs(1))
                .expect("unpoisoned")
                .0;
        }
    }

    pub fn failure(&self) -> Option<StoreFailure> {
        self.failure.lock().expect("unpoisoned").clone()
    }
}

impl Completions for Recorder {
    fn synced(&self, seq: WriteSeq) {
        self.record(StoreEvent::Synced(seq));
    }

    fn chunk_written(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        self.record(StoreEvent::ChunkWritten(token, result));
    }

    fn chunk_read(&self, token: ChunkToken, result: Result<Option<Bytes>, ReadError>) {
        self.record(StoreEvent::ChunkRead(token, result));
    }

    fn piece_read(&self, token: ChunkToken, result: PieceRead) {
        self.record(StoreEvent::PieceRead(token, result));
    }

    fn chunks_removed(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        self.record(StoreEvent::ChunksRemoved(token, result));
    }

    fn chunks_scrubbed(&self, token: ChunkToken, found: ScrubFindings) {
        self.record(StoreEvent::ChunksScrubbed(token, Box::new(found)));
    }

    fn failed(&self, failure: StoreFailure) {
        *self.failure.lock().expect("unpoisoned") = Some(failure);
    }
}

pub trait Subject {
    fn storage(&mut self) -> &mut dyn Storage;
    /// Waits until everything written is durable.
    fn sync(&mut self);
    /// Stops the store cleanly and starts it again.
    fn reopen(&mut self);
    /// Waits for the end of a chunk write.
    fn chunk_written(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError>;
    /// Waits for the end of a removal.
    fn chunks_removed(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError>;
    /// Waits for the end of a chunk read.
    fn chunk_read(&mut self, token: ChunkToken) -> Result<Option<Bytes>, ReadError>;
    /// Waits for the end of a read of a piece.
    fn piece_read(&mut self, token: ChunkToken) -> PieceRead;

    fn put(&mut self, space: Space, key: &str, value: &str) -> WriteSeq {
        let mut batch = Batch::default();
        batch.put(space, key.into(), value.as_bytes().to_vec());
        self.storage().write(batch)
    }

    fn get(&mut self, space: Space, key: &str) -> Option<String> {
        let value = self.storage().get(space, key.as_bytes()).expect("undamaged");
        value.map(|value| String::from_utf8(value.to_vec()).expect("text"))
    }

    fn keys(&mut self, space: Space, from: &str, to: &str) -> Vec<String> {
        let mut keys = Vec::new();
        self.storage()
            .scan(space, from.as_bytes(), to.as_bytes(), &mut |key, _| {
                keys.push(String::from_utf8(key.to_vec()).expect("text"));
                Visit::Next
            })
            .expect("undamaged");
        keys
    }

    fn write_chunk(&mut self, header: &ChunkHeader, body: &Bytes) -> Result<(), ChunkWriteError> {
        let token = next_token();
        self.storage().write_chunk(token, header.clone(), body.clone());
        self.chunk_written(token)
    }

    fn remove_chunks(&mut self, headers: &[ChunkHeader]) -> Result<(), ChunkWriteError> {
        let token = next_token();
        let chunks = headers.iter().map(|header| (header.partition, header.id));
        self.storage().remove_chunks(token, chunks.collect());
        self.chunks_removed(token)
    }

    fn read_chunk(&mut self, header: &ChunkHeader, from: u32, length: u32) -> Result<Option<Bytes>, ReadError> {
        let token = next_token();
        self.storage()
            .read_chunk(token, header.partition, header.id, from, length);
        self.chunk_read(token)
    }

    fn write_piece(&mut self, header: &ChunkHeader, body: &PieceBody) -> Result<(), ChunkWriteError> {
        let token = next_token();
        self.storage().write_piece(token, header.clone(), body.clone());
        self.chunk_written(token)
    }

    fn remove_pieces(&mut self, header: &ChunkHeader, pieces: &[Piece]) -> Result<(), ChunkWriteError> {
        let token = next_token();
        let ids = pieces.iter().map(|piece| piece_id(header, *piece));
        self.storage().remove_pieces(token, ids.collect());
        self.chunks_removed(token)
    }

    fn read_piece(
        &mut self,
        header: &ChunkHeader,
        piece: Piece,
        from: u32,
        length: u32,
        with_checksums: bool,
    ) -> PieceRead {
        let (token, id) = (next_token(), piece_id(header, piece));
        self.storage().read_piece(
            token,
            PieceRange {
                id,
                from,
                length,
                with_checksums,
            },
        );
        self.piece_read(token)
    }

    /// Reads a piece with its checksums, as a repair does.
    fn whole_piece(&mut self, header: &ChunkHeader, piece: Piece) -> Result<Option<PieceBody>, ReadError> {
        Ok(self.read_piece(header, piece, 0, u32::MAX, true)?.map(|slice| {
            let (stored, checksums) = slice.record.expect("asked for");
            assert_eq!(&stored, header);
            let bytes = slice.bytes;
            PieceBody {
                piece,
                checksums,
                bytes,
            }
        }))
    }
}

/// The tokens alternate between the classes, which must not change any result.
pub fn next_token() -> ChunkToken {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    ChunkToken(NEXT.fetch_add(1, Ordering::Relaxed).into())
}

pub struct OnDisk {
    pub directory: PathBuf,
    pub options: Options,
    pub recorder: Arc<Recorder>,
    pub engine: Option<Engine>,
    _temporary: Option<TempDir>,
}

impl OnDisk {
    pub fn new(name: &str) -> Self {
        Self::with_options(name, Options::default())
    }

    pub fn with_options(name: &str, options: Options) -> Self {
        let temporary = TempDir::new(name);
        let mut subject = Self::at(&temporary.path().join("data"), options);
        subject._temporary = Some(temporary);
        subject
    }

    /// Opens the engine in a directory that outlives it.
    pub fn at(directory: &Path, options: Options) -> Self {
        let mut subject = Self {
            directory: directory.to_path_buf(),
            options,
            recorder: Arc::default(),
            engine: None,
            _temporary: None,
        };
        subject.open();
        subject
    }

    /// Wraps an engine that was opened elsewhere.
    pub fn around(engine: Engine, recorder: Arc<Recorder>, directory: &Path) -> Self {
        Self {
            directory: directory.to_path_buf(),
            options: Options::default(),
            recorder,
            engine: Some(engine),
            _temporary: None,
        }
    }

    pub fn open(&mut self) {
        self.recorder = Arc::default();
        let recorder = Arc::clone(&self.recorder);
        self.engine = Some(open_engine(&self.directory, self.options.clone(), recorder).expect("opens"));
    }

    pub fn close(&mut self) {
        self.engine = None;
    }

    pub fn engine(&mut self) -> &mut Engine {
        self.engine.as_mut().expect("open")
    }
}

impl Subject for OnDisk {
    fn storage(&mut self) -> &mut dyn Storage {
        self.engine()
    }

    fn sync(&mut self) {
        let wanted = self.engine().last_write();
        if wanted > WriteSeq(0) {
            self.recorder.wait(|event| match event {
                StoreEvent::Synced(seq) if *seq >= wanted => Some(()),
                _ => None,
            });
            // The event stays true, so the next caller finds it without a new write.
            self.recorder.record(StoreEvent::Synced(wanted));
        }
    }

    fn reopen(&mut self) {
        self.close();
        self.open();
    }

    fn chunk_written(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError> {
        self.recorder.wait(|event| match event {
            StoreEvent::ChunkWritten(of, result) if *of == token => Some(*result),
            _ => None,
        })
    }

    fn chunks_removed(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError> {
        self.recorder.wait(|event| match event {
            StoreEvent::ChunksRemoved(of, result) if *of == token => Some(*result),
            _ => None,
        })
    }

    fn chunk_read(&mut self, token: ChunkToken) -> Result<Option<Bytes>, ReadError> {
        self.recorder.wait(|event| match event {
            StoreEvent::ChunkRead(of, result) if *of == token => Some(result.clone()),
            _ => None,
        })
    }

    fn piece_read(&mut self, token: ChunkToken) -> PieceRead {
        self.recorder.wait(|event| match event {
            StoreEvent::PieceRead(of, result) if *of == token => Some(result.clone()),
            _ => None,
        })
    }
}

#[derive(Default)]
pub struct InMemory {
    pub store: MemoryStore,
}

impl Subject for InMemory {
    fn storage(&mut self) -> &mut dyn Storage {
        &mut self.store
    }

    fn sync(&mut self) {
        self.store.sync();
    }

    fn reopen(&mut self) {
        self.store.sync();
        self.store.crash();
    }

    fn chunk_written(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError> {
        match self.store.complete_chunk_op(token, Default::default()) {
            Some(StoreEvent::ChunkWritten(_, result)) => result,
            other => panic!("not a chunk write: {other:?}"),
        }
    }

    fn chunks_removed(&mut self, token: ChunkToken) -> Result<(), ChunkWriteError> {
        match self.store.complete_chunk_op(token, Default::default()) {
            Some(StoreEvent::ChunksRemoved(_, result)) => result,
            other => panic!("not a removal: {other:?}"),
        }
    }

    fn chunk_read(&mut self, token: ChunkToken) -> Result<Option<Bytes>, ReadError> {
        match self.store.complete_chunk_op(token, Default::default()) {
            Some(StoreEvent::ChunkRead(_, result)) => result,
            other => panic!("not a chunk read: {other:?}"),
        }
    }

    fn piece_read(&mut self, token: ChunkToken) -> PieceRead {
        match self.store.complete_chunk_op(token, Default::default()) {
            Some(StoreEvent::PieceRead(_, result)) => result,
            other => panic!("not a read of a piece: {other:?}"),
        }
    }
}

/// A chunk whose bytes follow from its number.
pub fn chunk(number: u32, length: usize) -> (ChunkHeader, Bytes) {
    let header = ChunkHeader {
        id: ChunkId {
            part: PartId(u128::from(number) << 64 | 0xabcd),
            index: number % 7,
        },
        partition: Partition(u16::try_from(number % 5).expect("small")),
        owner: ObjectKey {
            bucket: BucketId(u64::from(number)),
            key: format!("object/{number}"),
        },
        length: u32::try_from(length).expect("small"),
        commit_deadline_ms: 1_700_000_000_000 + u64::from(number),
    };
    // Tests are not optimised, and would spend most of their time here if a step made only one byte.
    let mut body = vec![0_u8; length.next_multiple_of(16)];
    let mut state = 2 * u128::from(number) + 1;
    for word in body.as_chunks_mut::<16>().0 {
        state = state.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        *word = (state ^ (state >> 64)).to_le_bytes();
    }
    body.truncate(length);
    (header, body.into())
}

pub fn fragment(k: u8, m: u8, index: u8) -> Piece {
    Piece::from_bytes([k, m, index]).expect("a fragment")
}

pub fn piece_id(header: &ChunkHeader, piece: Piece) -> PieceId {
    PieceId {
        partition: header.partition,
        chunk: header.id,
        piece,
    }
}

fn checksums(bytes: &[u8]) -> Vec<u64> {
    let checksum = |block| crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, block);
    bytes.chunks(BLOCK).map(checksum).collect()
}

/// A piece of a chunk. The store knows no arithmetic, so any bytes of the right length serve as parity.
pub fn cut(chunk: &Bytes, piece: Piece) -> PieceBody {
    let run = piece.run(chunk.len() as u32, BLOCK_BYTES);
    let body = PieceBody {
        piece,
        checksums: PieceChecksums {
            of_chunk: Checksums(checksums(chunk).into()),
            of_parity: Vec::new(),
        },
        bytes: chunk.slice(run.start as usize..run.end as usize),
    };
    if piece.is_parity() { other_parity(&body) } else { body }
}

/// Parity of the same chunk with other bytes, which match its own checksums.
pub fn other_parity(parity: &PieceBody) -> PieceBody {
    let (mut other, mut bytes) = (parity.clone(), parity.bytes.to_vec());
    bytes.resize(parity.bytes.len().next_multiple_of(16), 0);
    // This raises each byte by one, or by two with a carry.
    let ones = u128::from_le_bytes([1; 16]);
    for word in bytes.as_chunks_mut::<16>().0 {
        *word = u128::from_le_bytes(*word).wrapping_add(ones).to_le_bytes();
    }
    bytes.truncate(parity.bytes.len());
    other.bytes = bytes.into();
    other.checksums.of_parity = checksums(&other.bytes);
    other
}

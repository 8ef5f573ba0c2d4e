//! The buffered store must read as a plain map does, however writes, loads and flushes interleave.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_core::types::storage::{ChunkWriteError, PieceSlice, ScrubRequest};
use holdfast_core::wire::load::RowLoader;
use proptest::prelude::*;
use rustix::fs::{Advice, fadvise};

use super::*;
use crate::completions::{Completions, StoreFailure};
use crate::memory::MemoryStore;
use crate::options::Options;

struct Ignored;

impl Completions for Ignored {
    fn synced(&self, _: WriteSeq) {}
    fn chunk_written(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn chunk_read(&self, _: ChunkToken, _: Result<Option<Bytes>, ReadError>) {}
    fn piece_read(&self, _: ChunkToken, _: Result<Option<Box<PieceSlice>>, ReadError>) {}
    fn chunks_removed(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn failed(&self, failure: StoreFailure) {
        panic!("{failure}");
    }
}

/// Removes a directory at the end of a test.
struct Scratch(PathBuf);

impl Scratch {
    /// Beside the test's program, because the system's temporary directory may be in memory.
    fn new(name: &str) -> Self {
        let program = std::env::current_exe().expect("the test has a path");
        Self(program.with_file_name(format!("scratch-{name}-{}", std::process::id())))
    }

    fn open(&self, options: Options) -> Engine {
        Engine::open(&self.0, options, Arc::new(Ignored)).expect("opens")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

const KEYS: u8 = 24;

/// A scan that stops after `rows` rows, and seeks `jump` keys ahead after each.
#[derive(Clone, Copy, Debug)]
struct Scan {
    from: u8,
    to: u8,
    rows: usize,
    jump: u8,
}

impl Scan {
    fn visitor(self, seen: &mut Vec<(Vec<u8>, Vec<u8>)>) -> impl FnMut(&[u8], &[u8]) -> Visit {
        move |key, value| {
            seen.push((key.to_vec(), value.to_vec()));
            match self.jump {
                _ if seen.len() >= self.rows => Visit::Stop,
                0 => Visit::Next,
                jump => Visit::SeekTo(vec![key[0] + jump]),
            }
        }
    }

    fn of(self, store: &dyn Storage) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut seen = Vec::new();
        let scanned = store.scan(Space::Rows, &[self.from], &[self.to], &mut self.visitor(&mut seen));
        scanned.expect("readable");
        seen
    }

    fn load(self, loader: &mut dyn RowLoader) {
        loader.row(Space::Rows, vec![self.to]);
        loader.scan(
            Space::Rows,
            &[self.from],
            &[self.to],
            &mut self.visitor(&mut Vec::new()),
        );
    }
}

#[derive(Clone, Debug)]
enum Action {
    Write(Vec<(u8, Option<u8>)>),
    WriteOut,
    BeginLoad(Vec<Scan>),
    /// One of the loads reads its rows, or if it has done that, its step is taken.
    Advance(usize, Scan),
}

fn action() -> impl Strategy<Value = Action> {
    let scan =
        || (0..KEYS, 0..KEYS, 1..12_usize, 0..4_u8).prop_map(|(from, to, rows, jump)| Scan { from, to, rows, jump });
    prop_oneof![
        3 => prop::collection::vec((0..KEYS, any::<Option<u8>>()), 0..4).prop_map(Action::Write),
        2 => Just(Action::WriteOut),
        2 => prop::collection::vec(scan(), 1..4).prop_map(Action::BeginLoad),
        4 => (any::<usize>(), scan()).prop_map(|(at, scan)| Action::Advance(at, scan)),
    ]
}

fn play(engine: &Engine, actions: Vec<Action>) {
    let (mut store, mut plain) = (BufferedStore::new(engine.clone()), MemoryStore::new());
    let mut clear = Batch::default();
    (0..KEYS).for_each(|key| clear.remove(Space::Rows, vec![key]));
    store.write(clear);
    let mut loads: Vec<(LoadToken, Vec<Scan>, Option<LoadedRows>)> = Vec::new();
    for (number, action) in (0..).zip(actions) {
        match action {
            Action::Write(changes) => {
                let value = |byte: u8| Bytes::from(vec![byte; usize::from(byte % 64)]);
                let changes = changes
                    .into_iter()
                    .map(|(key, byte)| (Space::Rows, vec![key], byte.map(value)));
                let batch = Batch {
                    changes: changes.collect(),
                };
                plain.write(batch.clone());
                store.write(batch);
            }
            Action::WriteOut => engine.write_out(store.last_write()),
            Action::BeginLoad(scans) => {
                store.begin_load(LoadToken(number));
                loads.push((LoadToken(number), scans, None));
            }
            Action::Advance(..) if loads.is_empty() => {}
            Action::Advance(at, other) => match loads.swap_remove(at % loads.len()) {
                (token, scans, None) => {
                    let rows = LoadedRows::read_by(engine, |loader| scans.iter().for_each(|scan| scan.load(loader)));
                    loads.push((token, scans, Some(rows)));
                }
                (token, scans, Some(rows)) => {
                    store.end_load(token, rows);
                    for key in 0..KEYS {
                        assert_eq!(
                            store.get(Space::Rows, &[key]),
                            plain.get(Space::Rows, &[key]),
                            "key {key}"
                        );
                    }
                    for scan in scans.into_iter().chain([other]) {
                        assert_eq!(scan.of(&store), scan.of(&plain), "{scan:?}");
                    }
                }
            },
        }
        store.end_step();
    }
}

#[test]
fn reads_see_the_newest_writes_however_old_their_load_is() {
    let scratch = Scratch::new("buffered");
    let engine = scratch.open(Options::default());
    proptest!(|(actions in prop::collection::vec(action(), 1..80))| play(&engine, actions));
}

/// Injects I/O errors: all point reads and chunk header reads fail, and row scans fail at the key `[5]`.
struct Failing(Engine);

impl Storage for Failing {
    fn get(&self, _: Space, _: &[u8]) -> Result<Option<Bytes>, ReadError> {
        Err(ReadError::Io)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        _: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        self.0.scan(space, from, &[5], visit).and(Err(ReadError::Io))
    }

    fn chunks(&self, _: Partition, _: Option<ChunkId>, _: usize) -> Result<Vec<StoredChunk>, ReadError> {
        Err(ReadError::Io)
    }

    fn damaged_row(&self, _: Space, _: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn write(&mut self, _: Batch) -> WriteSeq {
        unreachable!("a load only reads")
    }

    fn last_write(&self) -> WriteSeq {
        self.0.last_write()
    }

    fn is_full(&self) -> bool {
        false
    }

    fn is_exhausted(&self) -> bool {
        false
    }

    fn refuses_deletions(&self) -> bool {
        false
    }

    fn write_chunk(&mut self, _: ChunkToken, _: ChunkHeader, _: Bytes) {}
    fn read_chunk(&mut self, _: ChunkToken, _: Partition, _: ChunkId, _: u32, _: u32) {}
    fn write_piece(&mut self, _: ChunkToken, _: ChunkHeader, _: PieceBody) {}
    fn read_piece(&mut self, _: ChunkToken, _: PieceRange) {}
    fn scrub_chunks(&mut self, _: ChunkToken, _: ScrubRequest) {}
    fn remove_pieces(&mut self, _: ChunkToken, _: Vec<PieceId>) {}
    fn remove_chunks(&mut self, _: ChunkToken, _: Vec<(Partition, ChunkId)>) {}
}

/// A step once repeated such reads under the lock: always those of chunk headers, and those of rows if much
/// was written during the load. The engine is sound here, so a repeated read would succeed.
#[test]
fn a_read_that_failed_during_the_load_is_not_repeated() {
    let scratch = Scratch::new("failing");
    let engine = scratch.open(Options::default());
    let mut store = BufferedStore::new(engine.clone());
    let write = |store: &mut BufferedStore, keys: std::ops::Range<u8>| {
        let mut batch = Batch::default();
        keys.for_each(|key| batch.put(Space::Rows, vec![key], vec![key; RECENT_BYTES_MAX]));
        engine.write_out(store.write(batch));
        store.end_step();
    };
    write(&mut store, 0..10);
    for (token, written_meanwhile) in [(1, 0..0), (2, 20..24)] {
        store.begin_load(LoadToken(token));
        let rows = LoadedRows::read_by(&Failing(engine.clone()), |loader| {
            loader.row(Space::Rows, vec![7]);
            loader.scan(Space::Rows, &[0], &[10], &mut |_, _| Visit::Next);
            loader.chunks(Partition(0), None, 1);
        });
        write(&mut store, written_meanwhile);
        store.end_load(LoadToken(token), rows);
        let scan = |after_first: Visit| {
            let (mut keys, mut next) = (Vec::new(), Some(after_first));
            let scanned = store.scan(Space::Rows, &[0], &[10], &mut |key, _| {
                keys.push(key[0]);
                next.take().unwrap_or(Visit::Next)
            });
            (keys, scanned)
        };
        assert_eq!(scan(Visit::Next), (vec![0, 1, 2, 3, 4], Err(ReadError::Io)));
        assert_eq!(scan(Visit::Stop), (vec![0], Ok(())));
        assert_eq!(scan(Visit::SeekTo(vec![8])), (vec![0, 8, 9], Ok(())));
        assert_eq!(store.get(Space::Rows, &[7]), Err(ReadError::Io));
        assert_eq!(store.chunks(Partition(0), None, 1), Err(ReadError::Io));
        store.end_step();
    }
}

/// Drops the files of a directory from the page cache.
fn evict(directory: &Path) {
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            evict(&path);
        } else if let Ok(file) = File::open(&path) {
            file.sync_all().expect("synced");
            fadvise(&file, 0, None, Advice::DontNeed).expect("advised");
        }
    }
}

/// This also shows that fjall still reads through the `pread` of the module `nowait`.
#[test]
#[cfg(target_os = "linux")]
fn a_row_that_is_in_no_cache_misses_and_is_then_read_from_the_disk() {
    const ROWS: u16 = 4_000;
    let scratch = Scratch::new("cold");
    let mut engine = scratch.open(Options {
        memtable_bytes_max: 1 << 10,
        ..Options::default()
    });
    let mut batch = Batch::default();
    (0..ROWS).for_each(|key| batch.put(Space::Rows, key.to_be_bytes().to_vec(), vec![7; 500]));
    engine.write(batch);
    let store = BufferedStore::new(engine.clone());
    let key = 2_000_u16.to_be_bytes();
    // The row is cached until its memtable is flushed. A miss also makes the kernel read ahead, so the scan that
    // follows may find everything cached. Both cases are tried again.
    let begun = std::time::Instant::now();
    while engine.statistics().blocking_reads == 0 {
        assert!(begun.elapsed().as_secs() < 60, "no read ever misses");
        engine.enter_idle();
        evict(&scratch.0);
        if if_cached(|| engine.get(Space::Rows, &key)).is_some() {
            continue;
        }
        let mut keys = Vec::new();
        let scanned = store.scan(Space::Rows, &[], &[0xff], &mut |found, _| {
            keys.push(u16::from_be_bytes([found[0], found[1]]));
            Visit::Next
        });
        assert_eq!((scanned, keys), (Ok(()), (0..ROWS).collect()));
    }
    assert_eq!(engine.statistics().blocking_reads, 1);
    assert_eq!(store.get(Space::Rows, &key), Ok(Some(vec![7; 500].into())));
    assert_eq!(
        if_cached(|| engine.get(Space::Rows, &key)),
        Some(Ok(Some(vec![7; 500].into())))
    );
}

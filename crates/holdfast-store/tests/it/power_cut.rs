//! Power cuts: the store recovers from a copy that has only what completed syncs covered.
//!
//! A shadow follows every file and directory that the store creates, and every sync that it
//! completes. At a random moment the test notes what was acknowledged, and then makes a directory
//! from what the shadow knows to be durable: files whose names were synced, with the bytes that
//! they had when their last completed sync began. The store must open there and have everything
//! acknowledged. It continues from there to the next cut.
//!
//! Some runs end with a `kill -9` instead. Unsynced data is then still visible, and still not
//! durable. In some cuts random pages of the unsynced data survive as well, as on a real disk.
//!
//! The test also shows that it can fail: it must do so if any one sync is omitted.
//!
//! **Weak**: inside `rows/`, the shadow follows only the journal, and takes fjall's other files as
//! they are. The workload is too small for fjall to write tables, which the test checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, PieceSlice, ReadError, Storage, WriteSeq};
use holdfast_store::{Completions, Engine, Observer, Options, SharedObserver, StoreFailure, StoreFormat, WhichSync};

use crate::subject::{TempDir, chunk, copy_tree, open_engine};
use crate::workload::{Acknowledged, Dice, batch, chunk_bytes, send_chunk, verify};

const PAGE: usize = 4096;

#[test]
fn what_was_acknowledged_survives_power_cuts() {
    for seed in 1..=4 {
        if let Err(lost) = cuts(seed, 5, None) {
            panic!("seed {seed}: {lost}");
        }
    }
}

/// Every sync is necessary: without it, something acknowledged is lost.
#[test]
fn without_any_one_sync_power_cuts_lose_something() {
    for which in WhichSync::ALL {
        // The timing of threads differs from run to run. Most syncs need one seed, none needs a
        // dozen.
        let noticed = (1..=40).any(|seed| cuts(seed, 4, Some(which)).is_err());
        assert!(noticed, "leaving out {which:?} went unnoticed");
    }
}

fn options(skip_sync: Option<WhichSync>) -> Options {
    Options {
        // Small, so that cuts hit new segments and seals.
        segment_bytes_max: 1 << 20,
        // Never, so that fjall writes no tables by itself.
        idle_flush_after: Duration::from_secs(3600),
        skip_sync,
        ..Options::default()
    }
}

/// Runs from an empty disk through several cuts, with a `kill -9` before every second one.
fn cuts(seed: u64, count: u64, skip_sync: Option<WhichSync>) -> Result<(), Box<dyn std::error::Error>> {
    let temporary = TempDir::new("cut");
    let mut history = History {
        disk: temporary.path().join("0"),
        shadow: Shadow::default(),
        dice: Dice::new(seed),
        acknowledged: Acknowledged::default(),
        unfinished: Vec::new(),
        skip_sync,
    };
    fs::create_dir(&history.disk).expect("made");
    history.shadow = Shadow::of(&history.disk);
    for cut in 1..=count {
        if cut % 2 == 0 {
            let next = temporary.path().join(format!("{cut}-killed"));
            history.run(cut * 1_000_000 - 500_000, &next, Ending::Kill);
        }
        let next = temporary.path().join(cut.to_string());
        history.run(cut * 1_000_000, &next, Ending::PowerCut { torn: cut % 3 == 0 });
        // Uses a copy, because opening the store changes it, and the next run must find the
        // original.
        let copy = temporary.path().join("looked-at");
        copy_tree(&history.disk, &copy);
        verify(&data(&copy), &options(None), &history.acknowledged).map_err(|lost| format!("cut {cut}: {lost}"))?;
        fs::remove_dir_all(&copy).expect("removed");
    }
    let (keys, chunks) = (history.acknowledged.rows.len(), history.acknowledged.chunks.len());
    assert!(
        skip_sync.is_some() || (keys > 20 && chunks > 20),
        "much was acknowledged: {keys} keys, {chunks} chunks"
    );
    Ok(())
}

/// The store's directory on a disk. It does not exist in advance, because making it durable is part
/// of the test.
fn data(disk: &Path) -> PathBuf {
    disk.join("data")
}

#[derive(Clone, Copy)]
enum Ending {
    /// The process ends and the page cache stays. Unsynced data is visible and not durable.
    Kill,
    /// Process and page cache are lost. Of the unsynced data nothing survives, or any pages.
    PowerCut { torn: bool },
}

struct History {
    disk: PathBuf,
    shadow: Shadow,
    dice: Dice,
    acknowledged: Acknowledged,
    /// Chunks that were not acknowledged when the last run ended. A client would send them again.
    unfinished: Vec<u32>,
    skip_sync: Option<WhichSync>,
}

impl History {
    /// Runs the store for a while on the current disk, and makes `next` from what is left.
    fn run(&mut self, first: u64, next: &Path, ending: Ending) {
        let shadow = Arc::new(std::mem::take(&mut self.shadow));
        let listener = Arc::new(Listener::default());
        let mut options = options(self.skip_sync);
        options.observer = Some(SharedObserver(shadow.clone()));
        let completions: Arc<dyn Completions> = listener.clone();
        // Only an omitted sync can keep the store from opening. The check after this reports it.
        if let Ok(mut engine) = open_engine(&data(&self.disk), options, completions) {
            if matches!(ending, Ending::Kill) {
                // The first fragment renames FORMAT, which must not happen while the files are copied.
                engine.raise_format(StoreFormat::Fragments).expect("raised");
            }
            let steps = self.work(&mut engine, &listener, first);
            // First what was acknowledged, then what is durable. In the reverse order, a sync
            // between the two would look like a loss.
            let synced = listener.synced.load(Ordering::SeqCst);
            self.acknowledged.rows(first + 1, first + synced);
            self.acknowledged
                .chunks
                .extend(listener.chunks.lock().expect("unpoisoned").iter());
            let state = shadow.0.lock().expect("unpoisoned");
            self.leave_unfinished(&mut engine, first, steps);
            self.shadow = self.end(&state, next, ending);
        } else {
            let state = shadow.0.lock().expect("unpoisoned");
            self.shadow = self.end(&state, next, ending);
        }
        fs::remove_dir_all(&self.disk).expect("removed");
        self.disk = next.to_path_buf();
    }

    fn work(&mut self, engine: &mut Engine, listener: &Listener, first: u64) -> u64 {
        let dice = &mut self.dice;
        let again = std::mem::take(&mut self.unfinished);
        for number in &again {
            send_chunk(engine, *number);
        }
        // Sometimes nothing else is appended whose sync would cover these chunks, too.
        let quiet = !again.is_empty() && dice.below(2) == 0;
        if quiet {
            listener.wait_chunks(again.len());
        }
        let steps = 20 + dice.below(200);
        for step in 1..=steps {
            engine.write(batch(first + step));
            if !quiet && dice.below(5) == 0 {
                send_chunk(engine, (first / 1000 + step) as u32);
            }
            match dice.below(20) {
                0 => listener.wait_synced(step),
                1..4 => std::thread::sleep(Duration::from_micros(dice.below(900))),
                _ => {}
            }
        }
        let mut steps = steps;
        if dice.below(2) == 0 {
            listener.wait_synced(steps);
            // Not in a quiet run, because this syncs the segment as well.
            if !quiet {
                steps += 1;
                self.write_and_remove(engine, listener, first, steps);
            }
        }
        steps
    }

    /// Writes a chunk to the segment that a start scans, and removes it. Once a later batch is
    /// durable, the chunk must not return.
    fn write_and_remove(&mut self, engine: &mut Engine, listener: &Listener, first: u64, step: u64) {
        let number = (first / 1000 + 400) as u32;
        send_chunk(engine, number);
        listener.wait_chunk(number);
        listener.chunks.lock().expect("unpoisoned").remove(&number);
        let (header, _) = chunk(number, chunk_bytes(number));
        engine.remove_chunks(ChunkToken(number.into()), vec![(header.partition, header.id)]);
        listener.wait_removed(number);
        engine.write(batch(first + step));
        listener.wait_synced(step);
        self.acknowledged.removed.insert(number);
    }

    /// Writes that no sync covers. The caller has locked the shadow, so no sync can begin.
    fn leave_unfinished(&mut self, engine: &mut Engine, first: u64, steps: u64) {
        for step in steps + 1..=steps + self.dice.below(30) {
            engine.write(batch(first + step));
        }
        for number in 0..3 {
            let number = (first / 1000 + 300 + number) as u32;
            send_chunk(engine, number);
            self.unfinished.push(number);
        }
        std::thread::sleep(Duration::from_millis(5));
    }

    fn end(&mut self, state: &State, next: &Path, ending: Ending) -> Shadow {
        let tables = data(&self.disk).join("rows/keyspaces");
        for keyspace in fs::read_dir(&tables).into_iter().flatten().flatten() {
            let own = keyspace.file_name() == "0";
            let tables = fs::read_dir(keyspace.path().join("tables")).expect("readable").count();
            assert!(
                own || tables == 0,
                "fjall wrote tables, which this test does not follow"
            );
        }
        match ending {
            Ending::Kill => {
                copy_tree(&self.disk, next);
                Shadow(Mutex::new(state.moved_to(next)))
            }
            Ending::PowerCut { torn } => {
                state.cut(next, torn, &mut self.dice);
                Shadow::of(next)
            }
        }
    }
}

#[derive(Default)]
struct Listener {
    synced: AtomicU64,
    chunks: Mutex<BTreeSet<u32>>,
    removed: Mutex<BTreeSet<u32>>,
}

impl Listener {
    fn wait_synced(&self, seq: u64) {
        while self.synced.load(Ordering::SeqCst) < seq {
            std::thread::sleep(Duration::from_micros(100));
        }
    }

    fn wait_chunk(&self, number: u32) {
        while !self.chunks.lock().expect("unpoisoned").contains(&number) {
            std::thread::sleep(Duration::from_micros(100));
        }
    }

    fn wait_removed(&self, number: u32) {
        while !self.removed.lock().expect("unpoisoned").contains(&number) {
            std::thread::sleep(Duration::from_micros(100));
        }
    }

    fn wait_chunks(&self, count: usize) {
        while self.chunks.lock().expect("unpoisoned").len() < count {
            std::thread::sleep(Duration::from_micros(100));
        }
    }
}

impl Completions for Listener {
    fn synced(&self, seq: WriteSeq) {
        self.synced.store(seq.0, Ordering::SeqCst);
    }

    fn chunk_written(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        result.expect("written");
        self.chunks.lock().expect("unpoisoned").insert(token.0 as u32);
    }

    fn chunk_read(&self, _: ChunkToken, _: Result<Option<Bytes>, ReadError>) {}

    fn piece_read(&self, _: ChunkToken, _: Result<Option<Box<PieceSlice>>, ReadError>) {}

    fn chunks_removed(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        result.expect("removed");
        self.removed.lock().expect("unpoisoned").insert(token.0 as u32);
    }

    fn failed(&self, failure: StoreFailure) {
        panic!("{failure}");
    }
}

/// What a power cut would leave.
#[derive(Default)]
pub struct Shadow(Mutex<State>);

#[derive(Default)]
struct State {
    disk: PathBuf,
    nodes: Vec<Node>,
    /// The names that the running system sees.
    names: BTreeMap<PathBuf, usize>,
    /// Syncs that have begun, with what they will make durable.
    begun: BTreeMap<PathBuf, Node>,
}

/// A file or directory without its name.
#[derive(Clone, Debug)]
enum Node {
    File(Vec<u8>),
    Directory(BTreeMap<PathBuf, usize>),
}

impl Shadow {
    /// A shadow of a disk on which everything is durable.
    pub fn of(disk: &Path) -> Self {
        let mut state = State {
            disk: disk.to_path_buf(),
            ..State::default()
        };
        state.adopt(disk);
        Self(Mutex::new(state))
    }

    pub fn cut(&self, target: &Path, torn: bool, dice: &mut Dice) {
        self.0.lock().expect("unpoisoned").cut(target, torn, dice);
    }
}

impl State {
    /// The same shadow after the files were copied to another disk.
    fn moved_to(&self, disk: &Path) -> Self {
        let moved = |name: &PathBuf| disk.join(name.strip_prefix(&self.disk).expect("on the disk"));
        let nodes = self.nodes.iter().map(|node| match node {
            Node::File(bytes) => Node::File(bytes.clone()),
            Node::Directory(entries) => {
                Node::Directory(entries.iter().map(|(name, node)| (moved(name), *node)).collect())
            }
        });
        Self {
            disk: disk.to_path_buf(),
            nodes: nodes.collect(),
            names: self.names.iter().map(|(name, node)| (moved(name), *node)).collect(),
            begun: BTreeMap::new(),
        }
    }

    /// Makes `target` what the disk would have after a power cut now.
    fn cut(&self, target: &Path, torn: bool, dice: &mut Dice) {
        self.lay_down(self.names[&self.disk], target, torn, dice);
        // fjall's own files, as they are.
        let (live, copied) = (data(&self.disk).join("rows"), data(target).join("rows"));
        if !copied.is_dir() {
            return;
        }
        for entry in fs::read_dir(&live).expect("readable").flatten() {
            let to = copied.join(entry.file_name());
            let is_journal = entry.path().extension().is_some_and(|extension| extension == "jnl");
            if is_journal && !to.exists() {
                // fjall created and synced this one, and we never did.
                fs::write(&to, b"").expect("written");
            } else if !is_journal && entry.path().is_dir() {
                copy_tree(&entry.path(), &to);
            } else if !is_journal {
                fs::copy(entry.path(), &to).expect("copied");
            }
        }
    }

    fn adopt(&mut self, path: &Path) -> usize {
        let node = if path.is_dir() {
            let mut entries = BTreeMap::new();
            // In fjall's directory, the shadow follows only the journal.
            let in_rows = path.ends_with("data/rows");
            for entry in fs::read_dir(path).expect("readable").flatten() {
                let name = entry.path();
                if !in_rows || name.extension().is_some_and(|extension| extension == "jnl") {
                    entries.insert(name.clone(), self.adopt(&name));
                }
            }
            Node::Directory(entries)
        } else {
            Node::File(read_used(path))
        };
        self.nodes.push(node);
        self.names.insert(path.to_path_buf(), self.nodes.len() - 1);
        self.nodes.len() - 1
    }

    fn lay_down(&self, node: usize, target: &Path, torn: bool, dice: &mut Dice) {
        match &self.nodes[node] {
            Node::Directory(entries) => {
                fs::create_dir(target).expect("made");
                for (name, node) in entries {
                    self.lay_down(*node, &target.join(name.file_name().expect("named")), torn, dice);
                }
            }
            Node::File(durable) => {
                let live = self.names.iter().find(|(_, of)| **of == node).map(|(name, _)| name);
                let bytes = match live {
                    Some(live) if torn => tear(durable, &read_used(live), dice),
                    _ => durable.clone(),
                };
                fs::write(target, bytes).expect("written");
            }
        }
    }
}

impl Observer for Shadow {
    fn created(&self, path: &Path) {
        let mut state = self.0.lock().expect("unpoisoned");
        let node = if path.is_dir() {
            Node::Directory(BTreeMap::new())
        } else {
            Node::File(Vec::new())
        };
        state.nodes.push(node);
        let number = state.nodes.len() - 1;
        state.names.insert(path.to_path_buf(), number);
    }

    fn renamed(&self, from: &Path, to: &Path) {
        let mut state = self.0.lock().expect("unpoisoned");
        let node = state.names.remove(from).expect("made before");
        state.names.insert(to.to_path_buf(), node);
    }

    fn removed(&self, path: &Path) {
        self.0.lock().expect("unpoisoned").names.remove(path);
    }

    fn sync_begins(&self, path: &Path) {
        let mut state = self.0.lock().expect("unpoisoned");
        if !path.starts_with(&state.disk) {
            return;
        }
        if !state.names.contains_key(path) {
            // fjall has synced the name of this journal.
            let parent = state.names[path.parent().expect("in a directory")];
            let node = state.adopt(path);
            state.nodes[node] = Node::File(Vec::new());
            if let Node::Directory(entries) = &mut state.nodes[parent] {
                entries.insert(path.to_path_buf(), node);
            }
        }
        let node = if path.is_dir() {
            let inside = |name: &PathBuf| name.parent() == Some(path);
            let entries = state.names.iter().filter(|(name, _)| inside(name));
            Node::Directory(entries.map(|(name, node)| (name.clone(), *node)).collect())
        } else {
            Node::File(read_used(path))
        };
        state.begun.insert(path.to_path_buf(), node);
    }

    fn sync_ended(&self, path: &Path) {
        let mut state = self.0.lock().expect("unpoisoned");
        let Some(durable) = state.begun.remove(path) else {
            return;
        };
        let node = state.names[path];
        state.nodes[node] = durable;
    }
}

/// The bytes of a file. Of a journal, which fjall creates with its full length, only those up to
/// the last that is not zero.
fn read_used(path: &Path) -> Vec<u8> {
    use std::io::Read;
    const PIECE: usize = 256 << 10;
    // Slices are compared by `memcmp`, which is fast even in an unoptimised test.
    static ZEROS: [u8; PIECE] = [0; PIECE];
    // A removed file has no unsynced data.
    let Ok(mut file) = fs::File::open(path) else {
        return Vec::new();
    };
    let is_journal = path.extension().is_some_and(|extension| extension == "jnl");
    let mut bytes = Vec::new();
    loop {
        let read = file
            .by_ref()
            .take(PIECE as u64)
            .read_to_end(&mut bytes)
            .expect("readable");
        // No batch has so many zeros, so nothing follows.
        if read < PIECE || (is_journal && bytes.ends_with(&ZEROS)) {
            break;
        }
    }
    if is_journal {
        while bytes.ends_with(&ZEROS[..PAGE]) {
            bytes.truncate(bytes.len() - PAGE);
        }
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |place| place + 1);
        bytes.truncate(used);
    }
    bytes
}

/// The durable bytes, and any pages of the others.
fn tear(durable: &[u8], live: &[u8], dice: &mut Dice) -> Vec<u8> {
    let mut bytes = durable.to_vec();
    bytes.resize(durable.len().max(live.len()), 0);
    for (place, page) in live.chunks(PAGE).enumerate() {
        if dice.below(2) == 0 {
            let begin = place * PAGE;
            // Bytes that a sync covered stay as they were. Files only grow, so both are equal.
            let from = durable.len().clamp(begin, begin + page.len());
            bytes[from..begin + page.len()].copy_from_slice(&page[from - begin..]);
        }
    }
    bytes
}

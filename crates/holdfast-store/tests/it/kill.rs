//! `kill -9` at random moments loses nothing acknowledged. Of rows it does not even lose what was
//! written without being acknowledged, because `write` hands each batch to the kernel before it
//! returns. The node relies on that when it calls such an end clean (rule D2).
//!
//! The process that is killed is this test binary, started again for a test that is otherwise
//! ignored.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, PieceSlice, ReadError, Storage, WriteSeq};
use holdfast_store::{Completions, Options, StoreFailure};

use crate::subject::{STARTS_A_PROCESS, TempDir, open_engine};
use crate::workload::{Acknowledged, Dice, batch, send_chunk, verify};

const DIRECTORY: &str = "HOLDFAST_KILL_DIRECTORY";
const FIRST: &str = "HOLDFAST_KILL_FIRST";

#[test]
fn kill_9_loses_nothing_acknowledged() {
    cycles(15, 1);
}

/// The long form, which `cargo xtask soak --only kills` runs.
#[test]
#[ignore = "takes minutes"]
fn kill_9_200_times() {
    cycles(200, 2);
}

fn options() -> Options {
    Options {
        // Small, so that kills also hit rotations, flushes and seals.
        segment_bytes_max: 4 << 20,
        memtable_bytes_max: 1 << 20,
        idle_flush_after: Duration::from_millis(30),
        ..Options::default()
    }
}

fn cycles(count: u64, seed: u64) {
    let temporary = TempDir::new("kill");
    let directory = temporary.path().join("data");
    let mut dice = Dice::new(seed);
    let mut acknowledged = Acknowledged::default();
    let mut busy = 0;
    // On a loaded machine, some victims are killed before they work. More cycles make up for them.
    for cycle in 1..=10 * count {
        if cycle > count && busy * 2 > count {
            break;
        }
        let first = cycle * 1_000_000;
        let wait = Duration::from_millis(5 + dice.below(250));
        let told = run_and_kill(&directory, first, wait);
        acknowledged.rows(first + 1, told.written);
        acknowledged.chunks.extend(&told.chunks);
        busy += u64::from(told.synced > first && !told.chunks.is_empty());
        // The sync of a batch may be reported before the writer reports the batch.
        assert!(told.synced <= told.written + 1, "synced before it was written");
        if let Err(lost) = verify(&directory, &options(), &acknowledged) {
            panic!("cycle {cycle} (seed {seed}): {lost}");
        }
        // Older chunks were verified often enough. Verifying all of them each time would take most
        // of the time.
        while acknowledged.chunks.len() > 300 {
            acknowledged.chunks.pop_first();
        }
    }
    assert!(busy * 2 > count, "only {busy} victims were killed while working");
}

#[derive(Default)]
struct Told {
    written: u64,
    synced: u64,
    chunks: Vec<u32>,
}

fn run_and_kill(directory: &Path, first: u64, wait: Duration) -> Told {
    let starts = STARTS_A_PROCESS.write();
    let mut victim = Command::new(std::env::current_exe().expect("this binary"))
        .args(["--exact", "kill::victim", "--ignored", "--nocapture"])
        .env(DIRECTORY, directory)
        .env(FIRST, first.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("starts");
    let mut lines = BufReader::new(victim.stdout.take().expect("piped")).lines();
    let mut told = Told {
        written: first,
        synced: first,
        ..Told::default()
    };
    for line in lines.by_ref() {
        if line.expect("readable").ends_with("ready") {
            break;
        }
    }
    // `spawn` returns a moment before the kernel closes what the process has inherited.
    drop(starts);
    // Reading continues meanwhile, or the other process would block when the pipe is full.
    let reader = std::thread::spawn(move || {
        for line in lines {
            // The last line may be incomplete.
            let Ok(line) = line else { break };
            let Some((kind, number)) = line.split_once(' ') else {
                continue;
            };
            let Some(number) = number.strip_suffix('.').and_then(|number| number.parse::<u64>().ok()) else {
                continue;
            };
            match kind {
                "w" => told.written = number,
                "s" => told.synced = number,
                "c" => told.chunks.push(u32::try_from(number).expect("small")),
                _ => {}
            }
        }
        told
    });
    std::thread::sleep(wait);
    victim.kill().expect("killed");
    victim.wait().expect("dead");
    reader.join().expect("read")
}

/// Reports acknowledged writes to the parent. Each number ends with a full stop, so that an
/// incomplete one is noticed.
struct Teller {
    first: u64,
    synced: AtomicU64,
    chunks_done: AtomicU64,
}

fn tell(line: &str) {
    let mut out = std::io::stdout().lock();
    out.write_all(line.as_bytes()).and_then(|()| out.flush()).expect("told");
}

impl Completions for Teller {
    fn synced(&self, seq: WriteSeq) {
        self.synced.store(seq.0, Ordering::SeqCst);
        tell(&format!("s {}.\n", self.first + seq.0));
    }

    fn chunk_written(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        result.expect("written");
        self.chunks_done.fetch_add(1, Ordering::SeqCst);
        tell(&format!("c {}.\n", token.0));
    }

    fn chunk_read(&self, _: ChunkToken, _: Result<Option<Bytes>, ReadError>) {}

    fn piece_read(&self, _: ChunkToken, _: Result<Option<Box<PieceSlice>>, ReadError>) {}

    fn chunks_removed(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}

    fn failed(&self, failure: StoreFailure) {
        panic!("{failure}");
    }
}

/// Writes until the process is killed.
#[test]
#[ignore = "run by the tests above"]
fn victim() {
    let (Ok(directory), Ok(first)) = (std::env::var(DIRECTORY), std::env::var(FIRST)) else {
        return;
    };
    let first: u64 = first.parse().expect("a number");
    let teller = Arc::new(Teller {
        first,
        synced: AtomicU64::new(0),
        chunks_done: AtomicU64::new(0),
    });
    let listener: Arc<dyn Completions> = teller.clone();
    let mut engine = open_engine(Path::new(&directory), options(), listener).expect("opens");
    tell("\nready\n");
    let mut chunks_begun = 0;
    for counter in 1.. {
        let seq = engine.write(batch(first + counter));
        assert_eq!(seq, WriteSeq(counter));
        tell(&format!("w {}.\n", first + counter));
        // At most 100 batches and 8 chunks wait at a time.
        while counter > teller.synced.load(Ordering::SeqCst) + 100 {
            std::thread::yield_now();
        }
        if counter % 4 == 0 && chunks_begun < teller.chunks_done.load(Ordering::SeqCst) + 8 {
            let number = (first / 1000 + chunks_begun) as u32;
            send_chunk(&mut engine, number);
            chunks_begun += 1;
        }
    }
}

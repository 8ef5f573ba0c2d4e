//! Lets an operator give up a stuck refill, and reads the old records that the core then asks for (rule T7).

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::node::{Input, OldRecords, RefillStatus, RefillWaits};
use holdfast_core::types::old_copy::OldRecordsCursor;
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, PieceSlice, ReadError, WriteSeq};
use holdfast_store::{Completions, Engine, Options, StoreFailure, old_copies};
use tracing::{error, warn};

use super::{Inner, RunningNode};

/// The old rows are read once and in order, so a small cache is enough.
const CACHE_BYTES: u64 = 4 << 20;

/// The old rows that stay open between two pages, with their index.
pub(super) type OpenOldCopy = Option<(usize, Engine)>;

impl RunningNode {
    #[must_use]
    pub fn refill_status(&self) -> RefillStatus {
        self.inner.lock_core().node.refill_status()
    }

    #[must_use]
    pub fn refill_waits(&self) -> RefillWaits {
        self.inner.lock_core().node.refill_waits()
    }

    /// Ends this member's refill as soon as it is stuck. A member that is not refilling ignores that.
    pub fn give_up_refill(&self) {
        self.inner.feed(Input::GiveUpRefill);
    }
}

impl Inner {
    pub(super) fn read_old_records(&self, cursor: OldRecordsCursor) {
        let inner = self.itself.clone();
        self.runtime.spawn_blocking(move || {
            let Some(inner) = inner.upgrade() else { return };
            let page = read_page(&inner.data.join("store"), &cursor, &mut inner.old_copy.lock());
            let page = page.inspect_err(|cause| {
                error!(
                    cause,
                    "the old records cannot be read, so this disk goes on waiting. Check the disk, and give up again; \
                     to do without them, first move `store/old-copy-*` away"
                );
            });
            inner.feed(Input::OldRecords(page.ok().map(Box::new)));
        });
    }
}

fn read_page(store: &Path, cursor: &OldRecordsCursor, open: &mut OpenOldCopy) -> Result<OldRecords, String> {
    let engine = if let Some((_, engine)) = open.take().filter(|(index, _)| *index == cursor.copy_index) {
        engine
    } else {
        let copies = old_copies(store).map_err(|error| error.to_string())?;
        let Some((_, path)) = copies.get(cursor.copy_index) else {
            return Ok(OldRecords::default());
        };
        warn!(old_copy = %path.display(), "an operator has given up, so this disk takes its old records where no sound home is left");
        let options = Options {
            cache_bytes: CACHE_BYTES,
            ..Options::default()
        };
        Engine::open(path, options, Arc::new(NoCompletions)).map_err(|error| error.to_string())?
    };
    let page = OldRecords::read(&engine, cursor).map_err(|_| "the disk has failed a read")?;
    *open = page.next.as_ref().map(|_| (cursor.copy_index, engine));
    Ok(page)
}

/// Rows are read synchronously, and nothing else is asked of an old copy.
struct NoCompletions;

impl Completions for NoCompletions {
    fn synced(&self, _: WriteSeq) {}
    fn chunk_written(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn chunks_removed(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn chunk_read(&self, _: ChunkToken, _: Result<Option<Bytes>, ReadError>) {}
    fn piece_read(&self, _: ChunkToken, _: Result<Option<Box<PieceSlice>>, ReadError>) {}
    fn failed(&self, _: StoreFailure) {}
}

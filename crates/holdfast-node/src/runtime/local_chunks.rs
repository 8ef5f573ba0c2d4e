//! Reads chunks of this node's disk without the core, and takes what the core reads from the page cache
//! without the store's threads.
//!
//! A read without the core needs no trust in the disk (rules S1, S2). A chunk never changes, so even an old copy of a
//! disk has the right bytes or none. Which chunks make up an object was decided by a quorum.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::node::Input;
use holdfast_core::types::storage::ChunkToken;
use holdfast_core::wire::request::ReadChunk;
use holdfast_store::{CachedRead, ChunkSlice, RANGE_BYTES};
use tokio::sync::oneshot;

use super::Inner;
use crate::cluster::LocalChunks;

/// Carries out a read of the core in a task. If the range is cached, another member gets it without a thread
/// switch, and does not wait behind slow reads. Returns `false` if the store's threads must do the read.
pub(super) fn spawn_read(inner: &Weak<Inner>, token: ChunkToken, range: ChunkSlice) -> bool {
    // Whole chunks are read for background work, which must not take time from requests.
    let (Ok(runtime), 1..=RANGE_BYTES) = (tokio::runtime::Handle::try_current(), range.length) else {
        return false;
    };
    let inner = inner.clone();
    runtime.spawn(async move {
        let Some(inner) = inner.upgrade() else { return };
        if let CachedRead::Hit(bytes) = inner.engine.read_cached(range) {
            return inner.feed(Input::ChunkRead(token, Ok(Some(bytes))));
        }
        let waiting = Arc::downgrade(&inner);
        inner.engine.read_in_background(range, move |result| {
            if let Some(inner) = waiting.upgrade() {
                inner.feed(Input::ChunkRead(token, result));
            }
        });
    });
    true
}

impl Inner {
    fn chunk_range(&self, read: &ReadChunk) -> ChunkSlice {
        ChunkSlice {
            partition: chunk_partition(&self.cluster.layout, read.id),
            id: read.id,
            from: read.from,
            length: read.length,
        }
    }
}

impl LocalChunks for Inner {
    fn read_cached(&self, read: &ReadChunk) -> CachedRead {
        // The core sees nothing of a long download, and the node would count as idle.
        self.timer.note_activity();
        self.engine.read_cached(self.chunk_range(read))
    }

    fn read(&self, read: &ReadChunk) -> oneshot::Receiver<Bytes> {
        let (sender, receiver) = oneshot::channel();
        self.engine.read_in_background(self.chunk_range(read), |result| {
            if let Ok(Some(bytes)) = result {
                let _ = sender.send(bytes);
            }
        });
        receiver
    }
}

//! Crashes of the in-memory store, which undo what was not synced.

use super::MemoryStore;
use super::chunks::Operation;

impl MemoryStore {
    /// Crashes the node. The disk keeps only what was synced, and waiting chunk operations never
    /// happened. The next batch has number 1 again.
    pub fn crash(&mut self) {
        self.crash_keeping(0, 0);
    }

    /// Crashes the node after the kernel has written some of the unsynced data: the first
    /// `batches_kept` batches, and the first `chunk_writes_kept` waiting chunk writes.
    ///
    /// `crash_keeping(usize::MAX, usize::MAX)` is a `kill -9`, which keeps the page cache.
    pub fn crash_keeping(&mut self, batches_kept: usize, chunk_writes_kept: usize) {
        let lost = self.undo.len().saturating_sub(batches_kept);
        for _ in 0..lost {
            let Some(undo) = self.undo.pop_back() else { break };
            for (space, key, old) in undo.replaced.into_iter().rev() {
                let rows = self.space_mut(space);
                match old {
                    Some(row) => rows.insert(key, row),
                    None => rows.remove(&key),
                };
            }
        }
        self.undo.clear();
        self.changed_entries.clear();
        self.written = 0;
        self.synced = 0;

        let operations = std::mem::take(&mut self.operations);
        // Drops the pending removals, which the caller requests again after the crash.
        let writes = operations.into_iter().filter_map(|(_, operation)| match operation {
            Operation::Write(header, body) => Some((header, body)),
            _ => None,
        });
        for (header, body) in writes.take(chunk_writes_kept) {
            // Ignores a refused write, because the crashed node cannot receive the result.
            let _ = self.store(header, body);
        }
    }
}

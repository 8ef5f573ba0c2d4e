//! Reads, counts and deletes the entries of a bucket's replication queue.

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::ids::BucketId;

use super::enqueue::{CLOCK_OFFSET_MAX_MS, QUEUED_WITHIN_MS};
use super::queued_key::QueuedKey;
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::key_listing;
use crate::storage::queue::{DurableQueue, StoredEntry, entries_in};

/// Counting the replication queue lists at most this many pages, so that it stays quick however long the queue is.
const COUNTED_PAGES_MAX: usize = 10;
/// How many queue entries are deleted concurrently: enough to share disk syncs, too few to crowd out clients.
pub(super) const DELETIONS_AT_ONCE: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    /// The entry's own key in the queue. Names sort by `queued_ms`.
    pub(crate) name: String,
    /// When the entry was queued, by the clock of the server that queued it.
    pub(crate) queued_ms: u64,
    pub(crate) write: QueuedKey,
}

#[derive(Clone, Copy)]
pub(crate) struct ReplicationQueue<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) bucket: BucketId,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct QueueCount {
    pub waiting: u64,
    /// Whether the count has stopped before the end of the queue.
    pub has_more: bool,
    /// Whether silent members may hold further queue entries (rule M11).
    pub(super) has_gap: bool,
    /// The time of the oldest entry, or the time up to which an incomplete count has found none.
    pub(super) oldest_ms: Option<u64>,
    /// The time of the oldest replication queue entry, ignoring the keys that the caller of the count has excluded.
    pub(super) oldest_other_ms: Option<u64>,
}

/// How much later than its timestamp a queue entry may appear: the duration of a write, plus the clock offsets.
pub(super) fn lateness_ms(backend: &Backend) -> u64 {
    let members = backend.server.view().members;
    let offsets = members.iter().filter_map(|member| member.clock_ahead_ms);
    // The offset is capped, because a member whose clock is further off uses the other members' time (rule S4).
    QUEUED_WITHIN_MS
        + 2 * offsets
            .map(i64::unsigned_abs)
            .max()
            .unwrap_or(0)
            .min(CLOCK_OFFSET_MAX_MS)
}

fn time_of(name: &str) -> Option<u64> {
    name.split(['/', '-']).nth(1)?.parse().ok()
}

impl QueueEntry {
    /// Converts stored queue entries. An unparsable one gets an empty key, and stays until a pass has replaced it.
    pub(super) fn all_of(stored: Vec<StoredEntry<QueuedKey>>) -> Vec<Self> {
        let entries = stored.into_iter().map(|entry| Self {
            queued_ms: time_of(&entry.key).unwrap_or(entry.modified_ms),
            name: entry.key,
            write: entry.item.unwrap_or_default(),
        });
        entries.collect()
    }
}

impl<'a> ReplicationQueue<'a> {
    pub(super) fn stored(self) -> DurableQueue<'a, QueuedKey> {
        DurableQueue::new(&self.backend.client, self.bucket)
    }

    /// Counts the queue's entries, of which none was older than `floor_ms` at an earlier count.
    pub(super) async fn count(self, floor_ms: u64, excepted: &[(String, String)]) -> BackendResult<QueueCount> {
        let (client, queue) = (&self.backend.client, self.stored());
        let mut after = queue.position(floor_ms.saturating_sub(lateness_ms(self.backend)));
        let mut count = QueueCount::default();
        let queues = HiddenBucket::Replication.open(client).await?;
        for _ in 0..COUNTED_PAGES_MAX {
            let (page, gap) = client.whole_list(key_listing(&queues, queue.prefix(), &after)).await?;
            let (entries, next) = (QueueEntry::all_of(entries_in(&page)), page.next);
            count.has_gap |= !gap.is_empty();
            let other = (entries.iter()).find(|entry| excepted.iter().all(|(key, _)| *key != entry.write.key));
            count.oldest_ms = count.oldest_ms.or(entries.first().map(|entry| entry.queued_ms));
            count.oldest_other_ms = count.oldest_other_ms.or(other.map(|entry| entry.queued_ms));
            count.waiting += entries.len() as u64;
            let Some(next) = next else { return Ok(count) };
            after = next;
            if count.oldest_ms.is_none() && time_of(&after) < Some(floor_ms) {
                // Skip the emptied queue before `floor_ms`, or its tombstones could fill all counted pages.
                after = queue.position(floor_ms);
            }
        }
        let reached_ms = time_of(&after).unwrap_or(floor_ms);
        count.has_more = true;
        count.oldest_ms.get_or_insert(reached_ms);
        count.oldest_other_ms.get_or_insert(reached_ms);
        Ok(count)
    }

    pub(super) async fn delete(self, name: &str) -> BackendResult<()> {
        self.stored().remove(name).await
    }

    pub(super) async fn delete_all(self, entries: Vec<QueueEntry>) -> BackendResult<()> {
        let deletions = stream::iter(entries).map(|entry| async move { self.delete(&entry.name).await });
        deletions
            .buffer_unordered(DELETIONS_AT_ONCE)
            .boxed()
            .try_collect()
            .await
    }

    /// Deletes the entries that were queued before `before_ms`.
    pub(crate) async fn clear(self, before_ms: u64) -> BackendResult<()> {
        let mut reader = self.stored().read(String::new(), before_ms);
        while let Some(page) = reader.next_page().await? {
            let mut entries = QueueEntry::all_of(page);
            entries.retain(|entry| entry.queued_ms < before_ms);
            self.delete_all(entries).await?;
        }
        Ok(())
    }
}

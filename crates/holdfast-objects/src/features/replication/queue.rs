//! Reads, counts and deletes the entries of a bucket's replication queue.

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ListOutcome, PutValue};

use super::enqueue::{CLOCK_OFFSET_MAX_MS, QUEUED_WITHIN_MS};
use super::queued_key::QueuedKey;
use crate::attributes::Attributes;
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::storage::hidden_buckets::REPLICATION_BUCKET;
use crate::storage::listing::{key_listing, page_of_keys, visible_in};
use crate::storage::queue::{hidden_bucket, queue_position, write_queue};

/// A count lists at most this many pages, so that it stays quick behind a backlog of any size.
const COUNTED_PAGES_MAX: usize = 10;
/// Enough to share disk syncs, but too few to crowd out clients.
pub(super) const DELETIONS_AT_ONCE: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    /// The entry's own key. Names sort by `queued_ms`.
    pub(crate) name: String,
    /// By the clock of the server that queued it.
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
    /// The count has not reached the end of the queue.
    pub has_more: bool,
    /// Silent members may hold further entries (rule M11).
    pub(super) has_gap: bool,
    /// The time of the oldest entry, or the time up to which an incomplete count has found none.
    pub(super) oldest_ms: Option<u64>,
    /// The same without the entries of the excepted keys.
    pub(super) oldest_other_ms: Option<u64>,
}

/// By how much an entry may appear later than its time says: the duration of a write, and the offsets of the clocks.
pub(super) fn lateness_ms(backend: &Backend) -> u64 {
    let members = backend.server.view().members;
    let offsets = members.iter().filter_map(|member| member.clock_ahead_ms);
    // A member whose clock is further off goes by the others (rule S4).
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

fn entries_of(page: &ListOutcome) -> Vec<QueueEntry> {
    let entries = visible_in(page).map(|object| QueueEntry {
        name: object.key.to_owned(),
        queued_ms: time_of(object.key).unwrap_or(object.modified_ms),
        write: Attributes::listed(&object.content).get(),
    });
    entries.collect()
}

impl ReplicationQueue<'_> {
    pub(super) fn position(self, at_ms: u64) -> String {
        queue_position(&self.bucket.to_string(), at_ms)
    }

    /// A page of entries, and the position after which the next one begins.
    pub(super) async fn page(self, after: &str) -> BackendResult<(Vec<QueueEntry>, Option<String>)> {
        let client = &self.backend.client;
        let queues = hidden_bucket(client, REPLICATION_BUCKET).await?;
        let page = page_of_keys(client, &queues, &format!("{}/", self.bucket), after).await?;
        Ok((entries_of(&page), page.next))
    }

    /// Counts the entries, of which none was older than `floor_ms` at an earlier count.
    pub(super) async fn count(self, floor_ms: u64, excepted: &[(String, String)]) -> BackendResult<QueueCount> {
        let mut after = self.position(floor_ms.saturating_sub(lateness_ms(self.backend)));
        let mut count = QueueCount::default();
        let (client, prefix) = (&self.backend.client, format!("{}/", self.bucket));
        let queues = hidden_bucket(client, REPLICATION_BUCKET).await?;
        for _ in 0..COUNTED_PAGES_MAX {
            let (page, gap) = client.whole_list(key_listing(&queues, &prefix, &after)).await?;
            let (entries, next) = (entries_of(&page), page.next);
            count.has_gap |= !gap.is_empty();
            let other = (entries.iter()).find(|entry| excepted.iter().all(|(key, _)| *key != entry.write.key));
            count.oldest_ms = count.oldest_ms.or(entries.first().map(|entry| entry.queued_ms));
            count.oldest_other_ms = count.oldest_other_ms.or(other.map(|entry| entry.queued_ms));
            count.waiting += entries.len() as u64;
            let Some(next) = next else { return Ok(count) };
            after = next;
            if count.oldest_ms.is_none() && time_of(&after) < Some(floor_ms) {
                // Under load, the tombstones before the floor could use up all pages of every count.
                after = self.position(floor_ms);
            }
        }
        let reached_ms = time_of(&after).unwrap_or(floor_ms);
        count.has_more = true;
        count.oldest_ms.get_or_insert(reached_ms);
        count.oldest_other_ms.get_or_insert(reached_ms);
        Ok(count)
    }

    pub(super) async fn delete(self, name: &str) -> BackendResult<()> {
        write_queue(&self.backend.client, REPLICATION_BUCKET, name, PutValue::Deletion).await
    }

    pub(super) async fn delete_all(self, entries: Vec<QueueEntry>) -> BackendResult<()> {
        let deletions = stream::iter(entries).map(|entry| async move { self.delete(&entry.name).await });
        deletions
            .buffer_unordered(DELETIONS_AT_ONCE)
            .boxed()
            .try_collect()
            .await
    }

    /// Deletes the entries that were queued before this time.
    pub(crate) async fn clear(self, before_ms: u64) -> BackendResult<()> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let (mut entries, last) = self.page(&after).await?;
            entries.retain(|entry| entry.queued_ms < before_ms);
            self.delete_all(entries).await?;
            next = last.filter(|last| *last < self.position(before_ms));
        }
        Ok(())
    }
}

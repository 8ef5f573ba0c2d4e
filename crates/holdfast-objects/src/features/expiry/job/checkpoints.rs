//! Remembers how far expiry has come in each index shard, so that a restart or another member continues there.
//!
//! **Invariant**: a checkpoint only says where and when to list. No deletion is judged by it, and none waits for it: a
//! full disk may refuse a checkpoint, but needs the deletions.

use std::collections::{BTreeSet, HashMap};

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::planted::Planted;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::backend::records::documents::{read_document, write_document};
use crate::error::BackendResult;
use crate::features::usage_history::CHECKPOINT_PREFIX;
use crate::storage::hidden_buckets::HiddenBucket;

/// How many times a day (hourly) expiry retries a shard that had failures, or versions awaiting replication.
const RETRIES_PER_DAY: u64 = 24;

/// The progress of the lifecycle scan of one index shard. The field order makes later checkpoints compare greater.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct ShardCheckpoint {
    /// Identifies the bucket's lifecycle rules and settings. A checkpoint made under different ones is ignored.
    pub(super) rules: String,
    pub(super) began_ms: u64,
    pub(super) has_ended: bool,
    /// How many key prefixes of the lifecycle rules have been listed to their end.
    pub(super) prefixes_done: usize,
    /// The last finished key within the prefix that is being listed.
    pub(super) after: String,
    /// Whether an expiry that is due has failed, or waits for its version to be replicated.
    pub(super) needs_retry: bool,
}

pub(super) const fn retry_ms(at_ms: u64, day_ms: u64) -> u64 {
    (at_ms + 1).next_multiple_of(day_ms / RETRIES_PER_DAY)
}

impl ShardCheckpoint {
    pub(super) fn new(bucket: &Bucket, document: &str, began_ms: u64) -> Self {
        let digest = blake3::hash(document.as_bytes()).to_hex();
        Self {
            rules: format!("{}-{digest:.32}", bucket.settings.version),
            began_ms,
            ..Self::default()
        }
    }

    /// When the shard's next lifecycle scan is due.
    pub(super) const fn next_walk_ms(&self, day_ms: u64) -> u64 {
        if self.needs_retry {
            retry_ms(self.began_ms, day_ms)
        } else {
            (self.began_ms + 1).next_multiple_of(day_ms)
        }
    }

    /// The shard's latest checkpoint if its lifecycle scan is unfinished or no new one is due, or else `self`.
    fn or_latest_of(self, known: impl Iterator<Item = Self>, day_ms: u64) -> Self {
        // Ignores checkpoints that a wrong clock has dated in the future, which would suspend expiry until then.
        let latest_ms = self.began_ms + day_ms / RETRIES_PER_DAY;
        let latest = known
            .filter(|other| other.rules == self.rules && other.began_ms <= latest_ms)
            .max();
        latest
            .filter(|last| !last.has_ended || self.began_ms < last.next_walk_ms(day_ms))
            .unwrap_or(self)
    }
}

/// This member's latest checkpoints. Only long passes store theirs, so a small bucket costs no write.
#[derive(Default)]
pub(super) struct ExpiryCheckpoints(Mutex<HashMap<(BucketId, u16), ShardCheckpoint>>);

fn key_of(bucket: BucketId, shard: u16) -> String {
    format!("{CHECKPOINT_PREFIX}{bucket}/{shard}")
}

impl ExpiryCheckpoints {
    /// The checkpoint from which a shard's lifecycle scan continues, or `new` if a new scan is due or none is readable.
    pub(super) async fn resume(
        &self,
        backend: &Backend,
        bucket: BucketId,
        shard: u16,
        new: ShardCheckpoint,
    ) -> ShardCheckpoint {
        let store = HiddenBucket::Usage.cached(&backend.client);
        let stored: Option<ShardCheckpoint> = match store.filter(|_| !backend.client.is_planted(Planted::WorkNotShared))
        {
            Some(store) => read_document(backend, &store, &key_of(bucket, shard))
                .await
                .ok()
                .flatten(),
            None => None,
        };
        let own = self.0.lock().get(&(bucket, shard)).cloned();
        new.or_latest_of(own.into_iter().chain(stored), backend.lifecycle_day_ms)
    }

    pub(super) fn note(&self, bucket: BucketId, shard: u16, checkpoint: ShardCheckpoint) {
        self.0.lock().insert((bucket, shard), checkpoint);
    }

    pub(super) fn retain(&self, has_rules: impl Fn(BucketId) -> bool) {
        self.0.lock().retain(|(bucket, _), _| has_rules(*bucket));
    }

    /// Stores the checkpoints of these shards, and removes each from the set once it is stored.
    pub(super) async fn save(
        &self,
        backend: &Backend,
        bucket: BucketId,
        shards: &mut BTreeSet<u16>,
    ) -> BackendResult<()> {
        if shards.is_empty() {
            return Ok(());
        }
        let store = match HiddenBucket::Usage.cached(&backend.client) {
            Some(store) => store,
            None => HiddenBucket::Usage.create(&backend.client).await?,
        };
        while let Some(&shard) = shards.first() {
            let checkpoint = self.0.lock().get(&(bucket, shard)).cloned();
            if let Some(checkpoint) = checkpoint {
                write_document(backend, &store, &key_of(bucket, shard), &checkpoint).await?;
            }
            shards.remove(&shard);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_is_continued_skipped_or_begun_again() {
        const DAY_MS: u64 = 2_400;
        let walk = |rules: &str, began_ms, has_ended, needs_retry| ShardCheckpoint {
            rules: rules.into(),
            began_ms,
            has_ended,
            needs_retry,
            ..ShardCheckpoint::default()
        };
        let new = walk("a", 3_000, false, false);
        for (known, is_kept, why) in [
            (walk("a", 10, false, false), true, "unfinished since yesterday"),
            (walk("a", 2_400, true, false), true, "done today"),
            (walk("a", 2_399, true, false), false, "begun yesterday"),
            (walk("a", 2_400, true, true), false, "its retry is due"),
            (walk("b", 2_400, true, false), false, "other rules"),
            (walk("a", 9_000, true, false), false, "from the future"),
        ] {
            // A full disk may have kept the unfinished checkpoint of the same walk.
            let stale = ShardCheckpoint {
                has_ended: false,
                ..known.clone()
            };
            let chosen = new.clone().or_latest_of([known.clone(), stale].into_iter(), DAY_MS);
            assert_eq!(&chosen, if is_kept { &known } else { &new }, "{why}");
        }
    }
}

//! Lists the writes that a bucket's target has not confirmed, for operators and for a failback (rule M14).
//!
//! **Invariant**: all reads are confirmed (rule J1), because a failback takes a write that is not listed here as sent,
//! and may then delete it.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{KEY_BYTES_MAX, Tick};
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use super::enqueue::CLOCK_OFFSET_MAX_MS;
use super::queue::lateness_ms;
use super::queued_key::{ChangeKind, QueuedKey};
use super::state::{ReplicationOrders, ReplicationProgress, rules_digest};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{VersionPosition, VersionQuery, confirmed_page_of_versions};
use crate::storage::queue::item_of;

pub struct LedgerEntry {
    /// The written key. Empty if the queue entry cannot be parsed.
    pub key: String,
    pub kind: &'static str,
    pub version: String,
    /// The date of the write, or an earlier time if its outcome is unknown.
    pub date_ms: u64,
}

/// A page of the replication queue, and the job's progress as read after that page.
pub struct LedgerPage {
    pub rules: Arc<str>,
    pub since_ms: u64,
    pub has_passed: bool,
    pub unqueued_since_ms: Option<u64>,
    pub failed_keys: Vec<String>,
    pub entries: Vec<LedgerEntry>,
    pub next: Option<String>,
}

/// A page of the unconfirmed writes, or `None` if the bucket is not replicated. `target_id` names the target that the
/// caller asks about. Nothing is known to have reached it unless it is the one that the job fills.
pub async fn page(
    backend: &Backend,
    _: Operator,
    bucket: &Bucket,
    after: &str,
    target_id: Option<&str>,
) -> BackendResult<Option<LedgerPage>> {
    let Some(rules) = backend.configuration_document(bucket, REPLICATION).await? else {
        return Ok(None);
    };
    if after.len() > KEY_BYTES_MAX {
        let invalid = "The parameter after must be empty, or the position that the previous page has returned.";
        return Err(InvalidArgument.because(invalid).into());
    }
    let (id, queues) = (
        bucket.settings.id,
        HiddenBucket::Replication.open(&backend.client).await?,
    );
    let query = VersionQuery {
        prefix: &format!("{id}/"),
        delimiter: "",
        after: VersionPosition {
            key: after.to_owned(),
            below: None,
        },
        count_max: PAGE_ENTRIES_MAX,
    };
    let listed = confirmed_page_of_versions(&backend.client, &queues, query).await?;
    let entries = Vec::from_iter(listed.versions().map(|entry| {
        let write: QueuedKey = item_of(entry.key, &entry.content).unwrap_or_default();
        LedgerEntry {
            kind: if write.may_be_expiry() {
                "expiry"
            } else {
                write.kind.word()
            },
            key: write.key,
            version: write.version,
            date_ms: match write.kind {
                // A removal has no tick, so its date is that of its queue entry.
                ChangeKind::Removal => entry.modified_ms,
                _ => Tick(write.tick).millis(),
            },
        }
    }));
    // Reads the progress after the queue, because the job stores that a pass is due before it drops unsent entries.
    let since_ms = ReplicationOrders::read(backend, id).await?.unwrap_or_default().since_ms;
    let key = ReplicationProgress::key(id);
    let read = RecordRef::new(backend, &queues, &key)
        .read_confirmed(WantedBodies::All)
        .await?;
    let mut progress = ReplicationProgress::merged(&read, since_ms);
    if target_id.is_some_and(|id| progress.is_of_other_target(id)) {
        progress = ReplicationProgress::default();
    }
    let is_current = progress.rules == rules_digest(&rules);
    let unqueued_since_ms = if is_current {
        progress.unqueued_since_ms()
    } else {
        Some(0)
    };
    // A version is older than its queue entry by the duration of its write, and by the offset between two clocks.
    let margin_ms = lateness_ms(backend) + CLOCK_OFFSET_MAX_MS;
    Ok(Some(LedgerPage {
        rules,
        since_ms,
        has_passed: progress.last_pass.is_some(),
        unqueued_since_ms: unqueued_since_ms.map(|ms| ms.saturating_sub(margin_ms)),
        failed_keys: progress.problems().map(|(key, _)| key.clone()).collect(),
        entries,
        next: listed.next.map(|next| next.key),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::replication::state::PassProgress;

    #[test]
    fn a_long_outage_casts_doubt_only_on_the_writes_whose_entries_were_dropped() {
        let mut progress = ReplicationProgress::default();
        assert_eq!(progress.unqueued_since_ms(), Some(0));
        progress.last_pass = Some(PassProgress::default());
        assert_eq!(progress.unqueued_since_ms(), None);
        progress.replace_entries(50, 100);
        progress.replace_entries(40, 200);
        assert_eq!(progress.unqueued_since_ms(), Some(40));
        progress.cover_by_pass(300);
        progress.replace_entries(60, 400);
        assert_eq!(
            progress.unqueued_since_ms(),
            Some(0),
            "the pass has another reason, too"
        );
    }
}

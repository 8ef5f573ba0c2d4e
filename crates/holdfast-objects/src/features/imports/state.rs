//! What is stored of an import: an operator's orders in a setting of the bucket, and the progress in a hidden bucket,
//! which takes frequent writes without a round. Both are JSON, and are deleted when the import ends.

use std::sync::Arc;

use holdfast_core::registry::{SETTING_BYTES_MAX, bucket_setting_name};
use holdfast_core::types::ids::BucketId;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::backend::records::documents::{delete_document, document_keys, read_document, write_document};
use crate::error::BackendResult;
use crate::storage::hidden_buckets::HiddenBucket;

pub(crate) const ORDERS_SETTING: &str = "import-orders";

/// The fewest deletions at the source that can wait for an operator. Fewer never do, even if they are half a bucket.
pub(crate) const HELD_DELETIONS_MIN: u64 = 10;

/// The most JSON bytes of a list of keys in an import's progress. Four lists and two keys must fit an inline body.
const LIST_BYTES_MAX: usize = 4_500;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ImportOrders {
    pub(crate) paused: bool,
    /// Keys that the import may fail to copy. A final `*` matches any suffix.
    pub(crate) leave_out: Vec<String>,
    /// How many of the deletions that wait for an operator have been allowed.
    pub(crate) deletions_allowed: u64,
    /// Rises each time an operator allows deletions, so that each permission is used only once.
    pub(crate) permission: u64,
    /// Identifies the latest request to verify the import, or is 0. It rises with each request, at least to the version
    /// of the bucket's settings that fenced off earlier copies (rule M4).
    pub(crate) fence: u64,
}

impl ImportOrders {
    pub(crate) fn parse(stored: Option<&str>) -> Option<Self> {
        serde_json::from_str(stored?).ok()
    }

    pub(crate) fn leaves_out(&self, key: &str) -> bool {
        let matches =
            |pattern: &String| pattern == key || pattern.strip_suffix('*').is_some_and(|it| key.starts_with(it));
        self.leave_out.iter().any(matches)
    }

    /// Reads the operator's options for a bucket's import. `None` if the import has not been set up completely.
    pub(crate) async fn read(backend: &Backend, bucket: BucketId) -> BackendResult<Option<Self>> {
        let name = bucket_setting_name(bucket, ORDERS_SETTING);
        Ok(Self::parse(backend.client.setting(&name).await?.as_deref()))
    }

    pub(crate) async fn change(
        backend: &Backend,
        bucket: BucketId,
        edit: impl Fn(&mut Self) + Sync,
    ) -> BackendResult<()> {
        let edited = |stored: Option<&Arc<str>>| {
            let mut orders = Self::parse(stored.map(|text| &**text)).unwrap_or_default();
            edit(&mut orders);
            let text = serde_json::to_string(&orders).ok();
            text.filter(|text| text.len() <= SETTING_BYTES_MAX).map(Arc::from)
        };
        let name = bucket_setting_name(bucket, ORDERS_SETTING);
        if edited(backend.client.setting(&name).await?.as_ref()).is_none() {
            let message = "The keys to leave out may have 30 KiB together. Name a prefix with a final *.";
            return Err(InvalidRequest.because(message).into());
        }
        let change = |stored: Option<&Arc<str>>| edited(stored).or(stored.cloned());
        backend.client.change_setting(&name, change).await?;
        Ok(())
    }
}

/// A number of versions and delete markers, and the bytes of their bodies.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Amount {
    pub versions: u64,
    pub bytes: u64,
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.versions += other.versions;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// A count of affected keys, and the first few of those keys, each with a reason.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyList {
    pub count: u64,
    pub first: Vec<(String, String)>,
}

impl KeyList {
    pub(crate) fn add(&mut self, key: &str, reason: &str) {
        // Once a key has not fitted into the list, later keys are only counted.
        if self.count == self.first.len() as u64 {
            self.first.push((key.to_owned(), reason.to_owned()));
            if serde_json::to_vec(&self.first).is_ok_and(|json| json.len() > LIST_BYTES_MAX) {
                self.first.pop();
            }
        }
        self.count += 1;
    }
}

/// What an import pass has found so far.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PassFindings {
    /// The versions and bytes that the source has listed.
    pub listed: Amount,
    /// How many imported versions the source does not list, although a GET finds them there.
    pub unlisted: u64,
    /// How many imported versions were already stored when the pass reached them.
    pub(crate) held: u64,
    /// Counts writes, removals and amendments, and versions on which the homes or the source's answers disagreed.
    pub(crate) changes: u64,
    /// How many versions the source no longer has, whose removal waits for a later pass (rule M7).
    pub(crate) deferred_deletions: u64,
    pub problems: KeyList,
    pub left_out: u64,
    /// Keys that changed at the source after a client wrote them here.
    pub conflicts: KeyList,
}

/// The result of a verification (rule M4).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Equal,
    StillChanging,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ImportProgress {
    /// The name of the node to which the import job of this bucket is assigned.
    pub node: String,
    pub updated_ms: u64,
    pub passes: u64,
    /// The key up to which the running pass is done, or `None` if no pass is running.
    pub(crate) position: Option<String>,
    pub(crate) running: PassFindings,
    /// What the last whole pass has found.
    pub last: PassFindings,
    /// The versions and bytes that the running pass has processed, including the bodies under way.
    pub done: Amount,
    pub total: Option<Amount>,
    pub copied: Amount,
    pub bytes_per_second: u64,
    pub seconds_left: Option<u64>,
    pub failure: Option<String>,
    /// How many versions the next pass may remove.
    pub(crate) deletion_budget: u64,
    /// How many versions the source no longer has, which stay until an operator allows their removal.
    pub deletions_held: u64,
    /// The operator's last permission to delete imported versions ([`ImportOrders::permission`]) that was used.
    pub(crate) permission: u64,
    /// Whether the source has listed keys out of order, so that a pass that resumed at a key could skip some.
    pub(crate) is_unsorted: bool,
    /// Identifies the requested verification of the import that `unequal_passes` and `verdict` describe.
    pub(crate) fence: u64,
    pub(crate) unequal_passes: u32,
    pub(crate) verdict: Option<Verdict>,
    /// The fence of the import's last verifying pass. Each such pass needs a new one, to shut out late writes.
    pub(crate) fence_used: u64,
}

impl ImportProgress {
    pub(crate) async fn read(backend: &Backend, bucket: BucketId) -> BackendResult<Self> {
        let stored = read_document(
            backend,
            &*HiddenBucket::Imports.open(&backend.client).await?,
            &progress_key(bucket),
        )
        .await?;
        Ok(stored.unwrap_or_default())
    }

    pub(crate) async fn write(&self, backend: &Backend, bucket: BucketId) -> BackendResult<()> {
        write_document(
            backend,
            &*HiddenBucket::Imports.open(&backend.client).await?,
            &progress_key(bucket),
            self,
        )
        .await
    }

    /// The import's results to report: those of the first pass while it runs, and later of the last complete pass.
    pub const fn findings(&self) -> &PassFindings {
        if self.passes == 0 { &self.running } else { &self.last }
    }

    /// Whether an operator waits for a verification.
    pub(crate) const fn is_verifying(&self, orders: &ImportOrders) -> bool {
        orders.fence > 0 && (self.fence != orders.fence || self.verdict.is_none())
    }
}

/// The setting that names the origin of a bucket that is or was a replica.
pub(crate) const ORIGIN_SETTING: &str = "replica-origin";

fn progress_key(bucket: BucketId) -> String {
    format!("{bucket}/progress")
}

/// Deletes an import's options, its progress, and its records of partly copied objects.
pub(crate) async fn forget_import(backend: &Backend, bucket: BucketId) -> BackendResult<()> {
    let name = bucket_setting_name(bucket, ORDERS_SETTING);
    backend.client.change_setting(&name, |_| None).await?;
    let entries = HiddenBucket::Imports.open(&backend.client).await?;
    for key in document_keys(backend, &entries, &format!("{bucket}/")).await? {
        delete_document(backend, &entries, &key).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::content::INLINE_BYTES_MAX;

    use super::*;

    #[test]
    fn the_progress_fits_an_inline_body_whatever_the_keys() {
        let (mut list, longest) = (KeyList::default(), "\u{1}".repeat(1_024));
        for key in [&longest[..700], "a"].into_iter().cycle().take(1_000) {
            list.add(key, "why");
        }
        assert_eq!((list.count, list.first.len()), (1_000, 2));
        let findings = PassFindings {
            problems: list.clone(),
            conflicts: list,
            ..PassFindings::default()
        };
        let progress = ImportProgress {
            position: Some(longest.clone()),
            failure: Some(longest),
            running: findings.clone(),
            last: findings,
            ..ImportProgress::default()
        };
        assert!(serde_json::to_vec(&progress).unwrap().len() <= INLINE_BYTES_MAX);
    }
}

//! Removes all versions of one key, for MinIO's `x-minio-force-delete`.
//!
//! **Invariant**: each version is authorized and removed like a deletion by its id. The current one goes last, so that a
//! purge that fails halfway brings no old version back.

use holdfast_core::types::bucket::Versioning;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::error::S3Error;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::model::write_conditions::WriteConditions;

use super::ObjectRef;
use super::delete::delete_each;
use super::list::versions_page;
use crate::access::{self, Caller, WantedAction};
use crate::backend::records::WriteOptions;
use crate::error::BackendResult;
use crate::storage::listing::{VersionPosition, VersionQuery};

impl ObjectRef<'_> {
    /// Refuses a forced deletion if the key also names a folder, which MinIO would destroy without checking rights.
    pub async fn refuse_purge_of_folder(self) -> BackendResult<()> {
        let folder = format!("{}/", self.key.strip_suffix('/').unwrap_or(self.key));
        let mut query = VersionQuery::first_under(&folder);
        query.after.key = self.key.to_owned();
        let page = versions_page(self.backend, self.bucket, None, query, false).await?;
        if page.versions().next().is_some() {
            let advice = "Use `mc rm --recursive --force --versions`.";
            return Err(S3Error::minio_extension("forced deletion of a folder", advice).into());
        }
        Ok(())
    }

    /// Removes all versions of the key. `wanted` is the action of a plain deletion of the key.
    pub async fn purge(self, caller: &Caller, wanted: WantedAction<'_>) -> BackendResult<()> {
        if self.bucket.settings.versioning == Versioning::Locked {
            let message = "A bucket with object lock takes no forced deletion. Delete each version by its id.";
            return Err(InvalidRequest.because(message).into());
        }
        let (mut current, mut next) = (None, Some(VersionPosition::top_of(self.key)));
        while let Some(after) = next {
            let query = VersionQuery {
                after,
                count_max: PAGE_ENTRIES_MAX,
                ..VersionQuery::first_under(self.key)
            };
            let page = versions_page(self.backend, self.bucket, None, query, false)
                .await?
                .of_key(self.key);
            let mut names: Vec<_> = page.versions().map(|listed| listed.version_name()).collect();
            if !names.is_empty() {
                self.require_removals(caller, wanted, &names).await?;
                current.get_or_insert_with(|| names.remove(0));
                self.remove_all(caller, names).await?;
            }
            next = page.next;
        }
        self.remove_all(caller, Vec::from_iter(current)).await
    }

    async fn require_removals(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        names: &[VersionName],
    ) -> BackendResult<()> {
        let conditions = WriteConditions::default();
        let keys: Vec<_> = names.iter().map(|name| (self.key, Some(name), &conditions)).collect();
        let judged = access::open_bucket_for_deletions(self.backend, caller, &self.bucket.name, wanted, &keys);
        judged.await?.1.into_iter().collect()
    }

    async fn remove_all(self, caller: &Caller, names: Vec<VersionName>) -> BackendResult<()> {
        let removal = |name| (self.key.to_owned(), Some(name), WriteOptions::default());
        let keys = names.into_iter().map(removal).collect();
        let results = delete_each(self.backend, caller, self.bucket, keys).await;
        results.into_iter().try_for_each(|result| result.map(drop))
    }
}

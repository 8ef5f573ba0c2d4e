//! What a key that sees the past may do (rule I9). `features/past_keys` finds what it reads.
//!
//! **Invariant**: such a key is allowed only the actions listed here, whatever any policy or ACL grants. So a new
//! operation is closed to it until that operation can answer for a past time.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, Bucket};
use holdfast_core::types::import::ImportState;
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::model::evidence::NEEDS_PRESENT_HEADER;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::plain_action;
use http::HeaderMap;

use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// The view of a key that sees the past. `None` for any other key.
pub(crate) fn view_of(key: &AccessKey) -> Option<Arc<PastView>> {
    PastView::stored(key.boundary.as_deref()?).map(Arc::new)
}

impl Caller {
    /// Refuses a key that sees the past if the request has [`NEEDS_PRESENT_HEADER`].
    pub fn require_present_if_asked(&self, headers: &HeaderMap) -> BackendResult<()> {
        match &self.past {
            Some(view) if headers.contains_key(NEEDS_PRESENT_HEADER) => Err(OperationError::denied(
                ErrorReason::SeesPast,
                format!("a key that sees the past cannot change a bucket; this key only reads {view}"),
            )),
            _ => Ok(()),
        }
    }
}

/// Whether a request in the bucket `name` only reads, and only within the view.
pub(super) fn is_within(view: &PastView, name: &str, wanted: WantedAction<'_>) -> bool {
    let is_in_prefix = match plain_action(wanted.action) {
        "ListAllMyBuckets" => return true,
        "GetObject" | "GetObjectTagging" | "GetObjectAcl" | "GetObjectRetention" | "GetObjectLegalHold" => {
            wanted.key.starts_with(&view.prefix)
        }
        // `HeadBucket` needs this action too, and lists nothing.
        "ListBucket" => (wanted.listing).is_none_or(|listing| listing.prefix.starts_with(&view.prefix)),
        "GetBucketLocation" | "GetBucketVersioning" => true,
        _ => false,
    };
    is_in_prefix && name == view.bucket
}

/// The Unix millisecond from which today's lifecycle rules may remove a version of the view. `None`: they remove none.
pub(crate) async fn kept_until_ms(backend: &Backend, bucket: &Bucket, view: &PastView) -> BackendResult<Option<u64>> {
    let overlaps = |prefix: &str| prefix.starts_with(&view.prefix) || view.prefix.starts_with(prefix);
    let rules = backend.rules_of::<LifecycleRules>(bucket).await?;
    Ok(rules.and_then(|rules| rules.state_kept_until_ms(overlaps, view.at_ms, backend.lifecycle_day_ms)))
}

/// Why the bucket cannot show the view now, and what to do about it. `None` if it can.
pub(crate) async fn obstacle(
    backend: &Backend,
    bucket: &Bucket,
    view: &PastView,
) -> BackendResult<Option<(String, &'static str)>> {
    let (name, settings) = (&bucket.name, bucket.settings);
    let (why, what_to_do) = if !settings.versioning.has_versions() {
        (
            "has no versioning, so it has kept no past".to_owned(),
            "keep versions from now on with `holdfast bucket set BUCKET --versioning`",
        )
    } else if !settings.versioning.is_enabled() {
        (
            "has its versioning suspended, so writes may destroy its past".to_owned(),
            "enable it with `holdfast bucket set BUCKET --versioning`",
        )
    } else if settings.is_importing() {
        (
            "is being imported, so its past is not complete yet".to_owned(),
            "wait until `holdfast import status` says that the import has ended",
        )
    } else if settings.import == ImportState::Never && view.at_ms < bucket.created_ms {
        (
            format!("was only created at {}", iso_date(bucket.created_ms)),
            "create a key for a later time",
        )
    } else if (kept_until_ms(backend, bucket, view).await?).is_some_and(|until_ms| until_ms <= backend.agreed_ms()) {
        (
            format!(
                "has a lifecycle rule that may have removed the versions of {}",
                iso_date(view.at_ms)
            ),
            "create a key for a later time, or restore a backup",
        )
    } else {
        return Ok(None);
    };
    Ok(Some((format!("the bucket {name} {why}"), what_to_do)))
}

/// Warns if the view's bucket is a replica, or was imported or restored. It may lack versions that its source had.
pub(super) async fn incomplete_warning(backend: &Backend, view: &PastView) -> Option<String> {
    let bucket = backend.client.bucket(&view.bucket).await.ok()??;
    let (origin, shown) = match bucket.settings.import {
        ImportState::Replica => ("is a replica", "have reached it, so choose a time before its lag"),
        ImportState::Never => return None,
        _ if view.at_ms < bucket.created_ms => ("was filled from elsewhere after that time", "were copied into it"),
        _ => return None,
    };
    let name = &bucket.name;
    Some(format!(
        "the bucket {name} {origin}; the key shows only the versions that {shown}"
    ))
}

/// Refuses a request while the bucket cannot show the view. Its settings may have changed since the key was created.
pub(super) async fn require_shown(backend: &Backend, bucket: &Bucket, view: &PastView) -> BackendResult<()> {
    let Some((why, what_to_do)) = obstacle(backend, bucket, view).await? else {
        return Ok(());
    };
    let message = format!("this key sees the past, but {why}; {what_to_do}");
    Err(OperationError::Denied(message.as_str().into()))
}

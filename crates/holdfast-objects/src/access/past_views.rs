//! What a key that sees the past may do, and whether its bucket still has that past (rule I9). `features/past_keys` finds
//! what it reads.
//!
//! **Invariant**: such a key is allowed only the actions listed here, whatever any policy or ACL grants. So a new
//! operation is closed to it until that operation can answer for a past time.

use std::sync::Arc;

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{AccessKey, Bucket, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_node::clock::{shown_date_ms, unix_ms};
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::evidence::NEEDS_PRESENT_HEADER;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::plain_action;
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::keys::edit_stored_key;
use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::backend::past_time::PastTime;
use crate::error::{BackendResult, OperationError};
use crate::storage::listing::{VersionQuery, page_of_versions};

/// The bucket setting that marks a bucket as created by a restore. It includes a [`RestoredPast`].
pub(crate) const RESTORE_SETTING: &str = "restore";

/// The bucket setting with the hashes of the limits that a replica has copied from its origin, separated by spaces.
pub(crate) const COPIED_LIMITS_SETTING: &str = "copied-limits";

/// The word in [`COPIED_LIMITS_SETTING`] which says that the origin repeats its removals of versions at the replica.
pub(crate) const REPLICATED_REMOVALS: &str = "removals";

/// How many pages of versions a request that enables versioning searches for each key. The search of a larger view is
/// repeated in the background.
const SEARCHED_PAGES_MAX: usize = 10;

/// What a restored bucket knows of the past in its backup. Times are Unix milliseconds. Release 0.5.0 stored none.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct RestoredPast {
    /// When the restore began. The bucket has kept its own past since then.
    pub(crate) restored_ms: Option<u64>,
    pub(crate) backup_ms: Option<u64>,
    /// The time since which the lifecycle rules in the backup had kept all versions, if they remove any.
    pub(crate) kept_since_ms: Option<u64>,
}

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

/// The Unix millisecond from which today's lifecycle rules may remove a version that was current under `prefix` at
/// `at_ms`. `None`: they remove none.
pub(crate) async fn kept_until_ms(
    backend: &Backend,
    bucket: &Bucket,
    prefix: &str,
    at_ms: u64,
) -> BackendResult<Option<u64>> {
    // A replica runs no rules. Those that it has copied count only if its origin repeats their removals here.
    if bucket.settings.import == ImportState::Replica && !gets_removals(backend, bucket).await? {
        return Ok(None);
    }
    let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
    let rules = backend.rules_of::<LifecycleRules>(bucket).await?;
    Ok(rules.and_then(|rules| rules.state_kept_until_ms(overlaps, at_ms, backend.lifecycle_day_ms)))
}

/// Whether a replica's origin replicated its removals of versions when its settings were last copied.
pub(crate) async fn gets_removals(backend: &Backend, replica: &Bucket) -> BackendResult<bool> {
    let name = bucket_setting_name(replica.settings.id, COPIED_LIMITS_SETTING);
    let copied = backend.client.setting(&name).await?;
    Ok(copied.is_some_and(|words| words.contains(REPLICATED_REMOVALS)))
}

/// Whether the bucket had no objects at a time, because it was created later and has not been filled from elsewhere.
pub(crate) fn is_before_creation(bucket: &Bucket, at_ms: u64) -> bool {
    bucket.settings.import == ImportState::Never && at_ms < shown_date_ms(bucket.created_ms)
}

/// Why the bucket cannot show the view now, and what to do about it. `None` if it can.
pub(crate) async fn obstacle(
    backend: &Backend,
    bucket: &Bucket,
    view: &PastView,
) -> BackendResult<Option<(String, &'static str)>> {
    let (name, settings) = (&bucket.name, bucket.settings);
    let is_date_right = bucket.created_ms <= backend.agreed_ms() + CLOCK_OFF_MS;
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
    } else if is_before_creation(bucket, view.at_ms) && is_date_right {
        (
            format!("was only created at {}", iso_date(bucket.created_ms)),
            "create a key for a later time",
        )
    } else if let Some(until_ms) = kept_until_ms(backend, bucket, &view.prefix, view.at_ms).await?
        && until_ms <= backend.agreed_ms()
    {
        (
            format!(
                "has a lifecycle rule that may have removed the versions of {} since {}",
                iso_date(view.at_ms),
                iso_date(until_ms)
            ),
            "create a key for a later time, or restore a backup from before the removal",
        )
    } else {
        return Ok(None);
    };
    Ok(Some((format!("the bucket {name} {why}"), what_to_do)))
}

/// Warns if a bucket may lack versions of a past time, for any cause but its lifecycle rules.
pub(crate) async fn incomplete_warnings(backend: &Backend, name: &str, at_ms: u64) -> Vec<String> {
    let unchecked = |_| vec!["could not be checked for gaps in its past; see `holdfast cluster status`".to_owned()];
    let causes = causes_of_gaps(backend, name, at_ms).await.unwrap_or_else(unchecked);
    Vec::from_iter(causes.iter().map(|cause| format!("the bucket {name} {cause}")))
}

async fn causes_of_gaps(backend: &Backend, name: &str, at_ms: u64) -> BackendResult<Vec<String>> {
    const LACKS: &str = "its past lacks the objects that were overwritten or deleted";
    let bucket = backend.client.bucket(name).await?;
    let Some(bucket) = bucket.filter(|bucket| !is_before_creation(bucket, at_ms)) else {
        return Ok(Vec::new());
    };
    let mut causes = Vec::from_iter(lack_of_copy(backend, &bucket, at_ms).await?);
    if bucket.settings.versioning == Versioning::Suspended {
        causes.push(format!(
            "has its versioning suspended; {LACKS} while it was not enabled"
        ));
    } else if let Some(since_ms) = backend.client.versioned_since_ms(name).await?.map(shown_date_ms)
        && at_ms < since_ms
    {
        causes.push(format!(
            "has had its versioning enabled only since {}; {LACKS} while it was off or suspended, so choose a later \
             time if you can",
            iso_date(since_ms)
        ));
    }
    Ok(causes)
}

/// Why a replica, an imported or a restored bucket may lack versions that its source had at `at_ms`.
async fn lack_of_copy(backend: &Backend, bucket: &Bucket, at_ms: u64) -> BackendResult<Option<String>> {
    const COPIED: &str = "it shows only the versions that were copied into it";
    if bucket.settings.import == ImportState::Never {
        return Ok(None);
    }
    if bucket.settings.import == ImportState::Replica {
        let mut cause =
            "is a replica; it shows only the versions that have reached it, so choose a time before its lag".to_owned();
        if kept_until_ms(backend, bucket, "", at_ms).await?.is_none() {
            cause += ". If its origin has --replicate-removals, the origin's lifecycle rules remove versions here too, and \
                      a key that sees the past expires in time only after `holdfast replication copy-settings`";
        }
        return Ok(Some(cause));
    }
    let name = bucket_setting_name(bucket.settings.id, RESTORE_SETTING);
    let Some(stored) = backend.client.setting(&name).await? else {
        let is_earlier = at_ms < bucket.created_ms;
        return Ok(is_earlier.then(|| format!("was filled from elsewhere after that time; {COPIED}")));
    };
    let past: RestoredPast = serde_json::from_str(&stored).unwrap_or_default();
    if past.restored_ms.is_some_and(|restored_ms| restored_ms <= at_ms) {
        return Ok(None);
    }
    let backup = (past.backup_ms).map_or("a backup".to_owned(), |ms| format!("the backup of {}", iso_date(ms)));
    let mut cause = format!("was restored from {backup}; {COPIED}");
    if let Some(since_ms) = past.kept_since_ms.filter(|since_ms| at_ms < *since_ms) {
        cause += &format!(
            ". A lifecycle rule may have removed those from before {} when the backup was made, so restore an earlier \
             backup",
            iso_date(since_ms)
        );
    }
    Ok(Some(cause))
}

/// Ends the keys whose views may have lost a null version while the bucket's versioning was suspended. They would
/// otherwise work again once it is enabled, and lack that object without a sign.
pub(crate) async fn end_overwritten_views(backend: &Backend, bucket: &Bucket) -> BackendResult<()> {
    let now_s = unix_ms() / 1_000;
    for key in backend.client.access_keys().await? {
        if let Some(view) = view_of(&key).filter(|view| view.bucket == bucket.name)
            && key.expires_s.is_none_or(|expires_s| expires_s > now_s)
            && may_be_overwritten(backend, bucket, &view, SEARCHED_PAGES_MAX).await?
        {
            expire_view(backend, &key, now_s).await?;
        }
    }
    Ok(())
}

/// Whether the view's first `pages_max` pages of versions have a null version that was written after its time, and so
/// may have replaced one of the view.
pub(crate) async fn may_be_overwritten(
    backend: &Backend,
    bucket: &Bucket,
    view: &PastView,
    pages_max: usize,
) -> BackendResult<bool> {
    let time = PastTime::new(backend, bucket.settings, view.at_ms);
    let mut query = VersionQuery {
        count_max: PAGE_ENTRIES_MAX,
        ..VersionQuery::first_under(&view.prefix)
    };
    for _ in 0..pages_max {
        let page = page_of_versions(&backend.client, bucket, query.clone()).await?;
        for listed in page.versions() {
            if listed.version.is_null() && !time.includes(listed.key, listed.rank, listed.modified_ms).await? {
                return Ok(true);
            }
        }
        let Some(next) = page.next else { break };
        query.after = next;
    }
    Ok(false)
}

pub(crate) fn expire_by(key: &mut AccessKey, until_s: u64) {
    key.expires_s = Some(key.expires_s.map_or(until_s, |expires_s| expires_s.min(until_s)));
}

/// Moves the stored expiry of a key that sees the past forward to `until_s`.
pub(crate) async fn expire_view(backend: &Backend, seen: &AccessKey, until_s: u64) -> BackendResult<()> {
    let shorten = |key: &mut AccessKey| {
        // Another key may have taken the id meanwhile.
        if key.boundary == seen.boundary {
            expire_by(key, until_s);
        }
    };
    edit_stored_key(&backend.client, &seen.id, shorten).await.map(drop)
}

/// Refuses a request while the bucket cannot show the view. Its settings may have changed since the key was created.
pub(super) async fn require_shown(backend: &Backend, bucket: &Bucket, view: &PastView) -> BackendResult<()> {
    let Some((why, what_to_do)) = obstacle(backend, bucket, view).await? else {
        return Ok(());
    };
    let message = format!("this key sees the past, but {why}; {what_to_do}");
    Err(OperationError::Denied(message.as_str().into()))
}

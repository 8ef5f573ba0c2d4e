//! Enables and suspends versioning, and turns object lock on (rules V4, V8, V12).
//!
//! **Invariants.** Versioning never returns to off, and object lock never ends. Each change sets `changed_in`, so that
//! homes refuse writes that began under the former settings.

use holdfast_core::layout::{Layout, LayoutRefusal};
use holdfast_core::registry::bucket_id;
use holdfast_core::types::bucket::{Bucket, BucketSettings, BucketState, Conflict, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_s3::error::ErrorCode::{InvalidArgument, InvalidBucketState};
use holdfast_s3::error::S3Error;
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use parking_lot::Mutex;
use tracing::info;

use crate::access::OpenBucket;
use crate::access::past_views::end_overwritten_views;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// The longest default retention, as in AWS.
const RETENTION_YEARS_MAX: u32 = 100;

/// One atomic change of a bucket's versioning. Settings that it leaves unset keep their values.
#[derive(Clone, Copy, Default, Debug)]
pub struct VersioningChange {
    /// `Some(true)` enables versioning, and `Some(false)` suspends it.
    pub enabled: Option<bool>,
    /// Turns object lock on. Versioning must be enabled, before or by this change.
    pub locks: bool,
    /// The bucket's new default retention. `Some(None)` removes it.
    pub default_retention: Option<Option<DefaultRetention>>,
}

/// Changes a bucket's versioning or object lock, and returns the bucket once that holds on every node and gateway.
pub async fn change_versioning(
    backend: &Backend,
    bucket: &OpenBucket,
    change: VersioningChange,
) -> BackendResult<OpenBucket> {
    let layout = backend.server.node().map(|node| node.layout());
    let apply = |row: &Bucket| -> BackendResult<Bucket> {
        // A request of the former origin must not lock a replica that was promoted while the request ran.
        if bucket.settings.import == ImportState::Replica && row.settings.import != ImportState::Replica {
            let (state, fault) = (StateChange::Unchanged, WriteFault::SettingsChanged);
            return Err(WriteError { state, fault }.into());
        }
        // While the number of copies is changing, the bucket's row has the old number and the layout has both.
        let copies = layout
            .as_ref()
            .map_or([row.settings.n; 2], |layout| layout.n_of(row.settings.copies()));
        let changed = change.apply(row, copies[0].min(copies[1]), unix_ms())?;
        if changed.settings.versioning == Versioning::Locked && row.settings.versioning != Versioning::Locked {
            check_code(layout.as_deref(), &changed.settings)?;
        }
        Ok(changed)
    };
    let resumes = change.enabled == Some(true) && bucket.settings.versioning == Versioning::Suspended;
    if resumes {
        // A change that is refused must end no key.
        apply(bucket)?;
        end_overwritten_views(backend, bucket).await?;
    }
    let refusal = Mutex::new(None);
    let edit = |row: &mut Bucket| *refusal.lock() = apply(row).map(|changed| *row = changed).err();
    let stored = backend.client.change_bucket_everywhere(bucket, edit).await?;
    if let Some(refusal) = refusal.into_inner() {
        return Err(refusal);
    }
    // Writes could still overwrite null versions after the first search.
    if resumes {
        end_overwritten_views(backend, &stored).await?;
    }
    if stored.versions.changed_in != bucket.versions.changed_in {
        info!(
            bucket = stored.name,
            versioning = ?stored.settings.versioning,
            default_retention = ?stored.versions.default_retention,
            "the versioning of a bucket has changed"
        );
    }
    Ok(OpenBucket::unchecked(stored))
}

pub(crate) const fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "governance",
        RetentionMode::Compliance => "compliance",
    }
}

impl VersioningChange {
    /// Describes each changed setting, such as `versioning enabled`, for the audit log.
    pub fn in_words(self) -> Vec<String> {
        let versioning = |is_enabled| format!("versioning {}", if is_enabled { "enabled" } else { "suspended" });
        let retention = |DefaultRetention { mode, period }| match period {
            RetentionPeriod::Days(days) => format!("{}:{days}d", mode_name(mode)),
            RetentionPeriod::Years(years) => format!("{}:{years}y", mode_name(mode)),
        };
        let default = |new: Option<_>| format!("default retention {}", new.map_or("off".to_owned(), retention));
        let parts = [
            self.enabled.map(versioning),
            self.locks.then(|| "object lock on".to_owned()),
            self.default_retention.map(default),
        ];
        parts.into_iter().flatten().collect()
    }

    /// Returns the bucket's row after this change. `copies` is the lowest N that the bucket has or is about to have.
    fn apply(self, old: &Bucket, copies: u8, now_ms: u64) -> BackendResult<Bucket> {
        let was_locked = old.settings.versioning == Versioning::Locked;
        let mut versioning = match self.enabled {
            Some(false) if was_locked => return Err(S3Error::versioning_is_locked().into()),
            Some(false) => Versioning::Suspended,
            Some(true) if !was_locked => Versioning::Enabled,
            _ => old.settings.versioning,
        };
        if self.locks {
            if !versioning.is_enabled() {
                return Err(S3Error::lock_needs_versioning().into());
            }
            versioning = Versioning::Locked;
        }
        let default_retention = self.default_retention.unwrap_or(old.versions.default_retention);
        let mut new = old.clone();
        if (versioning, default_retention) == (old.settings.versioning, old.versions.default_retention) {
            return Ok(new);
        }
        check_settings(versioning, default_retention, old.conflict, copies)?;
        // Refuse while the bucket is being deleted, because its settings version is frozen then. Homes need a new one
        // in order to refuse writes that began before this change (rule V4).
        if old.state != BucketState::Live {
            let (state, fault) = (StateChange::Unchanged, WriteFault::BucketDeleting);
            return Err(WriteError { state, fault }.into());
        }
        (new.settings.versioning, new.versions.default_retention) = (versioning, default_retention);
        new.versions.changed_in = old.settings.version + 1;
        new.versions.attributes.begin_move(now_ms);
        Ok(new)
    }
}

/// Refuses a new bucket whose settings contradict each other or its code, or which the cluster cannot have yet.
pub(crate) fn check_new_bucket(backend: &Backend, new: &CreateBucket) -> BackendResult<()> {
    let copies = new.n.unwrap_or(LOCKED_COPIES_MIN);
    check_settings(new.versioning, new.default_retention, new.conflict, copies)?;
    let layout = backend.server.node().map(|node| node.layout());
    // Check under a dummy bucket id, for which the layout names no erasure code, as for any new bucket.
    check_code(layout.as_deref(), &new.settings(bucket_id("", 0), 1))
}

/// Refuses bucket settings that its erasure code cannot satisfy (rule E1). A gateway has no layout, and leaves the
/// check to the node that accepts the bucket's row.
fn check_code(layout: Option<&Layout>, settings: &BucketSettings) -> BackendResult<()> {
    let Some(Err(LayoutRefusal::CodeMisfit { code, cause, .. })) = layout.map(|layout| layout.check_bucket(settings))
    else {
        return Ok(());
    };
    Err(wrong_state(format!(
        "{cause}, and the bucket would have the erasure code {code}. Change that first, with `holdfast bucket set \
         BUCKET --erasure` or, for a new bucket, `holdfast cluster erasure`."
    )))
}

/// Refuses a repeated creation that asks for more protection than the bucket has, because the client would assume that
/// it got that protection.
pub(super) fn check_existing_bucket(bucket: &Bucket, new: &CreateBucket) -> BackendResult<()> {
    let lacks = match new.versioning {
        Versioning::Locked if bucket.settings.versioning != Versioning::Locked => "object lock",
        Versioning::Enabled if !bucket.settings.versioning.is_enabled() => "versioning",
        _ if new
            .default_retention
            .is_some_and(|new| Some(new) != bucket.versions.default_retention) =>
        {
            "this default retention"
        }
        _ => return Ok(()),
    };
    // We avoid `BucketAlreadyOwnedByYou`, because clients treat it as success.
    Err(wrong_state(format!(
        "The bucket exists without {lacks}, and nothing was changed. Turn it on with `holdfast bucket set`."
    )))
}

fn check_settings(
    versioning: Versioning,
    default_retention: Option<DefaultRetention>,
    conflict: Conflict,
    copies: u8,
) -> BackendResult<()> {
    if versioning.has_versions() && conflict == Conflict::Siblings {
        return Err(wrong_state(
            "A bucket that keeps siblings cannot have versioning. Use a bucket with conflict=newest.",
        ));
    }
    if versioning == Versioning::Locked && copies < LOCKED_COPIES_MIN {
        return Err(wrong_state(format!(
            "Object lock needs at least {LOCKED_COPIES_MIN} copies, and the bucket has {copies}. See `holdfast cluster \
             copies`."
        )));
    }
    match default_retention.map(|retention| retention.period) {
        None => Ok(()),
        Some(_) if versioning != Versioning::Locked => Err(wrong_state(
            "A default retention needs object lock. Turn that on first.",
        )),
        Some(RetentionPeriod::Days(days)) if (1..=365 * RETENTION_YEARS_MAX).contains(&days) => Ok(()),
        Some(RetentionPeriod::Years(1..=RETENTION_YEARS_MAX)) => Ok(()),
        Some(_) => Err(InvalidArgument
            .because(format!(
                "A default retention lasts from one day to {RETENTION_YEARS_MAX} years."
            ))
            .into()),
    }
}

fn wrong_state(message: impl Into<String>) -> OperationError {
    InvalidBucketState.because(message.into()).into()
}

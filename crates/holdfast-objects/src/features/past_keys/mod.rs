//! Access keys that see one bucket as it was at a past time, so that unchanged S3 clients can read old data.
//!
//! The view is the key's boundary (`holdfast-s3/src/policy/past_view.rs`), and `access/past_views.rs` confines the key to
//! it. This file admits new keys, `reads.rs` finds the versions of that time, `expiry.rs` ends a key before lifecycle
//! rules remove them, and `overwrites.rs` one whose versions were overwritten while versioning was suspended.
//!
//! **Invariant**: such a key pins nothing, so no job that destroys data needs to know of it.
//!
//! **Weak**: as in `operations/history.rs`, only stored versions and markers count, by the dates that the nodes' clocks
//! gave them. Tags, ACLs and locks are amended in place, so the key sees today's.

pub(super) mod expiry;
pub(super) mod overwrites;
pub(super) mod reads;

pub use expiry::PAST_KEY_EXPIRING;

use holdfast_core::types::bucket::AccessKey;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use crate::access::past_views::{expire_by, kept_until_ms, obstacle, view_of};
use crate::access::{Caller, WantedAction, open_bucket_for_operator};
use crate::backend::Backend;
use crate::error::{RequestError, RequestResult};

/// A view must be five minutes old. That is a share of the lifecycle day, so that tests shorten both with one setting.
const SETTLING_TIMES_PER_DAY: u64 = 24 * 12;

/// Validates a new key's `PastView`, if any, against the bucket and the creator's rights, and sets the key's expiry.
pub async fn admit(backend: &Backend, creator: &Caller, key: &mut AccessKey) -> RequestResult<()> {
    let Some(view) = view_of(key) else { return Ok(()) };
    let any_key = format!("{}*", view.prefix);
    let open = |wanted| open_bucket_for_operator(backend, creator, &view.bucket, wanted);
    open(WantedAction::on_object("GetObjectVersion", &any_key)).await?;
    let bucket = open(WantedAction::list_versions(&view.prefix, "", PAGE_ENTRIES_MAX.into())).await?;
    let settled_ms = (backend.agreed_ms()).saturating_sub(backend.lifecycle_day_ms / SETTLING_TIMES_PER_DAY);
    if view.at_ms > settled_ms {
        return Err(RequestError::bad_request(
            format!(
                "{} is not yet five minutes ago, so writes of that time may still arrive",
                iso_date(view.at_ms)
            ),
            "choose an earlier time, or try again later",
        ));
    }
    if let Some((why, what_to_do)) = obstacle(backend, &bucket, &view).await? {
        return Err(RequestError::conflict("no_such_past", why, what_to_do));
    }
    if let Some(until_ms) = kept_until_ms(backend, &bucket, &view.prefix, view.at_ms).await? {
        expire_by(key, until_ms / 1_000);
    }
    Ok(())
}

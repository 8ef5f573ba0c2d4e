//! Replaces or deletes an object only if it is still as the command has read it (rule J5).
//!
//! A conditional write needs a majority of the key's homes, and other stores may refuse or ignore the condition. In those
//! cases we read the object again, just before a plain write.
//!
//! **Weak**: a write between that read and the plain write is replaced. An ETag does not tell two writes of the same bytes
//! apart.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_client::s3::{AMBIGUOUS_KEY, S3Client};
use holdfast_client::transfer::TransferClient;
use holdfast_client::{CHANGED_MEANWHILE, Error, ErrorKind, HfUri};
use holdfast_terminal::print::note;

use crate::commands::objects::ends::Stores;

/// Once conditional writes of this many keys were unavailable, we assume an outage, and stop retrying such writes.
const RETRIED_KEYS_MAX: u64 = 8;

/// Calls `write` if the object still has the ETag `seen`, or for `None` is still absent. It may be called twice.
pub async fn write_if_unchanged<T, W>(
    stores: &Stores,
    to: &HfUri,
    seen: Option<&str>,
    write: impl Fn(TransferClient) -> W,
) -> Result<T, Error>
where
    W: Future<Output = Result<T, Error>>,
{
    let s3 = stores.target();
    let changed = || Err(Error::changed_meanwhile(s3.name_of(to)));
    if stores.refuses_conditions.load(Ordering::Relaxed) {
        if !is_as_seen(s3, to, seen).await? {
            return changed();
        }
        return write(stores.transfer.clone()).await;
    }
    if s3.remote().is_some() && is_as_seen(s3, to, seen).await == Ok(false) {
        return changed();
    }
    let mut client = s3.with_conditions(vec![match seen {
        Some(etag) => ("if-match", format!("\"{etag}\"")),
        None => ("if-none-match", "*".to_owned()),
    }]);
    if stores.unavailable_keys.load(Ordering::Relaxed) >= RETRIED_KEYS_MAX {
        client = client.without_conditional_retries();
    }
    let mut conditional = stores.transfer.clone();
    conditional.s3 = Arc::new(client);
    let error = match write(conditional).await {
        Err(error) if error.has_code("NoSuchKey") || has_failed(&error) || may_be_refused(s3, &error) => error,
        outcome => return outcome,
    };
    match is_as_seen(s3, to, seen).await {
        Ok(false) => return changed(),
        // Falls back to a plain write: conditions also fail for keys with siblings, or if a store misreads ETags.
        Ok(true) if !error.has_code("NoSuchKey") => {}
        _ => return Err(error),
    }
    let written = write(stores.transfer.clone()).await?;
    if may_be_refused(s3, &error) {
        remember_refusal(stores, &error);
    }
    Ok(written)
}

/// Records that the target refused a conditional write. The cluster still gets conditions after a lack of majority,
/// which concerns only some keys.
fn remember_refusal(stores: &Stores, error: &Error) {
    let code = error.code.as_deref().unwrap_or_default();
    if error.kind == ErrorKind::Unavailable {
        let earlier = stores.unavailable_keys.fetch_add(1, Ordering::Relaxed);
        if earlier == 0 {
            note(format_args!(
                "note: a conditional write was refused ({code}); such objects are only checked just before they are written"
            ));
        }
        // Gives up conditions for a remote that keeps answering 503, which would cost a minute of retries per key.
        if earlier < RETRIED_KEYS_MAX || stores.target().remote().is_none() {
            return;
        }
    }
    if !stores.refuses_conditions.swap(true, Ordering::Relaxed) {
        note(format_args!(
            "note: a conditional write was refused ({code}), so each object is only checked just before it is written"
        ));
    }
}

fn has_failed(error: &Error) -> bool {
    error.has_code("PreconditionFailed") || error.has_code("ConditionalRequestConflict")
}

/// Whether a failed conditional write may succeed without its condition. Stores use different codes for that.
fn may_be_refused(s3: &S3Client, error: &Error) -> bool {
    match error.code.as_deref() {
        None | Some(AMBIGUOUS_KEY | CHANGED_MEANWHILE) => false,
        Some("NotImplemented" | "InvalidArgument" | "InvalidRequest" | "AccessDenied") => true,
        Some(_) => error.kind == ErrorKind::Unavailable || (s3.remote().is_some() && !has_failed(error)),
    }
}

async fn is_as_seen(s3: &S3Client, object: &HfUri, seen: Option<&str>) -> Result<bool, Error> {
    match s3.head_object(object).await {
        Ok(head) if Some(head.etag.as_str()) == seen => return Ok(true),
        Err(error) if error.kind == ErrorKind::NotFound => return Ok(seen.is_none()),
        _ => {}
    }
    // Gets the ETag from a listing instead, which needs no read right and no SSE-C key, and matches earlier listings.
    let first = s3.list_objects(object, "", None).await?.entries.into_iter().next();
    let etag = first.filter(|entry| entry.key == object.key).map(|entry| entry.etag);
    Ok(etag.as_deref() == seen)
}

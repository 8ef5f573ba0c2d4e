//! Turns the rights in a request into the policy of an access key.
//!
//! **Invariant**: a request that names any limit gives a policy or an error, never a key with all
//! rights.

use std::sync::Arc;

use holdfast_client::types::access::{KeyRights, RightName};
use holdfast_node::clock::unix_ms;
use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::ready_made::{KeyRight, KeyScope};
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};

use crate::problem::{ApiResult, Problem};

/// Returns the validated policy text for the requested rights, or `None` if no field is set.
pub(crate) fn policy_of(wanted: KeyRights) -> ApiResult<Option<Arc<str>>> {
    if wanted.rights.is_none() && (wanted.buckets.is_some() || wanted.prefix.is_some() || wanted.until.is_some()) {
        return Err(Problem::bad_request(
            "`buckets`, `prefix` and `until` need `rights`",
            "add `rights` with read, write, admin or replicate, or send only `policy`",
        ));
    }
    if wanted.buckets.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::bad_request(
            "`buckets` is empty",
            "name a bucket, or omit `buckets` to allow all of them",
        ));
    }
    let text = match (wanted.policy, wanted.rights) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => {
            return Err(Problem::bad_request(
                "the body has both `policy` and `rights`",
                "send only one of them",
            ));
        }
        (Some(text), None) => text,
        (None, Some(rights)) => {
            let scope = KeyScope {
                rights: rights.into_iter().map(right).collect(),
                buckets: wanted.buckets.unwrap_or_default(),
                prefix: wanted.prefix.unwrap_or_default(),
                until_s: wanted.until.as_deref().map(until_s).transpose()?,
            };
            scope.policy()?
        }
    };
    let text = AccessPolicy::text_of(text.as_bytes())?;
    // A generated policy can be invalid too: many buckets make it too long.
    AccessPolicy::parse(text, PolicyHolder::AccessKey)?;
    Ok(Some(text.into()))
}

/// Returns the validated boundary of a new key, which is a policy or a view of the past.
pub(crate) fn boundary_of(text: Option<String>) -> ApiResult<Option<Arc<str>>> {
    let view = text.as_deref().map_or(Ok(None), PastView::requested).map_err(|why| {
        Problem::bad_request(
            format!("the boundary is no valid view of the past: {why:.400}"),
            r#"write {"SeesThePast": {"Bucket": "backups", "At": "2026-03-01T14:30:00Z"}}, and perhaps a "Prefix""#,
        )
    })?;
    if let Some(view) = view {
        return Ok(Some(view.document().to_string().into()));
    }
    let boundary = KeyRights {
        policy: text,
        ..KeyRights::default()
    };
    policy_of(boundary)
}

const fn right(name: RightName) -> KeyRight {
    match name {
        RightName::Read => KeyRight::Read,
        RightName::Write => KeyRight::Write,
        RightName::Admin => KeyRight::Admin,
        RightName::Replicate => KeyRight::Replicate,
    }
}

pub(crate) fn until_s(text: &str) -> ApiResult<u64> {
    future_s("until", text)
}

/// Parses a future time in a request's field into Unix seconds.
pub(crate) fn future_s(field: &str, text: &str) -> ApiResult<u64> {
    match WrittenTime::parse_with_zone(text).map(|time| time.unix_ms() / 1_000) {
        Some(until_s) if until_s > unix_ms() / 1_000 => Ok(until_s),
        Some(_) => Err(Problem::bad_request(
            format!("`{field}` is in the past"),
            "choose a later time, or disable the key to end it now",
        )),
        None => Err(Problem::bad_request(
            format!("`{field}` is not a time in the form of RFC 3339"),
            "write it like 2040-01-31T12:00:00Z",
        )),
    }
}

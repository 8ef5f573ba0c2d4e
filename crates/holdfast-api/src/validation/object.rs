//! Checks what REST and gRPC clients say about an object: its key, version, context, sibling, headers and digests.

use holdfast_core::types::context::Context;
use holdfast_core::types::dot_text::parse_dot;
use holdfast_core::types::ids::{Dot, KEY_BYTES_MAX};
use holdfast_objects::access::OpenBucket;
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::history::KeyRange;
use holdfast_objects::operations::{self, ObjectRef};
use holdfast_objects::storage::listing::VersionPosition;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::digests::{DeclaredDigests, declared_checksum};
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::operation::table::is_habit;
use http::Method;
use http::header::HeaderMap;

use crate::problem::Problem;

/// Refuses a key that is empty or too long.
pub(crate) fn validate_key(key: &str) -> Result<(), Problem> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(Problem::bad_request(
            "a key must have 1 to 1024 bytes",
            "choose another key",
        ));
    }
    Ok(())
}

/// Whether it harms nobody if a request with this method ignores this header. A request that creates an object must
/// still keep or refuse its metadata.
pub(crate) fn is_harmless(method: &Method, name: &str) -> bool {
    let stores_nothing = method.is_safe() || method == Method::DELETE;
    let protections = ["x-amz-server-side-encryption", "x-amz-object-lock-", "x-amz-grant-"];
    match name {
        "x-amz-storage-class" | "x-amz-checksum-type" | "x-amz-checksum-algorithm" | "x-amz-sdk-checksum-algorithm" => {
            true
        }
        "holdfast-context" | "if-none-match" | "if-modified-since" | "content-range" => method.is_safe(),
        "content-md5" => stores_nothing,
        _ if protections.iter().any(|prefix| name.starts_with(prefix)) => stores_nothing,
        _ => name.starts_with("x-amz-") && is_habit(method.as_str(), name),
    }
}

/// Refuses headers that ask for something and would be ignored. `is_kept` returns true for those that the
/// caller acts on.
pub(crate) fn refuse_unkept(headers: &HeaderMap, is_kept: impl Fn(&str) -> bool) -> Result<(), Problem> {
    for (name, value) in headers.iter().filter(|(name, _)| !is_kept(name.as_str())) {
        match name.as_str() {
            "if-match" | "if-none-match" | "if-modified-since" | "if-unmodified-since" | "content-range" => {
                return Err(Problem::not_implemented(&format!("{name} on this operation")));
            }
            // Refuses `aws-chunked`, whose framing would be stored as if it were the object.
            "x-amz-trailer" | "x-amz-decoded-content-length" => return Err(Problem::not_implemented("aws-chunked")),
            "content-md5" | "holdfast-context" => return Err(misplaced(name.as_str())),
            name if name.starts_with("x-amz-") => {
                holdfast_s3::operation::table::refuse_unkept(name, &String::from_utf8_lossy(value.as_bytes()))?
            }
            _ => {}
        }
    }
    Ok(())
}

/// The error for a header that has a meaning, but not where the client sent it.
pub(crate) fn misplaced(name: &str) -> Problem {
    Problem::bad_request(
        format!("{name} would have no effect here"),
        "omit it, or send it where the API reference lists it",
    )
}

/// The digests in the headers of a write. A malformed one counts as one that does not match.
pub(crate) fn declared_digests(headers: &HeaderMap) -> Result<DeclaredDigests, Problem> {
    declared_checksum(headers)?;
    DeclaredDigests::from_headers(headers, None).map_err(|error| Problem::bad_digest(error.message))
}

/// Decodes the causal context that the client sent.
pub(crate) async fn context_of(object: ObjectRef<'_>, token: Option<&str>) -> Result<Option<Context>, Problem> {
    let foreign = || {
        Problem::bad_request(
            "the context belongs to another key or cluster",
            "send the context of a read or write of the same key, unchanged",
        )
    };
    let Some(token) = token else { return Ok(None) };
    object.context(token).await?.ok_or_else(foreign).map(Some)
}

/// Decodes the id of a version.
pub(crate) fn named_version(text: &str) -> Result<VersionName, Problem> {
    VersionName::parse(text).map_err(|_| Problem::invalid_version())
}

pub(crate) fn version_of(text: Option<&str>) -> Result<Option<VersionName>, Problem> {
    text.map(named_version).transpose()
}

/// The keys of a listing: one, or those with a prefix.
pub(crate) fn key_range<'a>(
    key: Option<&'a str>,
    prefix: &'a str,
    delimiter: &'a str,
) -> Result<KeyRange<'a>, Problem> {
    match key {
        None => Ok(KeyRange::Prefix { prefix, delimiter }),
        Some(key) if prefix.is_empty() && delimiter.is_empty() => validate_key(key).map(|()| KeyRange::Key(key)),
        Some(_) => Err(Problem::bad_request(
            "one key excludes a prefix and a delimiter",
            "send either the key or the prefix",
        )),
    }
}

/// The page size for the limit that a client has requested.
pub(crate) fn page_entries(limit: Option<u32>) -> u32 {
    limit.unwrap_or(PAGE_ENTRIES_MAX).clamp(1, PAGE_ENTRIES_MAX)
}

/// Where a listing of versions continues.
pub(crate) async fn position_of(
    backend: &Backend,
    bucket: &OpenBucket,
    after: &str,
    after_version: Option<&str>,
) -> Result<VersionPosition, Problem> {
    let position = operations::version_position(backend, bucket, after, after_version).await;
    position.map_err(|error| match Problem::from(error) {
        problem if problem.error == "bad_request" => Problem::bad_request(
            "after_version names no version of the key `after`",
            "send `next` and `next_version` of the previous page, unchanged",
        ),
        problem => problem,
    })
}

/// Decodes the dot of the sibling that the client wants.
pub(crate) fn sibling_of(text: Option<&str>) -> Result<Option<Dot>, Problem> {
    let malformed = || Problem::bad_request("sibling is not a dot", "use the dot of one of the key's versions");
    text.map(|text| parse_dot(text).ok_or_else(malformed)).transpose()
}

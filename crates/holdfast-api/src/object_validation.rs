//! Checks what REST and gRPC clients say about an object: its key, versions and digests.

use holdfast_core::context::Context;
use holdfast_core::ids::{Dot, KEY_BYTES_MAX};
use holdfast_s3::digests::{DeclaredDigests, declared_checksum};
use http::header::HeaderMap;

use crate::dots::parse_dot;
use crate::operations::ObjectRef;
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

/// The digests in the headers of a write. A malformed one counts as one that does not match.
pub(crate) fn declared_digests(headers: &HeaderMap) -> Result<DeclaredDigests, Problem> {
    declared_checksum(headers)?;
    DeclaredDigests::from_headers(headers, None).map_err(|error| Problem::bad_digest(error.message))
}

/// Decodes the causal context that the client sent.
pub(crate) fn context_of(object: ObjectRef<'_>, token: Option<&str>) -> Result<Option<Context>, Problem> {
    let foreign = || {
        Problem::bad_request(
            "the context belongs to another key or cluster",
            "send the context of a read or write of the same key, unchanged",
        )
    };
    token.map(|token| object.context(token).ok_or_else(foreign)).transpose()
}

/// Decodes the dot of the sibling that the client wants.
pub(crate) fn sibling_of(text: Option<&str>) -> Result<Option<Dot>, Problem> {
    let malformed = || Problem::bad_request("sibling is not a dot", "use the dot of one of the key's versions");
    text.map(|text| parse_dot(text).ok_or_else(malformed)).transpose()
}

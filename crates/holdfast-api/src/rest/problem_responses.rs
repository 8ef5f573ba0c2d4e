//! Error responses for the OpenAPI document, in groups that operations refer to. `problem.rs` maps
//! errors to statuses.

use std::collections::BTreeMap;

use utoipa::IntoResponses;
use utoipa::openapi::response::{Response, ResponseBuilder};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{ContentBuilder, Header, Ref, RefOr};

/// Declares a group of errors: a type for `responses(…)`, and its statuses.
macro_rules! groups {
    ($($(#[$meta:meta])* $group:ident { $($status:literal $what:literal,)+ })+) => {
        $(
            $(#[$meta])*
            pub(super) struct $group;

            impl IntoResponses for $group {
                fn responses() -> BTreeMap<String, RefOr<Response>> {
                    [$(($status, $what)),+].into_iter().map(|(status, what)| (status.to_string(), problem(status, what).into())).collect()
                }
            }
        )+
    };
}

groups! {
    /// The request is invalid.
    BadRequest {
        400 "The request is invalid; nothing was changed",
    }
    /// The request or its body is invalid.
    BodyFaults {
        400 "The request is invalid, or the body does not match its length or digest; nothing was stored",
        408 "The body arrived too slowly; nothing was stored",
        413 "The body is larger than 5 GiB; nothing was stored",
        501 "Conditions on dates and bodies with signed chunks are not implemented",
    }
    /// The condition of a write does not hold.
    ConditionFaults {
        404 "The bucket or upload does not exist, or the object that the condition needs",
        412 "The condition does not hold; nothing was changed",
    }
    /// The bucket does not exist.
    NoSuchBucket {
        404 "The bucket does not exist",
    }
    /// The object does not exist.
    NoSuchObject {
        404 "The bucket or object does not exist",
    }
    /// The access key does not exist.
    NoSuchKey {
        404 "The access key does not exist",
    }
    /// The role or provider does not exist.
    NoSuchName {
        404 "Nothing has this name",
    }
    /// The upload does not exist.
    NoSuchUpload {
        404 "The bucket does not exist, or there is no open upload with this id",
    }
    /// The member or bucket of a change does not exist.
    NoSuchMember {
        404 "The member or the bucket does not exist",
    }
    /// The part that a direct transfer wants to read or upload no longer exists.
    NoSuchPart {
        404 "The bucket, object or upload of the grant no longer exists",
    }
    /// The source of an import cannot be used.
    SourceFaults {
        404 "The remote does not exist",
        502 "The remote does not answer, lacks the bucket, or refuses the key",
    }
    /// A gateway was asked for something that only nodes can do.
    NotThisNode {
        501 "This node cannot do this; use another. Or the body has signed chunks, which is not implemented",
    }
    /// The current state does not allow the request.
    AnyConflict {
        409 "The current state does not allow this",
    }
    /// The members cannot choose a layout.
    NoVote {
        503 "No majority can vote, or a node needs an upgrade. `state_changed` says whether the change may still be made",
    }
    /// The cluster could not complete a read.
    ReadFaults {
        500 "All replicas that can be reached are damaged",
        503 "Too few replicas can be reached, or the node is overloaded. Try again",
    }
    /// The cluster could not complete a write, or its result is unknown.
    WriteFaults {
        500 "The stored copy is damaged, and no other could be read",
        503 "Too few replicas can be reached, or the node is overloaded. `state_changed` says whether the write may \
             still take effect",
        507 "A node has no space left",
    }
    /// The grant is missing, expired, or for another operation.
    NotGranted {
        401 "The request has no grant",
        403 "The grant is invalid, expired, or for something else, or its key may no longer do this",
        431 "The headers are too large",
    }
    /// The client could not be authenticated, or lacks permission. Every path under `/v1` can
    /// return this.
    Denied {
        401 "The request has no credentials",
        403 "The token, key or signature is invalid or lacks permission",
        431 "The headers are too large",
        501 "Bodies with signed chunks are not implemented",
    }
}

fn problem(status: u16, what: &str) -> Response {
    let schema = Ref::from_schema_name("Problem");
    let content = ContentBuilder::new().schema(Some(schema)).build();
    let response = ResponseBuilder::new()
        .description(what)
        .content("application/json", content);
    let response = match status {
        401 => response.header("WWW-Authenticate", text("Supported authentication schemes")),
        503 | 507 => response.header("Retry-After", text("Seconds to wait before a retry")),
        _ => response,
    };
    response.build()
}

/// Describes a response header with a string value for the OpenAPI document.
pub(super) fn text(what: &str) -> Header {
    let mut header = Header::new(ObjectBuilder::new().schema_type(Type::String));
    header.description = Some(what.to_owned());
    header
}

//! One table says for each operation how a request selects it, and which of its inputs are kept, without effect, or
//! refused. The table (`rows`) routes requests and refuses unsupported inputs, and `page` generates
//! docs/reference/s3.md from it.
//!
//! **Invariant.** An input that S3 defines is accepted only if the table allows it, because silently dropping a lock, a
//! condition or an upload id loses data. An input that S3 does not define is ignored, as AWS does, unless [`minio`]
//! knows it.
//!
//! [`crate::encoding::name_list`] has the syntax of the lists.

#[cfg(test)]
mod page;
pub(crate) mod rows;

use crate::body::BodyKind;
use crate::encoding::name_list::lists;
use crate::error::ErrorCode::{InvalidArgument, MethodNotAllowed};
use crate::error::{S3Error, S3Result};
use crate::model::encryption::SSE_HEADER;
use crate::model::evidence::NEEDS_IF_WRITE_PARAMETER;
use crate::operation::{S3Operation, Unset, minio};
use crate::request::S3Head;
use crate::request::parameters::{PARAMETERS, SUB_RESOURCES};
pub use rows::{EXPECTED_OWNER, PUT_OBJECT};
use rows::{HABITS, HEADERS, MISSING_FEATURES, ROWS, WITHOUT_EFFECT};

/// An operation of S3 that Holdfast answers.
pub struct OperationRow {
    pub name: &'static str,
    pub body: BodyKind,
    method: &'static str,
    target: Target,
    /// The parameters and headers by which a request selects this operation.
    selectors: &'static str,
    kept: &'static [&'static str],
    without_effect: &'static [&'static str],
    refused: &'static str,
    parser: Parser,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Service,
    Bucket,
    Object,
}

enum Parser {
    Head(fn(&S3Head) -> S3Result<S3Operation>),
    Document(fn(&S3Head, &[u8]) -> S3Result<S3Operation>),
    Unset(Unset),
}

/// Finds the operation of a request: the first row of the table whose method, target and selectors match.
pub fn route(request: &S3Head) -> S3Result<&'static OperationRow> {
    let target = match (request.bucket.is_empty(), request.key.is_empty()) {
        (true, _) => Target::Service,
        (false, true) => Target::Bucket,
        (false, false) => Target::Object,
    };
    let has = |name: &str| {
        if name.starts_with("x-amz-") {
            request.head.headers.contains_key(name)
        } else {
            request.query.iter().any(|pair| lists(name, pair.0, pair.1))
        }
    };
    let method = &request.head.method;
    let mut rows = ROWS.iter().filter(|row| row.target == target && method == row.method);
    rows.find(|row| row.selectors.split_ascii_whitespace().all(has))
        .ok_or_else(|| {
            match request
                .query
                .iter()
                .find(|(name, value)| lists(SUB_RESOURCES, name, value))
            {
                Some((name, _)) => S3Error::not_implemented(&format!("{method} of the sub-resource {name}")),
                None if target == Target::Service => S3Error::not_implemented(&format!("{method} /")),
                None => MethodNotAllowed
                    .because("The specified method is not allowed against this resource.")
                    .with("Method", method),
            }
        })
}

/// Refuses an `x-amz-` header that S3 defines, unless its value has no effect. REST and gRPC call this for the headers
/// that they do not support.
pub fn refuse_unkept(name: &str, value: &str) -> S3Result<()> {
    if lists(WITHOUT_EFFECT, name, value) {
        Ok(())
    } else if lists(MISSING_FEATURES, name, value) {
        Err(S3Error::not_implemented(&format!("What {name} asks for")).with("Header", name))
    } else if lists(HEADERS, name, value) {
        Err(foreign(name))
    } else {
        Ok(())
    }
}

/// Whether a request with `method` may carry the input `name` of another operation, which clients send by habit and
/// which is safe to ignore.
#[must_use]
pub fn is_habit(method: &str, name: &str) -> bool {
    HABITS
        .iter()
        .any(|(methods, inputs)| lists(methods, method, "") && lists(inputs, name, ""))
}

impl OperationRow {
    /// Refuses the parameters and headers that this operation would otherwise silently ignore.
    pub fn check(&self, request: &S3Head) -> S3Result<()> {
        minio::refuse_unserved(self.name, request)?;
        for (name, value) in request.query.iter() {
            self.check_parameter(name, value)?;
            if request.query.get(name) != Some(value) && lists(PARAMETERS, name, value) {
                return Err(S3Error::invalid_argument(name, value, "stands twice in the URL"));
            }
        }
        for (name, value) in &request.head.headers {
            self.check_header(name.as_str(), value.to_str().unwrap_or("\u{FFFD}"))?;
        }
        Ok(())
    }

    fn check_parameter(&self, name: &str, value: &str) -> S3Result<()> {
        let is_read = matches!(self.method, "GET" | "HEAD");
        if !is_read && name.starts_with("if-") && self.accepts(name, value) {
            Err(S3Error::not_implemented(&format!(
                "{name} as a parameter instead of a header"
            )))
        } else if self.accepts(name, value)
            || (self.name, name) == ("DeleteObject", NEEDS_IF_WRITE_PARAMETER)
            || name
                .get(..6)
                .is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-"))
        {
            Ok(())
        } else if lists(self.refused, name, value) {
            Err(S3Error::not_implemented(&format!("{} with {name}", self.name)))
        } else if lists(PARAMETERS, name, value) || (!is_read && !value.is_empty() && lists(SUB_RESOURCES, name, value))
        {
            // Tolerates another operation's parameter on a read if it is empty, because some clients send all
            // parameters of both kinds of listing with empty values.
            if is_read && value.is_empty() {
                Ok(())
            } else {
                Err(foreign(name))
            }
        } else if !is_read && lists("uploadid partnumber versionid", &name.to_ascii_lowercase(), value) {
            Err(S3Error::invalid_argument(
                name,
                value,
                "has wrong capitals: write uploadId, partNumber, versionId",
            ))
        } else if lists(SUB_RESOURCES, name, value) || (!is_read && value.is_empty()) {
            // Refuses a write with an unknown parameter that has no value, because it may be a sub-resource that is
            // newer than this table. A plain put or deletion in its place would destroy the object.
            Err(S3Error::not_implemented(&format!(
                "{} of the sub-resource {name}",
                self.method
            )))
        } else {
            Ok(())
        }
    }

    /// Refuses a header that this operation would otherwise silently ignore. `name` must be in lower case.
    pub fn check_header(&self, name: &str, value: &str) -> S3Result<()> {
        // Filters by name first, so that most requests need no search of the table for any of their headers.
        let is_judged = name.starts_with("x-amz-") || name.starts_with("if-") || name == "content-range";
        if !is_judged || matches!(name, "x-amz-date" | "x-amz-content-sha256") || self.accepts(name, value) {
            Ok(())
        } else if lists(self.refused, name, value) {
            Err(S3Error::not_implemented(&format!("{} with {name}", self.name)).with("Header", name))
        } else if name.starts_with(SSE_HEADER) && self.target == Target::Object {
            Err(foreign(name))
        } else if name == EXPECTED_OWNER {
            Ok(())
        } else {
            refuse_unkept(name, value)
        }
    }

    fn accepts(&self, name: &str, value: &str) -> bool {
        let mut accepted = self.kept.iter().chain(self.without_effect).chain([&self.selectors]);
        accepted.any(|list| lists(list, name, value)) || is_habit(self.method, name)
    }

    /// Parses a request that has passed [`OperationRow::check`], with its XML document if it has one.
    pub fn parse(&self, request: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
        match self.parser {
            Parser::Head(parse) => parse(request),
            Parser::Document(parse) => parse(request, document),
            Parser::Unset(answer) => Ok(S3Operation::Unset(answer)),
        }
    }
}

fn foreign(name: &str) -> S3Error {
    let message = format!("{name} belongs to another operation, or has an unknown value; nothing was changed.");
    InvalidArgument.because(message).with("ArgumentName", name)
}

//! Maps errors of the cluster and of bodies to S3 errors. Handlers never choose a code themselves.
//!
//! If a retry can help, the status is 503. SDKs then retry with the same invocation id, which
//! continues the same write (rule D7). Otherwise the status is 4xx. The message says whether state
//! may have changed.

use holdfast_core::request::{ReadFault, StateChange, WriteError, WriteFault};
use s3s::{S3Error, S3ErrorCode, StdError, s3_error};

use crate::object_headers::InvalidHeaders;
use crate::s3::adapter::DeleteBucketError;
use crate::s3::adapter::IngestError;
use crate::serve::STALLED;

/// An error with a code that `s3s` does not know.
pub(crate) fn custom(code: &'static str, status: http::StatusCode, message: impl Into<String>) -> S3Error {
    let code: S3ErrorCode = match code.parse() {
        Ok(code) => code,
        Err(never) => match never {},
    };
    let mut error = S3Error::with_message(code, message.into());
    error.set_status_code(status);
    error
}

/// A failed write.
pub(crate) fn write_error(error: &WriteError) -> S3Error {
    let outcome = match error.state {
        StateChange::Unchanged => "nothing was changed",
        StateChange::Unknown => "the write may still take effect",
    };
    match &error.fault {
        WriteFault::Unavailable { needed, reached, .. } => s3_error!(
            ServiceUnavailable,
            "Too few replicas of this key can be reached: {reached} of {needed} needed; {outcome}."
        ),
        WriteFault::TimedOut { needed, synced } => s3_error!(
            ServiceUnavailable,
            "Too few replicas confirmed the write in time: {synced} of {needed} needed; {outcome}. Please try again."
        ),
        WriteFault::TooManySiblings => {
            s3_error!(OperationAborted, "The key has too many concurrent versions; {outcome}.")
        }
        WriteFault::RequestIdReused => s3_error!(
            OperationAborted,
            "The invocation id of this request was already used for a different write; {outcome}."
        ),
        WriteFault::ClockRefused => s3_error!(
            ServiceUnavailable,
            "The clocks of the nodes differ too much; {outcome}."
        ),
        WriteFault::DiskFull => s3_error!(SlowDown, "The cluster has no space left for this key; {outcome}."),
        WriteFault::Damaged => s3_error!(
            InternalError,
            "The stored copy of this key is damaged, and no other could be read; {outcome}."
        ),
        WriteFault::NoSuchUpload => no_such_upload(),
        WriteFault::CommitDeadlinePassed => s3_error!(
            RequestTimeout,
            "The write took too long after its body was stored; {outcome}. Please send it again."
        ),
        WriteFault::Overloaded => s3_error!(SlowDown, "Please reduce your request rate; {outcome}."),
    }
}

/// A failed read.
pub(crate) fn read_fault(fault: &ReadFault) -> S3Error {
    match fault {
        ReadFault::Unavailable { needed, reached, .. } => s3_error!(
            ServiceUnavailable,
            "Too few replicas of this key can be reached: {reached} of {needed} needed."
        ),
        ReadFault::TimedOut { needed, answered } => s3_error!(
            ServiceUnavailable,
            "Too few replicas answered in time: {answered} of {needed} needed. Please try again."
        ),
        ReadFault::Damaged => s3_error!(
            InternalError,
            "All replicas of this object that can be reached are damaged."
        ),
        ReadFault::NoSuchUpload => no_such_upload(),
        ReadFault::Overloaded => s3_error!(SlowDown, "Please reduce your request rate."),
    }
}

/// A bucket that could not be deleted.
pub(crate) fn delete_bucket_error(error: &DeleteBucketError) -> S3Error {
    match error {
        DeleteBucketError::NotEmpty => s3_error!(
            BucketNotEmpty,
            "The bucket you tried to delete is not empty: it holds objects or open multipart uploads."
        ),
        DeleteBucketError::Read(fault) => read_fault(fault),
        DeleteBucketError::Write(error) => write_error(error),
    }
}

/// A body that was not received.
pub(crate) fn ingest_error(error: &IngestError<StdError>) -> S3Error {
    match error {
        IngestError::Source(source) => body_error(source),
        IngestError::TooShort | IngestError::TooLong => s3_error!(
            IncompleteBody,
            "You did not provide the number of bytes specified by the Content-Length HTTP header."
        ),
        IngestError::TooLarge => too_large(),
        IngestError::Stalled => s3_error!(
            RequestTimeout,
            "Your socket connection to the server was not read from or written to within the timeout period."
        ),
        IngestError::Write(error) => write_error(error),
        IngestError::ShuttingDown => {
            s3_error!(ServiceUnavailable, "This node is shutting down; nothing was changed.")
        }
    }
}

/// A copy whose source or target failed.
pub(crate) fn copy_error(error: &IngestError<ReadFault>) -> S3Error {
    match error {
        IngestError::Source(fault) => read_fault(fault),
        // The bytes come from the cluster, so a wrong length means damage.
        IngestError::TooShort | IngestError::TooLong => read_fault(&ReadFault::Damaged),
        IngestError::TooLarge => too_large(),
        IngestError::Stalled => s3_error!(
            ServiceUnavailable,
            "Reading the source took too long; nothing was changed."
        ),
        IngestError::Write(error) => write_error(error),
        IngestError::ShuttingDown => {
            s3_error!(ServiceUnavailable, "This node is shutting down; nothing was changed.")
        }
    }
}

/// A body that failed while it was read.
///
/// `s3s` hides the types of its stream errors, so they are recognized by their text.
/// `tests/it/bad_input.rs` fails if a new release changes it.
fn body_error(source: &StdError) -> S3Error {
    let text = source.to_string();
    if text.contains("Sha256Mismatch") {
        return custom(
            "XAmzContentSHA256Mismatch",
            http::StatusCode::BAD_REQUEST,
            "The provided 'x-amz-content-sha256' header does not match what was computed.",
        );
    }
    if text.contains("SignatureMismatch") {
        return s3_error!(
            SignatureDoesNotMatch,
            "The signature of a chunk of the body does not match; nothing was stored."
        );
    }
    if text.contains(STALLED) {
        return s3_error!(
            RequestTimeout,
            "Your socket connection to the server was not read from or written to within the timeout period."
        );
    }
    if text.contains("ChunkTooLarge") {
        return s3_error!(InvalidRequest, "A signed chunk of the body is larger than 16 MiB.");
    }
    if text.contains("FormatError") || text.contains("TooLarge") || text.contains("TooManyTrailerHeaders") {
        return s3_error!(InvalidRequest, "The aws-chunked framing of the body is malformed.");
    }
    s3_error!(
        IncompleteBody,
        "The body did not arrive completely; nothing was stored."
    )
}

/// Headers that cannot be stored.
pub(crate) fn invalid_headers(error: &InvalidHeaders) -> S3Error {
    match error {
        InvalidHeaders::UserMetadataTooLarge | InvalidHeaders::TooLarge => s3_error!(
            MetadataTooLarge,
            "Your metadata headers exceed the maximum allowed metadata size."
        ),
        InvalidHeaders::NotText(name) => {
            s3_error!(InvalidArgument, "The value of header {name} is not valid UTF-8.")
        }
    }
}

pub(crate) fn no_such_bucket() -> S3Error {
    s3_error!(NoSuchBucket, "The specified bucket does not exist.")
}

pub(crate) fn no_such_key() -> S3Error {
    s3_error!(NoSuchKey, "The specified key does not exist.")
}

pub(crate) fn no_such_upload() -> S3Error {
    s3_error!(
        NoSuchUpload,
        "The specified multipart upload does not exist. The upload ID might be invalid, or the multipart upload might \
         have been aborted or completed."
    )
}

pub(crate) fn too_large() -> S3Error {
    s3_error!(
        EntityTooLarge,
        "Your proposed upload exceeds the maximum allowed object size."
    )
}

pub(crate) fn not_implemented(what: &str) -> S3Error {
    s3_error!(
        NotImplemented,
        "{what} is not implemented by this server; nothing was changed."
    )
}

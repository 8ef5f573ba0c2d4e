//! Why an operation failed. Each front end has one table from this to its own codes; `s3.rs` has that of S3.
//! `request.rs` has the errors that S3 has no code for.

mod request;
mod s3;

pub use request::{RequestError, RequestResult};
pub use s3::{CONTENDED_MESSAGE, DISK_FULL_MESSAGE};

use holdfast_core::wire::request::{ReadFault, WriteError};
use holdfast_s3::error::{ErrorReason, S3Error};
use holdfast_s3::limits::{BODY_BYTES_MAX, PART_BYTES_MIN};
use holdfast_s3::model::checksum::Algorithm;

pub type BackendResult<T> = Result<T, OperationError>;

/// Why an operation on a bucket or object failed. Nothing has changed, unless [`Self::Write`] says otherwise.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OperationError {
    #[error("the read failed: {0:?}")]
    Read(ReadFault),
    #[error("the write failed: {0:?}")]
    Write(WriteError),
    /// Policies do not allow the request.
    #[error("{0}")]
    Denied(Denial),
    #[error("the bucket {0} does not exist")]
    NoSuchBucket(String),
    /// One of the cluster's own buckets is missing, although a feature that creates it is in use.
    #[error("the cluster's internal bucket {0} is missing")]
    NoHiddenBucket(&'static str),
    #[error("the bucket {0} exists and is not strict, and its mode cannot change")]
    BucketNotStrict(String),
    /// A bucket of this name exists, and has another owner.
    #[error("the name {0} is taken, and all users share the names of buckets")]
    BucketTaken(String),
    #[error("the bucket {0} is being restored, and serves no objects until `holdfast restore` has ended")]
    BucketRestoring(String),
    #[error("the bucket {0} is a replica, which is read-only until `holdfast replication promote {0}`")]
    BucketIsReplica(String),
    #[error("the object {0} does not exist")]
    NoSuchKey(String),
    #[error("the object {key} has no version {version}")]
    NoSuchVersion { key: String, version: String },
    /// The request names a version id in another store's format, but the bucket was not imported.
    #[error("the version id {0} is neither 32 hex digits nor null")]
    InvalidVersion(String),
    /// The request has met a delete marker: as the current version, or by its id if `is_named`.
    #[error("version {version} of the object {key} is a delete marker")]
    DeleteMarker {
        key: String,
        version: String,
        modified_ms: u64,
        is_named: bool,
    },
    #[error("the upload does not exist, or was completed or aborted")]
    NoSuchUpload,
    /// The request breaks a rule of `holdfast-s3` that all front ends share, such as the comparison of digests.
    #[error("{0}")]
    Invalid(S3Error),
    #[error("the length of the body differs from the announced one")]
    WrongLength,
    #[error("the body is larger than {bytes_max} bytes")]
    TooLarge { bytes_max: u64 },
    #[error("the client stopped sending the body")]
    Stalled,
    #[error("this node is shutting down")]
    ShuttingDown,
    #[error("a precondition failed: the object has another ETag or date")]
    PreconditionFailed,
    #[error("the copy source is larger than {BODY_BYTES_MAX} bytes")]
    SourceTooLarge,
    #[error("the range is not within the {size} bytes of the copy source")]
    SourceRange { size: u64 },
    #[error("the upload has no parts")]
    NoParts,
    #[error("the part numbers do not ascend")]
    PartOrder,
    #[error("part {number} does not exist, or has another ETag or checksum")]
    InvalidPart { number: u16 },
    #[error("part {number} is smaller than {PART_BYTES_MIN} bytes, and not the last")]
    PartTooSmall { number: u16, size: u64 },
    #[error("part {number} lacks the upload's checksum")]
    PartWithoutChecksum { number: u16 },
    #[error("the upload's checksum algorithm is not {}", .0.name())]
    OtherAlgorithm(Algorithm),
    #[error("the {} does not match the parts", .0.name())]
    WrongObjectChecksum(Algorithm),
    #[error("the parts have {size} bytes, not the announced size")]
    WrongObjectSize { size: u64 },
}

/// An authorization failure, with a message that says who may not do what.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Denial {
    message: String,
    /// The machine-readable reason. Only a denial for which clients have their own advice needs one.
    pub reason: Option<ErrorReason>,
}

impl From<&str> for Denial {
    fn from(message: &str) -> Self {
        let message = message.to_owned();
        Self { message, reason: None }
    }
}

impl OperationError {
    pub(crate) const fn denied(reason: ErrorReason, message: String) -> Self {
        let reason = Some(reason);
        Self::Denied(Denial { message, reason })
    }

    /// Appends `explanation` to the message of a denial, and keeps its reason. Other errors pass unchanged.
    pub(crate) fn followed_by(mut self, explanation: &str) -> Self {
        if let Self::Denied(denial) = &mut self {
            denial.message.push_str(explanation);
        }
        self
    }
}

impl From<ReadFault> for OperationError {
    fn from(fault: ReadFault) -> Self {
        Self::Read(fault)
    }
}

impl From<S3Error> for OperationError {
    fn from(error: S3Error) -> Self {
        Self::Invalid(error)
    }
}

impl From<WriteError> for OperationError {
    fn from(error: WriteError) -> Self {
        Self::Write(error)
    }
}

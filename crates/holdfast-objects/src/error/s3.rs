//! The one table from errors of operations to the codes of S3.
//!
//! If a retry can help, the status is 503. SDKs then retry with the same invocation id, which
//! continues the same write (rule D7). The message and the reason say whether anything may have changed.

use holdfast_core::types::condition::Unmet;
use holdfast_core::wire::request::{ReadFault, StateChange, WriteError, WriteFault};
use holdfast_s3::error::ErrorCode::{
    AccessDenied, BadDigest, BucketAlreadyExists, ConditionalRequestConflict, EntityTooSmall, InternalError,
    InvalidArgument, InvalidBucketState, InvalidPart, InvalidPartOrder, InvalidRequest, MalformedXML, NoSuchBucket,
    NoSuchKey, OperationAborted, RequestTimeout, ServiceUnavailable, SlowDown,
};
use holdfast_s3::error::{ErrorReason, S3Error};

use super::OperationError;

/// The error message of a write that has lost to other writes of its key until its deadline.
pub const CONTENDED_MESSAGE: &str = "Other writes of this key came first until the deadline. Please try again";

/// The beginning of the message of a write that full disks have refused.
pub const DISK_FULL_MESSAGE: &str =
    "Too few nodes have space left for this key. `holdfast cluster status` names the full ones";

impl From<OperationError> for S3Error {
    fn from(error: OperationError) -> Self {
        use OperationError as E;
        let code = match error {
            E::Read(fault) => return read_failed(&fault),
            E::Write(error) => return write_failed(&error),
            E::Denied(denial) => {
                let error = AccessDenied.because(format!("Access Denied: {denial}."));
                return match denial.reason {
                    Some(reason) => error.with_reason(reason),
                    None => error,
                };
            }
            E::Invalid(error) => return error,
            E::NoSuchBucket(name) => {
                return NoSuchBucket
                    .because("The specified bucket does not exist.")
                    .with("BucketName", name);
            }
            E::NoSuchKey(key) => return NoSuchKey.because("The specified key does not exist.").with("Key", key),
            E::InvalidVersion(version) => return Self::invalid_version(version),
            E::NoSuchVersion { key, version } => return Self::no_such_version(&key, version),
            E::DeleteMarker {
                version,
                modified_ms,
                is_named: true,
                ..
            } => return Self::is_marker(version, modified_ms),
            E::DeleteMarker { key, version, .. } => return Self::hidden_by_marker(&key, version),
            E::NoHiddenBucket(_) => return InternalError.because(format!("The request failed: {error}.")),
            E::NoSuchUpload => return Self::no_such_upload(),
            E::WrongLength => return Self::incomplete_body(),
            E::TooLarge { bytes_max } => return Self::too_large(bytes_max),
            E::PreconditionFailed => return Self::precondition_failed(),
            // Do not answer `BucketAlreadyOwnedByYou` for a non-strict bucket: clients treat it as success.
            E::BucketNotStrict(_) | E::BucketIsReplica(_) => InvalidBucketState,
            E::BucketTaken(_) => BucketAlreadyExists,
            E::Stalled => RequestTimeout,
            E::ShuttingDown | E::BucketRestoring(_) => ServiceUnavailable,
            E::SourceRange { .. } => InvalidArgument,
            E::NoParts => MalformedXML,
            E::PartOrder => InvalidPartOrder,
            E::InvalidPart { .. } => InvalidPart,
            E::PartTooSmall { .. } => EntityTooSmall,
            E::WrongObjectChecksum(_) => BadDigest,
            E::SourceTooLarge | E::PartWithoutChecksum { .. } | E::OtherAlgorithm(_) | E::WrongObjectSize { .. } => {
                InvalidRequest
            }
        };
        code.because(format!("Nothing was changed: {error}.")).unchanged()
    }
}

fn write_failed(error: &WriteError) -> S3Error {
    let (code, why): (_, &str) = match &error.fault {
        WriteFault::Unavailable { needed, reached, .. } => (
            ServiceUnavailable,
            &format!("Too few replicas of this key can be reached: {reached} of {needed} needed"),
        ),
        WriteFault::TooFewHosts { needed, reached, .. } => (
            ServiceUnavailable,
            &format!("Too few hosts can be reached: {reached} of {needed} needed. Copies on one host count once"),
        ),
        WriteFault::ReadOnly { .. } => (
            ServiceUnavailable,
            "The server is read-only, because half of its disks are down. `holdfast cluster status` says what to do",
        ),
        // The coordinator also reports a timeout although W replicas have answered, mostly because a concurrent write
        // has overwritten the put before its second fan-out (rule D7). The replicas are then not the cause.
        WriteFault::TimedOut { needed, synced } if synced >= needed => (
            ServiceUnavailable,
            "Enough replicas answered, but another write of this key overtook this one, or its node was too slow",
        ),
        WriteFault::TimedOut { needed, synced } => (
            ServiceUnavailable,
            &format!("Too few replicas confirmed the write in time: {synced} of {needed} needed"),
        ),
        WriteFault::TooManySiblings => (OperationAborted, "The key has too many concurrent versions"),
        WriteFault::RequestIdReused => (OperationAborted, "The invocation id was used for a different write"),
        WriteFault::ClockRefused => (ServiceUnavailable, "The clocks of the nodes differ too much"),
        WriteFault::DiskFull => (SlowDown, DISK_FULL_MESSAGE),
        WriteFault::Damaged => (
            InternalError,
            "A disk has failed, or its copy of this key is damaged, and no other could take its place",
        ),
        WriteFault::CommitDeadlinePassed => (RequestTimeout, "The write took too long. Please send it again"),
        WriteFault::Overloaded => (SlowDown, "Please reduce your request rate"),
        WriteFault::NoSuchUpload => return S3Error::no_such_upload(),
        WriteFault::Unmet(Unmet::OtherObject) => return S3Error::precondition_failed(),
        WriteFault::Unmet(Unmet::NoObject) => return NoSuchKey.because("The specified key does not exist."),
        WriteFault::Unmet(Unmet::Locked) => return S3Error::locked(),
        WriteFault::SettingsChanged => (
            ServiceUnavailable,
            "The bucket's versioning or object lock has just changed. Please try again",
        ),
        WriteFault::Contended if error.state == StateChange::Unchanged => {
            (ConditionalRequestConflict, CONTENDED_MESSAGE)
        }
        WriteFault::Contended => (ServiceUnavailable, CONTENDED_MESSAGE),
        WriteFault::NeedsUpgrade => (
            ServiceUnavailable,
            "A node runs an older release, which lacks what this request needs. Upgrade all nodes and gateways",
        ),
        WriteFault::BucketDeleting => (
            ServiceUnavailable,
            "A request to delete the bucket is in progress. Please try again",
        ),
        WriteFault::BucketDeleted => (NoSuchBucket, "The bucket has been deleted"),
    };
    match error.state {
        StateChange::Unchanged => code.because(format!("{why}; nothing was changed.")).unchanged(),
        StateChange::Unknown => code.because(format!("{why}; the write may still take effect.")),
    }
}

fn read_failed(fault: &ReadFault) -> S3Error {
    match fault {
        // Omit the replica counts if only one was needed, as for a chunk, whose read has no quorum.
        ReadFault::Unavailable { needed: 1, .. } => {
            ServiceUnavailable.because("The nodes that hold the data cannot be reached.")
        }
        ReadFault::TimedOut { needed: 1, .. } => {
            ServiceUnavailable.because("The data did not arrive in time. Please try again.")
        }
        ReadFault::Unavailable { needed, reached, .. } => ServiceUnavailable.because(format!(
            "Too few replicas of this key can be reached: {reached} of {needed} needed."
        )),
        ReadFault::TimedOut { needed, answered } => ServiceUnavailable.because(format!(
            "Too few replicas answered in time: {answered} of {needed} needed. Please try again."
        )),
        ReadFault::Damaged => InternalError.because("All replicas of this object that can be reached are damaged."),
        ReadFault::Lost => InternalError
            .because(
                "The data of this object are lost: no node has an intact copy. Save it from an old disk with \
                 `holdfast salvage DIR`, or restore it from a backup. `holdfast repair` lists all lost objects.",
            )
            .with_reason(ErrorReason::DataLost),
        ReadFault::NoSuchUpload => S3Error::no_such_upload(),
        ReadFault::Overloaded => SlowDown.because("Please reduce your request rate."),
    }
}

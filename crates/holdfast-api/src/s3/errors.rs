//! The S3 errors that only the front end can cause or decide: broken bodies, delete markers, and conflicts
//! of retries.

use holdfast_node::cluster::DeleteBucketFault;
use holdfast_objects::error::{CONTENDED_MESSAGE, OperationError};
use holdfast_s3::error::ErrorCode::{
    BucketNotEmpty, ConditionalRequestConflict, InvalidRequest, NoSuchKey, ServiceUnavailable,
};
use holdfast_s3::error::S3Error;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::acls::AclOperation;
use holdfast_s3::request::S3Head;

use crate::http::BodyError;

impl From<BodyError> for S3Error {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Stalled => OperationError::Stalled.into(),
            BodyError::Broken(_) | BodyError::Cut => Self::incomplete_body(),
        }
    }
}

pub(super) fn bucket_not_deleted(fault: DeleteBucketFault) -> S3Error {
    match fault {
        DeleteBucketFault::NotEmpty => BucketNotEmpty
            .because("The bucket you tried to delete is not empty: it holds objects, versions or delete markers."),
        DeleteBucketFault::Read(fault) => OperationError::Read(fault).into(),
        DeleteBucketFault::Write(error) => OperationError::Write(error).into(),
    }
}

/// How an operation uses the version that it reads. If that is a delete marker, AWS's error depends on this use.
#[derive(Clone, Copy)]
pub(super) enum MarkerUse {
    Read,
    /// The operation uses the version's tags or lock, or changes its ACL.
    Attribute,
    CopySource,
}

impl MarkerUse {
    pub(super) const fn of(operation: &S3Operation) -> Self {
        use S3Operation as Op;
        match operation {
            Op::GetObjectTags | Op::SetObjectTags(_) | Op::Lock(_) | Op::Acl(AclOperation::SetAcl(_)) => {
                Self::Attribute
            }
            Op::CopyObject(..) | Op::UploadPartCopy(..) => Self::CopySource,
            _ => Self::Read,
        }
    }

    /// Turns a read's error about a delete marker into the one that AWS gives for this operation. Other errors stay.
    pub(super) fn refusal(self, error: S3Error, request: &S3Head) -> S3Error {
        let Some(marker) = error.marker() else { return error };
        match (self, error.code) {
            (Self::Read | Self::CopySource, NoSuchKey) => error,
            (Self::Attribute, NoSuchKey) => S3Error::not_on_marker(marker).with("Method", &request.head.method),
            (Self::CopySource, _) => InvalidRequest
                .because("The source of a copy request may not specifically refer to a delete marker by version id."),
            _ => error.with("Method", &request.head.method),
        }
    }
}

/// Turns a 409 for contention into a 503, unless this is the first attempt at a conditional write.
/// A 409 tells the program that its call has failed, but an earlier attempt may yet take effect.
/// And a program that sets no condition expects no 409, while its SDK retries a 503.
pub(super) fn retry_conflict(error: S3Error, request: &S3Head, is_conditional: bool) -> S3Error {
    let is_later = |field: &str| {
        field
            .trim()
            .strip_prefix("attempt=")
            .is_some_and(|number| number != "1")
    };
    let is_retry = || {
        request
            .header("amz-sdk-request")
            .is_some_and(|fields| fields.split(';').any(is_later))
    };
    if error.code == ConditionalRequestConflict && (!is_conditional || is_retry()) {
        return ServiceUnavailable.because(format!("{CONTENDED_MESSAGE}."));
    }
    error
}

//! What a request asks for, as types, and the [`table`] that finds the parser of each request.
//! Bucket, key and version id stay in the [`crate::request::S3Head`].

pub mod access;
pub mod acls;
pub mod configurations;
pub mod documents;
mod form;
pub mod listings;
pub mod minio;
pub mod objects;
pub mod table;
pub mod versions;

use std::ops::Range;

use crate::configuration::ConfigurationKind;
use crate::encoding::headers::boolean;
use crate::error::ErrorCode;
use crate::form::FormSuccess;
use crate::model::checksum::UploadChecksum;
use crate::model::multipart::{UploadCompletion, UploadName};
use crate::model::tags::Tags;
use crate::model::write_conditions::WriteConditions;
use configurations::ConfigurationOperation;
use documents::DeleteList;
use listings::{BucketsQuery, ObjectsQuery, PartsQuery, UploadsQuery};
use objects::{AttributesQuery, CopyChanges, CopyFrom, ReadOptions};

/// Holdfast's own header for the mode of a bucket: `strict` or `available`.
pub(crate) const MODE_HEADER: &str = "x-holdfast-mode";

/// A parsed S3 operation with all its inputs but the body. The lists of pairs in its variants are the headers to store.
#[derive(Debug)]
pub enum S3Operation {
    ListBuckets(BucketsQuery),
    CreateBucket {
        region: Option<String>,
        is_strict: bool,
        has_lock: bool,
        /// The new bucket's tags, as the XML document to store.
        tags: Option<String>,
    },
    HeadBucket,
    DeleteBucket,
    GetBucketLocation,
    Configuration(&'static ConfigurationKind, ConfigurationOperation),
    /// The operations ListObjects, ListObjectsV2 and ListObjectVersions.
    ListObjects(ObjectsQuery),
    PutObject(Vec<(String, String)>, WriteConditions),
    PostObject(Vec<(String, String)>, FormSuccess),
    /// The operation GetObject or HeadObject.
    ReadObject(ReadOptions),
    GetObjectAttributes(AttributesQuery),
    CopyObject(CopyFrom, CopyChanges, WriteConditions),
    DeleteObject(WriteConditions),
    DeleteObjects(DeleteList),
    GetObjectTags,
    /// PutObjectTagging, or DeleteObjectTagging if the tags are `None`.
    SetObjectTags(Option<Tags>),
    CreateMultipartUpload(Vec<(String, String)>, Option<UploadChecksum>),
    UploadPart(UploadName, u16),
    UploadPartCopy(UploadName, u16, CopyFrom, Option<Range<u64>>),
    CompleteMultipartUpload(UploadName, UploadCompletion),
    /// AbortMultipartUpload, optionally on the condition that the upload began in the given Unix second.
    AbortMultipartUpload(UploadName, Option<u64>),
    ListParts(UploadName, PartsQuery),
    ListMultipartUploads(UploadsQuery),
    Access(access::AccessOperation),
    Acl(acls::AclOperation),
    Versioning(versions::VersioningOperation),
    Lock(versions::LockOperation),
    /// Reads or removes a setting that Holdfast does not have.
    Unset(Unset),
}

impl S3Operation {
    /// Whether the request carries a customer's key for the source of a copy.
    #[must_use]
    pub const fn has_source_key(&self) -> bool {
        matches!(self, Self::CopyObject(source, ..) | Self::UploadPartCopy(_, _, source, _) if source.encryption.is_some())
    }

    /// Whether the operation writes one object under a condition.
    #[must_use]
    pub const fn is_conditional_write(&self) -> bool {
        match self {
            Self::PutObject(_, conditions)
            | Self::CopyObject(_, _, conditions)
            | Self::DeleteObject(conditions)
            | Self::CompleteMultipartUpload(_, UploadCompletion { conditions, .. }) => !conditions.is_empty(),
            _ => false,
        }
    }
}

/// The answer for a bucket setting that Holdfast does not have. It is AWS's answer for a setting that was never made,
/// so clients that read a setting before they act can continue.
#[derive(Clone, Copy, Debug)]
pub enum Unset {
    /// Answers with a fixed XML document, given as its root element and its content.
    Empty(&'static str, &'static str),
    /// Answers with an error, given as its code and the name of what the bucket lacks.
    Missing(ErrorCode, &'static str),
    /// Answers with an empty 200, because a put has asked for what holds anyway.
    Unchanged,
}

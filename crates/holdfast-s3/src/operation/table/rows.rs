//! The rows of the table of S3 operations. The names come from AWS's model of S3, which botocore ships, and
//! `tests/clients/test_s3_model.py` checks a running server against that model.

use super::Target::{Bucket, Object, Service};
use super::{OperationRow, Parser, Target};
use crate::body::BodyKind;
use crate::configuration::cors::CORS;
use crate::configuration::encryption::ENCRYPTION;
use crate::configuration::lifecycle::LIFECYCLE;
use crate::configuration::logging::LOGGING;
use crate::configuration::notification::NOTIFICATION;
use crate::configuration::replication::REPLICATION;
use crate::configuration::tags::BUCKET_TAGS;
use crate::configuration::website::WEBSITE;
use crate::error::{ErrorCode, S3Result};
use crate::model::lock::BYPASS_HEADER;
use crate::operation::Unset::{Empty, Missing};
use crate::operation::access::{self, AccessOperation};
use crate::operation::versions::{self, LockOperation, VersioningOperation};
use crate::operation::{S3Operation, Unset, acls, configurations, documents, listings, objects};
use crate::request::S3Head;

/// The headers and values that every operation accepts, because they ask only for what Holdfast does anyway.
pub(super) const WITHOUT_EFFECT: &str = "x-amz-acl= x-amz-acl=private x-amz-acl=bucket-owner-full-control \
    x-amz-acl=bucket-owner-read x-amz-storage-class= x-amz-storage-class=STANDARD x-amz-tagging= \
    x-amz-storage-class=REDUCED_REDUNDANCY x-amz-request-payer x-amz-security-token";
/// Inputs of other operations that clients send by habit, each with the HTTP methods on which they are safe to ignore.
pub(super) const HABITS: [(&str, &str); 3] = [
    (
        "GET HEAD DELETE PUT POST",
        "x-amz-meta-* x-amz-website-redirect-location x-amz-metadata-directive x-amz-tagging-directive \
         x-amz-checksum-mode response-* encoding-type fetch-owner",
    ),
    (
        "GET HEAD DELETE",
        "x-amz-acl x-amz-storage-class x-amz-tagging x-amz-checksum-* x-amz-sdk-checksum-algorithm",
    ),
    ("GET HEAD", "id prefix delimiter max-keys"),
];
/// Headers that are refused as not implemented, unless an operation's row keeps them.
pub(super) const MISSING_FEATURES: &str = "x-amz-acl x-amz-grant-* x-amz-object-ownership x-amz-storage-class \
    x-amz-tagging x-amz-server-side-encryption* x-amz-copy-source-server-side-encryption* x-amz-object-lock-* \
    x-amz-bucket-* x-amz-bypass-governance-retention x-amz-mfa x-amz-write-offset-bytes \
    x-amz-expected-bucket-owner x-amz-source-expected-bucket-owner";
/// The header that names the bucket's expected owner. Every operation on an existing bucket honours it.
pub const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";
/// The `x-amz-` headers that S3 defines for some operation, apart from those in `WITHOUT_EFFECT` and
/// `MISSING_FEATURES`.
pub(super) const HEADERS: &str = "x-amz-checksum-* x-amz-client-token x-amz-confirm-remove-self-bucket-access \
    x-amz-copy-source* x-amz-create-session-mode x-amz-fwd-* x-amz-max-parts x-amz-meta-* x-amz-metadata-directive \
    x-amz-mp-object-size x-amz-object-* x-amz-optional-object-attributes x-amz-part-number-marker \
    x-amz-rename-source* x-amz-request-route x-amz-request-token x-amz-sdk-checksum-algorithm \
    x-amz-skip-destination-validation x-amz-tagging-directive x-amz-transition-default-minimum-object-size \
    x-amz-website-redirect-location x-amz-if-match-*";

const METADATA: &str = "cache-control content-disposition content-encoding content-language content-type expires \
    x-amz-meta-* x-amz-website-redirect-location";
pub(super) const CHECKSUMS: &str =
    "content-md5 x-amz-checksum-crc* x-amz-checksum-sha* x-amz-checksum-md5 x-amz-checksum-xxhash*";
const ACL: &str = "x-amz-acl x-amz-grant-read x-amz-grant-write x-amz-grant-read-acp x-amz-grant-write-acp \
    x-amz-grant-full-control";
const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-*";
const NEW_OBJECT: &str = "x-amz-tagging x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id \
    x-amz-server-side-encryption-context x-amz-server-side-encryption-customer-* \
    x-amz-object-lock-mode x-amz-object-lock-retain-until-date x-amz-object-lock-legal-hold";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
const NO_CONFIGURATION: Unset = Missing(ErrorCode::NoSuchConfiguration, "configuration with this id");
const GRANTS: &str = "ID URI EmailAddress Permission";
pub(super) const ALGORITHM: &str = "x-amz-sdk-checksum-algorithm x-amz-checksum-algorithm";
const CONDITIONS: &str = "if-match if-none-match if-modified-since if-unmodified-since";
const ETAG_CONDITIONS: &str = "if-match if-none-match";
/// The headers that puts and copies refuse. A put with `Content-Range` would replace the whole object by that range
/// (RFC 9110 §14.5).
const NOT_ON_WRITES: &str = "if-modified-since if-unmodified-since content-range";
const SOURCE: &str = "x-amz-copy-source-if-* x-amz-source-expected-bucket-owner \
    x-amz-copy-source-server-side-encryption-customer-*";
const READ: &[&str] = &[
    CUSTOMER_KEY,
    CONDITIONS,
    "range if-range partNumber versionId response-* x-amz-checksum-mode",
];
const PAGE: &str = "prefix delimiter encoding-type";
/// The headers of a new object that some clients repeat with each step of its upload. The later steps ignore them.
const REPEATED: &str = "x-amz-acl x-amz-storage-class x-amz-tagging x-amz-server-side-encryption-bucket-key-enabled";
/// The encryption headers that a later step of an upload may repeat. They must agree with those that began the upload.
const UPLOAD_ENCRYPTION: &str = "x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id \
    x-amz-server-side-encryption-context x-amz-server-side-encryption-customer-*";
/// The listing header that asks for restore statuses. It has no effect, because no object is ever archived.
const RESTORE_STATUS: &str = "x-amz-optional-object-attributes=RestoreStatus";
const NO_ENTRIES: &str = "<IsTruncated>false</IsTruncated>";

pub const PUT_OBJECT: OperationRow = row("PutObject", ("PUT", Object, ""), objects::put)
    .with_body(BodyKind::Data)
    .keeps(&[
        METADATA,
        "content-length",
        CHECKSUMS,
        ALGORITHM,
        ETAG_CONDITIONS,
        ACL,
        NEW_OBJECT,
    ])
    .ignores(&[BUCKET_KEY, "x-amz-checksum-type=FULL_OBJECT"])
    .refuses(NOT_ON_WRITES);

/// All S3 operations, in the order in which they are matched. Of the rows for one method and target, the one without
/// selectors comes last.
#[rustfmt::skip]
pub(crate) const ROWS: &[OperationRow] = &[
    row("CreateMultipartUpload", ("POST", Object, "uploads"), objects::create_upload)
        .keeps(&[METADATA, "x-amz-checksum-algorithm x-amz-checksum-type", ACL, NEW_OBJECT])
        .ignores(&["x-amz-sdk-checksum-algorithm", BUCKET_KEY])
        .refuses(CONDITIONS),
    row("UploadPartCopy", ("PUT", Object, "uploadId x-amz-copy-source"), objects::copy_part)
        .keeps(&["partNumber x-amz-copy-source-range", SOURCE, UPLOAD_ENCRYPTION])
        .ignores(&[REPEATED]).refuses(CONDITIONS),
    row("UploadPart", ("PUT", Object, "uploadId"), objects::upload_part).with_body(BodyKind::Data)
        .keeps(&["partNumber content-length", CHECKSUMS, ALGORITHM, UPLOAD_ENCRYPTION])
        .ignores(&[REPEATED, "x-amz-checksum-type"]).refuses(CONDITIONS),
    document("CompleteMultipartUpload", ("POST", Object, "uploadId"), documents::complete_upload)
        .with_body(BodyKind::PartList)
        .keeps(&[CHECKSUMS, "x-amz-mp-object-size Part PartNumber ETag Checksum*", ETAG_CONDITIONS, UPLOAD_ENCRYPTION])
        .ignores(&[REPEATED, ALGORITHM, "x-amz-checksum-type"]).refuses("if-modified-since if-unmodified-since"),
    row("AbortMultipartUpload", ("DELETE", Object, "uploadId"), objects::abort_upload)
        .keeps(&["x-amz-if-match-initiated-time"]).refuses(CONDITIONS),
    row("ListParts", ("GET", Object, "uploadId"), listings::parts)
        .keeps(&["max-parts part-number-marker", CUSTOMER_KEY]),
    row("ListMultipartUploads", ("GET", Bucket, "uploads"), listings::uploads)
        .keeps(&[PAGE, "max-uploads key-marker upload-id-marker"]),

    row("GetObjectAcl", ("GET", Object, "acl"), acls::get).keeps(&["versionId"]),
    document("PutObjectAcl", ("PUT", Object, "acl"), acls::put)
        .keeps(&["versionId", CHECKSUMS, ALGORITHM, ACL, GRANTS]).ignores(&["DisplayName"]).refuses(CONDITIONS),
    row("GetObjectTagging", ("GET", Object, "tagging"), |_| Ok(S3Operation::GetObjectTags)).keeps(&["versionId"]),
    document("PutObjectTagging", ("PUT", Object, "tagging"), documents::put_object_tags)
        .keeps(&["versionId", CHECKSUMS, ALGORITHM, "Key Value"]).refuses(CONDITIONS),
    row("DeleteObjectTagging", ("DELETE", Object, "tagging"), |_| Ok(S3Operation::SetObjectTags(None)))
        .keeps(&["versionId"]).refuses(CONDITIONS),
    row("GetObjectRetention", ("GET", Object, "retention"), |_| Ok(S3Operation::Lock(LockOperation::GetRetention)))
        .keeps(&["versionId"]),
    row("GetObjectLegalHold", ("GET", Object, "legal-hold"), |_| Ok(S3Operation::Lock(LockOperation::GetLegalHold)))
        .keeps(&["versionId"]),
    document("PutObjectRetention", ("PUT", Object, "retention"), versions::put_retention)
        .keeps(&["versionId", CHECKSUMS, ALGORITHM, BYPASS_HEADER, "Mode RetainUntilDate"])
        .refuses("if-* EventHold EventHoldDuration"),
    document("PutObjectLegalHold", ("PUT", Object, "legal-hold"), versions::put_legal_hold)
        .keeps(&["versionId", CHECKSUMS, ALGORITHM, "Status"]).refuses(CONDITIONS),
    row("GetObjectAttributes", ("GET", Object, "attributes"), objects::attributes)
        .keeps(&["versionId x-amz-object-attributes x-amz-max-parts x-amz-part-number-marker",
            CONDITIONS, CUSTOMER_KEY]),
    row("GetObject", ("GET", Object, ""), objects::read).keeps(READ),
    row("HeadObject", ("HEAD", Object, ""), objects::read).keeps(READ),
    row("CopyObject", ("PUT", Object, "x-amz-copy-source"), objects::copy)
        .keeps(&[METADATA, SOURCE, "x-amz-metadata-directive x-amz-checksum-algorithm", ETAG_CONDITIONS, ACL,
            NEW_OBJECT, "x-amz-tagging-directive"])
        .ignores(&[BUCKET_KEY,
            "x-amz-object-annotation-directive=COPY x-amz-object-annotation-directive=EXCLUDE"])
        .refuses(NOT_ON_WRITES),
    PUT_OBJECT,
    row("DeleteObject", ("DELETE", Object, ""), objects::delete)
        .keeps(&["versionId if-match x-amz-if-match-size x-amz-if-match-last-modified-time", BYPASS_HEADER])
        .refuses("if-none-match if-modified-since if-unmodified-since"),
    document("DeleteObjects", ("POST", Bucket, "delete"), documents::delete_objects)
        .keeps(&[CHECKSUMS, ALGORITHM, "Object Key VersionId ETag LastModifiedTime Size Quiet", BYPASS_HEADER])
        .refuses("if-*"),
    // The row of PostObject keeps no inputs, because the fields of a form are checked against the row of PutObject.
    row("PostObject", ("POST", Bucket, ""), objects::put).with_body(BodyKind::Form).refuses(CONDITIONS),

    document("PutBucketCors", ("PUT", Bucket, "cors"), |_, document| CORS.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "ID AllowedOrigin AllowedMethod AllowedHeader ExposeHeader MaxAgeSeconds"]),
    document("PutBucketWebsite", ("PUT", Bucket, "website"), |_, document| WEBSITE.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "Suffix Key HostName Protocol KeyPrefixEquals HttpErrorCodeReturnedEquals",
            "ReplaceKeyPrefixWith ReplaceKeyWith HttpRedirectCode"]),
    row("GetBucketCors", ("GET", Bucket, "cors"), |_| CORS.get()),
    row("DeleteBucketCors", ("DELETE", Bucket, "cors"), |_| CORS.delete()),
    row("GetBucketWebsite", ("GET", Bucket, "website"), |_| WEBSITE.get()),
    row("DeleteBucketWebsite", ("DELETE", Bucket, "website"), |_| WEBSITE.delete()),

    document("PutBucketTagging", ("PUT", Bucket, "tagging"), |_, document| BUCKET_TAGS.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "Key Value"]),
    row("GetBucketTagging", ("GET", Bucket, "tagging"), |_| BUCKET_TAGS.get()),
    row("DeleteBucketTagging", ("DELETE", Bucket, "tagging"), |_| BUCKET_TAGS.delete()),
    document("PutBucketLifecycleConfiguration", ("PUT", Bucket, "lifecycle"), |_, document| LIFECYCLE.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "ID Status Prefix Key Value ObjectSizeGreaterThan ObjectSizeLessThan Days Date",
            "DaysAfterInitiation ExpiredObjectDeleteMarker NoncurrentDays NewerNoncurrentVersions"])
        .ignores(&["x-amz-transition-default-minimum-object-size=all_storage_classes_128K"])
        .refuses("Transition NoncurrentVersionTransition x-amz-transition-default-minimum-object-size"),
    row("GetBucketLifecycleConfiguration", ("GET", Bucket, "lifecycle"), |_| LIFECYCLE.get()),
    row("DeleteBucketLifecycle", ("DELETE", Bucket, "lifecycle"), |_| LIFECYCLE.delete()),
    document("PutBucketEncryption", ("PUT", Bucket, "encryption"), |_, document| ENCRYPTION.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "SSEAlgorithm KMSMasterKeyID BucketKeyEnabled EncryptionType"]),
    row("GetBucketEncryption", ("GET", Bucket, "encryption"), |_| ENCRYPTION.get()),
    row("DeleteBucketEncryption", ("DELETE", Bucket, "encryption"), |_| ENCRYPTION.delete()),
    document("PutBucketNotificationConfiguration", ("PUT", Bucket, "notification"),
        configurations::put_notification)
        .keeps(&[CHECKSUMS, ALGORITHM, "x-amz-skip-destination-validation=true",
            "Id Queue Topic CloudFunction Event Name Value"])
        .ignores(&["x-amz-skip-destination-validation=false"])
        .refuses("EventBridgeConfiguration"),
    row("GetBucketNotificationConfiguration", ("GET", Bucket, "notification"), |_| NOTIFICATION.get()),
    document("PutBucketReplication", ("PUT", Bucket, "replication"), |_, document| REPLICATION.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "Role ID Priority Prefix Status Bucket StorageClass=STANDARD"])
        .refuses("Tag Not Or Account StorageClass AccessControlTranslation SseKmsEncryptedObjects \
            EncryptionConfiguration ReplicationTime Metrics"),
    row("GetBucketReplication", ("GET", Bucket, "replication"), |_| REPLICATION.get()),
    row("DeleteBucketReplication", ("DELETE", Bucket, "replication"), |_| REPLICATION.delete()),
    document("PutBucketLogging", ("PUT", Bucket, "logging"), |_, document| LOGGING.put(document))
        .keeps(&[CHECKSUMS, ALGORITHM, "TargetBucket TargetPrefix SimplePrefix PartitionDateSource"])
        .refuses("TargetGrants"),
    row("GetBucketLogging", ("GET", Bucket, "logging"), |_| LOGGING.get()),
    document("PutBucketRequestPayment", ("PUT", Bucket, "requestPayment"), documents::put_request_payment)
        .keeps(&[CHECKSUMS, ALGORITHM]).ignores(&["Payer=BucketOwner"]).refuses("Payer"),

    document("PutBucketPolicy", ("PUT", Bucket, "policy"), access::put_policy)
        .keeps(&[CHECKSUMS, ALGORITHM, "Policy"])
        .ignores(&["x-amz-confirm-remove-self-bucket-access=false"])
        .refuses("x-amz-confirm-remove-self-bucket-access"),
    row("GetBucketPolicy", ("GET", Bucket, "policy"), |_| access::of(AccessOperation::GetPolicy)),
    row("GetBucketPolicyStatus", ("GET", Bucket, "policyStatus"), |_| access::of(AccessOperation::GetPolicyStatus)),
    row("DeleteBucketPolicy", ("DELETE", Bucket, "policy"), |_| access::of(AccessOperation::SetPolicy(None))),
    document("PutPublicAccessBlock", ("PUT", Bucket, "publicAccessBlock"), access::put_block)
        .keeps(&[CHECKSUMS, ALGORITHM, "BlockPublicAcls IgnorePublicAcls BlockPublicPolicy RestrictPublicBuckets"]),
    row("GetPublicAccessBlock", ("GET", Bucket, "publicAccessBlock"), |_| access::of(AccessOperation::GetBlock)),
    row("DeletePublicAccessBlock", ("DELETE", Bucket, "publicAccessBlock"),
        |_| access::of(AccessOperation::SetBlock(None))),

    document("PutBucketAcl", ("PUT", Bucket, "acl"), acls::put)
        .keeps(&[CHECKSUMS, ALGORITHM, ACL, GRANTS]).ignores(&["DisplayName"]),
    document("PutBucketOwnershipControls", ("PUT", Bucket, "ownershipControls"), acls::put_ownership)
        .keeps(&[CHECKSUMS, ALGORITHM, "ObjectOwnership"]),
    row("GetBucketAcl", ("GET", Bucket, "acl"), acls::get),
    row("GetBucketOwnershipControls", ("GET", Bucket, "ownershipControls"), acls::get_ownership),
    row("DeleteBucketOwnershipControls", ("DELETE", Bucket, "ownershipControls"), acls::delete_ownership),

    document("PutBucketVersioning", ("PUT", Bucket, "versioning"), versions::put_versioning)
        .keeps(&[CHECKSUMS, ALGORITHM, "Status"]).ignores(&["MfaDelete=Disabled"]).refuses("MfaDelete"),
    document("PutObjectLockConfiguration", ("PUT", Bucket, "object-lock"), versions::put_lock_configuration)
        .keeps(&[CHECKSUMS, ALGORITHM, "ObjectLockEnabled Mode Days Years"]).refuses("DefaultEventHold"),
    row("GetBucketVersioning", ("GET", Bucket, "versioning"),
        |_| Ok(S3Operation::Versioning(VersioningOperation::GetVersioning))),
    row("GetObjectLockConfiguration", ("GET", Bucket, "object-lock"),
        |_| Ok(S3Operation::Versioning(VersioningOperation::GetLockConfiguration))),

    get("GetBucketAccelerateConfiguration", "accelerate", Empty("AccelerateConfiguration", "")),
    get("GetBucketRequestPayment", "requestPayment",
        Empty("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")),
    get("GetBucketAnalyticsConfiguration", "analytics id", NO_CONFIGURATION),
    get("GetBucketIntelligentTieringConfiguration", "intelligent-tiering id", NO_CONFIGURATION),
    get("GetBucketInventoryConfiguration", "inventory id", NO_CONFIGURATION),
    get("GetBucketMetricsConfiguration", "metrics id", NO_CONFIGURATION),
    list("ListBucketAnalyticsConfigurations", "analytics", "ListBucketAnalyticsConfigurationResult"),
    list("ListBucketIntelligentTieringConfigurations", "intelligent-tiering",
        "ListBucketIntelligentTieringConfigurationsOutput"),
    list("ListBucketInventoryConfigurations", "inventory", "ListInventoryConfigurationsResult"),
    list("ListBucketMetricsConfigurations", "metrics", "ListMetricsConfigurationsResult"),

    row("GetBucketLocation", ("GET", Bucket, "location"), |_| Ok(S3Operation::GetBucketLocation)),
    row("ListObjectVersions", ("GET", Bucket, "versions"), listings::versions)
        .keeps(&[PAGE, "max-keys key-marker version-id-marker"]).ignores(&[RESTORE_STATUS]),
    row("ListObjectsV2", ("GET", Bucket, "list-type=2"), listings::objects_v2)
        .keeps(&[PAGE, "max-keys continuation-token start-after fetch-owner"]).ignores(&[RESTORE_STATUS]),
    row("ListObjects", ("GET", Bucket, ""), listings::objects)
        .keeps(&[PAGE, "max-keys marker"]).ignores(&["list-type=1", RESTORE_STATUS]),
    document("CreateBucket", ("PUT", Bucket, ""), documents::create_bucket)
        .keeps(&["Key Value x-holdfast-mode x-amz-object-ownership", ACL, CHECKSUMS, ALGORITHM,
            "x-amz-bucket-object-lock-enabled"])
        .ignores(&["x-amz-bucket-namespace=global LocationConstraint"])
        .refuses("Location Bucket x-amz-expected-bucket-owner"),
    row("HeadBucket", ("HEAD", Bucket, ""), |_| Ok(S3Operation::HeadBucket)),
    row("DeleteBucket", ("DELETE", Bucket, ""), |_| Ok(S3Operation::DeleteBucket)),
    row("ListBuckets", ("GET", Service, ""), listings::buckets)
        .keeps(&["prefix max-buckets continuation-token bucket-region"])
        .refuses("max-directory-buckets x-amz-expected-bucket-owner"),
];

/// The HTTP method, the target and the selectors by which a request is routed to an operation.
type Route = (&'static str, Target, &'static str);

const fn new(name: &'static str, (method, target, selectors): Route, parser: Parser) -> OperationRow {
    OperationRow {
        name,
        body: BodyKind::Nothing,
        method,
        target,
        selectors,
        kept: &[],
        without_effect: &[],
        refused: "",
        parser,
    }
}

const fn row(name: &'static str, route: Route, parse: fn(&S3Head) -> S3Result<S3Operation>) -> OperationRow {
    new(name, route, Parser::Head(parse))
}

const fn document(
    name: &'static str,
    route: Route,
    parse: fn(&S3Head, &[u8]) -> S3Result<S3Operation>,
) -> OperationRow {
    new(name, route, Parser::Document(parse)).with_body(BodyKind::Document)
}

const fn get(name: &'static str, selector: &'static str, answer: Unset) -> OperationRow {
    new(name, ("GET", Bucket, selector), Parser::Unset(answer))
}

const fn list(name: &'static str, selector: &'static str, root: &'static str) -> OperationRow {
    get(name, selector, Empty(root, NO_ENTRIES)).ignores(&["continuation-token"])
}

impl OperationRow {
    const fn with_body(self, body: BodyKind) -> Self {
        Self { body, ..self }
    }

    const fn keeps(self, kept: &'static [&'static str]) -> Self {
        Self { kept, ..self }
    }

    const fn ignores(self, without_effect: &'static [&'static str]) -> Self {
        Self { without_effect, ..self }
    }

    const fn refuses(self, refused: &'static str) -> Self {
        Self { refused, ..self }
    }
}

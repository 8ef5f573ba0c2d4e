//! The names of actions, from AWS's "Required permissions for Amazon S3 API operations".

/// All actions on buckets and objects in AWS's Service Authorization Reference. Also those of features
/// that Holdfast lacks, so that a policy written for AWS can be used as it is.
const ACTIONS: &str = "\
    AbortMultipartUpload AllowVendedLogDeliveryForResource BypassGovernanceRetention CreateBucket \
    CreateBucketMetadataTableConfiguration DeleteBucket DeleteBucketMetadataTableConfiguration DeleteBucketPolicy \
    DeleteBucketWebsite DeleteObject DeleteObjectAnnotation DeleteObjectTagging DeleteObjectVersion \
    DeleteObjectVersionAnnotation DeleteObjectVersionTagging GetAccelerateConfiguration GetAccountPublicAccessBlock \
    GetAnalyticsConfiguration GetBucketAbac GetBucketAcl GetBucketCORS GetBucketLocation GetBucketLogging \
    GetBucketMetadataTableConfiguration GetBucketNotification GetBucketObjectLockConfiguration \
    GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketPublicAccessBlock \
    GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration \
    GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration GetMetricsConfiguration \
    GetObject GetObjectAcl GetObjectAnnotation GetObjectAttributes GetObjectLegalHold GetObjectRetention \
    GetObjectTagging GetObjectTorrent GetObjectVersion GetObjectVersionAcl GetObjectVersionAnnotation \
    GetObjectVersionAnnotationForReplication GetObjectVersionAttributes GetObjectVersionForReplication \
    GetObjectVersionTagging GetObjectVersionTorrent GetReplicationConfiguration InitiateReplication ListAccessPoints \
    ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions ListMultipartUploadParts \
    ListObjectAnnotations ListObjectVersionAnnotations ListTagsForResource ObjectOwnerOverrideToBucketOwner \
    PauseReplication PutAccelerateConfiguration PutAccountPublicAccessBlock PutAnalyticsConfiguration PutBucketAbac \
    PutBucketAcl PutBucketCORS PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration \
    PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock PutBucketRequestPayment PutBucketTagging \
    PutBucketVersioning PutBucketWebsite PutEncryptionConfiguration PutIntelligentTieringConfiguration \
    PutInventoryConfiguration PutLifecycleConfiguration PutMetricsConfiguration PutObject PutObjectAcl \
    PutObjectAnnotation PutObjectLegalHold PutObjectRetention PutObjectTagging PutObjectVersionAcl \
    PutObjectVersionAnnotation PutObjectVersionTagging PutReplicationConfiguration ReplicateDelete ReplicateObject \
    ReplicateObjectAnnotation ReplicateTags RestoreObject TagResource UntagResource \
    UpdateBucketMetadataAnnotationTableConfiguration UpdateBucketMetadataInventoryTableConfiguration \
    UpdateBucketMetadataJournalTableConfiguration UpdateObjectEncryption";

pub(crate) fn all() -> impl Iterator<Item = &'static str> {
    ACTIONS.split_ascii_whitespace()
}

/// The action that an operation of the table needs. A copy also needs `GetObject` of its source.
pub fn action_of(operation: &'static str) -> &'static str {
    match operation {
        "HeadObject" | "GetObjectAttributes" => "GetObject",
        "CopyObject"
        | "PostObject"
        | "CreateMultipartUpload"
        | "UploadPart"
        | "UploadPartCopy"
        | "CompleteMultipartUpload" => "PutObject",
        "DeleteObjects" => "DeleteObject",
        // Without versions the two listings show the same, so a `Deny` of one must cover the other.
        "HeadBucket" | "ListObjects" | "ListObjectsV2" | "ListObjectVersions" => "ListBucket",
        "ListBuckets" => "ListAllMyBuckets",
        "ListMultipartUploads" => "ListBucketMultipartUploads",
        "ListParts" => "ListMultipartUploadParts",
        "GetBucketAccelerateConfiguration" => "GetAccelerateConfiguration",
        "GetBucketCors" => "GetBucketCORS",
        "GetBucketEncryption" => "GetEncryptionConfiguration",
        "GetBucketLifecycleConfiguration" => "GetLifecycleConfiguration",
        "GetBucketNotificationConfiguration" => "GetBucketNotification",
        "GetBucketReplication" => "GetReplicationConfiguration",
        "GetObjectLockConfiguration" => "GetBucketObjectLockConfiguration",
        "GetPublicAccessBlock" => "GetBucketPublicAccessBlock",
        "PutPublicAccessBlock" | "DeletePublicAccessBlock" => "PutBucketPublicAccessBlock",
        "PutBucketCors" | "DeleteBucketCors" => "PutBucketCORS",
        "PutBucketEncryption" | "DeleteBucketEncryption" => "PutEncryptionConfiguration",
        "PutBucketNotificationConfiguration" => "PutBucketNotification",
        "PutBucketLifecycleConfiguration" | "DeleteBucketLifecycle" => "PutLifecycleConfiguration",
        "DeleteBucketOwnershipControls" => "PutBucketOwnershipControls",
        "DeleteBucketReplication" => "PutReplicationConfiguration",
        "DeleteBucketTagging" => "PutBucketTagging",
        "GetBucketAnalyticsConfiguration" | "ListBucketAnalyticsConfigurations" => "GetAnalyticsConfiguration",
        "GetBucketIntelligentTieringConfiguration" | "ListBucketIntelligentTieringConfigurations" => {
            "GetIntelligentTieringConfiguration"
        }
        "GetBucketInventoryConfiguration" | "ListBucketInventoryConfigurations" => "GetInventoryConfiguration",
        "GetBucketMetricsConfiguration" | "ListBucketMetricsConfigurations" => "GetMetricsConfiguration",
        same => same,
    }
}

/// Whether the resource of an action is an object, and not a bucket.
pub(super) fn is_on_object(action: &str) -> bool {
    action.contains("Object") && !action.contains("Bucket")
        || matches!(
            action,
            "AbortMultipartUpload"
                | "BypassGovernanceRetention"
                | "InitiateReplication"
                | "ListMultipartUploadParts"
                | "ObjectOwnerOverrideToBucketOwner"
                | "ReplicateDelete"
                | "ReplicateTags"
        )
}

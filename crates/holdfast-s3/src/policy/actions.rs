//! The names of actions, from AWS's "Required permissions for Amazon S3 API operations".

/// All actions on buckets and objects in AWS's Service Authorization Reference. They include those of features that
/// Holdfast lacks, so that a policy written for AWS can be used unchanged.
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

/// The actions in AWS's Service Authorization Reference that concern access points, jobs and the like. No request to
/// Holdfast needs one.
pub(super) const CONTROL_ACTIONS: &str = "\
    AssociateAccessGrantsIdentityCenter CreateAccessGrant CreateAccessGrantsInstance CreateAccessGrantsLocation \
    CreateAccessPoint CreateAccessPointForObjectLambda CreateJob CreateMultiRegionAccessPoint CreateStorageLensGroup \
    DeleteAccessGrant DeleteAccessGrantsInstance DeleteAccessGrantsInstanceResourcePolicy DeleteAccessGrantsLocation \
    DeleteAccessPoint DeleteAccessPointForObjectLambda DeleteAccessPointPolicy \
    DeleteAccessPointPolicyForObjectLambda DeleteJobTagging DeleteMultiRegionAccessPoint \
    DeleteStorageLensConfiguration DeleteStorageLensConfigurationTagging DeleteStorageLensGroup DescribeJob \
    DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter GetAccessGrant \
    GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix GetAccessGrantsInstanceResourcePolicy \
    GetAccessGrantsLocation GetAccessPoint GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda \
    GetAccessPointPolicy GetAccessPointPolicyForObjectLambda GetAccessPointPolicyStatus \
    GetAccessPointPolicyStatusForObjectLambda GetDataAccess GetJobTagging GetMultiRegionAccessPoint \
    GetMultiRegionAccessPointPolicy GetMultiRegionAccessPointPolicyStatus GetMultiRegionAccessPointRoutes \
    GetStorageLensConfiguration GetStorageLensConfigurationTagging GetStorageLensDashboard GetStorageLensGroup \
    ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations ListAccessPointsForObjectLambda \
    ListCallerAccessGrants ListJobs ListMultiRegionAccessPoints ListStorageLensConfigurations ListStorageLensGroups \
    PutAccessGrantsInstanceResourcePolicy PutAccessPointConfigurationForObjectLambda PutAccessPointPolicy \
    PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock PutJobTagging \
    PutMultiRegionAccessPointPolicy PutStorageLensConfiguration PutStorageLensConfigurationTagging \
    SubmitMultiRegionAccessPointRoutes UpdateAccessGrantsLocation UpdateJobPriority UpdateJobStatus \
    UpdateStorageLensGroup";

/// The S3 operations whose policy action has another name, each with that action.
const ACTIONS_OF_OTHER_NAME: &[(&str, &str)] = &[
    ("HeadObject", "GetObject"),
    ("GetObjectAttributes", "GetObject"),
    ("CopyObject", "PutObject"),
    ("PostObject", "PutObject"),
    ("CreateMultipartUpload", "PutObject"),
    ("UploadPart", "PutObject"),
    ("UploadPartCopy", "PutObject"),
    ("CompleteMultipartUpload", "PutObject"),
    ("DeleteObjects", "DeleteObject"),
    ("HeadBucket", "ListBucket"),
    ("ListObjects", "ListBucket"),
    ("ListObjectsV2", "ListBucket"),
    ("ListObjectVersions", "ListBucketVersions"),
    ("ListBuckets", "ListAllMyBuckets"),
    ("ListMultipartUploads", "ListBucketMultipartUploads"),
    ("ListParts", "ListMultipartUploadParts"),
    ("GetBucketAccelerateConfiguration", "GetAccelerateConfiguration"),
    ("GetBucketCors", "GetBucketCORS"),
    ("GetBucketEncryption", "GetEncryptionConfiguration"),
    ("GetBucketLifecycleConfiguration", "GetLifecycleConfiguration"),
    ("GetBucketNotificationConfiguration", "GetBucketNotification"),
    ("GetBucketReplication", "GetReplicationConfiguration"),
    ("GetObjectLockConfiguration", "GetBucketObjectLockConfiguration"),
    ("PutObjectLockConfiguration", "PutBucketObjectLockConfiguration"),
    ("GetPublicAccessBlock", "GetBucketPublicAccessBlock"),
    ("PutPublicAccessBlock", "PutBucketPublicAccessBlock"),
    ("DeletePublicAccessBlock", "PutBucketPublicAccessBlock"),
    ("PutBucketCors", "PutBucketCORS"),
    ("DeleteBucketCors", "PutBucketCORS"),
    ("PutBucketEncryption", "PutEncryptionConfiguration"),
    ("DeleteBucketEncryption", "PutEncryptionConfiguration"),
    ("PutBucketNotificationConfiguration", "PutBucketNotification"),
    ("PutBucketLifecycleConfiguration", "PutLifecycleConfiguration"),
    ("DeleteBucketLifecycle", "PutLifecycleConfiguration"),
    ("DeleteBucketOwnershipControls", "PutBucketOwnershipControls"),
    ("PutBucketReplication", "PutReplicationConfiguration"),
    ("DeleteBucketReplication", "PutReplicationConfiguration"),
    ("DeleteBucketTagging", "PutBucketTagging"),
    ("GetBucketAnalyticsConfiguration", "GetAnalyticsConfiguration"),
    ("ListBucketAnalyticsConfigurations", "GetAnalyticsConfiguration"),
    (
        "GetBucketIntelligentTieringConfiguration",
        "GetIntelligentTieringConfiguration",
    ),
    (
        "ListBucketIntelligentTieringConfigurations",
        "GetIntelligentTieringConfiguration",
    ),
    ("GetBucketInventoryConfiguration", "GetInventoryConfiguration"),
    ("ListBucketInventoryConfigurations", "GetInventoryConfiguration"),
    ("GetBucketMetricsConfiguration", "GetMetricsConfiguration"),
    ("ListBucketMetricsConfigurations", "GetMetricsConfiguration"),
];

/// The actions that have a counterpart for requests about versions, each with that counterpart.
const VERSION_ACTIONS: [(&str, &str); 8] = [
    ("GetObject", "GetObjectVersion"),
    ("DeleteObject", "DeleteObjectVersion"),
    ("GetObjectAcl", "GetObjectVersionAcl"),
    ("PutObjectAcl", "PutObjectVersionAcl"),
    ("GetObjectTagging", "GetObjectVersionTagging"),
    ("PutObjectTagging", "PutObjectVersionTagging"),
    ("DeleteObjectTagging", "DeleteObjectVersionTagging"),
    ("ListBucket", "ListBucketVersions"),
];

/// The action that a policy must allow for a request. In a bucket that never had versioning, the id `null` and the
/// listing of versions reveal nothing beyond the plain requests, so the plain actions suffice.
pub fn judged_action(action: &'static str, names_version: bool, bucket_has_versions: bool) -> &'static str {
    if !bucket_has_versions {
        return plain_action(action);
    }
    let found = VERSION_ACTIONS
        .iter()
        .find(|(plain, _)| names_version && *plain == action);
    found.map_or(action, |(_, of_version)| of_version)
}

/// Maps an action on versions to its plain counterpart, such as `GetObjectVersion` to `GetObject`. Other actions stay
/// unchanged.
pub fn plain_action(action: &str) -> &str {
    let found = VERSION_ACTIONS.iter().find(|(_, of_version)| *of_version == action);
    found.map_or(action, |(plain, _)| plain)
}

/// The names of all actions on buckets and objects, without `s3:`.
pub fn all() -> impl Iterator<Item = &'static str> {
    ACTIONS.split_ascii_whitespace()
}

/// The policy action that an S3 operation needs. A copy also needs `GetObject` on its source.
pub fn action_of(operation: &'static str) -> &'static str {
    let found = ACTIONS_OF_OTHER_NAME.iter().find(|(name, _)| *name == operation);
    found.map_or(operation, |(_, action)| action)
}

/// Finds the policy action for a name that a person typed: an action or an operation, in any letter case, with or
/// without `s3:`.
pub fn action_named(text: &str) -> Option<&'static str> {
    let text = text.to_ascii_lowercase();
    let name = text.strip_prefix("s3:").unwrap_or(&text);
    // Tries operation names before action names, because `GetObjectAttributes` is also an action, but one by which no
    // request is judged.
    meant_by(&format!("s3:{name}")).or_else(|| all().find(|action| action.eq_ignore_ascii_case(name)))
}

/// Whether the resource of an action is an object, and not a bucket.
pub fn is_on_object(action: &str) -> bool {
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

/// The action that a policy means if it names an operation instead, such as `s3:HeadObject`.
pub(super) fn meant_by(text: &str) -> Option<&'static str> {
    let mut pairs = ACTIONS_OF_OTHER_NAME.iter();
    let found = pairs.find(|(name, _)| text.eq_ignore_ascii_case(&format!("s3:{name}")));
    found.map(|(_, action)| *action)
}

/// Finds among `actions` one that no request is judged by, such as `GetObjectAttributes`, if the list lacks the action
/// that decides in its place.
pub(super) fn unasked_variant<'a>(actions: &[&'a str]) -> Option<&'a str> {
    let lacks_base = |action: &&str| {
        let base = match *action {
            "GetObjectAttributes" => "GetObject",
            "GetObjectVersionAttributes" => "GetObjectVersion",
            _ => return false,
        };
        !actions.contains(&base) && !actions.contains(&plain_action(base))
    };
    actions.iter().copied().find(lacks_base)
}

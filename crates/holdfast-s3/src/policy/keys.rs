//! The condition keys that policies may name: their type, and the actions that have them.
//!
//! The tables follow "Actions, resources, and condition keys for Amazon S3" in AWS's Service
//! Authorization Reference, and "AWS global condition context keys" in the IAM user guide. Each key of
//! those pages is evaluated, is always absent because Holdfast lacks its feature, or is refused.

use crate::model::acl::AclPermission::{self, FullControl, Read, ReadAcp, Write, WriteAcp};
use ValueKind::{Address, Bool, Date, Number, OneOf, Text};

/// The property of a request that a condition key tests. `context.rs` computes the values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fact {
    CurrentTime,
    EpochTime,
    SecureTransport,
    TlsVersion,
    SourceIp,
    Referer,
    UserAgent,
    UserId,
    UserName,
    PrincipalArn,
    PrincipalAccount,
    PrincipalType,
    IsAwsService,
    HasMfa,
    TokenIssueTime,
    Claim,
    ResourceAccount,
    Region,
    SignatureVersion,
    AuthType,
    SignatureAge,
    ContentSha256,
    Prefix,
    Delimiter,
    MaxKeys,
    ObjectTag,
    Version,
    Write(WriteFact),
    /// A condition key that no request has, because Holdfast lacks the feature that the text names.
    Absent(&'static str),
}

/// The property of a write that a condition key tests. `write_context.rs` computes the values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WriteFact {
    IfMatch,
    IfNoneMatch,
    CreatesObject,
    CopySource,
    CannedAcl,
    Grant(AclPermission),
    Encryption,
    KmsKey,
    StorageClass,
    /// A header that is stored with the object as it was sent.
    Stored(&'static str),
    /// A request header that is not stored with a multipart upload.
    Header(&'static str),
    RequestTag,
    RequestTagKeys,
    LockMode,
    LockUntil,
    LockDays,
    LegalHold,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueKind {
    Text,
    /// The key's value is one of the given words, which are separated by spaces.
    OneOf(&'static str),
    Number,
    Date,
    Bool,
    Address,
}

const ALL: &str = "";
const PUT: &str = "PutObject BypassGovernanceRetention";
const LIST: &str = "ListBucket ListBucketVersions ListBucketMultipartUploads";
const ACL: &str = "PutObject PutObjectAcl PutObjectVersionAcl CreateBucket PutBucketAcl BypassGovernanceRetention";
const ENCRYPT: &str = "PutObject BypassGovernanceRetention ReplicateObject UpdateObjectEncryption";
const TAG: &str = "PutObject PutObjectTagging PutObjectVersionTagging BypassGovernanceRetention";
const TAGGED: &str = "GetObject GetObjectAcl GetObjectAttributes GetObjectTagging PutObjectAcl PutObjectTagging \
    DeleteObjectTagging GetObjectVersion GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionTagging \
    PutObjectVersionAcl PutObjectVersionTagging DeleteObjectVersionTagging UpdateObjectEncryption \
    GetObjectAnnotation PutObjectAnnotation DeleteObjectAnnotation ListObjectAnnotations GetObjectVersionAnnotation \
    PutObjectVersionAnnotation DeleteObjectVersionAnnotation ListObjectVersionAnnotations";
const VERSIONED: &str = "GetObjectVersion GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionTagging \
    GetObjectVersionTorrent PutObjectVersionAcl PutObjectVersionTagging DeleteObjectVersion \
    DeleteObjectVersionTagging GetObjectVersionAnnotation PutObjectVersionAnnotation DeleteObjectVersionAnnotation \
    ListObjectVersionAnnotations";
const LOCK: &str = "PutObject PutObjectRetention PutObjectLegalHold BypassGovernanceRetention ReplicateObject";
const CANNED_ACLS: &str = "private public-read public-read-write authenticated-read aws-exec-read bucket-owner-read \
    bucket-owner-full-control log-delivery-write";

/// A condition key's name, fact, type and actions. A name that ends in `/` or `:` is followed by the name of a tag or
/// claim.
type Row = (&'static str, Fact, ValueKind, &'static str);

#[rustfmt::skip]
const KEYS: &[Row] = &[
    ("aws:CurrentTime", Fact::CurrentTime, Date, ALL),
    ("aws:EpochTime", Fact::EpochTime, Date, ALL),
    ("aws:SecureTransport", Fact::SecureTransport, Bool, ALL),
    ("aws:SourceIp", Fact::SourceIp, Address, ALL),
    ("aws:Referer", Fact::Referer, Text, ALL),
    ("aws:UserAgent", Fact::UserAgent, Text, ALL),
    ("aws:userid", Fact::UserId, Text, ALL),
    ("aws:username", Fact::UserName, Text, ALL),
    ("aws:PrincipalArn", Fact::PrincipalArn, Text, ALL),
    ("s3:prefix", Fact::Prefix, Text, LIST),
    ("s3:delimiter", Fact::Delimiter, Text, LIST),
    ("s3:max-keys", Fact::MaxKeys, Number, LIST),
    ("s3:ExistingObjectTag/", Fact::ObjectTag, Text, TAGGED),
    ("s3:RequestObjectTag/", Fact::Write(WriteFact::RequestTag), Text, TAG),
    ("s3:RequestObjectTagKeys", Fact::Write(WriteFact::RequestTagKeys), Text, TAG),
    ("s3:x-amz-acl", Fact::Write(WriteFact::CannedAcl), OneOf(CANNED_ACLS), ACL),
    ("s3:x-amz-grant-read", Fact::Write(WriteFact::Grant(Read)), Text, ACL),
    ("s3:x-amz-grant-write", Fact::Write(WriteFact::Grant(Write)), Text, ACL),
    ("s3:x-amz-grant-read-acp", Fact::Write(WriteFact::Grant(ReadAcp)), Text, ACL),
    ("s3:x-amz-grant-write-acp", Fact::Write(WriteFact::Grant(WriteAcp)), Text, ACL),
    ("s3:x-amz-grant-full-control", Fact::Write(WriteFact::Grant(FullControl)), Text, ACL),
    ("s3:x-amz-object-ownership", Fact::Write(WriteFact::Header("x-amz-object-ownership")),
        OneOf("BucketOwnerEnforced BucketOwnerPreferred ObjectWriter"), "CreateBucket"),
    ("s3:x-amz-copy-source", Fact::Write(WriteFact::CopySource), Text, PUT),
    ("s3:x-amz-metadata-directive", Fact::Write(WriteFact::Header("x-amz-metadata-directive")),
        OneOf("COPY REPLACE"), PUT),
    ("s3:x-amz-storage-class", Fact::Write(WriteFact::StorageClass), Text,
        "PutObject PutObjectAcl PutObjectVersionAcl BypassGovernanceRetention"),
    ("s3:x-amz-website-redirect-location", Fact::Write(WriteFact::Stored("x-amz-website-redirect-location")),
        Text, PUT),
    ("s3:x-amz-server-side-encryption", Fact::Write(WriteFact::Encryption),
        OneOf("AES256 aws:kms aws:kms:dsse"), ENCRYPT),
    ("s3:x-amz-server-side-encryption-aws-kms-key-id", Fact::Write(WriteFact::KmsKey), Text, ENCRYPT),
    // Unlike in AWS, `GetObject` also has the condition key for the SSE-C algorithm.
    ("s3:x-amz-server-side-encryption-customer-algorithm",
        Fact::Write(WriteFact::Stored("x-amz-server-side-encryption-customer-algorithm")), OneOf("AES256"),
        "PutObject GetObject BypassGovernanceRetention ReplicateObject"),
    ("aws:PrincipalAccount", Fact::PrincipalAccount, Text, ALL),
    ("aws:PrincipalType", Fact::PrincipalType, OneOf("Account User FederatedUser AssumedRole Anonymous"), ALL),
    ("aws:PrincipalIsAWSService", Fact::IsAwsService, Bool, ALL),
    ("aws:ViaAWSService", Fact::IsAwsService, Bool, ALL),
    ("aws:ViaAWSMCPService", Fact::IsAwsService, Bool, ALL),
    ("aws:MultiFactorAuthPresent", Fact::HasMfa, Bool, ALL),
    ("aws:TokenIssueTime", Fact::TokenIssueTime, Date, ALL),
    ("aws:ResourceAccount", Fact::ResourceAccount, Text, ALL),
    ("aws:RequestedRegion", Fact::Region, Text, ALL),
    ("jwt:", Fact::Claim, Text, ALL),
    ("s3:ResourceAccount", Fact::ResourceAccount, Text, ALL),
    ("s3:locationconstraint", Fact::Region, Text, "CreateBucket"),
    ("s3:TlsVersion", Fact::TlsVersion, Number, ALL),
    ("s3:signatureversion", Fact::SignatureVersion, OneOf("AWS AWS4-HMAC-SHA256 AWS4-ECDSA-P256-SHA256"), ALL),
    ("s3:authType", Fact::AuthType, OneOf("REST-HEADER REST-QUERY-STRING POST"), ALL),
    ("s3:signatureAge", Fact::SignatureAge, Number, ALL),
    ("s3:x-amz-content-sha256", Fact::ContentSha256, Text, ALL),
    ("s3:if-match", Fact::Write(WriteFact::IfMatch), Text, "PutObject DeleteObject DeleteObjectVersion"),
    ("s3:if-none-match", Fact::Write(WriteFact::IfNoneMatch), OneOf("*"), "PutObject"),
    ("s3:ObjectCreationOperation", Fact::Write(WriteFact::CreatesObject), Bool, "PutObject"),
    ("s3:versionid", Fact::Version, Text, VERSIONED),
    ("s3:object-lock-mode", Fact::Write(WriteFact::LockMode), OneOf("GOVERNANCE COMPLIANCE"), LOCK),
    ("s3:object-lock-retain-until-date", Fact::Write(WriteFact::LockUntil), Date, LOCK),
    ("s3:object-lock-remaining-retention-days", Fact::Write(WriteFact::LockDays), Number, LOCK),
    ("s3:object-lock-legal-hold", Fact::Write(WriteFact::LegalHold), OneOf("ON OFF"), LOCK),
    // The `minio:` keys compare a tag's name case-sensitively, which translations from MinIO's dialect need.
    ("minio:ExistingObjectTag/", Fact::ObjectTag, Text, TAGGED),
    ("minio:RequestObjectTag/", Fact::Write(WriteFact::RequestTag), Text, TAG),
];

/// The feature that Holdfast lacks for `aws:PrincipalTag/`: users can have tags, but policies cannot read them.
/// Evaluating them would make stored `Allow` statements match that have never matched before.
pub(super) const PRINCIPAL_TAGS: &str = "tags that policies can read on users";

/// The condition keys that no request has: their names, their actions, and the feature that Holdfast lacks.
#[rustfmt::skip]
const ABSENT_KEYS: &[(&str, &str, &str)] = &[
    ("aws:CalledVia aws:CalledViaFirst aws:CalledViaLast aws:PrincipalServiceName aws:PrincipalServiceNamesList \
      aws:SourceArn aws:SourceAccount aws:SourceOwner aws:SourceOrgID aws:SourceOrgPaths s3:deliverySourceArn \
      s3:resourceArnBeingAuthorized s3:logType", ALL, "requests by services of AWS"),
    ("aws:MultiFactorAuthAge", ALL, "multi-factor authentication"),
    ("aws:PrincipalTag/", ALL, PRINCIPAL_TAGS),
    ("aws:SourceIdentity", ALL, "source identities"),
    ("s3:object-lock-event-hold s3:object-lock-event-hold-duration-days", LOCK, "event holds"),
    ("s3:DataAccessPointArn s3:DataAccessPointAccount s3:AccessPointNetworkOrigin s3:AccessPointTag/", ALL,
        "access points"),
    ("s3:AccessGrantsInstanceArn s3:AccessGrantScope s3:AccessGrantsLocationScope", ALL, "access grants"),
    ("s3:ExistingJobOperation s3:ExistingJobPriority s3:JobSuspendedCause s3:RequestJobOperation \
      s3:RequestJobPriority", ALL, "batch jobs"),
    ("s3:annotation-prefix s3:max-annotation-results s3:x-amz-object-annotation-directive s3:x-amz-object-if-match",
        ALL, "annotations"),
    ("s3:destinationRegion s3:isReplicationPauseRequest", ALL, "replication between buckets"),
    ("s3:InventoryAccessibleOptionalFields", "PutInventoryConfiguration", "inventories"),
    ("s3:x-amz-bucket-namespace", "CreateBucket", "namespaces of buckets"),
];

/// The condition keys that make a policy invalid, each with the reason. If they were merely absent, a policy would lock
/// out the clients that it means to admit.
#[rustfmt::skip]
const REFUSED_KEYS: &[(&str, &str)] = &[
    ("aws:SourceVpc aws:SourceVpce aws:SourceVpcArn aws:VpcSourceIp aws:VpceAccount aws:VpceOrgID aws:VpceOrgPaths \
      aws:Ec2InstanceSourceVpc aws:Ec2InstanceSourcePrivateIPv4",
        "Holdfast knows no VPCs; name the networks with aws:SourceIp"),
    ("aws:PrincipalOrgID aws:PrincipalOrgPaths aws:ResourceOrgID aws:ResourceOrgPaths",
        "a cluster is one account in no organization; for all its keys use aws:PrincipalAccount 000000000000"),
    ("aws:ResourceTag/ aws:RequestTag/ aws:TagKeys s3:BucketTag/",
        "policies cannot read the tags of buckets; name the buckets, or use s3:ExistingObjectTag for objects"),
    ("aws:FederatedProvider aws:AssumedRoot aws:SignInSessionArn",
        "Holdfast signs clients in by its own roles; use aws:PrincipalArn, or a claim such as jwt:groups"),
];

/// A condition key as a policy names it, in a condition or as a variable.
#[derive(Debug)]
pub(super) struct ConditionKey {
    /// The condition key's name as the policy spells it.
    pub(super) name: String,
    pub(super) fact: Fact,
    pub(super) kind: ValueKind,
    actions: &'static str,
    /// The offset in `name` at which the name of a tag or claim begins.
    suffix_at: usize,
}

impl ConditionKey {
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let is_named = |known: &str| {
            if known.ends_with(['/', ':']) {
                name.len() > known.len()
                    && name
                        .get(..known.len())
                        .is_some_and(|start| start.eq_ignore_ascii_case(known))
            } else {
                name.eq_ignore_ascii_case(known)
            }
        };
        if let Some(&(known, fact, kind, actions)) = KEYS.iter().find(|row| is_named(row.0)) {
            return Ok(Self {
                name: name.to_owned(),
                fact,
                kind,
                actions,
                suffix_at: known.len(),
            });
        }
        let is_among = |names: &str| names.split_ascii_whitespace().any(is_named);
        if let Some(&(_, actions, lacked)) = ABSENT_KEYS.iter().find(|(names, ..)| is_among(names)) {
            return Ok(Self {
                actions,
                ..Self::absent(name, lacked)
            });
        }
        Err(match REFUSED_KEYS.iter().find(|(names, _)| is_among(names)) {
            Some((_, why)) => format!("the condition key {name} cannot be evaluated: {why}"),
            None => format!(
                "the condition key {name:.128} is unknown; there are AWS's aws: and s3: keys, and jwt:CLAIM for the \
                 claims of an ID token"
            ),
        })
    }

    /// Like [`Self::parse`], for a statement that also has actions of other services. Their condition keys are
    /// accepted, but no request has them.
    pub(super) fn parse_among_services(name: &str) -> Result<Self, String> {
        match name.to_ascii_lowercase().split_once(':') {
            Some((service, _)) if !matches!(service, "aws" | "s3" | "jwt") => Ok(Self::absent(name, "such service")),
            _ => Self::parse(name),
        }
    }

    fn absent(name: &str, lacked: &'static str) -> Self {
        Self {
            name: name.to_owned(),
            fact: Fact::Absent(lacked),
            kind: Text,
            actions: ALL,
            suffix_at: name.len(),
        }
    }

    /// The name of the tag or claim that the condition key refers to. Empty for other keys.
    pub(super) fn suffix(&self) -> &str {
        &self.name[self.suffix_at..]
    }

    /// Whether the condition key compares a tag's name case-sensitively, as the `minio:` keys do.
    pub(super) fn is_case_sensitive(&self) -> bool {
        (self.name.split_once(':')).is_some_and(|(service, _)| service.eq_ignore_ascii_case("minio"))
    }

    /// The cost of finding the key's value, in steps of the evaluation budget. Keys that parse headers or compare tags
    /// cost more.
    pub(super) const fn lookup_steps(&self) -> usize {
        match self.fact {
            Fact::Write(_) | Fact::ObjectTag => 50,
            _ => 1,
        }
    }

    pub(super) fn applies_to(&self, action: &str) -> bool {
        self.actions == ALL || self.actions().any(|its| its == action)
    }

    /// The actions that have this condition key, the usual ones first. Empty if all actions have it.
    pub(super) fn actions(&self) -> impl Iterator<Item = &'static str> {
        self.actions.split_ascii_whitespace()
    }
}

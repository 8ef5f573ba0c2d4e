//! Maps each of Holdfast's policy actions to the actions by which MinIO decides the same requests.
//!
//! The table follows the handlers of MinIO 2025-01-20. For example, MinIO reads a version with `s3:GetObject`.

use std::borrow::Cow;

use serde_json::Value;

use crate::encoding::json;

/// One of Holdfast's actions, and MinIO's actions of which any one allows its requests.
pub(super) struct ActionPair {
    pub ours: &'static str,
    pub theirs: Vec<&'static str>,
}

/// The mapping of the actions on objects to MinIO's, separated by spaces. `A=B` is our action A that MinIO decides by
/// B, `A=B,C` by B or C, and `A=` one for which MinIO has no action on objects.
const ON_OBJECTS: &str = "\
    AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectTagging DeleteObjectVersion=DeleteObject \
    DeleteObjectVersionTagging=DeleteObjectTagging GetObject GetObjectAcl= GetObjectLegalHold GetObjectRetention \
    GetObjectTagging GetObjectVersion=GetObject GetObjectVersionAcl= GetObjectVersionTagging=GetObjectTagging \
    ListMultipartUploadParts PutObject PutObjectAcl= PutObjectLegalHold PutObjectRetention PutObjectTagging \
    PutObjectVersionAcl= PutObjectVersionTagging=PutObjectTagging";

/// The mapping of the actions on buckets to MinIO's, in the syntax of `ON_OBJECTS`. MinIO decides ACLs and websites by
/// the actions for the bucket's policy, so our other settings that can open a bucket map to those, too.
const ON_BUCKETS: &str = "\
    CreateBucket DeleteBucket DeleteBucketPolicy DeleteBucketWebsite=PutBucketPolicy GetBucketAcl=GetBucketPolicy \
    GetBucketCORS=GetBucketCors GetBucketLocation GetBucketNotification GetBucketObjectLockConfiguration \
    GetBucketOwnershipControls=GetBucketPolicy GetBucketPolicy GetBucketPolicyStatus \
    GetBucketPublicAccessBlock=GetBucketPolicy GetBucketTagging GetBucketVersioning GetBucketWebsite=GetBucketPolicy \
    GetEncryptionConfiguration GetLifecycleConfiguration GetReplicationConfiguration ListAllMyBuckets ListBucket \
    ListBucketMultipartUploads ListBucketVersions=ListBucketVersions,ListBucket PutBucketAcl=PutBucketPolicy \
    PutBucketCORS=PutBucketCors PutBucketNotification PutBucketObjectLockConfiguration \
    PutBucketOwnershipControls=PutBucketPolicy PutBucketPolicy PutBucketPublicAccessBlock=PutBucketPolicy \
    PutBucketTagging PutBucketVersioning PutBucketWebsite=PutBucketPolicy PutEncryptionConfiguration \
    PutLifecycleConfiguration PutReplicationConfiguration";

/// MinIO's S3 actions that `ON_OBJECTS` and `ON_BUCKETS` do not map to. Some imply an action in those tables, and the
/// rest match no request to Holdfast.
const ONLY_IN_MINIO: &str = "\
    DeleteBucketCors DeleteObjectVersion DeleteObjectVersionTagging ForceDeleteBucket GetBucketQOS \
    GetInventoryConfiguration GetObjectAttributes GetObjectVersion GetObjectVersionAttributes \
    GetObjectVersionForReplication GetObjectVersionTagging HeadBucket ListenBucketNotification ListenNotification \
    PutBucketQOS PutInventoryConfiguration PutObjectFanOut PutObjectVersionTagging ReplicateDelete ReplicateObject \
    ReplicateTags ResetBucketReplicationState RestoreObject";

/// The actions that MinIO accepts in a bucket's policy, that AWS lacks, and whose requests Holdfast does not serve.
const UNSERVED: &str = "\
    s3:ForceDeleteBucket s3:GetBucketQOS s3:ListBucketNotification s3:ListenBucketNotification s3:ListenNotification \
    s3:PutBucketQOS s3:PutObjectFanOut s3:ResetBucketReplicationState";

const OTHER_SERVICES: [&str; 6] = ["admin:", "kms:", "sts:", "s3express:", "s3tables:", "s3vectors:"];
/// The longest entry of `Action`. No real action is half as long, and matching costs time for each character.
const ENTRY_BYTES_MAX: usize = 128;

pub(super) fn on_objects() -> impl Iterator<Item = ActionPair> {
    ON_OBJECTS.split_ascii_whitespace().map(pair)
}

pub(super) fn on_buckets() -> impl Iterator<Item = ActionPair> {
    ON_BUCKETS.split_ascii_whitespace().map(pair)
}

fn pair(word: &'static str) -> ActionPair {
    let (ours, theirs) = word.split_once('=').unwrap_or((word, word));
    let theirs = theirs.split(',').filter(|name| !name.is_empty()).collect();
    ActionPair { ours, theirs }
}

/// Whether an entry of `Action` covers an action in MinIO. There, `s3:GetObjectVersion` implies `s3:GetObject`.
pub(super) fn covers(entry: &str, action: &str) -> bool {
    if entry.contains(['*', '?']) {
        return matches(entry, &format!("s3:{action}"));
    }
    entry.strip_prefix("s3:") == Some(action) || (entry == "s3:GetObjectVersion" && action == "GetObject")
}

/// Whether MinIO accepts an entry of `Action`. Its names are case-sensitive.
pub(super) fn is_known(entry: &str) -> bool {
    if entry == "*" || OTHER_SERVICES.iter().any(|service| entry.starts_with(service)) {
        return entry.len() <= ENTRY_BYTES_MAX;
    }
    let shared = on_objects().chain(on_buckets()).flat_map(|pair| pair.theirs);
    let mut all = shared.chain(ONLY_IN_MINIO.split_ascii_whitespace());
    entry.len() <= ENTRY_BYTES_MAX && entry.starts_with("s3:") && all.any(|action| covers(entry, action))
}

/// Whether an entry of `Action` in a MinIO policy corresponds to any action of Holdfast.
pub(super) fn has_counterpart(entry: &str) -> bool {
    let is_covered = |pair: ActionPair| covers(entry, pair.ours) || pair.theirs.iter().any(|name| covers(entry, name));
    // The actions on attributes count as supported: `s3:GetObject` decides those requests, and MinIO demands it for
    // them as well.
    on_objects().chain(on_buckets()).any(is_covered) || entry.ends_with("Attributes")
}

/// Removes from a policy the actions of MinIO that decide no request to Holdfast, and the statements that have no other
/// action. They are removed from the text, because release 0.4.0 cannot parse a policy that has them.
pub fn without_unserved_actions(text: &str) -> Cow<'_, str> {
    let is_unserved = |entry: &Value| UNSERVED.split_ascii_whitespace().any(|action| entry == action);
    let list = |element: &Value| element.as_array().cloned().unwrap_or_else(|| vec![element.clone()]);
    let mut policy = json::parse(text).unwrap_or_default();
    let (mut statements, mut is_changed) = (list(&policy["Statement"]), false);
    statements.retain_mut(|statement| {
        let (unserved, kept): (Vec<_>, Vec<_>) = list(&statement["Action"]).into_iter().partition(is_unserved);
        if unserved.is_empty() {
            return true;
        }
        is_changed = true;
        let has_others = !kept.is_empty();
        statement["Action"] = kept.into();
        has_others
    });
    if !is_changed || statements.is_empty() {
        return text.into();
    }
    policy["Statement"] = statements.into();
    policy.to_string().into()
}

/// Matches a text against a pattern with `*` and `?`.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let text: Vec<char> = text.chars().collect();
    // `fits[n]` says whether the pattern so far matches the first `n` characters of the text.
    let mut fits = vec![false; text.len() + 1];
    fits[0] = true;
    for wanted in pattern.chars() {
        if wanted == '*' {
            let first = fits.iter().position(|fit| *fit).unwrap_or(fits.len());
            fits[first..].fill(true);
        } else {
            for at in (0..text.len()).rev() {
                fits[at + 1] = fits[at] && (wanted == '?' || wanted == text[at]);
            }
            fits[0] = false;
        }
    }
    fits[text.len()]
}

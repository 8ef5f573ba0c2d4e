//! Writes the policies for the usual cases, so that people need not write JSON.

use std::fmt;

use serde_json::{Value, json};

use crate::encoding::time::iso_date;
use crate::encoding::written_time::WrittenTime;
use crate::error::{S3Error, S3Result};
use crate::model::addresses::{S3_ARN, bucket_in};
use crate::model::names::{check_bucket_name, check_key};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyRight {
    /// The right to get and list objects and their versions.
    Read,
    /// The right to put and delete objects. It does not cover removing versions, so a versioned bucket survives the
    /// theft of such a key.
    Write,
    /// The right to do everything in the buckets, including creating and deleting them and changing their policies.
    Admin,
    /// The right to fill replica buckets from another cluster. It covers neither reading bodies nor changing other
    /// buckets.
    Replicate,
}

/// Each right, with the name that people write.
pub const RIGHTS: [(&str, KeyRight); 4] = [
    ("read", KeyRight::Read),
    ("write", KeyRight::Write),
    ("admin", KeyRight::Admin),
    ("replicate", KeyRight::Replicate),
];

/// What an access key may do.
#[derive(Clone, Debug)]
pub struct KeyScope {
    pub rights: Vec<KeyRight>,
    /// The buckets to which the access key is limited. An empty list stands for all buckets.
    pub buckets: Vec<String>,
    pub prefix: String,
    /// The Unix second from which the access key may do nothing.
    pub until_s: Option<u64>,
}

impl KeyScope {
    /// Generates the JSON policy that grants exactly this scope.
    pub fn policy(&self) -> S3Result<String> {
        let has = |right| self.rights.contains(&right);
        if self.rights.is_empty() {
            return Err(S3Error::invalid_argument(
                "rights",
                "",
                "must name read, write, admin or replicate",
            ));
        }
        if has(KeyRight::Admin) && !self.prefix.is_empty() {
            return Err(S3Error::invalid_argument(
                "prefix",
                &self.prefix,
                "cannot limit admin, which may change the bucket's policy",
            ));
        }
        if has(KeyRight::Replicate) && !self.prefix.is_empty() {
            let why = "cannot limit replicate; limit the rule of the replicated bucket instead";
            return Err(S3Error::invalid_argument("prefix", &self.prefix, why));
        }
        let mut buckets = self
            .buckets
            .iter()
            .map(|name| bucket_arn(name))
            .collect::<S3Result<Vec<_>>>()?;
        if buckets.is_empty() {
            buckets.push("arn:aws:s3:::*".into());
        }
        let keys = with_prefix(&self.prefix)?;
        if self.buckets.is_empty() && !self.prefix.is_empty() {
            // Refuses a prefix without named buckets: the `*` for the bucket would match slashes, too, and so the
            // prefix in any folder.
            return Err(S3Error::invalid_argument(
                "prefix",
                &self.prefix,
                "needs the name of a bucket",
            ));
        }
        let objects: Vec<String> = buckets.iter().map(|bucket| format!("{bucket}/{keys}")).collect();
        let allow = |actions: &[&str], resources: &[String]| json!({"Effect": "Allow", "Action": actions, "Resource": resources});

        let mut statements = vec![allow(&["s3:GetBucketLocation"], &buckets)];
        if has(KeyRight::Read) {
            let mut list = allow(
                &[
                    "s3:ListBucket",
                    "s3:ListBucketVersions",
                    "s3:ListBucketMultipartUploads",
                ],
                &buckets,
            );
            if !self.prefix.is_empty() {
                // Uses `IfExists`, because HeadBucket has no prefix, and many tools begin with it.
                list["Condition"] = json!({"StringLikeIfExists": {"s3:prefix": keys}});
            }
            statements.extend([allow(&["s3:GetObject*"], &objects), list]);
        }
        if has(KeyRight::Write) {
            statements.push(allow(
                &[
                    "s3:PutObject",
                    "s3:DeleteObject",
                    "s3:PutObjectTagging",
                    "s3:DeleteObjectTagging",
                    "s3:AbortMultipartUpload",
                    "s3:ListMultipartUploadParts",
                ],
                &objects,
            ));
        }
        if has(KeyRight::Admin) {
            statements = vec![allow(&["s3:*"], &[&buckets[..], &objects].concat())];
        }
        if has(KeyRight::Replicate) {
            statements.extend([
                allow(&["s3:ListBucket", "s3:ListBucketVersions"], &buckets),
                allow(&["s3:ReplicateObject", "s3:ReplicateDelete"], &objects),
            ]);
        }
        // Writes the key's end time as a `Deny`, so that it also ends what the policies of buckets allow to the key.
        statements.extend(self.until_s.map(|until_s| {
            let has_ended =
                json!({"DateGreaterThanEquals": {"aws:CurrentTime": iso_date(until_s.saturating_mul(1_000))}});
            json!({"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": has_ended})
        }));
        Ok(document(&statements))
    }
}

impl fmt::Display for KeyScope {
    /// Writes the scope like `read, write on photos/2026/`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rights = RIGHTS.iter().filter(|(_, right)| self.rights.contains(right));
        let rights = Vec::from_iter(rights.map(|(name, _)| *name)).join(", ");
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        let places = self.buckets.iter().map(|name| format!("{name}{slash}{}", self.prefix));
        match Vec::from_iter(places).join(", ").as_str() {
            "" => write!(f, "{rights} on all buckets")?,
            places => write!(f, "{rights} on {places}")?,
        }
        match self.until_s {
            Some(until_s) => write!(f, " until {:.19}Z", iso_date(until_s.saturating_mul(1_000))),
            None => Ok(()),
        }
    }
}

/// The scope that generates exactly this policy, if there is one. The limits are read from where a ready-made policy
/// has them, and then tried with each set of rights.
pub fn scope_of(policy: &Value) -> Option<KeyScope> {
    let last = policy["Statement"].as_array()?.last()?;
    let paths = |at: usize| {
        let resources = policy["Statement"][at]["Resource"].as_array().into_iter().flatten();
        resources.filter_map(|arn| arn.as_str()?.strip_prefix(S3_ARN))
    };
    let escaped = (paths(1).next()).and_then(|path| path.split_once('/')?.1.strip_suffix('*'));
    let prefix = escaped.unwrap_or_default().replace("${?}", "?").replace("${*}", "*");
    let until = last["Condition"]["DateGreaterThanEquals"]["aws:CurrentTime"].as_str();
    let buckets = paths(0).filter(|name| !name.contains(['*', '/']));
    let mut scope = KeyScope {
        rights: Vec::new(),
        buckets: buckets.map(str::to_owned).collect(),
        prefix: prefix.replace("${$}", "$"),
        until_s: (until.and_then(WrittenTime::parse_with_zone)).and_then(|it| it.time.as_second().try_into().ok()),
    };
    let is_same = |text: String| serde_json::from_str(&text).is_ok_and(|made: Value| made == *policy);
    let is_found = (1..1 << RIGHTS.len()).any(|chosen: usize| {
        let rights = RIGHTS.iter().enumerate().filter(|(bit, _)| chosen >> bit & 1 == 1);
        scope.rights = rights.map(|(_, (_, right))| *right).collect();
        scope.policy().is_ok_and(is_same)
    });
    is_found.then_some(scope)
}

/// The bucket policy that lets everybody read the objects with a prefix, and list nothing.
pub fn public_read(bucket: &str, prefix: &str) -> S3Result<String> {
    let objects = format!("{}/{}", bucket_arn(bucket)?, with_prefix(prefix)?);
    Ok(document(&[
        json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": objects}),
    ]))
}

fn document(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn bucket_arn(text: &str) -> S3Result<String> {
    let name = bucket_in(text);
    check_bucket_name(name)?;
    Ok(format!("{S3_ARN}{name}"))
}

/// The pattern that matches all keys with `prefix`. Any `$`, `*` and `?` in the prefix are escaped.
fn with_prefix(prefix: &str) -> S3Result<String> {
    if !prefix.is_empty() {
        check_key(prefix)?;
    }
    Ok(prefix.replace('$', "${$}").replace('*', "${*}").replace('?', "${?}") + "*")
}

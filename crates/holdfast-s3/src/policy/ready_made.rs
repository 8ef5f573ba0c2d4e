//! Writes the policies for the usual cases, so that people need not write JSON.

use serde_json::{Value, json};

use crate::encoding::time::iso_date;
use crate::error::{S3Error, S3Result};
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

fn bucket_arn(name: &str) -> S3Result<String> {
    check_bucket_name(name)?;
    Ok(format!("arn:aws:s3:::{name}"))
}

/// The pattern that matches all keys with `prefix`. Any `$`, `*` and `?` in the prefix are escaped.
fn with_prefix(prefix: &str) -> S3Result<String> {
    if !prefix.is_empty() {
        check_key(prefix)?;
    }
    Ok(prefix.replace('$', "${$}").replace('*', "${*}").replace('?', "${?}") + "*")
}

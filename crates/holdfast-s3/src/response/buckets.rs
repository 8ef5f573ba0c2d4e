//! Answers about buckets and their settings.

use http::StatusCode;
use http::header::LOCATION;

use super::{Account, S3Response, document, empty};
use crate::encoding::headers;
use crate::error::ErrorCode::{BucketAlreadyOwnedByYou, IllegalLocationConstraintException};
use crate::error::S3Result;
use crate::operation::listings::BucketsQuery;
use crate::operation::{MODE_HEADER, Unset};
use crate::policy::public_access::{PublicAccessBlock, SWITCHES};

/// The region in which, as in AWS, buckets have no location constraint, and creating one's own bucket again succeeds.
const CLASSIC_REGION: &str = "us-east-1";

/// Refuses to create a bucket in a region other than the cluster's.
pub fn check_region(account: &Account, wanted: Option<&str>) -> S3Result<()> {
    // A cluster in the default region accepts any location constraint, like a MinIO without a region.
    match wanted.filter(|wanted| *wanted != account.region && account.region != CLASSIC_REGION) {
        None => Ok(()),
        Some(wanted) => {
            let message = format!(
                "The {wanted} location constraint is incompatible: this cluster is in {}.",
                account.region
            );
            Err(IllegalLocationConstraintException.because(message))
        }
    }
}

pub fn created(account: &Account, bucket: &str, is_new: bool) -> S3Result<S3Response> {
    if !is_new && account.region != CLASSIC_REGION {
        return Err(BucketAlreadyOwnedByYou
            .because("The bucket exists, and you own it.")
            .with("BucketName", bucket));
    }
    let mut response = empty(StatusCode::OK);
    headers::set(response.headers_mut(), LOCATION, format!("/{bucket}"));
    Ok(response)
}

#[must_use]
pub fn head(account: &Account, is_strict: bool) -> S3Response {
    let mut response = empty(StatusCode::OK);
    headers::set(response.headers_mut(), "x-amz-bucket-region", &account.region);
    let mode = if is_strict { "strict" } else { "available" };
    headers::set(response.headers_mut(), MODE_HEADER, mode);
    response
}

#[must_use]
pub fn location(account: &Account) -> S3Response {
    let region = if account.region == CLASSIC_REGION {
        ""
    } else {
        &account.region
    };
    document("LocationConstraint", |xml| xml.characters(region))
}

/// The answer to ListBuckets, with one page of `all`. `all` must yield each bucket's name and creation time, sorted by
/// name.
pub fn list<'a>(account: &Account, query: &BucketsQuery, all: impl Iterator<Item = (&'a str, u64)>) -> S3Response {
    let is_here = query.region.as_ref().is_none_or(|region| *region == account.region);
    let prefix = query.prefix.as_deref().unwrap_or_default();
    let mut wanted = all.filter(|(name, _)| is_here && name.starts_with(prefix) && **name > *query.after);
    document("ListAllMyBucketsResult", |xml| {
        let mut last = None;
        xml.owner(account);
        xml.element("Buckets", |xml| {
            for (name, created_ms) in wanted.by_ref().take(query.count_max) {
                last = Some(name);
                xml.element("Bucket", |xml| {
                    xml.text("Name", name);
                    xml.date("CreationDate", created_ms);
                    xml.optional("BucketRegion", query.with_region.then_some(&account.region));
                });
            }
        });
        xml.optional("ContinuationToken", wanted.next().and(last));
        xml.optional("Prefix", query.prefix.as_deref());
    })
}

pub fn unset(bucket: &str, answer: Unset) -> S3Result<S3Response> {
    match answer {
        Unset::Empty(root, content) => Ok(document(root, |xml| xml.markup(content))),
        Unset::Missing(code, what) => Err(code
            .because(format!("The bucket has no {what}."))
            .with("BucketName", bucket)),
        Unset::Unchanged => Ok(empty(StatusCode::OK)),
    }
}

pub fn policy(text: &str) -> S3Response {
    let mut response = S3Response::new(text.to_owned().into());
    headers::set(response.headers_mut(), "content-type", "application/json");
    response
}

pub fn policy_status(is_public: bool) -> S3Response {
    document("PolicyStatus", |xml| xml.value("IsPublic", is_public))
}

pub fn public_access_block(block: PublicAccessBlock) -> S3Response {
    document("PublicAccessBlockConfiguration", |xml| {
        for (bit, name) in SWITCHES.iter().enumerate() {
            xml.value(name, block.is_on(bit));
        }
    })
}

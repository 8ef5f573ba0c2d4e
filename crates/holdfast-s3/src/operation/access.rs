//! Parses requests about the policy and the public access block of a bucket.

use crate::encoding::xml::{self, malformed};
use crate::error::S3Result;
use crate::operation::{S3Operation, boolean};
use crate::policy::AccessPolicy;
use crate::policy::public_access::{PublicAccessBlock, SWITCHES};
use crate::request::S3Head;

/// An operation on a bucket's policy or public access block. Setting `None` removes the setting.
#[derive(Debug)]
pub enum AccessOperation {
    GetPolicy,
    GetPolicyStatus,
    SetPolicy(Option<String>),
    GetBlock,
    SetBlock(Option<PublicAccessBlock>),
}

pub(crate) const fn of(operation: AccessOperation) -> S3Result<S3Operation> {
    Ok(S3Operation::Access(operation))
}

pub(crate) fn put_policy(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    of(AccessOperation::SetPolicy(Some(
        AccessPolicy::text_of(document)?.to_owned(),
    )))
}

pub(crate) fn put_block(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = xml::parse(document, "PublicAccessBlockConfiguration")?;
    let mut block = PublicAccessBlock::default();
    for (bit, name) in SWITCHES.iter().enumerate() {
        let is_on = root.take_text(name)?.map_or(Some(false), |text| boolean(&text));
        block.0 |= u8::from(is_on.ok_or_else(|| malformed(format!("{name} must be true or false")))?) << bit;
    }
    root.finish()?;
    of(AccessOperation::SetBlock(Some(block)))
}

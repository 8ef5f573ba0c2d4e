//! Parses requests about ACLs and object ownership.

use crate::encoding::xml::{self, malformed};
use crate::error::ErrorCode::{MissingSecurityHeader, UnexpectedContent};
use crate::error::S3Result;
use crate::model::acl::{ObjectOwnership, RequestedAcl};
use crate::operation::S3Operation;
use crate::request::S3Head;

/// An operation on an ACL or on object ownership. The ACL is the object's if the request has a key, and otherwise the
/// bucket's.
#[derive(Debug)]
pub enum AclOperation {
    GetAcl,
    SetAcl(RequestedAcl),
    GetOwnership,
    SetOwnership(ObjectOwnership),
}

pub(crate) const fn get(_: &S3Head) -> S3Result<S3Operation> {
    Ok(S3Operation::Acl(AclOperation::GetAcl))
}

pub(crate) fn put(request: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let acl = match (RequestedAcl::from_headers(&request.head.headers)?, document.is_empty()) {
        (Some(acl), true) => acl,
        (None, false) => RequestedAcl::from_document(document)?,
        (Some(_), false) => return Err(UnexpectedContent.because("Send the ACL either in headers or in the body.")),
        (None, true) => {
            return Err(MissingSecurityHeader.because("Send x-amz-acl, x-amz-grant-*, or an ACL in the body."));
        }
    };
    Ok(S3Operation::Acl(AclOperation::SetAcl(acl)))
}

pub(crate) const fn get_ownership(_: &S3Head) -> S3Result<S3Operation> {
    Ok(S3Operation::Acl(AclOperation::GetOwnership))
}

pub(crate) const fn delete_ownership(_: &S3Head) -> S3Result<S3Operation> {
    Ok(S3Operation::Acl(AclOperation::SetOwnership(ObjectOwnership::Removed)))
}

pub(crate) fn put_ownership(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = xml::parse(document, "OwnershipControls")?;
    let Ok([mut rule]) = <[_; 1]>::try_from(root.take_all("Rule")) else {
        return Err(malformed("OwnershipControls must have one Rule"));
    };
    let ownership = ObjectOwnership::from_name(rule.take_required("ObjectOwnership")?.trim());
    root.finish().and(rule.finish())?;
    let ownership = ownership.map_err(|error| malformed(error.message.trim_end_matches('.')))?;
    Ok(S3Operation::Acl(AclOperation::SetOwnership(ownership)))
}

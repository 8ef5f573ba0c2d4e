//! Reads and changes ACLs and object ownership.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_objects::access::{WantedAction, acl_of, block_of, ownership_of};
use holdfast_objects::buckets::ownership::{set_bucket_acl, set_object_ownership};
use holdfast_s3::error::{ErrorCode, S3Result};
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_s3::operation::Unset;
use holdfast_s3::operation::acls::AclOperation;
use holdfast_s3::response::{Account, S3Response, acls, buckets, empty};
use http::StatusCode;

use super::S3App;
use super::dispatch::Call;

impl S3App {
    pub(super) fn account_of(&self, user: Option<Arc<str>>) -> Account {
        Account {
            user,
            ..self.account.clone()
        }
    }

    pub(super) fn owner_of(&self, bucket: &Bucket) -> Account {
        self.account_of(bucket.access.ownership.user.clone())
    }
}

impl Call {
    pub(super) async fn acl(&self, operation: AclOperation) -> S3Result<S3Response> {
        const REMOVED: Unset = Unset::Missing(ErrorCode::OwnershipControlsNotFoundError, "ownership controls");
        let acl = match &operation {
            AclOperation::SetAcl(acl) => Some(acl),
            _ => None,
        };
        let opened = self.open(WantedAction { acl, ..self.wanted() }).await?;
        let object = self.object(&opened);
        let (bucket, key) = (object.bucket(), object.key());
        match &operation {
            AclOperation::GetAcl => {
                let mut acl = if key.is_empty() {
                    acl_of(&bucket.access)
                } else {
                    object.acl().await?.1
                };
                if block_of(&bucket.access).ignores_public_acls() {
                    acl.remove_public_grants();
                }
                return Ok(acls::acl(&self.app.owner_of(bucket), &acl));
            }
            AclOperation::GetOwnership => {
                return match ownership_of(&bucket.access) {
                    ObjectOwnership::Removed => buckets::unset(&bucket.name, REMOVED),
                    ownership => Ok(acls::ownership(ownership)),
                };
            }
            AclOperation::SetAcl(acl) if key.is_empty() => {
                let bucket = opened.judge(None).await?;
                set_bucket_acl(&self.app.backend, &bucket, acl).await.map(drop)?
            }
            AclOperation::SetAcl(acl) => object.set_acl(&self.caller, acl).await.map(drop)?,
            &AclOperation::SetOwnership(ownership) => {
                let bucket = opened.judge(None).await?;
                set_object_ownership(&self.app.backend, &bucket, ownership, false).await?;
                if ownership == ObjectOwnership::Removed {
                    return Ok(empty(StatusCode::NO_CONTENT));
                }
            }
        }
        Ok(empty(StatusCode::OK))
    }
}

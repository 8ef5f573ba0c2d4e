//! Gives a bucket to another user, if that user is a tenant, and its quota and the audit log allow it.

use std::sync::Arc;

use holdfast_core::types::bucket::{Bucket, BucketAccess};
use holdfast_s3::error::ErrorCode::InvalidArgument;

use crate::access::keys::require_tenant;
use crate::backend::Backend;
use crate::buckets::ownership::require_users;
use crate::error::BackendResult;
use crate::features::audit::setting::{AuditSetting, AuditTarget};
use crate::features::quotas::users::require_room_for_bucket;
use crate::server::Operator;

/// Gives a bucket to a user, or to none.
pub async fn give_bucket(
    backend: &Backend,
    _: Operator,
    bucket: &Bucket,
    user: Option<&str>,
) -> BackendResult<BucketAccess> {
    require_users(backend, user.into_iter().collect()).await?;
    if let Some(user) = user {
        require_tenant(
            backend,
            user,
            &bucket.name,
            "Give the bucket to a tenant, or to nobody.",
        )
        .await?;
        require_no_audit_target(backend, bucket, user).await?;
        require_room_for_bucket(backend, bucket, user).await?;
    }
    let change = |access: &mut BucketAccess| access.ownership.user = user.map(Arc::from);
    Ok(backend.client.change_bucket_access(bucket, change).await?)
}

/// Refuses to give the audit log's bucket to a user. Each delivery checks the owner again, in case of a race.
async fn require_no_audit_target(backend: &Backend, bucket: &Bucket, user: &str) -> BackendResult<()> {
    let audit = AuditSetting::read(backend).await?;
    if audit.enabled && matches!(audit.target, Some(AuditTarget::Bucket { id, .. }) if id == bucket.settings.id.0) {
        let message = format!(
            "The audit log goes to this bucket, so {user} could read and delete the whole cluster's log. First run \
             `holdfast audit enable` with another target."
        );
        return Err(InvalidArgument.because(message).into());
    }
    Ok(())
}

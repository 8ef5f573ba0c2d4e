//! Reads and changes the policy and the public access block of a bucket.

use holdfast_objects::access;
use holdfast_objects::buckets::ownership::set_public_access_block;
use holdfast_objects::buckets::policy::set_bucket_policy;
use holdfast_s3::error::{ErrorCode, S3Result};
use holdfast_s3::operation::Unset;
use holdfast_s3::operation::access::AccessOperation;
use holdfast_s3::policy::dialect::without_unserved_actions;
use holdfast_s3::policy::public_access::PublicAccessBlock;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_s3::response::{S3Response, buckets, empty};
use http::StatusCode;

use super::dispatch::Call;

impl Call {
    pub(super) async fn bucket_access(&self, operation: AccessOperation) -> S3Result<S3Response> {
        let (backend, bucket) = (&self.app.backend, &self.open_bucket(self.wanted()).await?);
        let missing = |code, what| buckets::unset(&bucket.name, Unset::Missing(code, what));
        match (operation, &bucket.access.policy) {
            (AccessOperation::GetPolicyStatus, _) if access::is_public(backend, bucket) => {
                Ok(buckets::policy_status(true))
            }
            (AccessOperation::GetPolicy | AccessOperation::GetPolicyStatus, None) => {
                missing(ErrorCode::NoSuchBucketPolicy, "policy")
            }
            (AccessOperation::GetPolicy, Some(text)) => Ok(buckets::policy(text)),
            (AccessOperation::GetPolicyStatus, Some(_)) => Ok(buckets::policy_status(false)),
            (AccessOperation::SetPolicy(text), _) => {
                let text = text.as_deref().map(without_unserved_actions);
                let parse = |text| AccessPolicy::parse(text, PolicyHolder::Bucket(&bucket.name));
                let parsed = text.as_deref().map(parse).transpose()?;
                let policy = text.as_deref().zip(parsed.as_ref());
                set_bucket_policy(backend, &self.caller, bucket, policy, false).await?;
                Ok(empty(StatusCode::NO_CONTENT))
            }
            (AccessOperation::GetBlock, _) => match bucket.access.public_access_block {
                Some(bits) => Ok(buckets::public_access_block(PublicAccessBlock(bits))),
                None => missing(ErrorCode::NoSuchPublicAccessBlockConfiguration, "public access block"),
            },
            (AccessOperation::SetBlock(block), _) => {
                set_public_access_block(backend, bucket, block).await?;
                Ok(empty(if block.is_some() {
                    StatusCode::OK
                } else {
                    StatusCode::NO_CONTENT
                }))
            }
        }
    }
}

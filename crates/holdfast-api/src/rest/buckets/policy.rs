//! The policy of a bucket: read, replace and remove it. S3 sees the same policy.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::buckets::{BucketPolicyJson, NewBucketPolicy};
use holdfast_client::types::status::Success;
use holdfast_core::types::bucket::Bucket;
use holdfast_objects::access::policy_review::bucket_policy_warnings;
use holdfast_objects::access::{self, WantedAction};
use holdfast_objects::buckets::policy::{set_bucket_policy, switches_unsigned_writes};
use holdfast_s3::policy::ready_made::public_read;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;

use super::InBucket;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PolicyOptions {
    /// Keep the bucket's setting for anonymous writes, even if by default a new policy would change it
    keep_unsigned_writes: Option<bool>,
}

fn policy_json(policy: Option<&str>, public: bool, warnings: Vec<String>) -> SortedJson<BucketPolicyJson> {
    SortedJson(BucketPolicyJson {
        status: Success::Success,
        policy: policy.map(str::to_owned),
        public,
        warnings,
    })
}

/// Get the policy of a bucket
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/policy", operation_id = "bucket_policy", tag = "buckets", params(InBucket),
    responses((status = 200, description = "The policy, if any", body = BucketPolicyJson), NoSuchBucket, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
) -> ApiResult<SortedJson<BucketPolicyJson>> {
    let wanted = WantedAction::on_bucket("GetBucketPolicy");
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    let is_public = access::has_public_policy(&app.backend, &bucket);
    let warnings = bucket_policy_warnings(&app.backend, &bucket).await;
    Ok(policy_json(bucket.access.policy.as_deref(), is_public, warnings))
}

/// Replace the policy of a bucket
///
/// Once answered, the policy holds on every node and gateway. A public policy without
/// `confirm_public` is a 409 `would_be_public`.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/policy", operation_id = "replace_bucket_policy", tag = "buckets",
    params(InBucket, PolicyOptions),
    request_body(content = NewBucketPolicy, example = json!({"public_prefix": "public/", "confirm_public": true})),
    responses(
        (status = 200, description = "Replaced", body = BucketPolicyJson),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn replace(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(options): Query<PolicyOptions>,
    body: Body,
) -> ApiResult<SortedJson<BucketPolicyJson>> {
    let new: NewBucketPolicy = document(body).await?;
    let wanted = WantedAction::on_bucket("PutBucketPolicy");
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    let text = match (new.policy, new.public_prefix) {
        (Some(text), None) => text,
        (None, Some(prefix)) => public_read(&bucket.name, &prefix)?,
        _ => {
            return Err(Problem::bad_request(
                "the body must have either `policy` or `public_prefix`",
                "send one of them, or use DELETE to remove the policy",
            ));
        }
    };
    let text = AccessPolicy::text_of(text.as_bytes())?;
    let parsed = AccessPolicy::parse(text, PolicyHolder::Bucket(&bucket.name))?;
    let (is_public, keeps) = (parsed.is_public(), options.keep_unsigned_writes == Some(true));
    if is_public && !new.confirm_public {
        let may_open = !keeps && parsed.allows_writes_to_everybody();
        let writers = if may_open && switches_unsigned_writes(&app.backend, &caller).await? {
            ", and turns on unsigned writes, so that anybody may write or delete there"
        } else if parsed.lets_every_key_write() {
            ", and lets every access key of any team write or delete there"
        } else {
            ""
        };
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "would_be_public",
            format!(
                "this policy opens {} to everybody who can reach the cluster{writers}",
                bucket.name
            ),
            "if that is meant, send it again with `confirm_public: true`",
        ));
    }
    let access = set_bucket_policy(&app.backend, &caller, &bucket, Some((text, &parsed)), keeps).await?;
    let changed = Bucket {
        access,
        ..Bucket::clone(&bucket)
    };
    let mut warnings = bucket_policy_warnings(&app.backend, &changed).await;
    warnings.extend(parsed.prefix_warnings());
    Ok(policy_json(Some(text), is_public, warnings))
}

/// Remove the policy of a bucket
#[utoipa::path(
    delete, path = "/v1/buckets/{bucket}/policy", operation_id = "remove_bucket_policy", tag = "buckets",
    params(InBucket, PolicyOptions),
    responses(
        (status = 200, description = "The bucket has no policy now", body = BucketPolicyJson),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn remove(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(options): Query<PolicyOptions>,
) -> ApiResult<SortedJson<BucketPolicyJson>> {
    let wanted = WantedAction::on_bucket("DeleteBucketPolicy");
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    let keeps = options.keep_unsigned_writes == Some(true);
    set_bucket_policy(&app.backend, &caller, &bucket, None, keeps).await?;
    Ok(policy_json(None, false, Vec::new()))
}

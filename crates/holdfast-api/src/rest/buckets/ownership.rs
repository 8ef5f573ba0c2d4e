//! The user who owns a bucket, its ACL and public access block, and whether it takes unsigned writes.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::buckets::{OwnershipAnswer, OwnershipChange, OwnershipJson};
use holdfast_client::types::status::Success;
use holdfast_core::types::bucket::BucketAccess;
use holdfast_objects::access::{self, WantedAction, acl_of, block_of, ownership_of, takes_unsigned_writes};
use holdfast_objects::admin::bucket_owners::give_bucket;
use holdfast_objects::buckets::ownership::{set_bucket_acl, set_object_ownership, set_public_access_block};
use holdfast_s3::model::acl::{Acl, ObjectOwnership, RequestedAcl};
use holdfast_s3::policy::public_access::{PublicAccessBlock, SWITCHES};

use super::InBucket;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use crate::rest::{App, By};

pub(crate) fn ownership_json(access: &BucketAccess) -> OwnershipJson {
    OwnershipJson {
        user: access.ownership.user.as_deref().map(str::to_owned),
        object_ownership: ownership_of(access).name().into(),
        public_acl: acl_of(access).is_public(),
        unsigned_writes: takes_unsigned_writes(access),
        writers_replace_all: access
            .ownership
            .acl
            .as_deref()
            .is_some_and(Acl::lets_writers_replace_all),
    }
}

fn answer(access: &BucketAccess) -> SortedJson<OwnershipAnswer> {
    SortedJson(OwnershipAnswer {
        status: Success::Success,
        ownership: ownership_json(access),
        acl: None,
        public_access_block: None,
    })
}

/// Get the owner of a bucket, its object ownership, ACL and public access block
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/ownership", operation_id = "bucket_ownership", tag = "buckets", params(InBucket),
    responses((status = 200, description = "The ownership", body = OwnershipAnswer), NoSuchBucket, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
) -> ApiResult<SortedJson<OwnershipAnswer>> {
    let open =
        |action| access::open_bucket_for_operator(&app.backend, &caller, &bucket, WantedAction::on_bucket(action));
    let mut answer = answer(&open("GetBucketOwnershipControls").await?.access);
    if let Ok(bucket) = open("GetBucketAcl").await {
        answer.0.acl = Some(acl_of(&bucket.access).named_grants());
    }
    if let Ok(bucket) = open("GetBucketPublicAccessBlock").await {
        answer.0.public_access_block = Some(block_of(&bucket.access).names());
    }
    Ok(answer)
}

/// Change the owner of a bucket, its object ownership, ACL, public access block or unsigned writes
///
/// Once answered, the change holds on every node and gateway.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/ownership", operation_id = "change_bucket_ownership", tag = "buckets",
    params(InBucket), request_body(content = OwnershipChange, example = json!({"object_ownership": "ObjectWriter"})),
    responses(
        (status = 200, description = "Changed", body = OwnershipAnswer),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<OwnershipAnswer>> {
    let (backend, new) = (&app.backend, document::<OwnershipChange>(body).await?);
    let open = |action| access::open_bucket(backend, &caller, &bucket, WantedAction::on_bucket(action));
    let access = match (
        new.user,
        new.object_ownership,
        new.unsigned_writes,
        new.acl,
        new.public_access_block,
    ) {
        (Some(user), None, None, None, None) => {
            let operator = caller.require_operator()?;
            caller.source.audit(|record| record.subject = format!("{user:.64}"));
            // Opens the bucket for `PutBucketPolicy`, which the present owner cannot deny to the operator.
            let bucket = open("PutBucketPolicy").await?;
            give_bucket(backend, operator, &bucket, (!user.is_empty()).then_some(&user)).await?
        }
        (None, None, Some(is_on), None, None) => {
            let state = if is_on { "on" } else { "off" };
            caller
                .source
                .audit(|record| record.detail = format!("unsigned writes {state}"));
            let operator = caller.require_operator()?;
            let bucket = open("PutBucketPolicy").await?;
            access::set_unsigned_writes(backend, operator, &bucket, is_on).await?
        }
        (None, Some(name), None, None, None) => {
            caller.source.audit_as("PutBucketOwnershipControls");
            let bucket = open("PutBucketOwnershipControls").await?;
            set_object_ownership(backend, &bucket, ObjectOwnership::from_name(&name)?, true).await?
        }
        (None, None, None, Some(grants), None) => {
            caller.source.audit_as("PutBucketAcl");
            let acl = RequestedAcl::from_named_grants(&grants)?;
            set_bucket_acl(backend, &open("PutBucketAcl").await?, &acl).await?
        }
        (None, None, None, None, Some(switches)) => {
            caller.source.audit_as(if switches.is_empty() {
                "DeletePublicAccessBlock"
            } else {
                "PutPublicAccessBlock"
            });
            let block = PublicAccessBlock::from_names(&switches).ok_or_else(|| {
                let message = format!("a public access block has only the switches {}", SWITCHES.join(", "));
                Problem::bad_request(message, "choose from these")
            })?;
            let bucket = open("PutBucketPublicAccessBlock").await?;
            set_public_access_block(backend, &bucket, (!switches.is_empty()).then_some(block)).await?
        }
        _ => {
            return Err(Problem::bad_request(
                "the body must have exactly one of `user`, `object_ownership`, `unsigned_writes`, `acl` and \
                 `public_access_block`",
                "send one of them",
            ));
        }
    };
    Ok(answer(&access))
}

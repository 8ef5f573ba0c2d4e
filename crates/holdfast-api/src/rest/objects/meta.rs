//! Everything known about a key, without its body.

use axum::extract::State;
use axum::response::IntoResponse;
use holdfast_client::types::objects::KeyInfo;
use holdfast_client::types::status::ProblemJson;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::access::{self, WantedAction};
use holdfast_objects::features::expiry::expiration;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::object::{ReadOptions, with_context};
use super::object_json::key_info;
use super::put::Target;
use super::version_query::VersionQuery;
use crate::json::{SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::problem_responses::{BadRequest, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

/// Body of a 404. Unknown key: its causal context. Unknown bucket: an error
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = MissingKey)]
#[expect(
    dead_code,
    reason = "only its schema is used; responses are built from the two types"
)]
pub(crate) enum MissingKey {
    Key(KeyInfo),
    Bucket(ProblemJson),
}

/// Get the metadata of a key
///
/// Returns everything known about the key, even if the object was deleted, but no body.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/meta/{*key}", operation_id = "key_info", tag = "objects",
    params(Target, VersionQuery, ("r" = Option<u8>, Query, nullable = false, maximum = 255, description = "Number of replicas to ask instead of the bucket's `r`")),
    responses(
        (status = 200, description = "Everything known about the key, including deletions", body = KeyInfo,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        (status = 404, description = "The key has never existed, or the bucket does not exist", body = MissingKey),
        BadRequest, ReadFaults,
    )
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(options): Query<ReadOptions>,
    Query(version): Query<VersionQuery>,
) -> ApiResult {
    let version = version.id()?;
    let opened = access::open_object(
        &app.backend,
        &caller,
        &bucket,
        WantedAction::get(&key).at(version.as_ref()),
    )
    .await?;
    let object = ObjectRef::of(&opened);
    let got = object.record(options.r, WantedBodies::None).await?;
    let token = object.token(got.record.context());
    let status = if got.record.siblings().is_empty() {
        StatusCode::NOT_FOUND
    } else {
        StatusCode::OK
    };
    let mut info = key_info(object, &got, &token);
    if let (Some(sibling), None) = (got.record.visible(), &version) {
        info.expires = expiry_ms(object, sibling).await.map(time);
    }
    Ok(with_context((status, SortedJson(info)).into_response(), &token))
}

/// Returns when an object expires. As for S3's `x-amz-expiration`, `None` if the rules or the tags cannot be read.
async fn expiry_ms(object: ObjectRef<'_>, sibling: &Sibling) -> Option<u64> {
    let rules = object
        .backend()
        .rules_of::<LifecycleRules>(object.bucket())
        .await
        .ok()??;
    let tags = object.changed_tags().await.ok()?.of(sibling);
    let expiration = expiration(object, &rules, sibling.content.size, sibling.modified_ms(), &tags)?;
    Some(expiration.at_ms)
}

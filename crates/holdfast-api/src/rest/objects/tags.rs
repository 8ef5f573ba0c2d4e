//! Reads and replaces the tags of an object.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::objects::{NewObjectTags, ObjectTagsJson};
use holdfast_client::types::status::Success;
use holdfast_objects::access::{self, WantedAction};
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;

use super::put::Target;
use super::version_query::VersionQuery;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchObject, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

fn answer(object: ObjectRef<'_>, version: VersionName, tags: Tags) -> SortedJson<ObjectTagsJson> {
    SortedJson(ObjectTagsJson {
        status: Success::Success,
        bucket: object.bucket().name.clone(),
        key: object.key().to_owned(),
        version_id: object.shown_name(version).map(|name| name.to_string()),
        tags: tags.0,
    })
}

/// Get the tags of an object
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/tags/{*key}", operation_id = "object_tags", tag = "objects",
    params(Target, VersionQuery),
    responses((status = 200, description = "Its tags", body = ObjectTagsJson), BadRequest, NoSuchObject, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(version): Query<VersionQuery>,
) -> ApiResult<SortedJson<ObjectTagsJson>> {
    let version = version.id()?;
    let wanted = WantedAction::on_object("GetObjectTagging", &key).at(version.as_ref());
    let opened = access::open_object(&app.backend, &caller, &bucket, wanted).await?;
    let (version, tags) = ObjectRef::of(&opened).tags().await?;
    Ok(answer(ObjectRef::of(&opened), version, tags))
}

/// Replace the tags of an object
///
/// The object keeps its ETag and its date. An empty set removes all tags.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/tags/{*key}", operation_id = "replace_object_tags", tag = "objects",
    params(Target, VersionQuery),
    request_body(content = NewObjectTags, example = json!({"tags": {"team": "kelp"}})),
    responses(
        (status = 200, description = "Replaced", body = ObjectTagsJson),
        BadRequest, NoSuchObject, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn replace(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(version): Query<VersionQuery>,
    body: Body,
) -> ApiResult<SortedJson<ObjectTagsJson>> {
    // Rejects an empty body, because a forgotten one must not remove the tags.
    let new = document::<Option<NewObjectTags>>(body).await?;
    let new = new.ok_or_else(|| Problem::bad_request("the body has no tags", "send `tags`; {} removes all"))?;
    let (tags, version) = (Tags::for_object(new.tags.into_iter().collect())?, version.id()?);
    let wanted = WantedAction {
        request_tags: Some(&tags),
        ..WantedAction::on_object("PutObjectTagging", &key).at(version.as_ref())
    };
    let opened = access::open_object(&app.backend, &caller, &bucket, wanted).await?;
    let version = ObjectRef::of(&opened)
        .with_caller(&caller)
        .set_tags(Some(tags.clone()))
        .await?;
    Ok(answer(ObjectRef::of(&opened), version, tags.clone()))
}

//! Lists the objects whose data are known to be lost.

use axum::extract::State;
use futures_util::{StreamExt, stream};
use holdfast_client::types::repair::{LostKeyJson, LostPage};
use holdfast_client::types::status::Success;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::FeatureState;
use holdfast_objects::features::lost_objects::{self, MARK_PREFIX};
use holdfast_objects::names::versions::own_name;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{BadRequest, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

/// Concurrent reads for the names of imported versions. They bound the wait for a page if homes are slow.
const NAME_LOOKUPS_MAX: usize = 64;

/// Selects a page of the list of lost objects.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LostQuery {
    /// Where to continue, as in `next` of the previous page
    #[serde(default)]
    after: String,
}

/// List the objects whose data are lost
///
/// No node has an intact copy of their record, small body or some chunk, or their encryption key is gone. The
/// list has what reads and repairs have found, in pages of 1,000, without what was written again or
/// deleted since. In a bucket with versions, each lost version is listed until it is removed by its id. Needs an operator.
#[utoipa::path(
    get, path = "/v1/lost-objects", operation_id = "list_lost_objects", tag = "cluster", params(LostQuery),
    responses((status = 200, description = "A page", body = LostPage), BadRequest, ReadFaults)
)]
pub(crate) async fn list(State(app): App, by: By, Query(query): Query<LostQuery>) -> ApiResult<SortedJson<LostPage>> {
    let operator = by.require_operator()?;
    if !query.after.is_empty() && !query.after.starts_with(MARK_PREFIX) {
        return Err(Problem::bad_request(
            "`after` is no position in this list",
            "use `next` of the previous page",
        ));
    }
    let lost = &FeatureState::of(&app.backend).lost;
    let (marks, next) = lost.current_marks(operator, &query.after).await?;
    Ok(SortedJson(LostPage {
        status: Success::Success,
        objects: lost_keys_json(&app.backend, marks.into_iter().map(|mark| mark.object).collect()).await,
        next,
    }))
}

pub(super) async fn lost_keys_json(backend: &Backend, lost: Vec<lost_objects::LostKey>) -> Vec<LostKeyJson> {
    let keys = stream::iter(lost).map(|key| lost_key_json(backend, key));
    keys.buffered(NAME_LOOKUPS_MAX).collect().await
}

async fn lost_key_json(backend: &Backend, from: lost_objects::LostKey) -> LostKeyJson {
    // If an imported version's name cannot be read, the report uses our own id instead of failing.
    let name = backend.version_name(&from.bucket, &from.key, from.version).await;
    let name = name.ok().flatten().unwrap_or(own_name(from.version));
    // With versioning, a null version is listed with its id too: deleting just the key would hide the current version.
    let registry = backend.cached_registry();
    let is_plain = registry
        .bucket(&from.bucket)
        .is_none_or(|bucket| !bucket.settings.versioning.has_versions());
    LostKeyJson {
        version_id: (!is_plain || !from.version.is_null()).then(|| name.to_string()),
        bucket: from.bucket,
        key: from.key,
    }
}

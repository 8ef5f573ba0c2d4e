//! Lists versions, and brings objects back: by undelete, by restoring a version, or by the plan of a rewind.

use axum::extract::{Path, State};
use holdfast_client::types::status::Success;
use holdfast_client::types::versions::{
    ListedVersionJson, RewindAction, RewindChange, RewindPage, Undeleted, VersionPageJson,
};
use holdfast_objects::access::WantedAction;
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::history::{HistoryEntry, RewindStep, VersionHistory};
use holdfast_objects::operations::{self, ObjectRef};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::list::{KeyQuery, ListOptions};
use super::lock::retention_json;
use super::object::written;
use super::object_json::WriteAnswer;
use super::put::{ConditionHeaders, Target, WriteQuery};
use super::version_query::time_of;
use crate::json::{SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{
    AnyConflict, BadRequest, ConditionFaults, NoSuchBucket, NoSuchObject, ReadFaults, WriteFaults,
};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::validation::object::{key_range, named_version, page_entries, position_of};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AfterVersion {
    /// Continue within the key `after`, as in `next_version` of the previous page
    after_version: Option<String>,
}

/// List versions
///
/// Returns a page of versions and delete markers, by key, and within a key the newest first. Continue with
/// `after` = `next` and `after_version` = `next_version`.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/versions", operation_id = "list_versions", tag = "objects",
    params(InBucket, ListOptions, KeyQuery, AfterVersion),
    responses((status = 200, description = "A page of versions", body = VersionPageJson), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn list(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(options): Query<ListOptions>,
    Query(KeyQuery { key }): Query<KeyQuery>,
    Query(after_version): Query<AfterVersion>,
) -> ApiResult<SortedJson<VersionPageJson>> {
    let keys = key_range(key.as_deref(), &options.prefix, &options.delimiter)?;
    let history = VersionHistory::open(&app.backend, &caller, &bucket, keys, options.count_max()).await?;
    page_of_history(&app.backend, &history, &options, after_version).await
}

pub(super) async fn page_of_history(
    backend: &Backend,
    history: &VersionHistory<'_>,
    options: &ListOptions,
    AfterVersion { after_version }: AfterVersion,
) -> ApiResult<SortedJson<VersionPageJson>> {
    let after = position_of(backend, &history.bucket, &options.after, after_version.as_deref()).await?;
    let page = history.page(after, options.count_max()).await?;
    Ok(SortedJson(VersionPageJson {
        status: Success::Success,
        bucket: history.bucket.name.clone(),
        versions: page.entries.into_iter().map(version_json).collect(),
        prefixes: page.prefixes,
        next_version: page.next.as_ref().and_then(|next| next.version_marker()),
        next: page.next.map(|next| next.key),
    }))
}

fn version_json(entry: HistoryEntry) -> ListedVersionJson {
    ListedVersionJson {
        key: entry.key,
        version_id: entry.version.to_string(),
        latest: entry.is_latest,
        delete_marker: entry.is_marker,
        size: entry.size,
        etag: entry.etag,
        modified: time(entry.modified_ms),
        retention: entry.lock.retention.map(retention_json),
        legal_hold: entry.lock.legal_hold.filter(|is_on| *is_on),
    }
}

/// Undelete an object
///
/// Removes the delete markers above its newest version. For a client without the right to remove
/// versions, it restores that version instead. It is 404 if no version is left.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/undelete/{*key}", operation_id = "undelete_object", tag = "objects", params(Target),
    responses(
        (status = 200, description = "The object exists", body = Undeleted),
        BadRequest, NoSuchObject, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn undelete(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
) -> ApiResult<SortedJson<Undeleted>> {
    let undeleted = VersionHistory::undelete(&app.backend, &caller, &bucket, &key).await?;
    Ok(SortedJson(Undeleted {
        status: Success::Success,
        bucket,
        key,
        version_id: undeleted.version.to_string(),
        markers_removed: undeleted.markers_removed,
        copied: undeleted.is_copy,
    }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RestoreQuery {
    /// The version to copy
    version_id: String,
}

/// Restore a version
///
/// Copies it to a new current version, with its metadata, tags and encryption. Its ACL and its lock are
/// those of any new object. Nothing is removed, so versioning must be enabled.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/restore/{*key}", operation_id = "restore_version", tag = "objects",
    params(
        Target, RestoreQuery, ConditionHeaders,
        ("Holdfast-Request-Id" = Option<String>, Header, nullable = false, description = "Identifies the write. Send the same id when you retry"),
    ),
    responses(
        (status = 201, description = "Written", body = WriteAnswer,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        BadRequest, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn restore(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(query): Query<RestoreQuery>,
    headers: HeaderMap,
) -> ApiResult {
    let version = &named_version(&query.version_id)?;
    let wanted = WantedAction::put_with(&key, &headers);
    let bucket = operations::open_bucket_for_restore(&app.backend, &caller, &bucket, wanted, version).await?;
    let object = ObjectRef::new(&app.backend, &bucket, &key).with_caller(&caller);
    let options = WriteQuery::default().of(object, &caller, "restore", &headers).await?;
    let restored = object.restore(&caller, version, options).await?;
    Ok(written(StatusCode::CREATED, object, &restored.outcome))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RewindQuery {
    /// The past time to whose state the objects shall be restored
    #[param(format = DateTime)]
    to: String,
    /// Only keys with this prefix
    #[serde(default)]
    prefix: String,
    /// Only keys after this one, as in `next` of the previous page
    #[serde(default)]
    after: String,
    /// Most keys to compare. Default and maximum: 1,000
    #[param(format = Int64, maximum = 4294967295u32)]
    limit: Option<u32>,
}

/// A page of what a rewind would change
#[derive(Serialize, ToSchema)]
#[schema(as = RewindPlan)]
pub(crate) struct RewindAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    #[schema(inline)]
    page: RewindPage,
    /// On the first page: why the bucket may lack objects of that time, apart from its lifecycle rules
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Plan a rewind
///
/// Changes nothing. Returns a page of the keys that differ from what they were at a time. To carry the plan
/// out, restore each `version_id`, and delete the other keys.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/rewind", operation_id = "plan_rewind", tag = "objects",
    params(InBucket, RewindQuery, KeyQuery),
    responses(
        (status = 200, description = "A page of changes. It may be empty and have a `next`", body = RewindAnswer),
        BadRequest, NoSuchBucket, AnyConflict, ReadFaults,
    )
)]
pub(crate) async fn plan_rewind(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(query): Query<RewindQuery>,
    Query(KeyQuery { key }): Query<KeyQuery>,
) -> ApiResult<SortedJson<RewindAnswer>> {
    let (to_ms, count_max) = (time_of("to", &query.to)?.last_unix_ms(), page_entries(query.limit));
    let keys = key_range(key.as_deref(), &query.prefix, "")?;
    let history = VersionHistory::open(&app.backend, &caller, &bucket, keys, count_max).await?;
    let page = history.page_to_rewind(to_ms, &query.after, count_max).await?;
    Ok(SortedJson(RewindAnswer {
        page: RewindPage {
            status: Success::Success,
            bucket,
            examined: page.examined,
            changes: page.steps.into_iter().map(change_json).collect(),
            unknown: page.unknown,
            kept_since: page.kept_since_ms.map(time),
            next: page.next,
        },
        warnings: page.warnings,
    }))
}

fn change_json(step: RewindStep) -> RewindChange {
    let (action, entry) = match step {
        RewindStep::Restore(entry) => (RewindAction::Restore, entry),
        RewindStep::Undelete(entry) => (RewindAction::Undelete, entry),
        RewindStep::Delete(entry) => (RewindAction::Delete, entry),
    };
    RewindChange {
        key: entry.key,
        action,
        version_id: (action != RewindAction::Delete).then(|| entry.version.to_string()),
        size: entry.size,
        modified: time(entry.modified_ms),
    }
}

//! Orphans, the objects of deleted buckets (rule B5): count, list, recover and discard them.

use axum::extract::{Path, State};
use holdfast_client::types::repair::{OrphanCount, OrphanCounts, OrphanRemoved};
use holdfast_client::types::status::{ProblemJson, Success};
use holdfast_client::types::versions::VersionPageJson;
use holdfast_core::types::ids::BucketId;
use holdfast_objects::access::{self, Caller, OpenBucket, WantedAction};
use holdfast_objects::admin::orphans::{deleted_bucket, discard_orphan, recover_orphan};
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::ObjectRef;
use holdfast_objects::operations::history::VersionHistory;
use http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;

use super::list::{ListOptions, PageAnswer, page_of};
use super::versions::{AfterVersion, page_of_history};
use crate::json::{NodeNames, SortedJson};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, NoSuchObject, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::validation::object::{key_range, validate_key};

/// The deleted bucket in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct DeletedBucketPath {
    /// Id of the deleted bucket
    #[param(example = "6f1c2b7a9d3e4f50")]
    id: String,
}

/// Selects an orphan.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OrphanQuery {
    /// Key of the orphan
    #[param(min_length = 1, max_length = 1024, example = "cat.jpg")]
    key: String,
}

/// Where an orphan goes.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RecoveryQuery {
    /// The bucket that gets the object
    #[param(
        min_length = 3,
        max_length = 63,
        pattern = "^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$",
        example = "photos"
    )]
    bucket: String,
}

/// Count the orphans on a node
///
/// Orphans are objects that nodes took while they could not hear that the bucket was deleted. Needs an operator, like all requests about orphans.
#[utoipa::path(
    get, path = "/v1/orphans", operation_id = "count_orphans", tag = "buckets",
    responses((status = 200, description = "The orphans on this node", body = OrphanCounts), NotThisNode, ReadFaults)
)]
pub(crate) async fn count(State(app): App, caller: By) -> ApiResult<SortedJson<OrphanCounts>> {
    let operator = caller.require_operator()?;
    let backend = &app.backend;
    backend.require_node("orphans")?;
    let mut buckets = Vec::new();
    for (id, count) in app.orphans.count(backend).await? {
        let bucket = deleted_bucket(backend, operator, id);
        buckets.push(OrphanCount {
            id: id.to_string(),
            name: bucket.map(|bucket| bucket.name.clone()).unwrap_or_default(),
            objects: count.objects,
            bytes: count.bytes,
        });
    }
    Ok(SortedJson(OrphanCounts {
        status: Success::Success,
        node: NodeNames::of(backend).node(backend.server.view().node),
        buckets,
    }))
}

/// List the orphans of a deleted bucket
///
/// Asks all replicas, so all nodes must be up.
#[utoipa::path(
    get, path = "/v1/orphans/{id}", operation_id = "list_orphans", tag = "buckets",
    params(DeletedBucketPath, ListOptions),
    responses((status = 200, description = "A page of orphans", body = PageAnswer), NoSuchObject, NotThisNode, ReadFaults)
)]
pub(crate) async fn list(
    State(app): App,
    caller: By,
    Path(path): Path<DeletedBucketPath>,
    Query(options): Query<ListOptions>,
) -> ApiResult<SortedJson<PageAnswer>> {
    page_of(&app.backend, &path.open(&app.backend, &caller)?, options).await
}

/// List the orphans of a deleted bucket with all their versions
///
/// Also shows delete markers, and the keys that they hide. All nodes must be up.
#[utoipa::path(
    get, path = "/v1/orphans/{id}/versions", operation_id = "list_orphaned_versions", tag = "buckets",
    params(DeletedBucketPath, ListOptions, AfterVersion),
    responses(
        (status = 200, description = "A page of versions", body = VersionPageJson),
        NoSuchObject, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn list_versions(
    State(app): App,
    caller: By,
    Path(path): Path<DeletedBucketPath>,
    Query(options): Query<ListOptions>,
    Query(after_version): Query<AfterVersion>,
) -> ApiResult<SortedJson<VersionPageJson>> {
    let deleted = path.open(&app.backend, &caller)?;
    let keys = key_range(None, &options.prefix, &options.delimiter)?;
    let history = VersionHistory::of_orphans(&app.backend, &caller, deleted, keys);
    page_of_history(&app.backend, &history, &options, after_version).await
}

/// Recover an orphan
///
/// Moves it into a bucket, unless another object has its key there. Versions and delete markers are copied from old
/// to new, with their locks.
#[utoipa::path(
    post, path = "/v1/orphans/{id}", operation_id = "recover_orphan", tag = "buckets",
    params(DeletedBucketPath, OrphanQuery, RecoveryQuery),
    responses(
        (status = 200, description = "Recovered", body = OrphanRemoved),
        (status = 412, description = "Another object has this key; the orphan stays", body = ProblemJson),
        (status = 413, description = "The orphan is larger than 5 GiB", body = ProblemJson),
        NoSuchObject, NotThisNode, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn recover(
    State(app): App,
    caller: By,
    Path(path): Path<DeletedBucketPath>,
    Query(OrphanQuery { key }): Query<OrphanQuery>,
    Query(RecoveryQuery { bucket }): Query<RecoveryQuery>,
) -> ApiResult<SortedJson<OrphanRemoved>> {
    let deleted = path.open(&app.backend, &caller)?;
    validate_key(&key)?;
    let into = access::open_bucket(&app.backend, &caller, &bucket, WantedAction::put(&key)).await?;
    let recovered = recover_orphan(ObjectRef::new(&app.backend, &deleted, &key), &into).await;
    let outcome = recovered.map_err(|error| match Problem::from(error) {
        problem if problem.status == StatusCode::PRECONDITION_FAILED => Problem {
            message: format!("the bucket {bucket} has another object {key}"),
            what_to_do: "recover the orphan into another bucket, or discard it",
            ..problem
        },
        problem => problem,
    })?;
    Ok(SortedJson(OrphanRemoved {
        status: Success::Success,
        key,
        recovered_as: outcome.recovered_as,
        locked: outcome.locked,
    }))
}

/// Discard an orphan
///
/// Discards all its versions. Locked ones stay, and the answer is then 403 `locked`.
#[utoipa::path(
    delete, path = "/v1/orphans/{id}", operation_id = "discard_orphan", tag = "buckets",
    params(DeletedBucketPath, OrphanQuery),
    responses(
        (status = 200, description = "Deleted for good", body = OrphanRemoved),
        NoSuchObject, NotThisNode, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn discard(
    State(app): App,
    caller: By,
    Path(path): Path<DeletedBucketPath>,
    Query(OrphanQuery { key }): Query<OrphanQuery>,
) -> ApiResult<SortedJson<OrphanRemoved>> {
    let deleted = path.open(&app.backend, &caller)?;
    validate_key(&key)?;
    let locked = discard_orphan(ObjectRef::new(&app.backend, &deleted, &key))
        .await?
        .locked;
    if locked > 0 {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "locked",
            format!("the orphan {key} keeps its locked versions ({locked}); the others were discarded"),
            "discard it when the locks have ended; `holdfast bucket orphans` shows when",
        ));
    }
    Ok(SortedJson(OrphanRemoved {
        status: Success::Success,
        key,
        recovered_as: Vec::new(),
        locked,
    }))
}

impl DeletedBucketPath {
    fn open(&self, backend: &Backend, caller: &Caller) -> ApiResult<OpenBucket> {
        let operator = caller.require_operator()?;
        backend.require_node("orphans")?;
        let unknown = || {
            Problem::new(
                StatusCode::NOT_FOUND,
                "no_such_bucket",
                format!("no deleted bucket has the id {}", self.id),
                "take the id from `holdfast bucket orphans`",
            )
        };
        let id = u64::from_str_radix(&self.id, 16).map_err(|_| unknown())?;
        deleted_bucket(backend, operator, BucketId(id)).ok_or_else(unknown)
    }
}

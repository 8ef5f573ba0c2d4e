//! Imports: begin, follow, steer and finish them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::imports::{
    ChangeImport, FinishImport, ImportKeys, ImportList, ImportProblem, ImportStage, ImportStatus, ImportedKeys,
    StartImport,
};
use holdfast_client::types::status::Success;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::features::imports::{self, ImportChange, ImportPhase, ImportReport};
use holdfast_objects::features::remotes::BucketSource;

use super::InBucket;
use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{
    AnyConflict, BadRequest, NoSuchBucket, NotThisNode, ReadFaults, SourceFaults, WriteFaults,
};
use crate::rest::{App, By};
use crate::validation::create_bucket_request;
use crate::validation::object::validate_key;

type ImportAnswer = ApiResult<SortedJson<ImportList>>;

fn import_list(reports: impl IntoIterator<Item = ImportReport>) -> SortedJson<ImportList> {
    let mut imports: Vec<_> = reports.into_iter().map(import_status).collect();
    imports.sort_by(|one, other| one.bucket.cmp(&other.bucket));
    SortedJson(ImportList {
        status: Success::Success,
        imports,
    })
}

fn problem_json((key, reason): (String, String)) -> ImportProblem {
    ImportProblem { key, reason }
}

fn import_status(report: ImportReport) -> ImportStatus {
    let (progress, found) = (&report.progress, report.progress.findings());
    let (remote, source_bucket) = report.source.map(|it| (it.remote, it.bucket)).unwrap_or_default();
    ImportStatus {
        bucket: report.bucket,
        remote,
        source_bucket,
        stage: match report.stage {
            ImportPhase::Paused => ImportStage::Paused,
            ImportPhase::Copying => ImportStage::Copying,
            ImportPhase::Following => ImportStage::Following,
            ImportPhase::Verifying => ImportStage::Verifying,
            ImportPhase::Verified => ImportStage::Verified,
            ImportPhase::StillChanging => ImportStage::StillChanging,
            ImportPhase::Finished => ImportStage::Finished,
        },
        node: Some(progress.node.clone()).filter(|name| !name.is_empty()),
        updated: (progress.updated_ms > 0).then(|| time(progress.updated_ms)),
        passes: progress.passes,
        versions_done: progress.done.versions,
        bytes_done: progress.done.bytes,
        versions_total: progress.total.map(|total| total.versions),
        bytes_total: progress.total.map(|total| total.bytes),
        versions_unlisted: found.unlisted,
        versions_copied: progress.copied.versions,
        bytes_copied: progress.copied.bytes,
        bytes_per_second: progress.bytes_per_second,
        seconds_left: progress.seconds_left,
        failure: progress.failure.clone(),
        deletions_held: progress.deletions_held,
        problem_count: found.problems.count,
        problems: found.problems.first.iter().cloned().map(problem_json).collect(),
        left_out_count: found.left_out,
        conflict_count: found.conflicts.count,
        conflicts: found.conflicts.first.iter().map(|(key, _)| key.clone()).collect(),
    }
}

/// Checks that a bucket's name is one that clients can use, so that no request reaches a hidden bucket.
fn check_name(bucket: &str) -> ApiResult<()> {
    create_bucket_request::validate(bucket, &CreateBucket::default())
}

/// List the imports
#[utoipa::path(
    get, path = "/v1/imports", operation_id = "list_imports", tag = "imports",
    responses((status = 200, description = "All imports, finished ones too, sorted by bucket", body = ImportList), NotThisNode, ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ImportAnswer {
    let operator = caller.require_operator()?;
    Ok(import_list(imports::all(&app.backend, operator).await?))
}

/// Begin an import
///
/// Creates the bucket with the versioning and the object lock of the source's bucket, but with no default retention
/// or other configuration. It is 409 if the bucket exists, unless it has this source already.
#[utoipa::path(
    put, path = "/v1/imports/{bucket}", operation_id = "start_import", tag = "imports", params(InBucket),
    request_body = StartImport,
    responses(
        (status = 200, description = "The import", body = ImportList),
        BadRequest, SourceFaults, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn start(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ImportAnswer {
    let operator = caller.require_operator()?;
    let asked: StartImport = document(body).await?;
    check_name(&bucket)?;
    let source = BucketSource {
        remote: asked.remote,
        bucket: asked.source_bucket.unwrap_or_else(|| bucket.clone()),
    };
    if source.remote.is_empty() {
        return Err(Problem::bad_request(
            "the request names no remote",
            "set `remote` to a name from GET /v1/remotes",
        )
        .naming_route());
    }
    // Other stores allow more bucket names than Holdfast does, but the source's must stay one segment of a path.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(3..=255).contains(&source.bucket.len()) || !source.bucket.bytes().all(is_plain) {
        return Err(Problem::bad_request(
            "source_bucket is not the name of a bucket",
            "use 3 to 255 letters, digits, dots, hyphens and underscores",
        ));
    }
    let report = imports::start(&app.backend, operator, &caller, &bucket, &source, asked.paused).await?;
    Ok(import_list([report]))
}

/// Pause, resume or verify an import
#[utoipa::path(
    patch, path = "/v1/imports/{bucket}", operation_id = "change_import", tag = "imports", params(InBucket),
    request_body = ChangeImport,
    responses(
        (status = 200, description = "The import", body = ImportList),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ImportAnswer {
    let operator = caller.require_operator()?;
    let asked: ChangeImport = document(body).await?;
    check_name(&bucket)?;
    let change = ImportChange {
        paused: asked.paused,
        leave_out: asked.leave_out,
        allow_deletions: asked.allow_deletions,
        verify: asked.verify,
    };
    Ok(import_list([
        imports::change(&app.backend, operator, &bucket, &change).await?
    ]))
}

/// Import some keys now
///
/// Later passes keep them current, even if the source's listings hide them.
#[utoipa::path(
    post, path = "/v1/imports/{bucket}/keys", operation_id = "import_keys", tag = "imports", params(InBucket),
    request_body = ImportKeys,
    responses(
        (status = 200, description = "The keys that were not copied", body = ImportedKeys),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn copy_keys(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<ImportedKeys>> {
    let operator = caller.require_operator()?;
    let ImportKeys { keys } = document(body).await?;
    check_name(&bucket)?;
    keys.iter().try_for_each(|key| validate_key(key))?;
    let problems = imports::copy_keys(&app.backend, operator, &bucket, keys).await?;
    Ok(SortedJson(ImportedKeys {
        status: Success::Success,
        problems: problems.into_iter().map(problem_json).collect(),
    }))
}

/// Finish an import
///
/// The bucket loses its source, and its lifecycle rules begin to act. It is 409 unless the stage is `verified`, there
/// are no problems and no held deletions, and any conflicts are accepted.
#[utoipa::path(
    post, path = "/v1/imports/{bucket}/finish", operation_id = "finish_import", tag = "imports", params(InBucket),
    request_body(content = Option<FinishImport>),
    responses(
        (status = 200, description = "The import, with its last figures", body = ImportList),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn finish(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ImportAnswer {
    let operator = caller.require_operator()?;
    let asked: FinishImport = document(body).await?;
    check_name(&bucket)?;
    let report = imports::finish(&app.backend, operator, &bucket, asked.accept_conflicts, asked.abandon).await?;
    Ok(import_list([report]))
}

//! The settings of backups and restores, and the report of the last backup.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::backups::{
    BackupBucket, BackupReport, BackupSettings, BackupStatus, FinishRestore, RememberArchive, RememberedArchive,
    RestoreAccess, RestoredAccess, RestoredBucket, StartRestore,
};
use holdfast_client::types::status::Success;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::features::backup::history::{BackupHistory, ReportedBackup};
use holdfast_objects::features::backup::restore_access::{self, AccessOptions};
use holdfast_objects::features::backup::restore_bucket::{self, BucketRestore, RestoreOutcome};
use holdfast_objects::features::backup::{BucketDefinition, export};
use holdfast_status::health::raise_unrecorded_backup;
use holdfast_status::json::view::backup_reports;
use http::header::CACHE_CONTROL;
use http::{HeaderName, HeaderValue};
use serde::Serialize;
use tracing::info;
use utoipa::ToSchema;

use super::InBucket;
use crate::http::{document, large_document};
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::{App, By};
use crate::validation::create_bucket_request;

/// The maximum size of a document with access keys. It fits about 100,000 keys with small policies.
pub(super) const ACCESS_BYTES_MAX: usize = 64 << 20;
/// The maximum size of a bucket's definition. It fits a policy and every kind of configuration at their limits.
const DEFINITION_BYTES_MAX: usize = 1 << 20;

fn backup_status(history: &BackupHistory) -> SortedJson<BackupStatus> {
    let [last, last_whole] = backup_reports(history);
    SortedJson(BackupStatus {
        status: Success::Success,
        last,
        last_whole,
    })
}

fn restored_bucket(outcome: RestoreOutcome) -> SortedJson<RestoredBucket> {
    SortedJson(RestoredBucket {
        status: Success::Success,
        is_continued: outcome.is_continued,
        is_finished: outcome.is_finished,
        inactive: outcome.inactive,
        warnings: outcome.warnings,
    })
}

/// All that a backup keeps besides objects. It has secrets
#[derive(Serialize, ToSchema)]
#[schema(as = BackupSettings)]
pub(crate) struct SettingsAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    settings: BackupSettings,
    /// A fingerprint of each named encryption key, to tell apart keys of the same name. Absent before release 0.5.0
    #[schema(required = false)]
    encryption_key_fingerprints: BTreeMap<String, String>,
}

/// Get the settings for a backup
///
/// Reads all buckets, access keys and settings from a majority. The answer has the secrets of keys, providers, webhooks
/// and remotes, but none of the cluster's own.
#[utoipa::path(
    get, path = "/v1/backup/settings", operation_id = "backup_settings", tag = "backups",
    responses((status = 200, description = "All that a backup keeps besides objects", body = SettingsAnswer), NotThisNode, ReadFaults)
)]
pub(crate) async fn settings(
    State(app): App,
    caller: By,
) -> ApiResult<([(HeaderName, HeaderValue); 1], SortedJson<SettingsAnswer>)> {
    let operator = caller.require_operator()?;
    let now_ms = unix_ms();
    let exported = export::read_settings(&app.backend, operator).await?;
    info!(by = caller.principal(), "the keys and settings were read for a backup");
    let buckets = exported.buckets.into_iter().map(|bucket| BackupBucket {
        name: bucket.name,
        versions: bucket.count.objects,
        bytes: bucket.count.bytes,
        gap: bucket.gap,
        definition: bucket.definition,
    });
    let settings = BackupSettings {
        status: Success::Success,
        cluster_id: app.backend.server.view().cluster,
        now_ms,
        buckets: buckets.collect(),
        access: exported.access,
        gaps: exported.gaps,
    };
    let answer = SortedJson(SettingsAnswer {
        settings,
        encryption_key_fingerprints: exported.encryption_key_fingerprints,
    });
    Ok(([(CACHE_CONTROL, HeaderValue::from_static("no-store"))], answer))
}

/// Get the last backups
#[utoipa::path(
    get, path = "/v1/backup/last", operation_id = "last_backup", tag = "backups",
    responses((status = 200, description = "The last backup, and the last whole one", body = BackupStatus), NotThisNode, ReadFaults)
)]
pub(crate) async fn last(State(app): App, caller: By) -> ApiResult<SortedJson<BackupStatus>> {
    caller.require_operator()?;
    Ok(backup_status(&BackupHistory::read(&app.backend).await?))
}

/// Report a backup
///
/// Status shows it, and warns when the last whole backup is too old. A report never replaces a whole backup that began
/// later.
#[utoipa::path(
    put, path = "/v1/backup/last", operation_id = "report_backup", tag = "backups", request_body = BackupReport,
    responses(
        (status = 200, description = "The last backup, and the last whole one", body = BackupStatus),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn report(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<BackupStatus>> {
    let operator = caller.require_operator()?;
    let report: BackupReport = document(body).await?;
    if report.archive.is_empty() || report.began_ms == 0 {
        return Err(Problem::bad_request(
            "a report needs `archive` and `began_ms`",
            "name the archive, and the Unix millisecond at which the backup began",
        ));
    }
    let backup = ReportedBackup {
        archive: report.archive,
        began_ms: report.began_ms,
        is_whole: report.is_whole,
        versions: report.versions,
        bytes: report.bytes,
    };
    let history = BackupHistory::report(&app.backend, operator, backup.clone(), report.age_s_max)
        .await
        .inspect_err(|_| raise_unrecorded_backup(&app.backend.conditions, &backup))?;
    Ok(backup_status(&history))
}

/// Remember an archive
///
/// A backup asks before it begins a new archive, because a known one that is gone may be a disk that is not mounted.
/// The archive of a reported backup is remembered, too.
#[utoipa::path(
    post, path = "/v1/backup/archives", operation_id = "remember_archive", tag = "backups", request_body = RememberArchive,
    responses(
        (status = 200, description = "Whether the cluster knew it", body = RememberedArchive),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn remember_archive(
    State(app): App,
    caller: By,
    body: Body,
) -> ApiResult<SortedJson<RememberedArchive>> {
    let operator = caller.require_operator()?;
    let asked: RememberArchive = document(body).await?;
    if asked.archive.is_empty() {
        return Err(Problem::bad_request("`archive` is empty", "name a directory or a URL"));
    }
    let was_known = BackupHistory::best_known(&app.backend).await?.knows(&asked.archive);
    if !asked.dry_run {
        BackupHistory::remember(&app.backend, operator, &asked.archive).await?;
    }
    Ok(SortedJson(RememberedArchive {
        status: Success::Success,
        was_known,
    }))
}

/// Restore keys, roles and other settings
///
/// What the cluster has or had under the same name stays as it is. Only a deleted encryption key is created anew.
#[utoipa::path(
    post, path = "/v1/restore/access", operation_id = "restore_access", tag = "backups", request_body = RestoreAccess,
    responses(
        (status = 200, description = "What was added, and what was kept", body = RestoredAccess),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn restore_access(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<RestoredAccess>> {
    let operator = caller.require_operator()?;
    app.backend.require_node("backups")?;
    let asked: RestoreAccess = large_document(body, ACCESS_BYTES_MAX).await?;
    let options = AccessOptions {
        only_encryption_keys: asked.only_encryption_keys,
        dry_run: asked.dry_run,
    };
    let outcome = restore_access::restore(&app.backend, operator, asked.access, options).await?;
    Ok(SortedJson(RestoredAccess {
        status: Success::Success,
        added: outcome.added,
        kept: outcome.kept,
        warnings: outcome.warnings,
    }))
}

/// Begin the restore of a bucket
///
/// Creates the bucket with its settings. It refuses clients until the finish. It is 409 if the bucket exists, unless
/// a restore with the same `source` has created it.
#[utoipa::path(
    put, path = "/v1/restore/buckets/{bucket}", operation_id = "start_restore", tag = "backups", params(InBucket),
    request_body = StartRestore,
    responses(
        (status = 200, description = "The restore", body = RestoredBucket),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn start_restore(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<RestoredBucket>> {
    let operator = caller.require_operator()?;
    app.backend.require_node("backups")?;
    let asked: StartRestore = large_document(body, DEFINITION_BYTES_MAX).await?;
    let definition = BucketDefinition::parse(asked.definition)?;
    create_bucket_request::validate(&bucket, &definition.new_bucket())?;
    let restore = BucketRestore {
        source: asked.source,
        definition,
        activate: asked.activate,
        dry_run: asked.dry_run,
    };
    let outcome = restore_bucket::start(&app.backend, operator, &caller, &bucket, restore).await?;
    Ok(restored_bucket(outcome))
}

/// Finish the restore of a bucket
///
/// Clients may use the bucket afterwards, and it takes no more restored versions.
#[utoipa::path(
    post, path = "/v1/restore/buckets/{bucket}/finish", operation_id = "finish_restore", tag = "backups",
    params(InBucket), request_body(content = Option<FinishRestore>),
    responses(
        (status = 200, description = "The restore", body = RestoredBucket),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn finish_restore(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<RestoredBucket>> {
    let operator = caller.require_operator()?;
    let asked: FinishRestore = document(body).await?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    let outcome = restore_bucket::finish(&app.backend, operator, &bucket, asked.abandon).await?;
    Ok(restored_bucket(outcome))
}

//! Starts, controls and finishes imports (rules M4, M9).

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::node::HandoverStage;
use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_remote::RetrySchedule;
use http::StatusCode;
use tracing::info;

use super::copy::Inspected;
use super::serve::copy_now;
use super::source::{ImportError, require_rights, set_has_versions, versioning_at};
use super::state::{ImportOrders, ImportProgress, ORIGIN_SETTING, Verdict, forget_import};
use crate::access::Caller;
use crate::access::past_views::RESTORE_SETTING;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::buckets::ownership::create_bucket;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::features::FeatureState;
use crate::features::remotes::{self, BucketSource};
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

const KEYS_MAX: usize = 1_000;
const READS_AT_ONCE: usize = 16;
/// How long a saved transfer rate is shown. A running pass saves every second, so an older rate is stale.
const RATE_VALID_MS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ImportPhase {
    Paused,
    /// The import's first pass is under way.
    Copying,
    Following,
    Verifying,
    Verified,
    StillChanging,
    Finished,
}

#[derive(Debug)]
pub struct ImportReport {
    pub bucket: String,
    /// The bucket's source, or `None` once the import is finished.
    pub source: Option<BucketSource>,
    pub stage: ImportPhase,
    pub progress: ImportProgress,
}

/// An operator's change to the options of a running import. Unset fields keep their values.
#[derive(Default, Debug)]
pub struct ImportChange {
    pub paused: Option<bool>,
    pub leave_out: Vec<String>,
    pub allow_deletions: bool,
    pub verify: bool,
}

/// Starts an import into a new bucket with its source's versioning and object lock. A retry completes a failed start.
pub async fn start(
    backend: &Backend,
    _: Operator,
    caller: &Caller,
    name: &str,
    source: &BucketSource,
    paused: bool,
) -> RequestResult<ImportReport> {
    backend.require_node("imports")?;
    if !remotes::exists(&backend.client, &source.remote).await? {
        let message = format!("there is no remote {:.64}", source.remote);
        return Err(RequestError::refused(
            StatusCode::NOT_FOUND,
            "no_such_remote",
            message,
            "add it with `holdfast remote set`",
        ));
    }
    let versioning = examine(backend, source).await.map_err(source_failed)?;
    HiddenBucket::Imports.create(&backend.client).await?;
    let bucket = match backend.client.read_bucket(name).await? {
        Some(bucket) => bucket,
        None => {
            let new = CreateBucket {
                owner: caller.principal.clone(),
                versioning,
                import: ImportState::Running,
                ..CreateBucket::default()
            };
            create_bucket(backend, caller, name, new, None).await?.bucket
        }
    };
    let id = bucket.settings.id;
    let known = remotes::source_of(&backend.client, id).await?;
    if !bucket.settings.is_importing() || known.as_ref().is_some_and(|known| known != source) {
        return Err(RequestError::conflict(
            "bucket_exists",
            format!("the bucket {name} exists, and only a new bucket can be imported into"),
            "delete it first, or copy the objects with `holdfast sync`",
        ));
    }
    if known.is_none() {
        set_has_versions(backend, id, versioning.has_versions()).await?;
        remotes::set_source(&backend.client, id, Some(source)).await?;
        info!(bucket = name, remote = source.remote, "an import has begun");
    }
    ImportOrders::change(backend, id, |orders| orders.paused = paused).await?;
    Ok(report(backend, &bucket).await?)
}

/// Reads the source's versioning, and checks the rights of the remote's key. Retries for some seconds.
async fn examine(backend: &Backend, source: &BucketSource) -> Result<Versioning, ImportError> {
    let mut schedule = RetrySchedule::begin();
    loop {
        let examined = async {
            let versioning = versioning_at(backend, source).await?;
            require_rights(backend, source, versioning == Versioning::Locked).await?;
            Ok::<_, ImportError>(versioning)
        };
        match (examined.await, schedule.next_pause(false)) {
            (Err(error), Some(pause)) if error.is_transient() => tokio::time::sleep(pause).await,
            (examined, _) => return examined,
        }
    }
}

/// The imports of all buckets that have or had one.
pub async fn all(backend: &Backend, _: Operator) -> RequestResult<Vec<ImportReport>> {
    backend.require_node("imports")?;
    let registry = backend.client.registry();
    let has = |bucket: &Bucket, setting| {
        registry
            .setting(&bucket_setting_name(bucket.settings.id, setting))
            .is_some()
    };
    let imported = registry
        .buckets()
        .filter(|bucket| matches!(bucket.settings.import, ImportState::Running | ImportState::Finished))
        .filter(|bucket| !has(bucket, RESTORE_SETTING) && !has(bucket, ORIGIN_SETTING));
    let buckets: Vec<Arc<Bucket>> = imported.cloned().collect();
    let reports = stream::iter(buckets).map(|bucket| async move { report(backend, &bucket).await });
    Ok(reports.buffered(READS_AT_ONCE).try_collect().await?)
}

pub async fn change(backend: &Backend, _: Operator, name: &str, change: &ImportChange) -> RequestResult<ImportReport> {
    let mut bucket = importing(backend, name).await?;
    let held = ImportProgress::read(backend, bucket.settings.id).await?.deletions_held;
    if change.verify {
        // Verifying an import needs a fence on every member, so none may be down. The job later waits for moving data.
        if backend.server.view().members.iter().any(|member| !member.up) {
            require_settled(backend)?;
        }
        bucket = fence(backend, &bucket, ImportState::Running).await?;
    }
    let edit = |orders: &mut ImportOrders| {
        orders.paused = change.paused.unwrap_or(orders.paused && !change.verify);
        orders.leave_out.extend_from_slice(&change.leave_out);
        orders.leave_out.sort();
        orders.leave_out.dedup();
        if change.allow_deletions {
            (orders.deletions_allowed, orders.permission) = (held, orders.permission + 1);
        }
        if change.verify {
            orders.fence = bucket.versions.changed_in.max(orders.fence + 1);
        }
    };
    ImportOrders::change(backend, bucket.settings.id, edit).await?;
    Ok(report(backend, &bucket).await?)
}

/// Imports the given keys now. Later passes keep them current, although the source does not list them. Returns the keys
/// that were not copied, each with the reason.
pub async fn copy_keys(
    backend: &Backend,
    _: Operator,
    name: &str,
    keys: Vec<String>,
) -> RequestResult<Vec<(String, String)>> {
    if keys.len() > KEYS_MAX {
        return Err(RequestError::bad_request(
            format!("at most {KEYS_MAX} keys can be named at once"),
            "send several requests",
        ));
    }
    let bucket = &importing(backend, name).await?;
    let copies = stream::iter(keys).map(|key| async move {
        let problem = match copy_now(RecordRef::new(backend, bucket, &key), Inspected::None, false).await {
            Ok(outcome) if outcome.found == 0 => Some("the source has no such key".to_owned()),
            Ok(outcome) => outcome.problem,
            Err(error) => Some(error.to_string()),
        };
        problem.map(|problem| (key, problem))
    });
    Ok(copies
        .buffered(READS_AT_ONCE)
        .filter_map(std::future::ready)
        .collect()
        .await)
}

/// Finishes an import by detaching the verified bucket from its source. `abandons` skips the verification.
pub async fn finish(
    backend: &Backend,
    _: Operator,
    name: &str,
    accepts_conflicts: bool,
    abandons: bool,
) -> RequestResult<ImportReport> {
    backend.require_node("imports")?;
    let bucket = backend.client.read_bucket(name).await?;
    let mut bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    let mut last = report(backend, &bucket).await?;
    match bucket.settings.import {
        ImportState::Never | ImportState::Restoring | ImportState::Replica | ImportState::Promoted => {
            return Err(no_import(name));
        }
        // Cleans up a finished import again, because an earlier attempt may have failed during the cleanup.
        ImportState::Finished => {}
        ImportState::Running => {
            if !abandons {
                require_verified(&last, accepts_conflicts)?;
                require_settled(backend)?;
            }
            bucket = fence(backend, &bucket, ImportState::Finished).await?;
            info!(bucket = name, verified = !abandons, "an import has ended");
        }
    }
    let id = bucket.settings.id;
    remotes::set_source(&backend.client, id, None).await?;
    set_has_versions(backend, id, false).await?;
    forget_import(backend, id).await?;
    (last.stage, last.source) = (ImportPhase::Finished, None);
    Ok(last)
}

fn require_verified(report: &ImportReport, accepts_conflicts: bool) -> RequestResult<()> {
    let ImportReport { bucket, progress, .. } = report;
    let (problems, conflicts, held) = (
        progress.last.problems.count,
        progress.last.conflicts.count,
        progress.deletions_held,
    );
    let obstacle = match report.stage {
        ImportPhase::Verified if problems > 0 => format!("{problems} of its keys cannot be copied"),
        ImportPhase::Verified if held > 0 => format!("{held} of its versions are gone at the source"),
        ImportPhase::Verified if conflicts > 0 && !accepts_conflicts => {
            format!("{conflicts} of its keys changed at the source after clients wrote them here")
        }
        ImportPhase::Verified => return Ok(()),
        _ => "no verification has found it equal to its source".to_owned(),
    };
    let message = format!("the import of {bucket} cannot be finished: {obstacle}");
    Err(RequestError::conflict(
        "import_not_verified",
        message,
        "run `holdfast import finish`",
    ))
}

/// Makes every home refuse the import's writes that began before now (rule M4). Clients' writes are retried (rule V4).
pub(crate) async fn fence(backend: &Backend, bucket: &Bucket, state: ImportState) -> BackendResult<Arc<Bucket>> {
    let raise = |row: &mut Bucket| {
        if row.settings.has_source() {
            row.settings.import = state;
            if !backend.client.is_planted(Planted::ImportNotFenced) {
                row.versions.changed_in = row.settings.version + 1;
            }
        }
    };
    Ok(backend.client.change_bucket_everywhere(bucket, raise).await?)
}

/// Why a read of all homes could miss a copy, if it could (rule M4). `epoch` is the layout's when the reads began.
pub(crate) fn unsettled(backend: &Backend, epoch: Option<u64>) -> Option<String> {
    let (view, node) = (backend.server.view(), backend.server.node()?);
    let is_sound = |member| view.trust_of(member) == Some(Trust::Sound);
    if let Some(member) = view.members.iter().find(|member| !member.up || !is_sound(member)) {
        let state = if member.up { "is catching up" } else { "is down" };
        return Some(format!("{} {state}", member.name));
    }
    let layout = node.layout();
    let is_moving = layout.is_changing() || layout.is_moving_chunks() || node.move_progress().0 < HandoverStage::Chunks;
    (is_moving || epoch.is_some_and(|epoch| epoch != view.epoch)).then(|| "data are moving between members".to_owned())
}

fn require_settled(backend: &Backend) -> RequestResult<()> {
    let Some(why) = unsettled(backend, None) else {
        return Ok(());
    };
    let message = format!("an import can be verified only while all members are up and settled, but {why}");
    Err(RequestError::conflict(
        "cluster_not_settled",
        message,
        "see `holdfast cluster status`, and try again when it is well",
    ))
}

async fn importing(backend: &Backend, name: &str) -> RequestResult<Arc<Bucket>> {
    backend.require_node("imports")?;
    let bucket = backend.client.read_bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    if bucket.settings.is_importing() {
        Ok(bucket)
    } else {
        Err(no_import(name))
    }
}

async fn report(backend: &Backend, bucket: &Bucket) -> BackendResult<ImportReport> {
    let mut report = ImportReport {
        bucket: bucket.name.clone(),
        source: None,
        stage: ImportPhase::Finished,
        progress: ImportProgress::default(),
    };
    if !bucket.settings.is_importing() {
        return Ok(report);
    }
    let id = bucket.settings.id;
    report.source = remotes::source_of(&backend.client, id).await?;
    report.progress = ImportProgress::read(backend, id).await?;
    let orders = ImportOrders::read(backend, id).await?;
    report.stage = match (orders.filter(|orders| !orders.paused), &report.progress) {
        (None, _) => ImportPhase::Paused,
        (Some(orders), progress) if progress.is_verifying(&orders) => ImportPhase::Verifying,
        (_, progress) => match progress.verdict {
            Some(Verdict::Equal) => ImportPhase::Verified,
            Some(Verdict::StillChanging) => ImportPhase::StillChanging,
            None if progress.passes == 0 => ImportPhase::Copying,
            None => ImportPhase::Following,
        },
    };
    let unsaved = FeatureState::of(backend).imports.unsaved(&bucket.name);
    let progress = &mut report.progress;
    if report.stage == ImportPhase::Paused {
        (progress.bytes_per_second, progress.seconds_left, progress.failure) = (0, None, None);
    } else if unsaved.is_some() {
        (progress.bytes_per_second, progress.seconds_left, progress.failure) = (0, None, unsaved);
    } else if unix_ms().saturating_sub(progress.updated_ms) > RATE_VALID_MS {
        (progress.bytes_per_second, progress.seconds_left) = (0, None);
    }
    Ok(report)
}

fn no_import(name: &str) -> RequestError {
    RequestError::conflict(
        "no_import",
        format!("the bucket {name} is not being imported"),
        "see `holdfast import status`",
    )
}

fn source_failed(error: ImportError) -> RequestError {
    match error {
        ImportError::Cluster(error) => error.into(),
        error => RequestError::refused(
            StatusCode::BAD_GATEWAY,
            "source_failed",
            format!("this node cannot read the bucket: {error}"),
            "check that every node reaches the remote's URL, and that its key may read the bucket",
        ),
    }
}

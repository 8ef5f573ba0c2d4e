//! The gRPC service `Versions`.

use std::sync::Arc;

use holdfast_client::types::versions::{DefaultRetentionJson, VersioningState, VersioningUpdate};
use holdfast_core::types::lock::{Lock, Retention, RetentionMode};
use holdfast_objects::access::{Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::history::{HistoryEntry, RewindStep, VersionHistory};
use holdfast_objects::operations::{self, ObjectRef};
use holdfast_proto::v1;
use holdfast_proto::v1::versions_server::Versions;
use holdfast_s3::model::versions::VersionName;
use tonic::{Request, Response, Status};

use super::messages::{self, unix_ms_of};
use super::status::status_of;
use super::target::caller_at_target;
use crate::problem::{ApiResult, Problem};
use crate::validation::object::{key_range, named_version, page_entries, position_of, validate_key, version_of};
use crate::versioning::{LockRequest, LockTarget, VersioningAnswer, change_settings, mode_json, read_settings};

pub(super) struct Service(pub(super) Arc<Backend>);

#[tonic::async_trait]
impl Versions for Service {
    async fn get_settings(
        &self,
        request: Request<v1::GetVersioningRequest>,
    ) -> Result<Response<v1::VersioningResponse>, Status> {
        let caller = caller_at_target(&request)?;
        let answer = read_settings(&self.0, &caller, &request.get_ref().bucket).await?;
        Ok(Response::new(settings(&answer)))
    }

    async fn set_settings(
        &self,
        request: Request<v1::SetVersioningRequest>,
    ) -> Result<Response<v1::VersioningResponse>, Status> {
        let (caller, request) = (caller_at_target(&request)?, request.into_inner());
        let answer = change_settings(&self.0, &caller, &request.bucket, &change_of(&request)?).await?;
        Ok(Response::new(settings(&answer)))
    }

    async fn list(
        &self,
        request: Request<v1::ListVersionsRequest>,
    ) -> Result<Response<v1::ListVersionsResponse>, Status> {
        let (caller, pacer) = (caller_at_target(&request)?, &self.0.fairness.costly);
        let page = pacer.run(caller.tenant(), list(&self.0, &caller, request.get_ref()));
        Ok(Response::new(page.await?))
    }

    async fn undelete(&self, request: Request<v1::UndeleteRequest>) -> Result<Response<v1::UndeleteResponse>, Status> {
        let (caller, request) = (caller_at_target(&request)?, request.into_inner());
        validate_key(&request.key)?;
        let undeleted = VersionHistory::undelete(&self.0, &caller, &request.bucket, &request.key).await;
        let undeleted = undeleted.map_err(status_of)?;
        Ok(Response::new(v1::UndeleteResponse {
            version_id: undeleted.version.to_string(),
            markers_removed: undeleted.markers_removed,
            copied: undeleted.is_copy,
        }))
    }

    async fn restore(&self, request: Request<v1::RestoreRequest>) -> Result<Response<v1::WriteOutcome>, Status> {
        let caller = caller_at_target(&request)?;
        Ok(Response::new(restore(&self.0, &caller, request.get_ref()).await?))
    }

    async fn plan_rewind(
        &self,
        request: Request<v1::PlanRewindRequest>,
    ) -> Result<Response<v1::PlanRewindResponse>, Status> {
        let (caller, pacer) = (caller_at_target(&request)?, &self.0.fairness.costly);
        let page = pacer.run(caller.tenant(), plan_rewind(&self.0, &caller, request.get_ref()));
        Ok(Response::new(page.await?))
    }

    async fn get_lock(&self, request: Request<v1::GetLockRequest>) -> Result<Response<v1::VersionLock>, Status> {
        let (caller, request) = (caller_at_target(&request)?, request.into_inner());
        let version = version_of(request.version_id.as_deref())?;
        let target = self.target(&caller, &request.bucket, &request.key, version.as_ref())?;
        Ok(Response::new(lock(target.read().await?)))
    }

    async fn set_lock(&self, request: Request<v1::SetLockRequest>) -> Result<Response<v1::VersionLock>, Status> {
        let (caller, request) = (caller_at_target(&request)?, request.into_inner());
        let version = version_of(request.version_id.as_deref())?;
        let target = self.target(&caller, &request.bucket, &request.key, version.as_ref())?;
        let asked = LockRequest {
            retention: request.retention.map(retention_of).transpose()?,
            removes_retention: request.remove_retention,
            legal_hold: request.legal_hold,
            confirms_compliance: request.confirm_compliance,
            asks_bypass: request.bypass_governance,
        };
        Ok(Response::new(lock(target.change(asked).await?)))
    }
}

impl Service {
    fn target<'a>(
        &'a self,
        caller: &'a Caller,
        bucket: &'a str,
        key: &'a str,
        version: Option<&'a VersionName>,
    ) -> ApiResult<LockTarget<'a>> {
        validate_key(key)?;
        Ok(LockTarget {
            backend: &self.0,
            caller,
            bucket,
            key,
            version,
        })
    }
}

fn settings(answer: &VersioningAnswer) -> v1::VersioningResponse {
    v1::VersioningResponse {
        settings: Some(messages::versioning(answer.settings)),
        keep_versions_days: answer.keep_versions_days,
        warnings: answer.warnings.clone(),
    }
}

fn change_of(request: &v1::SetVersioningRequest) -> ApiResult<VersioningUpdate> {
    let state = v1::VersioningState::try_from(request.versioning)
        .map_err(|_| Problem::bad_request("versioning has an unknown value", "choose enabled or suspended"))?;
    let default_retention = request
        .default_retention
        .map(|v1::DefaultRetention { mode, days, years }| {
            let mode = mode_json(mode_of(mode)?);
            ApiResult::Ok(DefaultRetentionJson { mode, days, years })
        });
    Ok(VersioningUpdate {
        versioning: match state {
            v1::VersioningState::Unspecified => None,
            v1::VersioningState::Off => Some(VersioningState::Off),
            v1::VersioningState::Enabled => Some(VersioningState::Enabled),
            v1::VersioningState::Suspended => Some(VersioningState::Suspended),
        },
        object_lock: request.object_lock.then_some(true),
        default_retention: default_retention.transpose()?,
        remove_default_retention: request.remove_default_retention,
        keep_versions_days: request.keep_versions_days,
        confirm_compliance: request.confirm_compliance,
    })
}

fn mode_of(mode: i32) -> ApiResult<RetentionMode> {
    match v1::RetentionMode::try_from(mode) {
        Ok(v1::RetentionMode::Governance) => Ok(RetentionMode::Governance),
        Ok(v1::RetentionMode::Compliance) => Ok(RetentionMode::Compliance),
        _ => Err(Problem::bad_request(
            "the retention has no known mode",
            "choose governance or compliance",
        )),
    }
}

fn retention_of(retention: v1::Retention) -> ApiResult<Retention> {
    Ok(Retention {
        mode: mode_of(retention.mode)?,
        until_ms: unix_ms_of("until", retention.until)?,
    })
}

fn retention(retention: Retention) -> v1::Retention {
    v1::Retention {
        mode: messages::retention_mode(mode_json(retention.mode)),
        until: Some(messages::time(retention.until_ms)),
    }
}

fn lock((version, lock): (VersionName, Lock)) -> v1::VersionLock {
    v1::VersionLock {
        version_id: version.to_string(),
        retention: lock.retention.map(retention),
        legal_hold: lock.legal_hold == Some(true),
    }
}

async fn list(
    backend: &Backend,
    caller: &Caller,
    request: &v1::ListVersionsRequest,
) -> ApiResult<v1::ListVersionsResponse> {
    let keys = key_range(request.only_key.as_deref(), &request.prefix, &request.delimiter)?;
    let count_max = page_entries(request.limit);
    let history = VersionHistory::open(backend, caller, &request.bucket, keys, count_max).await?;
    let after = position_of(
        backend,
        &history.bucket,
        &request.after,
        request.after_version.as_deref(),
    )
    .await?;
    let page = history.page(after, count_max).await?;
    Ok(v1::ListVersionsResponse {
        versions: page.entries.into_iter().map(listed_version).collect(),
        prefixes: page.prefixes,
        next_version: page.next.as_ref().and_then(|next| next.version_marker()),
        next: page.next.map(|next| next.key),
        by_stand_ins: page.by_stand_ins,
    })
}

fn listed_version(entry: HistoryEntry) -> v1::ListedVersion {
    v1::ListedVersion {
        key: entry.key,
        version_id: entry.version.to_string(),
        latest: entry.is_latest,
        delete_marker: entry.is_marker,
        size: entry.size,
        etag: entry.etag,
        modified: Some(messages::time(entry.modified_ms)),
        retention: entry.lock.retention.map(retention),
        legal_hold: entry.lock.legal_hold == Some(true),
    }
}

async fn restore(backend: &Backend, caller: &Caller, request: &v1::RestoreRequest) -> ApiResult<v1::WriteOutcome> {
    validate_key(&request.key)?;
    let version = &named_version(&request.version_id)?;
    let bucket = operations::open_bucket_for_restore(
        backend,
        caller,
        &request.bucket,
        WantedAction::put(&request.key),
        version,
    )
    .await?;
    let object = ObjectRef::new(backend, &bucket, &request.key).with_caller(caller);
    let id = request.request_id.as_deref().map(str::as_bytes);
    let options = object.write_options(caller.principal(), "restore", id);
    let restored = object.restore(caller, version, options).await?;
    Ok(messages::outcome(object, &restored.outcome))
}

async fn plan_rewind(
    backend: &Backend,
    caller: &Caller,
    request: &v1::PlanRewindRequest,
) -> ApiResult<v1::PlanRewindResponse> {
    let (to_ms, count_max) = (unix_ms_of("to", request.to)?, page_entries(request.limit));
    let keys = key_range(request.only_key.as_deref(), &request.prefix, "")?;
    let history = VersionHistory::open(backend, caller, &request.bucket, keys, count_max).await?;
    let page = history.page_to_rewind(to_ms, &request.after, count_max).await?;
    Ok(v1::PlanRewindResponse {
        examined: page.examined,
        changes: page.steps.into_iter().map(rewind_change).collect(),
        unknown: page.unknown,
        warnings: page.warnings,
        kept_since: page.kept_since_ms.map(messages::time),
        next: page.next,
    })
}

fn rewind_change(step: RewindStep) -> v1::RewindChange {
    let (action, entry) = match step {
        RewindStep::Restore(entry) => (v1::RewindAction::Restore, entry),
        RewindStep::Undelete(entry) => (v1::RewindAction::Undelete, entry),
        RewindStep::Delete(entry) => (v1::RewindAction::Delete, entry),
    };
    v1::RewindChange {
        key: entry.key,
        action: action.into(),
        version_id: (action != v1::RewindAction::Delete).then(|| entry.version.to_string()),
        size: entry.size,
        modified: Some(messages::time(entry.modified_ms)),
    }
}

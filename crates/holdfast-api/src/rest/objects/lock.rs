//! Reads and changes the retention and the legal hold of a version.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::status::Success;
use holdfast_client::types::versions::{LockChange, LockJson, RetentionJson};
use holdfast_core::types::lock::{Lock, Retention};
use holdfast_s3::model::versions::VersionName;

use super::put::Target;
use super::version_query::{BypassQuery, VersionQuery, time_of};
use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchObject, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::versioning::{LockRequest, LockTarget, mode_json, mode_of};

pub(super) fn retention_json(retention: Retention) -> RetentionJson {
    RetentionJson {
        mode: mode_json(retention.mode),
        until: time(retention.until_ms),
    }
}

fn answer(target: LockTarget<'_>, (version, lock): (VersionName, Lock)) -> SortedJson<LockJson> {
    SortedJson(LockJson {
        status: Success::Success,
        bucket: target.bucket.to_owned(),
        key: target.key.to_owned(),
        version_id: version.to_string(),
        retention: lock.retention.map(retention_json),
        legal_hold: lock.legal_hold == Some(true),
    })
}

/// Get the lock of a version
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/lock/{*key}", operation_id = "version_lock", tag = "objects",
    params(Target, VersionQuery),
    responses(
        (status = 200, description = "Its retention and legal hold", body = LockJson),
        BadRequest, NoSuchObject, ReadFaults,
    )
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(version): Query<VersionQuery>,
) -> ApiResult<SortedJson<LockJson>> {
    let version = version.id()?;
    let target = LockTarget {
        backend: &app.backend,
        caller: &caller,
        bucket: &bucket,
        key: &key,
        version: version.as_ref(),
    };
    Ok(answer(target, target.read().await?))
}

/// Change the lock of a version
///
/// A retention can always be extended. Shortening or removing one is 403 `locked`, unless its mode is
/// `governance` and the client bypasses it.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/lock/{*key}", operation_id = "change_version_lock", tag = "objects",
    params(Target, VersionQuery, BypassQuery),
    request_body(content = LockChange, example = json!({"legal_hold": false})),
    responses(
        (status = 200, description = "Changed", body = LockJson),
        BadRequest, NoSuchObject, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(version): Query<VersionQuery>,
    Query(bypass): Query<BypassQuery>,
    body: Body,
) -> ApiResult<SortedJson<LockJson>> {
    let change: LockChange = document(body).await?;
    let retention = change.retention.map(|RetentionJson { mode, until }| {
        let mode = mode_of(mode);
        time_of("until", &until).map(|until| Retention {
            mode,
            until_ms: until.unix_ms(),
        })
    });
    let asked = LockRequest {
        retention: retention.transpose()?,
        removes_retention: change.remove_retention,
        legal_hold: change.legal_hold,
        confirms_compliance: change.confirm_compliance,
        asks_bypass: bypass.bypass_governance,
    };
    let version = version.id()?;
    let target = LockTarget {
        backend: &app.backend,
        caller: &caller,
        bucket: &bucket,
        key: &key,
        version: version.as_ref(),
    };
    Ok(answer(target, target.change(asked).await?))
}

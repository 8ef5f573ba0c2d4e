//! The audit log: turn it on and off, see its state, and search it.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::audit::{AuditOptions, AuditPageJson, AuditRecordJson, AuditSearch, AuditStatus};
use holdfast_client::types::status::Success;
use holdfast_objects::access::audit_record::AuditRecord;
use holdfast_objects::features::audit::search::{self, AuditQuery};
use holdfast_objects::features::audit::setting::{AuditSetting, AuditTarget};
use holdfast_objects::features::audit::target;
use holdfast_s3::admin::audit::KEEP_DAYS_DEFAULT;
use holdfast_s3::encoding::written_time::WrittenTime;
use holdfast_status::health::FindingKind;

use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By, RestState};

const RECORDS_DEFAULT: u32 = 100;
const RECORDS_MAX: u32 = 1_000;

type StatusAnswer = ApiResult<SortedJson<AuditStatus>>;

async fn answer(app: &RestState, setting: AuditSetting) -> StatusAnswer {
    let (mut options, mut waiting_since) = (AuditOptions::default(), None);
    if setting.target.is_some() {
        waiting_since = target::waiting_since_ms(&app.backend).await?.map(time);
    }
    options.keep_days = Some(kept_days(&setting));
    match setting.target {
        Some(AuditTarget::Bucket { name, prefix, .. }) => (options.bucket, options.prefix) = (Some(name), Some(prefix)),
        Some(AuditTarget::Webhook { name }) => options.webhook = Some(name),
        None => {}
    }
    let was_enabled = setting.keep_days > 0;
    options.reads = Some(setting.reads || !was_enabled);
    let (_, health) = app.watch.state().current_health().await;
    let findings = health.findings.iter();
    let ours = findings.filter(|finding| matches!(finding.kind, FindingKind::AuditFailing | FindingKind::AuditDropped));
    Ok(SortedJson(AuditStatus {
        status: Success::Success,
        enabled: setting.enabled,
        since: was_enabled.then(|| time(setting.since_ms)),
        options,
        waiting_since,
        problems: ours.map(|finding| finding.text.clone()).collect(),
    }))
}

const fn kept_days(setting: &AuditSetting) -> u32 {
    match setting.keep_days {
        0 => KEEP_DAYS_DEFAULT,
        days => days,
    }
}

/// Get the state of the audit log
#[utoipa::path(
    get, path = "/v1/audit", operation_id = "audit_status", tag = "cluster",
    responses((status = 200, description = "Its options and problems", body = AuditStatus), ReadFaults)
)]
pub(crate) async fn status(State(app): App, caller: By) -> StatusAnswer {
    caller.require_operator()?;
    answer(&app, AuditSetting::read(&app.backend).await?).await
}

/// Turn the audit log on, or replace its options
///
/// Once answered, every node and gateway records. Records that wait for the old target go to the new one.
#[utoipa::path(
    put, path = "/v1/audit", operation_id = "enable_audit", tag = "cluster",
    request_body(content = Option<AuditOptions>, example = json!({"keep_days": 30})),
    responses(
        (status = 200, description = "The log is on", body = AuditStatus),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn enable(State(app): App, caller: By, body: Body) -> StatusAnswer {
    let operator = caller.require_operator()?;
    let (backend, options) = (&app.backend, document::<AuditOptions>(body).await?);
    let target = match (options.bucket, options.prefix, options.webhook) {
        (Some(bucket), prefix, None) => Some(AuditTarget::bucket(backend, &bucket, prefix.unwrap_or_default()).await?),
        (None, None, Some(webhook)) => Some(AuditTarget::webhook(backend, webhook).await?),
        (None, None, None) => None,
        _ => {
            let message = "the log goes either to a bucket, with an optional prefix, or to a webhook";
            return Err(Problem::bad_request(message, "name one target"));
        }
    };
    let reads = options.reads.unwrap_or(true);
    // Keeps the stored retention by default, so that correcting the target does not delete old records.
    let keep_days = match options.keep_days {
        Some(days) => days,
        None => kept_days(&AuditSetting::read(backend).await?),
    };
    caller.source.audit(|record| {
        let to = target.as_ref().map_or("no target".to_owned(), AuditTarget::describe);
        record.detail = format!(
            "{to}, {keep_days} days, {} reads",
            if reads { "with" } else { "without" }
        );
    });
    answer(&app, target::enable(backend, operator, target, reads, keep_days).await?).await
}

/// Turn the audit log off
///
/// This request is its last record. Stored records stay until they expire, and still reach the target.
#[utoipa::path(
    delete, path = "/v1/audit", operation_id = "disable_audit", tag = "cluster",
    responses((status = 200, description = "The log is off", body = AuditStatus), AnyConflict, WriteFaults)
)]
pub(crate) async fn disable(State(app): App, caller: By) -> StatusAnswer {
    let operator = caller.require_operator()?;
    answer(&app, target::disable(&app.backend, operator).await?).await
}

/// Search the audit log of the whole cluster
///
/// Records come newest first. A page may be short or empty although `next` is set. Operators find all records. Others must
/// name a bucket that they own, and need `s3:PutBucketLogging` on it.
#[utoipa::path(
    get, path = "/v1/audit/records", operation_id = "search_audit", tag = "cluster", params(AuditSearch),
    responses((status = 200, description = "A page of records", body = AuditPageJson), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn search(
    State(app): App,
    caller: By,
    Query(asked): Query<AuditSearch>,
) -> ApiResult<SortedJson<AuditPageJson>> {
    let query = query_of(asked)?;
    if let Some(bucket) = &query.bucket {
        caller
            .source
            .audit(|record| record.detail = format!("in the bucket {bucket:.64}"));
    }
    let page = search::search(&app.backend, &caller, &query).await?;
    Ok(SortedJson(AuditPageJson {
        status: Success::Success,
        enabled: page.is_enabled,
        records: page.records.into_iter().map(record_json).collect(),
        next: page.next,
        has_gaps: page.has_gaps,
    }))
}

fn query_of(asked: AuditSearch) -> ApiResult<AuditQuery> {
    let given = |text: Option<String>| text.filter(|text| !text.is_empty());
    let time_us = |text: Option<String>| {
        let bad = || Problem::bad_request("`since` or `until` is no time", "write it as 2026-01-02T03:04:05Z");
        let unix_us = |written: WrittenTime| written.time.as_microsecond().max(0).unsigned_abs();
        text.map(|text| WrittenTime::parse_with_zone(&text).map(unix_us).ok_or_else(bad))
            .transpose()
    };
    let count_max = asked.limit.unwrap_or(RECORDS_DEFAULT);
    if !(1..=RECORDS_MAX).contains(&count_max) {
        let message = format!("`limit` must be from 1 to {RECORDS_MAX}");
        return Err(Problem::bad_request(message, "ask for further pages with `until`"));
    }
    Ok(AuditQuery {
        bucket: given(asked.bucket),
        key: given(asked.key),
        prefix: given(asked.prefix),
        who: given(asked.who),
        operation: given(asked.operation),
        is_refused: asked.refused.unwrap_or(false),
        since_us: time_us(asked.since)?.unwrap_or(0),
        until_us: time_us(asked.until)?,
        count_max: count_max as usize,
    })
}

fn record_json(record: AuditRecord) -> AuditRecordJson {
    let some = |text: String| Some(text).filter(|text| !text.is_empty());
    AuditRecordJson {
        time: record.time,
        operation: record.operation,
        bucket: some(record.bucket),
        bucket_id: some(record.bucket_id),
        key: some(record.key),
        version: some(record.version),
        copy_source: some(record.copy_source),
        subject: some(record.subject),
        detail: some(record.detail),
        principal: some(record.principal),
        claimed_key: some(record.claimed_key),
        user: some(record.user),
        roles: Some(record.roles).filter(|roles| !roles.is_empty()),
        session: some(record.session),
        address: some(record.address),
        status: record.status,
        error: some(record.error),
        size: record.size,
        bytes_in: Some(record.bytes_in).filter(|bytes| *bytes > 0),
        bytes_out: Some(record.bytes_out).filter(|bytes| *bytes > 0),
        front_end: record.front_end,
        node: some(record.node),
        request_id: some(record.request_id),
    }
}

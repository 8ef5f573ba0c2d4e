//! Replicated buckets: show their progress, and order a replication pass.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::replication::{
    OrderPass, OrderedPass, ReplicatedBucket, ReplicationEnd, ReplicationLedger, ReplicationList, ReplicationPass,
    ReplicationProblem, WaitingWrite,
};
use holdfast_client::types::status::Success;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::features::replication::ledger::{self, LedgerPage};
use holdfast_objects::features::replication::state::PassProgress;
use holdfast_objects::features::replication::status::{self, ReplicationReport};
use holdfast_objects::features::replication::target::origin_id;
use holdfast_objects::features::replication::{replicas, rules};
use serde::Deserialize;
use utoipa::IntoParams;

use super::InBucket;
use super::replicas::replica_json;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use crate::validation::create_bucket_request;

fn pass_json(pass: &PassProgress) -> ReplicationPass {
    ReplicationPass {
        order: pass.order,
        began_ms: pass.began_ms,
        ended_ms: pass.ended_ms,
        compared: pass.compared,
        expected: pass.expected.max(pass.compared),
        sent: pass.sent.versions,
        sent_bytes: pass.sent.bytes,
        failed: pass.problems.count,
        surplus: pass.surplus,
        pruned: pass.pruned,
        has_gaps: pass.has_gaps,
    }
}

fn bucket_json(report: ReplicationReport) -> ReplicatedBucket {
    let mut problems = BTreeMap::from_iter(report.progress.differences(&report.queue));
    problems.extend(report.progress.problems().cloned());
    ReplicatedBucket {
        bucket: report.bucket,
        remote: report.rules.remote.clone(),
        target_bucket: report.rules.target_bucket.clone(),
        keeps_versions: report.keeps_versions,
        is_paused: report.rules.is_paused(),
        lag_ms: report.progress.lag_ms(&report.queue),
        writes_waiting: report.queue.waiting,
        has_more_waiting: report.queue.has_more,
        problems: Vec::from_iter(problems.into_iter().map(|(key, why)| ReplicationProblem { key, why })),
        pass: report.progress.pass.as_ref().map(pass_json),
        last_pass: report.progress.last_pass.as_ref().map(pass_json),
        failure: report.progress.failure,
    }
}

/// List replicated buckets and replicas
#[utoipa::path(
    get, path = "/v1/replication", operation_id = "list_replication", tag = "replication",
    responses((status = 200, description = "Both lists, sorted by bucket", body = ReplicationList), NotThisNode, ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<ReplicationList>> {
    let operator = caller.require_operator()?;
    Ok(SortedJson(ReplicationList {
        status: Success::Success,
        buckets: status::all(&app.backend, operator)
            .await?
            .into_iter()
            .map(bucket_json)
            .collect(),
        replicas: replicas::all(&app.backend, operator)
            .await?
            .into_iter()
            .map(replica_json)
            .collect(),
    }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LedgerQuery {
    /// The `next` of the previous page
    #[param(nullable = false)]
    after: Option<String>,
    /// The `id` of the expected replication target. If another bucket was filled, `ledger` says that any version may be
    /// missing
    #[param(nullable = false)]
    target_id: Option<String>,
}

fn ledger_json(page: LedgerPage) -> ReplicationLedger {
    let waiting = page.entries.into_iter().map(|entry| WaitingWrite {
        key: entry.key,
        kind: entry.kind.to_owned(),
        version: entry.version,
        date_ms: entry.date_ms,
    });
    ReplicationLedger {
        rules: page.rules.to_string(),
        since_ms: page.since_ms,
        has_passed: page.has_passed,
        unqueued_since_ms: page.unqueued_since_ms,
        failed_keys: page.failed_keys,
        waiting: waiting.collect(),
        next: page.next,
    }
}

/// Show one end of a replication
///
/// The answer names the writes that wait for the bucket's target. It is 503 if nodes that may hold some are down.
#[utoipa::path(
    get, path = "/v1/replication/{bucket}", operation_id = "get_replication_end", tag = "replication",
    params(InBucket, LedgerQuery),
    responses(
        (status = 200, description = "The bucket, and a page of its queue", body = ReplicationEnd),
        BadRequest, NoSuchBucket, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(LedgerQuery { after, target_id }): Query<LedgerQuery>,
) -> ApiResult<SortedJson<ReplicationEnd>> {
    let operator = caller.require_operator()?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    let site = replicas::site(&app.backend, operator, &bucket).await?;
    let after = after.unwrap_or_default();
    let page = ledger::page(&app.backend, operator, &site.bucket, &after, target_id.as_deref()).await?;
    let settings = site.bucket.settings;
    Ok(SortedJson(ReplicationEnd {
        status: Success::Success,
        id: origin_id(&app.backend, settings.id),
        now_ms: site.now_ms,
        has_versions: settings.versioning.has_versions(),
        has_lock: settings.versioning == Versioning::Locked,
        is_replica: settings.import == ImportState::Replica,
        is_promoted: settings.import == ImportState::Promoted,
        can_demote: true,
        demoted_ms: site.origin.as_ref().and_then(|origin| origin.demoted_ms),
        returned_ms: site.origin.as_ref().and_then(|origin| origin.returned_ms),
        origin_id: site.origin.map(|origin| origin.id),
        ledger: page.map(ledger_json),
    }))
}

/// Compare a bucket with its target
///
/// The pass sends what the target lacks, and counts what only the target has. It replaces a pass that is under way.
#[utoipa::path(
    post, path = "/v1/replication/{bucket}/passes", operation_id = "order_replication_pass", tag = "replication",
    params(InBucket), request_body = OrderPass,
    responses(
        (status = 200, description = "The pass is ordered", body = OrderedPass),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn order_pass(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<OrderedPass>> {
    let operator = caller.require_operator()?;
    let asked: OrderPass = document(body).await?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    Ok(SortedJson(OrderedPass {
        status: Success::Success,
        order: rules::order_pass(&app.backend, operator, &bucket, asked.prune_max).await?,
    }))
}

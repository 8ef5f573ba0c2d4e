//! Replicated buckets: show how far they have come, and order a pass.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::replication::{
    OrderPass, OrderedPass, ReplicatedBucket, ReplicationList, ReplicationPass, ReplicationProblem,
};
use holdfast_client::types::status::Success;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::admin::replicas;
use holdfast_objects::replication::state::PassProgress;
use holdfast_objects::replication::status::ReplicationReport;
use holdfast_objects::replication::{rules, status};

use super::InBucket;
use super::replicas::replica_json;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NotThisNode, ReadFaults, WriteFaults};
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
    caller.require_operator()?;
    Ok(SortedJson(ReplicationList {
        status: Success::Success,
        buckets: status::all(&app.backend).await?.into_iter().map(bucket_json).collect(),
        replicas: replicas::all(&app.backend)
            .await?
            .into_iter()
            .map(replica_json)
            .collect(),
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
    caller.require_operator()?;
    let asked: OrderPass = document(body).await?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    Ok(SortedJson(OrderedPass {
        status: Success::Success,
        order: rules::order_pass(&app.backend, &bucket, asked.prune_max).await?,
    }))
}

//! Starts a repair of the node asked, and reports its progress.
//!
//! A repair covers one node. To repair the cluster, ask every member, as `holdfast repair` does.
//! Unless told otherwise, the node then checks that all objects of the cluster have their chunks.
//! The percentage never decreases during a repair, and reaches 100 only at its end.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use holdfast_client::types::repair::{
    CheckedObjects, Compared, HealedJson, PortionJson, Repair, RepairStatus, Unhealed, UnhealedKey,
};
use holdfast_client::types::status::Success;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::repair::{self, RepairOfMember, RepairOfMemberState, RepairReport, RepairStage};
use holdfast_objects::backend::Backend;
use holdfast_objects::features::FeatureState;
use holdfast_objects::features::lost_objects::AuditReport;
use holdfast_objects::server::Operator;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::lost_objects::lost_keys_json;
use crate::json::{NodeNames, SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::problem_responses::BadRequest;
use crate::rest::query::Query;
use crate::rest::{App, By, RestState};

/// The name of the last stage of a repair, which follows the core's stages and checks the objects' chunks.
const OBJECTS_STAGE: &str = "objects";
/// How often to check whether the node has ended its own repair, after which the objects' chunks are checked.
const POLL: Duration = Duration::from_millis(50);

/// What a repair covers.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct RepairQuery {
    /// Whether to check afterwards that every object of the cluster has its chunks. That is needed on
    /// one node only. Default: true
    #[param(nullable = false)]
    check_objects: Option<bool>,
}

/// Progress of a node's repair
#[derive(Serialize, ToSchema)]
#[schema(as = RepairTold)]
pub(crate) struct RepairAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    status: RepairStatus,
    /// Up to a hundred objects that lack a copy or fragment which a member could not store, as on a full disk
    degraded_keys: Vec<UnhealedKey>,
}

/// A repair that was started or joined
#[derive(Serialize, ToSchema)]
pub(crate) struct RepairBegun {
    #[serde(flatten)]
    status: RepairAnswer,
    /// Whether a repair was already running
    joined: bool,
}

/// Start a repair of the node
///
/// The node reads all its data, compares it with every other member, and repairs what is damaged or
/// missing. If a repair is running, the request joins it. Needs an operator.
#[utoipa::path(
    post, path = "/v1/repair", operation_id = "begin_repair", tag = "cluster", params(RepairQuery),
    responses((status = 202, description = "The repair is running", body = RepairBegun), BadRequest)
)]
pub(crate) async fn begin(
    State(app): App,
    by: By,
    Query(query): Query<RepairQuery>,
) -> ApiResult<(StatusCode, SortedJson<RepairBegun>)> {
    let operator = by.require_operator()?;
    let node = app.backend.require_node("data to repair")?;
    let before = node.repair_report();
    let audit = FeatureState::of(&app.backend).lost.audit_of(operator, before.number);
    let is_auditing = audit.is_some_and(|audit| audit.ended_ms.is_none());
    if !is_auditing {
        node.start_repair(operator);
    }
    let now = node.repair_report();
    if query.check_objects != Some(false) && FeatureState::of(&app.backend).lost.plan_audit(operator, now.number) {
        tokio::spawn(audit_afterwards(app.backend.clone(), operator, Some(now.number)));
    } else if now.number != before.number {
        tokio::spawn(audit_afterwards(app.backend.clone(), operator, None));
    }
    let begun = RepairBegun {
        status: status_of(&app, operator, &now).await,
        joined: (before.is_running || is_auditing) && before.number == now.number,
    };
    Ok((StatusCode::ACCEPTED, SortedJson(begun)))
}

/// Checks the objects once the repair has ended, because the repair may bring back records that name chunks. Without the
/// number of a planned audit it checks only those that the repair could not heal, of which no other node knows.
async fn audit_afterwards(backend: Arc<Backend>, operator: Operator, planned: Option<u64>) {
    while let Some(report) = backend.server.node().map(|node| node.repair_report()) {
        if !report.is_running {
            let lost = &FeatureState::of(&backend).lost;
            match planned {
                Some(number) => lost.audit_repair(operator, number, &report.unhealed_keys).await,
                None => lost.audit_unhealed(operator, &report.unhealed_keys).await,
            }
            return;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Get the progress of the repair, or the result of the last one
///
/// Needs an operator.
#[utoipa::path(
    get, path = "/v1/repair", operation_id = "repair_report", tag = "cluster",
    responses((status = 200, description = "Progress or result of the repair", body = RepairAnswer))
)]
pub(crate) async fn report(State(app): App, by: By) -> ApiResult<SortedJson<RepairAnswer>> {
    let operator = by.require_operator()?;
    let node = app.backend.require_node("data to repair")?;
    Ok(SortedJson(status_of(&app, operator, &node.repair_report()).await))
}

async fn status_of(app: &RestState, operator: Operator, report: &RepairReport) -> RepairAnswer {
    let names = NodeNames::of(&app.backend);
    let status = RepairStatus {
        status: Success::Success,
        node: names.node(app.backend.server.view().node),
        repair: match report.number {
            0 => None,
            _ => Some(shape(app, operator, &names, report).await),
        },
    };
    let degraded_keys = report.degraded_keys.iter().map(|key| key_json(app, key)).collect();
    RepairAnswer { status, degraded_keys }
}

fn key_json(app: &RestState, of: &ObjectKey) -> UnhealedKey {
    UnhealedKey {
        bucket: app.backend.bucket_name(of.bucket),
        key: of.key.clone(),
    }
}

async fn shape(app: &RestState, operator: Operator, names: &NodeNames, report: &RepairReport) -> Repair {
    let compared = |member: &RepairOfMember| Compared {
        member: names.node(member.node),
        state: member_state_name(member.state).into(),
        parts: portion(member.parts),
    };
    let left_out: Vec<_> = report.left_out().collect();
    let audit = FeatureState::of(&app.backend).lost.audit_of(operator, report.number);
    let ended_ms = audit.as_ref().map_or(Some(report.ended_ms), |audit| audit.ended_ms);
    let ended_ms = ended_ms.filter(|_| !report.is_running);
    let (stage, permille) = match (report.stage, ended_ms) {
        (RepairStage::Over, None) => (OBJECTS_STAGE, 999),
        (stage, _) => (stage_name(stage), report.permille()),
    };
    Repair {
        number: report.number,
        running: ended_ms.is_none(),
        stage: stage.into(),
        percent: f64::from(permille) / 10.0,
        begun: time(report.begun_ms),
        ended: ended_ms.map(time),
        records: portion(report.records),
        chunks: portion(report.chunks),
        bytes: portion(report.bytes),
        members: report.members.iter().map(compared).collect(),
        left_out: names.nodes(&left_out),
        damaged: report.damaged,
        differences: report.differences,
        healed: HealedJson {
            records: report.healed.records,
            chunks: report.healed.chunks,
            sent: report.healed.sent,
        },
        unhealed: Unhealed {
            count: report.unhealed,
            keys: report.unhealed_keys.iter().map(|key| key_json(app, key)).collect(),
        },
        objects: match audit {
            Some(audit) => Some(checked_objects(app, audit).await),
            None => None,
        },
    }
}

async fn checked_objects(app: &RestState, audit: AuditReport) -> CheckedObjects {
    CheckedObjects {
        checked: audit.checked,
        unchecked: audit.unchecked,
        lost: audit.lost,
        lost_keys: lost_keys_json(&app.backend, Vec::from_iter(audit.lost_keys)).await,
    }
}

const fn portion(portion: repair::Portion) -> PortionJson {
    PortionJson {
        done: portion.done,
        all: portion.all,
    }
}

const fn stage_name(stage: RepairStage) -> &'static str {
    match stage {
        RepairStage::Starting => "starting",
        RepairStage::Counting => "counting",
        RepairStage::Records => "records",
        RepairStage::Chunks => "chunks",
        RepairStage::Members => "members",
        RepairStage::Healing => "healing",
        RepairStage::Over => "over",
    }
}

const fn member_state_name(state: RepairOfMemberState) -> &'static str {
    match state {
        RepairOfMemberState::Waiting => "waiting",
        RepairOfMemberState::Down => "down",
        RepairOfMemberState::Comparing => "comparing",
        RepairOfMemberState::Compared => "compared",
        RepairOfMemberState::Incomplete => "incomplete",
    }
}

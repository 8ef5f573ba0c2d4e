//! Health checks for load balancers, and metrics for Prometheus. Neither needs credentials.

use axum::extract::{Extension, State};
use axum::response::{IntoResponse, Response};
use holdfast_core::member::facts::Trust;
use holdfast_core::member::state::MemberState;
use holdfast_core::repair::RepairReport;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use serde::Serialize;
use utoipa::ToSchema;

use super::App;
use super::cluster::{soundness_name, state_name};
use super::json::{SortedJson, Success};
use crate::problem::{ApiResult, Problem, ProblemJson};
use crate::serve::{ShutdownSignal, metrics_page};
use crate::server::{ClusterView, MemberStatus};

/// The check passed
#[derive(Serialize, ToSchema)]
pub(super) struct Healthy {
    status: Success,
}

const HEALTHY: SortedJson<Healthy> = SortedJson(Healthy {
    status: Success::Success,
});

/// Check whether the process runs
#[utoipa::path(
    get, path = "/health/live", operation_id = "live", tag = "health", security(()),
    responses((status = 200, description = "The process runs", body = Healthy))
)]
pub(super) async fn live() -> SortedJson<Healthy> {
    HEALTHY
}

/// Check whether the node can serve requests
#[utoipa::path(
    get, path = "/health/ready", operation_id = "ready", tag = "health", security(()),
    responses(
        (status = 200, description = "The node can serve requests", body = Healthy),
        (status = 503, description = "The node cannot serve requests. `message` has the reason", body = ProblemJson,
            headers(("Retry-After" = String, description = "Seconds to wait before a retry"))),
    )
)]
pub(super) async fn ready(
    State(app): App,
    Extension(stopping): Extension<ShutdownSignal>,
) -> ApiResult<SortedJson<Healthy>> {
    if stopping.is_announced() {
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "not_ready",
            "this process is shutting down",
            "send requests to another node or gateway",
        ));
    }
    app.backend.ready().map_err(|reason| {
        Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "not_ready",
            reason.to_string(),
            reason.advice(),
        )
    })?;
    Ok(HEALTHY)
}

/// Get metrics for Prometheus
#[utoipa::path(
    get, path = "/metrics", operation_id = "metrics", tag = "health", security(()),
    responses((status = 200, description = "Prometheus text format", body = String, content_type = "text/plain"))
)]
pub(super) async fn metrics(State(app): App) -> Response {
    let view = app.backend.server.view();
    count_members(&view.members);
    metrics::gauge!("holdfast_clock_off_seconds").set(view.clock_off_ms.unwrap_or(0) as f64 / 1_000.0);
    count_forgetting(&view);
    count_checked(&view);
    let repair = app.backend.server.node().map(|node| node.repair_report());
    count_repair(&repair.unwrap_or_default());
    count_soundness(view.soundness);
    count_load(&view);
    let mut response = metrics_page().into_response();
    response.headers_mut().insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"),
    );
    response
}

/// A member's state. A member without a connection counts as down, even if gossip reports it as up.
fn state_for_use(member: &MemberStatus) -> MemberState {
    match member.state {
        MemberState::Up | MemberState::Suspect if !member.up => MemberState::Down,
        state => state,
    }
}

/// Counts data that waits for garbage collection, and for which members.
fn count_forgetting(view: &ClusterView) {
    let forgetting = view.forgetting;
    metrics::gauge!("holdfast_dead_bodies").set(forgetting.bodies as f64);
    metrics::gauge!("holdfast_dead_bytes").set(forgetting.bytes as f64);
    for member in &view.members {
        let holds = forgetting.held.is_some_and(|(by, _)| by == member.id);
        metrics::gauge!("holdfast_gate_held", "member" => member.name.clone()).set(f64::from(u8::from(holds)));
    }
}

/// Counts the integrity checks of this node's disk.
fn count_checked(view: &ClusterView) {
    let checked = view.checked;
    metrics::gauge!("holdfast_differences_found").set(checked.differences as f64);
    metrics::gauge!("holdfast_fingerprints_wrong").set(checked.fingerprints_wrong as f64);
    metrics::gauge!("holdfast_scrub_running").set(f64::from(u8::from(checked.scrub.is_running)));
    metrics::gauge!("holdfast_scrub_damaged").set(checked.scrub.damaged as f64);
    metrics::gauge!("holdfast_scrub_ended_seconds").set(checked.scrub.ended_ms as f64 / 1_000.0);
    metrics::gauge!("holdfast_records_repaired").set(checked.records_repaired as f64);
    metrics::gauge!("holdfast_chunks_repaired").set(checked.chunks_repaired as f64);
    metrics::gauge!("holdfast_copies_lost").set(checked.copies_lost as f64);
}

/// Counts the progress and results of the last repair that an operator started.
fn count_repair(report: &RepairReport) {
    metrics::gauge!("holdfast_repair_running").set(f64::from(u8::from(report.is_running)));
    metrics::gauge!("holdfast_repair_done_ratio").set(f64::from(report.permille()) / 1_000.0);
    metrics::gauge!("holdfast_repair_ended_seconds").set(report.ended_ms as f64 / 1_000.0);
    metrics::gauge!("holdfast_repair_unhealed").set(report.unhealed as f64);
}

/// 1 for this node's trust state, 0 for all others.
fn count_soundness(soundness: Trust) {
    for state in [Trust::Sound, Trust::Unconfirmed, Trust::Filling] {
        metrics::gauge!("holdfast_soundness", "state" => soundness_name(state))
            .set(f64::from(u8::from(state == soundness)));
    }
}

/// Counts this node's load, and the requests that it refused.
fn count_load(view: &ClusterView) {
    let load = view.load;
    metrics::gauge!("holdfast_operations_in_flight").set(load.in_flight as f64);
    metrics::gauge!("holdfast_operations_for_slow_members").set(load.stragglers as f64);
    metrics::gauge!("holdfast_bytes_for_slow_members").set(load.straggling_bytes as f64);
    metrics::gauge!("holdfast_given_up_for_slow_members").set(load.stragglers_given_up as f64);
    metrics::gauge!("holdfast_overload_refused").set(load.refused as f64);
}

/// Counts members by state, and the hints held for each. Computed when the page is requested, so it
/// costs nothing otherwise. Members in maintenance are counted separately, so that they raise no
/// alarm.
fn count_members(members: &[MemberStatus]) {
    let states = [
        MemberState::Up,
        MemberState::Suspect,
        MemberState::Unheard,
        MemberState::Down,
        MemberState::Stopped,
    ];
    for state in states {
        let is_counted = |member: &&MemberStatus| !member.maintenance && state_for_use(member) == state;
        let count = members.iter().filter(is_counted).count();
        metrics::gauge!("holdfast_members", "state" => state_name(state)).set(count as f64);
    }
    for member in members {
        metrics::gauge!("holdfast_hints_owed", "member" => member.name.clone()).set(member.hints_owed as f64);
        metrics::gauge!("holdfast_hints_owed_seconds", "member" => member.name.clone())
            .set(member.hints_owed_for_s as f64);
        if let Some(facts) = member.facts.as_ref().filter(|facts| facts.disk_total_bytes > 0) {
            let free = facts.disk_total_bytes.saturating_sub(facts.disk_used_bytes);
            metrics::gauge!("holdfast_disk_free_ratio", "member" => member.name.clone())
                .set(free as f64 / facts.disk_total_bytes as f64);
        }
    }
    let in_maintenance = members.iter().filter(|member| member.maintenance).count();
    metrics::gauge!("holdfast_members", "state" => "maintenance").set(in_maintenance as f64);
}

//! Proposes the safest step after a failure, and carries it out. [`holdfast_status::health`] chooses the step.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::layout::{ChangeApplied, ChangeRequest};
use holdfast_client::types::recovery::{Recovery, RecoveryConsent, RecoveryProposal};
use holdfast_client::types::status::Success;
use holdfast_client::types::zones::ChangeWithZones;
use holdfast_status::health::RecoveryPlan;
use holdfast_status::json::view::{diagnosis_json, with_steps_of_others};
use http::StatusCode;
use serde_json::{Value, json};
use tracing::info;

use super::layout_change::{apply_request, change_applied, plan, prompt_document};
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoVote, NotThisNode};
use crate::rest::{App, By, RestState};

/// Propose the safest step after a failure
///
/// Changes nothing. Needs an operator.
#[utoipa::path(
    get, path = "/v1/cluster/recovery", operation_id = "recovery", tag = "cluster",
    responses(
        (status = 200, description = "What broke, and what the cluster can do about it", body = Recovery),
        AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn propose(State(app): App, caller: By) -> ApiResult<SortedJson<Value>> {
    caller.require_operator()?;
    app.backend.require_node("recovery")?;
    let (_, mut health) = app.watch.state().current_health().await;
    if let Some(found) = &mut health.diagnosis {
        found.adapt_to_recovery();
    }
    let diagnosis = diagnosis_json(&health);
    let proposal = match health.diagnosis.as_mut().and_then(|diagnosis| diagnosis.plan.take()) {
        Some(chosen) => Some(previewed(&app, chosen).await?),
        None => None,
    };
    let recovery = json!(Recovery {
        status: Success::Success,
        diagnosis,
        proposal,
    });
    Ok(SortedJson(with_steps_of_others(recovery, &health)))
}

fn layout_request(change: ChangeRequest, uncovered: Vec<String>) -> ChangeWithZones {
    let mut request = ChangeWithZones::from(change);
    request.accept_single_copies = uncovered;
    request
}

async fn previewed(app: &RestState, chosen: RecoveryPlan) -> ApiResult<RecoveryProposal> {
    let mut proposal = RecoveryProposal::default();
    (proposal.id, proposal.summary, proposal.risks) = (chosen.id, chosen.summary, chosen.risks);
    (proposal.step, proposal.gives_up) = (chosen.step.name().into(), chosen.step.gives_up());
    (proposal.empties_registry, proposal.afterwards) = (chosen.empties_registry, chosen.afterwards);
    if let Some(change) = chosen.change {
        let planned = plan(app, &layout_request(change, chosen.uncovered)).await.map_err(|refusal| match refusal.error {
            "no_room" => Problem {
                what_to_do: "add a disk or machine that has room; `holdfast cluster remove` and `replace` overrule this \
                             estimate with --ignore-space",
                ..refusal
            },
            _ => refusal,
        })?;
        proposal.risks.extend(planned.preview.warnings);
    }
    Ok(proposal)
}

/// Carry out a proposed recovery
///
/// Acts only if the cluster would still propose the same step. The data move afterwards. Needs an operator.
#[utoipa::path(
    post, path = "/v1/cluster/recovery", operation_id = "recover", tag = "cluster", request_body = RecoveryConsent,
    responses(
        (status = 200, description = "The recovery has begun", body = ChangeApplied),
        BadRequest, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn carry_out(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<ChangeApplied>> {
    let operator = caller.require_operator()?;
    let node = app.backend.require_node("recovery")?;
    let request: RecoveryConsent = prompt_document(body).await?;
    let (_, health) = app.watch.state().current_health().await;
    let chosen = health.diagnosis.and_then(|diagnosis| diagnosis.plan);
    let Some(chosen) = chosen.filter(|chosen| chosen.id == request.id) else {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "proposal_outdated",
            "the cluster has changed since that proposal",
            "run `holdfast recover` again, and read the new proposal",
        ));
    };
    if chosen.empties_registry && !request.accept_empty_registry {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "would_empty_registry",
            "giving up would leave no bucket and no access key, because no running member has them",
            "bring back what is missing; otherwise stop every server, and run `holdfast salvage DIR --as-last-copy` as \
             `holdfast cluster status` says. `holdfast recover --give-up --accept-empty-registry` accepts the loss",
        ));
    }
    if chosen.step.gives_up() && !request.give_up {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "would_lose_data",
            "this step may lose acknowledged writes",
            "bring back what is missing, copy its disks, or run `holdfast salvage OLD_DISK`; otherwise make a \
             backup, and run `holdfast recover --give-up`",
        ));
    }
    if !chosen.admitted.is_empty() && !request.admit {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "would_admit_node",
            "this step gives all keys of the cluster to a node with an empty disk",
            "if its disk is only not mounted, mount it; if you have given it a new disk, run `holdfast recover --admit`",
        ));
    }
    info!(
        by = caller.principal(),
        step = chosen.summary,
        "an operator begins a recovery"
    );
    if let Some(change) = chosen.change {
        return apply_request(&app, &caller, &layout_request(change, chosen.uncovered)).await;
    }
    if chosen.admitted.is_empty() {
        app.watch.state().give_up_refills(operator, chosen.empties_registry);
    } else {
        app.watch.state().approve_returns(operator, &chosen.admitted);
    }
    Ok(change_applied(node.layout().stamp()))
}

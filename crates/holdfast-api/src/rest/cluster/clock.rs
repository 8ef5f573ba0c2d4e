//! Resumes expiry after a jump of the clock or a salvage, at an operator's request (rules J2, U6).

use axum::Extension;
use axum::extract::State;
use holdfast_client::types::cluster::{AcceptedClock, ResumedExpiry};
use holdfast_client::types::status::Success;
use holdfast_objects::access::Caller;
use holdfast_objects::features::expiry::pause;
use holdfast_s3::encoding::time::iso_date;

use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::App;

/// Declare that the cluster's clock is right
///
/// Ends the finding `clock_jumped`. Objects and audit records then expire, and retentions end, by the present time.
/// Needs an operator.
#[utoipa::path(
    post, path = "/v1/cluster/accept-clock", operation_id = "accept_clock", tag = "cluster",
    responses((status = 200, description = "The cluster trusts its clock", body = AcceptedClock))
)]
pub(crate) async fn accept(State(app): App, by: Extension<Caller>) -> ApiResult<SortedJson<AcceptedClock>> {
    let operator = by.require_operator()?;
    Ok(SortedJson(AcceptedClock {
        status: Success::Success,
        time: iso_date(app.backend.accept_clock(operator).await?),
    }))
}

/// Resume expiry after a salvage
///
/// Ends the finding `expiry_paused`. Objects and audit records then expire by the rules that the salvage has saved.
/// Needs an operator.
#[utoipa::path(
    post, path = "/v1/cluster/resume-expiry", operation_id = "resume_expiry", tag = "cluster",
    responses((status = 200, description = "Expiry is not paused any more", body = ResumedExpiry))
)]
pub(crate) async fn resume_expiry(State(app): App, by: Extension<Caller>) -> ApiResult<SortedJson<ResumedExpiry>> {
    let operator = by.require_operator()?;
    Ok(SortedJson(ResumedExpiry {
        status: Success::Success,
        was_paused: pause::resume(&app.backend, operator).await?,
    }))
}

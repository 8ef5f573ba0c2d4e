//! Resumes expiry after a jump of the clock, at an operator's request (rule J2).

use axum::Extension;
use axum::extract::State;
use holdfast_client::types::cluster::AcceptedClock;
use holdfast_client::types::status::Success;
use holdfast_objects::access::Caller;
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

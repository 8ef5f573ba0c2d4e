//! Answers why a request is allowed or refused. `holdfast_objects::access::explain` asks the code that judges real
//! requests.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::identity::{ALLOWS, AccessExplanation, AccessQuestion, AccessStep, DENIES, SILENT};
use holdfast_objects::access::explain::{JudgedStep, Question, StepVerdict, explain};

use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{BadRequest, NoSuchName, ReadFaults};
use crate::rest::{App, By};

/// Explain why a request is allowed or refused
///
/// Judges a request as S3 would, and names the statement that decides. It changes nothing. Needs an operator.
#[utoipa::path(
    post, path = "/v1/explain", operation_id = "explain_access", tag = "keys",
    request_body(content = AccessQuestion, example = json!({"action": "GetObject", "bucket": "photos", "key": "cat.jpg"})),
    responses(
        (status = 200, description = "The decision, also if it is a refusal", body = AccessExplanation),
        BadRequest, NoSuchName, ReadFaults,
    )
)]
pub(crate) async fn ask(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<AccessExplanation>> {
    let operator = caller.require_operator()?;
    let asked: AccessQuestion = document(body).await?;
    let address = asked.address.as_deref().map(str::parse).transpose();
    let question = Question {
        key_id: asked.access_key_id.as_deref().unwrap_or_default(),
        action: &asked.action,
        bucket: asked.bucket.as_deref().unwrap_or_default(),
        key: asked.key.as_deref().unwrap_or_default(),
        version: asked.version.as_deref(),
        address: address.map_err(|_| {
            Problem::bad_request("`address` is no IP address", "write it like 192.0.2.7, without a port")
        })?,
        is_tls: asked.tls,
    };
    caller.source.audit(|record| {
        record.subject = format!("{:.128}", question.key_id);
        record.detail = format!(
            "{:.64} on {:.63}/{:.1024}",
            question.action, question.bucket, question.key
        );
    });
    let found = Box::pin(explain(&app.authenticator.verifier, operator, &question)).await?;
    let mut answer = AccessExplanation::default();
    (answer.allowed, answer.summary, answer.what_to_do) = (found.is_allowed, found.summary, found.what_to_do);
    answer.steps = found.steps.into_iter().map(step_json).collect();
    Ok(SortedJson(answer))
}

fn step_json(step: JudgedStep) -> AccessStep {
    let outcome = match step.outcome {
        StepVerdict::Allows => ALLOWS,
        StepVerdict::Denies => DENIES,
        StepVerdict::Silent => SILENT,
    };
    let mut shown = AccessStep::default();
    (shown.source, shown.outcome, shown.decides) = (step.source, outcome.to_owned(), step.decides);
    (shown.statement, shown.note) = (step.statement, step.note);
    shown
}

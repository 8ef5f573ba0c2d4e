//! Webhooks: list, set, test and delete them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::webhooks::{EventBacklog, WebhookDetailsList, WebhookJson, WebhookSummary};
use holdfast_node::clock::unix_ms;
use holdfast_node::random::random_u128;
use holdfast_objects::access::OpenBucket;
use holdfast_objects::admin::webhook_backlogs::require_kept;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::audit::target::{late_for_webhook_since_ms, require_not_target};
use holdfast_objects::features::events::backlog::{BucketBacklog, bucket_backlogs, published_backlog};
use holdfast_objects::features::events::webhooks::{WebhookMessage, WebhookSender};
use holdfast_objects::features::events::{queued_events, webhooks};
use holdfast_objects::server::Operator;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::access::roles::NameInPath;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SetWebhookQuery {
    /// Turn JetStream off although events or audit records wait. They are lost unless a subscriber listens
    accept_loss: Option<bool>,
}

fn stored_webhook(from: WebhookJson) -> webhooks::Webhook {
    webhooks::Webhook {
        url: from.url,
        token: from.token,
        ca: from.ca,
        backlog_max: from.backlog_max,
    }
}

fn backlog_json(webhook: &str, bucket: &str, backlog: BucketBacklog) -> EventBacklog {
    EventBacklog {
        webhook: webhook.to_owned(),
        bucket: bucket.to_owned(),
        waiting: backlog.waiting,
        waiting_since: time(backlog.oldest_ms),
        full: backlog.is_full,
    }
}

pub(crate) async fn backlog_of(backend: &Backend, bucket: &OpenBucket) -> ApiResult<Vec<EventBacklog>> {
    let backlogs = bucket_backlogs(backend, bucket).await?.into_iter();
    Ok(backlogs
        .map(|(webhook, own)| backlog_json(&webhook, &bucket.name, own))
        .collect())
}

type WebhookAnswer = ApiResult<SortedJson<WebhookDetailsList>>;

const WAITING_COUNTED_MAX: usize = 1_000;

async fn answer(backend: &Backend, operator: Operator, all: Vec<(String, webhooks::Webhook)>) -> WebhookAnswer {
    let mut list = WebhookDetailsList::default();
    for (name, webhook) in all {
        let (mut waiting, mut next) = (Vec::new(), Some(String::new()));
        while let Some(after) = next.filter(|_| waiting.len() < WAITING_COUNTED_MAX) {
            let (events, last) = queued_events(backend, operator, &name, &after).await?;
            waiting.extend(events.iter().map(|event| event.queued_ms));
            next = last;
        }
        let late = published_backlog(backend, operator, &name).await?;
        let late_audit = late_for_webhook_since_ms(backend, &name).await?.map(|since_ms| {
            let since = time(since_ms);
            format!("audit records wait since {since}; `holdfast audit status` says why")
        });
        let buckets = late.buckets.iter();
        list.webhooks.push(WebhookSummary {
            backlog_max: webhook.backlog_max(),
            late: late.waiting,
            backlog: buckets.map(|(bucket, one)| backlog_json(&name, bucket, *one)).collect(),
            failure: late.failure.or(late_audit),
            arn: format!("arn:aws:sqs:::{name}"),
            origin: webhook.origin(),
            ca: webhook.ca,
            waiting: waiting.len().min(WAITING_COUNTED_MAX),
            more_waiting: waiting.len() >= WAITING_COUNTED_MAX,
            waiting_since: waiting.first().copied().map(time),
            name,
        });
    }
    Ok(SortedJson(list))
}

async fn existing(backend: &Backend, operator: Operator) -> ApiResult<Vec<(String, webhooks::Webhook)>> {
    backend.require_node("webhooks")?;
    Ok(webhooks::all(backend.client_for(operator))
        .await?
        .into_iter()
        .filter_map(|(name, webhook)| Some((name, webhook?)))
        .collect())
}

async fn find(backend: &Backend, operator: Operator, name: NameInPath) -> ApiResult<(String, webhooks::Webhook)> {
    let (all, name) = (existing(backend, operator).await?, name.checked()?);
    let missing = || {
        Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_webhook",
            "no webhook has this name",
            "see `holdfast webhook list`",
        )
    };
    all.into_iter().find(|(its, _)| *its == name).ok_or_else(missing)
}

fn unusable(why: webhooks::WebhookError) -> Problem {
    Problem::bad_request(
        format!("the webhook cannot be used: {why}"),
        "check its URL, token and certificate, and that the nodes reach it",
    )
}

/// List the webhooks
#[utoipa::path(
    get, path = "/v1/webhooks", operation_id = "list_webhooks", tag = "buckets",
    responses((status = 200, description = "All webhooks", body = WebhookDetailsList), NotThisNode, ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> WebhookAnswer {
    let operator = caller.require_operator()?;
    answer(&app.backend, operator, existing(&app.backend, operator).await?).await
}

/// Add or replace a webhook
///
/// Its receiver need not be up. Events that wait go to the new address. If it has `jetstream=off` and the old one has not,
/// the answer is 409 `backlog_at_risk`.
#[utoipa::path(
    put, path = "/v1/webhooks/{name}", operation_id = "set_webhook", tag = "buckets",
    params(NameInPath, SetWebhookQuery),
    request_body = WebhookJson,
    responses(
        (status = 200, description = "The webhook", body = WebhookDetailsList),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn set(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
    Query(query): Query<SetWebhookQuery>,
    body: Body,
) -> WebhookAnswer {
    let operator = caller.require_operator()?;
    app.backend.require_node("webhooks")?;
    let (name, webhook) = (name.checked()?, stored_webhook(document(body).await?));
    let invalid = |why| Problem::bad_request(format!("the webhook cannot be used: {why}"), "correct that setting");
    webhook.validate().map_err(invalid)?;
    if query.accept_loss != Some(true) {
        require_kept(&app.backend, operator, &name, &webhook).await?;
    }
    webhooks::set(app.backend.client_for(operator), operator, &name, &webhook).await?;
    let warning = WebhookSender::warning(&webhook.url);
    let SortedJson(mut list) = answer(&app.backend, operator, vec![(name, webhook)]).await?;
    list.warnings.extend(warning.map(str::to_owned));
    Ok(SortedJson(list))
}

/// Send a test event
///
/// This node sends S3's `s3:TestEvent`. A 400 tells why the receiver has not confirmed it.
#[utoipa::path(
    post, path = "/v1/webhooks/{name}/test", operation_id = "test_webhook", tag = "buckets", params(NameInPath),
    responses(
        (status = 200, description = "The receiver has confirmed it", body = WebhookDetailsList),
        BadRequest, NoSuchName, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn test(State(app): App, caller: By, Path(name): Path<NameInPath>) -> WebhookAnswer {
    let operator = caller.require_operator()?;
    let (name, webhook) = find(&app.backend, operator, name).await?;
    let event = json!({ "Service": "Holdfast", "Event": "s3:TestEvent", "Time": time(unix_ms()) });
    let (sender, id) = (webhook.sender().map_err(unusable)?, format!("{:032X}", random_u128()));
    let message = WebhookMessage {
        id: &id,
        content_type: "application/json",
        body: event.to_string(),
    };
    sender.send(message).await.map_err(unusable)?;
    answer(&app.backend, operator, vec![(name, webhook)]).await
}

/// Delete a webhook
///
/// The events that wait for it are dropped, and rules that name it queue no more.
#[utoipa::path(
    delete, path = "/v1/webhooks/{name}", operation_id = "delete_webhook", tag = "buckets", params(NameInPath),
    responses(
        (status = 200, description = "An empty list", body = WebhookDetailsList),
        BadRequest, NoSuchName, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn delete(State(app): App, caller: By, Path(name): Path<NameInPath>) -> WebhookAnswer {
    let operator = caller.require_operator()?;
    let (name, _) = find(&app.backend, operator, name).await?;
    require_not_target(&app.backend, &name).await?;
    webhooks::delete(app.backend.client_for(operator), operator, &name).await?;
    answer(&app.backend, operator, Vec::new()).await
}

//! The configurations of a bucket, such as its website: read, replace and remove one. S3 sees the
//! same as XML.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::buckets::{ConfigurationJson, NewConfiguration};
use holdfast_client::types::status::Success;
use holdfast_client::types::words::one_of;
use holdfast_core::types::bucket::Bucket;
use holdfast_objects::access::{self, Caller, OpenBucket, WantedAction};
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::features::audit::bucket_logs::change_logging;
use holdfast_objects::features::events::rules::prepare_event_rules;
use holdfast_objects::features::replication::rules::change_replication;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_s3::configuration::{ConfigurationKind, KINDS};
use serde::Deserialize;
use serde_json::Value;
use utoipa::IntoParams;
use utoipa::openapi::schema::Object;

use super::InBucket;
use super::webhooks::backlog_of;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use crate::rest::{App, By, RestState};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct OfKind {
    /// The kind of bucket configuration, such as `lifecycle` or `cors`
    #[param(schema_with = kind_names)]
    kind: String,
}

fn kind_names() -> Object {
    one_of(KINDS.map(|kind| kind.name))
}

impl OfKind {
    /// Finds the kind of configuration to change. A quota needs an operator, so that a team cannot raise its own.
    fn to_change(&self, caller: &Caller) -> ApiResult<&'static ConfigurationKind> {
        if self.kind == QUOTA.name {
            caller.require_operator()?;
        }
        self.find()
    }

    fn find(&self) -> ApiResult<&'static ConfigurationKind> {
        KINDS.into_iter().find(|kind| kind.name == self.kind).ok_or_else(|| {
            let names = KINDS.map(|kind| kind.name).join(", ");
            Problem::bad_request(
                format!("a bucket has no such kind of configuration, only: {names}"),
                "end the path with one of these",
            )
        })
    }
}

type ConfigurationAnswer = ApiResult<SortedJson<ConfigurationJson>>;

pub(crate) fn document_of(kind: &ConfigurationKind, given: Value) -> ApiResult<String> {
    Ok(match given {
        Value::String(text) => kind.document_of(&text)?,
        value => kind.document_of(&value.to_string())?,
    })
}

async fn store(
    app: &RestState,
    caller: &Caller,
    bucket: &OpenBucket,
    kind: &ConfigurationKind,
    document: Option<&str>,
) -> ApiResult<()> {
    if kind.name == REPLICATION.name {
        return Ok(change_replication(&app.backend, caller, bucket, document).await?);
    }
    if kind.name == LOGGING.name {
        return Ok(change_logging(&app.backend, caller, bucket, document).await?);
    }
    Ok(set_configuration(&app.backend, bucket, kind, document).await?)
}

fn answer(app: &RestState, bucket: &Bucket, kind: &ConfigurationKind, stored: Option<&str>) -> ConfigurationAnswer {
    let website = stored.filter(|_| kind.name == WEBSITE.name);
    let url = website.and_then(|_| app.website_hosts.url(&bucket.name, &app.s3_advertise));
    let mut warnings = stored.map(|stored| kind.warnings(stored)).unwrap_or_default();
    warnings.extend(url.as_deref().and_then(|url| certificate_warning(app, url)));
    Ok(SortedJson(ConfigurationJson {
        status: Success::Success,
        configuration: stored.map(|stored| kind.json_of(stored)).transpose()?,
        url,
        public: access::has_public_policy(&app.backend, bucket),
        warnings,
        backlog: None,
    }))
}

/// Warns if this server has TLS, but no certificate for the host of a website.
fn certificate_warning(app: &RestState, website_url: &str) -> Option<String> {
    let (tls, url) = (app.tls.as_ref()?, website_url.parse::<http::Uri>().ok()?);
    let host = url.host().filter(|host| !tls.covers(host))?;
    Some(format!(
        "the certificate of this server does not cover {host}, so browsers refuse the website. Add that name to the \
         certificate. With --tls-auto, name the bucket like its host, and add that with --website-host"
    ))
}

/// Get a configuration of a bucket
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/configurations/{kind}", operation_id = "bucket_configuration", tag = "buckets",
    params(InBucket, OfKind),
    responses(
        (status = 200, description = "The configuration, if any", body = ConfigurationJson),
        BadRequest, NoSuchBucket, ReadFaults,
    )
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Path(kind): Path<OfKind>,
) -> ConfigurationAnswer {
    let kind = kind.find()?;
    let wanted = WantedAction::on_bucket(kind.get_action);
    let bucket = if kind.name == QUOTA.name {
        access::open_bucket_for_operator(&app.backend, &caller, &bucket, wanted).await?
    } else {
        access::open_bucket(&app.backend, &caller, &bucket, wanted).await?
    };
    let stored = app.backend.configuration_document(&bucket, kind).await?;
    let mut answer = answer(&app, &bucket, kind, stored.as_deref())?;
    if kind.name == NOTIFICATION.name {
        // If the event queue cannot be read, the notification rules are still returned, without their late events.
        answer.0.backlog = backlog_of(&app.backend, &bucket).await.ok();
    }
    Ok(answer)
}

/// Replace a configuration of a bucket
///
/// Once answered, it holds on every node and gateway. It makes no object public.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/configurations/{kind}", operation_id = "replace_bucket_configuration",
    tag = "buckets", params(InBucket, OfKind),
    request_body(
        content = NewConfiguration, example = json!({"configuration": {"IndexDocument": {"Suffix": "index.html"}}})
    ),
    responses(
        (status = 200, description = "Replaced", body = ConfigurationJson),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn replace(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Path(kind): Path<OfKind>,
    body: Body,
) -> ConfigurationAnswer {
    let (kind, new) = (kind.to_change(&caller)?, document::<NewConfiguration>(body).await?);
    let wanted = WantedAction::on_bucket(kind.put_action);
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    let stored = document_of(kind, new.configuration)?;
    app.backend.check_named_key(kind, &stored).await?;
    prepare_event_rules(&app.backend, &bucket, kind, &stored, true).await?;
    store(&app, &caller, &bucket, kind, Some(&stored)).await?;
    answer(&app, &bucket, kind, Some(&stored))
}

/// Remove a configuration of a bucket
#[utoipa::path(
    delete, path = "/v1/buckets/{bucket}/configurations/{kind}", operation_id = "remove_bucket_configuration",
    tag = "buckets", params(InBucket, OfKind),
    responses(
        (status = 200, description = "The bucket has no such configuration now", body = ConfigurationJson),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn remove(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Path(kind): Path<OfKind>,
) -> ConfigurationAnswer {
    let kind = kind.to_change(&caller)?;
    let wanted = WantedAction::on_bucket(kind.delete_action);
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    store(&app, &caller, &bucket, kind, None).await?;
    answer(&app, &bucket, kind, None)
}

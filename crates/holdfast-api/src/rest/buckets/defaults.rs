//! The cluster's defaults: whether new buckets have ACLs, and where all buckets are more lenient than AWS's.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::buckets::{DefaultsChange, DefaultsJson};
use holdfast_objects::backend::{Backend, ClusterDefaults};
use holdfast_objects::buckets::defaults::change_defaults;
use holdfast_objects::buckets::ownership::{default_ownership, set_default_ownership};
use holdfast_s3::configuration::cors::default_origins;
use holdfast_s3::model::acl::ObjectOwnership;
use serde_json::json;

use crate::http::document;
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, ReadFaults, WriteFaults};
use crate::rest::{App, By};

async fn answer(backend: &Backend, defaults: ClusterDefaults) -> ApiResult<SortedJson<DefaultsJson>> {
    let mut answer = DefaultsJson::new(default_ownership(backend).await?.name());
    ClusterDefaults {
        cors_origins: answer.cors_origins,
        ignore_acl_headers: answer.ignore_acl_headers,
        drop_leading_slashes: answer.drop_leading_slashes,
        unsigned_writes_follow_policy: answer.unsigned_writes_follow_policy,
        ignore_read_events: answer.ignore_read_events,
        admin_apis: answer.admin_apis,
    } = defaults;
    Ok(SortedJson(answer))
}

/// Get the defaults of buckets
#[utoipa::path(
    get, path = "/v1/cluster/bucket-defaults", operation_id = "bucket_defaults", tag = "cluster",
    responses((status = 200, description = "The defaults", body = DefaultsJson), ReadFaults)
)]
pub(crate) async fn read(State(app): App) -> ApiResult<SortedJson<DefaultsJson>> {
    let defaults = app.backend.cluster_defaults().await?;
    answer(&app.backend, ClusterDefaults::clone(&defaults)).await
}

/// Change the defaults of buckets
///
/// `ObjectWriter` and `BucketOwnerPreferred` turn ACLs on in buckets that are created later. The other defaults also
/// hold for existing buckets. Needs an operator.
#[utoipa::path(
    put, path = "/v1/cluster/bucket-defaults", operation_id = "change_bucket_defaults", tag = "cluster",
    request_body(content = Option<DefaultsChange>, example = json!({"object_ownership": "ObjectWriter"})),
    responses((status = 200, description = "Changed", body = DefaultsJson), BadRequest, AnyConflict, WriteFaults)
)]
pub(crate) async fn change(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<DefaultsJson>> {
    let operator = caller.require_operator()?;
    let new = document::<DefaultsChange>(body).await?;
    let ownership = (new.object_ownership.as_deref().map(ObjectOwnership::from_name)).transpose()?;
    let origins = new.cors_origins.as_deref().map(default_origins).transpose()?;
    let sent = json!(new).to_string();
    caller.source.audit(|record| record.detail = format!("{sent:.512}"));
    let edit = |defaults: &mut ClusterDefaults| {
        if let Some(origins) = &origins {
            defaults.cors_origins.clone_from(origins);
        }
        for (flag, wanted) in [
            (&mut defaults.ignore_acl_headers, new.ignore_acl_headers),
            (&mut defaults.drop_leading_slashes, new.drop_leading_slashes),
            (&mut defaults.ignore_read_events, new.ignore_read_events),
            (&mut defaults.admin_apis, new.admin_apis),
            (
                &mut defaults.unsigned_writes_follow_policy,
                new.unsigned_writes_follow_policy,
            ),
        ] {
            *flag = wanted.unwrap_or(*flag);
        }
    };
    // The defaults change before the ownership: stored object keys may refuse them, and a refusal changes nothing.
    let defaults = change_defaults(&app.backend, operator, &edit).await?;
    if let Some(ownership) = ownership {
        set_default_ownership(&app.backend, operator, ownership).await?;
    }
    answer(&app.backend, defaults).await
}

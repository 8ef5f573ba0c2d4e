//! Creates presigned S3 URLs that read one object for a limited time.

use axum::extract::State;
use holdfast_client::types::objects::SharedLink;
use holdfast_client::types::status::Success;
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_s3::limits::EXPIRES_S_MAX;
use holdfast_s3::signature::sign::RequestSigner;
use http::{HeaderMap, Uri};
use serde::Deserialize;
use utoipa::IntoParams;

use super::put::Target;
use super::version_query::VersionQuery;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::App;
use crate::rest::problem_responses::{BadRequest, NoSuchBucket, ReadFaults};
use crate::rest::query::Query;

const EXPIRES_S: u64 = 3600;

/// Lifetime of the URL.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Expiry {
    /// Lifetime in seconds. Default: one hour. Maximum: seven days
    #[param(minimum = 1, maximum = 604800)]
    expires_s: Option<u64>,
}

/// Create a URL that reads an object
///
/// Creates a presigned S3 URL that reads the object as long as the caller may. Replacing the secret
/// `share-links` ends all such URLs. The object need not exist yet.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/share/{*key}", operation_id = "share_object", tag = "objects",
    params(Target, Expiry, VersionQuery),
    responses((status = 200, description = "The URL", body = SharedLink), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn share(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(query): Query<Expiry>,
    Query(version): Query<VersionQuery>,
    uri: Uri,
    headers: HeaderMap,
) -> ApiResult<SortedJson<SharedLink>> {
    let expires_s = query.expires_s.unwrap_or(EXPIRES_S);
    if !(1..=EXPIRES_S_MAX).contains(&expires_s) {
        return Err(Problem::bad_request(
            "a URL must be valid for between one second and seven days",
            "use for example expires_s=3600",
        ));
    }
    let version = version.id()?;
    let (key_id, secret) = app.authenticator.verifier.link_key(&caller).await?;
    let opened = access::open_object(
        &app.backend,
        &caller,
        &bucket,
        WantedAction::get(&key).at(version.as_ref()),
    )
    .await?;
    let bucket = opened.judge(None).await?;
    let view = app.backend.server.view();
    let own = view.members.iter().find(|member| member.id == view.node);
    let endpoint = match &app.link_port {
        Some(port) => port.url(&headers, &uri),
        None => own.map(|member| member.s3.clone()).unwrap_or_default(),
    };
    let now_s = unix_ms() / 1000;
    let signing = RequestSigner {
        key_id: &key_id,
        secret: &secret,
        region: &app.region,
        now_s,
    };
    let url = signing.presign_version(
        &format!("{}/{}", endpoint.trim_end_matches('/'), bucket.name),
        &key,
        version.map(|id| id.to_string()).as_deref(),
        expires_s,
    )?;
    let until_ms = caller.at_most_until_s(now_s + expires_s) * 1_000;
    Ok(SortedJson(SharedLink {
        status: Success::Success,
        bucket: bucket.name.clone(),
        key,
        url,
        until: time(until_ms),
        signed_by: caller.principal().to_owned(),
    }))
}

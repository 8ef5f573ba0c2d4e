//! Creates presigned S3 URLs that read one object for a limited time.
//!
//! The node signs with the caller's own access key. A client that knows the secret could do the
//! same, but the console does not keep the secret in the browser. The root key and the admin token
//! cannot be disabled, so their links are signed by a key that is made for links.

use axum::extract::State;
use holdfast_core::bucket::{AccessKey, KeyState};
use holdfast_node::client::ClusterClient;
use holdfast_s3::limits::EXPIRES_S_MAX;
use holdfast_s3::signature::sign::RequestSigner;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::App;
use super::json::{SortedJson, Success, time};
use super::keys::new_key;
use super::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, WriteFaults};
use super::query::Query;
use super::upload::Target;
use crate::clock::now_ms;
use crate::operations::{Caller, WantedAction};
use crate::problem::{ApiResult, Problem};

const EXPIRES_S: u64 = 3600;
const LINK_KEY_NAME: &str = "share links";

/// Lifetime of the URL.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Expiry {
    /// Lifetime in seconds. Default: one hour. Maximum: seven days
    #[param(minimum = 1, maximum = 604800)]
    expires_s: Option<u64>,
}

/// A URL that reads an object
#[derive(Serialize, ToSchema)]
#[schema(as = SharedLink)]
pub(super) struct SharedLink {
    status: Success,
    #[schema(example = "photos")]
    bucket: String,
    #[schema(example = "cat.jpg")]
    key: String,
    /// Presigned S3 URL. Everybody who has it can read the object until it expires
    url: String,
    #[schema(format = DateTime)]
    until: String,
    /// Id of the access key that signed it. Disabling the key invalidates the URL
    signed_by: String,
}

/// Create a URL that reads an object
///
/// Creates a presigned S3 URL, signed with the caller's access key. For the root key and the admin
/// token, the key named `share links` signs, which is created if none is enabled. The object need
/// not exist yet.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/share/{*key}", operation_id = "share_object", tag = "objects",
    params(Target, Expiry),
    responses((status = 200, description = "The URL", body = SharedLink), BadRequest, NoSuchBucket, AnyConflict, WriteFaults)
)]
pub(super) async fn share(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(query): Query<Expiry>,
) -> ApiResult<SortedJson<SharedLink>> {
    let expires_s = query.expires_s.unwrap_or(EXPIRES_S);
    if !(1..=EXPIRES_S_MAX).contains(&expires_s) {
        return Err(Problem::bad_request(
            "a URL must be valid for between one second and seven days",
            "use for example expires_s=3600",
        ));
    }
    let bucket = app.backend.bucket(&caller, &bucket, WantedAction::get(&key)).await?;
    let client = &app.backend.client;
    let key_found = if caller.manages_keys {
        Some(link_key(client).await?)
    } else {
        client.access_key(&caller.principal).await?
    };
    let Some(signer) = key_found.filter(|key| key.state == KeyState::Enabled) else {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "no_key",
            "there is no access key to sign the URL with",
            "authenticate with an access key",
        ));
    };
    // S3 judges a link by the key that signed it, which may have fewer rights than the operator.
    if caller.manages_keys {
        let holder = app.authenticator.verifier.key_holder(signer.clone(), caller.source);
        app.backend
            .bucket(&holder, &bucket.name, WantedAction::get(&key))
            .await?;
    }
    let view = app.backend.server.view();
    let endpoint = view.members.iter().find(|member| member.id == view.node);
    let endpoint = endpoint.map(|member| member.s3.as_str()).unwrap_or_default();
    let now_s = now_ms() / 1000;
    let signing = RequestSigner {
        key_id: &signer.id,
        secret: &signer.secret,
        region: &app.region,
        now_s,
    };
    let url = signing.presign(
        &format!("{}/{}", endpoint.trim_end_matches('/'), bucket.name),
        &key,
        expires_s,
    )?;
    let until_ms = (now_s + expires_s) * 1_000;
    Ok(SortedJson(SharedLink {
        status: Success::Success,
        bucket: bucket.name.clone(),
        key,
        url,
        until: time(until_ms),
        signed_by: signer.id,
    }))
}

/// Two first links at the same time may each create a key. Both keys work, and both are listed.
async fn link_key(client: &ClusterClient) -> ApiResult<AccessKey> {
    let signs_links = |key: &AccessKey| key.name == LINK_KEY_NAME && key.state == KeyState::Enabled;
    let keys = match client.access_keys().await {
        Ok(keys) => keys,
        // Links can be made without a majority, if this node knows the key.
        Err(fault) => {
            return Ok(client
                .registry()
                .access_keys()
                .find(|key| signs_links(key))
                .cloned()
                .ok_or(fault)?);
        }
    };
    if let Some(key) = keys.into_iter().find(signs_links) {
        return Ok(key);
    }
    let key = new_key(LINK_KEY_NAME.to_owned());
    Ok(client.create_access_key_once(key).await?)
}

//! Lets an operator compare the secrets in a declared file with those of the cluster, without sending either.
//!
//! **Weak**: an operator can try guesses against a fingerprint. It could also replace the secret.

use axum::extract::State;
use holdfast_client::types::secrets::SecretFingerprints;
use holdfast_node::random::random_u128;
use holdfast_objects::backend::oidc::providers;
use holdfast_objects::features::events::webhooks;
use holdfast_objects::features::remotes;

use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{NotThisNode, ReadFaults};
use crate::rest::{App, By};

/// Get fingerprints of stored secrets
///
/// Covers access keys other than the root key, webhooks, remotes and OpenID Connect providers. Each answer has a new
/// salt. Needs an operator.
#[utoipa::path(
    get, path = "/v1/secrets/fingerprints", operation_id = "secret_fingerprints", tag = "keys",
    responses((status = 200, description = "The fingerprints", body = SecretFingerprints), NotThisNode, ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<SecretFingerprints>> {
    let operator = caller.require_operator()?;
    app.backend.require_node("secrets")?;
    let client = app.backend.client_for(operator);
    let mut all = SecretFingerprints::new(format!("{:032x}", random_u128()));
    for key in client.access_keys().await? {
        if app.root_key_id.as_deref() != Some(key.id.as_str()) {
            all.add(format!("keys/{}/secret", key.id), Some(&key.secret));
        }
    }
    for (name, webhook) in webhooks::all(client).await? {
        let Some(webhook) = webhook else { continue };
        all.add(format!("webhooks/{name}/url"), Some(&webhook.url));
        all.add(format!("webhooks/{name}/token"), webhook.token.as_deref());
    }
    for (name, provider) in providers::all(client).await? {
        let secret = provider.config.client_secret.as_deref();
        all.add(format!("oidc/{name}/client_secret"), secret);
    }
    for (name, _) in remotes::list(&app.backend, operator).await? {
        let remote = remotes::get(&app.backend, operator, &name).await?;
        all.add(format!("remotes/{name}/secret"), Some(&remote.secret));
        all.add(format!("remotes/{name}/session_token"), remote.session_token.as_deref());
    }
    Ok(SortedJson(all))
}

//! Lists and replaces the secrets of the cluster (docs/operate/secrets.md).

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::secrets::{AuthorityCertificate, NewSecret, SecretList, SecretReplaced, SecretSummary};
use holdfast_client::types::status::Success;
use holdfast_objects::access::authentication::revocation;
use holdfast_objects::access::tickets::LONG_REQUESTS;
use holdfast_objects::admin::secrets::{self, SecretChange};
use holdfast_objects::encryption::key_report::{KeyReplacement, MemberKeys};
use holdfast_s3::admin::secret_names::ROOT_KEY;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchKey, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

/// The secret in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct SecretPath {
    /// A name from the list of secrets, or the id of an access key
    #[param(example = "share-links")]
    name: String,
}

/// Where a new master key comes from.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReplaceSecretQuery {
    /// For `master-key`: take the new key from the nodes' key files, although they have a Vault
    #[serde(default)]
    to_file: bool,
}

/// List secrets
///
/// Returns no values. Needs an operator.
#[utoipa::path(
    get, path = "/v1/secrets", operation_id = "list_secrets", tag = "keys",
    responses((status = 200, description = "All secrets", body = SecretList), NotThisNode, ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<SecretList>> {
    let operator = caller.require_operator()?;
    let all = secrets::list(&app.backend, operator)
        .await?
        .into_iter()
        .map(|secret| SecretSummary {
            name: secret.name,
            about: secret.about,
            replaced: secret.replaced_ms.map(time),
            progress: secret.progress.map(str::to_owned),
        });
    Ok(SortedJson(SecretList {
        status: Success::Success,
        secrets: all.collect(),
    }))
}

/// Get the certificate of the cluster's authority
///
/// Clients of nodes with `--tls-auto` need it again after the secret `certificates` was replaced. Needs an operator.
#[utoipa::path(
    get, path = "/v1/secrets/authority", operation_id = "get_authority", tag = "keys",
    responses((status = 200, description = "The certificate", body = AuthorityCertificate), NotThisNode, ReadFaults)
)]
pub(crate) async fn authority(State(app): App, caller: By) -> ApiResult<SortedJson<AuthorityCertificate>> {
    Ok(SortedJson(AuthorityCertificate {
        status: Success::Success,
        certificate: secrets::authority(&app.backend, caller.require_operator()?)?,
    }))
}

/// Replace a secret
///
/// Takes some seconds. Every node and gateway then refuses the old value, and the sessions, grants
/// and links that were made with it. Needs an operator.
#[utoipa::path(
    post, path = "/v1/secrets/{name}/replace", operation_id = "replace_secret", tag = "keys",
    params(SecretPath, ReplaceSecretQuery),
    request_body(content = Option<NewSecret>),
    responses(
        (status = 200, description = "Replaced", body = ReplacementAnswer),
        BadRequest, NoSuchKey, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn replace(
    app: App,
    caller: By,
    Path(SecretPath { name }): Path<SecretPath>,
    Query(query): Query<ReplaceSecretQuery>,
    body: Body,
) -> ApiResult<SortedJson<ReplacementAnswer>> {
    let operator = caller.require_operator()?;
    app.backend.require_node("secrets")?;
    let verifier = &app.authenticator.verifier;
    verifier.require_private(&caller.source)?;
    // Authenticates again after the body: a thief could delay it past a replacement, and choose the next secret.
    let ticket = verifier.ticket(&caller, LONG_REQUESTS).await?;
    let new: NewSecret = document(body).await?;
    let caller = verifier.redeem(&ticket, LONG_REQUESTS, caller.source.clone()).await?;
    let by = caller.ok_or_else(revocation)?.principal().to_owned();
    let change = SecretChange {
        name: if app.root_key_id.as_ref() == Some(&name) {
            ROOT_KEY.to_owned()
        } else {
            name
        },
        value: new.value,
        keep_old_s: new.keep_old_s.unwrap_or(0),
        of_master_key: KeyReplacement {
            gives_up: new.give_up == Some(true),
            skips_down: new.skip_down == Some(true),
            to_file: query.to_file,
        },
    };
    let (name, watch) = (change.name.clone(), Arc::clone(app.watch.state()));
    let reports: MemberKeys = Box::new(move || {
        let watch = Arc::clone(&watch);
        Box::pin(async move { watch.fresh_master_keys().await })
    });
    let replaced = secrets::replace(&app.backend, operator, change, by, reports).await?;
    let secret = SecretReplaced {
        status: Success::Success,
        access_key_id: if name == ROOT_KEY {
            app.root_key_id.clone()
        } else {
            replaced.access_key_id
        },
        name,
        value: replaced.value,
    };
    let warning = replaced.warning;
    Ok(SortedJson(ReplacementAnswer { secret, warning }))
}

/// A secret after its replacement
#[derive(Serialize, ToSchema)]
#[schema(as = SecretReplaced)]
pub(crate) struct ReplacementAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    secret: SecretReplaced,
    /// What stays valid: a master key whose file has no new key, or the secret by which nodes join
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

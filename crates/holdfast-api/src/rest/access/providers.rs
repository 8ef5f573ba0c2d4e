//! OpenID Connect providers: list, set and delete them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::identity::{ProviderDetails, ProviderDetailsList};
use holdfast_objects::backend::oidc::discovery::ProviderMetadata;
use holdfast_objects::backend::oidc::providers;
use http::StatusCode;

use super::roles::NameInPath;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::{App, By};

/// Converts a provider into its stored type, which is separate so that a change of REST cannot change it.
fn stored_provider(from: ProviderDetails) -> providers::ProviderConfig {
    providers::ProviderConfig {
        issuer: from.issuer,
        client_id: from.client_id,
        client_secret: from.client_secret,
        groups_claim: from.groups_claim,
        groups_name_policies: from.groups_name_policies,
        console: from.console,
        scopes: from.scopes,
        other_origins: from.other_origins,
        ca: from.ca,
        trusted_clients: from.trusted_clients,
        keys: from.keys,
    }
}

/// Converts a stored OpenID provider for REST, without the client's secret.
fn provider_json(from: providers::ProviderConfig) -> ProviderDetails {
    let mut shown = ProviderDetails::default();
    providers::ProviderConfig {
        issuer: shown.issuer,
        client_id: shown.client_id,
        client_secret: _,
        groups_claim: shown.groups_claim,
        groups_name_policies: shown.groups_name_policies,
        console: shown.console,
        scopes: shown.scopes,
        other_origins: shown.other_origins,
        ca: shown.ca,
        trusted_clients: shown.trusted_clients,
        keys: shown.keys,
    } = from;
    shown
}

fn provider_list(
    providers: impl IntoIterator<Item = (String, providers::ProviderConfig)>,
) -> SortedJson<ProviderDetailsList> {
    let mut list = ProviderDetailsList::default();
    for (name, config) in providers {
        list.providers.insert(name, provider_json(config));
    }
    SortedJson(list)
}

/// List the OpenID Connect providers
#[utoipa::path(
    get, path = "/v1/oidc", operation_id = "list_providers", tag = "keys",
    responses((status = 200, description = "All providers", body = ProviderDetailsList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<ProviderDetailsList>> {
    let operator = caller.require_operator()?;
    let all = providers::all(app.backend.client_for(operator)).await?;
    let lenient = all.iter().filter(|(_, stored)| !stored.is_strict());
    let warnings = lenient.map(|(name, _)| {
        format!(
            "release 0.2.0 has set {name}, so it accepts tokens that other applications have got for its client id. \
             Run `holdfast oidc set {name}` again, with --trust-client for those that may"
        )
    });
    let warnings = warnings.collect();
    let mut list = provider_list(all.into_iter().map(|(name, stored)| (name, stored.config)));
    list.0.warnings = warnings;
    Ok(list)
}

/// Add or replace an OpenID Connect provider
///
/// The server first reads the provider's keys. Another issuer, client id or claim for groups, one trusted
/// client fewer, or turning `groups_name_policies` off, ends the temporary keys that were issued before.
#[utoipa::path(
    put, path = "/v1/oidc/{name}", operation_id = "set_provider", tag = "keys", params(NameInPath),
    request_body = ProviderDetails,
    responses((status = 200, description = "The provider", body = ProviderDetailsList), BadRequest, AnyConflict, WriteFaults)
)]
pub(crate) async fn set(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
    body: Body,
) -> ApiResult<SortedJson<ProviderDetailsList>> {
    let operator = caller.require_operator()?;
    let (name, mut config) = (name.checked()?, stored_provider(document(body).await?));
    let unusable = |why: &str| {
        Problem::bad_request(
            format!("the provider cannot be used: {why}"),
            "check the issuer, its certificate (--provider-ca), and that the nodes reach it",
        )
    };
    if config.client_id.is_empty() {
        return Err(Problem::bad_request(
            "the client id is empty",
            "give the id that Holdfast has at the provider",
        ));
    }
    if config.keys.is_some() && (config.console || config.issuer.is_empty()) {
        return Err(Problem::bad_request(
            "a provider with given keys needs an issuer, and cannot serve the console, which must contact it",
            "give the issuer of its tokens, and leave out --console or --keys-file",
        ));
    }
    if ProviderMetadata::discover(&mut config)
        .await
        .map_err(|why| unusable(&why.to_string()))?
        .keys
        .is_empty()
    {
        return Err(unusable("it has no public keys for signatures"));
    }
    if config.groups_name_policies {
        caller
            .source
            .audit(|record| "groups name policies".clone_into(&mut record.detail));
    }
    providers::set(&app.backend, operator, &name, Some(&config)).await?;
    Ok(provider_list([(name, config)]))
}

/// Delete an OpenID Connect provider
///
/// Its temporary keys and console sessions end for good.
#[utoipa::path(
    delete, path = "/v1/oidc/{name}", operation_id = "delete_provider", tag = "keys", params(NameInPath),
    responses(
        (status = 200, description = "An empty list", body = ProviderDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
) -> ApiResult<SortedJson<ProviderDetailsList>> {
    let operator = caller.require_operator()?;
    let name = name.checked()?;
    if !providers::all(app.backend.client_for(operator))
        .await?
        .contains_key(&name)
    {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_provider",
            "no provider has this name",
            "see `holdfast oidc list`",
        ));
    }
    providers::set(&app.backend, operator, &name, None).await?;
    Ok(provider_list([]))
}

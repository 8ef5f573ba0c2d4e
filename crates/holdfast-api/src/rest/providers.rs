//! OpenID Connect providers: list, set and delete them.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, State};
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::buckets::document;
use super::json::{SortedJson, Success};
use super::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use super::roles::NameInPath;
use super::{App, By};
use crate::problem::{ApiResult, Problem};
use crate::sts::discovery::ProviderMetadata;
use crate::sts::providers::{self, ProviderConfig};

/// All providers, or the one that was set, by name
#[derive(Serialize, ToSchema)]
pub(super) struct ProviderList {
    status: Success,
    providers: BTreeMap<String, ProviderConfig>,
}

fn provider_list(providers: impl IntoIterator<Item = (String, ProviderConfig)>) -> SortedJson<ProviderList> {
    let mut providers = BTreeMap::from_iter(providers);
    providers.values_mut().for_each(|config| config.client_secret = None);
    SortedJson(ProviderList {
        status: Success::Success,
        providers,
    })
}

/// List the OpenID Connect providers
#[utoipa::path(
    get, path = "/v1/oidc", operation_id = "list_providers", tag = "keys",
    responses((status = 200, description = "All providers", body = ProviderList), ReadFaults)
)]
pub(super) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<ProviderList>> {
    caller.require_operator()?;
    let all = providers::all(&app.backend.client).await?;
    Ok(provider_list(
        all.into_iter().map(|(name, stored)| (name, stored.config)),
    ))
}

/// Add or replace an OpenID Connect provider
///
/// The server first reads the provider's keys. Another issuer, client id or claim for groups ends the
/// temporary keys that were issued before.
#[utoipa::path(
    put, path = "/v1/oidc/{name}", operation_id = "set_provider", tag = "keys", params(NameInPath),
    request_body = ProviderConfig,
    responses((status = 200, description = "The provider", body = ProviderList), BadRequest, AnyConflict, WriteFaults)
)]
pub(super) async fn set(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
    body: Body,
) -> ApiResult<SortedJson<ProviderList>> {
    caller.require_operator()?;
    let (name, config) = (name.checked()?, document::<ProviderConfig>(body).await?);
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
    if ProviderMetadata::fetch(&config)
        .await
        .map_err(|why| unusable(&why))?
        .keys
        .is_empty()
    {
        return Err(unusable("it publishes no keys"));
    }
    providers::set(&app.backend.client, &name, Some(&config)).await?;
    Ok(provider_list([(name, config)]))
}

/// Delete an OpenID Connect provider
///
/// Its temporary keys and console sessions end for good.
#[utoipa::path(
    delete, path = "/v1/oidc/{name}", operation_id = "delete_provider", tag = "keys", params(NameInPath),
    responses(
        (status = 200, description = "An empty list", body = ProviderList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(super) async fn delete(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
) -> ApiResult<SortedJson<ProviderList>> {
    caller.require_operator()?;
    let name = name.checked()?;
    if !providers::all(&app.backend.client).await?.contains_key(&name) {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_provider",
            "no provider has this name",
            "see `holdfast oidc list`",
        ));
    }
    providers::set(&app.backend.client, &name, None).await?;
    Ok(provider_list([]))
}

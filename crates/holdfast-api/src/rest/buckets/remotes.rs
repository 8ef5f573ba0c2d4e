//! Remotes: list, set and delete them, and give an operator's commands the key to one.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use holdfast_client::connection::DEFAULT_REGION;
use holdfast_client::types::remotes::{ListedRemote, ListedRemotes, RemoteDefinition, RemoteWithKey};
use holdfast_client::types::status::Success;
use holdfast_objects::features::remotes::{self, Remote, RemoteAddress, RemoteOptions};
use http::header::CACHE_CONTROL;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::document;
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, NotThisNode, ReadFaults, WriteFaults};
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct RemoteInPath {
    /// The remote's name: 1 to 64 letters, digits or characters of `-_.`, beginning with a letter or digit
    name: String,
}

type RemoteAnswer = ApiResult<SortedJson<ListedRemotes>>;

fn remote_list(remotes: Vec<(String, RemoteAddress)>) -> SortedJson<ListedRemotes> {
    let summaries = remotes.into_iter().map(|(name, address)| ListedRemote {
        name,
        url: address.url,
        region: address.region,
        access_key_id: address.key_id,
        ca: address.ca,
        proxy: address.options.proxy,
        virtual_hosts: address.options.virtual_hosts,
        no_tags: address.options.no_tags,
    });
    SortedJson(ListedRemotes {
        status: Success::Success,
        remotes: summaries.collect(),
    })
}

/// List the remotes
#[utoipa::path(
    get, path = "/v1/remotes", operation_id = "list_remotes", tag = "buckets",
    responses((status = 200, description = "All remotes, without their secrets", body = ListedRemotes), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> RemoteAnswer {
    let operator = caller.require_operator()?;
    Ok(remote_list(remotes::list(&app.backend, operator).await?))
}

/// Add or replace a remote
///
/// The node does not try the key. Imports that use the remote go on with the new address and key.
#[utoipa::path(
    put, path = "/v1/remotes/{name}", operation_id = "set_remote", tag = "buckets", params(RemoteInPath),
    request_body = RemoteDefinition,
    responses(
        (status = 200, description = "The remote", body = ListedRemotes),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn set(State(app): App, caller: By, Path(path): Path<RemoteInPath>, body: Body) -> RemoteAnswer {
    let operator = caller.require_operator()?;
    let given: RemoteDefinition = document(body).await?;
    let remote = Remote {
        address: RemoteAddress {
            url: given.url,
            region: given.region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
            key_id: given.access_key_id,
            ca: given.ca,
            options: RemoteOptions {
                proxy: given.proxy,
                virtual_hosts: given.virtual_hosts,
                no_tags: given.no_tags,
            },
        },
        secret: given.secret_access_key,
        session_token: given.session_token,
    };
    let address = remotes::set(&app.backend, operator, &path.name, remote).await?;
    Ok(remote_list(vec![(path.name, address)]))
}

/// Delete a remote
///
/// A remote that an import uses cannot be deleted.
#[utoipa::path(
    delete, path = "/v1/remotes/{name}", operation_id = "delete_remote", tag = "buckets", params(RemoteInPath),
    responses(
        (status = 200, description = "An empty list", body = ListedRemotes),
        BadRequest, NoSuchName, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn delete(State(app): App, caller: By, Path(path): Path<RemoteInPath>) -> RemoteAnswer {
    let operator = caller.require_operator()?;
    remotes::delete(&app.backend, operator, &path.name).await?;
    Ok(remote_list(Vec::new()))
}

/// Read a remote with its secret
///
/// The commands `import`, `cp` and `sync` need it, because they send their own requests to the remote.
#[utoipa::path(
    get, path = "/v1/remotes/{name}/key", operation_id = "remote_key", tag = "buckets", params(RemoteInPath),
    responses(
        (status = 200, description = "The remote", body = RemoteWithKey),
        BadRequest, NoSuchName, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn key(State(app): App, caller: By, Path(path): Path<RemoteInPath>) -> ApiResult<impl IntoResponse> {
    let operator = caller.require_operator()?;
    let Remote {
        address,
        secret,
        session_token,
    } = remotes::get(&app.backend, operator, &path.name).await?;
    let answer = RemoteWithKey {
        status: Success::Success,
        remote: RemoteDefinition {
            url: address.url,
            region: Some(address.region),
            access_key_id: address.key_id,
            secret_access_key: secret,
            session_token,
            ca: address.ca,
            proxy: address.options.proxy,
            virtual_hosts: address.options.virtual_hosts,
            no_tags: address.options.no_tags,
        },
    };
    Ok(([(CACHE_CONTROL, "no-store")], SortedJson(answer)))
}

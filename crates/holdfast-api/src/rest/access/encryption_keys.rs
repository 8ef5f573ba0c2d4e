//! The named keys of SSE-KMS: list, create and delete them.

use axum::extract::{Path, State};
use holdfast_client::types::secrets::EncryptionKeyList;
use holdfast_client::types::status::Success;
use holdfast_objects::backend::configurations::BucketFeature;
use http::StatusCode;
use tracing::warn;

use super::roles::NameInPath;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::{App, By};

type KeyAnswer = ApiResult<SortedJson<EncryptionKeyList>>;

/// List the encryption keys
#[utoipa::path(
    get, path = "/v1/encryption-keys", operation_id = "list_encryption_keys", tag = "keys",
    responses((status = 200, description = "All names", body = EncryptionKeyList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> KeyAnswer {
    let operator = caller.require_operator()?;
    let keyring = &app.backend.keyring;
    let buckets = app.backend.client_for(operator).buckets().await?;
    let encrypted = buckets.iter().filter(|bucket| BucketFeature::Encryption.is_in(bucket));
    Ok(SortedJson(EncryptionKeyList {
        status: Success::Success,
        names: keyring.names().await?,
        master_key: keyring.place().await?.into(),
        encrypted_buckets: encrypted.map(|bucket| bucket.name.clone()).collect(),
    }))
}

/// Create an encryption key
///
/// A key of this name stays as it is.
#[utoipa::path(
    put, path = "/v1/encryption-keys/{name}", operation_id = "create_encryption_key", tag = "keys", params(NameInPath),
    responses((status = 200, description = "All names", body = EncryptionKeyList), BadRequest, AnyConflict, WriteFaults)
)]
pub(crate) async fn create(app: App, caller: By, Path(name): Path<NameInPath>) -> KeyAnswer {
    let operator = caller.require_operator()?;
    app.backend.keyring.create(operator, &name.checked()?).await?;
    list(app, caller).await
}

/// Delete an encryption key
///
/// The objects that it has encrypted can never be read again, also not by a new key of this name.
/// It is refused while a bucket exists in which a version under this key was locked.
#[utoipa::path(
    delete, path = "/v1/encryption-keys/{name}", operation_id = "delete_encryption_key", tag = "keys",
    params(NameInPath),
    responses(
        (status = 200, description = "The other names", body = EncryptionKeyList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(app: App, caller: By, Path(name): Path<NameInPath>) -> KeyAnswer {
    let operator = caller.require_operator()?;
    let name = name.checked()?;
    if !app.backend.keyring.names().await?.contains(&name) {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_key",
            "no encryption key has this name",
            "see `holdfast encryption-key list`",
        ));
    }
    app.backend.keyring.delete(operator, &name).await?;
    warn!(name, by = caller.principal(), "an encryption key was deleted");
    list(app, caller).await
}

//! Access keys. The secret is returned once, when a key is created.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use holdfast_client::types::access::{Key, KeyChanged, KeyCreated, KeyRights, KeyUser, NewKey};
use holdfast_client::types::status::Success;
use holdfast_core::types::bucket::{AccessKey, KeyState, is_valid_key_id, key_id};
use holdfast_node::clock::unix_ms;
use holdfast_node::random::random_u128;
use holdfast_objects::access::Caller;
use holdfast_objects::access::authentication::revocation;
use holdfast_objects::access::identity::{KeyDetails, UserKind};
use holdfast_objects::access::keys::new_secret;
use holdfast_objects::access::policy_review::{key_policy_warnings, key_warnings, made_keys_warning};
use holdfast_objects::access::tickets::LONG_REQUESTS;
use holdfast_objects::admin::identity::{AdminError, AdminResult, Identities, KeyChange, Kind};
use holdfast_objects::admin::own_keys::KeyOwner;
use holdfast_objects::admin::slips::{key_slips, policy_slips};
use holdfast_objects::backend::Backend;
use holdfast_objects::features::past_keys;
use holdfast_s3::admin::chosen_keys::check_key_of;
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::dialect::{Dialect, translate_for_key};
use holdfast_s3::policy::past_view::PastView;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::key_rights::{boundary_of, future_s, policy_of};
use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NoSuchKey, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By, RestState};

/// The access key in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct AccessKeyPath {
    /// Its id
    #[param(example = "HF7Q3XAMPLE0KEY01234")]
    id: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct NewKeyQuery {
    /// An operator's key may take the id of a deleted one. Nothing of that key returns. Default: `false`
    #[serde(default)]
    reuse: bool,
    /// Refuse the request if `user` was deleted, instead of making a new tenant. Default: `false`
    #[serde(default)]
    once: bool,
    /// `policy` is in MinIO's dialect. The key gets its translation, and `mc admin` shows the text. Default: `false`
    #[serde(default)]
    minio_dialect: bool,
    /// What `mc admin` shows beside the name: at most 1,000 characters. Default: none
    description: Option<String>,
}

// The Rust client's `Keys` cannot gain a field without breaking the programs that construct it.
/// All access keys
#[derive(Serialize, ToSchema)]
#[schema(as = Keys)]
pub(crate) struct KeysAnswer {
    status: Success,
    keys: Vec<Key>,
    /// The ids of deleted keys that a listed key has as its name. Do not take them for that name
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    deleted_ids: Vec<String>,
}

/// List access keys
///
/// Returns no secrets. Needs an operator. A user's key without a policy gets the keys of that user.
#[utoipa::path(
    get, path = "/v1/keys", operation_id = "list_keys", tag = "keys",
    responses((status = 200, description = "All access keys", body = KeysAnswer), ReadFaults)
)]
pub(crate) async fn list(State(app): App, axum::Extension(caller): By) -> ApiResult<SortedJson<KeysAnswer>> {
    let (keys, deleted_ids) = if let Ok(operator) = caller.require_key_manager() {
        let identities = Identities::of(&app.backend, operator);
        let mut keys = vec![app.backend.client_for(operator).root_key().await?];
        keys.extend(identities.keys().await?);
        let deleted_ids = identities.deleted_ids_in_names(&keys).await?;
        (keys, deleted_ids)
    } else {
        let owner = KeyOwner::of(&app.backend, &caller)?;
        let keys = owner.list().await?;
        let deleted_ids = owner.deleted_ids_in_names(&keys).await?;
        (keys, deleted_ids)
    };
    Ok(SortedJson(KeysAnswer {
        status: Success::Success,
        keys: keys
            .iter()
            .map(|key| key_json(key, key_policy_warnings(&app.backend, key)))
            .collect(),
        deleted_ids,
    }))
}

/// Create an access key
///
/// Only this response contains the secret. The id of a deleted key is refused, unless `reuse` is set.
/// Needs an operator. A user's key without a policy may create keys for that user, which expire no later than itself.
/// With a `boundary` of the kind `SeesThePast`, the key reads one versioned bucket as it was at that time.
#[utoipa::path(
    post, path = "/v1/keys", operation_id = "create_key", tag = "keys", params(NewKeyQuery),
    request_body(content = Option<NewKey>, example = json!({"name": "laptop"})),
    responses(
        (status = 201, description = "The access key and its secret", body = KeyCreated),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn create(
    State(app): App,
    axum::Extension(caller): By,
    Query(query): Query<NewKeyQuery>,
    body: Body,
) -> ApiResult {
    let Ok(operator) = caller.require_key_manager() else {
        return created(&app.backend, &caller, create_own(&app, &caller, &query, body).await?).await;
    };
    let mut key = key_of(document(body).await?, &query)?;
    past_keys::admit(&app.backend, &caller, &mut key).await?;
    let identities = Identities::of(&app.backend, operator).reusing_names(!query.once);
    let stored = if query.reuse {
        identities.create_key(key).await
    } else {
        identities.create_key_once(key).await
    };
    match stored {
        Err(taken @ AdminError::Exists(Kind::Key, _)) if !query.reuse => Err(Problem::new(
            StatusCode::CONFLICT,
            "key_exists",
            taken.to_string(),
            "choose another id. If that key was deleted, `holdfast key create --reuse-id` or `?reuse=true` takes its id",
        )),
        stored => created(&app.backend, &caller, stored?).await,
    }
}

async fn create_own(app: &RestState, caller: &Caller, query: &NewKeyQuery, body: Body) -> ApiResult<AccessKey> {
    KeyOwner::of(&app.backend, caller)?;
    // Authenticates again after the body: a thief could delay it until the stolen key is revoked, to get a new one.
    let verifier = &app.authenticator.verifier;
    let ticket = verifier.ticket(caller, LONG_REQUESTS).await?;
    let new: NewKey = document(body).await?;
    let caller = verifier.redeem(&ticket, LONG_REQUESTS, caller.source.clone()).await?;
    let caller = caller.ok_or_else(revocation)?;
    // Tenants may not choose a key's id or secret: a refusal would reveal the ids of other tenants (rule I6).
    let chooses = new.access_key_id.is_some() || new.secret_access_key.is_some();
    if chooses && caller.user_kind() != Some(UserKind::Shared) {
        caller.require_operator()?;
    }
    let mut key = key_of(new, query)?;
    past_keys::admit(&app.backend, &caller, &mut key).await?;
    Ok(KeyOwner::of(&app.backend, &caller)?.create(key).await?)
}

async fn created(backend: &Backend, caller: &Caller, key: AccessKey) -> ApiResult {
    caller.source.audit(|record| {
        let user = key
            .user
            .as_ref()
            .map(|user| format!(", user {user}"))
            .unwrap_or_default();
        let policy = key.policy.as_ref().map_or("", |_| ", with a policy");
        let view = key.boundary.as_deref().and_then(PastView::stored);
        let past = view.map(|view| format!(", reads {view}")).unwrap_or_default();
        (record.subject, record.detail) = (key.id.clone(), format!("named {}{user}{policy}{past}", key.name));
    });
    let mut warnings = key_warnings(backend, &key).await;
    warnings.extend(key_slips(backend, caller, &key).await);
    let response = SortedJson(KeyCreated {
        status: Success::Success,
        key: key_json(&key, warnings),
        secret_access_key: key.secret,
    });
    Ok((StatusCode::CREATED, response).into_response())
}

/// Disable an access key
#[utoipa::path(
    post, path = "/v1/keys/{id}/disable", operation_id = "disable_key", tag = "keys", params(AccessKeyPath),
    responses(
        (status = 200, description = "Disabled", body = KeyChanged),
        NoSuchKey, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn disable(state: App, caller: By, id: Path<AccessKeyPath>) -> ApiResult<SortedJson<KeyChanged>> {
    change(state, caller, id, |key| key.state = KeyState::Disabled).await
}

/// Enable an access key
#[utoipa::path(
    post, path = "/v1/keys/{id}/enable", operation_id = "enable_key", tag = "keys", params(AccessKeyPath),
    responses(
        (status = 200, description = "Enabled", body = KeyChanged),
        NoSuchKey, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn enable(state: App, caller: By, id: Path<AccessKeyPath>) -> ApiResult<SortedJson<KeyChanged>> {
    change(state, caller, id, |key| key.state = KeyState::Enabled).await
}

/// Delete an access key
///
/// A user's key without a policy may delete the other keys of that user.
#[utoipa::path(
    delete, path = "/v1/keys/{id}", operation_id = "delete_key", tag = "keys", params(AccessKeyPath),
    responses(
        (status = 200, description = "Deleted", body = KeyChanged),
        NoSuchKey, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(state: App, caller: By, id: Path<AccessKeyPath>) -> ApiResult<SortedJson<KeyChanged>> {
    let deleted = match caller.require_key_manager() {
        Ok(operator) => if_it_exists(Identities::of(&state.backend, operator).delete_key(&id.id).await)?,
        Err(_) => KeyOwner::of(&state.backend, &caller)?.delete(&id.id).await?,
    };
    changed(&state.backend, &id.id, deleted).await
}

/// Give an access key to a user
///
/// Buckets that the key has created keep their owner.
#[utoipa::path(
    put, path = "/v1/keys/{id}/user", operation_id = "replace_key_user", tag = "keys", params(AccessKeyPath),
    request_body(content = KeyUser, example = json!({"user": "alice"})),
    responses((status = 200, description = "Given", body = KeyChanged), BadRequest, NoSuchKey, AnyConflict, WriteFaults)
)]
pub(crate) async fn replace_user(
    state: App,
    caller: By,
    id: Path<AccessKeyPath>,
    body: Body,
) -> ApiResult<SortedJson<KeyChanged>> {
    let operator = caller.require_key_manager()?;
    let KeyUser { user } = document(body).await?;
    check_user_name(&user)?;
    caller.source.audit(|record| record.detail = format!("user {user}"));
    let given = Identities::of(&state.backend, operator)
        .set_key_user(&id.id, Some(&user))
        .await;
    changed(&state.backend, &id.id, if_it_exists(given)?).await
}

/// Take an access key from its user
///
/// Only its policy limits the key then, in the buckets of all users.
#[utoipa::path(
    delete, path = "/v1/keys/{id}/user", operation_id = "remove_key_user", tag = "keys", params(AccessKeyPath),
    responses((status = 200, description = "Removed", body = KeyChanged), NoSuchKey, AnyConflict, WriteFaults)
)]
pub(crate) async fn remove_user(state: App, caller: By, id: Path<AccessKeyPath>) -> ApiResult<SortedJson<KeyChanged>> {
    let identities = Identities::of(&state.backend, caller.require_key_manager()?);
    let taken = identities.set_key_user(&id.id, None).await;
    changed(&state.backend, &id.id, if_it_exists(taken)?).await
}

/// Replace the policy of an access key
///
/// The key keeps its boundary and its expiry. Once answered, the policy holds on every node and gateway.
#[utoipa::path(
    put, path = "/v1/keys/{id}/policy", operation_id = "replace_key_policy", tag = "keys", params(AccessKeyPath),
    request_body(content = KeyRights, example = json!({"rights": ["read"], "buckets": ["photos"]})),
    responses(
        (status = 200, description = "Replaced", body = KeyChanged),
        BadRequest, NoSuchKey, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn replace_policy(
    state: App,
    caller: By,
    id: Path<AccessKeyPath>,
    body: Body,
) -> ApiResult<SortedJson<KeyChanged>> {
    caller.require_key_manager()?;
    let policy = policy_of(document(body).await?)?;
    let Some(policy) = policy else {
        return Err(Problem::bad_request(
            "the body has neither `policy` nor `rights`",
            "send one of them, or use DELETE to give the key all rights",
        ));
    };
    let slips = policy_slips(&state.backend, &caller, &policy, Dialect::Aws).await;
    let mut answer = change(state, caller, id, |key| key.policy = Some(Arc::clone(&policy))).await?;
    answer.0.key.warnings.extend(slips);
    Ok(answer)
}

/// Remove the policy of an access key
///
/// The key also loses its boundary and its expiry. It may then do everything in every bucket whose policy does not deny it.
/// A key that sees the past is refused.
#[utoipa::path(
    delete, path = "/v1/keys/{id}/policy", operation_id = "remove_key_policy", tag = "keys", params(AccessKeyPath),
    responses(
        (status = 200, description = "Removed", body = KeyChanged),
        BadRequest, NoSuchKey, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn remove_policy(
    state: App,
    caller: By,
    id: Path<AccessKeyPath>,
) -> ApiResult<SortedJson<KeyChanged>> {
    change(state, caller, id, remove_limits).await
}

async fn change(
    State(app): App,
    axum::Extension(caller): By,
    Path(AccessKeyPath { id }): Path<AccessKeyPath>,
    edit: impl Fn(&mut AccessKey) + Send + Sync,
) -> ApiResult<SortedJson<KeyChanged>> {
    let identities = Identities::of(&app.backend, caller.require_key_manager()?);
    let edited = identities.limit_key(&id, &edit).await;
    changed(&app.backend, &id, if_it_exists(edited)?).await
}

/// Maps a missing access key to `None`, so that [`changed`] returns the error that older clients know.
fn if_it_exists(result: AdminResult<AccessKey>) -> ApiResult<Option<AccessKey>> {
    match result {
        Err(AdminError::NoSuch(Kind::Key, _)) => Ok(None),
        other => Ok(Some(other?)),
    }
}

async fn changed(backend: &Backend, id: &str, key: Option<AccessKey>) -> ApiResult<SortedJson<KeyChanged>> {
    let Some(key) = key else {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_key",
            format!("the access key {id} does not exist"),
            "list them with GET /v1/keys",
        )
        .naming_route());
    };
    let mut warnings = key_warnings(backend, &key).await;
    warnings.extend(made_keys_warning(backend, &key).await);
    Ok(SortedJson(KeyChanged {
        status: Success::Success,
        key: key_json(&key, warnings),
    }))
}

fn key_json(key: &AccessKey, warnings: Vec<String>) -> Key {
    Key {
        access_key_id: key.id.clone(),
        name: key.name.clone(),
        user: key.user.as_deref().map(str::to_owned),
        state: match key.state {
            KeyState::Enabled => "enabled".into(),
            KeyState::Disabled => "disabled".into(),
            KeyState::Deleted => "deleted".into(),
        },
        // The root key was created with the cluster, and that time is not stored.
        created: (key.created_ms != 0).then(|| time(key.created_ms)),
        policy: key.policy.as_deref().map(str::to_owned),
        boundary: key.boundary.as_deref().map(str::to_owned),
        expires: key.expires_s.map(|expires_s| time(expires_s.saturating_mul(1_000))),
        warnings,
    }
}

/// Builds an access key from a request, with all checks that do not depend on other keys.
fn key_of(new: NewKey, query: &NewKeyQuery) -> ApiResult<AccessKey> {
    if new.name.chars().count() > 256 || new.name.chars().any(char::is_control) {
        return Err(Problem::bad_request(
            "the name of a key must have at most 256 characters and no control characters",
            "choose another name",
        ));
    }
    let id = new.access_key_id.unwrap_or_else(|| key_id(random_u128()));
    let secret = new.secret_access_key.unwrap_or_else(new_secret);
    let advice = match id.as_str() {
        "admin" => {
            "choose another. Only the root key can have this id: found the cluster with HOLDFAST_ROOT_ACCESS_KEY=admin. \
             A shared user named admin can have it, too"
        }
        _ => "choose another, or omit it",
    };
    check_key_of(new.user.as_deref(), &id, &secret, is_valid_key_id)
        .map_err(|why| Problem::bad_request(why, advice))?;
    let minio_policy = new.policy.clone().filter(|_| query.minio_dialect);
    let translated = minio_policy.as_deref().map(translate_for_key).transpose()?;
    let rights = KeyRights {
        policy: translated.or(new.policy),
        rights: new.rights,
        buckets: new.buckets,
        prefix: new.prefix,
        until: new.until,
    };
    let mut key = AccessKey {
        id,
        secret,
        name: new.name,
        created_ms: unix_ms(),
        state: if new.disabled {
            KeyState::Disabled
        } else {
            KeyState::Enabled
        },
        policy: policy_of(rights)?,
        user: new.user.map(Into::into),
        boundary: boundary_of(new.boundary)?,
        expires_s: new.expires.map(|text| future_s("expires", &text)).transpose()?,
        identity: None,
    };
    let details = KeyDetails {
        minio_policy,
        ..KeyDetails::default()
    };
    details.store_in(&mut key);
    let described = KeyChange {
        description: query.description.clone(),
        ..KeyChange::default()
    };
    described.apply(&mut key)?;
    Ok(key)
}

/// Removes all that limits a key, apart from its user.
fn remove_limits(key: &mut AccessKey) {
    (key.policy, key.boundary, key.expires_s) = (None, None, None);
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::bucket::{AccessKey, KeyState};

    use super::key_json;
    use holdfast_objects::access::keys::new_secret;

    /// The root key has no stored creation time, which must not be shown as 1970.
    #[test]
    fn unknown_times_are_omitted() {
        let mut key = AccessKey {
            id: "ROOT".to_owned(),
            secret: String::new(),
            name: "root".to_owned(),
            created_ms: 0,
            state: KeyState::Enabled,
            policy: None,
            user: None,
            boundary: None,
            expires_s: None,
            identity: None,
        };
        let shown = |key: &AccessKey| serde_json::to_value(key_json(key, Vec::new())).unwrap();
        assert_eq!(shown(&key).get("created"), None);
        key.created_ms = 1_767_323_045_678;
        assert_eq!(shown(&key)["created"], "2026-01-02T03:04:05.678Z");
    }

    #[test]
    fn secrets_have_the_length_that_clients_expect() {
        assert_eq!(new_secret().len(), 40);
        assert_ne!(new_secret(), new_secret());
    }
}

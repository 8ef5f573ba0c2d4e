//! Users: what each stores, and its quota.

use axum::body::Body;
use axum::extract::{Path, State};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use holdfast_client::types::access::{KeyLimit, UserJson, UserList, UserQuotaJson};
use holdfast_client::types::status::Success;
use holdfast_objects::admin::own_keys::set_keys_max;
use holdfast_objects::backend::Backend;
use holdfast_objects::error::BackendResult;
use holdfast_objects::features::quotas::users::{
    UserBuckets, UserQuota, UserUsage, all_users, set_user_quota, user_usage,
};
use holdfast_s3::model::names::check_user_name;
use http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::{App, By};

/// Limits how many users are measured concurrently. For each, several buckets are measured concurrently.
const USERS_AT_ONCE: usize = 4;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct UserInPath {
    /// Name of the user
    #[param(pattern = "^[A-Za-z0-9_.@+-]{1,63}$", example = "alice")]
    name: String,
}

fn user_json(user: &UserUsage) -> UserJson {
    let used = user.used.map(|used| used.total());
    UserJson {
        name: user.name.to_string(),
        buckets: user.buckets as u64,
        buckets_max: user.quota.buckets_max(user.buckets),
        keys_max: user.quota.keys_max(),
        objects: used.map(|used| used.objects),
        bytes: used.map(|used| used.bytes),
        quota: UserQuotaJson {
            bytes: user.quota.bytes,
            objects: user.quota.objects,
            buckets: user.quota.buckets,
        },
    }
}

async fn user_list(backend: &Backend, users: UserBuckets) -> BackendResult<SortedJson<UserList>> {
    let mut measuring = Vec::with_capacity(users.len());
    for (name, buckets) in users {
        measuring.push(user_usage(backend, name, buckets).boxed());
    }
    let measured = stream::iter(measuring).buffered(USERS_AT_ONCE).boxed();
    let users: Vec<UserUsage> = measured.try_collect().await?;
    Ok(SortedJson(UserList {
        status: Success::Success,
        users: users.iter().map(user_json).collect(),
    }))
}

/// A quota for a mistyped name would limit nobody, so the user must exist.
async fn only(backend: &Backend, name: &str) -> ApiResult<UserBuckets> {
    check_user_name(name)?;
    let user = all_users(backend).await?.remove_entry(name).ok_or_else(|| {
        Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_user",
            format!("there is no user {name}"),
            "see `holdfast user list`; `holdfast key create --user NAME` makes a user",
        )
    })?;
    Ok(UserBuckets::from([user]))
}

/// List the users
///
/// Returns every user that has a key, a bucket or a quota, with what it stores.
#[utoipa::path(
    get, path = "/v1/users", operation_id = "list_users", tag = "keys",
    responses((status = 200, description = "All users, sorted by name", body = UserList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<UserList>> {
    caller.require_operator()?;
    Ok(user_list(&app.backend, all_users(&app.backend).await?).await?)
}

/// Get a user
///
/// Needs the admin token, the root key, or a key of this user that has no policy.
#[utoipa::path(
    get, path = "/v1/users/{name}", operation_id = "user_info", tag = "keys", params(UserInPath),
    responses((status = 200, description = "The user", body = UserList), BadRequest, NoSuchName, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
) -> ApiResult<SortedJson<UserList>> {
    // The figures cover all the user's buckets, which a policy may hide from this key.
    if caller.has_policy() || caller.user() != Some(name.as_str()) {
        caller.require_operator()?;
    }
    Ok(user_list(&app.backend, only(&app.backend, &name).await?).await?)
}

/// Replace the quota of a user
///
/// Once answered, it holds on every node and gateway. An empty object removes the quota. What the
/// user stores beyond a new quota stays.
#[utoipa::path(
    put, path = "/v1/users/{name}/quota", operation_id = "set_user_quota", tag = "keys", params(UserInPath),
    request_body(content = UserQuotaJson, example = json!({"bytes": 2_000_000_000, "buckets": 20})),
    responses(
        (status = 200, description = "The user", body = UserList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn set_quota(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserList>> {
    let operator = caller.require_operator()?;
    // A forgotten body must not remove the quota.
    let new = document::<Option<UserQuotaJson>>(body).await?;
    let new =
        new.ok_or_else(|| Problem::bad_request("the body has no quota", "send the limits, or {} to remove them"))?;
    let user = only(&app.backend, &name).await?;
    let quota = UserQuota {
        bytes: new.bytes,
        objects: new.objects,
        buckets: new.buckets,
        ..UserQuota::default()
    };
    set_user_quota(&app.backend, operator, &name, quota).await?;
    let answer = user_list(&app.backend, user).await;
    answer.map_err(|error| Problem::from(error).with_unknown_state())
}

/// Replace a user's limit of access keys
///
/// It binds only the user: an operator may give it more keys. Keys beyond a new limit stay.
#[utoipa::path(
    put, path = "/v1/users/{name}/key-limit", operation_id = "set_user_key_limit", tag = "keys", params(UserInPath),
    request_body(content = KeyLimit, example = json!({"keys_max": 5})),
    responses(
        (status = 200, description = "The user", body = UserList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn set_key_limit(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserList>> {
    let operator = caller.require_operator()?;
    // A forgotten body must not lift the limit.
    let new = document::<Option<KeyLimit>>(body).await?;
    let new = new.ok_or_else(|| Problem::bad_request("the body has no limit", "send it, or {} for the default"))?;
    let user = only(&app.backend, &name).await?;
    set_keys_max(&app.backend, operator, &name, new.keys_max).await?;
    let answer = user_list(&app.backend, user).await;
    answer.map_err(|error| Problem::from(error).with_unknown_state())
}

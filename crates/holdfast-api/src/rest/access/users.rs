//! Users: their rights and groups, what each stores, and its quota.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::access::{KeyLimit, UserQuotaJson};
use holdfast_client::types::identity::{NewUser, SHARED, TENANT, UserChange, UserDetails, UserDetailsList};
use holdfast_objects::access::identity::{Grants, StoredUser, UserKind};
use holdfast_objects::admin::identity::{Identities, IdentityChange, NameChange};
use holdfast_objects::admin::own_keys::set_keys_max;
use holdfast_objects::admin::slips::grant_slips;
use holdfast_objects::admin::user_reports::{UserReport, report_all, report_by_name, report_one};
use holdfast_objects::backend::Backend;
use holdfast_objects::features::quotas::users::{UserQuota, set_user_quota};
use holdfast_objects::server::Operator;
use holdfast_s3::model::names::check_user_name;
use serde::Deserialize;
use utoipa::IntoParams;

use super::deleted_names::OnceQuery;
use super::identity_requests::{ChangeNotes, adding, adding_inline, enables, state_name};
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct UserInPath {
    /// Name of the user
    #[param(pattern = "^[A-Za-z0-9_.@+-]{1,63}$", example = "alice")]
    name: String,
}

const fn kind_name(kind: UserKind) -> &'static str {
    match kind {
        UserKind::Tenant => TENANT,
        UserKind::Shared => SHARED,
    }
}

fn user_json(UserReport { user, usage, warnings }: UserReport) -> UserDetails {
    let (mut shown, used) = (UserDetails::default(), usage.used.map(|used| used.total()));
    (shown.name, shown.warnings) = (usage.name.to_string(), warnings);
    (shown.kind, shown.state) = (kind_name(user.kind).to_owned(), state_name(user.is_enabled).to_owned());
    shown.policies = user.grants.policies.into_keys().collect();
    shown.groups = user.groups.into_keys().collect();
    (shown.inline_policies, shown.boundary) = (user.grants.inline, user.boundary);
    (shown.buckets, shown.buckets_max) = (usage.buckets as u64, usage.quota.buckets_max(usage.buckets));
    shown.keys_max = usage.quota.keys_max();
    (shown.objects, shown.bytes) = (used.map(|used| used.objects), used.map(|used| used.bytes));
    shown.quota = UserQuotaJson {
        bytes: usage.quota.bytes,
        objects: usage.quota.objects,
        buckets: usage.quota.buckets,
    };
    shown
}

fn user_list(reports: Vec<UserReport>) -> SortedJson<UserDetailsList> {
    let mut list = UserDetailsList::default();
    list.users.extend(reports.into_iter().map(user_json));
    SortedJson(list)
}

/// Builds the response to a change of a user. The change is stored by now, so a failure here has an unknown state.
async fn changed(
    backend: &Backend,
    operator: Operator,
    name: &str,
    user: StoredUser,
) -> ApiResult<SortedJson<UserDetailsList>> {
    match report_one(backend, operator, name, user).await {
        Ok(report) => Ok(user_list(vec![report])),
        Err(error) => Err(Problem::from(error).with_unknown_state()),
    }
}

/// Reads a user that must exist, because a quota for a mistyped name would limit nobody.
async fn existing(backend: &Backend, operator: Operator, name: &str) -> ApiResult<StoredUser> {
    check_user_name(name)?;
    Ok(Identities::of(backend, operator).user(name).await?)
}

/// List the users
///
/// Returns every user with its rights and what it stores. A tenant exists as soon as it has a key, a bucket or a quota.
#[utoipa::path(
    get, path = "/v1/users", operation_id = "list_users", tag = "keys",
    responses((status = 200, description = "All users, sorted by name", body = UserDetailsList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<UserDetailsList>> {
    Ok(user_list(report_all(&app.backend, caller.require_operator()?).await?))
}

/// Get a user
///
/// Needs an operator, or a key of this user that has no policy. Such a key gets no boundary, and no figures
/// if policies restrict its user.
#[utoipa::path(
    get, path = "/v1/users/{name}", operation_id = "user_info", tag = "keys", params(UserInPath),
    responses((status = 200, description = "The user", body = UserDetailsList), BadRequest, NoSuchName, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
) -> ApiResult<SortedJson<UserDetailsList>> {
    Ok(user_list(vec![report_by_name(&app.backend, &caller, &name).await?]))
}

/// Create a user
///
/// It is refused if a user or an access key has this name. The user has no key yet.
#[utoipa::path(
    put, path = "/v1/users/{name}", operation_id = "create_user", tag = "keys", params(UserInPath, OnceQuery),
    request_body(content = Option<NewUser>, example = json!({"policies": ["read-access"]})),
    responses(
        (status = 200, description = "The user", body = UserDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn create(
    State(app): App,
    caller: By,
    Query(query): Query<OnceQuery>,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserDetailsList>> {
    let operator = caller.require_operator()?;
    check_user_name(&name)?;
    let new: NewUser = document(body).await?;
    let kind = match new.kind.as_deref() {
        None | Some(SHARED) => UserKind::Shared,
        Some(TENANT) => UserKind::Tenant,
        Some(_) => return Err(Problem::bad_request("`kind` is unknown", "write shared or tenant")),
    };
    let change = IdentityChange {
        is_enabled: enables(new.state.as_deref())?,
        policies: adding(new.policies),
        groups: adding(new.groups),
        inline: adding_inline(new.inline_policies),
        boundary: new.boundary.map(Some),
        labels: None,
    };
    let identities = Identities::of(&app.backend, operator).reusing_names(!query.once);
    let user = identities.create_user(&name, kind, &change).await?;
    let without_rights = StoredUser {
        grants: Grants::default(),
        ..StoredUser::implied_tenant()
    };
    let mut notes = ChangeNotes::default();
    notes.add(kind_name(user.kind));
    note_changes(&mut notes, &without_rights, &user);
    notes.record(&caller);
    let slips = grant_slips(&app.backend, &caller, &without_rights.grants, &user.grants).await;
    let mut answer = changed(&app.backend, operator, &name, user).await?;
    answer.0.warnings.extend(slips);
    Ok(answer)
}

/// Change a user
///
/// The whole change is made at once. Once answered, it holds on every node and gateway.
#[utoipa::path(
    patch, path = "/v1/users/{name}", operation_id = "change_user", tag = "keys", params(UserInPath),
    request_body(content = Option<UserChange>, example = json!({"attach": ["read-access"]})),
    responses(
        (status = 200, description = "The user", body = UserDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserDetailsList>> {
    let operator = caller.require_operator()?;
    check_user_name(&name)?;
    let wanted: UserChange = document(body).await?;
    let change = IdentityChange {
        is_enabled: enables(wanted.state.as_deref())?,
        policies: NameChange {
            replace: wanted.policies,
            add: wanted.attach,
            remove: wanted.detach,
        },
        groups: NameChange {
            replace: wanted.groups,
            add: wanted.join,
            remove: wanted.leave,
        },
        inline: wanted.inline_policies,
        boundary: wanted.boundary.map(|text| (!text.is_empty()).then_some(text)),
        labels: None,
    };
    let user = Identities::of(&app.backend, operator)
        .change_user(&name, &change)
        .await?;
    let mut notes = ChangeNotes::default();
    note_changes(&mut notes, &user.before, &user.after);
    notes.record(&caller);
    let slips = grant_slips(&app.backend, &caller, &user.before.grants, &user.after.grants).await;
    let mut answer = changed(&app.backend, operator, &name, user.after).await?;
    answer.0.warnings.extend(slips);
    Ok(answer)
}

fn note_changes(notes: &mut ChangeNotes, before: &StoredUser, after: &StoredUser) {
    notes.state(before.is_enabled, after.is_enabled);
    notes.grants(&before.grants, &after.grants);
    notes.references(["joined", "left"], &before.groups, &after.groups);
    if before.boundary != after.boundary {
        notes.add(
            after
                .boundary
                .as_ref()
                .map_or("removed the boundary", |_| "set a boundary"),
        );
    }
}

/// Delete a user
///
/// Its keys, its sessions and its quota go with it. It must own no bucket. Repeating the request completes a deletion
/// that was interrupted.
#[utoipa::path(
    delete, path = "/v1/users/{name}", operation_id = "delete_user", tag = "keys", params(UserInPath),
    responses(
        (status = 200, description = "An empty list", body = UserDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
) -> ApiResult<SortedJson<UserDetailsList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    check_user_name(&name)?;
    let mut list = UserDetailsList::default();
    list.warnings.extend(identities.delete_user(&name).await?);
    Ok(SortedJson(list))
}

/// Replace the quota of a user
///
/// Once answered, it holds on every node and gateway. An empty object removes the quota. What the
/// user stores beyond a new quota stays.
#[utoipa::path(
    put, path = "/v1/users/{name}/quota", operation_id = "set_user_quota", tag = "keys", params(UserInPath),
    request_body(content = UserQuotaJson, example = json!({"bytes": 2_000_000_000, "buckets": 20})),
    responses(
        (status = 200, description = "The user", body = UserDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn set_quota(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserDetailsList>> {
    let operator = caller.require_operator()?;
    // Rejects an empty body, because a forgotten one must not remove the quota.
    let new = document::<Option<UserQuotaJson>>(body).await?;
    let new =
        new.ok_or_else(|| Problem::bad_request("the body has no quota", "send the limits, or {} to remove them"))?;
    let user = existing(&app.backend, operator, &name).await?;
    let quota = UserQuota {
        bytes: new.bytes,
        objects: new.objects,
        buckets: new.buckets,
        ..UserQuota::default()
    };
    set_user_quota(&app.backend, operator, &name, quota).await?;
    changed(&app.backend, operator, &name, user).await
}

/// Replace a user's limit of access keys
///
/// It binds only the user: an operator may give it more keys. Keys beyond a new limit stay.
#[utoipa::path(
    put, path = "/v1/users/{name}/key-limit", operation_id = "set_user_key_limit", tag = "keys", params(UserInPath),
    request_body(content = KeyLimit, example = json!({"keys_max": 5})),
    responses(
        (status = 200, description = "The user", body = UserDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn set_key_limit(
    State(app): App,
    caller: By,
    Path(UserInPath { name }): Path<UserInPath>,
    body: Body,
) -> ApiResult<SortedJson<UserDetailsList>> {
    let operator = caller.require_operator()?;
    // Rejects an empty body, because a forgotten one must not lift the limit.
    let new = document::<Option<KeyLimit>>(body).await?;
    let new = new.ok_or_else(|| Problem::bad_request("the body has no limit", "send it, or {} for the default"))?;
    let user = existing(&app.backend, operator, &name).await?;
    set_keys_max(&app.backend, operator, &name, new.keys_max).await?;
    changed(&app.backend, operator, &name, user).await
}

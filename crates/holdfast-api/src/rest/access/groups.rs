//! Groups: list, read, create, change and delete them. Membership lies in the rows of users, so `users.rs` changes it.

use std::collections::HashMap;

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::identity::{GroupChange, GroupJson, GroupList, NewGroup};
use holdfast_objects::access::identity::{Grants, StoredGroup};
use holdfast_objects::access::policy_review::flaws_of_text;
use holdfast_objects::admin::identity::{AdminError, Identities, IdentityChange, NameChange};
use holdfast_objects::admin::slips::grant_slips;
use holdfast_s3::model::names::check_group_name;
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
pub(crate) struct GroupInPath {
    /// Name of the group
    #[param(pattern = "^[A-Za-z0-9_.@+=-]{1,128}$", example = "staff")]
    name: String,
}

impl GroupInPath {
    fn checked(self) -> ApiResult<String> {
        check_group_name(&self.name)?;
        Ok(self.name)
    }
}

fn group_json(name: String, group: StoredGroup, members: Vec<String>) -> GroupJson {
    let mut shown = GroupJson::default();
    (shown.name, shown.members) = (name, members);
    shown.state = state_name(group.is_enabled).to_owned();
    shown.policies = group.grants.policies.into_keys().collect();
    shown.inline_policies = group.grants.inline;
    shown
}

async fn one_group(identities: &Identities<'_>, name: String, group: StoredGroup) -> ApiResult<SortedJson<GroupList>> {
    let (mut list, members) = (GroupList::default(), identities.members(&name).await?);
    if !group.is_enabled && !members.is_empty() {
        let text = "the group is disabled, so all requests of its members are refused, whatever else allows them";
        list.warnings.push(text.to_owned());
    }
    for (policy, stamp) in &group.grants.policies {
        match identities.policy(policy).await {
            Ok(stored) if stored.stamp == *stamp => {}
            Ok(_) | Err(AdminError::NoSuch(..)) => list.warnings.push(format!(
                "its policy {policy} was deleted, so all requests of its members are refused until you detach that name"
            )),
            Err(error) => return Err(error.into()),
        }
    }
    for (policy, text) in &group.grants.inline {
        list.warnings
            .extend(flaws_of_text(&format!("the inline policy {policy}"), text));
    }
    list.groups.push(group_json(name, group, members));
    Ok(SortedJson(list))
}

/// List the groups
#[utoipa::path(
    get, path = "/v1/groups", operation_id = "list_groups", tag = "keys",
    responses((status = 200, description = "All groups, sorted by name", body = GroupList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<GroupList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let mut members: HashMap<(String, u64), Vec<String>> = HashMap::new();
    for (name, user) in identities.users().await? {
        for group in user.groups {
            members.entry(group).or_default().push(name.clone());
        }
    }
    let mut list = GroupList::default();
    for (name, group) in identities.groups().await? {
        let members = members.remove(&(name.clone(), group.stamp)).unwrap_or_default();
        list.groups.push(group_json(name, group, members));
    }
    Ok(SortedJson(list))
}

/// Get a group
#[utoipa::path(
    get, path = "/v1/groups/{name}", operation_id = "group_info", tag = "keys", params(GroupInPath),
    responses((status = 200, description = "The group", body = GroupList), BadRequest, NoSuchName, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(name): Path<GroupInPath>,
) -> ApiResult<SortedJson<GroupList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let name = name.checked()?;
    let group = identities.group(&name).await?;
    one_group(&identities, name, group).await
}

/// Create a group
///
/// It is refused if the group exists. Users join it by `PATCH /v1/users/{name}`.
#[utoipa::path(
    put, path = "/v1/groups/{name}", operation_id = "create_group", tag = "keys", params(GroupInPath, OnceQuery),
    request_body(content = Option<NewGroup>, example = json!({"policies": ["read-access"]})),
    responses(
        (status = 200, description = "The group", body = GroupList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn create(
    State(app): App,
    caller: By,
    Query(query): Query<OnceQuery>,
    Path(name): Path<GroupInPath>,
    body: Body,
) -> ApiResult<SortedJson<GroupList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?).reusing_names(!query.once);
    let (name, new) = (name.checked()?, document::<NewGroup>(body).await?);
    let change = IdentityChange {
        is_enabled: enables(new.state.as_deref())?,
        policies: adding(new.policies),
        inline: adding_inline(new.inline_policies),
        ..IdentityChange::default()
    };
    let group = identities.create_group(&name, &change).await?;
    let mut notes = ChangeNotes::default();
    notes.add(state_name(group.is_enabled));
    notes.grants(&Grants::default(), &group.grants);
    notes.record(&caller);
    let mut list = GroupList::default();
    (list.warnings).extend(grant_slips(&app.backend, &caller, &Grants::default(), &group.grants).await);
    list.groups.push(group_json(name, group, Vec::new()));
    Ok(SortedJson(list))
}

/// Change a group
///
/// Once answered, the change holds for all its members, on every node and gateway.
#[utoipa::path(
    patch, path = "/v1/groups/{name}", operation_id = "change_group", tag = "keys", params(GroupInPath),
    request_body(content = Option<GroupChange>, example = json!({"attach": ["read-access"]})),
    responses(
        (status = 200, description = "The group", body = GroupList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Path(name): Path<GroupInPath>,
    body: Body,
) -> ApiResult<SortedJson<GroupList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let (name, wanted) = (name.checked()?, document::<GroupChange>(body).await?);
    let change = IdentityChange {
        is_enabled: enables(wanted.state.as_deref())?,
        policies: NameChange {
            replace: wanted.policies,
            add: wanted.attach,
            remove: wanted.detach,
        },
        inline: wanted.inline_policies,
        ..IdentityChange::default()
    };
    let group = identities.change_group(&name, &change).await?;
    let mut notes = ChangeNotes::default();
    notes.state(group.before.is_enabled, group.after.is_enabled);
    notes.grants(&group.before.grants, &group.after.grants);
    notes.record(&caller);
    let slips = grant_slips(&app.backend, &caller, &group.before.grants, &group.after.grants).await;
    let answer = one_group(&identities, name, group.after).await;
    let mut answer = answer.map_err(Problem::with_unknown_state)?;
    answer.0.warnings.extend(slips);
    Ok(answer)
}

/// Delete a group
///
/// It must have no members.
#[utoipa::path(
    delete, path = "/v1/groups/{name}", operation_id = "delete_group", tag = "keys", params(GroupInPath),
    responses(
        (status = 200, description = "An empty list", body = GroupList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(name): Path<GroupInPath>,
) -> ApiResult<SortedJson<GroupList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    identities.delete_group(&name.checked()?).await?;
    Ok(SortedJson(GroupList::default()))
}

//! Roles: list, set and delete them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::identity::{RoleDefinition, RoleDetails, RoleDetailsList};
use holdfast_node::cluster::ClusterClient;
use holdfast_objects::access::sts::roles::{self, StoredRole};
use holdfast_objects::admin::role_changes::{review_role, set_role};
use holdfast_objects::admin::slips::role_slips;
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::oidc::providers;
use holdfast_objects::server::Operator;
use holdfast_s3::model::names::ACCOUNT;
use holdfast_s3::sts::{DURATION_S_MAX, NAME_RULE, is_name};
use http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;

use super::key_rights::{policy_of, until_s};
use crate::http::document;
use crate::json::{SortedJson, time};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::{App, By};

const DURATION_S: u64 = 12 * 3600;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct NameInPath {
    /// The name: 1 to 64 letters, digits or characters of `_+=,.@-`
    name: String,
}

impl NameInPath {
    pub(crate) fn checked(self) -> ApiResult<String> {
        let name = Some(self.name).filter(|name| is_name(name));
        name.ok_or_else(|| Problem::bad_request(format!("a name must have {NAME_RULE}"), "choose another name"))
    }
}

async fn role_list(
    backend: &Backend,
    operator: Operator,
    roles: Vec<(String, StoredRole)>,
) -> ApiResult<SortedJson<RoleDetailsList>> {
    let mut list = RoleDetailsList::default();
    for (name, mut role) in roles {
        let mut shown = RoleDetails::default();
        shown.warnings = review_role(backend, operator, &mut role).await?;
        shown.arn = format!("arn:aws:iam::{ACCOUNT}:role/{name}");
        (shown.name, shown.policy) = (name, role.policy);
        shown.policies = role.policies.into_keys().collect();
        shown.trusts = role.trusted.into_keys().collect();
        shown.duration_s_max = role.duration_s_max;
        shown.until = role.until_s.map(|until_s| time(until_s * 1000));
        list.roles.push(shown);
    }
    Ok(SortedJson(list))
}

/// List the roles
#[utoipa::path(
    get, path = "/v1/roles", operation_id = "list_roles", tag = "keys",
    responses((status = 200, description = "All roles", body = RoleDetailsList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<RoleDetailsList>> {
    let operator = caller.require_operator()?;
    let stored = roles::list(app.backend.client_for(operator), "").await?;
    let live = stored
        .into_iter()
        .filter_map(|(name, role)| Some((name, role?)))
        .collect();
    role_list(&app.backend, operator, live).await
}

/// Create or replace a role
///
/// Once answered, the change also holds for temporary keys that were issued before. A request without `policies` is
/// refused if the role has some.
#[utoipa::path(
    put, path = "/v1/roles/{name}", operation_id = "set_role", tag = "keys", params(NameInPath),
    request_body = RoleDefinition,
    responses(
        (status = 200, description = "The role", body = RoleDetailsList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn set(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
    body: Body,
) -> ApiResult<SortedJson<RoleDetailsList>> {
    let operator = caller.require_operator()?;
    let (name, mut new) = (name.checked()?, document::<RoleDefinition>(body).await?);
    let until_s = new.allows.until.take().as_deref().map(until_s).transpose()?;
    let policy = policy_of(new.allows)?;
    if policy.is_none() && new.policies.as_ref().is_none_or(Vec::is_empty) {
        return Err(Problem::bad_request(
            "the role allows nothing",
            "give it rights or a policy",
        ));
    }
    let duration_s_max = new.duration_s_max.unwrap_or(DURATION_S);
    if !(1..=DURATION_S_MAX).contains(&duration_s_max) {
        return Err(Problem::bad_request(
            "a temporary key lasts from a second to 7 days",
            "choose a time between them",
        ));
    }
    check_trusted(app.backend.client_for(operator), &new.trusts).await?;
    let role = StoredRole {
        policy: policy.as_deref().unwrap_or_default().to_owned(),
        policies: [].into(),
        trusted: new.trusts.into_iter().map(|who| (who, String::new())).collect(),
        trusted_lives: [].into(),
        duration_s_max,
        until_s,
    };
    let role = set_role(&app.backend, operator, &name, role, new.policies).await?;
    if !role.policies.is_empty() {
        let names = Vec::from_iter(role.policies.keys().map(String::as_str)).join(", ");
        caller
            .source
            .audit(|record| record.detail = format!("policies {names:.2048}"));
    }
    let mut slips = role_slips(&app.backend, &caller, operator, &role).await;
    let answer = role_list(&app.backend, operator, vec![(name, role)]).await;
    let mut answer = answer.map_err(Problem::with_unknown_state)?;
    for role in &mut answer.0.roles {
        role.warnings.append(&mut slips);
    }
    Ok(answer)
}

async fn check_trusted(client: &ClusterClient, names: &[String]) -> ApiResult<()> {
    let providers = providers::all(client).await?;
    for who in names {
        let advice = match who.splitn(3, ':').collect::<Vec<_>>()[..] {
            ["key", id] if client.access_key(id).await?.is_some() => continue,
            ["key", _] => "take the id of a key from `holdfast key list`",
            ["user", name] if !name.is_empty() => continue,
            ["group" | "subject", provider, _] if !providers.contains_key(provider) => {
                "add the provider first, with `holdfast oidc set`"
            }
            ["group" | "subject", _, name] if !name.is_empty() && !name.contains('*') => continue,
            _ => "write key:ID, user:NAME, group:PROVIDER:GROUP or subject:PROVIDER:SUBJECT, without wildcards",
        };
        return Err(Problem::bad_request(
            format!("a role cannot trust `{who:.300}`"),
            advice,
        ));
    }
    Ok(())
}

/// Delete a role
///
/// Temporary keys lose the role for good.
#[utoipa::path(
    delete, path = "/v1/roles/{name}", operation_id = "delete_role", tag = "keys", params(NameInPath),
    responses((status = 200, description = "An empty list", body = RoleDetailsList), BadRequest, NoSuchName, AnyConflict, WriteFaults)
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(name): Path<NameInPath>,
) -> ApiResult<SortedJson<RoleDetailsList>> {
    let operator = caller.require_operator()?;
    if !roles::delete(&app.backend, operator, &name.checked()?).await? {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no_such_role",
            "no role has this name",
            "see `holdfast role list`",
        ));
    }
    Ok(SortedJson(RoleDetailsList::default()))
}

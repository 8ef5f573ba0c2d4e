//! Named policies: list, read, set and delete them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::access::KeyRights;
use holdfast_client::types::identity::{NewPolicy, PolicyJson, PolicyList};
use holdfast_objects::access::identity::{Labels, StoredPolicy};
use holdfast_objects::admin::identity::{AdminError, Identities, IfExists};
use holdfast_objects::admin::slips::policy_slips;
use holdfast_s3::model::names::check_policy_name;
use holdfast_s3::policy::built_in::built_in;
use holdfast_s3::policy::dialect::{AdminRights, Dialect, translate};
use serde::Deserialize;
use utoipa::IntoParams;

use super::deleted_names::OnceQuery;
use super::key_rights::policy_of;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchName, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct PolicyInPath {
    /// Name of the policy
    #[param(pattern = "^[A-Za-z0-9_.@+=-]{1,128}$", example = "readers")]
    name: String,
}

impl PolicyInPath {
    fn checked(self) -> ApiResult<String> {
        check_policy_name(&self.name)?;
        Ok(self.name)
    }
}

async fn policy_list(
    identities: &Identities<'_>,
    policies: Vec<(String, StoredPolicy)>,
) -> ApiResult<SortedJson<PolicyList>> {
    let (mut list, mut uses) = (PolicyList::default(), identities.uses_of(&policies).await?);
    for (name, stored) in policies {
        let mut shown = PolicyJson::default();
        if let Some(uses) = uses.remove(&name) {
            (shown.users, shown.groups, shown.roles) = (uses.users, uses.groups, uses.roles);
        }
        match translate(&stored.text, stored.dialect) {
            Ok(translation) => {
                shown.makes_operator = translation.admin == AdminRights::All;
                shown.warnings = translation.notes;
            }
            Err(error) => shown.warnings.push(format!(
                "this server cannot read the policy, so upgrade it or replace the policy: {}",
                error.message
            )),
        }
        shown.built_in = built_in(&name).is_some();
        shown.dialect = stored.dialect.name().to_owned();
        (shown.name, shown.policy, shown.description) = (name, stored.text, stored.labels.description);
        list.policies.push(shown);
        // Yields, because thousands of policies take seconds to translate, and other requests share this thread.
        tokio::task::coop::consume_budget().await;
    }
    Ok(SortedJson(list))
}

/// List the named policies
///
/// The list includes the built-in ones.
#[utoipa::path(
    get, path = "/v1/policies", operation_id = "list_policies", tag = "keys",
    responses((status = 200, description = "All policies, sorted by name", body = PolicyList), ReadFaults)
)]
pub(crate) async fn list(State(app): App, caller: By) -> ApiResult<SortedJson<PolicyList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let policies = identities.policies().await?;
    policy_list(&identities, policies).await
}

/// Get a named policy
#[utoipa::path(
    get, path = "/v1/policies/{name}", operation_id = "policy_info", tag = "keys", params(PolicyInPath),
    responses((status = 200, description = "The policy", body = PolicyList), BadRequest, NoSuchName, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(name): Path<PolicyInPath>,
) -> ApiResult<SortedJson<PolicyList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    let name = name.checked()?;
    let policy = identities.policy(&name).await?;
    policy_list(&identities, vec![(name, policy)]).await
}

/// Create or replace a named policy
///
/// Once answered, it holds for all users, groups and roles that have it, on every node and gateway.
#[utoipa::path(
    put, path = "/v1/policies/{name}", operation_id = "set_policy", tag = "keys", params(PolicyInPath, OnceQuery),
    request_body(content = NewPolicy, example = json!({"allows": {"rights": ["read"], "buckets": ["photos"]}})),
    responses((status = 200, description = "The policy", body = PolicyList), BadRequest, AnyConflict, WriteFaults)
)]
pub(crate) async fn set(
    State(app): App,
    caller: By,
    Query(query): Query<OnceQuery>,
    Path(name): Path<PolicyInPath>,
    body: Body,
) -> ApiResult<SortedJson<PolicyList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?).reusing_names(!query.once);
    let (name, new) = (name.checked()?, document::<NewPolicy>(body).await?);
    let dialect = new.dialect.as_deref().map_or(Some(Dialect::Aws), Dialect::from_name);
    let dialect = dialect.ok_or_else(|| Problem::bad_request("`dialect` is unknown", "write aws or minio"))?;
    let text = text_of(new.allows, dialect)?;
    let mut labels = None;
    if let Some(description) = new.description {
        // Keeps the path and the tags that IAM may have given the policy.
        let old = match identities.policy(&name).await {
            Err(AdminError::NoSuch(..)) => Labels::default(),
            found => found?.labels,
        };
        labels = Some(Labels { description, ..old });
    }
    let if_exists = if query.once {
        IfExists::Refuse
    } else {
        IfExists::Replace
    };
    let stored = (identities.put_policy(&name, &text, dialect, labels, if_exists)).await?;
    let detail = format!("dialect {}: {text:.2048}", dialect.name());
    caller.source.audit(|record| record.detail = detail);
    let answer = policy_list(&identities, vec![(name, stored)]).await;
    let mut answer = answer.map_err(Problem::with_unknown_state)?;
    for policy in &mut answer.0.policies {
        (policy.warnings).extend(policy_slips(&app.backend, &caller, &text, dialect).await);
    }
    Ok(answer)
}

fn text_of(mut allows: KeyRights, dialect: Dialect) -> ApiResult<String> {
    if allows.until.is_some() {
        // `until` becomes a `Deny`, which would also refuse what the other policies of a user allow.
        return Err(Problem::bad_request(
            "a named policy cannot have `until`",
            "give the end to a key or a role instead",
        ));
    }
    let text = match dialect {
        Dialect::Aws => policy_of(allows)?.map(|text| text.to_string()),
        Dialect::Minio => {
            let text = allows.policy.take();
            if policy_of(allows)?.is_some() {
                return Err(Problem::bad_request(
                    "the dialect minio excludes `rights`",
                    "send only `policy`, or leave out `dialect`",
                ));
            }
            text
        }
    };
    text.ok_or_else(|| Problem::bad_request("the policy allows nothing", "send `allows` with `rights` or `policy`"))
}

/// Delete a named policy
///
/// No user, group or role may have it. Temporary keys that got it by a group of their provider end.
#[utoipa::path(
    delete, path = "/v1/policies/{name}", operation_id = "delete_policy", tag = "keys", params(PolicyInPath),
    responses(
        (status = 200, description = "An empty list", body = PolicyList),
        BadRequest, NoSuchName, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(name): Path<PolicyInPath>,
) -> ApiResult<SortedJson<PolicyList>> {
    let identities = Identities::of(&app.backend, caller.require_operator()?);
    identities.delete_policy(&name.checked()?).await?;
    Ok(SortedJson(PolicyList::default()))
}

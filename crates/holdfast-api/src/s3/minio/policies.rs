//! Translates MinIO's calls about named policies, which it calls canned policies.

use std::collections::BTreeMap;

use holdfast_node::clock::unix_ms;
use holdfast_objects::access::identity::Grants;
use holdfast_objects::admin::identity::{AdminError, Holder, IdentityChange, IfExists, Kind, NameChange};
use holdfast_s3::policy::AccessPolicy;
use holdfast_s3::policy::dialect::Dialect;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;

use super::errors::{MinioError, MinioResult};
use super::input::{CallInput, Reply, given};
use super::users::enabled_user;
use crate::json::time;

#[derive(Deserialize)]
struct Attachment {
    policies: Vec<String>,
    user: Option<String>,
    group: Option<String>,
}

pub(super) async fn add(input: &CallInput<'_>) -> Reply {
    let (identities, name) = (input.identities()?, input.required("name")?);
    input.audit(name, "");
    let text = AccessPolicy::text_of(input.body)?;
    (identities.put_policy(name, text, Dialect::Minio, None, IfExists::Replace)).await?;
    Ok(String::new())
}

/// Returns a named policy. Its stored text is valid JSON, so it is embedded as it was sent.
pub(super) async fn info(input: &CallInput<'_>) -> Reply {
    let name = input.required("name")?;
    let policy = input.identities()?.policy(name).await?;
    if input.query.get("v") != Some("2") {
        return Ok(policy.text);
    }
    let (name, text, created, updated) = (
        json!(name),
        policy.text,
        time(policy.created_ms),
        time(policy.updated_ms),
    );
    Ok(format!(
        r#"{{"PolicyName":{name},"Policy":{text},"CreateDate":"{created}","UpdateDate":"{updated}"}}"#
    ))
}

pub(super) async fn list(input: &CallInput<'_>) -> Reply {
    let policies = input.identities()?.policies().await?.into_iter();
    let fields = Vec::from_iter(policies.map(|(name, policy)| format!("{}:{}", json!(name), policy.text)));
    Ok(format!("{{{}}}", fields.join(",")))
}

/// As in MinIO, removing a policy that does not exist succeeds.
pub(super) async fn remove(input: &CallInput<'_>) -> Reply {
    let name = input.required("name")?;
    input.audit(name, "");
    match input.identities()?.delete_policy(name).await {
        Ok(()) | Err(AdminError::NoSuch(Kind::Policy, _)) => Ok(String::new()),
        Err(error) => Err(error.into()),
    }
}

/// Attaches or detaches policies, and returns those for which that was a change.
pub(super) async fn attach(input: &CallInput<'_>, is_attach: bool) -> Reply {
    let wanted = input.json::<Attachment>()?;
    let (user, group) = (given(wanted.user), given(wanted.group));
    let holder = match (user.as_deref(), group.as_deref()) {
        (Some(user), None) => Holder::User(user),
        (None, Some(group)) => Holder::Group(group),
        _ => {
            return Err(MinioError::invalid(
                "The call names both a user and a group, or neither. Name one",
            ));
        }
    };
    // Refuses a disabled group, as MinIO does, or a script's later steps would run with other rights than there.
    if let Holder::Group(name) = holder
        && !input.identities()?.group(name).await?.is_enabled
    {
        return Err(MinioError::invalid("The group is disabled. Enable it first"));
    }
    let mut change = NameChange::default();
    let (names, field) = if is_attach {
        (&mut change.add, "policiesAttached")
    } else {
        (&mut change.remove, "policiesDetached")
    };
    names.clone_from(&wanted.policies);
    let [before, after] = change_policies(input, holder, change, &wanted.policies).await?;
    let mut changed = wanted.policies;
    changed.retain(|name| before.policies.get(name) != after.policies.get(name));
    changed.sort_unstable();
    changed.dedup();
    if changed.is_empty() {
        let (code, message) = (
            "XMinioAdminPolicyChangeAlreadyApplied",
            "The policy change is already in effect",
        );
        return Err(MinioError::new(StatusCode::BAD_REQUEST, code, message));
    }
    Ok(json!({ field: changed, "updatedAt": time(unix_ms()) }).to_string())
}

/// Serves MinIO's older call, which replaces all policies of a user or group.
pub(super) async fn set(input: &CallInput<'_>) -> Reply {
    let name = input.required("userOrGroup")?;
    let holder = match input.required("isGroup")? {
        "true" => Holder::Group(name),
        _ => Holder::User(name),
    };
    let names = input.required("policyName")?.split(',').map(str::trim);
    let names = Vec::from_iter(names.filter(|name| !name.is_empty()).map(str::to_owned));
    let change = NameChange {
        replace: Some(names.clone()),
        ..NameChange::default()
    };
    change_policies(input, holder, change, &names).await?;
    Ok(String::new())
}

/// Changes a user's or group's policies, and returns them before and after. `named` is for the audit record.
async fn change_policies(
    input: &CallInput<'_>,
    holder: Holder<'_>,
    policies: NameChange,
    named: &[String],
) -> MinioResult<[Grants; 2]> {
    let (identities, named) = (input.identities()?, named.join(", "));
    let change = IdentityChange {
        policies,
        ..IdentityChange::default()
    };
    match holder {
        Holder::User(name) => {
            input.audit(name, &format!("policies of the user: {named}"));
            enabled_user(input, name).await?;
            let changed = identities.change_user(name, &change).await?;
            Ok([changed.before.grants, changed.after.grants])
        }
        Holder::Group(name) => {
            input.audit(name, &format!("policies of the group: {named}"));
            let changed = identities.change_group(name, &change).await?;
            Ok([changed.before.grants, changed.after.grants])
        }
    }
}

/// Lists which users and groups have which policies. Without a filter, it lists the holders of every policy.
pub(super) async fn entities(input: &CallInput<'_>) -> Reply {
    let identities = input.identities()?;
    let [users, groups, policies] = ["user", "group", "policy"].map(|name| input.repeated(name));
    let names = |grants: &Grants| Vec::from_iter(grants.policies.keys().cloned());
    let mut of_groups = BTreeMap::new();
    for (name, group) in identities.groups().await? {
        if !group.grants.policies.is_empty() {
            let mapping = json!({ "group": name, "policies": names(&group.grants) });
            of_groups.insert(name, mapping);
        }
    }
    let mut user_mappings = Vec::new();
    for &name in &users {
        let user = match identities.user(name).await {
            Err(AdminError::NoSuch(..)) => continue,
            found => found?,
        };
        let inherited = Vec::from_iter(user.groups.keys().filter_map(|group| of_groups.get(group)));
        if !user.grants.policies.is_empty() || !inherited.is_empty() {
            user_mappings.push(json!({ "user": name, "policies": names(&user.grants), "memberOfMappings": inherited }));
        }
    }
    let group_mappings = Vec::from_iter(groups.iter().filter_map(|&group| of_groups.get(group)));
    let wants_all = users.is_empty() && groups.is_empty() && policies.is_empty();
    let mut policy_mappings = Vec::new();
    for (name, uses) in identities.policy_uses().await? {
        if (wants_all || policies.contains(&name.as_str())) && !(uses.users.is_empty() && uses.groups.is_empty()) {
            policy_mappings.push(json!({ "policy": name, "users": uses.users, "groups": uses.groups }));
        }
    }
    let answer = json!({
        "timestamp": time(unix_ms()),
        "userMappings": user_mappings,
        "groupMappings": group_mappings,
        "policyMappings": policy_mappings,
    });
    Ok(answer.to_string())
}

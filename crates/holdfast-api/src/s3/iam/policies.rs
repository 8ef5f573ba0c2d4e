//! IAM's actions on managed policies, which are Holdfast's named policies. A policy has one version, and a new
//! default version replaces it under a greater id.

use holdfast_objects::access::identity::{Labels, StoredPolicy};
use holdfast_objects::admin::identity::{IfExists, PolicyUses};
use holdfast_s3::error::ErrorCode::{DeleteConflict, InvalidInput, NoSuchEntity, NotImplemented};
use holdfast_s3::iam::{Elements, Entity, EntityKind, IamAction, PolicyArn, Value};
use holdfast_s3::policy::built_in::built_in;
use holdfast_s3::policy::dialect::Dialect;

use super::call::{IamCall, IamResult};
use super::{groups, users};

fn version_id(policy: &StoredPolicy) -> String {
    format!("v{}", policy.version())
}

fn attachment_count(uses: Option<&PolicyUses>) -> usize {
    uses.map_or(0, |uses| uses.users.len() + uses.groups.len() + uses.roles.len())
}

fn describe(name: &str, policy: &StoredPolicy, uses: Option<&PolicyUses>) -> Value {
    let entity = Entity {
        kind: EntityKind::Policy,
        name,
        stamp: policy.stamp,
        path: &policy.labels.path,
        tags: &policy.labels.tags,
        created_ms: policy.created_ms,
    };
    let mut elements = entity.elements();
    elements.extend([
        ("DefaultVersionId", Value::Text(version_id(policy))),
        ("AttachmentCount", Value::Text(attachment_count(uses).to_string())),
        ("PermissionsBoundaryUsageCount", Value::text("0")),
        ("IsAttachable", Value::text("true")),
        ("UpdateDate", Value::Date(policy.updated_ms)),
    ]);
    if !policy.labels.description.is_empty() {
        elements.push(("Description", Value::text(&policy.labels.description)));
    }
    Value::Structure(elements)
}

fn version(policy: &StoredPolicy) -> Elements {
    vec![
        ("VersionId", Value::Text(version_id(policy))),
        ("IsDefaultVersion", Value::text("true")),
        ("CreateDate", Value::Date(policy.updated_ms)),
    ]
}

/// The policy that `PolicyArn` names.
pub(super) async fn named_policy<'a>(call: &'a IamCall<'_>) -> IamResult<(&'a str, StoredPolicy)> {
    let PolicyArn { name, path } = PolicyArn::parse(call.request.text("PolicyArn"))?;
    let policy = call.identities.policy(name).await?;
    if policy.labels.path != path {
        let message = format!("The policy {name} has another path. ListPolicies shows its ARN.");
        return Err(NoSuchEntity.because(message).into());
    }
    Ok((name, policy))
}

/// Returns the named policy unless it is built in. IAM shows those as AWS's own, which cannot be changed.
async fn changeable_policy<'a>(call: &'a IamCall<'_>) -> IamResult<(&'a str, StoredPolicy)> {
    let (name, policy) = named_policy(call).await?;
    if built_in(name).is_some() {
        let message = format!("The policy {name} is built in. Create a policy with another name.");
        return Err(InvalidInput.because(message).into());
    }
    Ok((name, policy))
}

pub(super) async fn create(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, text) = (call.request.text("PolicyName"), call.request.text("PolicyDocument"));
    let labels = Some(call.edited(Labels::default()));
    let policy = (call.identities)
        .put_policy(name, text, Dialect::Aws, labels, IfExists::Refuse)
        .await?;
    Ok(vec![("Policy", describe(name, &policy, None))])
}

pub(super) async fn get(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, policy) = named_policy(call).await?;
    let uses = call.identities.uses_of(&[(name.to_owned(), policy.clone())]).await?;
    Ok(vec![("Policy", describe(name, &policy, uses.get(name)))])
}

pub(super) async fn delete(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, _) = changeable_policy(call).await?;
    call.identities.delete_policy(name).await?;
    Ok(Vec::new())
}

pub(super) async fn list(call: &IamCall<'_>) -> IamResult<Elements> {
    let mut policies = call.identities.policies().await?;
    let uses = call.identities.uses_of(&policies).await?;
    let request = &call.request;
    policies.retain(|(name, policy)| {
        let other_scope = if built_in(name).is_some() { "Local" } else { "AWS" };
        request.get("Scope") != Some(other_scope)
            && request.selects_path(&policy.labels.path)
            && (!request.is_true("OnlyAttached") || attachment_count(uses.get(name)) > 0)
    });
    Ok(request.page("Policies", &policies, &|name, policy| {
        describe(name, policy, uses.get(name))
    }))
}

pub(super) async fn list_entities(call: &IamCall<'_>) -> IamResult<Elements> {
    let (policy_name, policy) = named_policy(call).await?;
    let all_groups = call.identities.groups().await?;
    let all_users = call.identities.users().await?;
    let mut uses = call.identities.policy_uses().await?;
    // The lists of groups, users and roles share one marker, so each name gets its kind as a prefix.
    let mut holders: Vec<(String, Option<Value>)> = Vec::new();
    let mut add = |kind: &str, name: &str, path: &str, value: Value| {
        if call.request.get("EntityFilter").is_none_or(|only| only == kind) && call.request.selects_path(path) {
            holders.push((format!("{kind}/{name}"), Some(value)));
        }
    };
    for (name, group) in &all_groups {
        if group.grants.policies.get(policy_name) == Some(&policy.stamp) {
            add(
                "Group",
                name,
                &group.labels.path,
                name_and_id(groups::describe(name, group)),
            );
        }
    }
    for (name, user) in &all_users {
        if user.grants.policies.get(policy_name) == Some(&policy.stamp) {
            add(
                "User",
                name,
                &user.labels.path,
                name_and_id(users::describe(name, user)),
            );
        }
    }
    for name in uses.remove(policy_name).map(|uses| uses.roles).unwrap_or_default() {
        add(
            "Role",
            &name,
            "",
            Value::Structure(vec![("RoleName", Value::text(&name))]),
        );
    }
    let (selected, mut elements) = call
        .request
        .select(holders.iter().map(|(name, _)| name.as_str()).collect());
    for (kind, element) in [
        ("Group", "PolicyGroups"),
        ("User", "PolicyUsers"),
        ("Role", "PolicyRoles"),
    ] {
        let mut members = Vec::new();
        for &index in &selected {
            let (name, value) = &mut holders[index];
            if name.starts_with(kind) {
                members.extend(value.take());
            }
        }
        elements.push((element, Value::List(members)));
    }
    Ok(elements)
}

fn name_and_id(mut entity: Value) -> Value {
    if let Value::Structure(elements) = &mut entity {
        elements.retain(|(element, _)| element.ends_with("Name") || element.ends_with("Id"));
    }
    entity
}

pub(super) async fn change_tags(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, policy) = changeable_policy(call).await?;
    let edit = |stored: &mut StoredPolicy| stored.labels = call.edited(stored.labels.clone());
    call.identities.change_policy(name, &policy, &edit).await?;
    Ok(Vec::new())
}

pub(super) async fn list_tags(call: &IamCall<'_>) -> IamResult<Elements> {
    let (_, policy) = named_policy(call).await?;
    Ok(call.page_of_tags(policy.labels))
}

pub(super) async fn create_version(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, seen) = changeable_policy(call).await?;
    if !call.request.is_true("SetAsDefault") {
        let message =
            "A policy has only one version on this server; nothing was changed. Replace it with SetAsDefault.";
        return Err(NotImplemented.because(message).into());
    }
    let text = call.request.text("PolicyDocument");
    let edit = |stored: &mut StoredPolicy| (stored.text, stored.dialect) = (text.to_owned(), Dialect::Aws);
    let policy = call.identities.change_policy(name, &seen, &edit).await?;
    Ok(vec![("PolicyVersion", Value::Structure(version(&policy)))])
}

/// Serves the IAM actions that have a `VersionId`. None changes anything, because a policy has one version.
pub(super) async fn use_version(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, policy) = named_policy(call).await?;
    let id = version_id(&policy);
    if call.request.text("VersionId") != id {
        let message = format!(
            "The policy {name} has only the version {id}, because this server keeps no replaced text. To return to \
             one, send it with CreatePolicyVersion."
        );
        return Err(NoSuchEntity.because(message).into());
    }
    match call.request.action {
        IamAction::SetDefaultPolicyVersion => Ok(Vec::new()),
        IamAction::DeletePolicyVersion => {
            let message = "The default version of a policy cannot be deleted. Use DeletePolicy.";
            Err(DeleteConflict.because(message).into())
        }
        _ => {
            let mut elements = version(&policy);
            elements.push(("Document", Value::document(&policy.text)));
            Ok(vec![("PolicyVersion", Value::Structure(elements))])
        }
    }
}

pub(super) async fn list_versions(call: &IamCall<'_>) -> IamResult<Elements> {
    let (_, policy) = named_policy(call).await?;
    let versions = [(version_id(&policy), policy)];
    Ok((call.request).page("Versions", &versions, &|_, policy| Value::Structure(version(policy))))
}

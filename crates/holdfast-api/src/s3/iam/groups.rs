//! IAM's actions on groups and their members.

use std::collections::BTreeMap;

use holdfast_objects::access::identity::{Labels, StoredGroup};
use holdfast_objects::admin::identity::IdentityChange;
use holdfast_s3::iam::{Elements, Entity, EntityKind, Value};

use super::call::{IamCall, IamResult, if_exists, refuse_dependents};
use super::users;

/// Describes a group for IAM. A deleted group is still listed for its members, so that they can leave it.
fn describe_reference(name: &str, group: Option<&StoredGroup>) -> Value {
    let no_tags = BTreeMap::new();
    let entity = Entity {
        kind: EntityKind::Group,
        name,
        stamp: group.map_or(0, |group| group.stamp),
        path: group.map_or("", |group| group.labels.path.as_str()),
        tags: &no_tags,
        created_ms: group.map_or(0, |group| group.created_ms),
    };
    Value::Structure(entity.elements())
}

pub(super) fn describe(name: &str, group: &StoredGroup) -> Value {
    describe_reference(name, Some(group))
}

pub(super) async fn create(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.request.text("GroupName");
    let change = IdentityChange {
        labels: Some(call.edited(Labels::default())),
        ..IdentityChange::default()
    };
    let group = call.identities.create_group(name, &change).await?;
    Ok(vec![("Group", describe(name, &group))])
}

pub(super) async fn get(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.request.text("GroupName");
    let group = call.identities.group(name).await?;
    let mut members = call.identities.users().await?;
    members.retain(|(_, user)| user.groups.get(name) == Some(&group.stamp));
    let mut elements = call.request.page("Users", &members, &users::describe);
    elements.push(("Group", describe(name, &group)));
    Ok(elements)
}

pub(super) async fn update(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.request.text("GroupName");
    let group = call.identities.group(name).await?;
    call.refuse_renaming(name, "NewGroupName")?;
    let change = IdentityChange {
        labels: Some(call.edited(group.labels)),
        ..IdentityChange::default()
    };
    call.identities.change_group(name, &change).await?;
    Ok(Vec::new())
}

pub(super) async fn delete(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.request.text("GroupName");
    let group = call.identities.group(name).await?;
    let remaining = [
        (!group.grants.policies.is_empty(), "attached policies"),
        (!group.grants.inline.is_empty(), "inline policies"),
    ];
    refuse_dependents(name, &remaining)?;
    call.identities.delete_group(name).await?;
    Ok(Vec::new())
}

pub(super) async fn list(call: &IamCall<'_>) -> IamResult<Elements> {
    let mut groups = call.identities.groups().await?;
    groups.retain(|(_, group)| call.request.selects_path(&group.labels.path));
    Ok(call.request.page("Groups", &groups, &describe))
}

pub(super) async fn add_user(call: &IamCall<'_>) -> IamResult<Elements> {
    let user_name = call.user_name()?;
    let mut change = IdentityChange::default();
    change.groups.add.push(call.request.text("GroupName").to_owned());
    call.identities.change_user(user_name, &change).await?;
    Ok(Vec::new())
}

pub(super) async fn remove_user(call: &IamCall<'_>) -> IamResult<Elements> {
    let (user_name, name) = (call.user_name()?, call.request.text("GroupName"));
    let user = call.identities.user(user_name).await?;
    if user.groups.contains_key(name) {
        let mut change = IdentityChange::default();
        change.groups.remove.push(name.to_owned());
        call.identities.change_user(user_name, &change).await?;
    } else {
        // Removing a user who is no member succeeds, but only if the group exists, so that a typo is noticed.
        call.identities.group(name).await?;
    }
    Ok(Vec::new())
}

pub(super) async fn list_for_user(call: &IamCall<'_>) -> IamResult<Elements> {
    let user_name = call.user_name()?;
    let user = call.identities.user(user_name).await?;
    let mut groups = Vec::new();
    for name in user.groups.into_keys() {
        let group = if_exists(call.identities.group(&name).await)?;
        groups.push((name, group));
    }
    Ok((call.request).page("Groups", &groups, &|name, group| {
        describe_reference(name, group.as_ref())
    }))
}

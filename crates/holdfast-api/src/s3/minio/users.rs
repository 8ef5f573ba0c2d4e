//! Translates MinIO's calls about users and groups. A user of MinIO is a shared user with a key of the same name.

use std::collections::BTreeMap;

use holdfast_objects::access::identity::StoredUser;
use holdfast_objects::admin::identity::{AdminError, IdentityChange, NameChange};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::errors::{MinioError, MinioResult, NO_SUCH_USER};
use super::input::{CallInput, Reply};
use crate::json::time;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    status: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UserInfo {
    status: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    policy_name: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    member_of: Vec<String>,
    updated_at: String,
}

impl From<StoredUser> for UserInfo {
    fn from(user: StoredUser) -> Self {
        Self {
            status: status_name(user.is_enabled),
            policy_name: with_commas(user.grants.policies),
            member_of: user.groups.into_keys().collect(),
            updated_at: time(user.updated_ms),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MembersChange {
    group: String,
    members: Option<Vec<String>>,
    #[serde(default)]
    is_remove: bool,
}

pub(super) async fn add(input: &CallInput<'_>) -> Reply {
    let (name, new) = (input.required("accessKey")?, input.json::<NewUser>()?);
    let is_enabled = matches!(new.status.as_deref(), Some("enabled" | "on"));
    input.audit(name, status_name(is_enabled));
    (input.identities()?.put_user_with_key(name, &new.secret_key, is_enabled)).await?;
    Ok(String::new())
}

pub(super) async fn info(input: &CallInput<'_>) -> Reply {
    let user = input.identities()?.user(input.required("accessKey")?).await?;
    Ok(json!(UserInfo::from(user)).to_string())
}

pub(super) async fn list(input: &CallInput<'_>) -> Reply {
    let users = input.identities()?.users().await?.into_iter();
    let users = BTreeMap::from_iter(users.map(|(name, user)| (name, UserInfo::from(user))));
    Ok(serde_json::to_string(&users).expect("the keys of the map are strings"))
}

pub(super) async fn remove(input: &CallInput<'_>) -> Reply {
    let name = input.required("accessKey")?;
    input.audit(name, "");
    refuse_own_user(input, name)?;
    let warnings = input.identities()?.delete_user(name).await?;
    // The warnings go into the audit record, because the response has no place for them.
    input.audit(name, &warnings.join("; "));
    Ok(String::new())
}

pub(super) async fn set_status(input: &CallInput<'_>) -> Reply {
    let name = input.required("accessKey")?;
    let change = status_change(input, name)?;
    refuse_own_user(input, name)?;
    input.identities()?.change_user(name, &change).await?;
    Ok(String::new())
}

pub(super) async fn set_group_status(input: &CallInput<'_>) -> Reply {
    let name = input.required("group")?;
    let change = status_change(input, name)?;
    input.identities()?.change_group(name, &change).await?;
    Ok(String::new())
}

/// Changes a group's members. Adding some creates the group, and removing an empty list deletes it.
pub(super) async fn update_members(input: &CallInput<'_>) -> Reply {
    let (identities, wanted) = (input.identities()?, input.json::<MembersChange>()?);
    let (group, members) = (wanted.group, wanted.members.unwrap_or_default());
    if wanted.is_remove && members.is_empty() {
        input.audit(&group, "delete the group");
        identities.delete_group(&group).await?;
        return Ok(String::new());
    }
    let verb = if wanted.is_remove { "remove" } else { "add" };
    input.audit(&group, &format!("{verb} {}", members.join(", ")));
    // Checks all members first: each membership is a separate write, and a wrong name must change nothing.
    for member in &members {
        identities.user(member).await?;
    }
    let mut groups = NameChange::default();
    if wanted.is_remove {
        identities.group(&group).await?;
        groups.remove.push(group);
    } else {
        match identities.create_group(&group, &IdentityChange::default()).await {
            Ok(_) | Err(AdminError::Exists(..)) => groups.add.push(group),
            Err(error) => return Err(error.into()),
        }
    }
    let change = IdentityChange {
        groups,
        ..IdentityChange::default()
    };
    for member in &members {
        identities.change_user(member, &change).await?;
    }
    Ok(String::new())
}

pub(super) async fn group_info(input: &CallInput<'_>) -> Reply {
    let (identities, name) = (input.identities()?, input.required("group")?);
    let (group, members) = (identities.group(name).await?, identities.members(name).await?);
    let info = json!({
        "name": name,
        "status": status_name(group.is_enabled),
        "members": members,
        "policy": with_commas(group.grants.policies),
        "updatedAt": time(group.updated_ms),
    });
    Ok(info.to_string())
}

pub(super) async fn list_groups(input: &CallInput<'_>) -> Reply {
    let groups = input.identities()?.groups().await?;
    Ok(json!(Vec::from_iter(groups.into_iter().map(|(name, _)| name))).to_string())
}

/// Reads a user, and refuses a disabled one. MinIO gives such a user neither policies nor keys, so here it would have
/// more rights once it is enabled.
pub(super) async fn enabled_user(input: &CallInput<'_>, name: &str) -> MinioResult<StoredUser> {
    let user = input.identities()?.user(name).await?;
    if !user.is_enabled {
        let message = "The user is disabled. Enable it first";
        return Err(MinioError::new(StatusCode::NOT_FOUND, NO_SUCH_USER, message));
    }
    Ok(user)
}

/// Refuses a call about the caller's own user, so that, as in MinIO, an operator cannot lock itself out.
fn refuse_own_user(input: &CallInput<'_>, name: &str) -> MinioResult<()> {
    if input.caller.user() == Some(name) {
        return Err(MinioError::invalid(
            "A user cannot remove or disable itself. Use the root key",
        ));
    }
    Ok(())
}

fn status_change(input: &CallInput<'_>, name: &str) -> MinioResult<IdentityChange> {
    let is_enabled = match input.required("status")? {
        "enabled" => true,
        "disabled" => false,
        _ => return Err(MinioError::invalid("The status is unknown. Send enabled or disabled")),
    };
    input.audit(name, status_name(is_enabled));
    Ok(IdentityChange {
        is_enabled: Some(is_enabled),
        ..IdentityChange::default()
    })
}

const fn status_name(is_enabled: bool) -> &'static str {
    if is_enabled { "enabled" } else { "disabled" }
}

fn with_commas(policies: BTreeMap<String, u64>) -> String {
    Vec::from_iter(policies.into_keys()).join(",")
}

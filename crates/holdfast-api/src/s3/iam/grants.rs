//! IAM's actions on the attached and inline policies of a user or a group. They name the group if they have a
//! `GroupName`, and otherwise the user.

use holdfast_objects::access::identity::Grants;
use holdfast_objects::admin::identity::IdentityChange;
use holdfast_s3::error::ErrorCode::NoSuchEntity;
use holdfast_s3::iam::{Elements, PolicyArn, Value};

use super::call::{IamCall, IamResult, if_exists};
use super::policies::named_policy;

/// The parameter that names the user or group, and its value.
fn holder<'a>(call: &'a IamCall<'_>) -> (&'static str, &'a str) {
    match call.request.get("GroupName") {
        Some(group) => ("GroupName", group),
        None => ("UserName", call.request.text("UserName")),
    }
}

async fn read(call: &IamCall<'_>) -> IamResult<Grants> {
    Ok(match holder(call) {
        ("GroupName", name) => call.identities.group(name).await?.grants,
        (_, name) => call.identities.user(name).await?.grants,
    })
}

async fn write(call: &IamCall<'_>, change: &IdentityChange) -> IamResult<Elements> {
    match holder(call) {
        ("GroupName", name) => {
            call.identities.change_group(name, change).await?;
        }
        (_, name) => {
            call.identities.change_user(name, change).await?;
        }
    }
    Ok(Vec::new())
}

pub(super) async fn attach(call: &IamCall<'_>) -> IamResult<Elements> {
    let (name, _) = named_policy(call).await?;
    let mut change = IdentityChange::default();
    change.policies.add.push(name.to_owned());
    write(call, &change).await
}

/// Detaches a policy without reading it, so that a deleted one can be detached, too.
pub(super) async fn detach(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = PolicyArn::parse(call.request.text("PolicyArn"))?.name;
    if !read(call).await?.policies.contains_key(name) {
        let message = format!(
            "The policy {name:.128} is not attached to {}. List its attached policies.",
            holder(call).1
        );
        return Err(NoSuchEntity.because(message).into());
    }
    let mut change = IdentityChange::default();
    change.policies.remove.push(name.to_owned());
    write(call, &change).await
}

pub(super) async fn list_attached(call: &IamCall<'_>) -> IamResult<Elements> {
    let grants = read(call).await?;
    let mut paths: Vec<(String, String)> = Vec::new();
    for name in grants.policies.into_keys() {
        let policy = if_exists(call.identities.policy(&name).await)?;
        paths.push((name, policy.map(|policy| policy.labels.path).unwrap_or_default()));
    }
    paths.retain(|(_, path)| call.request.selects_path(path));
    Ok((call.request).page("AttachedPolicies", &paths, &|name, path| {
        PolicyArn { name, path }.attached()
    }))
}

/// The text of the inline policy that `PolicyName` names.
async fn read_inline(call: &IamCall<'_>) -> IamResult<String> {
    let (name, (_, holder)) = (call.request.text("PolicyName"), holder(call));
    let mut grants = read(call).await?;
    let text = grants.inline.remove(name);
    Ok(text.ok_or_else(|| NoSuchEntity.because(format!("{holder} has no inline policy {name}. List its policies.")))?)
}

/// Sets the inline policy that `PolicyName` names, or deletes it if `text` is `None`.
async fn write_inline(call: &IamCall<'_>, text: Option<&str>) -> IamResult<Elements> {
    let mut change = IdentityChange::default();
    let name = call.request.text("PolicyName");
    change.inline.insert(name.to_owned(), text.map(str::to_owned));
    write(call, &change).await
}

pub(super) async fn put_inline(call: &IamCall<'_>) -> IamResult<Elements> {
    write_inline(call, Some(call.request.text("PolicyDocument"))).await
}

pub(super) async fn get_inline(call: &IamCall<'_>) -> IamResult<Elements> {
    let text = read_inline(call).await?;
    let (parameter, name) = holder(call);
    Ok(vec![
        (parameter, Value::text(name)),
        ("PolicyName", Value::text(call.request.text("PolicyName"))),
        ("PolicyDocument", Value::document(&text)),
    ])
}

pub(super) async fn delete_inline(call: &IamCall<'_>) -> IamResult<Elements> {
    read_inline(call).await?;
    write_inline(call, None).await
}

pub(super) async fn list_inline(call: &IamCall<'_>) -> IamResult<Elements> {
    let inline: Vec<(String, String)> = read(call).await?.inline.into_iter().collect();
    Ok(call.request.page("PolicyNames", &inline, &|name, _| Value::text(name)))
}

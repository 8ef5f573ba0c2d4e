//! IAM's actions on the credentials of a user. Access keys are the only kind that Holdfast has.

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_node::clock::unix_ms;
use holdfast_objects::admin::identity::{KeyChange, new_key};
use holdfast_s3::error::ErrorCode::NoSuchEntity;
use holdfast_s3::iam::{Elements, Value};

use super::call::{IamCall, IamError, IamResult, if_exists};

fn elements(key: &AccessKey) -> Elements {
    let status = match key.state {
        KeyState::Enabled if key.is_active(unix_ms() / 1000) => "Active",
        KeyState::Enabled => "Expired",
        KeyState::Disabled | KeyState::Deleted => "Inactive",
    };
    vec![
        ("UserName", Value::text(key.user.as_deref().unwrap_or_default())),
        ("AccessKeyId", Value::text(&key.id)),
        ("Status", Value::text(status)),
        ("CreateDate", Value::Date(key.created_ms)),
    ]
}

/// Makes the access key the audit record's subject, as in REST. It must exist, as an unknown id may be a secret.
fn audit(call: &IamCall<'_>, key: &AccessKey) {
    let detail = format!("UserName {}", key.user.as_deref().unwrap_or_default());
    (call.caller.source).audit(|record| (record.subject, record.detail) = (key.id.clone(), detail));
}

/// The name of the request's user, who must exist.
async fn existing_user<'a>(call: &'a IamCall<'_>) -> IamResult<&'a str> {
    let name = call.user_name()?;
    call.identities.user(name).await?;
    Ok(name)
}

/// The key that `AccessKeyId` names, if it belongs to the request's user.
async fn named_key(call: &IamCall<'_>) -> IamResult<AccessKey> {
    let user = existing_user(call).await?;
    let key = if_exists(call.identities.key(call.request.text("AccessKeyId")).await)?;
    let key = key.filter(|key| key.user.as_deref() == Some(user)).ok_or_else(|| {
        NoSuchEntity.because(format!(
            "{user} has no access key with this id. ListAccessKeys shows its keys."
        ))
    })?;
    audit(call, &key);
    Ok(key)
}

pub(super) async fn create(call: &IamCall<'_>) -> IamResult<Elements> {
    // The user must exist, because a key for an unknown name would imply a tenant with full access.
    let name = call.user_name()?;
    let user = call.identities.user(name).await?;
    let key = new_key(None, None, Some(name))?;
    let key = call.identities.create_key_of(&user, key).await?;
    audit(call, &key);
    let mut created = elements(&key);
    created.push(("SecretAccessKey", Value::Text(key.secret)));
    Ok(vec![("AccessKey", Value::Structure(created))])
}

pub(super) async fn update(call: &IamCall<'_>) -> IamResult<Elements> {
    let key = named_key(call).await?;
    let status = call.request.text("Status");
    (call.caller.source).audit(|record| record.detail.extend([", Status ", status]));
    let change = KeyChange {
        is_enabled: Some(status == "Active"),
        ..KeyChange::default()
    };
    call.identities.change_key(&key.id, &change).await?;
    Ok(Vec::new())
}

pub(super) async fn delete(call: &IamCall<'_>) -> IamResult<Elements> {
    let key = named_key(call).await?;
    call.identities.delete_key(&key.id).await?;
    Ok(Vec::new())
}

pub(super) async fn list(call: &IamCall<'_>) -> IamResult<Elements> {
    let user = existing_user(call).await?;
    let keys = call.identities.keys_of(user).await?;
    let keys: Vec<(String, AccessKey)> = keys.into_iter().map(|key| (key.id.clone(), key)).collect();
    Ok((call.request).page("AccessKeyMetadata", &keys, &|_, key| Value::Structure(elements(key))))
}

/// Returns an empty list for a kind of credentials that Holdfast does not have.
pub(super) async fn list_none(call: &IamCall<'_>, element: &'static str) -> IamResult<Elements> {
    if let Some(name) = call.request.get("UserName") {
        call.identities.user(name).await?;
    }
    Ok(vec![
        (element, Value::List(Vec::new())),
        ("IsTruncated", Value::text("false")),
    ])
}

pub(super) fn no_login_profile() -> IamError {
    IamError(NoSuchEntity.because("No user has a login profile here. Sign in to the console with an access key."))
}

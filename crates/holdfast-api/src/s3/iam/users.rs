//! IAM's actions on users. The users that it creates are shared ones.

use holdfast_objects::access::identity::{Labels, StoredUser, UserKind};
use holdfast_objects::admin::identity::IdentityChange;
use holdfast_s3::iam::{Elements, Entity, EntityKind, Value};

use super::call::{IamCall, IamResult, if_exists, refuse_dependents};

pub(super) fn describe(name: &str, user: &StoredUser) -> Value {
    let entity = Entity {
        kind: EntityKind::User,
        name,
        stamp: user.stamp,
        path: &user.labels.path,
        tags: &user.labels.tags,
        created_ms: user.created_ms,
    };
    Value::Structure(entity.elements())
}

pub(super) async fn create(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.user_name()?;
    let change = IdentityChange {
        labels: Some(call.edited(Labels::default())),
        ..IdentityChange::default()
    };
    let user = call.identities.create_user(name, UserKind::Shared, &change).await?;
    Ok(vec![("User", describe(name, &user))])
}

pub(super) async fn get(call: &IamCall<'_>) -> IamResult<Elements> {
    let user = match call.request.get("UserName").or_else(|| call.caller.user()) {
        Some(name) => describe(name, &call.identities.user(name).await?),
        // Tools call `GetUser` to learn the account. The root key has no user, and gets the ARN that STS gives it.
        None => describe(call.caller.principal(), &StoredUser::implied_tenant()),
    };
    Ok(vec![("User", user)])
}

pub(super) async fn change_labels(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.user_name()?;
    let user = call.identities.user(name).await?;
    call.refuse_renaming(name, "NewUserName")?;
    let change = IdentityChange {
        labels: Some(call.edited(user.labels)),
        ..IdentityChange::default()
    };
    call.identities.change_user(name, &change).await?;
    Ok(Vec::new())
}

pub(super) async fn delete(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.user_name()?;
    // A missing user is deleted too, because that completes a deletion that has failed halfway.
    if let Some(user) = if_exists(call.identities.user(name).await)? {
        let keys = call.identities.keys_of(name).await?;
        let remaining = [
            (!keys.is_empty(), "access keys"),
            (!user.grants.policies.is_empty(), "attached policies"),
            (!user.grants.inline.is_empty(), "inline policies"),
            (!user.groups.is_empty(), "memberships in groups"),
        ];
        refuse_dependents(name, &remaining)?;
    }
    call.identities.delete_user(name).await?;
    Ok(Vec::new())
}

pub(super) async fn list(call: &IamCall<'_>) -> IamResult<Elements> {
    let mut users = call.identities.users().await?;
    users.retain(|(_, user)| call.request.selects_path(&user.labels.path));
    Ok(call.request.page("Users", &users, &describe))
}

pub(super) async fn list_tags(call: &IamCall<'_>) -> IamResult<Elements> {
    let name = call.user_name()?;
    Ok(call.page_of_tags(call.identities.user(name).await?.labels))
}

//! Stops changes of several rows halfway, as a crash or a race would, and checks what the next change makes of them.

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_s3::policy::dialect::Dialect;

use super::references::{confirm_or_undo, delete_marked, mark, targets_of};
use super::{AdminError, Changed, Identities, IdentityChange, IfExists, KeyChange, Kind, new_key, rows};
use crate::access::authentication::key_secret_name;
use crate::access::identity::{Row, StoredPolicy, StoredUser, UserKind};
use crate::access::{Caller, RequestSource};
use crate::admin::own_keys::KeyOwner;
use crate::backend::{Backend, BackendConfig};
use crate::features;
use crate::server::{MemoryNode, Operator};

const READS: &str = r#"{"Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}]}"#;

fn new_backend() -> Backend {
    features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default())
}

fn attaching(policies: &[&str]) -> IdentityChange {
    let mut change = IdentityChange::default();
    change.policies.add = policies.iter().map(|&name| name.to_owned()).collect();
    change
}

async fn put_policy(all: Identities<'_>, name: &str) {
    let put = all.put_policy(name, READS, Dialect::Aws, None, IfExists::Refuse);
    put.await.unwrap();
}

async fn write_user(backend: &Backend, name: &str, row: Row<StoredUser>) {
    let write = |_: Row<StoredUser>| Ok::<_, AdminError>(row.clone());
    rows::change::<StoredUser>(backend, name, &write).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_attachment_stops_a_deletion_that_has_missed_it() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    put_policy(all, "reads").await;
    let token = mark::<StoredPolicy>(&backend, "reads", 0).await.unwrap();
    all.create_group("staff", &attaching(&["reads"])).await.unwrap();
    let deleted = delete_marked::<StoredPolicy>(&backend, "reads", token).await;
    assert!(matches!(deleted, Err(AdminError::InUse { .. })), "{deleted:?}");
    assert_eq!(all.policy("reads").await.unwrap().deletion, None);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_attaches_a_deleted_policy_is_undone_as_a_whole() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    put_policy(all, "reads").await;
    let change = attaching(&["reads", "full-access"]);
    let before = all
        .create_user("ada", UserKind::Shared, &IdentityChange::default())
        .await
        .unwrap();
    let targets = targets_of(&backend, &change).await.unwrap();
    all.delete_policy("reads").await.unwrap();
    put_policy(all, "reads").await;
    let after = change.edit_user(&before, &targets, 1).unwrap();
    write_user(&backend, "ada", Row::Live(after.clone())).await;
    assert!(all.warnings(&after).await.unwrap()[0].contains("reads of the user was deleted"));
    let changed = Changed {
        before: Some(before.clone()),
        after: Some(after),
    };
    let confirmed = confirm_or_undo::<StoredUser>(&backend, "ada", &changed, &targets, |_, _| ()).await;
    assert!(matches!(confirmed, Err(AdminError::NoSuch(Kind::Policy, _))));
    assert_eq!(all.user("ada").await.unwrap(), before);
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_deleted_user_stay_dead_and_free_their_ids() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    let key = |id: &str, user: Option<&str>| new_key(Some(id.to_owned()), None, user).unwrap();
    let first = all.put_user_with_key("ada", "first secret", true).await.unwrap();
    all.create_key(key("robot", Some("ada"))).await.unwrap();
    write_user(&backend, "ada", Row::Deleted).await;
    assert!(all.keys().await.unwrap().is_empty());
    assert!(all.set_key_user("robot", None).await.is_err());
    assert_ne!(all.create_key(key("robot", None)).await.unwrap().stamp(), 0);
    all.delete_user("ada").await.unwrap();
    assert_eq!(backend.client.access_key("ada").await, Ok(None));
    assert!(matches!(all.delete_user("ada").await, Err(AdminError::NoSuch(..))));

    let second = all.put_user_with_key("ada", "second secret", true).await.unwrap();
    assert_ne!(second.stamp, first.stamp);
    let late = all.create_key_of(&first, key("late", Some("ada"))).await;
    assert!(matches!(late, Err(AdminError::NoSuch(Kind::User, _))), "{late:?}");
    assert_eq!(all.keys_of("ada").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_user_adopts_nothing_and_a_tenants_first_row_reaches_its_keys() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    let key = all.create_key(new_key(None, None, Some("ada")).unwrap()).await.unwrap();
    assert_eq!(key.identity, None);
    for name in ["ada", key.id.as_str(), "key"] {
        assert!(
            all.put_user_with_key(name, "a long secret", true).await.is_err(),
            "{name}"
        );
        assert!(
            all.create_user(name, UserKind::Tenant, &IdentityChange::default())
                .await
                .is_err(),
            "{name}"
        );
    }
    let disabled = StoredUser {
        is_enabled: false,
        ..StoredUser::implied_tenant()
    };
    write_user(&backend, "ada", Row::Live(disabled)).await;
    all.change_user("ada", &IdentityChange::default()).await.unwrap();
    assert!(all.key(&key.id).await.unwrap().identity.is_some());
}

#[tokio::test(start_paused = true)]
async fn only_a_new_secret_ends_the_sessions_of_a_user() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    for (secret, ends_sessions) in [("first secret", false), ("first secret", false), ("other secret", true)] {
        all.put_user_with_key("ada", secret, true).await.unwrap();
        let replaced_ms = backend.client.replaced_ms(&key_secret_name("ada")).await.unwrap();
        assert_eq!(replaced_ms.is_some(), ends_sessions);
        assert_eq!(all.key("ada").await.unwrap().secret, secret);
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_lifts_its_own_limits_but_not_those_of_an_operator() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    all.put_user_with_key("ada", "a long secret", true).await.unwrap();
    all.change_user("ada", &attaching(&["readwrite"])).await.unwrap();
    let own = all.key("ada").await.unwrap();
    let rights = backend.identities.rights_of(&backend.client, &own).await.unwrap();
    let caller = Caller::of_key(&own, rights.ok().flatten(), RequestSource::default());
    let owner = KeyOwner::of(&backend, &caller).unwrap();
    let key = |id: &str| new_key(Some(id.to_owned()), None, None).unwrap();
    let state = |is_enabled| KeyChange {
        is_enabled: Some(is_enabled),
        ..KeyChange::default()
    };
    owner.create(key("robot")).await.unwrap();
    owner.change("robot", &state(false)).await.unwrap();
    assert_eq!(
        owner.change("robot", &state(true)).await.unwrap().state,
        KeyState::Enabled
    );
    all.change_key("robot", &state(false)).await.unwrap();
    assert!(owner.change("robot", &state(true)).await.is_err());
    assert!(owner.delete("robot").await.unwrap().is_some());

    all.create_user("bob", UserKind::Shared, &IdentityChange::default())
        .await
        .unwrap();
    for id in ["robot", "ada", "bob", "key"] {
        assert!(owner.create(key(id)).await.is_err(), "{id}");
    }
}

/// The import of release 0.3.0 relies on this refusal, or its repeat would revive a deleted key.
#[tokio::test(start_paused = true)]
async fn a_deleted_id_is_refused_unless_its_reuse_is_asked_for() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    let key = || new_key(Some("robot".to_owned()), None, Some("ada")).unwrap();
    all.create_key_once(key()).await.unwrap();
    all.delete_user("ada").await.unwrap();
    let refused = all.create_key_once(key()).await;
    assert!(matches!(refused, Err(AdminError::Exists(Kind::Key, _))), "{refused:?}");
    assert!(all.user("ada").await.is_err());
    assert_ne!(all.create_key(key()).await.unwrap().stamp(), 0);
}

#[tokio::test(start_paused = true)]
async fn tenants_may_have_the_reserved_names_as_in_earlier_releases() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    assert!(
        all.create_user("anonymous", UserKind::Shared, &IdentityChange::default())
            .await
            .is_err()
    );
    for name in ["admin", "anonymous"] {
        all.create_key(new_key(None, None, Some(name)).unwrap()).await.unwrap();
        assert!(
            all.put_user_with_key(name, "a long secret", true).await.is_err(),
            "{name}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_shared_user_admin_is_not_taken_for_the_admin_token() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    assert!(new_key(Some("admin".to_owned()), None, Some("ada")).is_err());
    all.put_user_with_key("admin", "a long secret", true).await.unwrap();
    all.change_user("admin", &attaching(&["readwrite"])).await.unwrap();
    let own = all.key("admin").await.unwrap();
    let rights = backend.identities.rights_of(&backend.client, &own).await.unwrap();
    let caller = Caller::of_key(&own, rights.ok().flatten(), RequestSource::default());
    assert_eq!((caller.principal(), caller.subject()), ("key/admin", "key/admin"));
    assert!(!caller.manages_keys());
    let owner = KeyOwner::of(&backend, &caller).unwrap();
    owner.create(new_key(None, None, None).unwrap()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_late_change_of_a_policy_undoes_nothing_and_recreates_nothing() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    put_policy(all, "reads").await;
    let (seen, denies) = (all.policy("reads").await.unwrap(), READS.replace("Allow", "Deny"));
    let replace = all.put_policy("reads", &denies, Dialect::Aws, None, IfExists::Replace);
    replace.await.unwrap();
    let describe = |policy: &mut StoredPolicy| policy.labels.description = "late".to_owned();
    let changed = all.change_policy("reads", &seen, &describe).await.unwrap();
    assert_eq!((changed.text, &*changed.labels.description), (denies, "late"));
    all.delete_policy("reads").await.unwrap();
    assert!(all.change_policy("reads", &seen, &describe).await.is_err());
    put_policy(all, "reads").await;
    assert!(all.change_policy("reads", &seen, &describe).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_texts_of_a_key_must_fit_its_row_on_every_path() {
    let backend = new_backend();
    let all = Identities::of(&backend, Operator::CHECKED);
    let long = Some(format!("{READS:20000}").into());
    let described = KeyChange {
        description: Some("a robot".to_owned()),
        ..KeyChange::default()
    };
    let is_too_long = |answer: Result<AccessKey, _>| matches!(answer, Err(AdminError::LimitExceeded(_)));
    let lengthen = |key: &mut AccessKey| {
        key.policy.clone_from(&long);
        key.boundary.clone_from(&long);
    };
    let [mut plain, mut detailed] = [(); 2].map(|()| new_key(None, None, None).unwrap());
    // Earlier releases accept this key.
    lengthen(&mut plain);
    let id = all.create_key(plain).await.unwrap().id;
    assert!(is_too_long(all.change_key(&id, &described).await));
    described.apply(&mut detailed).unwrap();
    let id = all.create_key(detailed.clone()).await.unwrap().id;
    assert!(is_too_long(all.limit_key(&id, &lengthen).await));
    lengthen(&mut detailed);
    detailed.id = "other".to_owned();
    assert!(is_too_long(all.create_key(detailed).await));
}

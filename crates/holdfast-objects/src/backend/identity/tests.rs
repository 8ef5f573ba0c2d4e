//! One test for each rule that the resolution of a user follows.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, KeyIdentity, KeyState};
use holdfast_s3::policy::dialect::Dialect;

use super::resolution::{Lockout, NamedPolicy, ParsedRow, References, ResolvedUser, RightsOfKey};
use super::rows::{Grants, Labels, Row, StoredGroup, StoredPolicy, StoredUser, UserKind};

const NO_ADMIN: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["admin:DeleteUser"]}]}"#;

/// A key of the first user called `ann`.
pub(crate) fn key() -> AccessKey {
    AccessKey {
        id: "anns-key".into(),
        secret: "secret".into(),
        name: String::new(),
        created_ms: 0,
        state: KeyState::Enabled,
        policy: None,
        user: Some("ann".into()),
        boundary: None,
        expires_s: None,
        identity: Some(KeyIdentity::default()),
    }
}

fn grants(policies: &[&str]) -> Grants {
    Grants {
        policies: policies.iter().map(|name| ((*name).to_owned(), 0)).collect(),
        ..Grants::default()
    }
}

pub(crate) fn user(policies: &[&str], groups: &[&str]) -> StoredUser {
    StoredUser {
        kind: UserKind::Shared,
        grants: grants(policies),
        groups: groups.iter().map(|name| ((*name).to_owned(), 0)).collect(),
        ..StoredUser::implied_tenant()
    }
}

fn references() -> References {
    let mut found = References::default();
    let built_in = ["full-access", "read-access", "consoleAdmin"].map(|name| {
        let row = StoredPolicy::built_in(name).unwrap();
        (name, 0, row.text, row.dialect)
    });
    let own = [("no-admin", 0), ("reborn", 5)].map(|(name, stamp)| (name, stamp, NO_ADMIN.to_owned(), Dialect::Minio));
    for (name, stamp, text, dialect) in built_in.into_iter().chain(own) {
        let policy = NamedPolicy::parse(name, stamp, &text, dialect).unwrap();
        found.policies.insert(name.to_owned(), policy);
    }
    for (name, stamp, is_enabled, policy) in [
        ("readers", 0, true, "read-access"),
        ("admins", 0, true, "consoleAdmin"),
        ("off", 0, false, "read-access"),
        ("reborn", 5, true, "read-access"),
        ("dangling", 0, true, "gone"),
    ] {
        let row = StoredGroup {
            stamp,
            is_enabled,
            grants: grants(&[policy]),
            labels: Labels::default(),
            created_ms: 0,
            updated_ms: 0,
            deletion: Some(1),
        };
        let group = ParsedRow::new(row, |row| &row.grants).unwrap();
        found.groups.insert(name.to_owned(), Arc::new(group));
    }
    found
}

fn resolved(row: &Row<Arc<ParsedRow<StoredUser>>>, key: &AccessKey) -> RightsOfKey {
    ResolvedUser::new(row, &references()).rights_of_key(key)
}

pub(crate) fn rights(user: StoredUser, key: &AccessKey) -> RightsOfKey {
    let parsed = ParsedRow::new(user, |row| &row.grants).unwrap();
    resolved(&Row::Live(Arc::new(parsed)), key)
}

#[test]
fn a_user_has_its_own_policies_and_those_of_its_groups_once() {
    let rights = rights(user(&["read-access"], &["admins", "readers"]), &key());
    let rights = rights.unwrap().unwrap();
    let held = (rights.policies.iter()).map(|held| (&*held.policy.name, held.group.as_deref()));
    let expected = [("read-access", None), ("consoleAdmin", Some("admins"))];
    assert_eq!(held.collect::<Vec<_>>(), expected);
}

#[test]
fn only_a_missing_row_or_full_access_leaves_a_user_unrestricted() {
    assert!(resolved(&Row::Unwritten, &key()).unwrap().is_none());
    let of = |user| rights(user, &key()).unwrap().unwrap();
    assert!(!of(StoredUser::implied_tenant()).is_restricted());
    assert!(of(user(&["full-access", "no-admin"], &[])).is_restricted());
    let empty = of(user(&[], &[]));
    assert!(empty.is_restricted() && !empty.lists_buckets() && !empty.may_manage_own_keys());
}

#[test]
fn what_is_disabled_or_missing_locks_the_user_out() {
    let lockout = |user| rights(user, &key()).unwrap_err();
    let disabled = StoredUser {
        is_enabled: false,
        ..user(&["full-access"], &[])
    };
    assert_eq!(lockout(disabled), Lockout::DisabledUser);
    let in_group = |group: &str| lockout(user(&["full-access"], &[group]));
    assert_eq!(in_group("off"), Lockout::DisabledGroup("off".into()));
    let missing = |name: &str, group: Option<&str>| Lockout::MissingPolicy {
        name: name.into(),
        group: group.map(Arc::from),
    };
    assert_eq!(in_group("dangling"), missing("gone", Some("dangling")));
    for name in ["gone", "reborn"] {
        assert_eq!(in_group(name), Lockout::MissingGroup(name.into()));
        assert_eq!(lockout(user(&["full-access", name], &[])), missing(name, None));
    }
}

#[test]
fn a_key_does_not_outlive_its_user() {
    let deleted = Some(Lockout::DeletedUser);
    assert_eq!(resolved(&Row::Deleted, &key()).err(), deleted);
    let reborn = StoredUser {
        stamp: 5,
        ..StoredUser::implied_tenant()
    };
    assert_eq!(rights(reborn.clone(), &key()).err(), deleted);
    let mut new_key = key();
    new_key.identity.as_mut().unwrap().user_stamp = 5;
    assert!(rights(reborn, &new_key).is_ok());
    assert_eq!(resolved(&Row::Unwritten, &new_key).err(), deleted);
}

#[test]
fn a_key_of_an_older_release_can_only_be_a_tenants() {
    let mut old_key = key();
    old_key.identity = None;
    assert!(rights(StoredUser::implied_tenant(), &old_key).is_ok());
    let of_shared_user = rights(user(&["full-access"], &[]), &old_key);
    assert_eq!(of_shared_user.err(), Some(Lockout::DeletedUser));
}

#[test]
fn a_denial_or_a_boundary_unmakes_an_operator() {
    let is_operator = |user| rights(user, &key()).unwrap().unwrap().is_operator();
    assert!(is_operator(user(&["consoleAdmin"], &[])) && is_operator(user(&[], &["admins"])));
    assert!(!is_operator(user(&["full-access"], &[])) && !is_operator(user(&["no-admin"], &["admins"])));
    assert!(!is_operator(StoredUser {
        boundary: Some("{}".into()),
        ..user(&["consoleAdmin"], &[])
    }));
}

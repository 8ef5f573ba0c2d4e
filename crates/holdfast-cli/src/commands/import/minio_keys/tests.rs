//! Checks what an import plans for a cluster. `tests/imports/test_minio_keys.py` compares the outcome with MinIO.

use std::io::{Cursor, Write};

use holdfast_client::types::identity::{DISABLED, GroupJson, NewUser, PolicyJson, SHARED, UserDetails};
use holdfast_s3::policy::built_in::BUILT_IN;
use holdfast_s3::policy::dialect::translate_for_key;
use holdfast_s3::policy::{AccessPolicy, Permission, PolicyHolder, PolicyRequest};
use serde_json::{Value, json};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::accounts::{Circumstances, IdentityPlan, Obstacle, PlannedKey};
use super::export::IamExport;
use super::inventory::IdentityInventory;

fn statement(effect: &str, action: &str, path: &str) -> Value {
    json!({ "Effect": effect, "Action": [action], "Resource": [format!("arn:aws:s3:::{path}")] })
}

fn with(mut statement: Value, element: &str, value: Value) -> Value {
    statement[element] = value;
    statement
}

fn allows(policy: Option<&String>, action: &str, resource: &str) -> bool {
    let request = PolicyRequest {
        principal: Some("key"),
        action,
        resource,
        ..PolicyRequest::default()
    };
    let policy = AccessPolicy::parse(policy.unwrap(), PolicyHolder::AccessKey).unwrap();
    policy.permission(&request) == Permission::Allowed
}

fn archive(files: &Value) -> Cursor<Vec<u8>> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files.as_object().unwrap() {
        let path = format!("iam-assets/{name}.json");
        writer.start_file(path, SimpleFileOptions::default()).unwrap();
        writer.write_all(content.to_string().as_bytes()).unwrap();
    }
    writer.finish().unwrap()
}

fn export_files() -> Value {
    let user = |status: &str| json!({ "secretKey": "a b c d e", "status": status });
    let account = |parent: &str| json!({ "parent": parent, "secretKey": "12345678", "status": "on", "expiration": "1970-01-01T00:00:00Z" });
    let read = json!({ "Statement": [statement("Allow", "s3:GetObject", "*")] });
    let write = json!({ "Statement": [statement("Allow", "s3:PutObject", "*")] });
    json!({
        "policies": { "read": read, "write": write },
        "users": {
            "ann": user("enabled"), "bob": user("enabled"), "eve": user("disabled"), "new": user("enabled"),
            "a/b": user("enabled"), "admin": user("enabled"),
        },
        "groups": {
            "writers": { "status": "enabled", "members": ["ann"] },
            "former": { "status": "disabled", "members": ["bob"] },
        },
        "user_mappings": { "ann": { "policy": "read,deleted" }, "bob": { "policy": "read" } },
        "group_mappings": { "writers": { "policy": "write" }, "former": { "policy": "write" } },
        "svcaccts": {
            "of-ann": with(with(account("ann"), "sessionPolicy", read), "expiration", json!("2031-01-01T00:00:00Z")),
            "of-eve": account("eve"),
            "of-root": account("root"),
            "of-ldap": with(account("uid=x"), "claims", json!({ "ldapUser": "uid=x" })),
            "expired": with(account("ann"), "expiration", json!("2029-01-01T00:00:00Z")),
        },
    })
}

fn plan_of(files: &Value, cluster: &IdentityInventory, source_key: &str, closed_buckets: &[&str]) -> IdentityPlan {
    let export = IamExport::unpack(archive(files)).unwrap();
    let now = "2030-01-01T00:00:00Z".parse().unwrap();
    IdentityPlan::of(
        &export,
        &Circumstances {
            cluster,
            source_key,
            closed_buckets,
            now,
        },
    )
}

fn plan(cluster: &IdentityInventory) -> IdentityPlan {
    plan_of(&export_files(), cluster, "", &[])
}

fn key<'a>(plan: &'a IdentityPlan, id: &str) -> &'a PlannedKey {
    plan.keys.iter().find(|key| key.id == id).unwrap()
}

fn user<'a>(plan: &'a IdentityPlan, name: &str) -> &'a NewUser {
    &plan.users.iter().find(|user| user.0 == name).unwrap().1
}

fn has_note(plan: &IdentityPlan, start: &str) -> bool {
    plan.notes.iter().any(|note| note.starts_with(start))
}

fn put_policy(cluster: &mut IdentityInventory, name: &str, text: &str) {
    let mut policy = PolicyJson::default();
    (policy.name, policy.policy, policy.dialect) = (name.to_owned(), text.to_owned(), "minio".to_owned());
    cluster.policies.insert(name.to_owned(), policy);
}

/// The cluster after a plan has been applied, up to its keys.
fn without_keys(plan: &IdentityPlan) -> IdentityInventory {
    let mut cluster = IdentityInventory::default();
    for policy in &plan.policies {
        put_policy(&mut cluster, &policy.name, &policy.text);
    }
    for (name, new) in &plan.groups {
        let mut group = GroupJson::default();
        (group.state, group.policies) = (new.state.clone().unwrap(), new.policies.clone());
        cluster.groups.insert(name.clone(), group);
    }
    for (name, new) in &plan.users {
        let mut user = UserDetails::default();
        (user.kind, user.state) = (SHARED.to_owned(), new.state.clone().unwrap());
        (user.policies, user.groups) = (new.policies.clone(), new.groups.clone());
        cluster.users.insert(name.clone(), user);
    }
    cluster
}

fn creates_only_keys(plan: &IdentityPlan) -> bool {
    plan.policies.is_empty() && plan.groups.is_empty() && plan.users.is_empty()
}

#[test]
fn users_groups_and_policies_stay_what_they_are() {
    let plan = plan(&IdentityInventory::default());
    assert_eq!(
        Vec::from_iter(plan.policies.iter().map(|it| &*it.name)),
        ["read", "write"]
    );
    let groups = plan
        .groups
        .iter()
        .map(|(name, new)| (name.as_str(), new.state.as_deref().unwrap()));
    assert_eq!(Vec::from_iter(groups), [("former", "disabled"), ("writers", "enabled")]);
    assert_eq!(user(&plan, "ann").policies, ["read"]);
    assert_eq!(user(&plan, "ann").groups, ["writers"]);
    assert_eq!(user(&plan, "eve").state.as_deref(), Some(DISABLED));
    let (ann, of_ann) = (&key(&plan, "ann").new, &key(&plan, "of-ann").new);
    assert_eq!((ann.user.as_deref(), &ann.policy), (Some("ann"), &None));
    assert_eq!((of_ann.user.as_deref(), &of_ann.boundary), (Some("ann"), &None));
    assert!(
        allows(of_ann.policy.as_ref(), "GetObject", "one/a") && !allows(of_ann.policy.as_ref(), "PutObject", "one/a")
    );
    let as_in_minio = key(&plan, "of-ann").minio_policy.as_deref().unwrap();
    assert_eq!(translate_for_key(as_in_minio).ok(), of_ann.policy);
    assert_eq!(of_ann.expires.as_deref(), Some("2031-01-01T00:00:00Z"));
    let off = plan.keys.iter().filter(|key| key.is_off).map(|key| &*key.id);
    assert_eq!(Vec::from_iter(off), ["bob", "eve", "of-eve", "of-root"]);
    for id in ["a/b", "admin", "of-ldap", "expired"] {
        assert!(plan.keys.iter().all(|key| key.id != id) && has_note(&plan, &format!("the key {id} is left out")));
        assert_eq!(plan.left_out.iter().any(|it| it == id), id != "expired", "{id}");
    }
}

#[test]
fn before_the_upgrade_keys_get_the_rights_and_the_state_of_their_users() {
    let plan = plan(&IdentityInventory {
        awaits_upgrade: true,
        ..IdentityInventory::default()
    });
    assert!(creates_only_keys(&plan) && has_note(&plan, "not all members are upgraded"));
    let may = |id: &str, action: &str| allows(key(&plan, id).new.policy.as_ref(), action, "one/a");
    assert!(may("ann", "GetObject") && may("ann", "PutObject") && !may("ann", "DeleteObject"));
    assert!(!may("new", "GetObject") && !may("bob", "PutObject") && !may("of-ann", "PutObject"));
    assert_eq!(key(&plan, "of-ann").new.boundary, key(&plan, "ann").new.policy);
    let disabled = plan.keys.iter().filter(|key| key.new.disabled).map(|key| &*key.id);
    assert_eq!(Vec::from_iter(disabled), ["bob", "eve", "of-eve", "of-root"]);
}

/// Conditions on tags became `minio:` keys, for which a member of release 0.3.0 would have failed every request.
#[test]
fn before_the_upgrade_no_key_gets_a_condition_on_a_tag() {
    let tagged = |effect| {
        let condition = json!({ "StringEquals": { "s3:ExistingObjectTag/kind": "open" } });
        let by_tag = with(statement(effect, "s3:GetObject", "one/*"), "Condition", condition);
        json!({ "Statement": [statement("Allow", "s3:PutObject", "*"), by_tag] })
    };
    let mut files = export_files();
    files["policies"]["read"] = tagged("Allow");
    files["svcaccts"]["of-ann"]["sessionPolicy"] = tagged("Deny");
    for awaits_upgrade in [false, true] {
        let cluster = IdentityInventory {
            awaits_upgrade,
            ..IdentityInventory::default()
        };
        let plan = plan_of(&files, &cluster, "", &[]);
        let mut texts = (plan.keys.iter()).flat_map(|key| key.new.policy.iter().chain(&key.new.boundary));
        assert_eq!(texts.any(|text| text.contains("minio:")), !awaits_upgrade);
        assert_eq!(has_note(&plan, "the policy read loses an Allow"), awaits_upgrade);
        assert_eq!(key(&plan, "of-ann").is_off, awaits_upgrade);
    }
}

#[test]
fn a_name_that_is_too_long_for_a_user_becomes_a_plain_key() {
    let (mut files, name) = (export_files(), "n".repeat(64));
    files["users"][&name] = files["users"]["ann"].clone();
    files["user_mappings"][&name] = json!({ "policy": "read" });
    let plan = plan_of(&files, &IdentityInventory::default(), "", &[]);
    let new = &key(&plan, &name).new;
    assert!(new.user.is_none() && !new.disabled && allows(new.policy.as_ref(), "GetObject", "one/a"));
}

#[test]
fn a_repeat_completes_an_import_and_undoes_no_change() {
    let first = plan(&IdentityInventory::default());
    let mut cluster = without_keys(&first);
    let second = plan(&cluster);
    assert!(creates_only_keys(&second) && second.keys.iter().all(|key| key.obstacle.is_none()));

    cluster.users.remove("ann");
    cluster.deleted.users.insert("ann".to_owned());
    cluster.groups.remove("writers");
    cluster.deleted.groups.insert("writers".to_owned());
    put_policy(&mut cluster, "read", r#"{"Statement":[]}"#);
    let third = plan(&cluster);
    assert!(creates_only_keys(&third));
    for (id, obstacle) in [
        ("ann", Obstacle::Deleted),
        ("of-ann", Obstacle::Deleted),
        ("bob", Obstacle::Alike),
    ] {
        assert_eq!(key(&third, id).obstacle, Some(obstacle), "{id}");
    }
}

/// The name of a service account got its parent appended, and the description was lost.
#[test]
fn a_service_account_keeps_its_labels_and_is_recognised_by_its_former_name() {
    let (mut files, mut cluster) = (export_files(), IdentityInventory::default());
    files["svcaccts"]["of-ann"]["name"] = json!("ci");
    files["svcaccts"]["of-ann"]["description"] = json!("builds\u{7}\nnightly");
    cluster.keys.insert("of-ann".to_owned(), "ci, of ann".to_owned());
    let plan = plan_of(&files, &cluster, "", &[]);
    let named = key(&plan, "of-ann");
    assert_eq!((&*named.new.name, &*named.description), ("ci", "builds\nnightly"));
    assert_eq!(
        (named.obstacle, &*key(&plan, "of-eve").new.name),
        (Some(Obstacle::Alike), "")
    );
    assert!(has_note(
        &plan,
        "the user bob is refused, because its group former is disabled"
    ));
}

#[test]
fn an_export_is_found_in_a_folder_of_the_archive() {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in export_files().as_object().unwrap() {
        let path = format!("export/iam-assets/{name}.json");
        writer.start_file(path, SimpleFileOptions::default()).unwrap();
        writer.write_all(content.to_string().as_bytes()).unwrap();
    }
    assert_eq!(IamExport::unpack(writer.finish().unwrap()).unwrap().groups.len(), 2);
}

#[test]
fn a_key_of_an_earlier_release_gets_no_user() {
    let mut cluster = IdentityInventory::default();
    cluster.keys.insert("ann".to_owned(), "ann".to_owned());
    cluster.deleted.keys.insert("bob".to_owned());
    let plan = plan(&cluster);
    assert_eq!(Vec::from_iter(plan.users.iter().map(|user| &*user.0)), ["eve", "new"]);
    assert!(key(&plan, "ann").obstacle.is_some() && key(&plan, "bob").obstacle.is_some());
}

#[test]
fn a_policy_or_group_with_another_meaning_is_neither_adopted_nor_overwritten() {
    let mut cluster = without_keys(&plan(&IdentityInventory::default()));
    cluster.users.clear();
    put_policy(
        &mut cluster,
        "write",
        &json!({ "Statement": [statement("Allow", "s3:*", "*")] }).to_string(),
    );
    cluster.deleted.policies.insert("write-minio".to_owned());
    let plan = plan(&cluster);
    assert_eq!(
        Vec::from_iter(plan.policies.iter().map(|it| &*it.name)),
        ["write-minio-2"]
    );
    assert_eq!(user(&plan, "ann").policies, ["read"]);
    assert_eq!(user(&plan, "ann").groups, ["writers-minio"]);
    assert!(plan.groups.iter().all(|(_, new)| new.policies == ["write-minio-2"]));
    assert!(has_note(&plan, "the policy write is called write-minio-2 here"));
}

#[test]
fn a_built_in_policy_is_overwritten_only_if_nothing_uses_it() {
    let mut files = export_files();
    files["policies"]["readwrite"] = files["policies"]["read"].clone();
    files["user_mappings"]["new"] = json!({ "policy": "readwrite" });
    for (users, tokens_name_policies, name, overwrites) in [
        (vec![], false, "readwrite", true),
        (vec![], true, "readwrite-minio", false),
        (vec!["zoe".to_owned()], false, "readwrite-minio", false),
    ] {
        let mut cluster = IdentityInventory {
            tokens_name_policies,
            ..IdentityInventory::default()
        };
        BUILT_IN
            .iter()
            .for_each(|it| put_policy(&mut cluster, it.name, it.text));
        cluster.policies.get_mut("readwrite").unwrap().users = users;
        let plan = plan_of(&files, &cluster, "", &[]);
        assert_eq!(user(&plan, "new").policies, [name]);
        assert!(
            plan.policies
                .iter()
                .any(|it| it.name == name && it.overwrites == overwrites)
        );
    }
}

#[test]
fn a_widened_deny_disables_its_users() {
    let mut files = export_files();
    let tagged = json!({ "StringEquals": { "s3:ExistingObjectTag/kind": "secret" } });
    files["policies"]["write"] =
        json!({ "Statement": [with(statement("Deny", "s3:*", "one/*"), "Condition", tagged)] });
    let plan = plan_of(&files, &IdentityInventory::default(), "", &[]);
    assert_eq!(user(&plan, "ann").state.as_deref(), Some(DISABLED));
    assert!(has_note(&plan, "the user ann is disabled: the policy write has a Deny"));
}

#[test]
fn operators_are_named() {
    let mut files = export_files();
    files["policies"]["write"] = json!({ "Statement": [{ "Effect": "Allow", "Action": ["admin:*"] }] });
    let with_closed = |closed: &[&str]| plan_of(&files, &IdentityInventory::default(), "", closed);
    assert!(has_note(&with_closed(&[]), "the user ann becomes an operator:"));
    assert!(has_note(
        &with_closed(&["other"]),
        "the user ann administers MinIO, but is no operator"
    ));
}

#[test]
fn accounts_of_a_proven_root_are_enabled() {
    for (source_key, is_disabled) in [("root", false), ("ann", true)] {
        let plan = plan_of(&export_files(), &IdentityInventory::default(), source_key, &[]);
        assert_eq!(key(&plan, "of-root").new.disabled, is_disabled);
    }
}

#[test]
fn an_incomplete_export_is_refused_without_showing_secrets() {
    let mut files = export_files();
    files["users"]["ann"] = json!("the secret");
    let why = IamExport::unpack(archive(&files)).err().unwrap();
    assert!(why.contains("users.json") && !why.contains("the secret"), "{why}");
    let mut files = export_files();
    files.as_object_mut().unwrap().remove("group_mappings");
    assert!(IamExport::unpack(archive(&files)).is_err());
}

#[test]
fn users_and_keys_are_kept_out_of_other_buckets_or_disabled() {
    let empty = IdentityInventory::default();
    let fitting = plan_of(&export_files(), &empty, "root", &["other"]);
    let adopting = plan_of(&export_files(), &without_keys(&plan(&empty)), "root", &["other"]);
    for boundary in [
        user(&fitting, "ann").boundary.as_ref(),
        key(&fitting, "of-root").new.boundary.as_ref(),
        key(&adopting, "ann").new.boundary.as_ref(),
    ] {
        assert!(allows(boundary, "GetObject", "other-2/a") && !allows(boundary, "GetObject", "other/a"));
        assert!(!allows(boundary, "ListBucket", "other"));
    }
    assert!(!key(&fitting, "ann").is_off && !key(&fitting, "of-root").is_off);

    let many = Vec::from_iter((0..2_000).map(|number| format!("bucket-{number}")));
    let overlong = plan_of(
        &export_files(),
        &empty,
        "root",
        &Vec::from_iter(many.iter().map(String::as_str)),
    );
    assert!(overlong.keys.iter().all(|key| key.is_off));
}

#[test]
fn an_unknown_expiry_is_named() {
    let mut files = export_files();
    files["svcaccts"]["of-ann"]
        .as_object_mut()
        .unwrap()
        .remove("expiration");
    let notes = plan_of(&files, &IdentityInventory::default(), "", &[]).notes;
    let named = notes
        .iter()
        .filter_map(|note| Some(note.split_once(" never expires")?.0));
    assert_eq!(Vec::from_iter(named), ["the key of-ann"]);
}

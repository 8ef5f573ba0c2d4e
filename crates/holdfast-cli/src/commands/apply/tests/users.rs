//! Files with users, groups and named policies against invented clusters.

use holdfast_s3::policy::{AccessPolicy, IdentityAction, Permission, PolicyHolder, PolicyRequest};
use serde_json::json;

use super::{actions, cluster, difference, marks, refusals, steps};
use crate::commands::apply::difference::EntryAction::{Delete, NotInFile, Unchanged};
use crate::commands::apply::overlaps;
use crate::commands::apply::steps::{ChangeStep, between_dialects, phases};
use crate::commands::apply::tables::PolicyFields;

const TEAM: &str = "
    policies.editors = { rights = ['write'], buckets = ['abc'] }
    policies.keep.policy.Statement = [{ Effect = 'Deny', Action = 's3:DeleteObject', Resource = '*' }]
    groups.design.policies = ['editors']
    users.ada = { kind = 'shared', groups = ['design'], policies = ['keep'] }
    keys.laptop = { id = 'laptop', user = 'ada' }
";

/// The entry of each step, in their order.
fn order(before: &str, after: &str, prunes: bool) -> Vec<String> {
    let all = difference(before, after, prunes);
    let mut titles = Vec::new();
    for planned in phases(&all).into_iter().flatten() {
        titles.extend(planned.steps.iter().map(|_| planned.entry.title()));
    }
    titles
}

#[test]
fn an_entry_is_created_before_and_deleted_after_those_that_refer_to_it() {
    assert_eq!(refusals(&cluster(""), TEAM), "");
    let created = order("", TEAM, false);
    assert_eq!(
        created,
        [
            "policies.editors",
            "policies.keep",
            "groups.design",
            "users.ada",
            "keys.laptop"
        ]
    );
    let deleted = order(TEAM, "[keys]\n[users]\n[groups]\n[policies]", true);
    // The key is disabled first.
    assert_eq!(deleted[..2], ["keys.laptop"; 2]);
    assert_eq!(
        deleted[2..],
        ["users.ada", "groups.design", "policies.editors", "policies.keep"]
    );
}

#[test]
fn pruning_keeps_what_is_in_use() {
    let all = difference(TEAM, "[users]\n[groups]\n[policies]", true);
    let reasons = Vec::from_iter(all.iter().map(|entry| entry.kept_because.as_deref()));
    let referring =
        ["keys.laptop", "users.ada", "groups.design", "users.ada"].map(|title| format!("{title} refers to it"));
    assert_eq!(reasons, Vec::from_iter(referring.iter().map(|why| Some(why.as_str()))));
    assert!(all.iter().all(|entry| entry.action == NotInFile));
}

#[test]
fn a_file_that_lists_only_quotas_neither_creates_nor_deletes_nor_detaches() {
    let before = "[users]\nada.kind = 'shared'\nbob = { kind = 'tenant', policies = ['read-access'] }";
    assert_eq!(actions(&difference(before, "[users.bob]", true)), [("bob", Unchanged)]);
    let pruned = difference(before, "users.bob.kind = 'tenant'", true);
    assert_eq!(actions(&pruned), [("bob", Unchanged), ("ada", Delete)]);
    let found = steps("", "keys.k.user = 'eve'\nusers.eve.quota = 5");
    assert!(
        matches!(found[..], [ChangeStep::CreateKey(_), ChangeStep::UserQuota(_)]),
        "{found:?}"
    );
}

#[test]
fn a_tenant_without_policies_loses_its_full_access_before_it_has_a_key() {
    let text = "users.eve = { kind = 'tenant', policies = false }\nkeys.k.user = 'eve'";
    assert_eq!(order("", text, false), ["users.eve", "users.eve", "keys.k"]);
}

#[test]
fn a_denial_that_moves_between_a_user_and_its_group_always_holds() {
    let moved = "groups.design.policies = ['editors', 'keep']\nusers.ada.policies = false";
    assert_eq!(order(TEAM, moved, false), ["groups.design", "users.ada"]);
    let before = TEAM
        .replace(", policies = ['keep']", "")
        .replace("['editors']", "['editors', 'keep']");
    assert_eq!(order(&before, TEAM, false), ["users.ada", "groups.design"]);
}

#[test]
fn a_user_loses_its_old_rights_before_it_gets_new_ones() {
    let found = steps(TEAM, "users.ada = { groups = false, policies = ['read-access'] }");
    let [ChangeStep::Grants(first), ChangeStep::Grants(last)] = &found[..] else {
        panic!("{found:?}");
    };
    assert!(first.groups.is_empty());
    assert_eq!(first.policies, ["keep"]);
    assert_eq!(last.policies, ["read-access"]);
}

#[test]
fn a_policy_narrows_before_it_is_attached_and_widens_after_it_is_detached() {
    let editors = |rights: &str| format!("policies.editors = {{ {rights} }}\ngroups.design.policies = false");
    let wider = editors("rights = ['read', 'write']");
    assert_eq!(order(TEAM, &wider, false), ["groups.design", "policies.editors"]);
    let narrower = "policies.editors = { rights = ['write'], buckets = ['abc'], prefix = 'a/' }
        users.bob = { kind = 'shared', policies = ['editors'] }";
    assert_eq!(order(TEAM, narrower, false), ["policies.editors", "users.bob"]);
    let found = steps(TEAM, &editors("rights = ['read'], buckets = ['other']"));
    let [
        ChangeStep::NamedPolicy(interim, _),
        ChangeStep::Grants(_),
        ChangeStep::NamedPolicy(..),
    ] = &found[..]
    else {
        panic!("{found:?}");
    };
    let interim = interim.to_string();
    assert!(
        ["abc", "other", "Deny"].iter().all(|word| !interim.contains(word)),
        "{interim}"
    );
}

/// A policy for the bucket `abc` that denies deletions to this principal.
fn denial(principal: &str) -> String {
    format!(
        "buckets.abc.policy.Statement = [{{ Effect = 'Deny', Principal.AWS = '{principal}', Action = 's3:DeleteObject', \
         Resource = 'arn:aws:s3:::abc/*' }}]\n"
    )
}

fn overlap(before: &str, after: &str) -> String {
    overlaps::warnings(&difference(before, after, false)).join("\n")
}

/// A new key without a policy once had all rights of its user before the same file restricted them.
#[test]
fn a_new_key_follows_the_bucket_policy_unless_that_names_it() {
    let before = format!("{TEAM}buckets.abc = {{}}");
    for (principal, key, is_named) in [
        ("*", "{ id = 'phone' }", false),
        ("arn:aws:iam:::user/ada", "{ id = 'phone', user = 'ada' }", false),
        ("arn:aws:iam:::user/eve", "{ id = 'phone', user = 'eve' }", true),
        ("arn:aws:iam:::user/phone", "{ id = 'phone' }", true),
    ] {
        let after = format!("{}keys.phone = {key}", denial(principal));
        let first = if is_named { "keys.phone" } else { "buckets.abc" };
        assert_eq!(order(&before, &after, false)[0], first, "{after}");
        assert_eq!(
            overlap(&before, &after).starts_with("keys.phone and buckets.abc "),
            is_named,
            "{after}"
        );
    }
    let moved = format!("{}keys.laptop = {{ id = 'laptop', user = 'eve' }}", denial("*"));
    assert!(overlap(&before, &moved).contains("disable the key"));
}

/// A new key of ada could assume a role that the same file took from her, and nothing warned of that.
#[test]
fn a_role_that_is_restricted_overlaps_with_a_client_that_is_admitted() {
    let before = "
        roles.admin = { rights = ['admin'], trust = ['user:ada'] }
        users.ada = { kind = 'shared' }
        users.eve = { kind = 'shared', disabled = true }
        keys.off = { id = 'off', user = 'ada', disabled = true }
        keys.on = { id = 'on', user = 'ada', rights = ['read', 'write'] }
    ";
    for (change, other) in [
        ("keys.new = { id = 'new', user = 'ada' }", Some("keys.new")),
        ("keys.off = { id = 'off', disabled = false }", Some("keys.off")),
        ("keys.on = { id = 'on', rights = ['admin'] }", Some("keys.on")),
        ("users.eve.disabled = false", Some("users.eve")),
        ("keys.new = { id = 'new', user = 'ada', disabled = true }", None),
        ("keys.on = { id = 'on', rights = ['read'] }", None),
    ] {
        let warning = overlap(before, &format!("roles.admin.trust = ['user:bob']\n{change}"));
        let named = warning
            .strip_prefix("roles.admin and ")
            .and_then(|rest| rest.split(' ').next());
        assert_eq!(named, other, "{change}");
        let wider = format!("roles.admin.trust = ['user:ada', 'user:bob']\n{change}");
        assert_eq!(overlap(before, &wider), "", "{change}");
    }
}

#[test]
fn a_new_policy_allows_nothing_until_a_provider_has_stopped_naming_policies() {
    let before = "oidc.sso = { issuer = 'https://sso.example.org', client_id = 'c', groups_name_policies = true }";
    let after = "oidc.sso.groups_name_policies = false\npolicies.staff.rights = ['read']";
    assert_eq!(
        order(before, after, false),
        ["policies.staff", "oidc.sso", "policies.staff"]
    );
    let found = steps(before, after);
    assert!(matches!(&found[0], ChangeStep::NamedPolicy(first, _) if first.to_string().contains("DateLessThan")));
}

#[test]
fn a_policy_that_allows_and_denies_is_detached_before_a_denial_is_lifted() {
    let mixed = "policies.mixed.policy.Statement = [
        { Effect = 'Allow', Action = 's3:*', Resource = '*' }, { Effect = 'Deny', Action = 's3:PutObject', Resource = '*' }]";
    let before = TEAM.replace("['editors']", "['mixed']") + mixed;
    let after = "users.ada.policies = false\ngroups.design.policies = false";
    let all = difference(&before, after, false);
    let sizes = Vec::from_iter(phases(&all).iter().map(Vec::len).filter(|size| *size > 0));
    assert_eq!(sizes, [1, 1], "the entries of one phase change concurrently");
    assert_eq!(order(&before, after, false), ["groups.design", "users.ada"]);
    assert_eq!(overlap(&before, after), "");
    let both = before.replace("['keep']", "['mixed']");
    assert!(overlap(&both, after).starts_with("groups.design and users.ada "));
}

#[test]
fn losing_a_denial_is_marked_and_losing_a_right_is_not() {
    assert!(marks(TEAM, "users.ada.policies = false").contains("may allow"));
    assert_eq!(marks(TEAM, "users.ada.groups = false"), "");
}

/// MinIO accepts `statement` and `effect`. Such a policy once seemed empty, so it was detached first and without a mark.
#[test]
fn a_denial_counts_in_any_case_of_its_elements() {
    let before = TEAM.replace("policy.Statement = [{ Effect", "policy.statement = [{ effect");
    let before = format!("{before}policies.keep.dialect = 'minio'");
    assert!(marks(&before, "users.ada.policies = false").contains("may allow"));
    let moved = "groups.design.policies = ['editors', 'keep']\nusers.ada.policies = false";
    assert_eq!(order(&before, moved, false), ["groups.design", "users.ada"]);
}

#[test]
fn each_way_to_a_new_operator_is_marked() {
    let of_policy = "[policies.editors]\ndialect = 'minio'
        policy = { Version = '2012-10-17', Statement = [{ Effect = 'Allow', Action = ['admin:*'] }] }";
    let of_user = "users.ada.policies = ['consoleAdmin']";
    for text in [of_user, "groups.design.policies = ['consoleAdmin']", of_policy] {
        assert_eq!(
            marks(TEAM, text).matches("as a new operator, ada ").count(),
            1,
            "{text}"
        );
    }
    let bounded = "users.ada.boundary.Statement = [{ Effect = 'Allow', Action = 's3:*', Resource = '*' }]";
    assert!(!marks(TEAM, &format!("{of_user}\n{bounded}")).contains("operator"));
    let before = format!("users.ada.kind = 'shared'\n{of_user}\n{bounded}");
    assert!(marks(&before, "users.ada.boundary = false").contains("operator"));
}

#[test]
fn a_dry_run_refuses_what_the_server_would_of_users() {
    let mut live = cluster(TEAM);
    for (text, why) in [
        ("users.bob.policies = ['editors']", "needs its kind"),
        ("users.ada.kind = 'tenant'", "fixed at creation"),
        ("users.ada.groups = ['desing']", "groups.desing will not exist"),
        ("roles.r.policies = ['editor']", "policies.editor will not exist"),
        (
            "groups.design.inline_policies.a = { Statement = 1 }",
            "inline_policies: a: ",
        ),
        ("policies.full-access.rights = ['read']", "cannot be changed"),
        ("policies.p.description = 'x'", "policies.p.policy: it is missing"),
        ("buckets.abc.owner = 'ada'", "cannot own buckets"),
        ("keys.k = { id = 'bob', user = 'bob' }", "the name of a user"),
    ] {
        assert!(refusals(&live, text).contains(why), "{text}: {}", refusals(&live, text));
    }
    for text in [
        "keys.k = { id = 'ada', user = 'ada' }",
        "roles.r.policies = ['readwrite']",
    ] {
        assert_eq!(refusals(&live, text), "");
    }
    live.lacks_identities = true;
    assert!(refusals(&live, "users.bob.kind = 'shared'").contains("does not know this field"));
}

/// While a policy changed its dialect, it denied everything. That locked out the operator that held it and ran `apply`.
#[test]
fn a_change_of_dialect_leaves_an_operator_its_rights() {
    let request = PolicyRequest {
        action: IdentityAction::Operate.name(),
        resource: "box/key",
        ..PolicyRequest::default()
    };
    let get = PolicyRequest {
        action: "GetObject",
        ..request
    };
    for (dialect, denied, operates) in [
        ("aws", "s3:PutObject", true),
        ("aws", "iam:*", false),
        ("minio", "s3:PutObject", true),
        ("minio", "admin:*", false),
    ] {
        let policy = json!({ "Statement": [{ "Effect": "Deny", "Action": denied, "Resource": "*" }] });
        let old = PolicyFields {
            description: None,
            dialect: Some(dialect.to_owned()),
            policy,
        };
        let text = between_dialects(&old).to_string();
        let interim = AccessPolicy::parse(&text, PolicyHolder::AccessKey).unwrap();
        assert_eq!(interim.permission(&get), Permission::Denied);
        assert_eq!(
            interim.identity_permission(&request) != Permission::Denied,
            operates,
            "{text}"
        );
    }
}

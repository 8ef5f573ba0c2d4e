//! Checks the translation by asking the resulting policies. `tests/imports/test_minio_keys.py` compares with MinIO.

use serde_json::{Value, json};

use super::{
    AdminRights, Dialect, Translation, narrow_bucket_policy, narrow_policy, translate, translate_for_key,
    translate_for_name,
};
use crate::error::{ErrorCode, S3Result};
use crate::model::tags::Tags;
use crate::policy::built_in::BUILT_IN;
use crate::policy::{AccessPolicy, ObjectTags, Permission, PolicyHolder, PolicyRequest};

fn statement(effect: &str, action: &str, path: &str) -> Value {
    json!({ "Effect": effect, "Action": [action], "Resource": [format!("arn:aws:s3:::{path}")] })
}

fn with(mut statement: Value, element: &str, value: Value) -> Value {
    statement[element] = value;
    statement
}

fn text_of(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn named(statements: &[Value]) -> S3Result<Translation> {
    translate(&text_of(statements), Dialect::Minio)
}

/// The policy of a plain key for the imported user `ann@example.org`, the reason to disable the key, and the notes.
fn translated(statements: &[Value]) -> (String, Option<String>, Vec<String>) {
    let narrowed = narrow_policy("p", &json!({ "Statement": statements }), false);
    let text = translate_for_name(&[&narrowed.text], "ann@example.org").unwrap();
    (text, narrowed.flaw, narrowed.notes)
}

fn ask(policy: &str, holder: PolicyHolder<'_>, principal: Option<&str>, action: &str, resource: &str) -> Permission {
    let request = PolicyRequest {
        principal,
        action,
        resource,
        ..PolicyRequest::default()
    };
    AccessPolicy::parse(policy, holder).unwrap().permission(&request)
}

fn allows(policy: &str, action: &str, resource: &str) -> bool {
    ask(policy, PolicyHolder::AccessKey, Some("key"), action, resource) == Permission::Allowed
}

#[test]
fn a_pattern_for_all_objects_covers_their_bucket_as_in_minio() {
    let (policy, ..) = translated(&[
        statement("Allow", "s3:*", "*"),
        statement("Deny", "s3:ListBucket", "secret/*"),
    ]);
    assert!(!allows(&policy, "ListBucket", "secret") && allows(&policy, "ListBucket", "other"));
    let (policy, ..) = translated(&[
        statement("Allow", "s3:*", "*-logs/*"),
        statement("Allow", "s3:*", "*-tmp"),
    ]);
    assert!(allows(&policy, "ListBucket", "web-logs") && allows(&policy, "GetObject", "web-logs/a"));
    assert!(!allows(&policy, "GetObject", "other/web-logs") && !allows(&policy, "ListBucket", "web-tmp"));
}

#[test]
fn actions_keep_the_meaning_that_they_have_in_minio() {
    let (policy, _, notes) = translated(&[
        statement("Allow", "s3:GetObject", "one/*"),
        statement("Allow", "s3:DeleteObjectVersion", "one/*"),
        statement("Allow", "s3:DeleteObject", "two/*"),
        statement("Allow", "s3:ListenNotification", "*"),
        json!({ "Effect": "Allow", "Action": ["admin:Heal"] }),
    ]);
    assert!(allows(&policy, "GetObjectVersion", "one/a") && allows(&policy, "DeleteObjectVersion", "two/a"));
    assert!(!allows(&policy, "DeleteObjectVersion", "one/a") && !allows(&policy, "ListAllMyBuckets", ""));
    assert_eq!(
        notes,
        ["p loses actions that only MinIO has: admin:Heal, s3:ListenNotification"]
    );
    let (policy, ..) = translated(&[
        statement("Allow", "s3:*", "*"),
        statement("Deny", "s3:GetObjectVersion", "one/*"),
        statement("Deny", "s3:DeleteObjectVersion", "one/*"),
        statement("Deny", "s3:PutBucketPolicy", "one"),
    ]);
    assert!(!allows(&policy, "GetObject", "one/a") && !allows(&policy, "PutBucketAcl", "one"));
    assert!(allows(&policy, "DeleteObject", "one/a") && !allows(&policy, "DeleteObjectVersion", "one/a"));
}

#[test]
fn exceptions_are_kept() {
    let (policy, ..) = translated(&[
        json!({ "Effect": "Allow", "NotAction": "s3:PutObject", "NotResource": "arn:aws:s3:::secret/*" }),
        json!({ "Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::archive/*" }),
    ]);
    assert!(allows(&policy, "DeleteObject", "one/a") && !allows(&policy, "PutObject", "one/a"));
    assert!(allows(&policy, "ListBucket", "one") && !allows(&policy, "ListBucket", "secret"));
    assert!(allows(&policy, "GetObjectVersion", "archive/a") && !allows(&policy, "DeleteObject", "archive/a"));
}

#[test]
fn the_name_of_the_user_is_filled_in() {
    let only_for = |name: &str| json!({ "StringLike": { "aws:username": [name] } });
    let (policy, flaw, notes) = translated(&[
        statement("Allow", "s3:*", "home/${aws:username}/*"),
        statement("Allow", "s3:*", "home/${jwt:sub}/*"),
        statement("Deny", "s3:*", "${aws:username}/*"),
        with(
            statement("Allow", "s3:GetObject", "one/*"),
            "Condition",
            only_for("*@example.org"),
        ),
        with(
            statement("Allow", "s3:GetObject", "two/*"),
            "Condition",
            only_for("bob"),
        ),
    ]);
    assert!(allows(&policy, "PutObject", "home/ann@example.org/a") && !allows(&policy, "PutObject", "home/bob/a"));
    assert!(allows(&policy, "GetObject", "one/a") && !allows(&policy, "GetObject", "two/a"));
    assert_eq!((flaw, notes), (None, vec![]));
}

#[test]
fn what_cannot_be_expressed_takes_rights_away() {
    let tagged = json!({ "StringEquals": { "s3:RequestObjectTag/kind": ["secret"] } });
    let (policy, flaw, notes) = translated(&[with(
        statement("Allow", "s3:GetObject", "one/*"),
        "Condition",
        tagged.clone(),
    )]);
    assert!(!allows(&policy, "GetObject", "one/a") && flaw.is_none() && notes.len() == 1);
    for deny in [
        with(statement("Deny", "s3:GetObject", "one/*"), "Condition", tagged),
        statement("Deny", "s3:GetObject", "one/${aws:SourceIp}/*"),
    ] {
        let (policy, flaw, _) = translated(&[statement("Allow", "s3:*", "*"), deny]);
        assert!(flaw.is_some() && !allows(&policy, "GetObject", "one/a") && allows(&policy, "PutObject", "one/a"));
    }
    let many = (0..400).map(|number| statement("Allow", "s3:GetObject", &format!("bucket-{number}/*")));
    let (policy, flaw, _) = translated(&many.collect::<Vec<_>>());
    assert!(flaw.is_some() && !allows(&policy, "GetObject", "bucket-1/a"));
}

#[test]
fn a_public_bucket_gives_keys_nothing() {
    let for_all = |statement| with(statement, "Principal", json!({ "AWS": ["*"] }));
    let mut statements = vec![
        for_all(statement("Allow", "s3:GetObject", "one/*")),
        for_all(statement("Allow", "s3:PutObject", "one/*")),
        with(
            statement("Allow", "s3:*", "one/*"),
            "Principal",
            json!({ "AWS": ["key"] }),
        ),
    ];
    let narrowed = narrow_bucket_policy(&json!({ "Statement": statements }).to_string(), true, false);
    let (policy, bucket) = (narrowed.policy.unwrap(), PolicyHolder::Bucket("one"));
    assert_eq!(ask(&policy, bucket, None, "GetObject", "one/a"), Permission::Allowed);
    assert_eq!(
        ask(&policy, bucket, Some("key"), "PutObject", "one/a"),
        Permission::Unstated
    );
    assert_eq!(AccessPolicy::parse(&policy, bucket).unwrap().warnings(), [""; 0]);
    assert_eq!((narrowed.notes.len(), narrowed.inexpressible_deny), (2, false));

    let unknown = json!({ "StringEquals": { "aws:groups": ["guests"] } });
    statements.push(with(
        for_all(statement("Deny", "s3:GetObject", "one/*")),
        "Condition",
        unknown,
    ));
    let narrowed = narrow_bucket_policy(&json!({ "Statement": statements }).to_string(), true, false);
    assert!(narrowed.inexpressible_deny && narrowed.policy.is_none());
}

#[test]
fn a_deny_for_a_named_principal_is_dropped_only_for_minio() {
    let statements = [
        with(statement("Allow", "s3:GetObject", "one/*"), "Principal", json!("*")),
        with(
            statement("Deny", "s3:*", "one/*"),
            "Principal",
            json!({ "AWS": ["key"] }),
        ),
    ];
    for is_minio in [true, false] {
        let narrowed = narrow_bucket_policy(&json!({ "Statement": statements }).to_string(), is_minio, false);
        assert_eq!(
            (narrowed.policy.is_some(), narrowed.inexpressible_deny),
            (is_minio, !is_minio)
        );
    }
}

#[test]
fn a_deny_of_listing_versions_is_kept() {
    let (policy, ..) = translated(&[
        statement("Allow", "s3:*", "*"),
        statement("Deny", "s3:ListBucketVersions", "one"),
    ]);
    assert!(allows(&policy, "ListBucket", "one") && !allows(&policy, "ListBucketVersions", "one"));
}

#[test]
fn a_condition_on_the_address_gets_a_note() {
    let office = json!({ "IpAddress": { "aws:SourceIp": "192.0.2.0/24" } });
    let allow = with(statement("Allow", "s3:GetObject", "one/*"), "Condition", office);
    let of_bucket = json!({ "Statement": with(allow.clone(), "Principal", json!("*")) });
    for notes in [
        translated(&[allow]).2,
        narrow_bucket_policy(&of_bucket.to_string(), true, false).notes,
    ] {
        assert!(notes.iter().any(|note| note.contains("--trusted-proxy")), "{notes:?}");
    }
}

#[test]
fn a_writer_that_loses_its_tags_is_named() {
    for (allowed, denied, is_named) in [
        ("PutObject", "DeleteObject", true),
        ("Put*", "DeleteObject", true),
        ("*", "PutObjectTagging", true),
        ("*", "Put*", false),
        ("GetObject", "DeleteObject", false),
    ] {
        let actions = [("Allow", "GetObject"), ("Allow", allowed), ("Deny", denied)];
        let (.., notes) = translated(&actions.map(|(effect, action)| statement(effect, &format!("s3:{action}"), "*")));
        assert_eq!(
            notes.iter().any(|note| note.contains("puts with tags")),
            is_named,
            "{allowed} without {denied}"
        );
    }
}

/// What a policy says if a key of `user` with these claims asks.
fn ask_as(policy: &AccessPolicy, user: Option<&str>, claim: (&str, &str), action: &str, resource: &str) -> Permission {
    policy.permission(&PolicyRequest {
        principal: Some("service-account"),
        user,
        claims: &[(claim.0.to_owned(), vec![claim.1.to_owned()])],
        action,
        resource,
        ..PolicyRequest::default()
    })
}

#[test]
fn a_named_policy_keeps_its_variables() {
    let is_staff = json!({ "ForAnyValue:StringEquals": { "jwt:groups": ["staff"] } });
    let is_bob = json!({ "StringEquals": { "aws:userid": "bob" } });
    let translation = named(&[
        statement("Allow", "s3:*", "home/${aws:userid}/*"),
        statement("Allow", "s3:*", "of-${aws:username}/*"),
        statement("Allow", "s3:GetObject", "web/${jwt:sub}/*"),
        statement("Allow", "s3:GetObject", "${ldap:username}/*"),
        with(statement("Allow", "s3:GetObject", "staff/*"), "Condition", is_staff),
        with(statement("Allow", "s3:GetObject", "bobs/*"), "Condition", is_bob),
    ]);
    let policy = translation.unwrap().policy;
    for (user, claim, action, resource, is_allowed) in [
        ("ann", ("", ""), "PutObject", "home/ann/a", true),
        ("ann", ("", ""), "PutObject", "home/service-account/a", false),
        ("bob", ("", ""), "PutObject", "home/ann/a", false),
        ("ann", ("", ""), "ListBucket", "of-ann", true),
        ("bob", ("", ""), "ListBucket", "of-ann", false),
        ("ann", ("sub", "7"), "GetObject", "web/7/a", true),
        ("ann", ("sub", "8"), "GetObject", "web/7/a", false),
        ("ann", ("", ""), "GetObject", "ann/a", false),
        ("ann", ("groups", "staff"), "GetObject", "staff/a", true),
        ("ann", ("groups", "guests"), "GetObject", "staff/a", false),
        ("bob", ("", ""), "GetObject", "bobs/a", true),
        ("ann", ("", ""), "GetObject", "bobs/a", false),
    ] {
        let permission = ask_as(&policy, Some(user), claim, action, resource);
        assert_eq!(
            permission == Permission::Allowed,
            is_allowed,
            "{user} {action} {resource}"
        );
    }
}

#[test]
fn a_key_without_a_user_does_not_pass_a_deny_by_name() {
    let statements = [
        statement("Allow", "s3:*", "*"),
        statement("Deny", "s3:*", "home/${aws:username}/*"),
    ];
    let text = translate_for_key(&text_of(&statements)).unwrap();
    let policy = AccessPolicy::parse(&text, PolicyHolder::AccessKey).unwrap();
    let get = |user| ask_as(&policy, user, ("", ""), "GetObject", "home/admin/a");
    assert_eq!([get(Some("ann")), get(None)], [Permission::Allowed, Permission::Denied]);
}

#[test]
fn conditions_on_tags_heed_the_case_of_their_names() {
    let when = |action: &str, operator: &str, key: &str, value: &str| {
        with(
            statement("Allow", action, "one/*"),
            "Condition",
            json!({ operator: { key: value } }),
        )
    };
    let translation = named(&[
        when("s3:GetObject", "StringEquals", "s3:ExistingObjectTag/kind", "open"),
        when("s3:PutObject", "StringEquals", "s3:RequestObjectTag/kind", "open"),
        when(
            "s3:PutObjectTagging",
            "ForAllValues:StringLike",
            "s3:RequestObjectTagKeys",
            "k*",
        ),
    ]);
    let policy = translation.unwrap().policy;
    let allowed_with = |name: &str, value: &str| {
        let tags = Tags([(name.to_owned(), value.to_owned())].into());
        let existing = ObjectTags::new(tags.clone());
        ["GetObjectVersion", "PutObject", "PutObjectTagging"].map(|action| {
            let request = PolicyRequest {
                principal: Some("key"),
                action,
                resource: "one/a",
                request_tags: Some(&tags),
                object_tags: Some(&existing),
                ..PolicyRequest::default()
            };
            policy.permission(&request) == Permission::Allowed
        })
    };
    assert_eq!(allowed_with("kind", "open"), [true, true, true]);
    assert_eq!(allowed_with("kind", "secret"), [false, false, true]);
    assert_eq!(allowed_with("Kind", "open"), [false, false, false]);
    for action in ["s3:*", "s3:PutObjectTagging"] {
        assert!(named(&[when(action, "StringEquals", "s3:ExistingObjectTag/kind", "open")]).is_err());
    }
}

#[test]
fn what_cannot_be_expressed_is_refused_by_name() {
    let get = || statement("Allow", "s3:GetObject", "one/*");
    let tagged = json!({ "StringEquals": { "s3:RequestObjectTag/kind": "open" } });
    let twice = json!({ "StringEquals": { "aws:userid": "ann", "aws:username": "bob" } });
    for (refused, name) in [
        (with(get(), "Condition", tagged.clone()), "s3:RequestObjectTag/kind"),
        (with(get(), "condition", tagged), "s3:RequestObjectTag/kind"),
        (with(get(), "Condition", twice), "two conditions"),
        (with(get(), "effect", json!("Deny")), "Effect twice"),
        (with(get(), "Action", json!(["admin:*", "s3:*"])), "both admin: and s3:"),
        (statement("deny", "s3:GetObject", "one/*"), "Effect"),
        (statement("Deny", "s3:getobject", "one/*"), "s3:getobject"),
        (
            statement("Deny", "s3:GetObject", "one/${jwt:groups}/*"),
            "${jwt:groups}",
        ),
        (
            statement("Allow", "s3:GetObject", "one/${aws:SourceIp}"),
            "${aws:SourceIp}",
        ),
    ] {
        let error = named(&[refused]).unwrap_err();
        assert!(
            error.code == ErrorCode::MalformedPolicy && error.message.contains(name),
            "{error:?}"
        );
    }
}

#[test]
fn only_an_unconditional_allow_of_all_admin_actions_makes_an_operator() {
    let all = || json!({ "Effect": "Allow", "Action": "admin:*" });
    let office = || json!({ "IpAddress": { "aws:SourceIp": "192.0.2.0/24" } });
    let all_but_gets = json!({ "Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::*" });
    for (statements, rights) in [
        (vec![all()], AdminRights::All),
        (vec![all(), statement("Deny", "s3:*", "*")], AdminRights::All),
        (vec![with(all(), "Condition", office())], AdminRights::None),
        (vec![statement("Allow", "admin:CreateUser", "*")], AdminRights::None),
        (vec![statement("Allow", "*", "*")], AdminRights::None),
        (
            vec![all(), with(statement("Deny", "admin:Heal", "*"), "Condition", office())],
            AdminRights::Denied,
        ),
        (vec![all(), statement("Deny", "*", "one/*")], AdminRights::Denied),
        (vec![all(), all_but_gets], AdminRights::Denied),
    ] {
        assert_eq!(named(&statements).unwrap().admin, rights, "{statements:?}");
    }
    let only_admin = named(&[all()]).unwrap();
    let request = PolicyRequest {
        action: "ListBucket",
        resource: "one",
        ..PolicyRequest::default()
    };
    assert_eq!(only_admin.policy.permission(&request), Permission::Unstated);
    assert!(!only_admin.lists_buckets && !only_admin.policy.opens_bucket(&request));
    let in_aws = translate(&text_of(&[with(all(), "Resource", json!("*"))]), Dialect::Aws).unwrap();
    assert_eq!(
        (in_aws.admin, in_aws.policy.permission(&request)),
        (AdminRights::None, Permission::Unstated)
    );
}

#[test]
fn a_denial_of_sts_with_an_unknown_condition_is_unenforceable_and_an_import_widens_it() {
    let long = json!({ "NumericGreaterThan": { "sts:DurationSeconds": "900" } });
    let denial = with(statement("Deny", "sts:AssumeRole", "*"), "Condition", long);
    let text = text_of(&[statement("Allow", "s3:*", "*"), denial]);
    let narrowed = narrow_policy("p", &serde_json::from_str(&text).unwrap(), false);
    assert!(narrowed.flaw.is_none() && narrowed.notes[0].contains("without its condition"));
    let request = PolicyRequest {
        action: "sts:AssumeRole",
        resource: "role/",
        ..PolicyRequest::default()
    };
    for (text, has_flaws, permission) in [
        (text, true, Permission::Unstated),
        (narrowed.text, false, Permission::Denied),
    ] {
        let of_key = AccessPolicy::parse(&translate_for_key(&text).unwrap(), PolicyHolder::AccessKey).unwrap();
        for policy in [translate(&text, Dialect::Minio).unwrap().policy, of_key] {
            assert_eq!(
                (policy.has_flaws(), policy.identity_permission(&request)),
                (has_flaws, permission)
            );
        }
    }
}

/// MinIO ignores the resources of a statement with the action `*`.
#[test]
fn the_action_star_denies_everywhere_and_allows_only_its_resources() {
    let (policy, ..) = translated(&[statement("Allow", "s3:*", "*"), statement("Deny", "*", "secret/*")]);
    assert!(!allows(&policy, "GetObject", "one/a"));
    let (policy, ..) = translated(&[statement("Allow", "*", "one/*")]);
    assert!(allows(&policy, "GetObject", "one/a") && !allows(&policy, "GetObject", "two/a"));
}

#[test]
fn the_habits_of_init_scripts_are_accepted() {
    let top = json!({ "StringEquals": { "s3:prefix": ["", "home/"], "s3:delimiter": ["/"] } });
    let mixed = json!(["s3:GetBucketLocation", "s3:ListBucket", "s3:HeadBucket", "s3:GetObject"]);
    for accepted in [
        with(
            statement("Allow", "s3:GetObject", "one/*"),
            "Principal",
            json!({ "AWS": ["*"] }),
        ),
        with(statement("Allow", "s3:ListBucket", "one"), "Condition", top.clone()),
        with(with(statement("Allow", "", "one"), "Action", mixed), "Condition", top),
        with(statement("Allow", "s3:*", ""), "Resource", json!("*")),
        statement("Allow", "s3:PutObject", "one"),
        statement("Allow", "s3:ListAllMyBuckets", "*"),
        json!({ "Sid": "", "Effect": "Allow", "Action": ["sts:AssumeRole"] }),
    ] {
        assert_eq!(named(&[accepted]).err().map(|error| error.message), None);
    }
}

#[test]
fn the_built_in_policies_can_be_read() {
    let having = |has: fn(&Translation) -> bool| {
        let all = BUILT_IN
            .iter()
            .filter(|it| has(&translate(it.text, it.dialect).unwrap()));
        Vec::from_iter(all.map(|it| it.name))
    };
    assert_eq!(having(|it| it.admin == AdminRights::All), ["consoleAdmin"]);
    assert_eq!(having(|it| !it.lists_buckets), ["diagnostics", "writeonly"]);
}

#[test]
fn the_deciding_statement_has_its_index_in_the_text() {
    let text = text_of(&[
        json!({ "Effect": "Allow", "Action": "ec2:*", "Resource": "*" }),
        statement("Allow", "s3:GetObject", "*"),
        statement("Deny", "s3:GetObject", "secret/*"),
        statement("Allow", "s3:Get*", "*"),
    ]);
    let policy = translate(&text, Dialect::Aws).unwrap().policy;
    for (action, resource, expected) in [
        ("GetObject", "one/a", (Permission::Allowed, Some(1))),
        ("GetObject", "secret/a", (Permission::Denied, Some(2))),
        ("PutObject", "one/a", (Permission::Unstated, None)),
    ] {
        let request = PolicyRequest {
            action,
            resource,
            ..PolicyRequest::default()
        };
        assert_eq!(policy.deciding_statement(&request), expected);
    }
}

#[test]
fn not_action_denies_sts_unless_its_resources_name_buckets() {
    let request = PolicyRequest {
        action: "sts:AssumeRole",
        resource: "role/job",
        ..PolicyRequest::default()
    };
    for (excepted, element, path, is_denied) in [
        ("s3:*", "Resource", "*", true),
        ("s3:GetObject", "NotResource", "box/*", true),
        ("s3:GetObject", "Resource", "box/*", false),
        ("s3:GetObject", "NotResource", "*", false),
        ("sts:*", "Resource", "*", false),
    ] {
        let denial = json!({ "Effect": "Deny", "NotAction": excepted, element: format!("arn:aws:s3:::{path}") });
        let text = text_of(&[statement("Allow", "s3:*", "*"), denial]);
        let of_key = AccessPolicy::parse(&translate_for_key(&text).unwrap(), PolicyHolder::AccessKey).unwrap();
        for policy in [translate(&text, Dialect::Minio).unwrap().policy, of_key] {
            let permission = policy.identity_permission(&request);
            assert_eq!(permission == Permission::Denied, is_denied, "{text}");
        }
    }
}

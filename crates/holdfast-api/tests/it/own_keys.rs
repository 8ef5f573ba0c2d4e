//! A key that a user makes has no right that its maker lacks.

use serde_json::{Value, json};

use crate::credentials::Key;
use crate::server::Server;
use crate::sign::call;
use crate::teams::{ROOT, add_key, for_all, policy, rest_ok, set_policy, with_users};

impl Key {
    fn named(id: &str) -> Self {
        Self::new(id, id)
    }

    fn make(&self, server: &Server) -> Self {
        Self::of(&self.send(server, call("POST", "/v1/keys")).json())
    }

    fn reads(&self, server: &Server) -> bool {
        let statuses =
            ["/box/plan", "/v1/buckets/box/objects/plan"].map(|path| self.send(server, call("GET", path)).status);
        assert!(matches!(statuses, [200, 200] | [403, 403]), "{statuses:?}");
        statuses[0] == 200
    }
}

/// Bob owns `box`, and Alice has a second key, `intern-1`.
fn with_intern() -> Server {
    let server = with_users();
    add_key(&server, "intern-1", Some("alice"), None);
    for path in ["/box", "/box/plan"] {
        assert_eq!(call("PUT", path).s3_as(&server, "bob").status, 200);
    }
    server
}

fn by_id(effect: &str, operator: &str, id: &str) -> Value {
    let mut statement = for_all(effect, &["s3:GetObject"]);
    statement["Condition"] = json!({operator: {"aws:userid": id}});
    statement
}

fn by_name(effect: &str, name: &str) -> Value {
    let mut statement = for_all(effect, &["s3:GetObject"]);
    statement["Principal"] = json!({"AWS": format!("arn:aws:iam:::user/{name}")});
    statement
}

/// The owner of a replica made a key that filled it, and locked out the true origin.
#[test]
fn only_an_operator_gives_the_right_to_replicate() {
    let server = with_users();
    let with =
        |effect, action| json!({"policy": policy(&json!({"Effect": effect, "Action": action, "Resource": "*"}))});
    for (rights, status) in [
        (json!({"rights": ["replicate"]}), 403),
        (with("Allow", "S3:replicate*"), 403),
        (with("Allow", "s3:ReplicateDelete"), 403),
        (with("Deny", "s3:ReplicateObject"), 201),
    ] {
        let reply = call("POST", "/v1/keys")
            .body(rights.to_string())
            .rest_as(&server, "alice");
        assert_eq!(reply.status, status, "{rights}");
    }
    rest_ok(&server, ROOT, "PUT", "replicas/box", &Value::Null);
    rest_ok(&server, ROOT, "PUT", "buckets/box/ownership", &json!({"user": "alice"}));
    let key = Key::of(&rest_ok(&server, "alice", "POST", "keys", &with("Allow", "s3:*")));
    let open = || {
        key.send(&server, call("GET", "/box").query("x-holdfast-replica", ""))
            .status
    };
    assert_eq!(open(), 403);
    let given = rest_ok(
        &server,
        ROOT,
        "PUT",
        &format!("keys/{}/policy", key.id),
        &json!({"rights": ["replicate"]}),
    );
    assert!(given["warnings"].to_string().contains("can fill replicas"), "{given}");
    assert_eq!(open(), 200);
}

/// A key escaped a `Deny` of `intern-*` by making another key.
#[test]
fn a_policy_binds_all_keys_that_descend_from_the_one_that_it_means() {
    let server = with_intern();
    let child = Key::named("intern-1").make(&server);
    let grandchild = child.make(&server);
    let temporary = grandchild.temporary(&server, "Action=GetSessionToken");
    let unrelated = Key::named("alice").make(&server);
    let shared = by_name("Allow", "alice");
    for (statements, expected) in [
        (json!([shared]), [true; 4]),
        (
            json!([shared, by_id("Deny", "StringLike", "intern-*")]),
            [false, false, false, true],
        ),
        (
            json!([shared, by_id("Deny", "StringEqualsIgnoreCase", "INTERN-1")]),
            [false, false, false, true],
        ),
        (
            json!([shared, by_name("Deny", "intern-1")]),
            [false, false, false, true],
        ),
        (
            json!([shared, by_name("Deny", &grandchild.id)]),
            [true, false, false, true],
        ),
        (
            json!([by_id("Allow", "StringNotLike", "intern-*")]),
            [false, false, false, true],
        ),
        (json!([by_id("Allow", "StringLike", "HF*")]), [false; 4]),
        (json!([by_name("Allow", "intern-1")]), [false; 4]),
        // A statement with a key's own id was written for that key, but it overrides no other statement.
        (json!([by_name("Allow", &child.id)]), [true, false, false, false]),
        (
            json!([shared, by_id("Deny", "StringNotEquals", &child.id)]),
            [true, false, false, false],
        ),
        (
            json!([by_name("Allow", &child.id), by_name("Deny", "intern-1")]),
            [false; 4],
        ),
    ] {
        set_policy(&server, &statements);
        let keys = [&child, &grandchild, &temporary, &unrelated];
        assert_eq!(keys.map(|key| key.reads(&server)), expected, "{statements}");
    }
}

#[test]
fn a_role_is_no_way_around_the_makers() {
    let server = with_intern();
    let keys = ["intern-1", "alice"].map(|maker| Key::named(maker).make(&server));
    let of_bucket = by_id("Deny", "StringLike", "role/intern-*");
    let mut of_role = of_bucket.clone();
    of_role.as_object_mut().unwrap().remove("Principal");
    let everything = json!({"Effect": "Allow", "Action": "s3:*", "Resource": "*"});
    let read_as_role = |statements: Value| {
        let role = json!({"allows": {"policy": policy(&statements)}, "trusts": ["user:alice"]});
        rest_ok(&server, ROOT, "PUT", "roles/staff", &role);
        let form = "Action=AssumeRole&RoleArn=arn:aws:iam:::role/staff&RoleSessionName=test";
        keys.each_ref().map(|key| key.temporary(&server, form).reads(&server))
    };
    assert_eq!(read_as_role(json!([everything, of_role])), [false, true]);
    set_policy(&server, &of_bucket);
    assert_eq!(read_as_role(everything), [false, true]);
}

#[test]
fn the_makers_outlast_their_deletion_and_a_restore() {
    let server = with_intern();
    // A restore refuses keys whose user has the name of a key, as Alice has in these tests.
    add_key(&server, "intern-2", Some("carol"), None);
    let child = Key::named("intern-2").make(&server);
    let grandchild = child.make(&server);
    for id in [&child.id, "intern-2"] {
        let deleted = rest_ok(&server, ROOT, "DELETE", &format!("keys/{id}"), &Value::Null);
        assert!(deleted["warnings"].to_string().contains(&grandchild.id), "{deleted}");
    }
    let (saved, restored) = (
        rest_ok(&server, ROOT, "GET", "backup/settings", &Value::Null),
        with_intern(),
    );
    assert!(!saved.to_string().contains("cannot back up"), "{saved}");
    rest_ok(
        &restored,
        ROOT,
        "POST",
        "restore/access",
        &json!({"access": saved["access"]}),
    );
    for server in [&server, &restored] {
        for (denied, reads) in [("guest-*", true), ("intern-*", false)] {
            set_policy(
                server,
                &json!([by_name("Allow", "carol"), by_id("Deny", "StringLike", denied)]),
            );
            assert_eq!(grandchild.reads(server), reads, "{denied}");
        }
    }
}

/// One locked object under another team's named key kept that key and its own bucket for ever.
#[test]
fn the_policy_of_the_manual_keeps_a_user_from_foreign_keys_and_long_locks() {
    let server = with_intern();
    let page = include_str!("../../../../docs/operate/threat-model.md");
    let limits = page.split("```").nth(1).unwrap().trim_start_matches("json");
    rest_ok(&server, ROOT, "PUT", "keys/bob/policy", &json!({"policy": limits}));
    rest_ok(
        &server,
        ROOT,
        "PUT",
        "buckets/box/versioning",
        &json!({"object_lock": true}),
    );
    for name in ["alice", "bob"] {
        rest_ok(&server, ROOT, "PUT", &format!("encryption-keys/{name}"), &Value::Null);
    }
    let put = || call("PUT", "/box/new").header("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==");
    let under = |name| {
        put()
            .header("x-amz-server-side-encryption", "aws:kms")
            .header("x-amz-server-side-encryption-aws-kms-key-id", name)
    };
    let until = |date| {
        put()
            .header("x-amz-object-lock-mode", "COMPLIANCE")
            .header("x-amz-object-lock-retain-until-date", date)
    };
    let tomorrow = holdfast_s3::encoding::time::iso_date(holdfast_node::clock::unix_ms() + 86_400_000);
    let by_default = json!({"default_retention": {"mode": "governance", "years": 99}}).to_string();
    let calls = [
        put(),
        under("bob"),
        until(&tomorrow),
        under("alice"),
        until("9999-01-01T00:00:00Z"),
        call("PUT", "/v1/buckets/box/versioning").body(by_default),
        call("POST", "/v1/keys"),
    ];
    let statuses = calls.map(|call| Key::named("bob").send(&server, call).status);
    assert_eq!(statuses, [200, 200, 200, 403, 403, 403, 403]);
}

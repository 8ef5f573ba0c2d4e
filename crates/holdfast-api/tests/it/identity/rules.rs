//! One guard for each of the rules I1 to I7.

use std::sync::Arc;

use holdfast_objects::access::Authenticator;
use holdfast_objects::admin::identity::KeyChange;
use holdfast_objects::admin::own_keys::KeyOwner;
use holdfast_objects::backend::BackendConfig;
use holdfast_objects::server::Server as _;
use serde_json::{Value, json};

use super::steps::operators_routes;
use crate::credentials::Key;
use crate::server::{KEY, SECRET, Server};
use crate::sign::call;
use crate::teams::{ROOT, for_all, policy, rest_ok, set_policy};

const AS_ITSELF: &str = "Action=GetSessionToken";
const AS_ROLE: &str = "Action=AssumeRole&RoleArn=arn:aws:iam:::role/job&RoleSessionName=test";

/// A server with the bucket `box`, which has no owner, and the object `plan`.
struct Site(Server);

impl Site {
    fn new() -> Self {
        let server = Server::start();
        for path in ["/box", "/box/plan"] {
            assert_eq!(call("PUT", path).s3(&server).status, 200);
        }
        Self(server)
    }

    #[track_caller]
    fn operate(&self, method: &'static str, path: &str, body: Value) -> Value {
        rest_ok(&self.0, ROOT, method, path, &body)
    }

    fn status(&self, method: &'static str, path: &str, body: Value) -> u16 {
        Key::new(KEY, SECRET).rest(&self.0, method, path, &body).status
    }

    #[track_caller]
    fn key(&self, body: Value) -> Key {
        Key::of(&self.operate("POST", "keys", body))
    }

    /// Creates a user, and returns a key with all its rights.
    #[track_caller]
    fn user(&self, name: &str, body: Value) -> Key {
        self.operate("PUT", &format!("users/{name}"), body);
        self.key(json!({"user": name}))
    }

    #[track_caller]
    fn set_policy(&self, name: &str, dialect: &str, text: &str) {
        let body = json!({"allows": {"policy": text}, "dialect": dialect});
        self.operate("PUT", &format!("policies/{name}"), body);
    }

    /// Writes a row past all checks, as a crash or a later release may leave it.
    fn edit_row(&self, name: &str, edit: fn(&str) -> String) {
        let edit = |row: Option<&Arc<str>>| row.map(|text| Arc::<str>::from(edit(text)));
        let stored = self.0.block_on(self.0.memory.client().change_setting(name, edit));
        assert!(stored.unwrap().is_some());
    }

    /// Which of `get`, `put` and `list` a key may do in the bucket.
    fn rights(&self, key: &Key) -> String {
        let probes = [
            ("get", "GET", "/box/plan"),
            ("put", "PUT", "/box/plan"),
            ("list", "GET", "/box"),
        ];
        let mut allowed = Vec::new();
        for (right, method, path) in probes {
            let reply = key.send(&self.0, call(method, path));
            assert!(matches!(reply.status, 200 | 403), "{}", reply.text());
            allowed.extend((reply.status == 200).then_some(right));
        }
        allowed.join(" ")
    }

    fn manages(&self, key: &Key) -> bool {
        let status = key.rest(&self.0, "GET", "groups", &Value::Null).status;
        assert!(matches!(status, 200 | 403), "{status}");
        status == 200
    }
}

fn only(effect: &str, action: &str) -> String {
    policy(&json!([{"Effect": effect, "Action": [action], "Resource": ["arn:aws:s3:::*"]}]))
}

#[test]
fn i1_a_denial_refuses_and_the_policy_of_a_key_only_narrows() {
    let site = Site::new();
    site.operate(
        "PUT",
        "groups/staff",
        json!({"inline_policies": {"no": only("Deny", "s3:PutObject")}}),
    );
    let ann = site.user("ann", json!({"policies": ["full-access"], "groups": ["staff"]}));
    assert_eq!(site.rights(&ann), "get list");
    site.user("bob", json!({"policies": ["readonly"]}));
    for field in ["policy", "boundary"] {
        let wide = site.key(json!({"user": "bob", field: only("Allow", "s3:*")}));
        let narrow = site.key(json!({"user": "ann", field: only("Allow", "s3:ListBucket")}));
        assert_eq!([site.rights(&wide), site.rights(&narrow)], ["get", "list"], "{field}");
    }
}

#[test]
fn i1_the_bucket_of_a_tenant_must_allow_too_and_its_grants_widen_no_user() {
    let site = Site::new();
    let writer = site.user("ann", json!({"policies": ["readwrite"]}));
    let reader = site.user("bob", json!({"policies": ["readonly"]}));
    let tenant = site.key(json!({"user": "cyd"}));
    let rights = || [&writer, &reader, &tenant].map(|key| site.rights(key));
    assert_eq!(rights(), ["get put list", "get", ""]);
    site.operate("PUT", "buckets/box/ownership", json!({"user": "cyd"}));
    assert_eq!(rights(), ["", "", "get put list"]);
    for change in [
        json!({"object_ownership": "ObjectWriter"}),
        json!({"acl": {"read": ["ann", "bob"]}}),
    ] {
        site.operate("PUT", "buckets/box/ownership", change);
    }
    assert_eq!(rights()[..2], ["list", ""]);
    set_policy(&site.0, &for_all("Allow", &["s3:*"]));
    assert_eq!(rights()[..2], ["get put list", "get"]);
}

#[test]
fn i2_a_user_without_policies_may_do_nothing() {
    let site = Site::new();
    set_policy(&site.0, &for_all("Allow", &["s3:*"]));
    let (shared, tenant) = (site.user("ann", json!({})), site.key(json!({"user": "bob"})));
    assert_eq!([site.rights(&shared), site.rights(&tenant)], ["", "get put list"]);
    site.operate("PATCH", "users/bob", json!({"detach": ["full-access"]}));
    for key in [&shared, &tenant] {
        assert_eq!(site.rights(key), "");
        assert_eq!(key.send(&site.0, call("PUT", "/new")).status, 403);
    }
}

#[test]
fn i3_a_lost_denial_refuses_everything() {
    let site = Site::new();
    let no_puts = only("Deny", "s3:PutObject");
    site.set_policy("no-puts", "aws", &no_puts);
    site.operate("PUT", "groups/staff", json!({"policies": ["no-puts"]}));
    let ann = site.user("ann", json!({"policies": ["full-access"], "groups": ["staff"]}));
    let rights_after = |method: &'static str, path: &str, body: Value| {
        site.operate(method, path, body);
        site.rights(&ann)
    };
    assert_eq!(rights_after("PATCH", "groups/staff", json!({"state": "disabled"})), "");
    assert_eq!(
        rights_after("PATCH", "groups/staff", json!({"state": "enabled"})),
        "get list"
    );

    site.edit_row("policy/no-puts", |_| "null".to_owned());
    assert_eq!(site.rights(&ann), "");
    assert_eq!(
        rights_after("PUT", "policies/no-puts", json!({"allows": {"policy": no_puts}})),
        ""
    );
    assert_eq!(
        rights_after("PATCH", "groups/staff", json!({"attach": ["no-puts"]})),
        "get list"
    );

    site.edit_row("group/staff", |_| "null".to_owned());
    assert_eq!(site.rights(&ann), "");
    assert_eq!(rights_after("PUT", "groups/staff", json!({})), "");
    assert_eq!(
        rights_after("PATCH", "users/ann", json!({"leave": ["staff"]})),
        "get put list"
    );
}

#[test]
fn i4_a_user_of_the_same_name_gets_no_key_and_no_trust() {
    let site = Site::new();
    let all = json!({"policies": ["full-access"]});
    let old = site.user("ann", all.clone());
    site.operate(
        "PUT",
        "roles/job",
        json!({"trusts": ["user:ann"], "policies": ["full-access"]}),
    );
    let earlier = [old.temporary(&site.0, AS_ITSELF), old.temporary(&site.0, AS_ROLE), old];
    assert_eq!(earlier.each_ref().map(|key| site.rights(key)), ["get put list"; 3]);
    assert_eq!(site.status("PUT", "users/ann", all.clone()), 409);
    // A crash after the tombstone leaves the user's keys stored.
    site.edit_row("user/ann", |_| "null".to_owned());
    assert_eq!(earlier.each_ref().map(|key| site.rights(key)), [""; 3]);
    let new = site.user("ann", all);
    assert_eq!(earlier.each_ref().map(|key| site.rights(key)), [""; 3]);
    assert_eq!(site.rights(&new), "get put list");
    assert!(new.try_temporary(&site.0, AS_ROLE).is_err());
}

#[test]
fn i4_a_key_of_the_same_id_and_secret_gets_no_session_no_trust_and_no_made_keys() {
    let site = Site::new();
    site.operate("PUT", "users/ann", json!({"policies": ["full-access"]}));
    let request = json!({"user": "ann", "access_key_id": "laptop", "secret_access_key": "the same secret"});
    let key = site.key(request.clone());
    site.operate(
        "PUT",
        "roles/job",
        json!({"trusts": ["key:laptop"], "policies": ["full-access"]}),
    );
    let sessions = [AS_ITSELF, AS_ROLE].map(|form| key.temporary(&site.0, form));
    let made = Key::of(&key.rest(&site.0, "POST", "keys", &json!({})).json());
    let verifier = Authenticator::new(&BackendConfig::default(), Arc::clone(&site.0.backend));
    let replaces_secret = || {
        site.0.block_on(async {
            let caller = verifier
                .secret_holder(&key.id, &key.secret, None)
                .await
                .unwrap()
                .unwrap();
            let change = KeyChange {
                secret: Some("another secret".to_owned()),
                ..KeyChange::default()
            };
            let owner = KeyOwner::of(&site.0.backend, &caller).unwrap();
            owner.change(&made.id, &change).await.is_ok()
        })
    };
    assert!(replaces_secret());
    assert_eq!(sessions.each_ref().map(|key| site.rights(key)), ["get put list"; 2]);
    site.operate("DELETE", "keys/laptop", Value::Null);
    assert_eq!(site.status("POST", "keys?reuse=true", request), 201);
    assert_eq!(site.rights(&key), "get put list");
    assert_eq!(sessions.each_ref().map(|key| site.rights(key)), [""; 2]);
    assert!(key.try_temporary(&site.0, AS_ROLE).is_err());
    assert!(!replaces_secret());
}

#[test]
fn i5_a_policy_is_kept_as_sent_and_judged_by_its_translation() {
    let site = Site::new();
    let statement =
        json!({"Effect": "Allow", "Action": ["s3:ListenNotification", "s3:GetObject"], "Resource": ["arn:aws:s3:::*"]});
    let text = format!("{:#}", json!({"Version": "2012-10-17", "Statement": [statement]}));
    site.set_policy("listener", "minio", &text);
    let stored = site.operate("GET", "policies/listener", Value::Null);
    assert_eq!(stored["policies"][0]["policy"], text);
    assert_eq!(stored["policies"][0]["dialect"], "minio");
    assert_eq!(site.rights(&site.user("ann", json!({"policies": ["listener"]}))), "get");

    // AWS ignores the case of an action, and MinIO does not.
    let put_as = |dialect: &str| {
        let body = json!({"allows": {"policy": only("Deny", "s3:getobject")}, "dialect": dialect});
        site.status("PUT", "policies/lower-case", body)
    };
    assert_eq!(["minio", "aws"].map(put_as), [400, 200]);
}

#[test]
fn i6_only_all_admin_actions_make_an_operator() {
    let site = Site::new();
    for (name, effect) in [("allowed", "Allow"), ("denied", "Deny")] {
        site.set_policy(
            name,
            "minio",
            &policy(&json!([{"Effect": effect, "Action": ["admin:CreateUser"]}])),
        );
    }
    site.operate("PUT", "groups/operators", json!({"policies": ["consoleAdmin"]}));
    let key = site.user("ann", json!({}));
    for (change, manages) in [
        (json!({"policies": ["full-access", "diagnostics", "allowed"]}), false),
        (json!({"join": ["operators"]}), true),
        (json!({"attach": ["denied"]}), false),
        (json!({"policies": [], "boundary": only("Allow", "s3:*")}), false),
        (json!({"boundary": ""}), true),
    ] {
        site.operate("PATCH", "users/ann", change.clone());
        assert_eq!(site.manages(&key), manages, "{change}");
    }
    for field in ["policy", "boundary"] {
        assert!(!site.manages(&site.key(json!({"user": "ann", field: only("Allow", "s3:*")}))));
    }
    assert!(!site.manages(&key.temporary(&site.0, AS_ITSELF)));
}

#[test]
fn i6_no_other_key_reaches_an_operators_route() {
    let site = Site::new();
    assert_eq!(call("PUT", "/box-0").s3(&site.0).status, 200);
    // A key without a user and without a policy passes the check that stops all limited keys.
    for key in [
        site.user("ann", json!({"policies": ["full-access"]})),
        site.key(json!({})),
    ] {
        for (method, path, body) in operators_routes("ann", &key.id) {
            let reply = key.rest(&site.0, method, &path, &body);
            assert_eq!(reply.status, 403, "{method} {path}: {}", reply.text());
        }
    }
}

/// `tests/backups/test_identities.py` shows that release 0.3.0 refuses to restore a key with an identity.
#[test]
fn i7_a_server_refuses_what_it_could_misread() {
    let site = Site::new();
    let has_identity = |key: &Key| {
        let stored = site.0.block_on(site.0.memory.client().access_key(&key.id));
        stored.unwrap().unwrap().identity.is_some()
    };
    let shared = site.user("ann", json!({"policies": ["full-access"]}));
    let made = Key::of(&shared.rest(&site.0, "POST", "keys", &json!({})).json());
    let (tenant, plain) = (site.key(json!({"user": "bob"})), site.key(json!({})));
    assert_eq!(
        [&shared, &made, &tenant, &plain].map(has_identity),
        [true, true, false, false]
    );
    site.operate("PATCH", "users/bob", json!({"policies": ["read-access"]}));
    assert!(has_identity(&tenant));

    assert_eq!(site.rights(&shared), "get put list");
    site.edit_row("user/ann", |row| {
        row.replacen('{', r#"{"limit_of_a_later_release":1,"#, 1)
    });
    assert!(shared.send(&site.0, call("GET", "/box/plan")).status >= 400);
}

//! Policies at the REST port: routes, forms, grants and console sessions.

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_objects::server::Server as _;
use serde_json::{Value, json};

use crate::client::{Reply, exchange};
use crate::console::signed_in;
use crate::rest::{request, with_bucket};
use crate::server::Server;
use crate::sign::{Call, call};

const ID: &str = "admin";
const SECRET: &str = "chosen by the operator";

/// A key with the id `admin` was once taken for the admin token, so all tests use that id.
fn with_key() -> Server {
    let server = with_bucket("");
    let key = AccessKey {
        id: ID.into(),
        secret: SECRET.into(),
        name: String::new(),
        created_ms: 1,
        state: KeyState::Enabled,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime
        .block_on(server.memory.client().create_access_key_once(key))
        .unwrap();
    server
}

fn put_json(server: &Server, path: &str, body: &Value) -> Reply {
    request(server, "PUT", path, &[], body.to_string().as_bytes())
}

fn limit(server: &Server) {
    let rights = json!({"rights": ["read", "write"], "buckets": ["things"], "prefix": "ours-"});
    assert_eq!(put_json(server, "/v1/keys/admin/policy", &rights).status, 200);
}

fn by_key(server: &Server, mut call: Call) -> Reply {
    (call.key, call.secret) = (ID.into(), SECRET.into());
    exchange(server.rest, &call.bytes())
}

fn get(server: &Server, path: &str, headers: &str) -> Reply {
    exchange(
        server.rest,
        format!("GET {path} HTTP/1.1\r\nhost: x\r\n{headers}\r\n\r\n").as_bytes(),
    )
}

#[test]
fn a_limited_key_reaches_only_its_prefix() {
    let server = with_key();
    let sees_counts = || by_key(&server, call("GET", "/metrics")).text().contains("things");
    assert!(sees_counts());
    limit(&server);
    assert!(!sees_counts());
    for (key, written, read) in [("ours-a", 201, 200), ("theirs", 403, 403)] {
        let form = format!("--b\r\ncontent-disposition: form-data; name=f; filename=\"{key}\"\r\n\r\n1\r\n--b--\r\n");
        let post =
            call("POST", "/v1/buckets/things/objects/").header("content-type", "multipart/form-data; boundary=b");
        assert_eq!(by_key(&server, post.body(form)).status, written);
        let on = |method, route| call(method, &format!("/v1/buckets/things/{route}/{key}"));
        assert_eq!(by_key(&server, on("POST", "uploads")).status, written);
        for call in [
            on("GET", "objects"),
            on("GET", "meta"),
            on("GET", "chunks"),
            on("GET", "transfers"),
            call("GET", "/v1/buckets/things/objects").query("prefix", key),
            call("GET", "/v1/buckets/things/locate").query("key", key),
            call("GET", "/v1/locate").query("bucket", "things").query("key", key),
            on("DELETE", "objects"),
        ] {
            assert_eq!(by_key(&server, call.clone()).status, read, "{call:?}");
        }
    }
    for path in [
        "cluster",
        "stats",
        "layout",
        "buckets/things",
        "buckets/none",
        "buckets/things/policy",
    ] {
        assert_eq!(
            by_key(&server, call("GET", &format!("/v1/{path}"))).status,
            403,
            "{path}"
        );
    }
}

#[test]
fn sessions_and_grants_have_the_present_rights_of_their_key() {
    let server = with_key();
    request(&server, "PUT", "/v1/buckets/things/objects/a", &[], &vec![1; 1 << 20]);
    let plan = by_key(&server, call("GET", "/v1/buckets/things/transfers/a")).json();
    let grant = format!("authorization: Grant {}", plan["parts"][0]["grant"].as_str().unwrap());
    let cookie = signed_in(&server, json!({"access_key_id": ID, "secret_access_key": SECRET})).unwrap();
    let session = format!("holdfast-console: 1\r\nsec-fetch-site: same-origin\r\ncookie: {cookie}");
    assert_eq!(by_key(&server, call("GET", "/v1/keys")).status, 403);
    assert_eq!(get(&server, "/v1/keys", &session).status, 403);
    let reads = || {
        [
            get(&server, "/v1/transfers/part", &grant).status,
            get(&server, "/console/preview/things/a", &session).status,
        ]
    };
    limit(&server);
    assert_eq!(reads(), [403, 403]);
    let who = get(&server, "/console/session", &session).json();
    assert_eq!((&who["principal"], &who["limited"]), (&json!(ID), &json!(true)));
    request(&server, "DELETE", "/v1/keys/admin/policy", &[], b"");
    assert_eq!(reads(), [200, 200]);
    request(&server, "POST", "/v1/keys/admin/disable", &[], b"");
    assert_eq!(reads(), [403, 401]);
}

#[test]
fn unclear_rights_are_refused() {
    let server = with_key();
    let many: Vec<_> = (0..500).map(|number| format!("bucket-{number}")).collect();
    for rights in [
        json!({"buckets": ["things"]}),
        json!({"policy": ""}),
        json!({"policy": "{}", "rights": ["read"]}),
        json!({"rights": []}),
        json!({"rights": ["read"], "bucket": "things"}),
        json!({"rights": ["read"], "buckets": []}),
        json!({"rights": ["read"], "buckets": many}),
        json!({"rights": ["read"], "until": "2020-01-01T00:00:00Z"}),
        json!({"rights": ["read"], "until": "soon"}),
    ] {
        let created = request(&server, "POST", "/v1/keys", &[], rights.to_string().as_bytes());
        let changed = put_json(&server, "/v1/keys/admin/policy", &rights);
        assert_eq!((created.status, changed.status), (400, 400), "{rights}");
    }
    assert_eq!(put_json(&server, "/v1/keys/admin/policy", &json!({})).status, 400);
}

#[test]
fn a_bucket_becomes_public_only_after_a_confirmation() {
    let server = with_bucket("");
    for (is_confirmed, status) in [(false, 409), (true, 200)] {
        let policy = json!({"public_prefix": "", "confirm_public": is_confirmed});
        assert_eq!(put_json(&server, "/v1/buckets/things/policy", &policy).status, status);
        let bucket = request(&server, "GET", "/v1/buckets/things", &[], b"").json();
        assert_eq!(bucket["public"], is_confirmed);
    }
}

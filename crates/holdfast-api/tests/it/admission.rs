//! A request is authorized before its body is read, and what precedes a file is bounded.
//!
//! A read-only key once filled a node's memory with a form that had no boundary, and blocked the
//! documents of all others by announcing its own to a bucket in which it had no rights.

use std::net::SocketAddr;

use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_objects::server::Server as _;
use holdfast_proto::v1;
use serde_json::json;
use sha2::{Digest, Sha256};
use tonic::Code;

use crate::client::{Client, Reply, exchange};
use crate::grpc::{get_request, header, with_clients};
use crate::rest::with_bucket;
use crate::server::{SECRET, Server};
use crate::sign::{Call, base64, call};

pub const FORM: &str = "multipart/form-data; boundary=B";

/// Adds a key that may do these actions on these resources.
pub fn add_key(server: &Server, id: &str, user: Option<&str>, actions: &[&str], resources: &[&str]) {
    let resources: Vec<_> = resources.iter().map(|name| format!("arn:aws:s3:::{name}")).collect();
    let policy = json!({"Statement": {"Effect": "Allow", "Action": actions, "Resource": resources}});
    let key = AccessKey {
        id: id.into(),
        secret: SECRET.into(),
        name: String::new(),
        created_ms: 1,
        state: KeyState::Enabled,
        policy: Some(policy.to_string().into()),
        user: user.map(Into::into),
        boundary: None,
        expires_s: None,
        identity: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let created = server.memory.client().create_access_key_once(key);
    runtime.unwrap().block_on(created).unwrap();
}

pub fn by(key: &str, mut call: Call) -> Call {
    key.clone_into(&mut call.key);
    call
}

/// A DeleteObjects request for one key, padded with spaces.
pub fn delete_objects(path: &str, key: &str, padding: usize) -> Call {
    let document = format!(
        "<Delete>{}<Object><Key>{key}</Key></Object></Delete>",
        " ".repeat(padding)
    );
    let request = call("POST", path).query("delete", "");
    request
        .header("x-amz-checksum-sha256", &base64(&Sha256::digest(&document)))
        .body(document)
}

/// Sends the head of a request that waits for `100 Continue`, and reads the first response.
pub fn announce(port: SocketAddr, call: Call) -> (Client, Reply) {
    let mut client = Client::connect(port);
    client.send(&call.header("expect", "100-continue").parts().0);
    let reply = client.reply(false).unwrap();
    (client, reply)
}

/// Every kind of request with a body in this bucket, with its port.
fn writes(server: &Server, bucket: &str) -> Vec<(SocketAddr, Call)> {
    let s3 = |method, key: &str| call(method, &format!("/{bucket}{key}"));
    let rest = |method, route: &str| call(method, &format!("/v1/buckets/{bucket}{route}"));
    let upload = "0".repeat(32);
    let of_bucket = "acl cors encryption lifecycle logging notification ownershipControls policy publicAccessBlock \
                     requestPayment tagging website";
    let on_s3 = of_bucket.split(' ').map(|name| s3("PUT", "").query(name, "")).chain([
        s3("POST", "").query("delete", ""),
        s3("PUT", "/k"),
        s3("PUT", "/k").query("tagging", ""),
        s3("PUT", "/k").query("acl", ""),
        s3("POST", "/k").query("uploadId", &upload),
    ]);
    let on_rest = [
        rest("PUT", "/policy"),
        rest("PUT", "/ownership"),
        rest("PUT", "/configurations/cors"),
        rest("POST", "/expirations"),
        rest("POST", "/objects").header("content-type", FORM),
        rest("POST", "/objects/").header("content-type", FORM),
        rest("PUT", "/objects/k"),
        rest("POST", "/uploads/k").query("upload", &upload),
    ];
    let all = on_s3.map(|call| (server.s3, call));
    let all = all.chain(on_rest.map(|call| (server.rest, call)));
    all.map(|(port, call)| (port, call.body("unsent"))).collect()
}

#[test]
fn only_a_request_that_may_be_allowed_is_asked_for_its_body() {
    let server = with_bucket("");
    assert_eq!(call("PUT", "/not-mine").s3(&server).status, 200);
    add_key(&server, "reader", None, &["s3:GetObject"], &["things/*"]);
    add_key(&server, "writer", None, &["s3:*"], &["things", "things/*"]);
    add_key(&server, "guest", Some("bob"), &["s3:*"], &["*"]);
    for (key, bucket, status) in [
        ("writer", "things", 100),
        ("writer", "not-mine", 403),
        ("writer", "missing", 403),
        ("reader", "things", 403),
        ("guest", "things", 403),
    ] {
        for (port, call) in writes(&server, bucket) {
            let reply = announce(port, by(key, call.clone())).1;
            assert_eq!(reply.status, status, "{key}: {call:?}: {}", reply.text());
        }
    }
    for (port, call) in [
        (server.s3, call("PUT", "/not-mine").body("unsent")),
        (server.s3, call("PUT", "/not-mine/empty")),
        (server.rest, call("PUT", "/v1/buckets/not-mine").body("unsent")),
        (server.rest, call("PUT", "/v1/buckets/not-mine/objects/empty")),
    ] {
        assert_eq!(announce(port, by("writer", call.clone())).1.status, 403, "{call:?}");
    }
}

/// The keys of these requests are in their bodies, so their heads alone would match no pattern.
#[test]
fn a_right_to_some_keys_is_enough_to_send_the_body() {
    let server = with_bucket("");
    for (key, pattern) in [
        ("prefix", "things/ours/*"),
        ("suffix", "*.tmp"),
        ("both", "th*/ours/a.???"),
    ] {
        add_key(&server, key, None, &["s3:DeleteObject"], &[pattern]);
        let reply = by(key, delete_objects("/things", "ours/a.tmp", 0)).s3(&server);
        assert!(reply.text().contains("<Deleted>"), "{key}: {}", reply.text());
    }
}

#[test]
fn unsigned_writes_are_judged_as_those_of_a_stranger() {
    let server = with_bucket("");
    for target in ["PUT /things/k", "PUT /things?cors", "POST /things?delete", "PUT /new"] {
        let head = format!("{target} HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 9\r\n\r\n");
        assert_eq!(exchange(server.s3, head.as_bytes()).code(), "AccessDenied", "{target}");
    }
    let fields = "--B\r\ncontent-disposition: form-data; name=key\r\n\r\nk\r\n\
                  --B\r\ncontent-disposition: form-data; name=file\r\n\r\n";
    let form =
        format!("POST /things HTTP/1.1\r\nhost: x\r\ncontent-type: {FORM}\r\ncontent-length: 999\r\n\r\n{fields}");
    let reply = exchange(server.s3, form.as_bytes());
    assert!(reply.text().contains("may not s3:PutObject"), "{}", reply.text());
    assert_eq!(reply.header("x-holdfast-reason"), Some("action-denied"));
}

#[test]
fn a_rest_form_has_at_most_64_kib_before_and_after_its_file() {
    let server = with_bucket("");
    let part = "--B\r\ncontent-disposition: form-data; name=f; filename=k\r\n\r\n";
    let junk = "x".repeat(200_000);
    let post = |body: String| {
        let form = call("POST", "/v1/buckets/things/objects").header("content-type", FORM);
        form.body(body).bytes()
    };
    for start in [
        String::new(),
        "--B\r\nendless: ".to_owned(),
        format!("{part}file\r\n--B\r\nendless: "),
        format!("{part}file\r\n--B--\r\n"),
    ] {
        let request = post(start.clone() + &junk);
        // The end never arrives, so only a limit can cause an answer.
        let reply = exchange(server.rest, &request[..request.len() - 1]);
        assert_eq!(reply.status, 400, "{start}");
        assert!(reply.text().contains("64 KiB"), "{}", reply.text());
    }
    assert_eq!(call("GET", "/things/k").s3(&server).status, 404);
    let long_preamble = format!("{}\r\n{part}{junk}\r\n--B--\r\n", &junk[..40_000]);
    assert_eq!(exchange(server.rest, &post(long_preamble)).status, 201);
    assert_eq!(call("GET", "/things/k").s3(&server).text(), junk);
}

#[test]
fn a_grpc_message_without_reserved_memory_has_at_most_64_kib() {
    let (server, long) = (with_bucket(""), "k".repeat(200_000));
    with_clients(&server, async |mut clients| {
        let refused = clients.get(get_request(&long)).await.unwrap_err();
        assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
        let sized = |size| v1::PutHeader {
            size: Some(size),
            ..header("k")
        };
        for (header, body) in [(header(&long), ""), (sized(1), &long)] {
            let refused = clients.put(header, body.as_bytes()).await.unwrap_err();
            assert_eq!(crate::grpc::detail(&refused, "holdfast-error"), "message_too_large");
        }
        clients.put(sized(200_000), long.as_bytes()).await.unwrap();
    });
}

/// The SDK would otherwise fall back to the words of the answer, and so hide a reason that is missing.
#[test]
fn rest_names_the_reasons_on_which_clients_branch() {
    let server = with_bucket("");
    add_key(&server, "limited", None, &["s3:GetObject"], &["things/*"]);
    let refused = exchange(server.rest, &by("limited", call("GET", "/v1/remotes/old/key")).bytes());
    assert_eq!(refused.header("x-holdfast-reason"), Some("not-operator"));
    for path in [
        "/v1/buckets/missing",
        "/v1/buckets/things/objects/missing",
        "/v1/missing",
    ] {
        let reply = crate::rest::request(&server, "GET", path, &[], b"");
        assert!(reply.json()["what_to_do"].as_str().unwrap().contains("/v1/"), "{path}");
        assert_eq!(reply.header("x-holdfast-reason"), Some("advice-names-route"), "{path}");
    }
}

//! Browser forms: POST uploads under a signed policy, as SDKs make them and browsers send them.

use std::time::SystemTime;

use serde_json::{Value, json};

use crate::client::{Reply, exchange};
use crate::server::{KEY, SECRET, Server};
use crate::sign::{amz_date, base64, call, hex, hmac};

const BOUNDARY: &str = "----FormBoundary";

/// Posts a file through a form whose policy has these conditions beside those of the signature.
fn post(server: &Server, conditions: &[Value], fields: &[(&str, &str)], file: &str, content: &str) -> Reply {
    let date = amz_date(SystemTime::now());
    let scope = format!("{}/us-east-1/s3/aws4_request", &date[..8]);
    let credential = format!("{KEY}/{scope}");
    let mut conditions = conditions.to_vec();
    conditions.extend([
        json!({"bucket": "things"}),
        json!({"x-amz-algorithm": "AWS4-HMAC-SHA256"}),
        json!({"x-amz-credential": credential}),
        json!({"x-amz-date": date}),
    ]);
    let policy = json!({"expiration": "2999-01-01T00:00:00Z", "conditions": conditions});
    let policy = base64(policy.to_string().as_bytes());
    let key = scope
        .split('/')
        .fold(format!("AWS4{SECRET}").into_bytes(), |key, part| {
            hmac(&key, part.as_bytes())
        });
    let signature = hex(&hmac(&key, policy.as_bytes()));
    let signed = [
        ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
        ("x-amz-credential", &credential),
        ("x-amz-date", &date),
        ("policy", &policy),
        ("x-amz-signature", &signature),
    ];
    let mut body = String::new();
    for (name, value) in fields.iter().chain(&signed) {
        body.push_str(&format!(
            "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n"
        ));
    }
    body.push_str(&format!(
        "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"file\"{file}\r\nContent-Type: text/plain\r\n\r\n{content}\r\n--{BOUNDARY}--\r\n"
    ));
    let head = format!(
        "POST /things HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: multipart/form-data; boundary={BOUNDARY}\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    exchange(server.s3, (head + &body).as_bytes())
}

fn with_bucket() -> Server {
    let server = Server::start();
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    server
}

/// Visitors who uploaded through one form, with the key `in/${filename}`, replaced each other's
/// files: the server took the variable literally. S3 puts the name of the file there, without
/// directories, and does so in every field.
#[test]
fn a_form_stores_each_file_under_its_own_name() {
    let server = with_bucket();
    let conditions = [
        json!(["starts-with", "$key", "in/"]),
        json!(["starts-with", "$x-amz-meta-name", ""]),
    ];
    let fields = [
        ("key", "in/${filename}"),
        ("x-amz-meta-name", "${filename}, ${filename}"),
    ];
    for (sent, name) in [
        ("a.txt", "a.txt"),
        ("b.txt", "b.txt"),
        ("C:\\photos\\kelp 1.jpg", "kelp 1.jpg"),
        ("album/sea/ü.png", "ü.png"),
    ] {
        let content = format!("${{filename}} from {sent}");
        let reply = post(
            &server,
            &conditions,
            &fields,
            &format!("; filename=\"{sent}\""),
            &content,
        );
        assert_eq!(reply.status, 204, "{sent}: {}", reply.text());
        let stored = call("GET", &format!("/things/in/{name}")).s3(&server);
        assert_eq!(
            (stored.status, stored.text()),
            (200, content),
            "the file itself stays as it is"
        );
        let mut response = format!("{name}, {name}");
        if !name.is_ascii() {
            response = format!("=?UTF-8?B?{}?=", base64(response.as_bytes()));
        }
        assert_eq!(stored.header("x-amz-meta-name"), Some(response.as_str()));
    }
    let nameless = post(&server, &conditions, &fields, "", "x");
    assert_eq!(nameless.status, 204, "{}", nameless.text());
    assert_eq!(call("GET", "/things/in/").s3(&server).text(), "x");
    assert_eq!(call("GET", "/things/in/${filename}").s3(&server).status, 404);
}

/// A policy is about the key under which the file will be stored.
#[test]
fn a_policy_is_held_to_the_name_of_the_file() {
    let server = with_bucket();
    let conditions = [json!(["starts-with", "$key", "in/2026-"])];
    let fields = [("key", "in/${filename}")];
    let upload = |name: &str| post(&server, &conditions, &fields, &format!("; filename=\"{name}\""), "x").status;
    assert_eq!(upload("2026-kelp.jpg"), 204);
    assert_eq!(upload("2025-kelp.jpg"), 403);
    assert_eq!(call("GET", "/things/in/2025-kelp.jpg").s3(&server).status, 404);
}

/// Fields are expanded before the signature is checked, so anybody could fill the memory of a node
/// with a small form that names its file often.
#[test]
fn fields_that_grow_beyond_their_limit_are_refused() {
    let server = with_bucket();
    let conditions = [
        json!(["starts-with", "$key", ""]),
        json!(["starts-with", "$x-amz-meta-a", ""]),
    ];
    let many = "${filename}".repeat(5_000);
    let fields = [("key", "k"), ("x-amz-meta-a", many.as_str())];
    let name = "n".repeat(50_000);
    let reply = post(&server, &conditions, &fields, &format!("; filename=\"{name}\""), "x");
    assert_eq!((reply.status, reply.code().as_str()), (400, "MalformedPOSTRequest"));
}

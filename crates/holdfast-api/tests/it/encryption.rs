//! What clients see of server-side encryption: key ids, ETags, refusals, and the state of the master key.

use std::thread;

use crate::client::{Reply, exchange};
use crate::rest::request;
use crate::server::Server;
use crate::sign::{Call, base64, call};

pub const SSE: &str = "x-amz-server-side-encryption";
pub const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub const ARN: &str = "arn:aws:kms:us-east-1:000000000000:key/k";
pub const BY_DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>k</KMSMasterKeyID>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
const PUBLIC: &str = r#"{"Version": "2012-10-17", "Statement":
    [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::two/*"}]}"#;

pub fn named(call: Call, id: &str) -> Call {
    call.header(SSE, "aws:kms").header(KEY_ID, id)
}

/// With the key of 32 zeros, or of 32 ones.
pub fn of_customer(call: Call, byte: u8) -> Call {
    let md5 = ["cLyPS3KoaSFGi/joRB3OUQ==", "4Funlf7OsLF0HL+vKU+fkg=="][usize::from(byte)];
    call.header(&format!("{SSE}-customer-algorithm"), "AES256")
        .header(&format!("{SSE}-customer-key"), &base64(&[byte; 32]))
        .header(&format!("{SSE}-customer-key-md5"), md5)
}

pub fn ok(call: Call, server: &Server) -> Reply {
    let reply = call.s3(server);
    assert!((200..300).contains(&reply.status), "{}", reply.text());
    reply
}

fn outcome(reply: &Reply) -> String {
    format!("{} {}", reply.status, reply.code())
}

#[test]
fn encrypted_objects_answer_as_in_aws() {
    let server = &Server::start();
    ok(call("PUT", "/one"), server);
    ok(call("PUT", "/two"), server);
    ok(call("PUT", "/one/plain").body("kelp"), server);
    let onto_itself = || call("PUT", "/one/plain").header("x-amz-copy-source", "one/plain");
    assert_eq!(outcome(&onto_itself().s3(server)), "400 InvalidRequest");
    thread::scope(|scope| {
        scope.spawn(|| ok(call("PUT", "/one").query("encryption", "").body(BY_DEFAULT), server));
        scope.spawn(|| {
            ok(call("PUT", "/two").query("policy", "").body(PUBLIC), server);
            ok(of_customer(call("PUT", "/two/customer"), 0), server);
        });
        assert_eq!(request(server, "PUT", "/v1/encryption-keys/k", &[], b"").status, 200);
    });
    ok(onto_itself(), server);
    let copied = ok(call("GET", "/one/plain"), server);
    assert_eq!((copied.text().as_str(), copied.header(KEY_ID)), ("kelp", Some("k")));

    a_requested_key_is_shown_by_its_arn(server);
    an_etag_says_nothing_of_another_object(server);
    a_part_needs_the_key_of_its_upload(server);
    a_named_key_serves_no_stranger(server);
    metadata_outlive_a_named_key(server);
}

fn a_requested_key_is_shown_by_its_arn(server: &Server) {
    let foreign = "arn:aws:kms:eu-west-1:123456789012:key/k";
    for (id, shown) in [
        ("k", ARN),
        ("alias/k", ARN),
        ("arn:aws:kms:x:1:alias/k", ARN),
        (foreign, foreign),
    ] {
        let copy = call("PUT", "/two/copy").header("x-amz-copy-source", "two/k");
        for call in [
            named(call("PUT", "/two/k").body("kelp"), id),
            call("GET", "/two/k"),
            call("HEAD", "/two/k"),
            named(copy, id),
            named(call("POST", "/two/k").query("uploads", ""), id),
        ] {
            assert_eq!(ok(call, server).header(KEY_ID), Some(shown), "{id}");
        }
    }
}

/// Equal bodies had equal ETags, so a team could test guesses at another team's object.
fn an_etag_says_nothing_of_another_object(server: &Server) {
    let kinds: [fn(Call) -> Call; 2] = [|call| named(call, "k"), |call| of_customer(call, 0)];
    for (encrypted, of_part) in kinds.into_iter().zip([|call| call, kinds[1]]) {
        let etag = |call: Call| ok(call.body("guess"), server).header("etag").unwrap().to_owned();
        let mut etags = Vec::from(["/one/a", "/one/b", "/two/a"].map(|path| etag(encrypted(call("PUT", path)))));
        assert_eq!(etag(encrypted(call("PUT", "/one/a"))), etags[0], "a retry");
        for _ in 0..2 {
            let upload = ok(encrypted(call("POST", "/one/a").query("uploads", "")), server);
            let id = upload.element("UploadId").unwrap();
            let part = || {
                etag(of_part(
                    call("PUT", "/one/a").query("uploadId", &id).query("partNumber", "1"),
                ))
            };
            assert_eq!(part(), part(), "a retry");
            etags.push(part());
        }
        etags.sort();
        etags.dedup();
        assert_eq!(etags.len(), 5);
    }
}

fn a_part_needs_the_key_of_its_upload(server: &Server) {
    let upload = ok(of_customer(call("POST", "/two/parts").query("uploads", ""), 0), server);
    let id = upload.element("UploadId").unwrap();
    let part = || {
        call("PUT", "/two/parts")
            .query("uploadId", &id)
            .query("partNumber", "1")
    };
    for (call, expected) in [
        (part(), "400 InvalidRequest"),
        (part().header("x-amz-copy-source", "two/k"), "400 InvalidRequest"),
        (call("GET", "/two/parts").query("uploadId", &id), "400 InvalidRequest"),
        (call("GET", "/two/customer"), "403 AccessDenied"),
    ] {
        assert_eq!(outcome(&of_customer(call, 1).s3(server)), expected);
    }
    assert_eq!(of_customer(call("HEAD", "/two/customer"), 1).s3(server).status, 403);
    assert_eq!(call("HEAD", "/two/customer").s3(server).status, 400);
}

fn a_named_key_serves_no_stranger(server: &Server) {
    ok(call("PUT", "/two/default").header(SSE, "aws:kms"), server);
    ok(call("PUT", "/two/public").header(SSE, "AES256"), server);
    for (method, key, status) in [
        ("GET", "k", 400),
        ("HEAD", "k", 400),
        ("GET", "default", 400),
        ("GET", "public", 200),
    ] {
        let unsigned = format!("{method} /two/{key} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n");
        assert_eq!(
            exchange(server.s3, unsigned.as_bytes()).status,
            status,
            "{method} {key}"
        );
    }
}

fn metadata_outlive_a_named_key(server: &Server) {
    assert_eq!(request(server, "DELETE", "/v1/encryption-keys/k", &[], b"").status, 200);
    assert_eq!(ok(call("HEAD", "/two/k"), server).header("content-length"), Some("4"));
    assert_eq!(
        request(server, "HEAD", "/v1/buckets/two/objects/k", &[], b"").status,
        200
    );
    let with_checksum = call("HEAD", "/two/k").header("x-amz-checksum-mode", "ENABLED");
    assert_eq!(with_checksum.s3(server).status, 400);
    assert_eq!(outcome(&call("GET", "/two/k").s3(server)), "400 KMS.NotFoundException");
}

#[test]
fn a_missing_key_file_is_an_alarm_and_stops_a_replacement() {
    let path = std::env::temp_dir().join(format!("holdfast-no-master-key-{}", std::process::id()));
    let server = &Server::start_with(|config| config.master_key_file = Some(path));
    let status = request(server, "GET", "/v1/cluster", &[], b"").json();
    assert_eq!(status["findings"][0]["kind"], "master_key_file_changed");
    assert_eq!(
        (&status["level"], &status["verdict"]),
        (&"alarm".into(), &"degraded".into())
    );
    let metrics = request(server, "GET", "/metrics", &[], b"").text();
    assert!(metrics.contains("holdfast_health_finding{kind=\"master_key_file_changed\"} 1"));
    assert_eq!(request(server, "GET", "/health/ready", &[], b"").status, 200);
    for (name, body, error) in [
        ("master-key", "{}", "master_key_not_shared"),
        ("master-key", r#"{"give_up": true}"#, "master_key_not_lost"),
        ("share-links", r#"{"give_up": true}"#, "bad_request"),
    ] {
        let refusal = request(
            server,
            "POST",
            &format!("/v1/secrets/{name}/replace"),
            &[],
            body.as_bytes(),
        );
        assert_eq!(refusal.json()["error"], error);
    }
}

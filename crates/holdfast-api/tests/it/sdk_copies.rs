//! The copies and moves of the Rust client, on which `cp`, `sync` and `mv` are built.

use std::sync::Arc;

use holdfast_client::HfUri;
use holdfast_client::connection::{Credentials, Endpoints};
use holdfast_client::s3::S3Client;
use holdfast_client::transfer::{MoveOutcome, ObjectMover, Progress, TransferClient};
use serde_json::json;

use crate::compatibility::drop_slashes;
use crate::encryption::{BY_DEFAULT, KEY_ID, SSE, ok};
use crate::rest::request;
use crate::server::{KEY, SECRET, Server};
use crate::sign::call;
use crate::teams::{add_key, block_on};

fn with_encrypted_object() -> (Server, Endpoints) {
    let server = Server::start();
    ok(call("PUT", "/box"), &server);
    ok(call("PUT", "/box/a").header(SSE, "AES256").body("kelp"), &server);
    let endpoints = Endpoints::parse(&format!("http://{}", server.s3)).unwrap();
    (server, endpoints)
}

fn move_key(endpoints: &Endpoints, from: &str, to: &str) -> Option<MoveOutcome> {
    let mover = ObjectMover::new(endpoints, Credentials::new(KEY, SECRET), true).unwrap();
    let [from, to] = [from, to].map(|key| HfUri::new("box", key));
    block_on(mover.move_object(&from, &to, &Progress::default())).ok()
}

#[test]
fn a_move_between_two_spellings_of_one_key_keeps_the_object() {
    let (server, endpoints) = with_encrypted_object();
    assert_eq!(drop_slashes(&server), 200);
    for (from, to) in [("/a", "a"), ("a", "/a")] {
        assert_eq!(move_key(&endpoints, from, to), None);
        assert_eq!(ok(call("GET", "/box/a"), &server).body, b"kelp");
    }
}

/// Each move of a new object slept until its second was over, so a copy never had the date of its source.
#[test]
fn a_move_does_not_wait_for_the_next_second() {
    let (server, endpoints) = with_encrypted_object();
    let date = |key| {
        ok(call("HEAD", &format!("/box/{key}")), &server)
            .header("last-modified")
            .map(str::to_owned)
    };
    let mut moves = [("a", "b"), ("b", "a")].into_iter().cycle().take(30);
    assert!(moves.any(|(from, to)| {
        let before = date(from);
        assert_eq!(move_key(&endpoints, from, to), Some(MoveOutcome::Moved { bytes: 4 }));
        date(to) == before
    }));
}

/// A client that could not read the bucket's encryption asked for SSE-S3, which overrode the owner's key.
#[test]
fn a_copy_gets_the_default_key_that_its_client_may_not_read() {
    let (server, endpoints) = with_encrypted_object();
    assert_eq!(request(&server, "PUT", "/v1/encryption-keys/k", &[], b"").status, 200);
    ok(call("PUT", "/keyed"), &server);
    ok(call("PUT", "/keyed").query("encryption", "").body(BY_DEFAULT), &server);
    let rights = json!([
        { "Effect": "Allow", "Action": "*", "Resource": "*" },
        { "Effect": "Deny", "Action": "s3:GetEncryptionConfiguration", "Resource": "*" },
    ]);
    add_key(&server, "app", None, Some(rights));
    for (bucket, kind, key) in [("keyed", "aws:kms", Some("k")), ("box", "AES256", None)] {
        let s3 = Arc::new(S3Client::new(&endpoints, Credentials::new("app", "app")).unwrap());
        let (from, to) = (HfUri::new("box", "a"), HfUri::new(bucket, "copy"));
        block_on(TransferClient::new(Arc::clone(&s3), 1).relay(&s3, &from, &to, &Progress::default())).unwrap();
        let copy = ok(call("HEAD", &format!("/{bucket}/copy")), &server);
        assert_eq!((copy.header(SSE), copy.header(KEY_ID)), (Some(kind), key));
        let uploads = ok(call("GET", &format!("/{bucket}")).query("uploads", ""), &server);
        assert!(!uploads.text().contains("<Upload>"));
    }
}

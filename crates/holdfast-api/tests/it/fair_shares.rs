//! A tenant that takes all it can get leaves room for the others.

use holdfast_node::runtime::BODY_BYTES_MAX;

use crate::admission::{add_key, announce, by, delete_objects};
use crate::client::{Client, exchange};
use crate::server::Server;
use crate::sign::call;

/// `red1` and `red2` are keys of the user red, who has the bucket `red`. `blue` has the bucket `blue`.
fn with_two_teams(server: Server) -> Server {
    for (key, user) in [("red1", "red"), ("red2", "red"), ("blue", "blue")] {
        add_key(&server, key, Some(user), &["s3:*"], &["*"]);
        assert_eq!(by(key, call("PUT", &format!("/{user}"))).s3(&server).status, 200);
    }
    server
}

#[test]
fn one_user_gets_three_quarters_of_the_request_permits() {
    let server = with_two_teams(Server::start_with(|config| config.limits.connections_max = 64));
    let put = |key| announce(server.s3, by(key, call("PUT", "/red/k").body("unsent")));
    let held: Vec<_> = (0..48).map(|_| put("red1")).collect();
    assert!(held.iter().all(|(_, reply)| reply.status == 100));
    let (mut refused, reply) = put("red2");
    assert_eq!(reply.code(), "SlowDown");
    assert!(refused.is_closed());
    for (key, status) in [("red2", 503), ("blue", 200)] {
        let on_rest = by(key, call("GET", "/v1/buckets"));
        assert_eq!(exchange(server.rest, &on_rest.bytes()).status, status);
    }
    assert_eq!(by("blue", call("PUT", "/blue/k").body("x")).s3(&server).status, 200);
}

/// Uploads that never sent a byte once took all memory for bodies, whoever began them.
#[test]
fn stalled_uploads_leave_memory_to_another_team() {
    let server = with_two_teams(Server::start());
    let put = |key, path| {
        let (head, _) = by(key, call("PUT", path).body(vec![0; 8 << 20]))
            .header("expect", "100-continue")
            .parts();
        head
    };
    let (red, blue) = (put("red1", "/red/k"), put("blue", "/blue/k"));
    // Each reserves 6 MiB, so these would take the whole pool. Three quarters of them fit.
    let count = BODY_BYTES_MAX / 2 / (6 << 20);
    let stall = |number| {
        let mut client = Client::connect(server.s3);
        client.send(&red);
        if number < count * 3 / 4 {
            assert_eq!(client.reply(false).unwrap().status, 100);
        }
        client
    };
    let _stalled: Vec<_> = (0..count).map(stall).collect();
    assert_eq!(exchange(server.s3, &blue).status, 100);
}

/// Sixteen documents of 4 MiB once took the whole budget, even if only one byte of each was sent.
#[test]
fn stalled_documents_leave_memory_to_another_team() {
    let server = with_two_teams(Server::start());
    let (head, body) = by("red1", call("PUT", "/red").query("cors", ""))
        .header("expect", "100-continue")
        .body(vec![b' '; 4 << 20])
        .parts();
    let stall = |bytes: usize| {
        let mut client = Client::connect(server.s3);
        client.send(&head);
        assert_eq!(client.reply(false).unwrap().status, 100);
        client.send(&body[..bytes]);
        client
    };
    let delete = |key, path| by(key, delete_objects(path, "k", 100_000)).s3(&server).status;
    let _announced = [1; 20].map(stall);
    assert_eq!(delete("red2", "/red"), 200, "announcing a document reserves nothing");
    let _begun = [70_000; 20].map(stall);
    assert_eq!(delete("blue", "/blue"), 200);
}

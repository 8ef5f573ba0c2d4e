//! Timeouts, connection limits and shutdown.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use holdfast_api::frontends::Frontends;
use holdfast_api::http::ApiConfig;
use holdfast_objects::server::MemoryNode;

use crate::client::{Client, exchange};
use crate::server::{KEY, SECRET, Server, TOKEN};
use crate::sign::call;

/// Sends a minimal request to REST.
const LIVE: &[u8] = b"GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n";

#[test]
fn a_client_that_stops_sending_is_told_and_stores_nothing() {
    let server = Server::start_with(|config| config.limits.body_idle_timeout = Duration::from_millis(300));
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    let (head, body) = call("PUT", "/things/k").body(vec![7; 1_000]).parts();
    let mut client = Client::connect(server.s3);
    client.send(&head);
    client.send(&body[..500]);
    let started = Instant::now();
    let reply = client.reply(false).unwrap();
    assert_eq!((reply.status, reply.code().as_str()), (400, "RequestTimeout"));
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(call("GET", "/things/k").s3(&server).status, 404);
}

#[test]
fn a_client_that_never_ends_its_headers_is_closed() {
    let server = Server::start_with(|config| config.limits.header_timeout = Duration::from_millis(300));
    for port in [server.s3, server.rest] {
        let mut client = Client::connect(port);
        client.send(b"GET / HTTP/1.1\r\nhost: x\r\n");
        let started = Instant::now();
        if let Some(reply) = client.reply(false) {
            assert_eq!(reply.status, 408);
        }
        assert!(client.is_closed());
        assert!(started.elapsed() < Duration::from_secs(5));
    }
}

/// The detection of HTTP/2 had no timeout. A client that sent nothing, or a part of HTTP/2's
/// preface, kept its connection for ever.
#[test]
fn clients_that_send_nothing_are_disconnected() {
    let server = Server::start_with(|config| config.limits.header_timeout = Duration::from_millis(300));
    for greeting in [&b""[..], b"PRI * HTTP/2.0\r\n"] {
        let mut client = Client::connect(server.rest);
        client.send(greeting);
        let started = Instant::now();
        assert!(client.is_closed());
        assert!(started.elapsed() < Duration::from_secs(5), "after {greeting:?}");
    }
}

/// Opens this many connections, sends a request on each, and keeps them open.
fn hold(port: SocketAddr, request: &[u8], count: usize) -> Vec<Client> {
    let held = (0..count).map(|_| {
        let mut client = Client::connect(port);
        client.send(request);
        assert_eq!(client.reply(false).unwrap().status, 200);
        client
    });
    held.collect()
}

#[test]
fn one_connection_too_many_is_turned_away_with_a_reason() {
    let server = Server::start_with(|config| config.limits.connections_max = 2);
    let held = hold(server.s3, &call("GET", "/").bytes(), 2);
    let reply = exchange(server.s3, &call("GET", "/").bytes());
    assert_eq!((reply.status, reply.code().as_str()), (503, "SlowDown"));
    assert_eq!(reply.header("retry-after"), Some("1"));
    let reply = exchange(server.rest, LIVE);
    assert_eq!(
        (reply.status, reply.json()["error"].as_str()),
        (503, Some("overloaded"))
    );
    assert_eq!(reply.header("retry-after"), Some("1"));
    drop(held);
    let deadline = Instant::now() + Duration::from_secs(10);
    while exchange(server.s3, &call("GET", "/").bytes()).status != 200 {
        assert!(Instant::now() < deadline, "the places were never given back");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Clients that waited for the import at a start could take every connection, and so lock that import out.
#[test]
fn held_requests_leave_the_private_ports_open() {
    let any = vec![SocketAddr::from(([127, 0, 0, 1], 0))];
    let mut config = ApiConfig {
        s3_addresses: any.clone(),
        rest_addresses: any,
        ..ApiConfig::default()
    };
    config.limits.connections_max = 1;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let binding = Frontends::bind(config, MemoryNode::start(KEY, SECRET));
    let mut frontends = runtime.block_on(binding).unwrap();
    let private = runtime.block_on(frontends.hold_requests()).unwrap();
    let public = frontends.s3_addresses()[0];
    runtime.spawn(frontends.run(Box::pin(std::future::pending())));

    let request = call("GET", "/").bytes();
    let mut waiting = Client::connect(public);
    waiting.send(&request);
    assert_eq!(exchange(public, &request).status, 503);
    assert_eq!(exchange(private.s3, &request).status, 200);
    private.hold.release();
    assert_eq!(waiting.reply(false).unwrap().status, 200);
}

/// Operators must be able to reach a node whose S3 port is flooded.
#[test]
fn s3_reserves_connections_for_rest() {
    let server = Server::start_with(|config| config.limits.connections_max = 32);
    let held = hold(server.s3, &call("GET", "/").bytes(), 30);
    assert_eq!(exchange(server.s3, &call("GET", "/").bytes()).status, 503);
    assert_eq!(exchange(server.rest, LIVE).status, 200);
    drop(held);
}

/// Connections to REST need no credentials. They could block all S3 clients.
#[test]
fn rest_reserves_connections_for_s3() {
    let server = Server::start_with(|config| config.limits.connections_max = 32);
    let held = hold(server.rest, LIVE, 24);
    assert_eq!(exchange(server.rest, LIVE).status, 503);
    assert_eq!(exchange(server.s3, &call("GET", "/").bytes()).status, 200);
    drop(held);
}

/// Documents and the fields of forms are held whole, so a client must not keep memory by pausing.
#[test]
fn a_document_or_form_that_stalls_is_refused() {
    let server = Server::start_with(|config| config.limits.body_idle_timeout = Duration::from_millis(200));
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    let form = call("POST", "/things").header("content-type", "multipart/form-data; boundary=a");
    for request in [call("POST", "/things").query("delete", ""), form] {
        let mut client = Client::connect(server.s3);
        client.send(&request.body("never sent").parts().0);
        let started = Instant::now();
        assert_eq!(client.reply(false).unwrap().code(), "RequestTimeout");
        assert!(client.is_closed());
        assert!(started.elapsed() < Duration::from_secs(5));
    }
}

#[test]
fn stopping_finishes_what_is_under_way_and_takes_nothing_new() {
    let mut server = Server::start();
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    let (head, body) = call("PUT", "/things/k")
        .header("expect", "100-continue")
        .body("slowly")
        .parts();
    let mut under_way = Client::connect(server.s3);
    under_way.send(&head);
    // Sent when the handler starts to read the body. From here on, the put is running.
    assert_eq!(under_way.reply(false).unwrap().status, 100);
    let mut idle = Client::connect(server.s3);
    idle.send(&call("GET", "/").bytes());
    assert_eq!(idle.reply(false).unwrap().status, 200);
    server.tell_to_stop();
    assert!(idle.is_closed(), "an idle connection outlived the server");
    under_way.send(&body);
    assert_eq!(under_way.reply(false).unwrap().status, 200);
    server.wait_stopped();
    assert!(std::net::TcpStream::connect(server.s3).is_err());
}

#[test]
fn stopping_does_not_wait_for_ever() {
    let mut server = Server::start_with(|config| config.limits.drain_timeout = Duration::from_millis(300));
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    let (head, _) = call("PUT", "/things/k")
        .header("expect", "100-continue")
        .body("never")
        .parts();
    let mut under_way = Client::connect(server.s3);
    under_way.send(&head);
    assert_eq!(under_way.reply(false).unwrap().status, 100);
    let started = Instant::now();
    server.tell_to_stop();
    server.wait_stopped();
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[test]
fn requests_are_counted() {
    let server = Server::start();
    assert_eq!(call("PUT", "/counted-bucket").s3(&server).status, 200);
    let page = exchange(server.rest, b"GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n").text();
    let line = "holdfast_requests_total{front_end=\"s3\",operation=\"CreateBucket\",status=\"200\"}";
    assert!(page.contains(line), "{page}");
    assert!(page.contains("holdfast_request_seconds_bucket"), "{page}");
    let rest = format!("GET /v1/cluster HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {TOKEN}\r\n\r\n");
    assert_eq!(exchange(server.rest, rest.as_bytes()).status, 200);
}

//! Failures that once named another cause than the real one.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::process::Process;
use crate::scratch::stdout;

const KEY: &str = "AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret";

/// The URL of a server that gives every request this answer, with a clock that is off by `ahead_s`.
fn answering(status: u16, ahead_s: i64, body: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let lines = BufReader::new(&connection).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            let date = holdfast_s3::encoding::time::http_date(
                (jiff::Timestamp::now().as_second() + ahead_s).unsigned_abs() * 1_000,
            );
            let _ = write!(
                connection,
                "HTTP/1.1 {status} X\r\ndate: {date}\r\nconnection: close\r\n\r\n{body}"
            );
        }
    });
    url
}

#[test]
fn an_answer_wins_over_a_refused_connection() {
    let client = Process::new("answer-wins");
    let dead = format!("http://{}", client.address(0));
    let s3 = answering(
        503,
        0,
        "<Error><Code>SlowDown</Code><Message>a disk is full</Message></Error>",
    );
    client.says(
        &format!("{KEY} ls --endpoints {s3},{s3},{dead}"),
        4,
        &["a disk is full"],
    );
    let (s3, rest) = (
        answering(200, 0, ""),
        answering(503, 0, r#"{"message": "a disk is full"}"#),
    );
    client.says(
        &format!("{KEY} share b/k --endpoint {s3} --rest-endpoints {rest},{dead}"),
        4,
        &["a disk is full"],
    );
}

#[test]
fn a_wrong_clock_is_named() {
    let (client, found) = (Process::new("clock"), answering(200, 0, ""));
    for (ahead_s, expected) in [
        (7_200, "120 minutes behind"),
        (-7_200, "120 minutes ahead"),
        (60, "check "),
    ] {
        let url = answering(403, ahead_s, "<Error><Code>AccessDenied</Code></Error>");
        for command in [
            "ls --endpoint",
            "stat b/k --endpoint",
            &format!("share b/k --endpoint {found} --rest-endpoint"),
        ] {
            client.says(&format!("{KEY} {command} {url}"), 5, &[expected]);
        }
    }
}

#[test]
fn each_port_shows_the_way_to_the_other() {
    let mut node = Process::new("ports");
    node.start("server");
    let [s3, rest] = [0, 1].map(|offset| format!("http://{}", node.address(offset)));
    node.scratch.write("file", "text");
    for command in [
        "ls",
        "ls metrics",
        "ls console",
        "mb aaa",
        "stat aaa/k",
        "cat aaa/k",
        "cp file hf://aaa/k",
    ] {
        node.says(&format!("{command} --endpoint {rest}"), 2, &["not for S3", &s3]);
    }
    let signed = "authorization: AWS4-HMAC-SHA256 Credential=x";
    let refusal = node.get(1, "/", signed);
    assert!(
        refusal.contains("<Code>InvalidRequest</Code>") && refusal.contains(&format!("{s3}</Message>")),
        "{refusal}"
    );
    assert!(node.get(1, "/metrics", signed).starts_with("HTTP/1.1 200"));
    node.says(&format!("key list --rest-endpoint {s3}"), 1, &["not for REST"]);
    node.says(
        &format!("ls --endpoint {}", answering(200, 0, "<html>")),
        1,
        &["not an S3 document"],
    );

    let browser = "accept: text/html,*/*";
    assert!(
        node.get(0, "/", browser)
            .contains(&format!("Location: {rest}/console/\r\n"))
    );
    for (target, header, status) in [("/", "accept: */*", 403), ("/aaa/page.html", browser, 404)] {
        assert!(
            node.get(0, target, header).starts_with(&format!("HTTP/1.1 {status}")),
            "{target}"
        );
    }
    node.start("server --rest-advertise https://console.example.org");
    assert!(
        node.get(0, "/", browser)
            .contains("Location: https://console.example.org/console/\r\n")
    );
}

#[test]
fn the_wrong_scheme_is_named_and_env_finds_the_node_by_its_directory() {
    let mut node = Process::new("scheme");
    node.scratch.write("file", "text");
    for (flags, scheme, expected) in [
        ("", "https", "speaks plain HTTP, not TLS"),
        ("--tls-auto", "http", "speaks TLS, not plain HTTP"),
    ] {
        node.start(&format!("server --region moon {flags}"));
        let [s3, rest] = [0, 1].map(|offset| format!("{scheme}://{}", node.address(offset)));
        for command in ["ls", "mb aaa", "cat aaa/k", "cp file hf://aaa/k"] {
            node.says(
                &format!("{command} --endpoint {s3}"),
                4,
                &[expected, "nothing was changed"],
            );
        }
        for command in ["key create a", "cluster status"] {
            node.says(
                &format!("{command} --rest-endpoint {rest}"),
                4,
                &[expected, "nothing was changed"],
            );
        }
        node.says(&format!("health --rest-endpoint {rest}"), 1, &[expected]);

        let mut env = node.command("env --data data");
        for name in ["DATA", "S3_BIND", "REST_BIND", "NODE_BIND"] {
            env.env_remove(format!("HOLDFAST_{name}"));
        }
        // Without this file, the command would dial the default port, which is not ours.
        assert!(node.read("data/identity/ports.json").contains(&node.address(1)));
        let output = env.output().expect("starts");
        let said = stdout(&output);
        assert!(said.contains(&node.address(1)) && said.contains("moon"), "{output:?}");
    }
}

#[test]
fn a_gateway_says_that_it_has_no_admin_token() {
    let mut node = Process::new("no-token");
    node.start("server");
    let line = format!("key list --admin-token {}", node.read("data/admin-token"));
    let expected = [
        "started without an admin token",
        "do: start the gateway with --admin-token",
    ];
    node.gateway("no-token-gateway", "").says(&line, 5, &expected);
}

//! `holdfast server` with wrong settings, and where settings come from.

use std::net::{TcpListener, UdpSocket};
use std::process::Output;

use crate::process::Process;
use crate::scratch::{Scratch, port_base, run, stderr, stdout, text};

/// Runs a server that must refuse to start. Returns its output and what it printed to standard error.
fn refused(arguments: &[&str]) -> (Output, String) {
    let mut all = vec!["server"];
    all.extend(arguments);
    let output = run(&all);
    assert!(!output.status.success(), "{}", stderr(&output));
    let message = stderr(&output);
    assert!(message.contains("\n   do: "), "{message}");
    (output, message)
}

fn setting(shown: &str, name: &str) -> String {
    let line = shown
        .lines()
        .find(|line| line.starts_with(&format!("{name} ")))
        .expect(name);
    line[name.len()..].trim().to_owned()
}

#[test]
fn settings_come_from_flags_then_environment_then_file_then_defaults() {
    let node = Process::new("precedence");
    let file = node
        .scratch
        .write("c.toml", "zone = 'file'\nname = 'file'\nregion = 'file'\n");
    let output = node
        .command("server --check")
        .args(["--config", text(&file), "--zone", "flag"])
        .env("HOLDFAST_ZONE", "environment")
        .env("HOLDFAST_NAME", "environment")
        .output()
        .expect("starts");
    let shown = stdout(&output);
    assert!(output.status.success(), "{}", stderr(&output));
    assert_eq!(setting(&shown, "zone"), "flag");
    assert_eq!(setting(&shown, "name"), "environment");
    assert_eq!(setting(&shown, "region"), "file");
    assert_eq!(setting(&shown, "log"), "info");
    assert_eq!(setting(&shown, "shutdown_delay_s"), "5");
}

#[test]
fn the_example_configuration_is_valid() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/holdfast.toml");
    let node = Process::new("example");
    node.scratch.write("secret", "a0b1c2d3e4f5a0b1c2d3e4f5a0b1c2d3");
    // The names of the example are not this test's to look up.
    let example = std::fs::read_to_string(file)
        .expect("reads")
        .replace(",b.example.org,c.example.org", "")
        .replace("a.example.org", "127.0.0.1");
    node.scratch.write(
        "example.toml",
        &example.replace("join = \"127.0.0.1", &format!("join = \"{}", node.address(2))),
    );
    let output = node
        .command("server --check --config example.toml --cluster-secret-file secret")
        .output()
        .expect("starts");
    assert!(output.status.success(), "{}", stderr(&output));
    assert!(setting(&stdout(&output), "when new").contains("founds a cluster of 3"));
}

#[test]
fn mistakes_in_a_configuration_are_located() {
    let scratch = Scratch::new("config");
    let (output, message) = refused(&["--config", text(&scratch.path("absent.toml"))]);
    assert_eq!(output.status.code(), Some(2));
    assert!(message.contains("absent.toml"), "{message}");

    let unknown = scratch.write("unknown.toml", "name = 'a'\ntls_certificate = 'x'\n");
    let (_, message) = refused(&["--config", text(&unknown)]);
    assert!(message.contains("line 2: unknown key `tls_certificate`"), "{message}");

    let wrong = scratch.write("wrong.toml", "name = 'a'\n\nrest_bind = 9001\n");
    let (_, message) = refused(&["--config", text(&wrong)]);
    assert!(message.contains("line 3, rest_bind"), "{message}");

    let (_, message) = refused(&["--config", text(&scratch.path(""))]);
    assert!(message.contains("cannot be read"), "{message}");
}

#[test]
fn a_port_in_use_is_named_before_anything_is_written() {
    let scratch = Scratch::new("port");
    let base = port_base(1);
    let taken = TcpListener::bind(("127.0.0.1", base + 1)).expect("binds");
    let bind = |offset: u16| format!("127.0.0.1:{}", base + offset);
    let data = scratch.path("data");
    let (_, message) = refused(&[
        "--data",
        text(&data),
        "--s3-bind",
        &bind(0),
        "--rest-bind",
        &bind(1),
        "--node-bind",
        &bind(2),
    ]);
    drop(taken);
    assert!(message.contains(&format!("REST port {}", bind(1))), "{message}");
    assert!(message.contains("--rest-bind"), "{message}");
    assert!(!data.exists());
}

#[test]
fn data_directories_that_cannot_be_used_are_refused() {
    let scratch = Scratch::new("data");
    let base = port_base(1);
    let port = |offset: u16| format!("127.0.0.1:{}", base + offset);
    let try_on = |data: &str| {
        refused(&[
            "--data",
            data,
            "--s3-bind",
            &port(0),
            "--rest-bind",
            &port(1),
            "--node-bind",
            &port(2),
        ])
        .1
    };
    let file = scratch.write("file", "");
    assert!(try_on(text(&file)).contains("not a directory"));
    // Not even root can create a directory there.
    assert!(try_on("/proc/holdfast").contains("cannot be used"));
    scratch.write("thesis.tex", "");
    let message = try_on(text(&scratch.path("")));
    assert!(message.contains("not Holdfast's"), "{message}");
}

#[test]
fn an_invalid_join_token_is_refused() {
    let scratch = Scratch::new("token");
    let base = port_base(1);
    let port = |offset: u16| format!("127.0.0.1:{}", base + offset);
    let data = scratch.path("data");
    let (_, message) = refused(&[
        "--data",
        text(&data),
        "--join",
        "127.0.0.1:1",
        "--token",
        "hunter2",
        "--s3-bind",
        &port(0),
        "--rest-bind",
        &port(1),
        "--node-bind",
        &port(2),
    ]);
    assert!(message.contains("not a join token"), "{message}");
}

#[test]
fn a_node_starts_with_a_long_host_name_on_a_volume_with_snapshots() {
    let mut node = Process::new("volume");
    let line = format!("server --host {}", "h".repeat(253));
    for entry in ["data/.snapshot", "data/.zfs"] {
        std::fs::create_dir_all(node.scratch.path(entry)).expect("creates");
        node.start(&line);
    }
    node.says(&format!("{line}h --check"), 2, &["1 to 253"]);
    std::fs::create_dir(node.scratch.path("data/.minio.sys")).expect("creates");
    node.says(
        "server --check",
        0,
        &["warning: ", ".minio.sys, which is not Holdfast's"],
    );
}

#[test]
fn check_tries_files_names_and_ports() {
    let mut node = Process::new("check");
    let check = |flags: &str, code, expected: &[&str]| node.says(&format!("server --check {flags}"), code, expected);
    // The directory for temporary files may lie in memory or on an overlay.
    let is_unexpected = |line: &str| line.contains("warning") && !line.contains("LOSES all that it holds");
    assert!(!check("", 0, &[]).lines().any(is_unexpected));
    check(
        "--tls-cert absent.pem --tls-key k --found 3 --cluster-secret-file absent-secret",
        2,
        &["cannot read absent.pem", "absent-secret"],
    );
    check("--log holdfast=loud", 2, &["not a log filter"]);
    check("--found 256", 2, &["1 to 255 members"]);
    check("--found 2 --data a b c --allow-shared-disk", 2, &["alone has 3 disks"]);
    check("--found 3 --token-file absent/token", 2, &["token cannot be written"]);
    check(
        &format!("--s3-advertise http://{}", "a".repeat(250)),
        2,
        &["longer than 255"],
    );
    check("--found 2", 0, &["warning: a cluster of 2"]);
    // A name with an empty label fails without a question to a name server.
    node.scratch.write("seeds", "a..b");
    check("--advertise a..b", 0, &["warning: --advertise", "cannot be resolved"]);
    check(
        "--join @seeds --token-file t",
        2,
        &["error: --join: a..b:9002 cannot be resolved"],
    );
    check(
        &format!("--join {} --token-file t", node.address(0)),
        0,
        &["cannot be reached", "wait for the token"],
    );
    check("--data .", 2, &["not Holdfast's"]);
    assert!(!node.scratch.path("data").exists());

    let other = Process::new("check-ports");
    let _udp = UdpSocket::bind(other.address(2)).expect("binds");
    other.says("server --check", 2, &["cannot open the UDP node port"]);
    let _tcp = TcpListener::bind(other.address(0)).expect("binds");
    other.says("server --check", 2, &["cannot open the S3 port"]);

    // A member holds its own ports, and needs no secret any more.
    node.start("server");
    node.says(
        "server --check --found 3 --cluster-secret-file absent",
        0,
        &["is running"],
    );
}

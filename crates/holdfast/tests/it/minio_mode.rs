//! A server that is started with MinIO's command line.

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use crate::process::Process;
use crate::scratch::stdout;

const ROOT: &str = "MINIO_ROOT_USER=admin@example.org MINIO_ROOT_PASSWORD=minioadmin";
/// Certificates in the home directory of whoever runs the tests must not count.
const SERVER: &str = "minio --certs-dir none server";

#[track_caller]
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(60), "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn succeeds(node: &Process, line: &str) -> bool {
    node.command(line).output().expect("starts").status.success()
}

fn make_directory(node: &Process, name: &str) {
    std::fs::create_dir_all(node.scratch.path(name)).expect("makes");
}

#[test]
fn directories_and_variables_become_buckets_and_a_deleted_one_stays_deleted() {
    let mut node = Process::new("minio-buckets");
    make_directory(&node, "data/store");
    make_directory(&node, "data/kept/prefix");
    for name in ["site", "store"] {
        make_directory(&node, &format!("data/.minio.sys/buckets/{name}"));
        let policy = r#"{"Statement": [{"Effect": "Allow", "Principal": "*",
            "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::site"}]}"#;
        node.scratch
            .write(&format!("data/.minio.sys/buckets/{name}/policy.json"), policy);
    }
    make_directory(&node, "data/site");
    let server = format!("{ROOT} MINIO_DEFAULT_BUCKETS=media:download {SERVER} data");
    node.start(&server);
    node.logs("store/policy.json has no effect");
    assert!(node.get(0, "/site", "accept: */*").starts_with("HTTP/1.1 200"));
    node.logs(&format!("\nAPI: http://{}\n", node.address(0)));
    let root = "AWS_ACCESS_KEY_ID=admin@example.org AWS_SECRET_ACCESS_KEY=minioadmin";
    node.says(&format!("{root} ls"), 0, &["kept", "media", "store"]);
    let public = node.get(0, "/media", "origin: https://example.org");
    assert!(
        public.starts_with("HTTP/1.1 200") && public.contains("Access-Control-Allow-Origin"),
        "{public}"
    );
    assert!(node.get(0, "/store", "accept: */*").starts_with("HTTP/1.1 403"));

    make_directory(&node, "data/late");
    eventually("a new directory becomes a bucket", || succeeds(&node, "ls late"));
    node.says("rb kept", 0, &[]);
    node.says("rb store", 0, &[]);
    eventually("its directory goes", || !node.scratch.path("data/store").exists());
    node.start(&server);
    let listed = node.says("ls", 0, &["late"]);
    assert!(!listed.contains("kept") && !listed.contains("store"), "{listed}");
    assert!(node.scratch.path("data/kept/prefix").exists());
}

#[test]
fn both_modes_open_both_layouts_and_only_the_password_may_change() {
    let mut node = Process::new("minio-layouts");
    let user = "MINIO_ROOT_USER=minio";
    node.start(&format!(
        "{user} MINIO_ROOT_PASSWORD=first-password MINIO_DEFAULT_BUCKETS=old server"
    ));
    node.start(&format!("{user} MINIO_ROOT_PASSWORD=second-password {SERVER} data"));
    node.says(
        "AWS_ACCESS_KEY_ID=minio AWS_SECRET_ACCESS_KEY=second-password ls",
        0,
        &["old"],
    );
    node.says(
        "AWS_ACCESS_KEY_ID=minio AWS_SECRET_ACCESS_KEY=first-password ls",
        5,
        &[],
    );
    assert!(!node.scratch.path("data/.holdfast").exists());
    node.says(&format!("{ROOT} {SERVER} data"), 2, &["set MINIO_ROOT_USER=minio"]);
    node.says(&format!("{ROOT} {SERVER} other"), 2, &["other holds no cluster"]);

    let mut node = Process::new("minio-nested");
    node.start(&format!("{ROOT} MINIO_DEFAULT_BUCKETS=nested {SERVER} data"));
    node.start("server");
    node.says("ls", 0, &["nested"]);
    assert!(!node.scratch.path("data/identity").exists());
}

/// A second server with an outdated password made that the secret of the whole cluster.
#[test]
fn among_several_servers_no_variable_replaces_the_root_secret() {
    let (mut founder, mut second) = (Process::new("minio-founder"), Process::new("minio-second"));
    founder.start(&format!("{ROOT} {SERVER} data"));
    let token = stdout(&founder.command("cluster token").output().expect("starts"));
    second.start(&format!(
        "{ROOT}-outdated {SERVER} data --name second --join {} --token {token}",
        founder.address(2)
    ));
    second.logs("the configured root key is not used");
    let root = "AWS_ACCESS_KEY_ID=admin@example.org AWS_SECRET_ACCESS_KEY=minioadmin";
    founder.says(&format!("{root} ls"), 0, &[]);
}

/// The stored webhook went on sending when its variable was set to `off`.
#[test]
fn a_webhook_that_is_turned_off_is_deleted() {
    let mut node = Process::new("minio-webhook");
    let endpoint = format!("MINIO_NOTIFY_WEBHOOK_ENDPOINT_scans=http://{}", node.address(0));
    for switch in ["on", "off"] {
        node.start(&format!(
            "{ROOT} {endpoint} MINIO_NOTIFY_WEBHOOK_ENABLE_scans={switch} {SERVER} data"
        ));
        let listed = node.says("webhook list", 0, &[]);
        assert_eq!(listed.contains("scans"), switch == "on", "{listed}");
    }
}

#[test]
fn what_cannot_be_honoured_stops_the_start_before_anything_is_written() {
    let node = Process::new("minio-refusals");
    for (variables, cause) in [
        (String::new(), "no default credentials"),
        (
            "MINIO_ROOT_USER=a/b MINIO_ROOT_PASSWORD=minioadmin".to_owned(),
            "3 to 128",
        ),
        (
            format!("{ROOT} MINIO_NOTIFY_KAFKA_ENABLE=on"),
            "MINIO_NOTIFY_KAFKA_ENABLE",
        ),
        (format!("{ROOT} MINIO_NOTIFY_WEBHOOK_ENABLE=onn"), "neither on nor off"),
    ] {
        node.says(&format!("{variables} {SERVER} data"), 2, &[cause]);
    }
    node.says("server --address :9000", 2, &["--s3-bind"]);
    node.says("minio gateway s3", 2, &["only `minio server`"]);
    node.says("minio --version", 0, &["minio version", "Holdfast"]);
    assert!(!node.scratch.path("data").exists());
}

#[test]
fn a_volume_of_minio_is_imported_only_on_request_and_only_once() {
    let mut node = Process::new("minio-import");
    for name in ["data/.minio.sys", "data/photos", "data/empty"] {
        make_directory(&node, name);
    }
    let format = r#"{"version": "1", "format": "fs", "id": "1", "fs": {"version": "2"}}"#;
    node.scratch.write("data/.minio.sys/format.json", format);
    node.scratch.write("data/photos/cat.txt", "whiskers");
    let server = format!("{ROOT} {SERVER} data");
    node.says(&server, 2, &["HOLDFAST_IMPORT_MINIO=yes"]);
    assert!(!node.scratch.path("data/.holdfast").exists());

    node.start(&format!("HOLDFAST_IMPORT_MINIO=yes {server}"));
    node.says("cat hf://photos/cat.txt", 0, &["whiskers"]);
    node.logs("is complete");
    node.says("rb empty", 0, &[]);
    node.start(&server);
    assert!(!node.read("log").contains("importing"));
    assert!(!node.says("ls", 0, &["photos"]).contains("empty"));
    assert!(node.scratch.path("data/empty").exists());
}

#[test]
fn disks_find_each_other_again_when_their_ports_are_taken() {
    let mut node = Process::new("minio-ports");
    make_directory(&node, "d1/photos");
    let start = |node: &mut Process, disks: &str| {
        let mut command = node.command(&format!("{ROOT} MINIO_CI_CD=1 {SERVER} {disks}"));
        command
            .env_remove("HOLDFAST_REST_BIND")
            .env_remove("HOLDFAST_NODE_BIND");
        node.start_command(command);
        node.logs("\nAPI: ");
        eventually("both disks serve", || {
            node.read("log").matches("ready to serve").count() >= 2
        });
        eventually("the bucket is served", || succeeds(node, "HOLDFAST_DATA=d1 ls photos"));
        let ports: serde_json::Value =
            serde_json::from_str(&node.read("d1/.holdfast/identity/ports.json")).expect("JSON");
        ports["rest"]
            .as_str()
            .and_then(|text| text.parse::<SocketAddr>().ok())
            .expect("an address")
    };
    let former = start(&mut node, "d{1...2}");
    node.kill();
    let mut taken = None;
    eventually("the workers end", || {
        taken = TcpListener::bind(former).ok();
        taken.is_some()
    });
    assert_ne!(start(&mut node, "d2 d1"), former);
    assert!(former.ip().is_loopback() && !node.read("log").contains("empty cluster"));
    drop(taken);
}

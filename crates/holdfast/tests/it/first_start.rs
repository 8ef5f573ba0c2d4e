//! From one command to a store with a bucket, a key and a first object.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::process::Process;

#[test]
fn a_new_node_says_that_it_is_empty_and_where_everything_is() {
    let mut node = Process::new("welcome");
    node.start("HOLDFAST_ZOEN=a server --log verbose --advertise http://localhost");
    node.logs("founded a new, empty cluster");
    node.logs("HOLDFAST_ZOEN is unknown and has no effect: did you mean HOLDFAST_ZONE?");
    node.logs(&format!("console      http://localhost:{}/console/", node.port + 1));
    node.logs(&format!("S3           http://localhost:{}", node.port));
    node.logs("/data/root-key");
    assert!(!node.read("log").contains(node.read("data/admin-token").trim()));
    node.start("server");
    assert!(!node.read("log").contains("empty cluster"));
}

#[test]
fn an_object_is_stored_described_and_shared() {
    let mut node = Process::new("share");
    node.start("server");
    node.says("mb aaa", 0, &["created hf://aaa"]);
    node.says("mb aaa", 0, &["hf://aaa exists already"]);
    node.scratch.write("file", "kelp");
    node.says("cp file hf://aaa/d/ü+%.txt", 0, &[]);
    let stat = node.says(
        "stat aaa/d/ü+%.txt",
        0,
        &["(4 bytes)", "\nstored       20", "\nfile changed 20"],
    );
    assert!(!stat.contains("x-amz-") && !stat.contains("content-"), "{stat}");
    let said = node.says(
        "share hf://aaa/d/ü+%.txt --for 1d",
        0,
        &["X-Amz-Expires=86400", "works until"],
    );
    let target = said
        .lines()
        .next()
        .and_then(|url| url.split_once(&node.address(0)))
        .expect("a link")
        .1;
    assert!(node.get(0, target, "accept: text/html").ends_with("\r\n\r\nkelp"));
    node.says("share aaa/typo", 3, &["does not exist"]);
}

#[test]
fn first_buckets_and_key_are_created_once() {
    let mut node = Process::new("first");
    let server = "HOLDFAST_FIRST_BUCKETS=one,two HOLDFAST_FIRST_ACCESS_KEY=app HOLDFAST_FIRST_SECRET_KEY=0123456789abcdef server";
    let list = "AWS_ACCESS_KEY_ID=app AWS_SECRET_ACCESS_KEY=0123456789abcdef ls";
    node.start(server);
    node.says(list, 0, &["one", "two"]);
    node.gateway("first-gateway", "").says(list, 0, &["one"]);
    node.says("rb two", 0, &[]);
    node.says("key delete app", 0, &[]);
    node.start(server);
    node.logs("the first key was disabled, deleted");
    node.says(list, 5, &[]);
    node.says("ls two", 3, &[]);
}

#[test]
fn the_variables_of_minio_are_understood() {
    let mut node = Process::new("minio");
    node.scratch.write("password", "minioadmin\n");
    node.start("MINIO_ROOT_USER=minio MINIO_ROOT_PASSWORD_FILE=password MINIO_DEFAULT_BUCKETS=one:public,two server");
    node.says(
        "AWS_ACCESS_KEY_ID=minio AWS_SECRET_ACCESS_KEY=minioadmin ls",
        0,
        &["one", "two"],
    );
    node.logs("MINIO_ROOT_PASSWORD can be guessed");
    node.logs("every bucket is private");
}

#[test]
fn the_admin_token_of_a_test_cluster_does_not_open_a_real_one() {
    let mut node = Process::new("dev-token");
    let shell = "HOLDFAST_PIDS=1 HOLDFAST_ADMIN_TOKEN=token-of-the-playground";
    node.start(&format!("{shell} server"));
    for process in [&node, &node.gateway("dev-token-gateway", shell)] {
        process.logs("HOLDFAST_ADMIN_TOKEN is ignored");
        process.says("key list --admin-token token-of-the-playground", 5, &[]);
    }
    node.start("HOLDFAST_ADMIN_TOKEN=token-of-the-playground server");
    node.says("key list --admin-token token-of-the-playground", 0, &["root"]);
}

#[test]
fn systemd_hears_of_start_and_stop() {
    let listen = |node: &Process| {
        let socket = UnixDatagram::bind(node.scratch.path("notify")).expect("binds");
        socket
            .set_read_timeout(Some(Duration::from_secs(60)))
            .expect("a timeout");
        move || {
            let mut bytes = [0; 256];
            let length = socket.recv(&mut bytes).expect("a notification");
            String::from_utf8_lossy(&bytes[..length]).into_owned()
        }
    };
    let mut node = Process::new("notify");
    let next = listen(&node);
    node.start("NOTIFY_SOCKET=notify server");
    assert_eq!(next(), "READY=1\nSTATUS=serving");
    kill_process(Pid::from_child(node.child.as_ref().expect("it runs")), Signal::TERM).expect("signals");
    assert!(next().starts_with("STOPPING=1"));

    let mut founder = Process::new("notify-founder");
    let next = listen(&founder);
    founder.child = Some(
        founder
            .command("NOTIFY_SOCKET=notify server --found 3 --log off")
            .spawn()
            .expect("starts"),
    );
    assert!(next().starts_with("READY=1\nSTATUS=waiting for the other nodes"));
}

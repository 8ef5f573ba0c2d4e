//! Nodes that start at the same time with the same settings: several seeds, files that appear
//! later, a shared secret, and a founder that restarts in between.

use crate::cluster::{TestDirectory, describe, listener};
use crate::founding::{Killable, payload, serve};
use holdfast_node::founding::{
    CredentialSource, FoundConfig, FoundedMember, Founder, FoundingError, JoinConfig, RegisteredWith, Seeds,
    SharedSecret, join,
};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const SECRET: &str = "3b6f3c4bb1b0d5ce4d0a5f6a9b0e1c22";
const OTHER: &str = "ffffffffffffffffffffffffffffffff";

type Running = JoinHandle<Result<FoundedMember, FoundingError>>;

fn open(data: &Path, nodes: usize, address: SocketAddr, secret: Option<&str>) -> Founder {
    Founder::open(FoundConfig {
        data: data.to_owned(),
        nodes,
        description: describe("founder", address),
        secret: secret.map(|secret| SharedSecret::parse(secret.as_bytes()).expect("a secret")),
    })
    .expect("founder")
}

fn found(data: &Path, nodes: usize, listener: &Arc<TcpListener>, address: SocketAddr) -> Running {
    tokio::spawn(open(data, nodes, address, Some(SECRET)).run(listener.clone(), payload))
}

type Joined = JoinHandle<Result<FoundedMember, FoundingError>>;

fn joins(data: &Path, name: &str, seeds: &str, credential: CredentialSource) -> Joined {
    let port = name.bytes().map(u32::from).sum::<u32>();
    tokio::spawn(join(JoinConfig {
        data: data.to_owned(),
        seeds: Seeds::parse(seeds, 9002).expect("seeds"),
        credential,
        description: describe(name, format!("127.0.0.1:{port}")),
        node_bind: ([127, 0, 0, 1], 0).into(),
    }))
}

async fn soon<T>(result: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), result).await.expect("in time")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_may_start_in_any_order_and_wait_for_seeds_and_secret() {
    let scratch = TestDirectory::new();
    // One seed listens but is no node. The other one does not exist.
    let (_silent, nobody) = listener().await;
    let (listener, address) = listener().await;
    let seeds_file = scratch.directory("files").join("seeds");
    let secret_file = scratch.directory("files").join("secret");
    let seeds = format!("127.0.0.1:1,{nobody},@{}", seeds_file.display());
    let a = joins(
        &scratch.directory("a"),
        "a",
        &seeds,
        CredentialSource::SecretFile(secret_file.clone()),
    );
    let b = joins(
        &scratch.directory("b"),
        "b",
        &seeds,
        CredentialSource::SecretFile(secret_file.clone()),
    );
    sleep(Duration::from_millis(300)).await;
    std::fs::write(&secret_file, format!("{SECRET}\n")).expect("writes");
    sleep(Duration::from_millis(300)).await;
    let founding = found(&scratch.directory("f"), 3, &listener, address);
    sleep(Duration::from_millis(300)).await;
    assert!(!founding.is_finished(), "nobody can know where the founder is");
    std::fs::write(&seeds_file, format!("# the founder\n{address}\n")).expect("writes");
    let founded = soon(founding).await.expect("task").expect("founding");
    for (node, data) in [(a, "a"), (b, "b")] {
        let joined = soon(node).await.expect("task").expect("join");
        assert_eq!(joined.members, founded.members);
        let with = RegisteredWith::load(&scratch.directory(data))
            .expect("load")
            .expect("there");
        assert_eq!(
            (with.founder, with.address),
            (founded.identity.node, address.to_string())
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_secret_registers_nobody_until_it_is_set_right() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let founding = found(&scratch.directory("f"), 2, &listener, address);
    let secret_file = scratch.directory("files").join("secret");
    std::fs::write(&secret_file, OTHER).expect("writes");
    let data = scratch.directory("a");
    let joining = joins(
        &data,
        "a",
        &address.to_string(),
        CredentialSource::SecretFile(secret_file.clone()),
    );
    sleep(Duration::from_millis(1_000)).await;
    assert!(
        !founding.is_finished() && !joining.is_finished(),
        "it is neither registered nor ended"
    );
    let record = std::fs::read(scratch.directory("f").join("identity.founding")).expect("read");
    assert!(
        !record.windows(12).any(|text| text == b"127.0.0.1:97"),
        "it is not on record"
    );
    std::fs::write(&secret_file, SECRET).expect("writes");
    soon(founding).await.expect("task").expect("founding");
    soon(joining).await.expect("task").expect("join");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_founder_may_restart_during_and_after_the_founding() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let secret_file = scratch.directory("files").join("secret");
    std::fs::write(&secret_file, SECRET).expect("writes");
    let (founder_data, joiner_data) = (scratch.directory("f"), scratch.directory("a"));
    let by_secret = || CredentialSource::SecretFile(secret_file.clone());
    let first_run = Killable::spawn(open(&founder_data, 3, address, Some(SECRET)).run(listener.clone(), payload));
    let a = joins(&joiner_data, "a", &address.to_string(), by_secret());
    let recorded = |bytes: Vec<u8>| bytes.windows(12).any(|text| text == b"127.0.0.1:97");
    while !std::fs::read(founder_data.join("identity.founding")).is_ok_and(recorded) {
        sleep(Duration::from_millis(10)).await;
    }
    first_run.kill().await;
    let running = found(&founder_data, 3, &listener, address);
    let b = joins(&scratch.directory("b"), "b", &address.to_string(), by_secret());
    // The founder may found the cluster before `a` has returned, because `a` is registered. Then
    // `a` gets its answer later.
    let founded = soon(running).await.expect("task").expect("founding");
    let _node = serve(&founder_data, &founded, Some(secret_file.clone()), listener).await;
    for joined in [a, b] {
        assert_eq!(
            soon(joined).await.expect("task").expect("join").identity.layout,
            founded.identity.layout
        );
    }
    // A member whose answer was lost was once refused for ever, unless the secret admitted everybody.
    std::fs::rename(
        joiner_data.join("identity/node.key"),
        joiner_data.join("identity.joining"),
    )
    .expect("key");
    std::fs::remove_dir_all(joiner_data.join("identity")).expect("removes");
    let again = joins(&joiner_data, "a", &address.to_string(), by_secret());
    soon(again).await.expect("task").expect("join");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_waits_for_a_token_file_and_for_a_newer_token() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let token_file = scratch.directory("files").join("token");
    let earlier = open(&scratch.directory("earlier"), 2, address, None);
    std::fs::write(&token_file, earlier.token().to_string()).expect("writes");
    let founder = open(&scratch.directory("f"), 2, address, None);
    let token = founder.token().to_string();
    let running = tokio::spawn(founder.run(listener.clone(), payload));
    let by_file = CredentialSource::TokenFile(token_file.clone());
    let joining = joins(&scratch.directory("a"), "a", &address.to_string(), by_file);
    sleep(Duration::from_millis(600)).await;
    assert!(
        !joining.is_finished(),
        "a file of an earlier founding is no reason to give up"
    );
    std::fs::write(&token_file, token).expect("writes");
    soon(running).await.expect("task").expect("founding");
    soon(joining).await.expect("task").expect("join");
}

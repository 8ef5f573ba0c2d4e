//! Founding over the network: late nodes, restarts on either side, and wrong tokens.

use crate::cluster::{TestDirectory, describe, listener};
use holdfast_node::cluster::RootKey;
use holdfast_node::founding::{
    CredentialSource, FoundConfig, FoundedMember, Founder, FoundingError, JoinConfig, JoinToken, NodeDescription,
    RegisteredWith, Registration, Seeds, SettingsError, found_alone, join,
};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{ClusterSpec, JoinSecretFile, RunningNode, RuntimeConfig};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

pub fn payload(members: &[Registration]) -> Result<Vec<u8>, SettingsError> {
    let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
    Ok(ClusterSpec::found(members, 4, RootKey { id, secret })?.encode())
}

fn open(data: &Path, nodes: usize, address: SocketAddr) -> Founder {
    Founder::open(FoundConfig {
        data: data.to_owned(),
        nodes,
        description: describe("founder", address),
        secret: None,
    })
    .expect("founder")
}

type Running = JoinHandle<Result<FoundedMember, FoundingError>>;

fn run(founder: Founder, listener: Arc<TcpListener>) -> Running {
    tokio::spawn(founder.run(listener, payload))
}

/// Stands for a process. An aborted task would leave the tasks that it has spawned, and those still write files.
pub struct Killable {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<()>,
}

impl Killable {
    pub fn spawn(work: impl Future<Output: Send> + Send + 'static) -> Self {
        let (stop, stopped) = oneshot::channel();
        let ended = tokio::task::spawn_blocking(move || {
            let runtime = Runtime::new().expect("runtime");
            runtime.spawn(work);
            let _ = stopped.blocking_recv();
        });
        Self { stop, ended }
    }

    /// Returns when none of its tasks runs any more.
    pub async fn kill(self) {
        drop(self.stop);
        self.ended.await.expect("ends");
    }
}

fn joining(data: &Path, founder: SocketAddr, token: JoinToken, description: NodeDescription) -> JoinConfig {
    JoinConfig {
        data: data.to_owned(),
        seeds: Seeds::parse(&founder.to_string(), 9002).expect("a seed"),
        credential: CredentialSource::Token(token),
        description,
        node_bind: ([127, 0, 0, 1], 0).into(),
    }
}

async fn soon<T>(result: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), result).await.expect("in time")
}

pub async fn serve(
    data: &Path,
    founded: &FoundedMember,
    join_secret_file: Option<PathBuf>,
    listener: Arc<TcpListener>,
) -> RunningNode {
    let config = RuntimeConfig {
        join_secret_file: join_secret_file.map(|path| JoinSecretFile {
            path,
            admits_new_nodes: false,
        }),
        ..crate::registry::config(data.to_owned(), founded.identity.clone())
    };
    RunningNode::start(config, listener).await.expect("starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_found_a_cluster_though_one_comes_late() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let founder = open(&scratch.directory("f"), 3, address);
    let token: JoinToken = founder.token().to_string().parse().expect("token");
    let founding = run(founder, listener);
    let first = tokio::spawn(join(joining(
        &scratch.directory("a"),
        address,
        token,
        describe("a", "127.0.0.1:1"),
    )));
    sleep(Duration::from_millis(300)).await;
    assert!(!founding.is_finished() && !first.is_finished(), "two of three");
    let late = tokio::spawn(join(joining(
        &scratch.directory("b"),
        address,
        token,
        describe("b", "127.0.0.1:2"),
    )));
    let founder = soon(founding).await.expect("task").expect("founding");
    let first = soon(first).await.expect("task").expect("join");
    let late = soon(late).await.expect("task").expect("join");
    let mut names: Vec<&str> = founder
        .members
        .iter()
        .map(|member| member.description.name.as_str())
        .collect();
    assert_eq!(
        founder.identity.layout,
        payload(&founder.members).expect("composed"),
        "composed of all, once"
    );
    assert_eq!(names[0], "founder");
    names.sort_unstable();
    assert_eq!(names, ["a", "b", "founder"]);
    for (data, member) in [("f", &founder), ("a", &first), ("b", &late)] {
        assert_eq!(member.members, founder.members);
        let stored = NodeIdentity::load(&scratch.directory(data))
            .expect("load")
            .expect("there");
        assert_eq!(
            (stored.cluster, stored.node),
            (founder.identity.cluster, member.identity.node)
        );
        assert_eq!(stored.layout, founder.identity.layout);
        assert_eq!(stored.secret, founder.identity.secret);
        assert!(
            stored.authority_key.is_some(),
            "every founding member can admit others later"
        );
        let with = RegisteredWith::load(&scratch.directory(data))
            .expect("load")
            .expect("there");
        assert_eq!(
            (with.founder, with.name.as_str(), with.address),
            (founder.identity.node, "founder", address.to_string()),
            "each knows with whom it registered"
        );
    }
    assert!(
        matches!(
            join(joining(&scratch.directory("a"), address, token, describe("a", "h:1"))).await,
            Err(FoundingError::Settings(_))
        ),
        "a member does not join again"
    );
    let again = FoundConfig {
        data: scratch.directory("f"),
        nodes: 3,
        description: describe("founder", address),
        secret: None,
    };
    assert!(
        matches!(Founder::open(again), Err(FoundingError::Settings(_))),
        "nor is it founded again"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_may_be_killed_and_ids_stay() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let (founder_data, joiner_data) = (scratch.directory("f"), scratch.directory("a"));
    let founder = open(&founder_data, 3, address);
    let token = founder.token();
    let running = Killable::spawn(founder.run(listener.clone(), payload));
    let joiner = Killable::spawn(join(joining(
        &joiner_data,
        address,
        token,
        describe("a", "127.0.0.1:1"),
    )));
    // The founder writes its record before it answers. Once the joining node is in it, both may be
    // killed.
    let recorded = |bytes: Vec<u8>| bytes.windows(11).any(|text| text == b"127.0.0.1:1");
    while !std::fs::read(founder_data.join("identity.founding")).is_ok_and(recorded) {
        sleep(Duration::from_millis(10)).await;
    }
    joiner.kill().await;
    running.kill().await;
    // The founder restarts with the same token and registrations, and the joining node with its
    // key.
    let founder = open(&founder_data, 3, address);
    assert_eq!(founder.token().to_string(), token.to_string());
    let running = run(founder, listener.clone());
    let joiner = tokio::spawn(join(joining(
        &joiner_data,
        address,
        token,
        describe("a", "127.0.0.1:1"),
    )));
    sleep(Duration::from_millis(300)).await;
    assert!(!running.is_finished(), "the same node counted twice");
    let last = tokio::spawn(join(joining(
        &scratch.directory("b"),
        address,
        token,
        describe("b", "127.0.0.1:2"),
    )));
    let founding = soon(running).await.expect("task").expect("founding");
    // The first node was registered before the kill, so the founding did not wait for its return.
    let _peers = serve(&founder_data, &founding, None, listener).await;
    let first = soon(joiner).await.expect("task").expect("join");
    soon(last).await.expect("task").expect("join");
    assert_eq!(founding.members.len(), 3);
    let named = founding
        .members
        .iter()
        .find(|member| member.description.name == "a")
        .map(|member| member.id);
    assert_eq!(named, Some(first.identity.node));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_answer_is_repeated_and_unknown_nodes_are_refused() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let (founder_data, joiner_data) = (scratch.directory("f"), scratch.directory("a"));
    let founder = open(&founder_data, 2, address);
    let token = founder.token();
    let running = run(founder, listener.clone());
    let joined = soon(join(joining(
        &joiner_data,
        address,
        token,
        describe("a", "127.0.0.1:1"),
    )))
    .await
    .expect("join");
    let founding = soon(running).await.expect("task").expect("founding");
    // As if the node had been killed before it could write its identity: only its key is left.
    let key = std::fs::read(joiner_data.join("identity/node.key")).expect("key");
    std::fs::remove_dir_all(joiner_data.join("identity")).expect("remove");
    std::fs::write(joiner_data.join("identity.joining"), key).expect("write");
    let peers = serve(&founder_data, &founding, None, listener).await;
    let again = soon(join(joining(
        &joiner_data,
        address,
        token,
        describe("a", "127.0.0.1:1"),
    )))
    .await
    .expect("join");
    assert_eq!(
        (again.identity.node, again.identity.layout),
        (joined.identity.node, joined.identity.layout)
    );
    let stranger = soon(join(joining(
        &scratch.directory("x"),
        address,
        token,
        describe("x", "127.0.0.1:3"),
    )))
    .await;
    let Err(FoundingError::Refused(reason)) = stranger else {
        panic!("{stranger:?}")
    };
    assert!(reason.contains("holdfast cluster token"), "{reason}");
    drop(peers);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_tokens_and_duplicate_names_are_reported() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let founder = open(&scratch.directory("f"), 3, address);
    let token = founder.token();
    let running = run(founder, listener);
    let mut guessed = token;
    guessed.secret.0[3] ^= 1;
    let refused = |result: Result<FoundedMember, FoundingError>| match result {
        Err(error @ (FoundingError::Refused(_) | FoundingError::Founder(_) | FoundingError::Settings(_))) => {
            error.to_string()
        }
        other => panic!("{other:?}"),
    };
    let attempt = |name: &str, token: JoinToken, description: NodeDescription| {
        let config = joining(&scratch.directory(name), address, token, description);
        async move { refused(soon(join(config)).await) }
    };
    let reason = attempt("x", guessed, describe("x", "127.0.0.1:3")).await;
    assert!(reason.contains("join token is not valid"), "{reason}");
    let mut other_cluster = token;
    other_cluster.fingerprint[0] ^= 1;
    let reason = attempt("x", other_cluster, describe("x", "127.0.0.1:3")).await;
    assert!(
        reason.contains("not of the cluster that the join token is for"),
        "{reason}"
    );
    let reason = attempt("x", token, describe("founder", "127.0.0.1:3")).await;
    assert!(reason.contains("another name"), "{reason}");
    // The registration stays although the node's process ends.
    let other = tokio::spawn(join(joining(
        &scratch.directory("y"),
        address,
        token,
        describe("y", "y.example:4"),
    )));
    let recorded = |bytes: Vec<u8>| bytes.windows(11).any(|text| text == b"y.example:4");
    while !std::fs::read(scratch.directory("f").join("identity.founding")).is_ok_and(recorded) {
        sleep(Duration::from_millis(10)).await;
    }
    other.abort();
    let reason = attempt("x", token, describe("x", "y.example:4")).await;
    assert!(
        reason.contains("another node registered with the node address"),
        "{reason}"
    );
    let reason = attempt("x", token, describe("x", "no port")).await;
    assert!(reason.contains("host:port"), "{reason}");
    assert!(!running.is_finished(), "none of the refused counts");
    running.abort();
}

/// Relays one connection to the founder. What the joining node sends is passed on in large pieces,
/// as on a busy machine.
async fn lumping(founder: SocketAddr) -> SocketAddr {
    let (listener, address) = listener().await;
    tokio::spawn(async move {
        let (near, _) = listener.accept().await.expect("accept");
        let far = TcpStream::connect(founder).await.expect("connect");
        let ((mut from_joiner, mut to_joiner), (mut from_founder, mut to_founder)) =
            (near.into_split(), far.into_split());
        tokio::spawn(async move { tokio::io::copy(&mut from_founder, &mut to_joiner).await });
        let mut lump = Vec::new();
        while from_joiner.read_buf(&mut lump).await.is_ok_and(|bytes| bytes > 0) {
            sleep(Duration::from_millis(100)).await;
            let mut more = [0; 4096];
            while let Ok(bytes @ 1..) = from_joiner.try_read(&mut more) {
                lump.extend_from_slice(&more[..bytes]);
            }
            to_founder.write_all(&lump).await.expect("write");
            lump.clear();
        }
    });
    address
}

/// A registration that followed the handshake at once could reach the founder together with the
/// last message of the handshake. The founder would refuse it, and the node would only try again
/// later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registration_may_not_overtake_the_handshake() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    let founder = open(&scratch.directory("f"), 2, address);
    let token = founder.token();
    let founding = run(founder, listener);
    // The relay takes one connection only, so the first attempt must succeed.
    let through = lumping(address).await;
    let joined = join(joining(
        &scratch.directory("a"),
        through,
        token,
        describe("a", "127.0.0.1:1"),
    ));
    soon(joined).await.expect("join");
    soon(founding).await.expect("task").expect("founding");
}

#[test]
fn a_single_node_is_founded_without_a_network() {
    let scratch = TestDirectory::new();
    let data = scratch.directory("f");
    let founding = found_alone(&data, describe("me", "127.0.0.1:9002"), payload).expect("founding");
    assert_eq!(founding.identity.layout, payload(&founding.members).expect("composed"));
    let stored = NodeIdentity::load(&data).expect("load").expect("there");
    assert_eq!(stored.node, founding.identity.node);
}

/// The founder waited for all 256 nodes to register, and refused the cluster only then.
#[test]
fn more_members_than_a_layout_holds_are_refused_at_once() {
    let scratch = TestDirectory::new();
    let config = FoundConfig {
        data: scratch.directory("f"),
        nodes: 256,
        description: describe("me", "127.0.0.1:9002"),
        secret: None,
    };
    let refusal = Founder::open(config).err().map(|error| error.to_string());
    assert!(refusal.is_some_and(|text| text.contains("1 to 255 members")));
}

/// Nodes could never start with a payload that cannot be read, so `compose` must be able to prevent
/// the founding.
#[test]
fn no_cluster_is_founded_if_compose_fails() {
    let scratch = TestDirectory::new();
    let data = scratch.directory("f");
    let refused = found_alone(&data, describe("me", "127.0.0.1:9002"), |_| {
        Err(SettingsError::new("too many nodes", "found fewer"))
    });
    assert_eq!(refused.expect_err("refused").to_string(), "too many nodes");
    assert!(NodeIdentity::load(&data).expect("load").is_none());
    found_alone(&data, describe("me", "127.0.0.1:9002"), payload).expect("founding");
}

/// A founder that is killed while it publishes its identity leaves the directory `identity.new`
/// behind. Its next start must still be able to write `identity.founding`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_identity_directory_does_not_prevent_a_start() {
    let scratch = TestDirectory::new();
    let (listener, address) = listener().await;
    for node in ["f", "a"] {
        let cut_short = scratch.directory(node).join("identity.new");
        std::fs::create_dir(&cut_short).expect("directory");
        std::fs::write(cut_short.join("node"), "").expect("write");
    }
    let founder = open(&scratch.directory("f"), 2, address);
    let token = founder.token();
    let running = run(founder, listener);
    let joined = joining(&scratch.directory("a"), address, token, describe("a", "127.0.0.1:1"));
    soon(join(joined)).await.expect("join");
    soon(running).await.expect("task").expect("founding");
    for node in ["f", "a"] {
        assert!(NodeIdentity::load(&scratch.directory(node)).expect("load").is_some());
        assert!(!scratch.directory(node).join("identity.new").exists());
    }
}

#[test]
fn secrets_are_private_and_damage_is_named() {
    use std::os::unix::fs::PermissionsExt;
    let scratch = TestDirectory::new();
    let data = scratch.directory("f");
    assert!(NodeIdentity::load(&data).expect("load").is_none());
    found_alone(&data, describe("me", "127.0.0.1:9002"), payload).expect("founding");
    let identity = data.join("identity");
    for secret in ["node.key", "authority.key", "secret", "founding"] {
        let mode = std::fs::metadata(identity.join(secret))
            .expect("there")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{secret}");
    }
    assert!(!data.join("identity.founding").exists());
    for (file, content) in [
        ("node", "nonsense"),
        ("node.pem", "nonsense"),
        ("secret", "abc"),
        ("node.key", ""),
    ] {
        let kept = std::fs::read(identity.join(file)).expect("read");
        std::fs::write(identity.join(file), content).expect("write");
        let error = NodeIdentity::load(&data).expect_err("damaged");
        assert!(error.to_string().contains(file), "{error}");
        assert!(error.advice().contains("restore"), "{}", error.advice());
        std::fs::remove_file(identity.join(file)).expect("remove");
        let error = NodeIdentity::load(&data).expect_err("missing").to_string();
        assert!(error.contains("missing"), "{error}");
        std::fs::write(identity.join(file), kept).expect("write");
    }
    // A certificate of another node does not fit the key.
    let other = scratch.directory("g");
    found_alone(&other, describe("you", "127.0.0.1:9002"), payload).expect("founding");
    std::fs::copy(other.join("identity/node.pem"), identity.join("node.pem")).expect("copy");
    assert!(NodeIdentity::load(&data).is_err());
}

//! Starts servers at the same time with the same settings, like containers of one image.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::scratch::{Scratch, holdfast, port_base, stderr, stdout, text};

const NODES: u16 = 3;
const SOON: Duration = Duration::from_secs(60);

/// Three nodes on one machine, and room for a fourth. Only their names, addresses and directories differ.
struct Cluster {
    scratch: Scratch,
    base: u16,
    shared_settings: Vec<String>,
    running: Vec<Option<Child>>,
}

impl Cluster {
    fn new(name: &str, shared_settings: impl FnOnce(&Scratch, u16) -> Vec<String>) -> Self {
        let scratch = Scratch::new(name);
        let base = port_base(NODES + 1);
        Self {
            shared_settings: shared_settings(&scratch, base),
            scratch,
            base,
            running: (0..=NODES).map(|_| None).collect(),
        }
    }

    fn data(&self, node: u16) -> PathBuf {
        self.scratch.path(&format!("node-{node}"))
    }

    fn log(&self, node: u16) -> String {
        std::fs::read_to_string(self.scratch.path(&format!("log-{node}"))).unwrap_or_default()
    }

    fn logs(&self) -> String {
        (0..NODES)
            .map(|node| format!("--- {node}\n{}", self.log(node)))
            .collect()
    }

    /// A command with the environment of a node.
    fn beside(&self, node: u16, line: &str) -> Command {
        let port = |offset: u16| format!("127.0.0.1:{}", self.base + 10 * node + offset);
        let mut command = holdfast();
        command
            .args(line.split(' '))
            .env("HOLDFAST_DATA", self.data(node))
            .env("HOLDFAST_NAME", format!("node-{node}"))
            .env("HOLDFAST_S3_BIND", port(0))
            .env("HOLDFAST_REST_BIND", port(1))
            .env("HOLDFAST_NODE_BIND", port(2));
        command
    }

    fn start(&mut self, node: u16) {
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.scratch.path(&format!("log-{node}")))
            .expect("a log");
        let mut server = self.beside(node, "server");
        server.args(&self.shared_settings).stdout(Stdio::null()).stderr(log);
        self.running[usize::from(node)] = Some(server.spawn().expect("starts"));
    }

    fn kill(&mut self, node: u16) {
        if let Some(mut child) = self.running[usize::from(node)].take() {
            child.kill().expect("killed");
            child.wait().expect("waited for");
        }
    }

    fn await_that(&self, what: &str, holds: impl Fn() -> bool) {
        let began = Instant::now();
        let mut polled = began;
        while !holds() {
            assert!(began.elapsed() < SOON, "{what}: {}", self.logs());
            // A poll that starts the program is costly, so it is repeated less often than one that reads a log.
            std::thread::sleep((polled.elapsed() * 10).clamp(Duration::from_millis(100), Duration::from_secs(1)));
            polled = Instant::now();
        }
    }

    fn is_healthy(&self, node: u16, line: &str) -> bool {
        let asked = self.beside(node, line).output().expect("starts");
        assert!(matches!(asked.status.code(), Some(0 | 1)), "{}", stderr(&asked));
        asked.status.success()
    }

    fn await_all_healthy(&self) {
        for node in 0..NODES {
            self.await_that("all are healthy", || self.is_healthy(node, "health"));
        }
    }

    fn members(&self, asked: u16) -> Vec<serde_json::Value> {
        let output = self.beside(asked, "cluster members --json").output().expect("starts");
        assert!(output.status.success(), "{}", stderr(&output));
        let lines = stdout(&output);
        lines
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in 0..=NODES {
            self.kill(node);
        }
    }
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

#[test]
fn nodes_with_the_same_settings_and_secret_found_a_cluster_in_any_order() {
    let mut cluster = Cluster::new("alike", |scratch, base| {
        let secret = scratch.path("secret");
        words(&format!(
            "--cluster-of {NODES} --join 127.0.0.1:{},127.0.0.1:{} --cluster-secret-file {}",
            base + 2,
            base + 12,
            text(&secret)
        ))
    });
    for node in [1, 2, 0] {
        cluster.start(node);
    }
    cluster.await_that("the founder says what it waits for", || {
        cluster.log(0).contains("waiting for the cluster secret")
    });
    assert!(!cluster.is_healthy(0, "health") && !cluster.is_healthy(0, "health --live"));
    // The secret appears at last, and the founder is killed while nodes register.
    cluster.scratch.write("secret", "a0b1c2d3e4f5a0b1c2d3e4f5a0b1c2d3\n");
    cluster.await_that("a node registers", || cluster.log(0).contains("node registered"));
    cluster.kill(0);
    cluster.start(0);
    cluster.await_all_healthy();
    let seen = cluster.members(1);
    assert_eq!(seen.len(), usize::from(NODES), "{seen:?}");
    for member in &seen {
        assert_eq!(member["seen_from"], "node-1");
        assert_eq!(member["state"], "up");
        let own = member["name"] == "node-1";
        assert_eq!(
            member["registered_with"].is_object(),
            own,
            "it knows this of itself alone"
        );
        if own {
            assert_eq!(member["registered_with"]["name"], "node-0");
            assert_eq!(
                member["registered_with"]["address"],
                format!("127.0.0.1:{}", cluster.base + 2)
            );
        }
    }
    // Either seed may have repeated an answer that the kill has lost.
    let table = stdout(&cluster.beside(2, "cluster members").output().expect("starts"));
    assert!(
        table.contains("HINTS") && table.contains("As seen from node-2, which registered with node-"),
        "{table}"
    );
    // The founder still knows the secret, but admits no further node by it.
    cluster.start(NODES);
    cluster.await_that("a fourth node is refused", || {
        cluster.log(0).contains("--admit-by-secret")
    });
    cluster.kill(NODES);
    assert_eq!(cluster.members(0).len(), usize::from(NODES));
    // Members start without the secret, and without the flag that names it.
    std::fs::remove_file(cluster.scratch.path("secret")).expect("removed");
    for node in 0..NODES {
        cluster.kill(node);
    }
    cluster.start(0);
    cluster.start(1);
    cluster.shared_settings.truncate(cluster.shared_settings.len() - 2);
    cluster.start(2);
    cluster.await_all_healthy();
}

#[test]
fn nodes_can_share_a_token_file_and_clients_need_no_settings() {
    let mut cluster = Cluster::new("token-file", |scratch, base| {
        let token = scratch.path("token");
        words(&format!(
            "--cluster-of {NODES} --join localhost:{},127.0.0.1:{} --token-file {} --node-advertise NODE",
            base + 2,
            base + 2,
            text(&token)
        ))
    });
    // The first seed is compared with the advertised address, not with the bound one.
    for node in 0..NODES {
        let at = cluster.shared_settings.len() - 1;
        cluster.shared_settings[at] = format!("localhost:{}", cluster.base + 10 * node + 2);
        cluster.start(node);
    }
    cluster.await_all_healthy();
    let mode = std::fs::metadata(cluster.scratch.path("token"))
        .expect("there")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(cluster.is_healthy(1, "health --live"));
    assert!(!cluster.log(1).contains("hf1-"), "the token is not logged");
    // On the machine of a node, client commands need no flags.
    let stored = cluster.beside(2, "mb hf://first").output().expect("starts");
    assert!(stored.status.success(), "{}", stderr(&stored));
    let exports = stdout(&cluster.beside(0, "env").output().expect("starts"));
    let script = format!("{exports}\nexec \"$0\" ls --json");
    let listed = Command::new("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_holdfast")])
        .env_clear()
        .output()
        .expect("a shell");
    assert!(stdout(&listed).contains("first"), "{exports}{}", stderr(&listed));
    cluster.kill(1);
    assert!(!cluster.is_healthy(1, "health"), "nobody answers");
}

/// A cluster that was restored on other machines stayed apart, because members ignored `--join`.
#[test]
fn members_that_all_moved_find_each_other_through_one_seed() {
    let mut cluster = Cluster::new("moved", |scratch, base| {
        let token = scratch.path("token");
        words(&format!(
            "--cluster-of {NODES} --join 127.0.0.1:{} --token-file {}",
            base + 2,
            text(&token)
        ))
    });
    (0..NODES).for_each(|node| cluster.start(node));
    cluster.await_all_healthy();
    let succeeds =
        |cluster: &Cluster, node, line| cluster.beside(node, line).output().expect("starts").status.success();
    assert!(succeeds(&cluster, 0, "mb before"));
    (0..NODES).for_each(|node| cluster.kill(node));
    cluster.base = port_base(NODES);
    cluster.shared_settings = words(&format!("--join 127.0.0.1:{}", cluster.base + 12));
    // The seed starts last, so the search must go on after a node has opened its ports.
    cluster.start(0);
    cluster.start(2);
    cluster.await_that("a node opens its ports alone", || {
        cluster.is_healthy(0, "health --live")
    });
    cluster.start(1);
    cluster.await_all_healthy();
    for node in 0..NODES {
        cluster.await_that("all meet", || {
            cluster.members(node).iter().all(|member| member["state"] == "up")
        });
        cluster.await_that("the bucket is served", || succeeds(&cluster, node, "ls before"));
    }
}

//! The lease of the registry on running nodes and gateways (rules B4, B7).
//!
//! A slow machine can make any lease lapse and any confirmation late. So these tests repeat a step until it
//! takes the quick way, and check each time that the change holds.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_core::types::bucket::{AccessKey, KeyState, key_id};
use holdfast_core::types::member::facts::Trust;
use holdfast_node::cluster::{ClusterClient, CreateBucket};
use holdfast_node::gateway::{GatewayIdentity, GatewayToken, RunningGateway, request_admission};
use holdfast_node::runtime::RunningNode;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::cluster::TestDirectory;
use crate::gateway::alone;
use crate::registry::{config, founded, founded_all, key, start, start_when_free};

const LEASE: Duration = Duration::from_secs(2);
const ATTEMPTS_MAX: usize = 30;
const SETTING: &str = "cors";

/// The only thread of a server, which a test can stop like SIGSTOP does.
struct Process(Option<Runtime>);

impl Process {
    fn new() -> Self {
        Self(Builder::new_multi_thread().worker_threads(1).enable_all().build().ok())
    }

    fn runtime(&self) -> &Runtime {
        self.0.as_ref().expect("running")
    }

    /// Disables a key while the process is frozen. Returns the state of the key for a request that
    /// the process serves before it reads any message.
    async fn state_after_freeze(&self, frozen: &ClusterClient, writer: &ClusterClient) -> KeyState {
        let ((thaw, thawed), (freeze, is_frozen)) = (mpsc::channel::<()>(), oneshot::channel());
        let frozen = frozen.clone();
        let request = self.runtime().spawn(async move {
            assert_eq!(key_state(&frozen).await, KeyState::Enabled);
            let _ = freeze.send(());
            let _ = thawed.recv();
            key_state(&frozen).await
        });
        is_frozen.await.expect("frozen");
        let state = KeyState::Disabled;
        let disable = |key: Option<AccessKey>| Some(AccessKey { state, ..key? });
        writer.change_access_key(&key_id(1), disable).await.expect("changed");
        drop(thaw);
        request.await.expect("served")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

async fn key_state(client: &ClusterClient) -> KeyState {
    client.access_key(&key_id(1)).await.expect("read").expect("there").state
}

fn start_gateway(admitted: &GatewayIdentity) -> RunningGateway {
    RunningGateway::start(admitted, 64 << 20, 60_000, Box::new(|| {})).expect("starts")
}

pub async fn await_connections(nodes: &[RunningNode]) {
    for node in nodes {
        while node.trust() != Trust::Sound || !nodes.iter().all(|other| node.is_up(other.node())) {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn cluster(scratch: &TestDirectory, count: usize) -> (Vec<RunningNode>, RunningGateway) {
    let members = founded_all(scratch, count).await;
    let (address, token) = (
        members[0].2.local_addr().expect("address"),
        GatewayToken::first(&members[0].1),
    );
    let nodes = join_all(
        members
            .into_iter()
            .map(|(data, identity, listener)| start(data, identity, listener)),
    )
    .await;
    await_connections(&nodes).await;
    let admitted = request_admission(address, &token, 600).await.expect("admitted");
    (nodes, start_gateway(&admitted))
}

async fn stop(nodes: &[RunningNode]) {
    for node in nodes {
        node.stop().await.expect("stops");
    }
}

/// Changes a setting that all readers have cached. Returns whether the holders confirmed the change.
async fn change_and_read(writer: &ClusterClient, readers: &[&ClusterClient], value: &str) -> bool {
    for reader in readers.iter().chain(readers) {
        reader.setting(SETTING).await.expect("read");
    }
    let confirmed = writer.lease_stats().changes_confirmed;
    writer
        .change_setting(SETTING, |_| Some(value.into()))
        .await
        .expect("changed");
    for reader in readers {
        assert_eq!(reader.setting(SETTING).await.expect("read").as_deref(), Some(value));
    }
    writer.lease_stats().changes_confirmed > confirmed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_all_holders_confirm_holds_everywhere_at_once() {
    let scratch = TestDirectory::new();
    let (nodes, gateway) = cluster(&scratch, 3).await;
    let servers: Vec<_> = nodes
        .iter()
        .map(RunningNode::client)
        .chain([gateway.client()])
        .collect();
    for (number, writer) in servers.iter().enumerate() {
        let mut attempt = 0;
        while !change_and_read(writer, &servers, &format!("{number} {attempt}")).await {
            attempt += 1;
            assert!(
                attempt < ATTEMPTS_MAX,
                "no change through server {number} was confirmed"
            );
        }
    }
    stop(&nodes).await;
}

/// A gateway went on using a deleted bucket for up to 2 s, and showed its tags as those of the new bucket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_that_is_created_again_replaces_the_one_that_a_gateway_has_cached() {
    let scratch = TestDirectory::new();
    let (nodes, gateway) = cluster(&scratch, 3).await;
    let writer = nodes[0].client();
    for _ in 0..3 {
        let created = writer.create_bucket("photos", CreateBucket::default()).await;
        let created = created.expect("created").bucket;
        for _ in 0..2 {
            let seen = gateway.client().bucket("photos").await.expect("read");
            assert_eq!(seen.map(|bucket| bucket.settings.id), Some(created.settings.id));
        }
        writer.delete_bucket(&created).await.expect("deleted");
    }
    stop(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_rows_on_nine_nodes_cost_no_reads_and_few_messages() {
    const ROWS: u128 = 50;
    let scratch = TestDirectory::new();
    let (nodes, gateway) = cluster(&scratch, 9).await;
    let (writer, name) = (nodes[0].client(), |number| format!("bucket-{number}"));
    let create = async |number| {
        writer
            .create_bucket(&name(number), CreateBucket::default())
            .await
            .expect("made");
        writer.create_access_key_once(key(number)).await.expect("made");
    };
    join_all((0..ROWS).map(create)).await;
    let servers: Vec<_> = nodes
        .iter()
        .map(RunningNode::client)
        .chain([gateway.client()])
        .collect();
    let row_reads = || servers.iter().map(|server| server.lease_stats().row_reads).sum::<u64>();
    let messages = || {
        nodes
            .iter()
            .flat_map(RunningNode::peers)
            .map(|peer| peer.sent)
            .sum::<u64>()
    };
    for _ in 0..ATTEMPTS_MAX {
        let (began, reads_before, messages_before) = (Instant::now(), row_reads(), messages());
        while began.elapsed() < 2 * LEASE {
            for (server, number) in servers
                .iter()
                .flat_map(|server| (0..ROWS).map(move |number| (server, number)))
            {
                assert!(server.bucket(&name(number)).await.expect("read").is_some());
                assert!(server.access_key(&key_id(number)).await.expect("read").is_some());
            }
            sleep(LEASE / 10).await;
        }
        let per_second = (messages() - messages_before) as f64 / began.elapsed().as_secs_f64();
        println!(
            "{} reads of rows, {per_second:.0} messages a second",
            row_reads() - reads_before
        );
        // One member asks eight and eight ask one, at most twice a second, and each request has a reply. A read
        // of each row from a majority would take 8,000 messages a second.
        if row_reads() == reads_before && per_second <= 2.0 * 2.0 * (8.0 + 8.0) {
            return stop(&nodes).await;
        }
    }
    panic!("the lease of the registry never lasted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_gateway_refuses_a_key_that_was_disabled_meanwhile() {
    let (scratch, process) = (TestDirectory::new(), Process::new());
    let (node, address, token) = alone(&scratch).await;
    let admitted = request_admission(address, &token, 600).await.expect("admitted");
    let gateway = process
        .runtime()
        .spawn(async move { start_gateway(&admitted) })
        .await
        .expect("starts");
    node.client().create_access_key_once(key(1)).await.expect("made");
    assert_eq!(key_state(gateway.client()).await, KeyState::Enabled);
    assert_eq!(
        process.state_after_freeze(gateway.client(), node.client()).await,
        KeyState::Disabled
    );
    stop(&[node]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_refuses_a_key_that_was_disabled_meanwhile() {
    let (scratch, process) = (TestDirectory::new(), Process::new());
    let mut members = founded_all(&scratch, 3).await;
    let ((data, identity, listener), runtime) = (members.remove(0), process.runtime().handle().clone());
    let frozen = spawn_blocking(move || runtime.block_on(start(data, identity, listener)));
    let mut nodes = vec![frozen.await.expect("starts")];
    for (data, identity, listener) in members {
        nodes.push(start(data, identity, listener).await);
    }
    await_connections(&nodes).await;
    let (frozen, writer) = (nodes[0].client(), nodes[1].client());
    writer.create_access_key_once(key(1)).await.expect("made");
    assert_eq!(process.state_after_freeze(frozen, writer).await, KeyState::Disabled);
    assert_eq!(writer.lease_stats().changes_delayed, 1);
    stop(&nodes).await;
}

/// No node tells a gateway whose lease has ended, so its next grant must name the row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_gateway_sends_nothing_and_learns_of_changes_with_its_next_lease() {
    let scratch = TestDirectory::new();
    let (nodes, gateway) = cluster(&scratch, 3).await;
    let (writer, reader) = (nodes[0].client(), gateway.client());
    let messages = || {
        nodes
            .iter()
            .flat_map(RunningNode::peers)
            .map(|peer| peer.sent)
            .sum::<u64>()
    };
    change_and_read(writer, &[reader], "old").await;
    for _ in 0..ATTEMPTS_MAX {
        let before = messages();
        sleep(LEASE).await;
        if messages() == before {
            change_and_read(writer, &[], "new").await;
            assert_eq!(reader.setting(SETTING).await, Ok(Some("new".into())));
            return stop(&nodes).await;
        }
    }
    panic!("the cluster never became idle");
}

/// The node has forgotten the gateways to which it passed on its lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_restarted_confirms_nothing_for_one_lease() {
    let scratch = TestDirectory::new();
    let (data, identity, listener) = founded(&scratch, 1).await;
    stop(&[start(data.clone(), identity.clone(), listener.clone()).await]).await;
    let stopped_at = Instant::now();
    let node = start_when_free(|| config(data.clone(), identity.clone()), &listener).await;
    change_and_read(node.client(), &[], "new").await;
    assert!(stopped_at.elapsed() >= LEASE);
    stop(&[node]).await;
}

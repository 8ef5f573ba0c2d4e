//! Measures the CPU cost of messages between two nodes, both sides together. These are no tests:
//! compare the figures on one machine.
//!
//! `cargo test --release -p holdfast-node --test it cost -- --ignored --nocapture --test-threads 1`

use crate::cluster::{TestDirectory, founded};
use bytes::Bytes;
use holdfast_core::types::ids::{ActorId, NodeId};
use holdfast_node::peer::{Hello, PeerConfig, PeerConnections, PeerLimits, PeerReceiver, SendOutcome};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::sleep;

/// CPU time of this process in seconds, in steps of 10 ms.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("stat");
    let after_name = stat.rsplit_once(')').expect("name").1;
    let fields: Vec<f64> = after_name
        .split_whitespace()
        .skip(11)
        .take(2)
        .map(|n| n.parse().expect("ticks"))
        .collect();
    (fields[0] + fields[1]) / 100.0
}

/// Counts messages, and sends them back.
#[derive(Default)]
struct Echo {
    peers: OnceLock<Arc<PeerConnections>>,
    answers: bool,
    left: AtomicU64,
    done: Notify,
    up: AtomicUsize,
}

impl PeerReceiver for Echo {
    fn prepare_to_send(&self) -> bool {
        true
    }

    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
        let left = self.left.fetch_sub(1, Ordering::Relaxed);
        if left == 1 {
            self.done.notify_one();
        }
        if (self.answers || left > 64)
            && let Some(peers) = self.peers.get()
        {
            peers.send(from, head.to_vec(), payload);
        }
    }

    fn up(&self, _: &Hello) {
        self.up.fetch_add(1, Ordering::Relaxed);
    }

    fn down(&self, _: NodeId) {}
}

async fn pair(scratch: &TestDirectory) -> Vec<(NodeId, Arc<PeerConnections>, Arc<Echo>)> {
    let mut pair = Vec::new();
    for (index, node) in founded(scratch, 2).await.into_iter().enumerate() {
        let echo = Arc::new(Echo {
            answers: index == 1,
            left: AtomicU64::new(u64::MAX),
            ..Echo::default()
        });
        let config = PeerConfig {
            credentials: node.founding.identity.credentials(),
            actor: ActorId(1),
            boot: 1,
            format_levels: (1, 1),
            members: node.founding.peers(),
            limits: PeerLimits::default(),
            is_worker: false,
            registration_handler: None,
            gateway_handler: None,
        };
        let peers = Arc::new(PeerConnections::start(config, node.listener.clone(), echo.clone()).expect("start"));
        pair.push((node.id(), peers, echo));
    }
    while pair.iter().any(|(_, _, echo)| echo.up.load(Ordering::Relaxed) == 0) {
        sleep(Duration::from_millis(1)).await;
    }
    pair
}

/// Messages there and back, with `in_flight` of them at a time.
async fn calls(bytes: usize, in_flight: u64, calls: u64) {
    let scratch = TestDirectory::new();
    let pair = pair(&scratch).await;
    for (_, peers, echo) in &pair {
        let _ = echo.peers.set(peers.clone());
    }
    let caller = &pair[0].2;
    caller.left.store(calls + 64 - in_flight.min(64), Ordering::Relaxed);
    let (cpu, began) = (cpu_seconds(), Instant::now());
    // Each answer sends the next message until the last 64 are in flight.
    for _ in 0..in_flight {
        pair[0].1.send(pair[1].0, vec![0; 64], Bytes::from(vec![0; bytes - 64]));
    }
    let wanted = calls - 64;
    while calls + 64 - caller.left.load(Ordering::Relaxed) < wanted {
        sleep(Duration::from_millis(5)).await;
    }
    let (cpu, took) = (cpu_seconds() - cpu, began.elapsed().as_secs_f64());
    let count = wanted as f64;
    println!(
        "{bytes:>6} B calls, {in_flight:>2} in flight: {:>6.2} us CPU per call, {:>8.0} calls/s",
        cpu * 1e6 / count,
        count / took
    );
}

/// Payloads in one direction, queued as fast as the queue takes them.
async fn transfers(bytes: usize, total_gib: u64) {
    let scratch = TestDirectory::new();
    let pair = pair(&scratch).await;
    let receiver = &pair[1].2;
    let count = (total_gib << 30) / bytes as u64;
    receiver.left.store(count, Ordering::Relaxed);
    let payload = Bytes::from(
        (0..bytes)
            .map(|i| u8::try_from(i & 0xff).expect("masked"))
            .collect::<Vec<u8>>(),
    );
    let (cpu, began) = (cpu_seconds(), Instant::now());
    for _ in 0..count {
        while pair[0].1.send(pair[1].0, vec![0; 64], payload.clone()) != SendOutcome::Queued {
            sleep(Duration::from_millis(1)).await;
        }
    }
    receiver.done.notified().await;
    let (cpu, took) = (cpu_seconds() - cpu, began.elapsed().as_secs_f64());
    let gib = total_gib as f64;
    println!(
        "{bytes:>8} B one way: {:.3} s CPU per GiB, {:.2} GiB/s",
        cpu / gib,
        gib / took
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn cost_of_calls() {
    calls(200, 64, 400_000).await;
    calls(200, 8, 200_000).await;
    calls(200, 1, 40_000).await;
    calls(4300, 64, 100_000).await;
    calls(4300, 8, 100_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn cost_of_transfers() {
    for bytes in [32 << 10, 256 << 10, 1 << 20, 4 << 20] {
        transfers(bytes, 4).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn cost_of_idling() {
    let scratch = TestDirectory::new();
    let pair = pair(&scratch).await;
    let cpu = cpu_seconds();
    sleep(Duration::from_secs(60)).await;
    println!(
        "two idle nodes: {:.4} % of a core",
        (cpu_seconds() - cpu) / 60.0 * 100.0
    );
    drop(pair);
}

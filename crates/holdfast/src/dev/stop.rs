//! `dev stop`: stops the nodes of a test cluster, and no other process.

use std::path::Path;
use std::time::Duration;

use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use rustix::process::Signal;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::dev::cluster::{DevCluster, DevLock};

/// How long a node may take after SIGTERM to finish its requests and sync, before it is killed.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

pub async fn run(dir: &Path, json: bool) -> Result<(), Failure> {
    let cluster = DevCluster::existing(dir)?;
    let _lock = DevLock::take(&cluster.dir)?;
    let stopped = all(&cluster).await;
    let mut out = Printer::new(json);
    out.line(
        format!(
            "{stopped} of {} nodes stopped; data kept in {}",
            cluster.state.nodes,
            dir.display()
        ),
        || json!({ "stopped": stopped, "nodes": cluster.state.nodes }),
    )?;
    out.finish()
}

/// Stops all nodes that run, and waits for them. Returns how many there were.
pub async fn all(cluster: &DevCluster) -> usize {
    let running: Vec<_> = cluster
        .nodes()
        .into_iter()
        .filter_map(|node| node.process().map(|process| (node, process)))
        .collect();
    for (_, process) in &running {
        process.signal(Signal::TERM);
        // A process that is stopped with SIGSTOP does not receive SIGTERM.
        process.signal(Signal::CONT);
    }
    let until = Instant::now() + ENDS_WITHIN;
    for (node, process) in &running {
        while process.runs(&node.config()) {
            if Instant::now() > until {
                process.signal(Signal::KILL);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    running.len()
}

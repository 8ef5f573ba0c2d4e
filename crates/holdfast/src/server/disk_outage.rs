//! What a node without a launcher does after its disk has hung for the whole timeout, or has died (rule K3).
//!
//! No other process could use that disk or report it. So the process stays, and its sentinel answers the clients.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, SystemTime};

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::runtime::RunningNode;
use holdfast_store::StoreFailure;
use holdfast_terminal::failure::Failure;
use tracing::{error, info};

use crate::advice::{step_at, store_failure};
use crate::config::{ServerConfig, probe};
use crate::server::signals::Signals;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the disk answers again, so that the node can restart. Returns `failure` if a stop is requested first.
pub async fn outlast_hang(
    node: &RunningNode,
    data: &std::path::Path,
    failure: StoreFailure,
    signals: &mut Signals,
) -> Result<(), Failure> {
    tokio::select! {
        biased;
        () = signals.stop_requested() => return Err(store_failure(&failure, data)),
        () = node.outlast_hang() => {}
    }
    info!("the disk answers again, so this node restarts");
    Ok(())
}

/// Delays the exit by up to the disk timeout while the disk accepts no write. A restart would fail, and meanwhile
/// health checks and the status can name the disk. Returns the failure, with the advice for a dead disk if it is one.
pub async fn linger_if_dead(config: &ServerConfig, failure: Failure, signals: &mut Signals) -> Failure {
    let is_dead = async || {
        let data = [config.data.clone()];
        let answers = tokio::task::spawn_blocking(move || probe::each_within(&data, probe::TIMEOUT, takes_writes));
        !answers.await.is_ok_and(|answers| answers == [Some(true)])
    };
    if !is_dead().await {
        return failure;
    }
    error!(
        data = %config.data.display(), wait_s = config.disk_timeout.as_secs(),
        "the disk takes no writes, so this node answers every request with 503, and then ends"
    );
    let recovered = async {
        while is_dead().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        () = signals.stop_requested() => {}
        _ = tokio::time::timeout(config.disk_timeout, recovered) => {}
    }
    let copy = "copy what can be read to a new disk (`cp -a`), mount that there";
    let next = Advice::first([
        step_at(StepKind::CheckDisk, "check the kernel's log", &config.data),
        step_at(StepKind::CopyDisks, copy, &config.data),
        AdviceStep::new(StepKind::Start, "start this node"),
    ])
    .otherwise([step_at(StepKind::Fsck, "try fsck", &config.data)]);
    let what = format!("{}: {}", config.data.display(), failure.what);
    Failure { what, ..failure }.with_steps(next)
}

fn takes_writes(data: &Path) -> bool {
    let touch = |file: File| file.set_modified(SystemTime::now()).and_then(|()| file.sync_all());
    File::open(data.join("lock")).and_then(touch).is_ok()
}

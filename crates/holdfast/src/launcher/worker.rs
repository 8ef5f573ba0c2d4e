//! `holdfast worker`: the process that the launcher starts for one directory.
//!
//! It inspects the directory, reports what it holds, and waits. The launcher then ends it, or has it run an ordinary
//! node. It never restarts by itself: it reports to the launcher why it ends.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::http::WorkerConfig;
use holdfast_client::types::advice::StepKind;
use holdfast_status::host_disks::IdleCause;
use holdfast_terminal::failure::{Exit, Failure};
use tokio::sync::{mpsc, watch};

use crate::advice::store_failure;
use crate::config::ServerConfig;
use crate::config::volume::locate;
use crate::launcher::channel::{Ending, EntryMode, Order};
use crate::launcher::directories::inspect;
use crate::launcher::entry::worker_config;
use crate::launcher::fault::DiskFault;
use crate::launcher::link::LauncherLink;
use crate::launcher::reporter::{NodeReporter, inspection_report};
use crate::server::client_limits::ClientLimits;
use crate::server::data_dir::DataDir;
use crate::server::signals::Signals;
use crate::server::worker::{NodeProgress, Worker};
use crate::server::{NodeOutcome, NodeSetup, logging, run_node, service};

/// An empty disk that could not join the cluster for this long is reported as out of service, so that status shows it.
const ADMITTED_WITHIN: Duration = Duration::from_secs(60);

/// Runs a worker until its process exits. Returns only if no launcher has started this process.
pub fn run(path: PathBuf) -> Result<(), Failure> {
    let link = LauncherLink::open().map_err(|_| {
        Failure::usage(
            "only `holdfast server` can start a worker",
            "run `holdfast server` with several directories in --data",
        )
    })?;
    #[cfg(target_os = "linux")]
    {
        // Dies with the launcher by signal, because a stopped or blocked worker would not notice the closed channel.
        let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
        // Names the process, because `ps` and `top` would otherwise show `exe`.
        let _ = rustix::thread::set_name(c"holdfast");
    }
    let link = Arc::new(link);
    let ending = start(&link, &locate(&path)).unwrap_or_else(failed);
    link.end(ending)
}

fn start(link: &Arc<LauncherLink>, path: &Path) -> Result<Ending, Failure> {
    let file_system = inspect(path).file_system;
    link.send(&inspection_report(path));
    let started = link.await_start();
    let (order, sockets, orders) = started.map_err(|error| Failure::io("the launcher sent no order", &error))?;
    // Checks the mount again after waiting up to a minute, or we might write to the system disk (rule K1).
    if inspect(path).file_system != file_system {
        return Ok(Ending::Idle(DiskFault::unmounted()));
    }
    let machine = order.sources.with_directory(order.index, path).resolve()?;
    let config = worker_config(&machine, order.index, &order.entry)?;
    logging::name_disk(path, config.log_format);
    logging::start(&config)?;
    let (runtime, limits) = service::start_runtime(&config)?;
    let ending = runtime.block_on(serve(link, &config, limits, &order.entry, sockets, orders));
    // Shuts down in the background, because dropping the runtime would wait for its blocked threads.
    runtime.shutdown_background();
    ending
}

async fn serve(
    link: &Arc<LauncherLink>,
    config: &ServerConfig,
    limits: ClientLimits,
    entry: &EntryMode,
    [s3, rest, own_rest, node_port, gossip]: [OwnedFd; 5],
    orders: mpsc::UnboundedReceiver<Order>,
) -> Result<Ending, Failure> {
    let (relay, mut signals) = Signals::from_launcher()?;
    let listener = tokio::net::TcpListener::from_std(node_port.into());
    let listener = Arc::new(listener.map_err(|error| Failure::io("the node port cannot be used", &error))?);
    let data_dir = DataDir::open(&config.data)?;
    let ((idle_sender, idle), (progress_sender, progress)) = (watch::channel(Vec::new()), mpsc::unbounded_channel());
    let (port, hung_link) = (|socket| Arc::new(TcpListener::from(socket)), Arc::clone(link));
    let data = config.data.clone();
    let worker = Worker {
        gossip: gossip.into(),
        frontends: WorkerConfig {
            s3: port(s3),
            rest: port(rest),
            own_rest: port(own_rest),
            siblings: link.clone(),
        },
        idle,
        on_progress: Arc::new(move |step| match step {
            NodeProgress::Hung(failure) => hung_link.end(Ending::Idle(DiskFault::new(
                IdleCause::Hung,
                store_failure(&failure, &data),
            ))),
            NodeProgress::StopOverdue => hung_link.end(Ending::Restart),
            step => drop(progress_sender.send(step)),
        }),
    };
    let setup = NodeSetup {
        config,
        limits,
        data_dir: &data_dir,
        worker: Some(&worker),
    };
    let mut reporter = NodeReporter::new(link, config, &data_dir, relay, idle_sender);
    let node = std::pin::pin!(run_node(setup, listener, &mut signals));
    // The reporter shares the task of the node, so the heartbeat stops if that task blocks.
    let ending = tokio::select! {
        outcome = node => ending_of(outcome, &data_dir),
        fault = reporter.run(progress, orders) => Ending::Idle(fault),
        fault = admission_timeout(&config.data), if matches!(entry, EntryMode::Spare(_)) => Ending::Idle(fault),
    };
    link.end(ending)
}

async fn admission_timeout(data: &Path) -> DiskFault {
    tokio::time::sleep(ADMITTED_WITHIN).await;
    if holdfast_node::identity::directory(data).exists() {
        return std::future::pending().await;
    }
    DiskFault::not_admitted()
}

fn ending_of(outcome: Result<NodeOutcome, Failure>, data_dir: &DataDir) -> Ending {
    match outcome {
        Ok(NodeOutcome::Stopped) => Ending::Stopped,
        Ok(NodeOutcome::Restart) => Ending::Restart,
        Ok(NodeOutcome::Left { was_drained: true }) => Ending::Drained,
        Ok(NodeOutcome::Left { was_drained: false }) => Ending::Idle(DiskFault::removed()),
        Ok(NodeOutcome::Refused(failure)) => Ending::Idle(DiskFault::new(IdleCause::Refused, failure)),
        Ok(NodeOutcome::DiskFull(cause)) => {
            let failure = Failure::new(cause, "free some space on the disk").or_step(StepKind::MakeRoom);
            Ending::Idle(DiskFault::new(IdleCause::Full, failure))
        }
        Err(_) if matches!(data_dir.is_at_its_path(), Ok(false)) => Ending::Idle(DiskFault::unmounted()),
        Err(failure) => failed(failure),
    }
}

fn failed(failure: Failure) -> Ending {
    // A full disk may first show as a failed write of a small file outside the store.
    let cause = if failure.is_disk_full {
        IdleCause::Full
    } else if failure.exit == Exit::Denied {
        IdleCause::Refused
    } else {
        IdleCause::Failed
    };
    Ending::Idle(DiskFault::new(cause, failure))
}

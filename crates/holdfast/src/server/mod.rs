//! `holdfast server`: runs one node, from its configuration to its last sync.
//!
//! The order matters. Problems of the machine (clock, ports, data directory) are found before
//! anything is written. The node belongs to a cluster before its store is opened, and the front
//! ends open last. The end has the reverse order: stop accepting, let requests finish, sync, and
//! mark the end as clean, which saves every key a new life (rule D2). `kill -9` loses no
//! acknowledged write either.

mod admission;
mod auto_tls;
pub mod bootstrap;
pub mod check;
pub mod client_limits;
pub mod data_dir;
mod disk_outage;
pub mod drive;
pub mod file_system;
pub mod logging;
pub mod machine;
pub mod master_key;
pub mod membership;
pub mod metadata;
pub mod ports;
pub mod preflight;
pub mod provisioning;
pub mod reexec;
mod secrets;
pub mod service;
pub mod signals;
pub mod stop_deadline;
pub mod supervisor;
pub mod unfinished_copy;
pub mod warnings;
pub mod welcome;
mod witness;
pub mod worker;

use std::path::Path;
use std::sync::{Arc, Once};
use std::time::Duration;

use holdfast_api::frontends::{DiskSentinel, Frontends};
use holdfast_api::http::ApiConfig;
use holdfast_core::node::EndCause;
use holdfast_node::founding::{RegisteredWith, Seeds};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{LostDiskPolicy, RunningNode, RuntimeConfig, StartError, StopError, StopReason};
use holdfast_objects::server::NodeServer;
use holdfast_status::host_disks::{HostDisks, IdleCause};
use holdfast_store::{OpenError, Options, StoreFailure};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use crate::advice::{AdvisedError, start_failure, store_failure};
use crate::allocator;
use crate::config::{LostDiskAction, ServerConfig};
use client_limits::ClientLimits;
use data_dir::DataDir;
use provisioning::Provisioner;
use provisioning::import::StartupImport;
use provisioning::receipt::ReceiptWatch;
use service::RunningFrontends;
use signals::{SignalRequest, Signals};
use stop_deadline::STOP_WITHIN;
use worker::{NodeProgress, Worker};

/// The file with the join token, in the data directory of a founder.
pub const JOIN_TOKEN_FILE: &str = "join-token";
/// The file with the gateway token, in the data directory of every node.
pub const GATEWAY_TOKEN_FILE: &str = "gateway-token";

/// How long a starting node may lack a majority before it logs an error, and how often it repeats that error.
const MAJORITY_WITHIN: Duration = Duration::from_secs(30);

/// Runs the node of one directory, without a launcher.
pub fn run(config: ServerConfig) -> Result<(), Failure> {
    service::run(config, async |config, limits| {
        let mut signals = Signals::listen()?;
        stop_deadline::exit_after_signal(config.shutdown_delay + STOP_WITHIN)?;
        let listener = ports::open(&config).await?;
        let data_dir = DataDir::open(&config.data)?;
        warnings::log(&config);
        let setup = NodeSetup {
            config: &config,
            limits,
            data_dir: &data_dir,
            worker: None,
        };
        match run_node(setup, listener, &mut signals).await? {
            NodeOutcome::Stopped => Ok(()),
            NodeOutcome::Refused(failure) => Err(failure),
            NodeOutcome::Restart => Err(reexec::restart()),
            NodeOutcome::DiskFull(cause) => restart_for_room(&cause, &mut signals).await,
            NodeOutcome::Left { was_drained } => {
                membership::end(was_drained, &mut signals).await?;
                info!("ended cleanly");
                Ok(())
            }
        }
    })
}

/// The configuration, limits and data directory with which a node runs.
#[derive(Clone, Copy)]
pub struct NodeSetup<'a> {
    pub config: &'a ServerConfig,
    pub limits: ClientLimits,
    pub data_dir: &'a DataDir,
    /// The node's link to its launcher, or `None` if it has no launcher.
    pub worker: Option<&'a Worker>,
}

/// How a node has ended, if not by a failure.
pub enum NodeOutcome {
    Stopped,
    /// The node must start again in a fresh process.
    Restart,
    /// The node must restart once its disk has room. The text is the error.
    DiskFull(String),
    /// The node's metadata device cannot be used, which is no fault of its disk (rule K7).
    Refused(Failure),
    /// The node is no longer a member.
    Left {
        was_drained: bool,
    },
}

/// Why a node stops.
enum NodeEnd {
    Requested,
    /// The store is an old copy of the node's data (rule S1).
    OldCopy,
    /// A table of the store has a damaged block (rule R3).
    DamagedRows,
    /// The clock was far ahead (rule S4).
    ClockWasAhead,
    /// The store failed, probably for lack of space.
    DiskFull(StoreFailure),
    /// The disk of a node without a launcher has hung for the whole timeout (rule K3).
    DiskHung(StoreFailure),
    /// The node has handed over its data.
    Drained,
    /// The node is no longer a member (rule G4).
    Removed,
    /// The import at the node's start has failed, which is no fault of its disk.
    ImportFailed(Failure),
}

/// Runs a node until it ends.
pub async fn run_node(
    setup: NodeSetup<'_>,
    listener: NodeListener,
    signals: &mut Signals,
) -> Result<NodeOutcome, Failure> {
    let NodeSetup {
        config,
        limits,
        data_dir,
        worker,
    } = setup;
    info!(version = env!("CARGO_PKG_VERSION"), data = %data_dir.path().display(), name = config.name, "Holdfast starts");
    limits.store.log();
    if let Err(failure) = metadata::check(config) {
        return Ok(NodeOutcome::Refused(failure));
    }
    warnings::log_file_systems(config, data_dir);
    let identity = match NodeIdentity::load(data_dir.path()).map_err(AdvisedError::into_failure)? {
        Some(identity) => {
            bootstrap::warn_of_settled_differences(&identity, config);
            identity
        }
        None => {
            tokio::select! {
                identity = bootstrap::bootstrap(config, data_dir, Arc::clone(&listener), worker) => identity?,
                () = signals.stop_requested() => {
                    info!("stopped before this node was a member of a cluster; the next start goes on from here");
                    return Ok(NodeOutcome::Stopped);
                }
            }
        }
    };
    let (end_sender, mut end) = watch::channel(None);
    let own_identity = identity.clone();
    let node_config = runtime_config(setup, identity, end_sender);
    let started = match worker.map(|worker| worker.gossip.try_clone()) {
        Some(gossip) => {
            RunningNode::start_on(
                node_config,
                listener,
                gossip.map_err(|error| start_failure(&StartError::NodePort(error), &config.data))?,
            )
            .await
        }
        None => RunningNode::start(node_config, listener).await,
    };
    let node = match started {
        // Restarts after a disk hang during the start: the start has returned, so the disk answers again.
        Err(_) if matches!(stop_reason(&end, &config.data), Ok(NodeEnd::DiskHung(_))) => {
            return Ok(NodeOutcome::Restart);
        }
        Err(error) if error.is_disk_full() => return Ok(NodeOutcome::DiskFull(error.to_string())),
        Err(StartError::Removed) => return Ok(NodeOutcome::Left { was_drained: false }),
        Err(error @ (StartError::Store(OpenError::Metadata { .. }) | StartError::StoreMissing(_))) => {
            return Ok(NodeOutcome::Refused(start_failure(&error, &config.data)));
        }
        Err(StartError::NodeState) if data_dir.condemn_damaged_rows(&own_identity) => return Ok(NodeOutcome::Restart),
        started => started.map_err(|error| start_failure(&error, &config.data))?,
    };
    if let Some(worker) = worker {
        worker.report(NodeProgress::Running(node.clone()));
        tokio::spawn(worker.offer_idle_disks(node.clone()));
    }
    let search = tokio::spawn(search_members(node.clone(), config.seeds.clone()));
    let mut sentinel = None;
    let served = tokio::select! {
        () = node.wait_until_confirmed() => serve(setup, &node, signals, end, &mut sentinel).await,
        _ = end.changed() => stop_reason(&end, &config.data),
        () = signals.stop_requested() => Ok(NodeEnd::Requested),
    };
    search.abort();
    let served = match served {
        Err(failure) if sentinel.is_some() => Err(disk_outage::linger_if_dead(config, failure, signals).await),
        served => served,
    };
    end_node(data_dir, &node, served, signals).await
}

/// Stops a node that has served, and decides whether it restarts, leaves or exits.
async fn end_node(
    data_dir: &DataDir,
    node: &RunningNode,
    served: Result<NodeEnd, Failure>,
    signals: &mut Signals,
) -> Result<NodeOutcome, Failure> {
    let cause = match served {
        Ok(NodeEnd::Requested | NodeEnd::Drained | NodeEnd::Removed | NodeEnd::ImportFailed(_)) => EndCause::Operator,
        // A restart by the node itself counts as a failure too, because the node may not come back.
        Ok(
            NodeEnd::OldCopy
            | NodeEnd::DamagedRows
            | NodeEnd::ClockWasAhead
            | NodeEnd::DiskFull(_)
            | NodeEnd::DiskHung(_),
        )
        | Err(_) => EndCause::Failure,
    };
    let stopped = node.stop_because(cause).await;
    let is_merge_stuck = node.store_failure().is_some_and(|failure| failure.comes_again);
    if served.is_err() && is_merge_stuck && data_dir.condemn_damaged_rows(node.identity()) {
        return Ok(NodeOutcome::Restart);
    }
    let reason = served?;
    let stopped = stopped.map_err(|error| {
        Failure::new(
            format!("the node stopped, but its last sync failed: {error}"),
            "check the disk; no acknowledged write is lost",
        )
        .disk_full(matches!(&error, StopError::StoreFailed(failure) if failure.found_no_room))
        .changes(Changes::Unknown)
    });
    let next = match reason {
        NodeEnd::DiskFull(failure) => return Ok(NodeOutcome::DiskFull(failure.to_string())),
        NodeEnd::DiskHung(failure) => {
            return (disk_outage::outlast_hang(node, data_dir.path(), failure, signals).await)
                .map(|()| NodeOutcome::Restart);
        }
        NodeEnd::ImportFailed(failure) => return Err(failure),
        NodeEnd::Drained => return Ok(NodeOutcome::Left { was_drained: true }),
        NodeEnd::Removed => return Ok(NodeOutcome::Left { was_drained: false }),
        NodeEnd::Requested => stopped.map(|()| NodeOutcome::Stopped)?,
        NodeEnd::ClockWasAhead => stopped.map(|()| NodeOutcome::Restart)?,
        NodeEnd::DamagedRows => {
            stopped?;
            data_dir.condemn_rows()?;
            error!(
                "a table of the store has a damaged block; this node restarts, keeps its large objects, moves its \
                 records to `store/old-copy-N`, and refills them from the other nodes. Check the disk"
            );
            NodeOutcome::Restart
        }
        NodeEnd::OldCopy => {
            stopped?;
            data_dir.condemn_rows()?;
            error!(
                "the store was an old copy; this node restarts, keeps its large objects, moves its records to \
                 `store/old-copy-N`, and refills them from the other nodes. Erase nothing until `holdfast cluster status` \
                 is green"
            );
            NodeOutcome::Restart
        }
    };
    info!("ended cleanly");
    Ok(next)
}

/// Restarts a node on a full disk after a pause. It retries by itself, because a supervisor would give up on it.
async fn restart_for_room(cause: &str, signals: &mut Signals) -> Result<(), Failure> {
    const PAUSE: std::time::Duration = std::time::Duration::from_secs(3);
    error!(%cause, "the disk is full: this node restarts until it has room. Free space or inodes on the disk");
    tokio::select! {
        () = tokio::time::sleep(PAUSE) => Err(reexec::restart()),
        () = signals.stop_requested() => Ok(()),
    }
}

fn runtime_config(
    setup: NodeSetup<'_>,
    identity: NodeIdentity,
    end: watch::Sender<Option<StopReason>>,
) -> RuntimeConfig {
    let NodeSetup {
        config,
        limits,
        data_dir,
        worker,
    } = setup;
    let metadata = metadata::options(config, &identity);
    RuntimeConfig {
        data: data_dir.path().to_owned(),
        addresses: bootstrap::moved_addresses(&identity, config),
        identity,
        store: Options {
            unsafe_no_sync: config.unsafe_no_sync,
            on_idle: allocator::release,
            ballast: true,
            reserve_bytes: config.reserve_bytes,
            has_holes: !data_dir.refuses_holes(),
            may_sleep: config.lets_disks_sleep,
            cache_bytes: limits.store.cache_bytes,
            table_files_max: limits.store.table_files_max,
            operation_time_max: Some(config.disk_timeout),
            // A one-disk node keeps running after read errors: it would only restart, and may hold some objects' only
            // copy.
            tolerates_failed_reads: worker.is_none(),
            // A file system that was mounted again has lost its unsynced writes, although the kernel is the same (rule D2).
            distrusts_page_cache: true,
            metadata,
            ..witness::store_options(config)
        },
        gc: config.forgetting,
        repair_intervals: config.upkeep,
        body_bytes_max: limits.body_bytes_max,
        disk_lost: config.disk_lost.map(|action| match action {
            LostDiskAction::Fill => LostDiskPolicy::Fill,
            LostDiskAction::GiveUp => LostDiskPolicy::GiveUp,
        }),
        join_secret_file: config.join_secret_file.clone(),
        on_stop: Box::new(on_stop(setup, end)),
        on_idle: Box::new(|| {
            // Also releases this thread's memory: it has freed the cache, and is not one of the runtime's workers.
            allocator::release();
            allocator::release_all();
        }),
    }
}

/// Passes on why the node stops by itself, and starts the deadline of that stop.
fn on_stop(setup: NodeSetup<'_>, end: watch::Sender<Option<StopReason>>) -> impl Fn(StopReason) + use<> {
    let on_progress = setup.worker.map(|worker| Arc::clone(&worker.on_progress));
    let (disk_timeout, deadline) = (setup.config.disk_timeout, Once::new());
    move |why| {
        let within = match (&why, &on_progress) {
            (StopReason::StoreFailed(failure), Some(report)) if failure.is_hung => {
                return report(NodeProgress::Hung(failure.clone()));
            }
            // These processes stay on purpose, until the disk answers or an operator stops them.
            (StopReason::StoreFailed(StoreFailure { is_hung: true, .. }) | StopReason::Removed, _) => None,
            // The process may linger for the disk timeout beside a dead disk.
            (StopReason::StoreFailed(_), _) => Some(disk_timeout + STOP_WITHIN),
            _ => Some(STOP_WITHIN),
        };
        if let Some(within) = within {
            let on_progress = on_progress.clone();
            let restart = move || match on_progress {
                Some(report) => report(NodeProgress::StopOverdue),
                None => stop_deadline::restart_or_exit(),
            };
            deadline.call_once(|| stop_deadline::end_after(within, restart));
        }
        let _ = end.send(Some(why));
    }
}

/// Looks for the other members until a majority is connected.
async fn search_members(node: RunningNode, seeds: Option<Seeds>) {
    while let Err(why) = node.search_members(seeds.as_ref(), MAJORITY_WITHIN).await {
        // Logs no network advice if half of one machine's disks are missing, because the launcher reports those.
        if node.half().is_some() {
            continue;
        }
        error!(
            "{why}. Start these members, and open their node port for TCP and UDP. If they have moved, start every node \
             with its own new --advertise, and with --join and the new address of one member. If they have left, start \
             this node with --join and a present member"
        );
    }
}

/// Opens the S3 and REST ports. The returned set holds the task that renews a `--tls-auto` certificate.
async fn bind_frontends(setup: NodeSetup<'_>, node: &RunningNode) -> Result<(Frontends, JoinSet<()>), Failure> {
    let NodeSetup { config, data_dir, .. } = setup;
    // Ignores an unreadable record of this node's registration, which is only shown to people.
    let registered_with = RegisteredWith::load(data_dir.path()).ok().flatten();
    let server = NodeServer {
        running: node.clone(),
        unsafe_no_sync: config.unsafe_no_sync,
        registered_with,
    };
    let (mut keyring, mut renewing) = (node.keyring(), JoinSet::new());
    if config.tls_auto {
        auto_tls::issue(config, &mut keyring)?;
    } else {
        // Removes the CA file, because local commands take it as the sign that the node speaks TLS.
        data_dir.remove(crate::config::AUTHORITY_FILE)?;
    }
    crate::config::ServedPorts::save(config);
    let frontends = Frontends::bind(api_config(setup, node), server)
        .await
        .map_err(AdvisedError::into_failure)?;
    if let Some(tls) = frontends.tls_reloader().filter(|_| config.tls_auto) {
        renewing.spawn(auto_tls::renew(config.clone(), keyring, tls));
    }
    Ok((frontends, renewing))
}

fn log_ready(config: &ServerConfig, node: &RunningNode, code: Option<&str>) {
    info!(
        node = %node.node(), cluster = %node.identity().cluster, members = node.layout().members().len(),
        s3 = config.s3_advertise, rest = config.rest_advertise, node_address = config.node_advertise,
        "ready to serve"
    );
    if config.worker.is_none() {
        welcome::show(config, code);
    }
    witness::log_difference(config, node);
    membership::log_next_step(node);
    membership::log_other_host(node, &config.host);
}

/// Serves clients until the node must stop. If its store has failed, `sentinel` then keeps answering them.
async fn serve(
    setup: NodeSetup<'_>,
    node: &RunningNode,
    signals: &mut Signals,
    mut end: watch::Receiver<Option<StopReason>>,
    sentinel: &mut Option<DiskSentinel>,
) -> Result<NodeEnd, Failure> {
    let NodeSetup {
        config,
        data_dir,
        worker,
        ..
    } = setup;
    let mut provisioner = Provisioner::start(config, node).await;
    let keeping_files = secrets::keep_files_current(config, data_dir, node)?;
    let (mut frontends, _renewing) = bind_frontends(setup, node).await?;
    let import = StartupImport::prepare(config, node, &mut frontends).await?;
    let receipt = ReceiptWatch::start(config, frontends.backend()).await;
    let code = node.layout().default_code().map(|code| code.to_string());
    if let Some(worker) = worker {
        worker.open(frontends.own_metrics(), code.clone()).await;
    } else {
        let started = frontends.start_disk_sentinel();
        *sentinel = Some(started.map_err(|error| Failure::io("threads cannot be started", &error))?);
    }
    let last_report = frontends.failure_reporter();
    let frontends = RunningFrontends::start(frontends);
    warnings::set_metrics(config);
    let announce = || log_ready(config, node, code.as_deref());
    if import.is_none() {
        announce();
    }
    let importing = async {
        if let Some(import) = import
            && let Err(failure) = import.run(node, &mut provisioner, &announce).await
        {
            return failure;
        }
        receipt.poll().await;
        std::future::pending().await
    };
    let reason = tokio::select! {
        request = frontends.serve_until_stop(signals) => {
            // A failure during the shutdown delay ends the delay: the node can serve nothing, and must not restart.
            tokio::select! {
                () = frontends.delay_stop(request, config.shutdown_delay, signals) => {}
                _ = end.changed() => {}
            }
            Ok(NodeEnd::Requested)
        }
        _ = end.changed() => stop_reason(&end, &config.data),
        () = node.handed_over() => {
            frontends.delay_stop(SignalRequest::StopAfterDelay, config.shutdown_delay, signals).await;
            Ok(NodeEnd::Drained)
        }
        failure = importing => Ok(NodeEnd::ImportFailed(failure)),
        never = keeping_files => match never {},
    };
    match &reason {
        Err(failure) => last_report.report(IdleCause::Failed, &failure.what),
        Ok(NodeEnd::DiskFull(failure)) => last_report.report(IdleCause::Full, &failure.to_string()),
        Ok(_) => {}
    }
    drop(last_report);
    sentinel.take_if(|_| node.store_failure().is_none_or(|failure| failure.is_disk_full));
    if let Some(worker) = worker {
        worker.report(NodeProgress::Closed);
        // Skips the drain, because requests on a failed node cannot finish. Clients should try another worker at once.
        if matches!(reason, Err(_) | Ok(NodeEnd::DiskFull(_))) {
            return reason;
        }
    }
    if sentinel.is_some() {
        // Closes without exiting on the next signal: the process may linger, and must then end with the disk's failure.
        frontends.close(|| node.end_event_streams()).await;
        return reason;
    }
    frontends.drain(|| node.end_event_streams()).await;
    if !matches!(reason, Ok(NodeEnd::Drained)) {
        return reason;
    }
    tokio::select! {
        kept = membership::depart(node) => Err(kept),
        () = signals.stop_requested() => Ok(NodeEnd::Requested),
        _ = end.changed() => match stop_reason(&end, &config.data)? {
            NodeEnd::Removed => reason,
            other => Ok(other),
        },
    }
}

fn api_config(setup: NodeSetup<'_>, node: &RunningNode) -> ApiConfig {
    let NodeSetup {
        config, limits, worker, ..
    } = setup;
    let admin_token = secrets::admin_token(config, node.identity());
    ApiConfig {
        session_key: Some(node.identity().secret.derive("console sessions")),
        disks: HostDisks {
            host: Some(config.host.clone()),
            // The data directory without a trailing slash, which is how the launcher names idle directories.
            own_path: (std::path::absolute(&config.data).ok()).map(|path| path.components().collect()),
            own_drive: drive::drive_of(&config.data),
            own_devices: drive::devices_of(&config.data),
            may_share_drive: config.allow_shared_disk,
            has_set_capacity: config.capacity_bytes.is_some(),
            idle: worker.map(|worker| worker.idle.clone()),
        },
        worker: worker.map(|worker| worker.frontends.clone()),
        ..service::api_config(config, limits, Some(admin_token), node.cluster().root.id.clone())
    }
}

/// Why the node stopped by itself.
fn stop_reason(end: &watch::Receiver<Option<StopReason>>, data: &Path) -> Result<NodeEnd, Failure> {
    let advice = "check the disk and the log, then start this node again";
    match end.borrow().clone() {
        Some(StopReason::Removed) => Ok(NodeEnd::Removed),
        Some(StopReason::OldCopy) => Ok(NodeEnd::OldCopy),
        Some(StopReason::DamagedRows) => Ok(NodeEnd::DamagedRows),
        Some(StopReason::ClockWasAhead) => {
            warn!(
                "the clock of this node was far ahead and is right again: the node restarts, because until then its writes \
                 would be dated in the future"
            );
            Ok(NodeEnd::ClockWasAhead)
        }
        Some(StopReason::CorePanicked) => Err(Failure::new(
            "the core of this node panicked, which is a bug",
            "start this node again, and report the bug with the log",
        )),
        Some(StopReason::StoreFailed(error)) if error.is_hung => Ok(NodeEnd::DiskHung(error)),
        Some(StopReason::StoreFailed(error)) if error.is_disk_full => Ok(NodeEnd::DiskFull(error)),
        Some(StopReason::StoreFailed(error)) => {
            // A failure that would recur exits with the usage code, so the supervisors in deploy/ do not restart it.
            let exit = if error.comes_again { Exit::Usage } else { Exit::Failed };
            Err(store_failure(&error, data).exit(exit))
        }
        None => Err(Failure::new("the node stopped without a reason", advice)),
    }
}

/// The listener of the node port, which founding and the running node share.
pub type NodeListener = Arc<tokio::net::TcpListener>;

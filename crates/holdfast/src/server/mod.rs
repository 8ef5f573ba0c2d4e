//! `holdfast server`: runs one node, from its configuration to its last sync.
//!
//! The order matters. Problems of the machine (clock, ports, data directory) are found before
//! anything is written. The node belongs to a cluster before its store is opened, and the front
//! ends open last. The end has the reverse order: stop accepting, let requests finish, sync, and
//! mark the end as clean, which saves every key a new life (rule D2). `kill -9` loses no
//! acknowledged write either.

mod admission;
mod auto_tls;
mod bootstrap;
mod check;
pub mod client_limits;
mod data_dir;
mod first_entries;
mod logging;
mod machine;
mod master_key;
mod membership;
mod ports;
mod preflight;
mod reexec;
mod secrets;
pub mod service;
pub mod signals;
mod supervisor;
mod warnings;
mod welcome;

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::frontends::Frontends;
use holdfast_api::http::ApiConfig;
use holdfast_core::node::EndCause;
use holdfast_node::founding::{RegisteredWith, Seeds};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{LostDiskPolicy, RunningNode, RuntimeConfig, StartError, StopReason};
use holdfast_objects::server::NodeServer;
use holdfast_store::{Options, StoreFailure};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use crate::allocator;
use crate::config::{LostDiskAction, ServerArgs, ServerConfig, load};
use crate::failure::{Changes, Exit, Failure};
use client_limits::ClientLimits;
use data_dir::DataDir;
use service::RunningFrontends;
use signals::{SignalRequest, Signals};

/// The file with the join token, in the data directory of a founder.
pub const JOIN_TOKEN_FILE: &str = "join-token";
/// The file with the gateway token, in the data directory of every node.
pub const GATEWAY_TOKEN_FILE: &str = "gateway-token";

/// How long a start may reach no majority before that is an error, and how often it is repeated.
const MAJORITY_WITHIN: Duration = Duration::from_secs(30);
/// How long the ports stay closed for the first buckets and key, which clients expect at once.
const FIRST_ENTRIES_WITHIN: Duration = Duration::from_secs(5);

/// Runs `server`.
pub fn run(args: ServerArgs, json: bool, variable_warnings: Vec<String>) -> Result<(), Failure> {
    let check = args.check;
    let config = load(args, variable_warnings)?;
    if check {
        return check::run(&config, json);
    }
    service::run(config, async |config, limits| match run_node(config, limits).await? {
        AfterStop::Exit => Ok(()),
        AfterStop::Restart => Err(reexec::restart()),
    })
}

/// What the process does after its node has stopped cleanly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AfterStop {
    Exit,
    Restart,
}

/// Why a node stops.
enum NodeEnd {
    Requested,
    /// The store is an old copy of the node's data (rule S1).
    OldCopy,
    /// The clock was far ahead (rule S4).
    ClockWasAhead,
    /// The store failed, probably for lack of space.
    DiskFull(StoreFailure),
    /// The node has handed over its data.
    Drained,
    /// The node is no longer a member (rule G4).
    Removed,
}

async fn run_node(config: ServerConfig, limits: ClientLimits) -> Result<AfterStop, Failure> {
    let mut signals = Signals::listen()?;
    let listener = ports::open(&config).await?;
    let data_dir = DataDir::open(&config.data)?;
    info!(version = env!("CARGO_PKG_VERSION"), data = %data_dir.path().display(), name = config.name, "Holdfast starts");
    limits.store.log();
    warnings::log(&config);
    let identity = match NodeIdentity::load(data_dir.path())? {
        Some(identity) => {
            bootstrap::warn_of_settled_differences(&identity, &config);
            identity
        }
        None => {
            tokio::select! {
                identity = bootstrap::bootstrap(&config, &data_dir, Arc::clone(&listener)) => identity?,
                () = signals.stop_requested() => {
                    info!("stopped before this node was a member of a cluster; the next start goes on from here");
                    return Ok(AfterStop::Exit);
                }
            }
        }
    };
    let (end_sender, mut end) = watch::channel(None);
    let node_config = runtime_config(&config, limits, &data_dir, identity, end_sender);
    let node = match RunningNode::start(node_config, listener).await {
        Err(error) if error.is_disk_full() => return Ok(pause_for_room(error, &mut signals).await),
        Err(StartError::Removed) => return membership::end(false, &mut signals).await.map(|()| AfterStop::Exit),
        started => started?,
    };
    let search = tokio::spawn(search_members(node.clone(), config.seeds.clone()));
    let served = tokio::select! {
        () = node.wait_until_confirmed() => serve(&config, limits, &data_dir, &node, &mut signals, end).await,
        _ = end.changed() => stop_reason(&end),
        () = signals.stop_requested() => Ok(NodeEnd::Requested),
    };
    search.abort();
    let cause = match served {
        Ok(NodeEnd::Requested | NodeEnd::Drained | NodeEnd::Removed) => EndCause::Operator,
        // A node that restarts by itself may not come back either.
        Ok(NodeEnd::OldCopy | NodeEnd::ClockWasAhead | NodeEnd::DiskFull(_)) | Err(_) => EndCause::Failure,
    };
    let stopped = node.stop_because(cause).await;
    let reason = served?;
    let stopped = stopped.map_err(|error| {
        Failure::new(
            format!("the node stopped, but its last sync failed: {error}"),
            "check the disk; no acknowledged write is lost",
        )
        .changes(Changes::Unknown)
    });
    let next = match reason {
        NodeEnd::DiskFull(failure) => return Ok(pause_for_room(failure, &mut signals).await),
        NodeEnd::Drained | NodeEnd::Removed => {
            drop(node);
            membership::end(matches!(reason, NodeEnd::Drained), &mut signals).await?;
            AfterStop::Exit
        }
        NodeEnd::Requested => stopped.map(|()| AfterStop::Exit)?,
        NodeEnd::ClockWasAhead => stopped.map(|()| AfterStop::Restart)?,
        NodeEnd::OldCopy => {
            stopped?;
            let old_copy = data_dir.put_store_aside()?;
            error!(
                old_copy = %old_copy.display(),
                "the store was an old copy and is no longer served; this node restarts with an empty store, and fills it \
                 from the other nodes. Remove the old copy when that is done and nothing is missing"
            );
            AfterStop::Restart
        }
    };
    info!("ended cleanly");
    Ok(next)
}

/// A node on a full disk tries again by itself, because a supervisor would give up on it.
async fn pause_for_room(cause: impl std::fmt::Display, signals: &mut Signals) -> AfterStop {
    const PAUSE: std::time::Duration = std::time::Duration::from_secs(3);
    error!(%cause, "the disk is full: this node restarts until it has room. Free some space on the disk");
    tokio::select! {
        () = tokio::time::sleep(PAUSE) => AfterStop::Restart,
        () = signals.stop_requested() => AfterStop::Exit,
    }
}

fn runtime_config(
    config: &ServerConfig,
    limits: ClientLimits,
    data_dir: &DataDir,
    identity: NodeIdentity,
    end: watch::Sender<Option<StopReason>>,
) -> RuntimeConfig {
    RuntimeConfig {
        data: data_dir.path().to_owned(),
        addresses: bootstrap::moved_addresses(&identity, config),
        identity,
        store: Options {
            unsafe_no_sync: config.unsafe_no_sync,
            on_idle: allocator::release,
            ballast: true,
            cache_bytes: limits.store.cache_bytes,
            table_files_max: limits.store.table_files_max,
            ..Options::default()
        },
        gc: config.forgetting,
        repair_intervals: config.upkeep,
        body_bytes_max: limits.body_bytes_max,
        disk_lost: config.disk_lost.map(|action| match action {
            LostDiskAction::Fill => LostDiskPolicy::Fill,
            LostDiskAction::GiveUp => LostDiskPolicy::GiveUp,
        }),
        join_secret_file: config.join_secret_file.clone(),
        on_stop: Box::new(move |why| {
            let _ = end.send(Some(why));
        }),
        on_idle: Box::new(|| {
            // This thread has freed the cache, and is not one of the runtime's workers.
            allocator::release();
            allocator::release_all();
        }),
    }
}

/// Looks for the other members until a majority is connected.
async fn search_members(node: RunningNode, seeds: Option<Seeds>) {
    while let Err(why) = node.search_members(seeds.as_ref(), MAJORITY_WITHIN).await {
        error!(
            "{why}. Start these members, and open their node port for TCP and UDP. If they have moved, start every node \
             with its own new --advertise, and with --join and the new address of one member. If they have left, start \
             this node with --join and a present member"
        );
    }
}

/// Serves clients until the node must stop.
async fn serve(
    config: &ServerConfig,
    limits: ClientLimits,
    data_dir: &DataDir,
    node: &RunningNode,
    signals: &mut Signals,
    mut end: watch::Receiver<Option<StopReason>>,
) -> Result<NodeEnd, Failure> {
    let admin_token = secrets::admin_token(config, node.identity());
    let keeping_files = secrets::keep_files_current(config, data_dir, node)?;
    let api = ApiConfig {
        session_key: Some(node.identity().secret.derive("console sessions")),
        ..service::api_config(config, limits, Some(admin_token), node.cluster().root.id.clone())
    };
    // Only shown to people. A node that cannot read it runs as well.
    let registered_with = RegisteredWith::load(data_dir.path()).ok().flatten();
    let server = NodeServer {
        running: node.clone(),
        unsafe_no_sync: config.unsafe_no_sync,
        registered_with,
    };
    // The set ends the task when the node stops.
    let mut creating = JoinSet::new();
    creating.spawn(first_entries::create(config.clone(), node.clone()));
    let _ = tokio::time::timeout(FIRST_ENTRIES_WITHIN, creating.join_next()).await;
    let (mut keyring, mut renewing) = (node.keyring(), JoinSet::new());
    if config.tls_auto {
        auto_tls::issue(config, &mut keyring)?;
    } else {
        // Local commands take this file as the sign that the node speaks TLS.
        data_dir.remove(crate::config::AUTHORITY_FILE)?;
    }
    crate::config::ServedPorts::save(config);
    let frontends = Frontends::bind(api, server).await?;
    if let Some(tls) = frontends.tls_reloader().filter(|_| config.tls_auto) {
        renewing.spawn(auto_tls::renew(config.clone(), keyring, tls));
    }
    let frontends = RunningFrontends::start(frontends);
    warnings::set_metrics(config);
    info!(
        node = %node.node(), cluster = %node.identity().cluster, members = node.layout().members().len(),
        s3 = config.s3_advertise, rest = config.rest_advertise, node_address = config.node_advertise,
        "ready to serve"
    );
    welcome::show(config);
    membership::log_next_step(node);
    let reason = tokio::select! {
        request = frontends.serve_until_stop(signals) => {
            // A node that fails during the delay can serve nothing, and must not restart either.
            tokio::select! {
                () = frontends.delay_stop(request, config.shutdown_delay, signals) => {}
                _ = end.changed() => {}
            }
            Ok(NodeEnd::Requested)
        }
        _ = end.changed() => stop_reason(&end),
        () = node.handed_over() => {
            frontends.delay_stop(SignalRequest::StopAfterDelay, config.shutdown_delay, signals).await;
            Ok(NodeEnd::Drained)
        }
        never = keeping_files => match never {},
    };
    frontends.drain(|| node.end_event_streams()).await;
    if !matches!(reason, Ok(NodeEnd::Drained)) {
        return reason;
    }
    tokio::select! {
        kept = membership::depart(node) => Err(kept),
        () = signals.stop_requested() => Ok(NodeEnd::Requested),
        _ = end.changed() => match stop_reason(&end)? {
            NodeEnd::Removed => reason,
            other => Ok(other),
        },
    }
}

/// Why the node stopped by itself.
fn stop_reason(end: &watch::Receiver<Option<StopReason>>) -> Result<NodeEnd, Failure> {
    let advice = "check the disk and the log, then start this node again";
    match end.borrow().clone() {
        Some(StopReason::Removed) => Ok(NodeEnd::Removed),
        Some(StopReason::OldCopy) => Ok(NodeEnd::OldCopy),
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
        Some(StopReason::StoreFailed(error)) if error.is_disk_full => Ok(NodeEnd::DiskFull(error)),
        Some(StopReason::StoreFailed(error)) => {
            // Supervisors do not restart a process that ends with this exit code (deploy/).
            let exit = if error.comes_again { Exit::Usage } else { Exit::Failed };
            Err(Failure::from(error).exit(exit))
        }
        None => Err(Failure::new("the node stopped without a reason", advice)),
    }
}

/// The listener of the node port, which founding and the running node share.
type NodeListener = Arc<tokio::net::TcpListener>;

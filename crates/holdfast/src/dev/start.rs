//! Starts the nodes of a test cluster. The founder starts first, because the others need its join
//! token.

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::ValueEnum;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::print::Printer;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::config::LostDiskAction;
use crate::dev::cluster::{DevCluster, DevLock};
use crate::dev::env_file;
use crate::dev::node::{BootstrapRole, DevNode};
use crate::dev::process::NodeProcess;
use crate::dev::readiness::{ReadinessProbe, ended_while_starting};

/// How long to wait for a join token. The founder needs milliseconds, unless the machine is slow at making keys.
const TOKEN_WITHIN: Duration = Duration::from_secs(30);

pub struct StartedNode {
    pub node: DevNode,
    pub process: NodeProcess,
    /// The handle of the spawned process, or `None` if the node was already running.
    pub child: Option<Child>,
}

/// Starts all nodes that do not run, and waits until all are ready.
pub async fn all(cluster: &DevCluster) -> Result<Vec<StartedNode>, Failure> {
    let mut running: Vec<_> = cluster.nodes().into_iter().map(|node| (node.process(), node)).collect();
    // Starts the members first, because new nodes need a member to admit them.
    running.sort_by_key(|(_, node)| !node.is_member());
    for (_, node) in running.iter().filter(|(process, _)| process.is_none()) {
        check_ports(node)?;
    }
    let mut started = Vec::new();
    let mut token = None;
    for (process, node) in running {
        let entry = match process {
            Some(process) => StartedNode {
                node,
                process,
                child: None,
            },
            None => match start_node(cluster, node, &mut token, None).await {
                Ok(entry) => entry,
                Err(failure) => return Err(stop_started(started, failure)),
            },
        };
        started.push(entry);
    }
    let health = ReadinessProbe::new(cluster)?;
    for entry in &started {
        if let Err(failure) = health.wait(cluster, &entry.node, &entry.process).await
            && !entry.node.has_left()
        {
            return Err(stop_started(started, failure));
        }
    }
    started.retain(|entry| !entry.node.has_left());
    started.sort_by_key(|entry| entry.node.index);
    Ok(started)
}

/// `dev start-node`: starts one stopped node, and waits until it is ready.
pub async fn one(dir: &Path, index: usize, disk_lost: Option<LostDiskAction>, json: bool) -> Result<(), Failure> {
    let cluster = DevCluster::existing(dir)?;
    let lock = DevLock::take(&cluster.dir)?;
    if index >= cluster.state.nodes {
        return Err(Failure::usage(
            format!("there is no node {index}"),
            format!("choose one of the nodes 0 to {}", cluster.state.nodes - 1),
        ));
    }
    let node = cluster.node(index);
    if let Some(process) = node.process() {
        return Err(Failure::new(
            format!("{} runs already, as process {}", node.name(), process.pid),
            format!("see `holdfast dev status --data {}`", dir.display()),
        ));
    }
    check_ports(&node)?;
    let started = start_node(&cluster, node, &mut None, disk_lost).await?;
    report_when_ready(&cluster, started, lock, json).await
}

/// `dev add-node`: starts one more node, which joins as a spare.
pub async fn further(dir: &Path, is_witness: bool, json: bool) -> Result<(), Failure> {
    let lock = DevLock::take(&DevCluster::existing(dir)?.dir)?;
    let mut cluster = DevCluster::existing(dir)?;
    let index = cluster.grow(is_witness)?;
    let node = cluster.node(index);
    check_ports(&node)?;
    let started = start_node(&cluster, node.clone(), &mut None, None).await?;
    cluster.save()?;
    report_when_ready(&cluster, started, lock, json).await?;
    if !json && is_witness {
        let name = node.name();
        eprintln!(
            "It is a spare witness. To use it: holdfast cluster add {name}, or holdfast cluster replace WITNESS {name}"
        );
    } else if !json {
        eprintln!("It is a spare. To give it data: holdfast cluster add {}", node.name());
    }
    Ok(())
}

async fn report_when_ready(
    cluster: &DevCluster,
    started: StartedNode,
    lock: DevLock,
    json: bool,
) -> Result<(), Failure> {
    // Records the process id before waiting, because the process keeps running even if it never becomes ready.
    env_file::update_pids(cluster)
        .map_err(|failure| failure.changes(Changes::Partial("the node was started".to_owned())))?;
    // Unlocks before waiting: a node is ready only with a majority, which another command may still have to start.
    drop(lock);
    ReadinessProbe::new(cluster)?
        .wait(cluster, &started.node, &started.process)
        .await?;
    let mut out = Printer::new(json);
    let (name, pid) = (started.node.name(), started.process.pid);
    out.line(
        format!("{name} runs as process {pid}"),
        || json!({ "node": started.node.index, "pid": pid }),
    )?;
    out.finish()
}

/// Writes the configuration of a node and starts it. For a founder, waits for its join token.
async fn start_node(
    cluster: &DevCluster,
    node: DevNode,
    token: &mut Option<String>,
    disk_lost: Option<LostDiskAction>,
) -> Result<StartedNode, Failure> {
    let founder = cluster.node(0);
    let is_founded = cluster.nodes().iter().any(DevNode::is_member);
    let is_founder = node.index == 0 && !node.is_member() && !is_founded;
    if node.is_member() {
        node.write_config(cluster, &BootstrapRole::Member)?;
    } else if is_founded && token.is_none() {
        let (founder, token) = ask_for_token(cluster).await?;
        node.write_config(cluster, &BootstrapRole::Joiner { founder, token: &token })?;
    } else if is_founder {
        // If founding was interrupted before, the founder writes the same token again.
        node.write_config(cluster, &BootstrapRole::Founder)?;
    } else {
        if token.is_none() {
            *token = std::fs::read_to_string(founder.token_file()).ok();
        }
        let token = token.as_deref().unwrap_or_default().trim();
        node.write_config(
            cluster,
            &BootstrapRole::Joiner {
                founder: founder.node_port,
                token,
            },
        )?;
    }
    let started = spawn(node, disk_lost)?;
    if is_founder && cluster.state.nodes > 1 {
        *token = Some(wait_for_token(&started).await?);
    }
    Ok(started)
}

/// Asks the running members for a join token. Returns it with the node port of a member that serves.
async fn ask_for_token(cluster: &DevCluster) -> Result<(u16, String), Failure> {
    let (probe, until) = (ReadinessProbe::new(cluster)?, Instant::now() + TOKEN_WITHIN);
    let mut members = cluster.nodes();
    members.retain(|node| node.process().is_some());
    while !members.is_empty() && Instant::now() < until {
        for member in &members {
            if let Some(token) = probe.join_token(cluster, member).await {
                // Picks a disk that is ready, because the node's first disk may be idle.
                for disk in member.disks() {
                    if member.disk_count == 1 || probe.check_port(cluster, disk.rest_port).await.is_ok() {
                        return Ok((disk.node_port, token));
                    }
                }
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err(Failure::new(
        "no member of the cluster answers, so no node can join",
        format!("start the cluster with `holdfast dev --data {}`", cluster.dir.display()),
    ))
}

async fn wait_for_token(founder: &StartedNode) -> Result<String, Failure> {
    let until = Instant::now() + TOKEN_WITHIN;
    loop {
        match std::fs::read_to_string(founder.node.token_file()) {
            Ok(token) if token.ends_with('\n') => return Ok(token),
            _ if !founder.process.runs(&founder.node.config()) => return Err(ended_while_starting(&founder.node)),
            _ if Instant::now() > until => {
                return Err(Failure::new(
                    format!(
                        "{} did not write a join token within {} s",
                        founder.node.name(),
                        TOKEN_WITHIN.as_secs()
                    ),
                    format!("see its log: {}", founder.node.log().display()),
                ));
            }
            _ => sleep(Duration::from_millis(20)).await,
        }
    }
}

fn spawn(node: DevNode, disk_lost: Option<LostDiskAction>) -> Result<StartedNode, Failure> {
    let executable =
        std::env::current_exe().map_err(|error| Failure::io("this program cannot find its own file", &error))?;
    let log = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(node.log())
        .map_err(|error| Failure::io(format!("{} cannot be written", node.log().display()), &error))?;
    let also_log = log
        .try_clone()
        .map_err(|error| Failure::io("the log cannot be opened", &error))?;
    let mut command = Command::new(executable);
    command.arg("server").arg("--config").arg(node.config());
    if let Some(what) = disk_lost.and_then(|what| what.to_possible_value()) {
        command.arg(format!("--disk-lost={}", what.get_name()));
    }
    // Clears `HOLDFAST_…` variables, which may come from a cluster's env file and would override the configuration.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"HOLDFAST_")) {
        command.env_remove(name);
    }
    let mut child = command
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(also_log)
        // A process group of its own, so that Ctrl-C in the terminal only reaches `dev`, which then
        // stops the nodes in order.
        .process_group(0)
        .spawn()
        .map_err(|error| Failure::io("a node cannot be started", &error))?;
    let pid = i32::try_from(child.id()).unwrap_or(i32::MAX);
    let process = NodeProcess::of(pid).ok_or_else(|| ended_while_starting(&node))?;
    // The kernel sets the command line a moment after the process has started, and `runs` needs it.
    while !process.runs(&node.config()) {
        if !matches!(child.try_wait(), Ok(None)) {
            return Err(ended_while_starting(&node));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    node.write_process(&process)?;
    Ok(StartedNode {
        node,
        process,
        child: Some(child),
    })
}

/// Stops the nodes that were started. Their data stays.
fn stop_started(started: Vec<StartedNode>, failure: Failure) -> Failure {
    for mut entry in started {
        if let Some(child) = &mut entry.child {
            entry.process.signal(rustix::process::Signal::TERM);
            let _ = child.wait();
        }
    }
    failure.changes(Changes::Partial(
        "the nodes that had started were stopped again; their data is kept".to_owned(),
    ))
}

/// Fails if one of a node's ports is in use. The node itself could report that only in its log.
fn check_ports(node: &DevNode) -> Result<(), Failure> {
    let of_disks = node
        .disks()
        .into_iter()
        .flat_map(|disk| [disk.node_port, disk.rest_port]);
    for port in [node.s3_port, node.rest_port].into_iter().chain(of_disks) {
        TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).map_err(|error| {
            Failure::new(
                format!("port {port} of {} cannot be opened: {error}", node.name()),
                "stop the process that listens there (see `ss -ltnp`), or create a new cluster with another --port-base",
            )
        })?;
    }
    Ok(())
}

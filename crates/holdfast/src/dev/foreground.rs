//! `holdfast dev`: creates or reopens a test cluster, starts it, and prints how to use it. Unless
//! detached, it then waits for Ctrl-C and stops the cluster.

use std::path::{Path, PathBuf};

use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use holdfast_terminal::random_text::random_text;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use holdfast_client::shell_quote::quote;

use crate::dev::cluster::{DevCluster, DevLock, DevState, make_dir};
use crate::dev::readiness::ReadinessProbe;
use crate::dev::start::StartedNode;
use crate::dev::{StartArgs, certificate, env_file, start, stop};
use crate::server::logging;

const NODES: usize = 3;
const PORT_BASE: u16 = 9000;

/// Runs `holdfast dev` without a subcommand.
pub async fn run(args: StartArgs, json: bool) -> Result<(), Failure> {
    let temporary = args.data.is_none();
    if temporary && args.detach {
        return Err(Failure::usage(
            "--detach needs --data: `holdfast dev stop` finds the cluster by its directory",
            "add --data DIR",
        ));
    }
    let dir = match &args.data {
        Some(dir) => dir.clone(),
        None => temporary_dir()?,
    };
    let done = run_in(&dir, &args, temporary, json).await;
    match &done {
        Ok(()) if temporary => {
            // After a successful run all nodes have stopped, so their directory can be removed.
            std::fs::remove_dir_all(&dir).map_err(|error| {
                Failure::io(
                    format!("the temporary directory {} cannot be removed", dir.display()),
                    &error,
                )
            })?;
            print_note(json, format_args!("{} removed", dir.display()));
        }
        Err(_) if temporary => print_note(json, format_args!("{} is kept for its logs", dir.display())),
        _ => {}
    }
    done
}

/// Prints a note for people on standard error, unless `--json` is given. Standard output is for programs.
fn print_note(json: bool, text: std::fmt::Arguments<'_>) {
    if !json {
        logging::print(&format!("{text}\n"));
    }
}

async fn run_in(dir: &Path, args: &StartArgs, temporary: bool, json: bool) -> Result<(), Failure> {
    make_dir(dir)?;
    let lock = DevLock::take(dir)?;
    let cluster = match DevCluster::load(dir)? {
        Some(cluster) => reopen(cluster, args)?,
        None => create_cluster(dir, args)?,
    };
    let mut interrupted = StopSignals::listen()?;
    print_note(
        json,
        format_args!("starting {} nodes in {}", cluster.nodes().len(), cluster.dir.display()),
    );
    let mut started = tokio::select! {
        started = start::all(&cluster) => started?,
        () = interrupted.wait() => {
            stop::all(&cluster).await;
            return Err(Failure::new("interrupted before the cluster was ready; its nodes were stopped",
                "run the command again to start it"));
        }
    };
    let pids: Vec<i32> = started.iter().map(|entry| entry.process.pid).collect();
    if let Some(path) = &args.env_file
        && let Err(failure) = env_file::write(path, &cluster, &pids)
    {
        stop::all(&cluster).await;
        return Err(failure);
    }
    let code = ReadinessProbe::new(&cluster)?.default_code(&cluster).await;
    let lines = ready_lines(&cluster, args, &pids, code.as_deref(), temporary, json);
    let is_interrupted = tokio::select! {
        printed = print_aside(lines, json) => printed.map(|()| false)?,
        () = interrupted.wait() => true,
    };
    drop(lock);
    if !is_interrupted {
        if args.detach {
            return Ok(());
        }
        watch_nodes(&cluster, &mut started, interrupted, json).await;
    }
    let _lock = DevLock::take(dir)?;
    stop::all(&cluster).await;
    print_note(json, format_args!("all nodes stopped"));
    if !temporary {
        let dir = quote(&dir.to_string_lossy());
        print_note(
            json,
            format_args!("to start the same cluster again: holdfast dev --data {dir}"),
        );
    }
    Ok(())
}

/// Reopens the cluster of a directory. The flags must not contradict it.
fn reopen(cluster: DevCluster, args: &StartArgs) -> Result<DevCluster, Failure> {
    let state = &cluster.state;
    let mismatch = |what: &str, is: String| {
        Err(Failure::usage(
            format!("the cluster in {} has {what} {is}", cluster.dir.display()),
            "leave the flag out, or start a new cluster in another --data",
        ))
    };
    if args.nodes.is_some_and(|nodes| nodes != state.nodes) {
        return mismatch("nodes:", state.nodes.to_string());
    }
    if args.disks.is_some_and(|disks| disks != state.disks) {
        return mismatch("disks on each node:", state.disks.to_string());
    }
    if args.witness && state.witnesses.is_empty() {
        return mismatch("no witness:", "it was created without --witness".to_owned());
    }
    if args.port_base.is_some_and(|port| port != state.port_base) {
        return mismatch("the port base", state.port_base.to_string());
    }
    if args.tls && !state.tls {
        return mismatch("no TLS:", "it was created without --tls".to_owned());
    }
    if args.unsafe_no_sync && !state.unsafe_no_sync {
        return mismatch("synced writes:", "it was created without --unsafe-no-sync".to_owned());
    }
    if !args.set.is_empty() {
        return mismatch("settings of its own:", format!("{:?}", state.settings));
    }
    if cluster.nodes().iter().all(|node| node.process().is_some()) {
        return Err(Failure::new(
            format!("the cluster in {} runs already", cluster.dir.display()),
            format!(
                "see `holdfast dev status --data {0}`, or stop it with `holdfast dev stop --data {0}`",
                quote(&cluster.dir.to_string_lossy())
            ),
        ));
    }
    Ok(cluster)
}

fn create_cluster(dir: &Path, args: &StartArgs) -> Result<DevCluster, Failure> {
    let state = DevState::new(
        args.nodes.unwrap_or(NODES),
        args.port_base.unwrap_or(PORT_BASE),
        args.tls,
        args.unsafe_no_sync,
    )?
    .with_disks(args.disks.unwrap_or(1))?
    .with_settings(&args.set)?;
    let state = if args.witness { state.with_witness()? } else { state };
    let cluster = DevCluster::create(dir, state)?;
    if cluster.state.tls {
        certificate::write(&cluster.dir.join("tls"))?;
    }
    Ok(cluster)
}

fn temporary_dir() -> Result<PathBuf, Failure> {
    let name = format!(
        "holdfast-dev-{}",
        random_text(8, b"abcdefghijklmnopqrstuvwxyz0123456789")?
    );
    Ok(std::env::temp_dir().join(name))
}

/// Prints on a thread of its own, so that a full pipe does not keep a signal from stopping the cluster.
async fn print_aside(lines: Vec<(String, Value)>, json: bool) -> Result<(), Failure> {
    let (done, printed) = oneshot::channel();
    std::thread::spawn(move || {
        let mut out = Printer::new(json);
        let written = (lines.into_iter()).try_for_each(|(text, value)| out.line(text, || value));
        let _ = done.send(written.and_then(|()| out.finish()));
    });
    printed.await.unwrap_or(Ok(()))
}

/// How to use a cluster that is ready: each line as text, and as JSON.
fn ready_lines(
    cluster: &DevCluster,
    args: &StartArgs,
    pids: &[i32],
    code: Option<&str>,
    temporary: bool,
    json: bool,
) -> Vec<(String, Value)> {
    let nodes = cluster.nodes();
    let s3: Vec<String> = nodes.iter().map(|node| cluster.s3_endpoint(node)).collect();
    let rest: Vec<String> = nodes.iter().map(|node| cluster.rest_endpoint(node)).collect();
    let console = rest.first().map(|url| format!("{}/console/", cluster.for_people(url)));
    let state = &cluster.state;
    if json {
        let value = json!({
            "data": cluster.dir, "s3": s3, "rest": rest, "pids": pids, "region": state.region,
            "access_key": state.access_key, "secret_key": state.secret_key, "admin_token": state.admin_token,
            "ca_bundle": cluster.ca_bundle(), "console": console, "erasure": code,
        });
        return vec![(String::new(), value)];
    }
    let [s3, rest] = [s3, rest].map(|urls| urls.iter().map(|url| cluster.for_people(url)).collect::<Vec<_>>());
    let bundle = cluster
        .ca_bundle()
        .map(|path| format!(" AWS_CA_BUNDLE={}", quote(&path.to_string_lossy())));
    // Prefixes a bare file name with `./`, because the shell's `.` would search PATH and find a program such as `env`.
    let shown_env = args.env_file.as_ref().map(|path| match path.to_string_lossy() {
        name if name.contains('/') => quote(&name),
        name => quote(&format!("./{name}")),
    });
    let stop = match (args.detach, temporary) {
        (true, _) => format!("holdfast dev stop --data {}", quote(&cluster.dir.to_string_lossy())),
        (false, true) => "Ctrl-C, which also removes the data".to_owned(),
        (false, false) => "Ctrl-C; the data is kept".to_owned(),
    };
    let mut lines = vec![match state.disks {
        1 => format!("{} nodes ready", nodes.len()),
        disks if state.witnesses.is_empty() => format!("{} nodes ready, each with {disks} disks", nodes.len()),
        disks => format!("{} nodes ready, each server with {disks} disks", nodes.len()),
    }];
    for ((node, s3), (rest, pid)) in nodes.iter().zip(&s3).zip(rest.iter().zip(pids)) {
        let kind = if node.is_witness { "   witness" } else { "" };
        lines.push(format!("  {:8}  S3 {s3}   REST {rest}   pid {pid}{kind}", node.name()));
    }
    lines.extend(console.map(|url| format!("console      {url}")));
    lines.push(format!("access key   {}", state.access_key));
    lines.push(format!("secret key   {}", state.secret_key));
    lines.push(format!("admin token  {}", state.admin_token));
    lines.push(format!("region       {}", state.region));
    lines.extend(code.map(|code| format!("erasure code {code}")));
    lines.push(format!("data         {}", cluster.dir.display()));
    if state.unsafe_no_sync {
        lines.push("WARNING      --unsafe-no-sync: writes are acknowledged before they are on disk".to_owned());
    }
    lines.push(format!("stop with    {stop}"));
    lines.push(String::new());
    lines.push(format!(
        "AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} AWS_REGION={}{} aws --endpoint-url {} s3 mb s3://my-bucket",
        quote(&state.access_key),
        quote(&state.secret_key),
        quote(&state.region),
        bundle.unwrap_or_default(),
        s3.first().map_or("", String::as_str),
    ));
    if let Some(env) = shown_env {
        lines.push(format!(". {env}; holdfast mb hf://my-bucket"));
    }
    lines.into_iter().map(|line| (line, Value::Null)).collect()
}

/// The signals that stop a test cluster: Ctrl-C and SIGTERM.
struct StopSignals {
    int: tokio::signal::unix::Signal,
    term: tokio::signal::unix::Signal,
}

impl StopSignals {
    fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::io("signals cannot be received", &error));
        Ok(Self {
            int: listen(SignalKind::interrupt())?,
            term: listen(SignalKind::terminate())?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.int.recv() => {}
            _ = self.term.recv() => {}
        }
    }
}

/// Prints a line whenever a node's process ends, until a stop signal arrives. One thread waits for each process.
async fn watch_nodes(cluster: &DevCluster, started: &mut [StartedNode], mut interrupted: StopSignals, json: bool) {
    let (ends, mut ended) = mpsc::unbounded_channel();
    for entry in started {
        let Some(mut child) = entry.child.take() else { continue };
        let (node, ends) = (entry.node.clone(), ends.clone());
        std::thread::spawn(move || {
            if let Ok(status) = child.wait() {
                let _ = ends.send((node, status));
            }
        });
    }
    loop {
        tokio::select! {
            () = interrupted.wait() => return,
            Some((node, status)) = ended.recv() => {
                if json {
                    logging::print(&format!("{}\n", json!({ "node": node.index, "ended": status.to_string() })));
                    continue;
                }
                if node.has_left() {
                    logging::print(&format!("{} has left the cluster\n", node.name()));
                    continue;
                }
                logging::print(&format!("{} ended ({status}); see its log: {}\n", node.name(), node.log().display()));
                let dir = quote(&cluster.dir.to_string_lossy());
                logging::print(&format!("to start it again: holdfast dev start-node {} --data {dir}\n", node.index));
            }
        }
    }
}

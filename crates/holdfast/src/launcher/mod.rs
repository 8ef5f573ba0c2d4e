//! `holdfast server` with several directories: the launcher starts one worker process for each, and every
//! worker is an ordinary member of the cluster (rules K1, K3, K4).
//!
//! **Invariant:** the launcher stores nothing, and touches no data directory. Even the inspection of a
//! directory runs in its worker. So a disk that hangs blocks only a process that can be killed, and an
//! idle disk can be unmounted.
//!
//! **Weak:** a killed worker that is stuck in the kernel keeps its UDP port, so after a restart of the launcher its
//! directory stays idle until that process has ended. If the launcher itself was killed, it keeps the shared ports too.

mod channel;
mod check;
mod directories;
mod disk;
mod entry;
mod fault;
mod forks;
mod link;
mod origin;
mod process;
mod refusal;
mod reporter;
mod restarts;
mod roster;
mod shared_drives;
mod sockets;
mod supervisor;
pub mod worker;

use holdfast_terminal::failure::Failure;
use tracing::info;

use crate::advice::with_steps;
use crate::config::{ServerConfig, Sources};
use crate::server::signals::Signals;
use crate::server::{self, logging, machine, membership, service, warnings};
use supervisor::{Conclusion, Supervisor};

/// Runs `holdfast server`: as a launcher for several directories, or as the node itself for one.
pub fn run(sources: Sources, is_check: bool, json: bool) -> Result<(), Failure> {
    run_or_check(sources, is_check, json).map_err(with_steps)
}

fn run_or_check(sources: Sources, is_check: bool, json: bool) -> Result<(), Failure> {
    let config = sources.clone().resolve()?;
    match (config.needs_launcher(), is_check) {
        (false, true) => server::check::run(&config, json),
        (false, false) => server::run(config),
        (true, true) => check::run(&config, json),
        (true, false) => {
            logging::start(&config)?;
            service::conclude(config.log_format, launch(&config, sources))
        }
    }
}

fn launch(config: &ServerConfig, sources: Sources) -> Result<(), Failure> {
    info!(
        version = env!("CARGO_PKG_VERSION"),
        disks = config.directories.len(),
        name = config.name,
        "Holdfast starts a worker for each disk"
    );
    service::log_warnings(config);
    warnings::log(config);
    machine::check_clock()?;
    machine::raise_open_files();
    channel::encode(&sources).map_err(|error| {
        let what = format!("the settings cannot be passed to the workers: {error}");
        Failure::usage(what, "use only paths that are valid UTF-8")
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::io("the launcher cannot be started", &error))?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        match Supervisor::open(config, sources)?.run(&mut signals).await? {
            Conclusion::Stopped => info!("all workers have ended cleanly"),
            Conclusion::Left { was_drained } => membership::end(was_drained, &mut signals).await?,
        }
        Ok(())
    })
}

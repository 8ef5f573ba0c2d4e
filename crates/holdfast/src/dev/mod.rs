//! `holdfast dev`: runs a test cluster on this machine, each node as a process of this same
//! program.
//!
//! The nodes run as in production, with `holdfast server --config …`, and join the founder with its
//! token. Everything about the cluster is in one directory, and a second start continues the same
//! cluster with the same keys. Scripts rely on the flags and on the names in the env file
//! (`docs/reference/cli.md`).

mod certificate;
mod cluster;
mod env_file;
mod foreground;
mod node;
mod process;
mod readiness;
mod start;
mod status;
mod stop;

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub use cluster::DEV_KEY_PREFIX;

use crate::config::LostDiskAction;
use holdfast_terminal::failure::Failure;

/// Arguments of `holdfast dev`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct DevArgs {
    #[command(subcommand)]
    pub command: Option<DevCommand>,
    #[command(flatten)]
    pub start: StartArgs,
}

/// What to do with an existing cluster.
#[derive(Subcommand, Debug)]
pub enum DevCommand {
    /// Stop all nodes, and wait until they have ended
    Stop {
        #[command(flatten)]
        data: DataArgs,
    },
    /// Start a node that was stopped or killed
    StartNode {
        /// Number of the node, from 0
        node: usize,
        #[command(flatten)]
        data: DataArgs,
        /// What to do about the data, if you removed the node's store
        #[arg(long, value_name = "WHAT")]
        disk_lost: Option<LostDiskAction>,
    },
    /// Start a further node, which joins as a spare
    AddNode {
        #[command(flatten)]
        data: DataArgs,
        /// Start a spare witness
        #[arg(long)]
        witness: bool,
    },
    /// Show which nodes run and are ready
    Status {
        #[command(flatten)]
        data: DataArgs,
    },
}

#[derive(Args, Debug)]
pub struct DataArgs {
    /// Directory of the cluster
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
}

#[derive(Args, Debug)]
pub struct StartArgs {
    /// Number of nodes [default: 3, or those of the cluster in DIR]
    #[arg(long, value_name = "N")]
    pub nodes: Option<usize>,
    /// Disks of each node [default: 1, or those of the cluster in DIR]
    ///
    /// With several, each node is a host of its own, and its disks are DIR/node-I/data/d1, d2 and so on.
    #[arg(long, value_name = "N")]
    pub disks: Option<usize>,
    /// Make the last node a witness, with one disk. Each node is then a host of its own
    #[arg(long)]
    pub witness: bool,
    /// Directory of the cluster. Without it, a temporary directory is used and removed at the end
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// S3 port of node 0. Node i uses the ports P+10i for S3, P+10i+1 for REST, and P+10i+2 for
    /// other nodes [default: 9000]
    ///
    /// Each disk takes two ports from P+10i+2 on. The step of 10 grows to 20 with 5 disks, to 30 with
    /// 10, and so on.
    #[arg(long, value_name = "P")]
    pub port_base: Option<u16>,
    /// Write endpoints, keys and process ids to this file, for a shell to read with `. FILE`
    #[arg(long, value_name = "FILE")]
    pub env_file: Option<PathBuf>,
    /// Return when the cluster is ready, and leave it running
    #[arg(long)]
    pub detach: bool,
    /// Use TLS on the S3 and REST ports, with a certificate for this machine
    #[arg(long)]
    pub tls: bool,
    /// Acknowledge writes before they are on disk: a power cut LOSES them. Only for comparisons
    #[arg(long)]
    pub unsafe_no_sync: bool,
    /// Set this on every node, as in its configuration file; may be repeated. Only for a new
    /// cluster
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

pub fn run(dev: DevArgs, json: bool) -> Result<(), Failure> {
    let runtime = holdfast_terminal::runtime::client_runtime()?;
    match dev.command {
        None => runtime.block_on(foreground::run(dev.start, json)),
        Some(DevCommand::Stop { data }) => runtime.block_on(stop::run(&data.data, json)),
        Some(DevCommand::StartNode { node, data, disk_lost }) => {
            runtime.block_on(start::one(&data.data, node, disk_lost, json))
        }
        Some(DevCommand::AddNode { data, witness }) => runtime.block_on(start::further(&data.data, witness, json)),
        Some(DevCommand::Status { data }) => runtime.block_on(status::run(&data.data, json)),
    }
}

//! `import`: moves the buckets and access keys of another S3 store here.
//!
//! The cluster copies the objects. This client copies configurations and keys, so that nodes need not
//! know the formats of other stores.

mod check;
mod finish;
mod minio_admin;
mod minio_keys;
mod named_keys;
mod plan;
mod preview;
mod source;
mod start;
mod status;
mod volume;
mod wait;
mod wording;

use clap::{Args, Subcommand};
use holdfast_terminal::failure::Failure;

use crate::commands::import::check::CheckArgs;
use crate::commands::import::finish::FinishArgs;
use crate::commands::import::start::BeginArgs;
use crate::commands::import::status::{SelectionArgs, StatusArgs};

/// Import buckets from another S3 store, with their versions, configurations and keys
///
/// It first shows what cannot come along, and asks. Then the cluster copies in the background, and
/// serves the buckets meanwhile. Clients may move at any time before `holdfast import finish`.
/// After an interruption, the same command continues.
///
/// Given the directory of a stopped MinIO with one drive, it copies, verifies and finishes in one run.
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    override_usage = "holdfast import [OPTIONS] <REMOTE>\n       holdfast import [OPTIONS] <DIR>\n       holdfast import <status|pause|resume|finish|check>"
)]
pub struct ImportArgs {
    #[command(subcommand)]
    command: Option<ImportCommand>,
    #[command(flatten)]
    start: BeginArgs,
}

#[derive(Subcommand, Debug)]
enum ImportCommand {
    Status(StatusArgs),
    /// Stop copying. Clients are still served
    Pause(SelectionArgs),
    /// Go on copying
    Resume(SelectionArgs),
    Finish(FinishArgs),
    Check(CheckArgs),
}

pub async fn run(args: ImportArgs, json: bool) -> Result<(), Failure> {
    match args.command {
        None if volume::is_meant(&args.start).await? => Box::pin(volume::run(args.start, json)).await,
        None => start::run(args.start, json).await,
        Some(ImportCommand::Status(args)) => status::run(args, json).await,
        Some(ImportCommand::Pause(args)) => status::set_paused(args, true, json).await,
        Some(ImportCommand::Resume(args)) => status::set_paused(args, false, json).await,
        Some(ImportCommand::Finish(args)) => finish::run(args, json).await,
        Some(ImportCommand::Check(args)) => check::run(args, json).await,
    }
}

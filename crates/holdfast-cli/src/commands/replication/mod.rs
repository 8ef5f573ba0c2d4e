//! `replication`: watches and steers the buckets that are sent to another store, promotes replicas, and fails back.
//!
//! `mb --replica` and `bucket set --replicate-to` set a replication up.

mod copy_settings;
mod failback;
mod passes;
mod status;
mod target;

use clap::{Args, Subcommand};
use holdfast_client::field;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::print::Printer;

#[derive(Subcommand, Debug)]
pub enum ReplicationCommand {
    /// Show how far each replicated bucket is behind, and list the replicas
    Status {
        /// Only this bucket, as BUCKET or hf://BUCKET
        #[arg(value_parser = bucket_name)]
        bucket: Option<String>,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Compare a bucket with its target now, and wait until the target has all earlier writes
    Sync(BucketArgs),
    /// Delete at the target what is gone here. It counts first, and asks
    Prune {
        #[command(flatten)]
        args: BucketArgs,
        /// Only count; delete nothing
        #[arg(long, short = 'n')]
        dry_run: bool,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    CopySettings(copy_settings::CopySettingsArgs),
    /// Let clients write to a replica. It refuses its origin until a failback
    Promote {
        #[command(flatten)]
        args: BucketArgs,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    Failback(failback::FailbackArgs),
}

#[derive(Args, Debug)]
pub struct BucketArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(command: ReplicationCommand, json: bool) -> Result<(), Failure> {
    match command {
        ReplicationCommand::Status { bucket, rest } => status::run(&rest.client()?, bucket.as_deref(), json).await,
        ReplicationCommand::Sync(args) => passes::sync(&args.rest.client()?, &args.bucket, json).await,
        ReplicationCommand::Prune { args, dry_run, yes } => {
            passes::prune(&args.rest.client()?, &args.bucket, dry_run, yes, json).await
        }
        ReplicationCommand::CopySettings(args) => copy_settings::run(&args, json).await,
        ReplicationCommand::Promote { args, yes } => promote(&args, yes, json).await,
        ReplicationCommand::Failback(args) => failback::run(&args, json).await,
    }
}

async fn promote(args: &BucketArgs, yes: bool, json: bool) -> Result<(), Failure> {
    if !yes {
        let warning = format!(
            "{} will refuse its origin until you run `holdfast replication failback` there. Its lifecycle rules begin to \
             delete, even a version that a removal has made current again at the origin",
            args.bucket
        );
        confirm(
            &warning,
            "`holdfast replication status` shows when the origin last made contact",
        )?;
    }
    let answer = args.rest.client()?.promote_replica(&args.bucket).await?;
    let mut out = Printer::for_changes(json);
    for replica in field!(answer.replicas).items() {
        out.line(status::replica_line(&replica), || replica.json().clone())?;
    }
    out.finish()
}

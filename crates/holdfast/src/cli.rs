//! The command line: all commands, and which module runs each.
//!
//! Commands and flags keep working in later versions (`docs/reference/compatibility.md`).

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::access::key::{self, KeyCommand};
use crate::commands::access::oidc::{self, OidcCommand};
use crate::commands::access::role::{self, RoleCommand};
use crate::commands::access::user::{self, UserCommand};
use crate::commands::apply::export::{self, ExportArgs};
use crate::commands::apply::{self, ApplyArgs};
use crate::commands::audit::{self, AuditArgs};
use crate::commands::backup::restore::{self, RestoreArgs};
use crate::commands::backup::{self, BackupCommand};
use crate::commands::buckets::webhook::{self, WebhookCommand};
use crate::commands::buckets::{self, BucketCommand, MbArgs, RbArgs};
use crate::commands::cluster::layout::recover::{self, RecoverArgs};
use crate::commands::cluster::locate::{self, LocateArgs};
use crate::commands::cluster::repair::{self, RepairArgs};
use crate::commands::cluster::top::{self, TopArgs};
use crate::commands::cluster::{self, ClusterCommand};
use crate::commands::import::{self, ImportArgs};
use crate::commands::node::authority::{self, AuthorityArgs};
use crate::commands::node::env::{self, EnvArgs};
use crate::commands::node::health::{self, HealthArgs};
use crate::commands::objects::copy::{self, CpArgs};
use crate::commands::objects::disk_usage::{self, DuArgs};
use crate::commands::objects::find::{self, FindArgs};
use crate::commands::objects::list::{self, LsArgs};
use crate::commands::objects::remove::{self, RmArgs};
use crate::commands::objects::rename::{self, MvArgs};
use crate::commands::objects::share::{self, ShareArgs};
use crate::commands::objects::show::{self, CatArgs, StatArgs};
use crate::commands::objects::sync::{self, SyncArgs};
use crate::commands::remotes::{self, RemoteCommand};
use crate::commands::replication::{self, ReplicationCommand};
use crate::commands::secrets::encryption_key::{self, EncryptionKeyCommand};
use crate::commands::secrets::{self, SecretCommand};
use crate::commands::versions::history::{self, HistoryArgs};
use crate::commands::versions::lock::{self, LockArgs};
use crate::commands::versions::rewind::{self, RewindArgs};
use crate::commands::versions::undelete::{self, UndeleteArgs};
use crate::config::ServerArgs;
use crate::dev::DevArgs;
use crate::failure::Failure;
use crate::gateway::GatewayArgs;
use crate::repl::ReplArgs;
use crate::runtime::client_runtime;
use crate::{dev, gateway, launcher, repl};

const EXAMPLES: &str = "\
Try it on this machine:
  holdfast dev --data ./try --env-file ./try.env --detach    start three nodes
  . ./try.env                                                let the commands below find them
  holdfast mb hf://photos
  holdfast cp -r ~/Pictures hf://photos
  holdfast ls hf://photos
  holdfast dev stop --data ./try

`holdfast help COMMAND` describes a command.";

/// Holdfast, a leaderless S3 object store
#[derive(Parser, Debug)]
#[command(
    name = "holdfast",
    version,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = EXAMPLES
)]
pub struct Cli {
    /// Print one JSON value a line, instead of text
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: CliCommand,
}

#[derive(Subcommand, Debug)]
pub enum CliCommand {
    /// Run a node of a cluster
    ///
    /// Without flags, it runs a cluster of one node that only this machine can reach. A setting
    /// comes from its flag, else from its variable, else from the configuration file. The key in
    /// that file is the flag without dashes in front, and with _ for -.
    Server(Box<ServerArgs>),
    /// Serve one directory for `holdfast server`, which alone can start this
    #[command(hide = true)]
    Worker {
        /// The directory
        path: std::path::PathBuf,
    },
    Gateway(Box<GatewayArgs>),
    /// Start a cluster on this machine, to try Holdfast or to test with it
    ///
    /// The cluster stays in DIR. A second start with the same DIR continues it, with the same keys.
    Dev(DevArgs),
    Mb(MbArgs),
    Rb(RbArgs),
    Ls(LsArgs),
    Du(DuArgs),
    Find(FindArgs),
    Cp(CpArgs),
    Mv(MvArgs),
    Sync(SyncArgs),
    Cat(CatArgs),
    Stat(StatArgs),
    Share(ShareArgs),
    Rm(RmArgs),
    History(HistoryArgs),
    Undelete(UndeleteArgs),
    Rewind(RewindArgs),
    Lock(LockArgs),
    Apply(ApplyArgs),
    Export(ExportArgs),
    Import(Box<ImportArgs>),
    /// Back up the cluster to a directory or any S3 store; list, check and forget backups
    #[command(subcommand)]
    Backup(BackupCommand),
    Restore(Box<RestoreArgs>),
    /// Watch replicated buckets, promote replicas, and fail back
    #[command(subcommand)]
    Replication(ReplicationCommand),
    Audit(Box<AuditArgs>),
    /// Manage access keys
    #[command(subcommand)]
    Key(KeyCommand),
    /// List the users with what they store, or set the quota of one
    #[command(subcommand)]
    User(UserCommand),
    /// List the secrets of the cluster, or replace one
    #[command(subcommand)]
    Secret(SecretCommand),
    /// Manage roles, which give rights to temporary keys
    #[command(subcommand)]
    Role(RoleCommand),
    /// Manage OpenID Connect providers
    #[command(subcommand)]
    Oidc(OidcCommand),
    /// Manage the named keys that encrypt objects
    #[command(subcommand)]
    EncryptionKey(EncryptionKeyCommand),
    /// Manage the webhooks that receive the events of buckets
    #[command(subcommand)]
    Webhook(WebhookCommand),
    /// Manage the other S3 stores for import, replication, cp and sync
    #[command(subcommand)]
    Remote(RemoteCommand),
    /// Show or change a bucket: versions, lock, expiry, quota, policy and more
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Show the state of the cluster, and change its members
    #[command(subcommand)]
    Cluster(ClusterCommand),
    Top(TopArgs),
    Locate(LocateArgs),
    Recover(RecoverArgs),
    Repair(RepairArgs),
    Health(HealthArgs),
    Env(EnvArgs),
    Authority(AuthorityArgs),
    Shell(Box<ReplArgs>),
    /// Print a completion script for a shell
    Completions {
        shell: Shell,
    },
}

/// Runs the command.
pub fn run(cli: Cli) -> Result<(), Failure> {
    let json = cli.json;
    match cli.command {
        CliCommand::Server(args) => launcher::run(*args, json, variable_warnings()),
        CliCommand::Worker { path } => launcher::worker::run(path),
        CliCommand::Gateway(args) => gateway::run(*args, variable_warnings()),
        CliCommand::Dev(args) => dev::run(args, json),
        CliCommand::Shell(args) => repl::run(*args, json),
        CliCommand::Completions { shell } => completions(shell),
        command => client_runtime()?.block_on(run_client(command, json)),
    }
}

fn variable_warnings() -> Vec<String> {
    crate::config::unknown_variables(&Cli::command())
}

async fn run_client(command: CliCommand, json: bool) -> Result<(), Failure> {
    match command {
        CliCommand::Mb(args) => buckets::make(args, json).await,
        CliCommand::Rb(args) => buckets::remove(args, json).await,
        CliCommand::Ls(args) => list::run(args, json).await,
        CliCommand::Cp(args) => copy::run(args, json).await,
        CliCommand::Mv(args) => rename::run(args, json).await,
        CliCommand::Du(args) => disk_usage::run(args, json).await,
        CliCommand::Find(args) => find::run(args, json).await,
        CliCommand::Sync(args) => sync::run(args, json).await,
        CliCommand::Cat(args) => show::cat(args).await,
        CliCommand::Stat(args) => show::stat(args, json).await,
        CliCommand::Share(args) => share::run(args, json).await,
        CliCommand::Rm(args) => remove::run(args, json).await,
        CliCommand::History(args) => history::run(args, json).await,
        CliCommand::Undelete(args) => undelete::run(args, json).await,
        CliCommand::Rewind(args) => rewind::run(args, json).await,
        CliCommand::Lock(args) => lock::run(args, json).await,
        CliCommand::Apply(args) => apply::run(args, json).await,
        CliCommand::Export(args) => export::run(args, json).await,
        CliCommand::Import(args) => import::run(*args, json).await,
        CliCommand::Backup(command) => backup::run(command, json).await,
        CliCommand::Restore(args) => restore::run(*args, json).await,
        CliCommand::Replication(command) => replication::run(command, json).await,
        CliCommand::Audit(args) => audit::run(*args, json).await,
        CliCommand::Key(command) => key::run(command, json).await,
        CliCommand::Secret(command) => secrets::run(command, json).await,
        CliCommand::User(command) => user::run(command, json).await,
        CliCommand::Role(command) => role::run(command, json).await,
        CliCommand::Oidc(command) => oidc::run(command, json).await,
        CliCommand::EncryptionKey(command) => encryption_key::run(command, json).await,
        CliCommand::Webhook(command) => webhook::run(command, json).await,
        CliCommand::Remote(command) => remotes::run(command, json).await,
        CliCommand::Bucket(command) => buckets::run(command, json).await,
        CliCommand::Cluster(command) => cluster::run(command, json).await,
        CliCommand::Top(args) => top::run(args, json).await,
        CliCommand::Locate(args) => locate::run(args, json).await,
        CliCommand::Recover(args) => recover::run(args, json).await,
        CliCommand::Repair(args) => repair::run(args, json).await,
        CliCommand::Health(args) => health::run(args, json).await,
        CliCommand::Authority(args) => authority::run(args, json),
        CliCommand::Env(args) => env::run(args, json).await,
        CliCommand::Server(_)
        | CliCommand::Worker { .. }
        | CliCommand::Gateway(_)
        | CliCommand::Dev(_)
        | CliCommand::Shell(_)
        | CliCommand::Completions { .. } => Ok(()),
    }
}

fn completions(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "holdfast", &mut script);
    std::io::Write::write_all(&mut std::io::stdout(), &script)
        .map_err(|error| Failure::io("the script cannot be written", &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn json_may_stand_anywhere() {
        for line in [["holdfast", "--json", "ls"], ["holdfast", "ls", "--json"]] {
            assert!(Cli::try_parse_from(line).expect("parses").json);
        }
    }

    #[test]
    fn what_scripts_rely_on_parses() {
        for line in [
            "holdfast dev --nodes 3 --data D --port-base 9000 --env-file F --detach",
            "holdfast dev stop --data D",
            "holdfast dev start-node 1 --data D",
            "holdfast key create NAME --json",
            "holdfast cluster events --json",
            "holdfast server --found 3",
            "holdfast repair --node node-2 --detach --json",
            "holdfast shell --continue",
            "holdfast server --join 127.0.0.1:9002 --token T",
            "holdfast server --cluster-of 5 --join a:9002,b --cluster-secret-file F",
            "holdfast health --live",
            "holdfast import old --bucket photos --leave-out transitions --yes --wait",
            "holdfast import status --watch --json",
            "holdfast import finish --leave-out photos/a --allow-deletions",
            "holdfast import check old --bodies",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}

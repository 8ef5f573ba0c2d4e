//! The client commands of the command line, and which module runs each.
//!
//! Commands and flags keep working in later versions (`docs/reference/compatibility.md`).

use clap::Subcommand;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::{FindLocalNode, LocalNode};
use holdfast_terminal::runtime::client_runtime;

use crate::commands::access::group::{self, GroupCommand};
use crate::commands::access::key::{self, KeyCommand};
use crate::commands::access::oidc::{self, OidcCommand};
use crate::commands::access::policy::{self, PolicyCommand};
use crate::commands::access::role::{self, RoleCommand};
use crate::commands::access::user::{self, UserCommand};
use crate::commands::access::why::{self, WhyArgs};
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
use crate::commands::setup::{self, SetupArgs};
use crate::commands::versions::history::{self, HistoryArgs};
use crate::commands::versions::lock::{self, LockArgs};
use crate::commands::versions::rewind::{self, RewindArgs};
use crate::commands::versions::undelete::{self, UndeleteArgs};

#[derive(Subcommand, Debug)]
pub enum ClientCommand {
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
    Setup(SetupArgs),
    /// Watch replicated buckets, promote replicas, and fail back
    #[command(subcommand)]
    Replication(ReplicationCommand),
    Audit(Box<AuditArgs>),
    /// Manage access keys
    #[command(subcommand)]
    Key(KeyCommand),
    /// Manage users and their quotas
    #[command(subcommand)]
    User(UserCommand),
    /// Manage groups of users
    #[command(subcommand)]
    Group(GroupCommand),
    /// Manage named policies, and attach them to users and groups
    #[command(subcommand)]
    Policy(PolicyCommand),
    Why(Box<WhyArgs>),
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
}

/// Runs a client command. It is not async, because the caller's crate would then compile the code of all commands.
pub fn run(command: ClientCommand, json: bool, find_local_node: FindLocalNode) -> Result<(), Failure> {
    LocalNode::find_with(find_local_node);
    client_runtime()?.block_on(run_client(command, json))
}

async fn run_client(command: ClientCommand, json: bool) -> Result<(), Failure> {
    match command {
        ClientCommand::Mb(args) => buckets::make(args, json).await,
        ClientCommand::Rb(args) => buckets::remove(args, json).await,
        ClientCommand::Ls(args) => list::run(args, json).await,
        ClientCommand::Cp(args) => copy::run(args, json).await,
        ClientCommand::Mv(args) => rename::run(args, json).await,
        ClientCommand::Du(args) => disk_usage::run(args, json).await,
        ClientCommand::Find(args) => find::run(args, json).await,
        ClientCommand::Sync(args) => sync::run(args, json).await,
        ClientCommand::Cat(args) => show::cat(args).await,
        ClientCommand::Stat(args) => show::stat(args, json).await,
        ClientCommand::Share(args) => share::run(args, json).await,
        ClientCommand::Rm(args) => remove::run(args, json).await,
        ClientCommand::History(args) => history::run(args, json).await,
        ClientCommand::Undelete(args) => undelete::run(args, json).await,
        ClientCommand::Rewind(args) => rewind::run(args, json).await,
        ClientCommand::Lock(args) => lock::run(args, json).await,
        ClientCommand::Apply(args) => apply::run(args, json).await,
        ClientCommand::Export(args) => export::run(args, json).await,
        ClientCommand::Import(args) => import::run(*args, json).await,
        ClientCommand::Backup(command) => backup::run(command, json).await,
        ClientCommand::Restore(args) => restore::run(*args, json).await,
        ClientCommand::Setup(args) => setup::run(args, json).await,
        ClientCommand::Replication(command) => replication::run(command, json).await,
        ClientCommand::Audit(args) => audit::run(*args, json).await,
        ClientCommand::Key(command) => key::run(command, json).await,
        ClientCommand::Secret(command) => secrets::run(command, json).await,
        ClientCommand::User(command) => user::run(command, json).await,
        ClientCommand::Group(command) => group::run(command, json).await,
        ClientCommand::Policy(command) => policy::run(command, json).await,
        ClientCommand::Why(args) => why::run(*args, json).await,
        ClientCommand::Role(command) => role::run(command, json).await,
        ClientCommand::Oidc(command) => oidc::run(command, json).await,
        ClientCommand::EncryptionKey(command) => encryption_key::run(command, json).await,
        ClientCommand::Webhook(command) => webhook::run(command, json).await,
        ClientCommand::Remote(command) => remotes::run(command, json).await,
        ClientCommand::Bucket(command) => buckets::run(command, json).await,
        ClientCommand::Cluster(command) => cluster::run(command, json).await,
        ClientCommand::Top(args) => top::run(args, json).await,
        ClientCommand::Locate(args) => locate::run(args, json).await,
        ClientCommand::Recover(args) => recover::run(args, json).await,
        ClientCommand::Repair(args) => repair::run(args, json).await,
    }
}

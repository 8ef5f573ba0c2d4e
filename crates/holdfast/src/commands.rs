//! The commands that run a server, or run on a server's machine and read its settings.
//!
//! Commands and flags keep working in later versions (`docs/reference/compatibility.md`).

use clap::{Args, Command, Subcommand};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::flags::empty_variables_note;
use holdfast_terminal::local_node::LocalNode;
use holdfast_terminal::runtime::client_runtime;

use crate::config::{ServerArgs, unknown_variables};
use crate::dev::DevArgs;
use crate::gateway::GatewayArgs;
use crate::local_node::authority::{self, AuthorityArgs};
use crate::local_node::env::{self, EnvArgs};
use crate::local_node::health::{self, HealthArgs};
use crate::local_node::identity::{self, IdentityArgs};
use crate::local_node::in_environment;
use crate::minio::MinioArgs;
use crate::salvage::{self, SalvageArgs};
use crate::server::logging;
use crate::{dev, gateway, launcher, minio};

#[derive(Args, Debug)]
pub struct ServerLine {
    #[command(flatten)]
    own: ServerArgs,
    #[command(flatten)]
    minio: MinioArgs,
}

#[derive(Subcommand, Debug)]
pub enum ServerCommand {
    /// Run a node of a cluster
    ///
    /// Without flags, it runs a cluster of one node that only this machine can reach. A setting
    /// comes from its flag, else from its variable, else from the configuration file. The key in
    /// that file is the flag without dashes in front, and with _ for -.
    ///
    /// `server DIR`, without --data, takes MinIO's command line and variables: --address,
    /// --console-address, --certs-dir, MINIO_ROOT_USER, MINIO_ROOT_PASSWORD and others.
    Server(Box<ServerLine>),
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
    Dev(Box<DevArgs>),
    Health(HealthArgs),
    Env(EnvArgs),
    Authority(Box<AuthorityArgs>),
    Identity(IdentityArgs),
    Salvage(Box<SalvageArgs>),
}

impl ServerCommand {
    /// Runs the command. `program` defines the whole command line, from which a server learns which variables exist.
    pub fn run(self, json: bool, program: fn() -> Command) -> Result<(), Failure> {
        let ended = self.dispatch(json, program).map_err(|mut failure| {
            if let Some(note) = empty_variables_note(&program(), &format!("{} {}", failure.what, failure.advice)) {
                failure.what = format!("{}; {note}", failure.what);
            }
            failure
        });
        logging::finish(ended, json)
    }

    fn dispatch(self, json: bool, program: fn() -> Command) -> Result<(), Failure> {
        let variable_warnings = || unknown_variables(&program());
        match self {
            Self::Server(line) => {
                let ServerLine { own, minio: args } = *line;
                let is_check = own.check;
                launcher::run(minio::gather(own, &args, json, variable_warnings())?, is_check, json)
            }
            Self::Worker { path } => launcher::worker::run(path),
            Self::Gateway(args) => gateway::run(*args, variable_warnings()),
            Self::Dev(args) => dev::run(*args, json),
            Self::Health(args) => client_runtime()?.block_on(health::run(args, json)),
            Self::Env(args) => client_runtime()?.block_on(env::run(args, json)),
            Self::Authority(args) => client_runtime()?.block_on(authority::run(*args, json)),
            Self::Identity(args) => client_runtime()?.block_on(identity::run(args, json)),
            Self::Salvage(args) => {
                LocalNode::find_with(in_environment);
                salvage::run(&args, json)
            }
        }
    }
}

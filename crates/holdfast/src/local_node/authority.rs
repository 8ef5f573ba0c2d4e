//! `authority`: prints the certificate of the cluster's authority, from a node's directory or from the cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_node::identity::NodeIdentity;
use holdfast_node::identity::keyring::Keyring;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_public;
use holdfast_terminal::print::Printer;
use serde_json::json;

use crate::advice::AdvisedError;
use crate::config::volume::holds_node;
use crate::local_node::find;

/// Print the CA certificate that clients need for nodes with --tls-auto
///
/// On the machine of a node it reads the data directory. In an operator's shell it asks the cluster.
#[derive(Args, Debug)]
pub struct AuthorityArgs {
    /// Data directory of the node, or all of them [default: that of its settings]
    #[arg(long, value_name = "DIR", num_args = 1..)]
    pub data: Option<Vec<PathBuf>>,
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Replace this file instead of printing. Unlike `> FILE`, this works for the file of --ca-bundle
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    #[command(flatten)]
    pub rest: RestArgs,
}

pub async fn run(args: AuthorityArgs, as_json: bool) -> Result<(), Failure> {
    let is_named = args.config.is_some() || args.data.is_some();
    let data = find(args.config, args.data)?.data;
    let pem = if is_named || holds_node(&data) || args.rest.endpoints().is_err() {
        authorities_pem(&data)?
    } else {
        args.rest.client()?.authority().await?.into_typed().certificate
    };
    let (mut out, value) = (Printer::new(as_json), || json!({ "certificate": pem }));
    if let Some(path) = &args.output {
        write_public(path, &pem)?;
        out.line(format!("{} has the cluster's present authority", path.display()), value)?;
    } else {
        out.lines(pem.trim_end(), value)?;
    }
    out.finish()
}

pub(super) fn load_identity(data: &Path) -> Result<NodeIdentity, Failure> {
    let identity = NodeIdentity::load(data).map_err(AdvisedError::into_failure)?;
    identity.ok_or_else(|| {
        Failure::new(
            format!("{} holds no node of a founded cluster", data.display()),
            "name the node's data directory with --data",
        )
    })
}

/// The certificates of the cluster's authority.
pub(super) fn authorities_pem(data: &Path) -> Result<String, Failure> {
    let keyring = Keyring::load(data, &load_identity(data)?).map_err(AdvisedError::into_failure)?;
    Ok(keyring.authorities_pem())
}

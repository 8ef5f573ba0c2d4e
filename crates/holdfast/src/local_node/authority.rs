//! `authority`: prints the certificate of the cluster's authority, on the machine of a node.

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_node::identity::NodeIdentity;
use holdfast_node::identity::keyring::Keyring;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use serde_json::json;

use crate::advice::AdvisedError;
use crate::local_node::find;

/// Print the CA certificate that clients need for nodes with --tls-auto
///
/// Use it on the machine of a node: holdfast authority > ca.pem
#[derive(Args, Debug)]
pub struct AuthorityArgs {
    /// Data directory of the node, or all of them [default: that of its settings]
    #[arg(long, value_name = "DIR", num_args = 1..)]
    pub data: Option<Vec<PathBuf>>,
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Runs `authority`.
pub fn run(args: AuthorityArgs, as_json: bool) -> Result<(), Failure> {
    let pem = authorities_pem(&find(args.config, args.data)?.data)?;
    let mut out = Printer::new(as_json);
    out.lines(pem.trim_end().to_owned(), || json!({ "certificate": pem }))?;
    out.finish()
}

/// The certificates of the cluster's authority.
fn authorities_pem(data: &Path) -> Result<String, Failure> {
    let identity = NodeIdentity::load(data).map_err(AdvisedError::into_failure)?;
    let identity = identity.ok_or_else(|| {
        Failure::new(
            format!("{} holds no node of a founded cluster", data.display()),
            "name the node's data directory with --data",
        )
    })?;
    let keyring = Keyring::load(data, &identity).map_err(AdvisedError::into_failure)?;
    Ok(keyring.authorities_pem())
}

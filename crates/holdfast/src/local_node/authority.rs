//! `authority`: prints the certificate of the cluster's authority, on the machine of a node.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::commands::local_node::LocalNode;
use crate::failure::Failure;
use crate::terminal::print::Printer;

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
    let pem = LocalNode::find(args.config, args.data)?.authorities_pem()?;
    let mut out = Printer::new(as_json);
    out.lines(pem.trim_end().to_owned(), || json!({ "certificate": pem }))?;
    out.finish()
}

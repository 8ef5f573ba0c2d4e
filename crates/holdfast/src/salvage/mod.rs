//! `holdfast salvage`: saves what is intact on a damaged, removed or read-only disk (rules R4, R6).
//!
//! A node without peers is its own last copy, so `mend` gives it a sound store. The directory of a member with peers is
//! only a source for its cluster.

mod mend;
mod mend_report;

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::has_peers;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Exit, Failure};

use crate::advice::AdvisedError;

/// Save what is intact on a damaged, removed or read-only disk
///
/// For a stopped node that has no peers, this mends its store, and keeps the damaged files aside.
/// It ends with what was saved and what may be wrong, and with exit code 6 if something was lost.
#[derive(Args, Debug)]
pub struct SalvageArgs {
    /// The data directories
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Write the mended node into this new directory, and leave DIR as it is
    #[arg(long, value_name = "NEW")]
    to: Option<PathBuf>,
    /// Mend a member although it has peers, because none of them has sound records
    #[arg(long)]
    as_last_copy: bool,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub fn run(args: &SalvageArgs, json: bool) -> Result<(), Failure> {
    let directories: Vec<PathBuf> = args.directories.iter().map(|typed| data_directory(typed)).collect();
    let is_alone = match directories.as_slice() {
        [data] => !has_peers(data, &identity_of(data)?).map_err(AdvisedError::into_failure)?,
        _ => false,
    };
    match directories.as_slice() {
        [data] if is_alone => mend::run(data, args.to.as_deref(), false, json),
        [data] if args.as_last_copy => {
            if !args.yes {
                confirm(
                    "this member's old records will spread to its peers, so deleted objects and revoked keys may return",
                    "start the member instead; it refills itself from sound peers",
                )?;
            }
            mend::run(data, args.to.as_deref(), true, json)
        }
        _ if args.to.is_some() || args.as_last_copy => Err(Failure::usage(
            "--to and --as-last-copy mend one directory, and --to alone only that of a node without peers",
            "copy the directory of a member with `cp -a`, and start it there; it refills what is damaged",
        )),
        _ => Err(Failure::new(
            "saving from the disks of a cluster is not implemented",
            "start the member; it refills what is damaged",
        )),
    }
}

/// People also name the store inside a data directory, because errors do.
fn data_directory(typed: &Path) -> PathBuf {
    let is_store = typed.file_name().is_some_and(|name| name == "store") && !typed.join("identity").exists();
    match typed.parent().filter(|_| is_store) {
        Some(parent) if parent.as_os_str().is_empty() => PathBuf::from("."),
        parent => parent.unwrap_or(typed).to_owned(),
    }
}

fn identity_of(data: &Path) -> Result<NodeIdentity, Failure> {
    NodeIdentity::load(data)
        .map_err(AdvisedError::into_failure)?
        .ok_or_else(|| {
            let what = format!("{} is no data directory: it has no `identity`", data.display());
            let advice =
                "name the directory that the server had as --data. If its `identity` is lost, restore your copy of it";
            Failure::new(what, advice).exit(Exit::NotFound)
        })
}

//! `holdfast salvage`: saves what is intact on a damaged, removed or read-only disk (rules R4, R6).
//!
//! A node without peers is its own last copy, so `mend` gives it a sound store. The directory of a member with peers is
//! only a source for its cluster, which `old_disks` offers it to.

mod directory;
mod mend;
mod mend_report;
mod old_disks;
mod progress;

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::has_peers;
use holdfast_store::is_old_copy_name;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::runtime::client_runtime;

use crate::advice::AdvisedError;
use directory::data_directories;

/// Save what is intact on a damaged, removed or read-only disk
///
/// For a stopped node that has no peers, this mends its store, and keeps the damaged files aside.
/// It ends with what was saved and what may be wrong, and with exit code 6 if something was lost.
///
/// For the disks of a cluster, or copies of them, this gives the running cluster what it has lost,
/// and writes nothing to DIR. A member's `store/old-copy-N` is such a disk, also while it runs.
/// It needs an operator's shell. Records return only after a question.
/// The exit code is 1 if objects stay unreadable, and 6 if another run can save more.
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
    /// Replace each object whose data are lost by an earlier one of its key, if the old disks have one
    #[arg(long, conflicts_with_all = ["to", "as_last_copy"])]
    accept_earlier: bool,
    #[command(flatten)]
    rest: RestArgs,
}

impl SalvageArgs {
    const fn consent(&self) -> old_disks::Consent {
        old_disks::Consent {
            records: self.yes,
            earlier: self.accept_earlier,
        }
    }
}

pub fn run(args: &SalvageArgs, json: bool) -> Result<(), Failure> {
    // A directory `old-copy-N` is an old disk even on a node without peers, and also while its member runs (rule U3).
    if args.directories.iter().any(|path| is_old_copy_name(path)) && args.to.is_none() && !args.as_last_copy {
        return client_runtime()?.block_on(async {
            let directories = data_directories(&old_disks::with_owners(&args.directories, &args.rest).await?)?;
            old_disks::run(&directories, args.consent(), &args.rest, json).await
        });
    }
    let directories = data_directories(&args.directories)?;
    let from_old_disks = || client_runtime()?.block_on(old_disks::run(&directories, args.consent(), &args.rest, json));
    let must_mend = args.to.is_some() || args.as_last_copy;
    let is_alone = match directories.as_slice() {
        [data] => match identity_of(data)
            .and_then(|identity| has_peers(data, &identity).map_err(AdvisedError::into_failure))
        {
            Ok(has_peers) => !has_peers,
            Err(cause) if must_mend => return Err(cause),
            Err(cause) => return without_identity(data, cause, from_old_disks),
        },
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
        _ if must_mend => Err(Failure::usage(
            "--to and --as-last-copy mend one directory, and --to alone only that of a node without peers",
            "to save what the disks of removed members have, leave these flags out. A present member refills what is \
             damaged: copy its directory with `cp -a`, and start it there",
        )),
        _ => from_old_disks(),
    }
}

/// Salvages a store without a readable identity as an old disk, because its cluster may still use the pieces. If no
/// cluster answers, returns `cause`, since the damaged identity is the better explanation.
fn without_identity(
    data: &Path,
    cause: Failure,
    from_old_disks: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !data.join("store").is_dir() {
        return Err(cause);
    }
    from_old_disks().map_err(|failure| match (failure.exit, &failure.changes) {
        (Exit::Usage | Exit::Unavailable, Changes::None) => cause,
        _ => failure,
    })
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

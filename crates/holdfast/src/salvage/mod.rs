//! `holdfast salvage`: saves what is intact on a damaged, removed or read-only disk (rules R4, R6).
//!
//! A node without peers is its own last copy, so `mend` gives it a sound store. The directory of a member with peers is
//! only a source for its cluster, which `old_disks` offers it to. So is the directory of a single node that runs
//! elsewhere, because a start on an older copy would undo all later writes (rule U6).

mod directory;
mod mend;
mod mend_output;
mod mend_report;
mod old_disks;
mod progress;

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::has_peers;
use holdfast_store::is_old_copy_name;
use holdfast_store::salvage::examine;
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::runtime::client_runtime;

use crate::advice::{AdvisedError, full_path, salvage_step, start_failure, step_at};
use crate::server::{data_dir, unfinished_copy};
use directory::data_directories;
use mend::MendTask;

/// Save what is intact on a damaged, removed or read-only disk
///
/// For a stopped node that has no peers, this mends its store, and keeps the damaged files aside.
/// It ends with what was saved and what may be wrong, and with exit code 6 if something was lost.
///
/// For the disks of a cluster, or copies of them or of a running node, this gives the running
/// cluster what it has lost, and writes nothing to DIR. A member's `store/old-copy-N` is such a
/// disk, also while it runs. It needs an operator's shell. Records return only after a question.
/// The exit code is 1 if objects stay unreadable, and 6 if another run can save more.
#[derive(Args, Debug)]
pub struct SalvageArgs {
    /// The data directories
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Write the mended node into this new directory, and leave DIR as it is
    #[arg(long, value_name = "NEW")]
    to: Option<PathBuf>,
    /// Mend the members of this machine although they have peers, because none of those has sound records
    #[arg(long)]
    as_last_copy: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    /// Replace each object whose data are lost by an earlier one of its key, if the old disks have one
    #[arg(long, conflicts_with_all = ["to", "as_last_copy"])]
    accept_earlier: bool,
    /// Let the cluster delete the data of the objects that are left out of a running member's old records
    #[arg(long, conflicts_with_all = ["to", "as_last_copy"])]
    free_left_out: bool,
    #[command(flatten)]
    rest: RestArgs,
}

impl SalvageArgs {
    const fn consent(&self) -> old_disks::Consent {
        old_disks::Consent {
            records: self.yes,
            earlier: self.accept_earlier,
            freeing: self.free_left_out,
        }
    }
}

pub fn run(args: &SalvageArgs, json: bool) -> Result<(), Failure> {
    salvage(args, json).map_err(|failure| {
        if failure.next.is_some() || failure.advice.is_empty() {
            return failure;
        }
        let next = failure.advice.as_str().into();
        failure.with_steps(next)
    })
}

fn salvage(args: &SalvageArgs, json: bool) -> Result<(), Failure> {
    // A directory `old-copy-N` is an old disk even on a node without peers, and also while its member runs (rule U3).
    if args.directories.iter().any(|path| is_old_copy_name(path)) && args.to.is_none() && !args.as_last_copy {
        return client_runtime()?.block_on(async {
            let directories = data_directories(&old_disks::with_owners(&args.directories, &args.rest).await?)?;
            old_disks::run(&directories, args.consent(), &args.rest, json).await
        });
    }
    let directories = data_directories(&args.directories)?;
    let from_old_disks = || client_runtime()?.block_on(old_disks::run(&directories, args.consent(), &args.rest, json));
    if args.to.is_some() || args.as_last_copy {
        return mend::run(&chosen_tasks(args, &directories)?, json);
    }
    let [data] = directories.as_slice() else {
        return from_old_disks();
    };
    let (identity, has_peers) = match member_at(data) {
        Ok(member) => member,
        Err(cause) => return without_identity(data, cause, from_old_disks),
    };
    if has_peers || !data_dir::is_in_use(data) && runs_elsewhere(data, &identity, &args.rest)? {
        return from_old_disks();
    }
    let task = MendTask {
        data,
        to: None,
        has_peers,
        is_last_copy: false,
    };
    mend::run(&[task], json)
}

/// Whether the cluster of a stopped directory answers at the shell's endpoint. An endpoint that rejects the shell may be
/// that cluster, so a salvage that would write to the directory is then refused.
fn runs_elsewhere(data: &Path, identity: &NodeIdentity, rest: &RestArgs) -> Result<bool, Failure> {
    match client_runtime()?.block_on(old_disks::answering_cluster(rest)) {
        Ok(cluster) => Ok(cluster == identity.cluster),
        Err(cause) if cause.exit == Exit::Denied && examine(&data.join("store"), false).is_none() => {
            let what = format!(
                "{} may be a copy of the node at this shell's REST endpoint, which refuses to tell: {}",
                data.display(),
                cause.what
            );
            let in_place = salvage_step(&[data], &["--as-last-copy"]).followed_by(" if that node is another one");
            let next = Advice::first([
                AdviceStep::new(StepKind::Other, cause.advice),
                salvage_step(&[data], &[]),
            ]);
            Err(Failure::advising(what, next.otherwise([in_place])).exit(Exit::Denied))
        }
        Err(_) => Ok(false),
    }
}

/// The mends that `--to` and `--as-last-copy` ask for. A member with peers needs the latter, and the operator's consent.
fn chosen_tasks<'a>(args: &'a SalvageArgs, directories: &'a [PathBuf]) -> Result<Vec<MendTask<'a>>, Failure> {
    let task = |data: &'a PathBuf| {
        member_at(data).map(|(_, has_peers)| MendTask {
            data,
            to: args.to.as_deref(),
            has_peers,
            is_last_copy: args.as_last_copy,
        })
    };
    let tasks = directories.iter().map(task).collect::<Result<Vec<_>, _>>()?;
    let has_peers = tasks.iter().any(|task| task.has_peers);
    if args.to.is_some() && (tasks.len() > 1 || has_peers && !args.as_last_copy) {
        let copy =
            "copy the directory of a present member with `cp -a`, and start it there: it refills what is damaged";
        let as_old_disks = salvage_step(directories, &[]).followed_by(", which saves what removed members have");
        let next = Advice::first([step_at(StepKind::CopyDisks, copy, &directories[0])]).otherwise([as_old_disks]);
        let what = "--to mends one directory, and without --as-last-copy only that of a node without peers";
        return Err(Failure::advising(what, next).exit(Exit::Usage));
    }
    if has_peers && !args.yes {
        let warning =
            "the old records will spread to the other members, so deleted objects and revoked keys may return";
        if !can_ask() {
            let new = args.to.as_deref().map(full_path);
            let to = new.iter().flat_map(|new| ["--to", new]);
            let flags = Vec::from_iter(to.chain(["--as-last-copy", "--yes"]));
            let consent = salvage_step(directories, &flags).followed_by(" if you mean that");
            return Err(Failure::advising(warning, Advice::first([consent])).exit(Exit::Usage));
        }
        let start = AdviceStep::new(
            StepKind::Start,
            "start the server instead: it refills itself from sound peers",
        );
        confirm(warning, "").map_err(|failure| failure.with_steps(Advice::first([start])))?;
    }
    Ok(tasks)
}

/// The identity in a data directory, and whether that member has peers.
fn member_at(data: &Path) -> Result<(NodeIdentity, bool), Failure> {
    unfinished_copy::refuse(data)?;
    let identity = identity_of(data)?;
    let has_peers = has_peers(data, &identity).map_err(|error| start_failure(&error, data))?;
    Ok((identity, has_peers))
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

//! What is special about the rows that a member has set aside in `old-copy-N`: finding their member, and ending its
//! wait for their salvage (rule U3).

use std::path::{Path, PathBuf};

use holdfast_store::{is_old_copy_name, is_unsalvaged, rows_home, set_unsalvaged};
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};

use super::report::SalvageReport;
use super::source::SourceDisk;

const FREEING_WARNING: &str = "this ends the member's wait for the salvage. The cluster then deletes the data of the \
                               objects that are left out, also of locked ones. If you need any of them, first copy \
                               them out as docs/operate/snapshots.md says";

/// Replaces each directory `old-copy-N` by the data directory of its member, which has the identity.
pub async fn with_owners(typed: &[PathBuf], rest: &RestArgs) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = Vec::new();
    for path in typed {
        let full = path.canonicalize().ok().filter(|full| is_old_copy_name(full));
        // A directory in a store leads to its member by its path.
        match full
            .as_deref()
            .and_then(Path::parent)
            .filter(|home| !home.ends_with("store"))
        {
            Some(home) => paths.push(owner_of(path, home, rest).await?),
            None => paths.push(path.clone()),
        }
    }
    Ok(paths)
}

/// The data directory of the member that keeps its rows in `home`, on a metadata device (rule K7).
async fn owner_of(typed: &Path, home: &Path, rest: &RestArgs) -> Result<PathBuf, Failure> {
    let members = rest.client()?.cluster().await?.into_typed().members;
    let is_owner = |data: &PathBuf| {
        let linked = rows_home(&data.join("store")).and_then(|linked| linked.canonicalize());
        linked.is_ok_and(|linked| linked == home)
    };
    let mut paths = members.into_iter().filter_map(|member| member.path).map(PathBuf::from);
    paths.find(is_owner).ok_or_else(|| {
        let what = format!("{} belongs to no member on this machine", typed.display());
        let advice = "name the data directory of its member instead. If you have moved it, first move it back beside \
                      that member's `rows`";
        Failure::new(what, advice).exit(Exit::NotFound)
    })
}

/// Lets the running members sweep again, if all their old rows have been offered. If that frees the data of objects
/// that were left out, it needs a consent of its own (promise P14).
pub fn end_wait(disks: &[SourceDisk], report: &mut SalvageReport, is_confirmed: bool) -> Result<(), Failure> {
    let running = disks.iter().filter(|disk| disk.present.is_none());
    let copies = running.flat_map(|disk| &disk.old_copies);
    let waiting = copies.filter(|copy| copy.rows().is_some() && is_unsalvaged(&copy.path).unwrap_or(true));
    let paths = Vec::from_iter(waiting.map(|copy| copy.path.as_path()));
    if paths.is_empty() || !report.has_offered_all() {
        return Ok(());
    }
    let is_agreed = || is_confirmed || can_ask() && confirm(FREEING_WARNING, "").is_ok();
    if report.has_left_out() && !is_agreed() {
        report.note_refused_freeing();
        return Ok(());
    }
    paths.into_iter().try_for_each(|path| {
        set_unsalvaged(path, false).map_err(|error| {
            let what = format!("{} is salvaged, but its member cannot be told: {error}", path.display());
            let advice = "run the same command as the server's user, or remove that directory";
            Failure::new(what, advice).exit(Exit::Partly).changes(Changes::Unknown)
        })?;
        report.note_ended_wait();
        Ok(())
    })
}

//! `holdfast salvage` on the directories of removed, failing or copied members: it offers what they hold to the running
//! cluster, which takes what it has lost (rule R6). The core makes every decision.
//!
//! `source.rs` opens the directories. `records.rs` and `pieces.rs` make the offers, `check.rs` asks what is still lost,
//! `earlier.rs` looks for substitutes, and `report.rs` prints all that.
//! `registry.rs` lists what never returns, and `set_aside.rs` ends a member's wait for the salvage.
//!
//! **Invariants**: nothing is written to a directory; only a running member's mark of unsalvaged rows is removed.
//! The command keeps no state, so it can be interrupted and repeated.

mod check;
mod cluster;
mod earlier;
mod pieces;
mod records;
mod registry;
mod report;
mod set_aside;
mod source;

use std::collections::BTreeSet;
use std::path::PathBuf;

use holdfast_core::types::ids::ClusterId;
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;

use check::CheckedCluster;
use cluster::TargetCluster;
use earlier::OlderRecords;
use records::{RecordPass, offer_records};
use registry::RegistryDifferences;
use report::SalvageReport;
pub use set_aside::with_owners;
use source::SourceDisk;

/// The cluster that answers at the shell's REST endpoint.
pub async fn answering_cluster(rest: &RestArgs) -> Result<ClusterId, Failure> {
    Ok(TargetCluster::connect(rest).await?.id)
}

/// What the operator has agreed to on the command line.
#[derive(Clone, Copy)]
pub struct Consent {
    /// Records return without a prompt.
    pub records: bool,
    /// Earlier objects replace lost ones without a prompt.
    pub earlier: bool,
    /// The wait for a salvage ends without a prompt, although that frees the objects that are left out.
    pub freeing: bool,
}

/// Offers what the data `directories` hold to the cluster.
pub async fn run(directories: &[PathBuf], consent: Consent, rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let running = directories.iter().map(|data| source::is_running(data));
    let running = running.collect::<Result<Vec<_>, _>>()?;
    let cluster = TargetCluster::connect(rest).await?;
    let disks =
        (directories.iter().zip(running)).map(|(data, is_running)| SourceDisk::open(data, is_running, cluster.id));
    let disks = disks.collect::<Result<Vec<_>, _>>()?;
    let mut report = SalvageReport::new(json, &Vec::from_iter(disks.iter().map(SourceDisk::named_path)), consent);
    match save(&cluster, &disks, consent, &mut report).await {
        Ok(()) => {
            let ended_wait = set_aside::end_wait(&disks, &mut report, consent.freeing);
            report.finish(&disks).and(ended_wait)
        }
        Err(failure) => Err(report.interrupted_by(failure)),
    }
}

async fn save(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    consent: Consent,
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    if consent.records {
        offer_records(cluster, disks, RecordPass::WriteAll, report).await?;
    } else {
        let mut shown = BTreeSet::new();
        offer_records(cluster, disks, RecordPass::Preview(&mut shown), report).await?;
        let warning = report.warning_about_records().filter(|_| can_ask());
        match warning.map(|warning| confirm(&warning, "")) {
            Some(Ok(())) => {
                report.forget_preview();
                offer_records(cluster, disks, RecordPass::WriteShown(&shown), report).await?;
            }
            Some(Err(_)) => note("note: the records stay out, and only pieces are saved"),
            None => {}
        }
    }
    pieces::offer_pieces(cluster, disks, report).await?;
    report.registry = RegistryDifferences::find(cluster, disks).await;
    let mut checked = CheckedCluster::check(cluster, report).await?;
    if save_lost(cluster, disks, &checked.lost_keys(), consent, report).await? {
        checked = CheckedCluster::check(cluster, report).await?;
    }
    checked.add_to(report)?;
    if report.needs_nothing_of(disks) {
        report.note_erasable(check::erasable_paths(cluster, disks).await);
    }
    Ok(())
}

/// Makes the offers again for the objects that the check has found lost, because their damage may have been unknown
/// until then. Returns whether the cluster has taken anything.
async fn save_lost(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    keys: &BTreeSet<&str>,
    consent: Consent,
    report: &mut SalvageReport,
) -> Result<bool, Failure> {
    if keys.is_empty() {
        return Ok(false);
    }
    let (saved_before, older) = (report.saved_count(), OlderRecords::find(disks, keys));
    older.mend_bodies(cluster, report).await?;
    report.forget_unsaved_pieces();
    pieces::offer_pieces(cluster, disks, report).await?;
    // An earlier object is the last resort, because it would supersede all that another run can save of its key.
    if !report.can_save_more() {
        older.offer_earlier(cluster, consent, report).await?;
    }
    Ok(report.saved_count() > saved_before)
}

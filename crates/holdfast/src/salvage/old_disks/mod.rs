//! `holdfast salvage` on the directories of removed, failing or copied members: it offers what they hold to the running
//! cluster, which takes what it has lost (rule R6). The core makes every decision.
//!
//! `source.rs` opens the directories. `records.rs` and `pieces.rs` make the offers, `check.rs` asks what is still lost, and
//! `report.rs` prints all that.
//!
//! **Invariants**: nothing is written to a directory. The command keeps no state, so it can be interrupted and repeated.

mod check;
mod cluster;
mod pieces;
mod records;
mod report;
mod source;

use std::collections::BTreeSet;
use std::path::PathBuf;

use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;

use cluster::TargetCluster;
use records::{RecordPass, offer_records};
use report::SalvageReport;
use source::SourceDisk;

/// Offers what the data `directories` hold to the cluster. With `is_confirmed`, records return without a prompt.
pub async fn run(directories: &[PathBuf], is_confirmed: bool, rest: &RestArgs, json: bool) -> Result<(), Failure> {
    directories.iter().try_for_each(|data| source::refuse_if_in_use(data))?;
    let cluster = TargetCluster::connect(rest).await?;
    let disks = directories.iter().map(|data| SourceDisk::open(data, cluster.id));
    let disks = disks.collect::<Result<Vec<_>, _>>()?;
    let mut report = SalvageReport::new(json);
    match save(&cluster, &disks, is_confirmed, &mut report).await {
        Ok(()) => report.finish(&disks),
        Err(failure) => Err(report.interrupted_by(failure)),
    }
}

async fn save(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    is_confirmed: bool,
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    if is_confirmed {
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
    check::find_unreadable(cluster, report).await
}

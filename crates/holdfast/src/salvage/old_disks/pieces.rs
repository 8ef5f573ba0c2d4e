//! Offers the chunks of old disks page by page, and reads and sends the pieces that the cluster wants.
//!
//! A chunk is offered once, with its pieces on all the disks, when the walk meets it on the first disk that has any.

use std::collections::BTreeSet;

use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::wire::salvage::{ChunkOffer, SalvageOffer, SalvageOutcome};
use holdfast_store::salvage::{OldPiece, OldStore};
use holdfast_terminal::failure::Failure;
use tokio::task::JoinSet;

use super::cluster::TargetCluster;
use super::report::SalvageReport;
use super::source::SourceDisk;

/// Entries of a disk's index for one request. A node may have to read each of their chunks.
const PAGE_PIECES: usize = 128;

/// Chunks on their way to the cluster while the next one is read. The pieces of each take about 6 MiB at most.
const CHUNKS_IN_FLIGHT: usize = 8;

type Transfers = JoinSet<Result<Vec<SalvageOutcome>, Failure>>;

/// The pieces of one chunk, each with its store. A piece may lie on several disks.
type FoundPieces<'a> = Vec<(&'a OldStore, OldPiece)>;

pub async fn offer_pieces(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    let mut transfers = Transfers::new();
    for (at, source) in disks.iter().enumerate() {
        report.begin_stage(&format!("Saving pieces of {}", source.data.display()));
        let (disk, mut walk) = (
            source.present.rows().map(|rows| rows.disk()),
            source.present.store.pieces(),
        );
        loop {
            let page = Vec::from_iter(walk.by_ref().take(PAGE_PIECES));
            let Some(last) = page.last() else { break };
            let partition_count = disk.as_ref().map(|disk| disk.layout.partition_count() as f64);
            let share = partition_count.map(|count| f64::from(last.id().partition.0) / count);
            let chunks = chunks_first_met(&page, disks, at);
            let offer = |found: &FoundPieces<'_>| ChunkOffer {
                header: found[0].1.header().clone(),
                pieces: Vec::from_iter(BTreeSet::from_iter(found.iter().map(|(_, old)| old.piece()))),
                disk: disk.clone(),
                has_failed_read: false,
            };
            let outcomes = cluster.offer(chunks.iter().map(offer).map(SalvageOffer::Chunk).collect());
            for (outcome, found) in outcomes.await?.iter().zip(&chunks) {
                let SalvageOutcome::WantsPieces(wanted) = outcome else {
                    report.note_piece_outcome(outcome);
                    continue;
                };
                let bodies = read_pieces(found, wanted, report);
                if !bodies.is_empty() {
                    await_transfers(&mut transfers, CHUNKS_IN_FLIGHT - 1, report).await?;
                    let (cluster, offer) = (
                        cluster.clone(),
                        SalvageOffer::Pieces(found[0].1.header().clone(), bodies),
                    );
                    transfers.spawn(async move { cluster.offer(vec![offer]).await });
                }
            }
            report.advance(page.len() as u64, share);
        }
        await_transfers(&mut transfers, 0, report).await?;
        report.end_stage();
    }
    Ok(())
}

/// The chunks of a page of the disk `at` that no earlier disk has. Each has at least one piece.
fn chunks_first_met<'a>(page: &[OldPiece], disks: &'a [SourceDisk], at: usize) -> Vec<FoundPieces<'a>> {
    let names = BTreeSet::from_iter(page.iter().map(|old| (old.id().partition, old.id().chunk)));
    let found = names.into_iter().filter_map(|(partition, chunk)| {
        let on_disk = |disk: &'a SourceDisk| {
            let store = &disk.present.store;
            store
                .pieces_of(partition, chunk)
                .into_iter()
                .map(move |old| (store, old))
        };
        let is_new = disks[..at].iter().flat_map(on_disk).next().is_none();
        is_new.then(|| Vec::from_iter(disks[at..].iter().flat_map(on_disk)))
    });
    found.filter(|pieces| !pieces.is_empty()).collect()
}

/// Reads each wanted piece from the first disk that has it intact. A copy sorts first, and makes the fragments needless.
fn read_pieces(found: &FoundPieces<'_>, wanted: &[Piece], report: &mut SalvageReport) -> Vec<PieceBody> {
    let mut bodies = Vec::new();
    for piece in wanted {
        let mut candidates = found.iter().filter(|(_, old)| old.piece() == *piece);
        match candidates.find_map(|(store, old)| store.read_piece(old).ok()) {
            Some(copy) if *piece == Piece::Copy => return vec![copy],
            Some(fragment) => bodies.push(fragment),
            None => report.note_damaged_piece(),
        }
    }
    bodies
}

async fn await_transfers(
    transfers: &mut Transfers,
    left_max: usize,
    report: &mut SalvageReport,
) -> Result<(), Failure> {
    while transfers.len() > left_max
        && let Some(ended) = transfers.join_next().await
    {
        let outcomes = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))?;
        outcomes.iter().for_each(|outcome| report.note_piece_outcome(outcome));
        report.advance(0, None);
    }
    Ok(())
}

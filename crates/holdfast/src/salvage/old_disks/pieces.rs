//! Lists the chunks of old disks to the cluster page by page, and sends the pieces that it asks for.
//!
//! A chunk is listed once, with its pieces on all the disks, when the scan meets it on the first disk that has any.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::types::ids::PartId;
use holdfast_core::types::storage::ChunkHeader;
use holdfast_core::wire::salvage::{ChunkOffer, SalvageOffer, SalvageOutcome};
use holdfast_store::salvage::{OldPiece, OldStore};
use holdfast_terminal::failure::Failure;
use tokio::task::JoinSet;

use super::cluster::TargetCluster;
use super::report::SalvageReport;
use super::source::SourceDisk;

/// How many of an old disk's pieces one salvage request lists. A node may have to read the chunk of each.
const PAGE_PIECES: usize = 128;

/// The most chunks being sent to the cluster while the next is read. The pieces of each take about 6 MiB at most.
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
        let Some(present) = &source.present else { continue };
        report.begin_stage(&format!("Saving pieces of {}", source.data.display()));
        let (disk, mut walk) = (present.rows().map(|rows| rows.disk()), present.store.pieces());
        loop {
            let page = Vec::from_iter(walk.by_ref().take(PAGE_PIECES));
            let Some(last) = page.last() else { break };
            let partition_count = disk.as_ref().map(|disk| disk.layout.partition_count() as f64);
            let share = partition_count.map(|count| f64::from(last.id().partition.0) / count);
            let headers = BTreeMap::from_iter(page.iter().map(|old| (old.id().chunk, old.header())));
            let first_met = (headers.into_values()).filter(|header| find_pieces(&disks[..at], header).is_empty());
            let mut chunks = Vec::from_iter(first_met.map(|header| OldChunk::find(&disks[at..], header)));
            chunks.iter_mut().for_each(|chunk| chunk.offer.disk.clone_from(&disk));
            for outcome in offer_chunks(cluster, &chunks, &mut transfers, report).await? {
                report.note_piece_outcome(&outcome);
            }
            report.advance(page.len() as u64, share);
        }
        await_transfers(&mut transfers, 0, report).await?;
        report.end_stage();
    }
    Ok(())
}

/// Uploads the chunks of records that are about to be restored. Returns the cluster's answer for each still unreadable.
pub async fn supply_awaited(
    cluster: &TargetCluster,
    disks: &[SourceDisk],
    mut headers: impl Iterator<Item = ChunkHeader>,
    report: &mut SalvageReport,
) -> Result<BTreeMap<PartId, SalvageOutcome>, Failure> {
    let (mut transfers, mut unreadable) = (Transfers::new(), BTreeMap::new());
    loop {
        let page = headers.by_ref().take(PAGE_PIECES);
        let mut chunks = Vec::from_iter(page.map(|header| OldChunk::find(disks, &header)));
        if chunks.is_empty() {
            return Ok(unreadable);
        }
        chunks.iter_mut().for_each(|chunk| chunk.offer.is_awaited = true);
        offer_chunks(cluster, &chunks, &mut transfers, report).await?;
        await_transfers(&mut transfers, 0, report).await?;
        for (outcome, chunk) in ask_about(cluster, &chunks).await?.into_iter().zip(&chunks) {
            if !matches!(outcome, SalvageOutcome::Listed { .. }) {
                unreadable.insert(chunk.offer.header.id.part, outcome);
            }
        }
    }
}

/// A chunk's description for the cluster, and its pieces on the old disks.
struct OldChunk<'a> {
    offer: ChunkOffer,
    found: FoundPieces<'a>,
}

impl<'a> OldChunk<'a> {
    fn find(disks: &'a [SourceDisk], header: &ChunkHeader) -> Self {
        let found = find_pieces(disks, header);
        let offer = ChunkOffer {
            header: found.first().map_or(header, |(_, old)| old.header()).clone(),
            pieces: Vec::from_iter(BTreeSet::from_iter(found.iter().map(|(_, old)| old.piece()))),
            disk: None,
            has_failed_read: false,
            is_awaited: false,
        };
        Self { offer, found }
    }
}

fn find_pieces<'a>(disks: &'a [SourceDisk], header: &ChunkHeader) -> FoundPieces<'a> {
    let stores = disks.iter().filter_map(|disk| Some(&disk.present.as_ref()?.store));
    let in_store = |store: &'a OldStore| {
        let pieces = store.pieces_of(header.partition, header.id);
        pieces.into_iter().map(move |old| (store, old))
    };
    stores.flat_map(in_store).collect()
}

async fn ask_about(cluster: &TargetCluster, chunks: &[OldChunk<'_>]) -> Result<Vec<SalvageOutcome>, Failure> {
    let offers = chunks.iter().map(|chunk| SalvageOffer::Chunk(chunk.offer.clone()));
    cluster.offer(offers.collect()).await
}

/// Asks the cluster which pieces of `chunks` it wants, starts sending those, and returns its answer for each chunk.
async fn offer_chunks(
    cluster: &TargetCluster,
    chunks: &[OldChunk<'_>],
    transfers: &mut Transfers,
    report: &mut SalvageReport,
) -> Result<Vec<SalvageOutcome>, Failure> {
    let outcomes = ask_about(cluster, chunks).await?;
    for (outcome, chunk) in outcomes.iter().zip(chunks) {
        let SalvageOutcome::WantsPieces(wanted) = outcome else {
            continue;
        };
        let bodies = read_pieces(&chunk.found, wanted, report);
        if !bodies.is_empty() {
            await_transfers(transfers, CHUNKS_IN_FLIGHT - 1, report).await?;
            let offer = SalvageOffer::Pieces(chunk.offer.header.clone(), bodies);
            let cluster = cluster.clone();
            transfers.spawn(async move { cluster.offer(vec![offer]).await });
        }
    }
    Ok(outcomes)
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

//! Hands the data that `holdfast salvage` finds on old disks to the core, which takes what it lacks (rule R6).
//!
//! The core counts pieces by the members' indexes, which also list damaged ones. So a chunk that looks readable is read
//! here if a home lacks its piece, if a record waits for it, or if its object is marked as lost. The core knows no
//! encryption either, so the keys of a wanted record are checked here.

use futures_util::{StreamExt, stream};
use holdfast_core::types::storage::ChunkHeader;
use holdfast_core::wire::request::ReadFault;
use holdfast_core::wire::salvage::{ChunkOffer, RecordOffer, SalvageOffer, SalvageOutcome};
use holdfast_node::runtime::RunningNode;

use super::check::RANGE_BYTES;
use super::{ChunkSpan, LostObjects};
use crate::server::Operator;

/// The most records or chunk ranges from an old disk that a request salvages concurrently, to share disk syncs.
const OFFERS_AT_ONCE: usize = 32;

/// Hands records and chunks salvaged from an old disk to the core, and returns their outcomes in the same order.
pub async fn take_offers(
    lost: &LostObjects,
    _: Operator,
    node: &RunningNode,
    offers: Vec<SalvageOffer>,
) -> Vec<SalvageOutcome> {
    let outcomes = stream::iter(offers).map(|offer| take_offer(lost, node, offer));
    outcomes.buffered(OFFERS_AT_ONCE).collect().await
}

async fn take_offer(lost: &LostObjects, node: &RunningNode, offer: SalvageOffer) -> SalvageOutcome {
    match offer {
        SalvageOffer::Chunk(chunk) => take_chunk_offer(lost, node, chunk).await,
        SalvageOffer::Record(record) if record.is_preview => preview_record(lost, node, record).await,
        SalvageOffer::Earlier(record) => Box::pin(lost.take_earlier(&record)).await,
        other => node.salvage(other).await,
    }
}

/// Asks whether the cluster wants a salvaged record. An undecryptable one is refused: it may replace a readable object.
async fn preview_record(lost: &LostObjects, node: &RunningNode, offer: RecordOffer) -> SalvageOutcome {
    let record = offer.copy.record.clone();
    let outcome = node.salvage(SalvageOffer::Record(offer)).await;
    let SalvageOutcome::WantsRecord(bucket) = outcome else {
        return outcome;
    };
    for sibling in record.siblings() {
        match lost.keyring.can_decrypt(&sibling.content.headers).await {
            Ok(true) => {}
            Ok(false) => return SalvageOutcome::Undecryptable(bucket),
            Err(_) => return SalvageOutcome::Undecided,
        }
    }
    SalvageOutcome::WantsRecord(bucket)
}

async fn take_chunk_offer(lost: &LostObjects, node: &RunningNode, chunk: ChunkOffer) -> SalvageOutcome {
    let outcome = node.salvage(SalvageOffer::Chunk(chunk.clone())).await;
    let SalvageOutcome::Listed { is_fragile } = outcome else {
        return outcome;
    };
    match lost.is_readable(&chunk.header, is_fragile || chunk.is_awaited).await {
        Ok(true) => outcome,
        // An overload or a timeout proves no damage, so salvaged pieces must not replace those on the members.
        Err(ReadFault::Overloaded | ReadFault::TimedOut { .. }) => SalvageOutcome::Undecided,
        // Other errors count as failed reads: while a member is down, damage makes a chunk unavailable instead of lost.
        Ok(false) | Err(_) => {
            let chunk = ChunkOffer {
                has_failed_read: true,
                ..chunk
            };
            node.salvage(SalvageOffer::Chunk(chunk)).await
        }
    }
}

impl LostObjects {
    /// Whether a chunk is readable. Reads it whole if it is in doubt or its object may be marked, and else assumes so.
    async fn is_readable(&self, header: &ChunkHeader, is_in_doubt: bool) -> Result<bool, ReadFault> {
        let Some(bucket) = self.client.registry().bucket_by_id(header.owner.bucket).cloned() else {
            return Ok(true);
        };
        if !is_in_doubt && !self.may_be_marked(&bucket, &header.owner.key).await {
            return Ok(true);
        }
        for from in (0..header.length).step_by(RANGE_BYTES as usize) {
            let (id, length) = (header.id, RANGE_BYTES);
            let span = ChunkSpan { id, from, length };
            if !self.is_stored(bucket.settings, span, Some(header.length)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

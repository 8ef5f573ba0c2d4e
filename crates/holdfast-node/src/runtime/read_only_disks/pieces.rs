//! Answers a member's survey or read of a piece from this node's own disk and the read-only disks together. The reader
//! then combines the pieces as it does those of members, and checks them alike (rule E4).

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use holdfast_core::node::Input;
use holdfast_core::types::erasure::PieceRange;
use holdfast_core::types::ids::{ChunkId, NodeId, Partition};
use holdfast_core::types::storage::{PieceSlice, StoredChunk, StoredPiece};
use holdfast_core::wire::message::{OpId, Refusal};
use holdfast_core::wire::piece_message::{HeldPieces, PieceReply, ReadOnlyQuestion};
use holdfast_store::salvage::{OldPiece, OldStore};
use tokio::sync::oneshot;

use super::disk::DiskBusy;
use crate::runtime::Inner;

/// The timeout for asking the read-only disks which pieces of a chunk they hold. It must stay below the 700 ms after
/// which the reader repeats that question, as it does for a slower disk.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the read of a piece may take with its wait in the queue. It is half of a reader's deadline.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

impl Inner {
    pub(in crate::runtime) fn ask_read_only_disks(&self, asker: NodeId, op: OpId, question: ReadOnlyQuestion) {
        let (inner, place) = (
            self.itself.clone(),
            self.read_only.questions.clone().try_acquire_owned(),
        );
        self.runtime.spawn(async move {
            let Some(inner) = inner.upgrade() else { return };
            let reply = match question {
                ReadOnlyQuestion::Read(range) => PieceReply::Read {
                    piece: range.id.piece,
                    from: range.from,
                    length: range.length,
                    result: match place {
                        Ok(_place) => inner.read_from_any_disk(range).await,
                        Err(_) => Err(Refusal::Overloaded),
                    },
                },
                ReadOnlyQuestion::Survey {
                    partition,
                    chunk,
                    pass,
                    own,
                } => PieceReply::Survey {
                    pass,
                    result: match place {
                        Ok(_place) => Ok(inner.survey_all_disks(partition, chunk, own).await),
                        Err(_) => Err(Refusal::Overloaded),
                    },
                },
            };
            inner.feed(Input::ReadOnlyReply(asker, op, Box::new(reply)));
        });
    }

    async fn survey_all_disks(
        &self,
        partition: Partition,
        chunk: ChunkId,
        own: Result<HeldPieces, Refusal>,
    ) -> HeldPieces {
        let find = move |store: &OldStore| Some(Vec::from_iter(store.pieces_of(partition, chunk).iter().map(describe)));
        let disks = self.read_only.all().into_iter();
        let answers = join_all(disks.map(|disk| disk.read(SURVEY_TIMEOUT, find))).await;
        // An error of the node's own disk is ignored, because the read has already failed with that error once.
        let mut held = own.unwrap_or(HeldPieces {
            chunk: None,
            is_busy: false,
        });
        for answer in answers {
            match answer {
                Ok(found) => found.into_iter().flatten().for_each(|chunk| held.add(chunk)),
                Err(DiskBusy) => held.is_busy = true,
            }
        }
        held
    }

    /// Asks all read-only disks at once, so that one that hangs delays no piece of another.
    async fn read_from_any_disk(&self, range: PieceRange) -> Result<PieceSlice, Refusal> {
        let (sender, own) = oneshot::channel();
        (self.engine).read_piece_in_background(range, move |result| drop(sender.send(result)));
        let mut refusal = match own.await {
            Ok(Ok(Some(slice))) => return Ok(*slice),
            Ok(Ok(None)) => Refusal::Absent,
            Ok(Err(error)) => error.into(),
            Err(_) => Refusal::Overloaded,
        };
        let disks = self.read_only.all().into_iter();
        let mut reads = FuturesUnordered::from_iter(
            disks.map(|disk| disk.read(READ_TIMEOUT, move |store| read_range(store, range))),
        );
        while let Some(answer) = reads.next().await {
            match answer {
                Ok(Some(Ok(slice))) => {
                    self.read_only.reads.fetch_add(1, Ordering::Relaxed);
                    return Ok(slice);
                }
                Ok(Some(Err(other))) if refusal == Refusal::Absent => refusal = other,
                Ok(_) => {}
                Err(DiskBusy) => refusal = Refusal::Overloaded,
            }
        }
        Err(refusal)
    }
}

fn describe(found: &OldPiece) -> StoredChunk {
    StoredChunk {
        header: found.header().clone(),
        pieces: vec![StoredPiece {
            piece: found.piece(),
            digest: found.digest(),
        }],
    }
}

/// Reads a range of a piece from an old store. Returns `None` if the store does not have the piece.
fn read_range(store: &OldStore, range: PieceRange) -> Option<Result<PieceSlice, Refusal>> {
    let mut result = None;
    let pieces = store.pieces_of(range.id.partition, range.id.chunk);
    for found in pieces.iter().filter(|found| found.piece() == range.id.piece) {
        let body = match store.read_piece(found) {
            Ok(body) => body,
            Err(error) => {
                result = Some(Err(error.into()));
                continue;
            }
        };
        let [from, to] =
            [range.from, range.from.saturating_add(range.length)].map(|at| body.bytes.len().min(at as usize));
        return Some(Ok(PieceSlice {
            // The range is copied: a slice would keep the whole piece in memory, which the reader has not reserved.
            bytes: Bytes::copy_from_slice(&body.bytes[from..to]),
            chunk_length: found.header().length,
            digest: body.checksums.of_chunk.digest(),
            record: range.with_checksums.then(|| (found.header().clone(), body.checksums)),
        }));
    }
    result
}

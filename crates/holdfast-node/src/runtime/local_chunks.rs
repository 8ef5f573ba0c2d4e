//! Reads copies and data fragments from this node's disk without the core, and data fragments from the other workers of
//! its machine. Also serves the core's own reads from the page cache without the store's threads.
//!
//! A read without the core needs no trust in the disk (rules S1, S2). A chunk never changes, so even an old copy of a
//! disk has the right bytes or none. Which chunks make up an object was decided by a quorum.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use holdfast_core::bodies::placement::{Placement, chunk_partition};
use holdfast_core::layout::Layout;
use holdfast_core::node::Input;
use holdfast_core::types::erasure::{BLOCK_BYTES, Piece, PieceId, PieceRange, Stripe};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::ChunkToken;
use holdfast_core::wire::request::ReadChunk;
use holdfast_store::{CachedRead, ChunkSlice, RANGE_BYTES};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::Inner;
use crate::cluster::{LocalChunks, StripeState};
use crate::peer::OnPieceRead;

/// Carries out a read of the core in a task. If the range is cached, another member gets it without a thread
/// switch, and does not wait behind slow reads. Returns `false` if the store's threads must do the read.
pub(super) fn spawn_read(inner: &Weak<Inner>, token: ChunkToken, range: ChunkSlice) -> bool {
    // Whole chunks are left to the store's threads: they are background work, which must not slow down requests.
    let (Ok(runtime), 1..=RANGE_BYTES) = (Handle::try_current(), range.length) else {
        return false;
    };
    let inner = inner.clone();
    runtime.spawn(async move {
        let Some(inner) = inner.upgrade() else { return };
        if let CachedRead::Hit(bytes) = inner.engine.read_cached(range) {
            return inner.feed(Input::ChunkRead(token, Ok(Some(bytes))));
        }
        let waiting = Arc::downgrade(&inner);
        inner.engine.read_in_background(range, move |result| {
            if let Some(inner) = waiting.upgrade() {
                inner.feed(Input::ChunkRead(token, result));
            }
        });
    });
    true
}

/// Does what [`spawn_read`] does, but for a range of one piece: a copy or a fragment.
pub(super) fn spawn_piece_read(inner: &Weak<Inner>, token: ChunkToken, range: PieceRange) -> bool {
    let (Ok(runtime), 1..=RANGE_BYTES, false) = (Handle::try_current(), range.length, range.with_checksums) else {
        return false;
    };
    let inner = inner.clone();
    runtime.spawn(async move {
        let Some(inner) = inner.upgrade() else { return };
        if let CachedRead::Hit(slice) = inner.engine.read_piece_cached(range) {
            return inner.feed(Input::PieceRead(token, Ok(Some(Box::new(slice)))));
        }
        let waiting = Arc::downgrade(&inner);
        inner.engine.read_piece_in_background(range, move |result| {
            if let Some(inner) = waiting.upgrade() {
                inner.feed(Input::PieceRead(token, result));
            }
        });
    });
    true
}

/// The stripe of a chunk and its slots, or `None` if the layout stores the chunk as copies.
fn stripe_of<'a>(layout: &'a Layout, read: &ReadChunk) -> Option<(Stripe, Placement<'a>)> {
    let chunk_length = read.chunk_length.filter(|_| layout.handles_pieces())?;
    let placement = Placement::of_chunk(layout, read.id, read.settings.copies()).with_length(chunk_length, BLOCK_BYTES);
    let stripe = Stripe {
        code: placement.code()?,
        chunk_length,
        block_bytes: BLOCK_BYTES,
    };
    Some((stripe, placement))
}

/// The range within `piece` that holds all bytes of a read, or `None` if the piece lacks some.
fn range_in(piece: Piece, layout: &Layout, read: &ReadChunk) -> Option<PieceRange> {
    let mut from = read.from;
    if piece != Piece::Copy {
        let run = piece.run(read.chunk_length?, BLOCK_BYTES);
        if piece.is_parity() || !run.contains(&read.from) || read.length > run.end - read.from {
            return None;
        }
        from -= run.start;
    }
    let (partition, chunk) = (chunk_partition(layout, read.id), read.id);
    Some(PieceRange {
        id: PieceId {
            partition,
            chunk,
            piece,
        },
        from,
        length: read.length,
        with_checksums: false,
    })
}

impl Inner {
    /// Reads a range for another worker: on this thread if it is cached, and otherwise on one of the store's.
    pub(super) fn read_for_neighbour(&self, range: PieceRange, on_read: OnPieceRead) {
        if self.stopping.load(Ordering::Acquire) {
            return on_read(None);
        }
        self.timer.note_activity();
        match self.engine.read_piece_cached(range) {
            CachedRead::Hit(slice) => on_read(Some(slice.bytes)),
            CachedRead::Miss => self.engine.read_piece_in_background(range, |result| {
                on_read(result.ok().flatten().map(|slice| slice.bytes));
            }),
            CachedRead::Unavailable => on_read(None),
        }
    }

    /// Where this disk would hold a range of a chunk, or `None` if the range lies in the fragments of other members.
    fn own_range(&self, read: &ReadChunk) -> Option<PieceRange> {
        let layout = self.layout();
        let piece = match stripe_of(&layout, read) {
            None => Piece::Copy,
            Some((_, placement)) => placement.piece_of(self.identity.node)?,
        };
        range_in(piece, &layout, read)
    }
}

impl LocalChunks for Inner {
    fn stripe_state(&self, read: &ReadChunk) -> Option<StripeState> {
        let (layout, peers) = (self.layout(), self.peers.get()?);
        let (stripe, placement) = stripe_of(&layout, read)?;
        let is_up = |home: NodeId| home == self.identity.node || peers.is_up(home);
        let bits = placement.pieces().zip(0..);
        let missing = bits.map(|((_, home), index)| u16::from(!home.is_some_and(is_up)) << index);
        Some(StripeState {
            stripe,
            missing: missing.sum(),
        })
    }

    fn read_cached(&self, read: &ReadChunk) -> CachedRead {
        // A local read counts as activity, or a long download that bypasses the core would leave the node idle.
        self.timer.note_activity();
        match self.own_range(read).map(|range| self.engine.read_piece_cached(range)) {
            Some(CachedRead::Hit(slice)) => CachedRead::Hit(slice.bytes),
            Some(CachedRead::Miss) => CachedRead::Miss,
            Some(CachedRead::Unavailable) | None => CachedRead::Unavailable,
        }
    }

    fn read(&self, read: &ReadChunk) -> oneshot::Receiver<Bytes> {
        let (sender, receiver) = oneshot::channel();
        if let Some(range) = self.own_range(read) {
            self.engine.read_piece_in_background(range, |result| {
                if let Ok(Some(slice)) = result {
                    let _ = sender.send(slice.bytes);
                }
            });
        }
        receiver
    }

    fn read_from_neighbour(&self, read: &ReadChunk) -> Option<oneshot::Receiver<Bytes>> {
        let (layout, peers) = (self.layout(), self.peers.get()?);
        let mut pieces = stripe_of(&layout, read)?.1.pieces();
        let (range, home) = pieces.find_map(|(piece, home)| Some((range_in(piece, &layout, read)?, home?)))?;
        peers.read_from_neighbour(home, range)
    }
}

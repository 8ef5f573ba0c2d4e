//! The messages and bytes that each node has sent, by the work that they serve.

use std::collections::BTreeSet;

use holdfast_core::types::garbage::{GcReply, GcRequest};
use holdfast_core::wire::format::chord::CHORD_DATAGRAM;
use holdfast_core::wire::format::message::encode;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::{Envelope, Message};

/// The work that a message serves. A reply counts with its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrafficKind {
    Gossip,
    Chord,
    Comparisons,
    Writes,
    Gets,
    Chunks,
    Listings,
    GarbageCollection,
    Other,
}

impl TrafficKind {
    pub const ALL: [Self; 9] = [
        Self::Gossip,
        Self::Chord,
        Self::Comparisons,
        Self::Writes,
        Self::Gets,
        Self::Chunks,
        Self::Listings,
        Self::GarbageCollection,
        Self::Other,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Gossip => "gossip",
            Self::Chord => "Chord",
            Self::Comparisons => "comparisons",
            Self::Writes => "puts and deletes",
            Self::Gets => "gets",
            Self::Chunks => "chunks",
            Self::Listings => "listings",
            Self::GarbageCollection => "garbage collection",
            Self::Other => "other",
        }
    }

    const fn of(message: &Message) -> Self {
        match message {
            Message::Compare { .. }
            | Message::CompareReply { .. }
            | Message::GcRequest {
                ask: GcRequest::Comparable,
                ..
            }
            | Message::GcReply {
                result: Ok(GcReply::Comparable(_)),
                ..
            } => Self::Comparisons,
            Message::Write(_)
            | Message::WriteReply { .. }
            | Message::Forward { .. }
            | Message::ForwardReply { .. }
            | Message::GoAheadRequest { .. }
            | Message::GoAheadGrant { .. } => Self::Writes,
            Message::Read { .. } | Message::ReadReply { .. } => Self::Gets,
            Message::WriteChunk { .. }
            | Message::WriteChunkReply { .. }
            | Message::ReadChunk { .. }
            | Message::ReadChunkReply { .. }
            | Message::Piece { .. }
            | Message::PieceReply { .. } => Self::Chunks,
            Message::List { .. } | Message::ListReply { .. } => Self::Listings,
            Message::GcRequest { .. } | Message::GcReply { .. } => Self::GarbageCollection,
            _ => Self::Other,
        }
    }
}

/// Bytes are those of the core's encoding, without TLS, seals and the headers of the network.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Volume {
    pub messages: u64,
    pub bytes: u64,
}

impl Volume {
    const fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages + other.messages,
            bytes: self.bytes + other.bytes,
        }
    }
}

/// What each node has sent in one phase.
#[derive(Debug)]
pub struct TrafficCounts {
    sent: Vec<[Volume; TrafficKind::ALL.len()]>,
    /// Batches that all nodes together wrote to their disks.
    pub batches: u64,
    /// The bytes of all messages between sites, without datagrams.
    pub(super) crossed_bytes: u64,
    /// How often a chosen layout was sent.
    pub(super) layouts: u64,
    /// The moments at which a collector sent requests.
    pub(super) gc_requests_us: BTreeSet<u64>,
}

impl TrafficCounts {
    pub(super) fn new(members: usize) -> Self {
        Self {
            sent: vec![Default::default(); members],
            batches: 0,
            crossed_bytes: 0,
            layouts: 0,
            gc_requests_us: BTreeSet::new(),
        }
    }

    /// Counts a message, and returns its size.
    pub(super) fn add_message(&mut self, now_us: u64, sender: usize, envelope: &Envelope) -> usize {
        if matches!(envelope.message, Message::GcRequest { ref ask, .. } if *ask != GcRequest::Comparable) {
            self.gc_requests_us.insert(now_us);
        }
        if matches!(&envelope.message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Adopt(_))) {
            self.layouts += 1;
        }
        let (head, payload) = encode(envelope);
        self.add(sender, TrafficKind::of(&envelope.message), head.len() + payload.len());
        head.len() + payload.len()
    }

    pub(super) fn add_datagram(&mut self, sender: usize, datagram: &[u8]) {
        let kind = match datagram {
            [CHORD_DATAGRAM, ..] => TrafficKind::Chord,
            _ => TrafficKind::Gossip,
        };
        self.add(sender, kind, datagram.len());
    }

    fn add(&mut self, sender: usize, kind: TrafficKind, bytes: usize) {
        let volume = &mut self.sent[sender][kind as usize];
        volume.messages += 1;
        volume.bytes += bytes as u64;
    }

    /// What all nodes together have sent of these kinds.
    #[must_use]
    pub fn total(&self, kinds: &[TrafficKind]) -> Volume {
        self.by_node(kinds).fold(Volume::default(), Volume::plus)
    }

    /// What the node has sent that sent most messages of these kinds.
    #[must_use]
    pub fn busiest(&self, kinds: &[TrafficKind]) -> Volume {
        self.by_node(kinds)
            .max_by_key(|volume| volume.messages)
            .unwrap_or_default()
    }

    fn by_node(&self, kinds: &[TrafficKind]) -> impl Iterator<Item = Volume> {
        self.sent.iter().map(move |sent| {
            let volumes = kinds.iter().map(|kind| sent[*kind as usize]);
            volumes.fold(Volume::default(), Volume::plus)
        })
    }
}

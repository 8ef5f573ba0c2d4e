//! An example of every offer of `holdfast salvage`, and of every outcome (rule R6).

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::types::ids::{ClusterId, NodeId};
use holdfast_core::wire::message::Refusal;
use holdfast_core::wire::salvage::{ChunkOffer, OldDisk, RecordOffer, SalvageBatch, SalvageOffer, SalvageOutcome};

use crate::piece_samples::{checksums, chunk_header, fragment};
use crate::{layout_samples, samples};

pub const NAMES: [&str; 2] = ["salvage-batch", "salvage-outcomes"];

pub fn batch() -> SalvageBatch {
    let disk = Arc::new(OldDisk {
        layout: layout_samples::settled(),
        contacts: vec![(NodeId(2), 0xa1a2)],
        is_damaged: true,
    });
    let chunk = ChunkOffer {
        header: chunk_header(12),
        pieces: vec![Piece::Copy, fragment(3)],
        disk: Some(disk.clone()),
        has_failed_read: true,
        is_awaited: false,
    };
    let piece = PieceBody {
        piece: fragment(3),
        checksums: checksums(),
        bytes: Bytes::from_static(b"abc"),
    };
    let record = RecordOffer {
        place: samples::place(),
        copy: samples::copy(),
        disk,
        owed: vec![NodeId(3)],
        erased_ms: 0xe1e2,
        is_preview: false,
    };
    SalvageBatch {
        cluster: ClusterId(0xc1),
        offers: vec![
            SalvageOffer::Chunk(chunk),
            SalvageOffer::Pieces(chunk_header(12), vec![piece]),
            SalvageOffer::Record(record),
        ],
    }
}

pub fn outcomes() -> Vec<SalvageOutcome> {
    vec![
        SalvageOutcome::Unneeded,
        SalvageOutcome::Listed { is_fragile: true },
        SalvageOutcome::WantsPieces(vec![fragment(3)]),
        SalvageOutcome::StoredPieces { count: 1, bytes: 3 },
        SalvageOutcome::WantsRecord("a".into()),
        SalvageOutcome::StoredRecord,
        SalvageOutcome::Withheld("b".into()),
        SalvageOutcome::Undecryptable("c".into()),
        SalvageOutcome::LacksBucket,
        SalvageOutcome::Undecided,
        SalvageOutcome::Refused(Refusal::DiskFull),
    ]
}

//! Stores receipts: the outcomes of recent requests in rounds, which let a retry get the same answer (rule C8).
//!
//! Each receipt is a row of its own, so a round costs the same however busy its key has been.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::replica::acceptor::Acceptor;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::ids::RequestId;
use crate::types::paxos::Receipt;
use crate::types::place::Place;
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::format::round::ReceiptRow;
use crate::wire::format::rows::{decode, encode};
use crate::wire::load::Load;

/// A receipt is kept at least this long, in milliseconds, and about twice as long at most. No SDK retries
/// for longer.
const RECEIPT_LIFE_MS: u64 = 15 * 60_000;

/// The most receipts that one step of their expiry scans.
const ROWS_AT_ONCE: usize = 1_000;

/// The pause between two steps of the expiry of receipts, in milliseconds.
const PAUSE_MS: u64 = 20;

/// The walk that removes old receipts.
#[derive(Default)]
pub(crate) struct ReceiptExpiry {
    /// When the next step of the expiry of receipts is due, in monotonic microseconds.
    next_us: Option<u64>,
    from: Vec<u8>,
    /// The keys of damaged receipts (stored request outcomes), whose age is unknown. The next expiry pass drops them.
    damaged: BTreeSet<Vec<u8>>,
}

impl ReceiptExpiry {
    pub(crate) const fn next_us(&self) -> Option<u64> {
        self.next_us
    }
}

pub(super) fn receipt_key(place: &Place, request: RequestId) -> Vec<u8> {
    let mut key = place.row_key();
    key.extend_from_slice(&request.0.to_be_bytes());
    key
}

impl Acceptor<'_> {
    pub(super) fn read_receipts(&self, place: &Place, requests: &[RequestId]) -> Result<Vec<Receipt>, ReadError> {
        let mut receipts = Vec::new();
        for request in requests {
            let row: Option<ReceiptRow> = self.read_decoded(Space::Receipts, &receipt_key(place, *request))?;
            receipts.extend(row.map(|row| row.receipt));
        }
        Ok(receipts)
    }

    pub(super) fn put_receipt(&self, place: &Place, receipt: Receipt, batch: &mut Batch) {
        let row = ReceiptRow {
            receipt,
            run: self.config().fresh_actor.0,
            stored_us: self.now().mono_us,
        };
        batch.put(Space::Receipts, receipt_key(place, receipt.request), encode(&row, 64));
    }

    /// Removes expired receipts. The first walk waits for one receipt's lifetime after the start, so all
    /// receipts of earlier runs have expired by then.
    pub(crate) fn expire_receipts_if_due(&mut self) {
        let (now, run) = (self.now(), self.config().fresh_actor.0);
        let expiry = &mut self.state.receipt_expiry;
        if now.mono_us < *expiry.next_us.get_or_insert(now.after_ms(RECEIPT_LIFE_MS)) {
            return;
        }
        let load = Load::range(Space::Receipts, &expiry.from, &END, ROWS_AT_ONCE);
        if !self.has_loaded_due_work(load) {
            return;
        }
        let expiry = &mut self.state.receipt_expiry;
        let (from, mut batch, mut rows) = (core::mem::take(&mut expiry.from), Batch::default(), 0);
        // Ignore a failed scan. The next walk expires the receipts that this one has missed.
        let _ = scan_skipping_corruption(self.rows.io().storage, Space::Receipts, &from, &END, &mut |key, row| {
            if rows == ROWS_AT_ONCE {
                expiry.from = key.to_vec();
                return false;
            }
            rows += 1;
            let is_old = match decode_scanned(&row) {
                Some(row) => row.run != run || row.stored_us + RECEIPT_LIFE_MS * 1_000 <= now.mono_us,
                None => row != ScannedRow::Hidden && !expiry.damaged.insert(key.to_vec()),
            };
            if is_old {
                expiry.damaged.remove(key);
                batch.remove(Space::Receipts, key.to_vec());
            }
            true
        });
        expiry.next_us = Some(now.after_ms(if expiry.from.is_empty() {
            RECEIPT_LIFE_MS
        } else {
            PAUSE_MS
        }));
        if !self.io().storage.refuses_deletions() {
            self.disk_mut().write_changes(batch);
        }
    }
}

/// Decodes a scanned row as a receipt, or returns `None` if the row is damaged.
pub(super) fn decode_scanned(row: &ScannedRow<'_>) -> Option<ReceiptRow> {
    match row {
        ScannedRow::Sound(row) => decode("receipt", row).ok(),
        ScannedRow::Damaged | ScannedRow::Hidden => None,
    }
}

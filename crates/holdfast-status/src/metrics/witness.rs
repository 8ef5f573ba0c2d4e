//! Metrics of a witness's room, and of the chunks with a single copy (rule W3). Other clusters have none of them.

use super::page::MetricsPage;
use crate::health::HealthSummary;

pub(super) fn write(page: &mut MetricsPage, health: &HealthSummary) {
    let Some(witness) = &health.witness else {
        return;
    };
    if let Some(bytes) = witness.room_bytes {
        page.single(
            "holdfast_witness_room_bytes",
            "Bytes of large objects that the witness can still keep for an absent server.",
            bytes,
        );
    }
    if let Some(seconds) = witness.room_s {
        page.single(
            "holdfast_witness_room_seconds",
            "How long the witness's room lasts at the present rate, while it stands in.",
            seconds,
        );
    }
    page.single(
        "holdfast_single_copy_chunks",
        "Chunks of the whole cluster that were accepted with a single copy, and still lack the second.",
        witness.single_copies,
    );
}

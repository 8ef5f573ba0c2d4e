//! Metrics of erasure coding: this node's work on pieces, and the cluster's conversion.

use holdfast_core::types::erasure::PieceStats;
use holdfast_objects::server::NodeControl;

use super::page::MetricsPage;
use crate::health::HealthSummary;

pub(super) fn write(page: &mut MetricsPage, node: &dyn NodeControl, health: &HealthSummary) {
    write_stats(page, node.piece_stats());
    let counts = node.layout().conversion().map_or([0; 3], |conversion| {
        let (done, in_step) = (conversion.partitions_done, conversion.partitions_in_step);
        [
            done,
            in_step,
            conversion.partitions_total.saturating_sub(done + in_step),
        ]
    });
    page.labelled(
        "holdfast_conversion_partitions",
        "Partitions in each state of a conversion. All are 0 without one.",
        "state",
        ["done", "in_step", "waiting"].into_iter().zip(counts),
    );
    let progress = health.change.conversion.as_ref();
    if let Some(bytes) = progress.and_then(|progress| progress.bytes_left) {
        page.single(
            "holdfast_conversion_left_bytes",
            "Estimate of the bytes that a conversion has left.",
            bytes,
        );
    }
    if let Some(seconds) = progress.and_then(|progress| progress.left_s) {
        page.single(
            "holdfast_conversion_left_seconds",
            "Estimate of the time that a conversion has left.",
            seconds,
        );
    }
}

fn write_stats(page: &mut MetricsPage, stats: PieceStats) {
    page.single(
        "holdfast_coded_writes_total",
        "Chunks that this node has written as fragments.",
        stats.coded_writes,
    );
    page.single(
        "holdfast_fallback_writes_total",
        "Chunks that this node has written as copies instead, because too many homes were away.",
        stats.fallback_writes,
    );
    page.single(
        "holdfast_degraded_reads_total",
        "Reads for which this node had to rebuild blocks.",
        stats.degraded_reads,
    );
    page.single(
        "holdfast_read_only_disk_reads_total",
        "Reads of copies and fragments from read-only or removed disks of this host, because the members had too few.",
        stats.read_only_reads,
    );
    page.single(
        "holdfast_hedged_reads_total",
        "Reads of copies and fragments that were so late that this node asked other members.",
        stats.hedged_reads,
    );
    page.single(
        "holdfast_joined_reads_total",
        "Reads that this node has joined to an equal one in the queue of its disk.",
        stats.joined_reads,
    );
    page.single(
        "holdfast_pieces_made_total",
        "Fragments and copies that this node has made as their home.",
        stats.pieces_made,
    );
    page.single(
        "holdfast_pieces_made_bytes_total",
        "The bytes of the pieces that this node has made.",
        stats.bytes_made,
    );
    page.single(
        "holdfast_pieces_missing",
        "Pieces that belong on this node, and that it could not make or knows to be damaged.",
        stats.missing,
    );
    page.single(
        "holdfast_strays",
        "About how many chunks this node has yet to pass on to their homes.",
        stats.strays,
    );
    page.single(
        "holdfast_strays_dropped_total",
        "Strays that this node has dropped, and own copies that it has passed on.",
        stats.strays_dropped,
    );
    page.single(
        "holdfast_coding_mismatches_total",
        "Rebuilt blocks and new parity that failed their check, and were not used.",
        stats.mismatches,
    );
    page.single(
        "holdfast_checksum_conflicts_total",
        "Times that this node has met pieces of one chunk with different checksums.",
        stats.conflicts,
    );
    page.single(
        "holdfast_short_chunks_total",
        "Times that this node has found a chunk of an object without a copy and with too few fragments.",
        stats.short_chunks,
    );
}

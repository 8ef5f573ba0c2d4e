//! What limits the speed of a node: the core's lock, the cache and the disk (rule Q5).

use holdfast_objects::server::NodeRuntime;
use holdfast_store::DiskGauge;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, node: NodeRuntime<'_>, disk: Option<DiskGauge>) {
    let store = node.store_statistics();
    page.single(
        "holdfast_core_lock_held_seconds_total",
        "Time in the part of the node that runs on one core at a time.",
        node.core_lock_held().as_secs_f64(),
    );
    page.single(
        "holdfast_store_cache_size_bytes",
        "Memory that the cache of metadata and small objects may take.",
        store.cache_size_bytes,
    );
    page.single(
        "holdfast_store_cache_used_bytes",
        "Bytes in that cache.",
        store.cache_used_bytes,
    );
    page.single(
        "holdfast_store_loads_from_disk_total",
        "Loads of metadata and small objects that were in no cache.",
        store.loads_from_disk,
    );
    page.single(
        "holdfast_store_loads_waiting",
        "Loads that wait for the disk.",
        node.load().waiting_for_rows,
    );
    page.single(
        "holdfast_store_longest_load_wait_seconds",
        "How long the oldest load has waited for the disk. 0 if none waits.",
        node.longest_load_wait().as_secs_f64(),
    );
    page.single(
        "holdfast_store_longest_chunk_wait_seconds",
        "How long the oldest read of a large object has waited for the disk. 0 if none waits.",
        store.longest_chunk_wait.as_secs_f64(),
    );
    page.single(
        "holdfast_store_background_yielded_seconds_total",
        "Time for which background work was held back, because clients waited for the disk.",
        store.background_yielded.as_secs_f64(),
    );
    page.single(
        "holdfast_store_blocking_reads_total",
        "Reads for which the whole node waited for the disk.",
        store.blocking_reads,
    );
    page.single(
        "holdfast_store_dead_bytes",
        "Estimated disk space that deleted small objects and metadata still take.",
        store.dead_bytes,
    );
    page.single(
        "holdfast_store_write_stalls_total",
        "Times that writes waited, because flushes or compactions were behind.",
        store.write_stalls,
    );
    page.single(
        "holdfast_store_untested_seconds",
        "How long ago the disk was last tested, with `--let-disks-sleep`. Otherwise 0.",
        (disk.and_then(|disk| disk.untested_for())).map_or(0, |time| time.as_secs()),
    );
}

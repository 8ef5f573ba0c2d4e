//! The figures of the replications that this node runs. They have no labels, because anybody may read the metrics, but
//! not the names of buckets.

use holdfast_objects::backend::Backend;
use holdfast_objects::features::FeatureState;
use holdfast_objects::features::replication::activity::ReplicationFigures;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, backend: &Backend) {
    let running = FeatureState::of(backend).replication.running();
    let sum = |figure: fn(&ReplicationFigures) -> u64| running.iter().map(figure).fold(0, u64::saturating_add);
    page.single(
        "holdfast_replications_running",
        "Buckets that this node replicates.",
        sum(|_| 1),
    );
    page.single(
        "holdfast_replication_lag_seconds",
        "The age of the oldest write that waits in a bucket that this node replicates.",
        running.iter().map(|it| it.lag_ms / 1_000).max().unwrap_or(0),
    );
    page.single(
        "holdfast_replication_writes_waiting",
        "Writes that wait in the buckets that this node replicates, up to 10,000 of each.",
        sum(|it| it.writes_waiting),
    );
    page.single(
        "holdfast_replication_problems",
        "Keys that this node cannot replicate, or that differ at their target.",
        sum(|it| it.problems),
    );
}

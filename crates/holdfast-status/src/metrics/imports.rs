//! The figures of the imports that this node runs. They are sums, because anybody may read the metrics, but not the
//! names of buckets.

use holdfast_objects::backend::Backend;
use holdfast_objects::features::FeatureState;
use holdfast_objects::features::imports::activity::RunningImport;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, backend: &Backend) {
    let running = FeatureState::of(backend).imports.running();
    let mut sum = |name, help, figure: fn(&RunningImport) -> u64| {
        page.single(name, help, running.values().map(figure).fold(0, u64::saturating_add));
    };
    sum("holdfast_imports_running", "Imports that this node runs.", |_| 1);
    sum(
        "holdfast_imports_stalled",
        "Imports of this node that make no progress.",
        |it| it.stalled.is_some().into(),
    );
    sum(
        "holdfast_import_copied_versions",
        "Versions that this node's imports have copied.",
        |it| it.versions_copied,
    );
    sum(
        "holdfast_import_copied_bytes",
        "Bytes that this node's imports have copied.",
        |it| it.bytes_copied,
    );
    sum(
        "holdfast_import_remaining_versions",
        "Versions that this node's passes have yet to reach.",
        |it| it.versions_left,
    );
    sum(
        "holdfast_import_remaining_bytes",
        "Bytes that this node's passes have yet to reach.",
        |it| it.bytes_left,
    );
    sum(
        "holdfast_import_problems",
        "Keys that this node's imports cannot copy.",
        |it| it.problems,
    );
}

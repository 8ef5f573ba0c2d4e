//! Request metrics for Prometheus: a counter and a histogram by API, operation and status.
//!
//! The recorder of the `metrics` crate is global. If another one was installed first, that one is
//! used. The exporter keeps all samples until somebody reads them or runs upkeep. Upkeep runs every
//! few thousand requests, because a timer would wake idle nodes.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use metrics::{Counter, Histogram, counter, describe_counter, describe_histogram, histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::RwLock;

/// Requests between two runs of the Prometheus exporter's upkeep. Their samples take some tens of KiB.
const UPKEEP_EVERY: u32 = 8192;

/// Upper bounds of the histogram's buckets, in seconds.
const BUCKETS_S: [f64; 14] = [
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 60.0,
];

struct Meter {
    count: Counter,
    seconds: Histogram,
}

type ByStatus = HashMap<u16, Meter>;
type ByOperation = HashMap<Box<str>, ByStatus>;

static METERS: RwLock<Option<HashMap<&'static str, ByOperation>>> = RwLock::new(None);
static REQUESTS: AtomicU32 = AtomicU32::new(0);

/// The Prometheus exporter, or `None` if another recorder was installed first.
fn exporter() -> Option<&'static PrometheusHandle> {
    static EXPORTER: OnceLock<Option<PrometheusHandle>> = OnceLock::new();
    EXPORTER
        .get_or_init(|| {
            let builder = PrometheusBuilder::new()
                .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &BUCKETS_S)
                .ok()?;
            let recorder = builder.build_recorder();
            let handle = recorder.handle();
            metrics::set_global_recorder(recorder).ok()?;
            Some(handle)
        })
        .as_ref()
}

/// Installs the recorder, so that metrics recorded before the first request are not lost.
pub(crate) fn install() {
    exporter();
    describe_counter!("holdfast_requests_total", "Requests of clients.");
    describe_histogram!("holdfast_request_seconds", "Time until a response was sent completely.");
    describe_counter!(
        "holdfast_connections_turned_away_total",
        "Connections refused because there were too many."
    );
    describe_counter!(
        "holdfast_connections_timed_out_total",
        "Connections cut off because the client took no bytes for `--send-timeout-s`."
    );
    describe_counter!(
        "holdfast_download_block_reads_total",
        "Reads of only 64 KiB by downloads, because memory for bodies was short."
    );
}

/// Renders the recorded metrics as a page for Prometheus.
pub(crate) fn metrics_page() -> String {
    exporter().map_or_else(String::new, PrometheusHandle::render)
}

/// Counts a finished request and its duration in the metrics.
pub(crate) fn count(front_end: &'static str, operation: &str, status: u16, took: Duration) {
    let meters = METERS.read();
    let meter = meters
        .as_ref()
        .and_then(|meters| meters.get(front_end)?.get(operation)?.get(&status));
    match meter {
        Some(meter) => record(meter, took),
        None => {
            drop(meters);
            let mut meters = METERS.write();
            let by_operation = meters.get_or_insert_default().entry(front_end).or_default();
            let by_status = by_operation.entry(operation.into()).or_default();
            let meter = by_status
                .entry(status)
                .or_insert_with(|| registered(front_end, operation, status));
            record(meter, took);
        }
    }
    if REQUESTS.fetch_add(1, Ordering::Relaxed) % UPKEEP_EVERY == UPKEEP_EVERY - 1
        && let Some(exporter) = exporter()
    {
        exporter.run_upkeep();
    }
}

fn record(meter: &Meter, took: Duration) {
    meter.count.increment(1);
    meter.seconds.record(took.as_secs_f64());
}

fn registered(front_end: &'static str, operation: &str, status: u16) -> Meter {
    let operation = operation.to_owned();
    Meter {
        count: counter!(
            "holdfast_requests_total",
            "front_end" => front_end,
            "operation" => operation.clone(),
            "status" => status.to_string(),
        ),
        seconds: histogram!("holdfast_request_seconds", "front_end" => front_end, "operation" => operation),
    }
}

/// Counts a connection that the kernel has cut off, if `error` says so. A socket reports that only once.
pub(crate) fn count_if_timed_out(error: &std::io::Error) {
    if error.kind() == std::io::ErrorKind::TimedOut {
        counter!("holdfast_connections_timed_out_total").increment(1);
    }
}

/// Counts a rejected connection.
pub(crate) fn count_rejected(front_end: &'static str) {
    counter!("holdfast_connections_turned_away_total", "front_end" => front_end).increment(1);
}

//! Statistics that a node reports about itself: its load, and its hints for others.

pub mod requests;
pub(crate) mod zones;

use std::time::Duration;

use holdfast_node::peer::PeerStatus;
use holdfast_objects::server::{ClusterView, MemberStatus};
use serde::Serialize;
use utoipa::ToSchema;

use requests::RequestStats;
use zones::{ZoneLink, zone_links};

/// Most members whose hints are reported, those with the most hints first.
const HOMES_MAX: usize = 8;
/// Most zones in a node's statistics, which must fit into a datagram. The metrics have the links to all zones.
const ZONES_MAX: usize = 4;

/// Requests in a time window.
pub struct StatsWindow<'a> {
    pub request_stats: &'a RequestStats,
    pub over: Duration,
}

/// The shortest window for which rates are reported. Shorter ones give no useful figures.
const OVER_MIN: Duration = Duration::from_millis(250);

/// What a node reports about itself. Rates are null if the measured time is too short
#[derive(Serialize, ToSchema)]
#[schema(as = Figures)]
pub struct NodeStats {
    requests_per_s: Option<f64>,
    failed_per_s: Option<f64>,
    bytes_in_per_s: Option<f64>,
    bytes_out_per_s: Option<f64>,
    /// Median latency. Null without requests
    p50_ms: Option<f64>,
    /// 99th percentile of the latency. Null without requests
    p99_ms: Option<f64>,
    /// Requests in progress
    in_flight: usize,
    /// Requests queued for members that have not answered yet
    for_slow_members: usize,
    /// Requests refused since the start because of overload
    refused: u64,
    /// Resident memory of the process. Null if the system does not report it
    memory_bytes: Option<u64>,
    disk_used_bytes: Option<u64>,
    disk_total_bytes: Option<u64>,
    /// The members for which the node holds most hints
    hints: Vec<HintsOwed>,
    /// Its links to the first four other zones. Absent if there is only one zone
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    zones: Vec<ZoneLink>,
    /// How far its clock is ahead of most other clocks, in milliseconds. Negative: behind. Null if
    /// the difference is small
    clock_off_ms: Option<i64>,
    /// Time since it started to serve
    uptime_s: u64,
}

/// Hints that a node holds for another one
#[derive(Serialize, ToSchema)]
#[schema(as = Owed)]
struct HintsOwed {
    /// Id of the member that the hints are for
    #[serde(rename = "for")]
    home: String,
    count: u64,
}

/// The statistics of this node.
pub fn node_stats(view: &ClusterView, peers: &[PeerStatus], window: &StatsWindow<'_>, uptime: Duration) -> NodeStats {
    let StatsWindow {
        request_stats: window,
        over,
    } = window;
    let rate = |count: u64| (*over >= OVER_MIN).then(|| (count as f64 / over.as_secs_f64() * 10.0).round() / 10.0);
    let own = view.members.iter().find(|member| member.id == view.node);
    let facts = own.and_then(|member| member.facts.as_ref());
    let hints = most_owed(view).map(|member| HintsOwed {
        home: member.id.to_string(),
        count: member.hints_owed,
    });
    NodeStats {
        requests_per_s: rate(window.requests),
        failed_per_s: rate(window.failed),
        bytes_in_per_s: rate(window.bytes_in),
        bytes_out_per_s: rate(window.bytes_out),
        p50_ms: window.quantile_ms(500),
        p99_ms: window.quantile_ms(990),
        in_flight: view.load.in_flight,
        for_slow_members: view.load.stragglers,
        refused: view.load.refused,
        memory_bytes: memory_bytes(),
        disk_used_bytes: facts.map(|facts| facts.disk_used_bytes),
        disk_total_bytes: facts.map(|facts| facts.disk_total_bytes),
        hints: hints.collect(),
        zones: zone_links(view, peers).1.into_iter().take(ZONES_MAX).collect(),
        clock_off_ms: view.clock_off_ms,
        uptime_s: uptime.as_secs(),
    }
}

/// The members for which this node holds most hints.
pub(crate) fn most_owed(view: &ClusterView) -> impl Iterator<Item = &MemberStatus> {
    let mut owed: Vec<_> = view.members.iter().filter(|member| member.hints_owed > 0).collect();
    owed.sort_by_key(|member| std::cmp::Reverse(member.hints_owed));
    owed.into_iter().take(HOMES_MAX)
}

/// Resident memory of this process. `None` if the system does not report it.
pub(crate) fn memory_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix(" kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::memory_bytes;

    #[test]
    fn a_process_has_some_memory() {
        if cfg!(target_os = "linux") {
            assert!(memory_bytes().is_some_and(|bytes| bytes > 100 * 1024));
        }
    }
}

//! Load of the node asked since its start, and its connections to other members.

use axum::extract::State;
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::status::Success;
use holdfast_status::stats::requests::request_stats;
use holdfast_status::stats::{NodeStats, StatsWindow, node_stats};
use serde::Serialize;
use utoipa::ToSchema;

use crate::json::{NodeNames, SortedJson};
use crate::rest::App;

/// Load of a node
#[derive(Serialize, ToSchema)]
pub(crate) struct Stats {
    status: Success,
    /// The node asked
    node: NodeJson,
    /// Requests since the start, over all APIs
    requests: u64,
    /// Requests answered with a 5xx status
    failed: u64,
    bytes_in: u64,
    bytes_out: u64,
    /// The node's load, averaged since its start
    average: NodeStats,
    links: Vec<PeerLink>,
}

/// A connection to another member
#[derive(Serialize, ToSchema)]
#[schema(as = Link)]
struct PeerLink {
    member: NodeJson,
    /// Whether the connection to the peer is open
    up: bool,
    /// Last round trip time. 0 before the first measurement
    round_trip_us: u64,
    /// Bytes sent since the start of the node asked
    sent_bytes: u64,
    received_bytes: u64,
    /// Messages dropped because the queue was full or the member was down
    dropped: u64,
}

/// Get the load of a node
///
/// Returns statistics since the start of the node asked, and its connections to other members.
#[utoipa::path(
    get, path = "/v1/stats", operation_id = "stats", tag = "cluster",
    responses((status = 200, description = "The statistics", body = Stats))
)]
pub(crate) async fn read(State(app): App) -> SortedJson<Stats> {
    let view = app.backend.server.view();
    let names = NodeNames::of(&app.backend);
    let since_start = request_stats();
    let uptime = app.watch.state().uptime();
    let window = StatsWindow {
        request_stats: &since_start,
        over: uptime,
    };
    let peers = app.backend.server.node().map(|node| node.peers()).unwrap_or_default();
    let links = peers.iter().map(|link| PeerLink {
        member: names.node(link.id),
        up: link.up,
        round_trip_us: link.round_trip_us,
        sent_bytes: link.sent_bytes,
        received_bytes: link.received_bytes,
        dropped: link.dropped_full + link.dropped_down,
    });
    SortedJson(Stats {
        status: Success::Success,
        node: names.node(view.node),
        requests: since_start.requests,
        failed: since_start.failed,
        bytes_in: since_start.bytes_in,
        bytes_out: since_start.bytes_out,
        average: node_stats(&view, &peers, &window, uptime),
        links: links.collect(),
    })
}

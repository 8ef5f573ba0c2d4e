//! Metrics of the links from this node's zone to the others (rule Z4).

use holdfast_objects::server::{ClusterView, NodeControl};

use super::page::MetricsPage;
use crate::stats::zones::zone_links;

pub(crate) fn write(page: &mut MetricsPage, node: &dyn NodeControl, view: &ClusterView) {
    let (own, links) = zone_links(view, &node.peers());
    page.with_labels(
        "holdfast_zone_round_trip_seconds",
        "The lowest round trip from this node to a member of another zone.",
        ["from", "to"],
        links
            .iter()
            .filter_map(|link| Some(([own, link.zone.as_str()], link.round_trip_us? as f64 / 1e6))),
    );
    page.with_labels(
        "holdfast_zone_sent_bytes_total",
        "Bytes that this node has sent to the members of another zone.",
        ["from", "to"],
        links.iter().map(|link| ([own, link.zone.as_str()], link.sent_bytes)),
    );
}

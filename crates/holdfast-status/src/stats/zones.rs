//! Adds up a node's connections by the zones of its peers (rule Z4).

use std::collections::BTreeMap;

use holdfast_node::peer::PeerStatus;
use holdfast_objects::server::ClusterView;
use serde::Serialize;
use utoipa::ToSchema;

/// A node's connections to the members of another zone
#[derive(Serialize, ToSchema)]
pub(crate) struct ZoneLink {
    pub(crate) zone: String,
    /// The lowest recent round-trip time to the other zone. Null without an open connection
    pub(crate) round_trip_us: Option<u64>,
    /// Bytes sent since the node's start
    pub(crate) sent_bytes: u64,
}

/// The zone of this node, and its links to the other zones, sorted by their names.
pub(crate) fn zone_links<'a>(view: &'a ClusterView, peers: &[PeerStatus]) -> (&'a str, Vec<ZoneLink>) {
    let zones = BTreeMap::from_iter(view.members.iter().map(|member| (member.id, member.zone.as_str())));
    let own = zones.get(&view.node).copied().unwrap_or_default();
    let mut by_zone = BTreeMap::<&str, Vec<&PeerStatus>>::new();
    for peer in peers {
        if let Some(zone) = zones.get(&peer.id).copied().filter(|zone| *zone != own) {
            by_zone.entry(zone).or_default().push(peer);
        }
    }
    let links = by_zone.into_iter().map(|(zone, peers)| {
        let measured = peers.iter().filter(|peer| peer.up && peer.round_trip_us > 0);
        ZoneLink {
            zone: zone.to_owned(),
            round_trip_us: measured.map(|peer| peer.round_trip_us).min(),
            sent_bytes: peers.iter().map(|peer| peer.sent_bytes).sum(),
        }
    });
    (own, links.collect())
}

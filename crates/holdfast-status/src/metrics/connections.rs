//! Metrics of the slow paths of this node's connections. Requests still succeed on them, so no finding reports them.

use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;
use holdfast_node::peer::PeerStatus;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, peers: &[PeerStatus], layout: &Layout, me: NodeId) {
    let host = |node| layout.member(node).map(|member| &member.host);
    // A worker tries the Unix socket of every peer, but only one on its own host is expected to answer.
    let local = peers
        .iter()
        .filter(|peer| host(me).is_some() && host(peer.id) == host(me));
    page.single(
        "holdfast_worker_tls_fallbacks_total",
        "Connections from this worker to members of its host that use TLS, because no Unix socket could be opened.",
        local.map(|peer| peer.tls_fallbacks).sum::<u64>(),
    );
    page.single(
        "holdfast_worker_shared_memory_full_total",
        "Large payloads that this worker has copied through a Unix socket, because its shared memory had no room.",
        peers.iter().map(|peer| peer.unshared_payloads).sum::<u64>(),
    );
    page.single(
        "holdfast_worker_read_fallbacks_total",
        "Ranges that this worker has requested as messages, because the worker that holds them failed a read or was late.",
        peers.iter().map(|peer| peer.read_fallbacks).sum::<u64>(),
    );
    page.single(
        "holdfast_dial_waits_total",
        "Attempts to connect to a member that had to wait, because too many others were being retried after a timeout.",
        peers.iter().map(|peer| peer.dial_waits).sum::<u64>(),
    );
}

#[cfg(test)]
mod tests {
    use holdfast_core::layout::Member;

    use super::*;

    #[test]
    fn tls_to_another_host_is_no_fallback() {
        let member = |(id, host): (u64, &str)| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: String::new(),
            host: host.to_owned(),
            capacity_bytes: 1,
            is_witness: false,
        };
        let layout = Layout::new([(1, "a"), (2, "a"), (3, "b")].map(member).into(), 0);
        let peer = |id| PeerStatus {
            is_too_old: false,
            id: NodeId(id),
            up: true,
            is_one_way: false,
            unchanged_for: std::time::Duration::ZERO,
            sent: 0,
            sent_bytes: 0,
            dropped_full: 0,
            dropped_down: 0,
            received: 0,
            received_bytes: 0,
            round_trip_us: 0,
            connects: 0,
            dial_waits: 100 * id,
            tls_fallbacks: id,
            unshared_payloads: 10 * id,
            read_fallbacks: 1_000 * id,
        };
        let mut page = MetricsPage(String::new());
        write(&mut page, &[2, 3].map(peer), &layout, NodeId(1));
        assert_eq!(
            Vec::from_iter(page.0.lines().filter(|line| !line.starts_with('#'))),
            [
                "holdfast_worker_tls_fallbacks_total 2",
                "holdfast_worker_shared_memory_full_total 50",
                "holdfast_worker_read_fallbacks_total 5000",
                "holdfast_dial_waits_total 500"
            ]
        );
    }
}

//! Where to send datagrams for each member. The member list has an address or name for each. If a
//! member has moved, its datagrams come from its new address.
//!
//! A learnt address is used as long as datagrams arrive from it. When a member falls silent,
//! datagrams go to the learnt and the listed address in turn, and the listed name is resolved again
//! now and then. Whichever address is right brings an answer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::types::ids::NodeId;

/// The silence after which a member may have moved. It is several times the longest silence of a healthy member.
const SILENT_AFTER: Duration = Duration::from_secs(30);
/// A member is heard steadily once its datagrams have arrived for this long, without a pause of this length.
const PAUSE: Duration = Duration::from_secs(10);
/// How often the names of silent members are resolved.
const LOOKUP_EVERY: Duration = Duration::from_secs(30);

/// The addresses of all members.
pub(super) struct UdpAddresses {
    entries: BTreeMap<NodeId, Entry>,
}

struct Entry {
    name: String,
    listed: Option<SocketAddr>,
    learnt: Option<SocketAddr>,
    last_received: Option<Instant>,
    /// Since when the same process has sent without a pause of [`PAUSE`].
    heard_since: Option<Instant>,
    /// The stamps of the process that sent last, and of the one before it.
    processes: [Option<u64>; 2],
    /// When the former process last took over again, and the addresses of both. A process that has ended never does.
    twin: Option<(Instant, [SocketAddr; 2])>,
    looked_up: Option<Instant>,
    /// Alternates between the listed and the learnt address while the member is silent.
    turn: bool,
    /// A datagram to send once the name is resolved.
    pending: Option<Bytes>,
}

/// Where to send a datagram.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct UdpTarget {
    pub(super) address: Option<SocketAddr>,
    pub(super) needs_lookup: bool,
}

impl UdpAddresses {
    pub(super) fn new(members: impl Iterator<Item = (NodeId, String)>) -> Self {
        let entry = |name: String| Entry {
            listed: name.parse().ok(),
            name,
            learnt: None,
            last_received: None,
            heard_since: None,
            processes: [None; 2],
            twin: None,
            looked_up: None,
            turn: false,
            pending: None,
        };
        Self {
            entries: members.map(|(node, name)| (node, entry(name))).collect(),
        }
    }

    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.entries.contains_key(&node)
    }

    /// Replaces the members, and their listed addresses or names.
    pub(super) fn set_members(&mut self, members: impl Iterator<Item = (NodeId, String)>) {
        for (node, known) in std::mem::replace(self, Self::new(members)).entries {
            match self.entries.get_mut(&node) {
                Some(entry) if entry.name == known.name => *entry = known,
                Some(entry) => {
                    (entry.learnt, entry.last_received) = (known.learnt, known.last_received);
                    (entry.heard_since, entry.processes, entry.twin) = (known.heard_since, known.processes, known.twin);
                }
                None => {}
            }
        }
    }

    pub(super) fn name(&self, node: NodeId) -> Option<String> {
        self.entries.get(&node).map(|entry| entry.name.clone())
    }

    /// Where a datagram to this member goes now.
    pub(super) fn target(&mut self, node: NodeId, now: Instant) -> UdpTarget {
        let Some(entry) = self.entries.get_mut(&node) else {
            return UdpTarget {
                address: None,
                needs_lookup: false,
            };
        };
        let is_fresh = |at: Option<Instant>, within| at.is_some_and(|at| now.saturating_duration_since(at) < within);
        if is_fresh(entry.last_received, SILENT_AFTER) {
            return UdpTarget {
                address: entry.learnt,
                needs_lookup: false,
            };
        }
        let is_literal = entry.name.parse::<SocketAddr>().is_ok();
        let needs_lookup = !is_literal && !is_fresh(entry.looked_up, LOOKUP_EVERY);
        if needs_lookup {
            entry.looked_up = Some(now);
        }
        entry.turn = !entry.turn;
        let (first, second) = if entry.turn {
            (entry.listed, entry.learnt)
        } else {
            (entry.learnt, entry.listed)
        };
        UdpTarget {
            address: first.or(second),
            needs_lookup,
        }
    }

    /// Keeps a datagram until the name is resolved, if the member has no address yet.
    pub(super) fn keep_pending(&mut self, node: NodeId, bytes: Bytes) {
        if let Some(entry) = self.entries.get_mut(&node)
            && entry.listed.is_none()
            && entry.learnt.is_none()
        {
            entry.pending = Some(bytes);
        }
    }

    /// Sets the address of a resolved name. Returns the datagram that waited for it.
    pub(super) fn resolved(&mut self, node: NodeId, address: Option<SocketAddr>) -> Option<(SocketAddr, Bytes)> {
        let entry = self.entries.get_mut(&node)?;
        let pending = entry.pending.take();
        entry.listed = address.or(entry.listed);
        entry.listed.zip(pending)
    }

    /// Notes the address from which a process of a member has sent a fresh datagram.
    pub(super) fn note_source(&mut self, node: NodeId, process: u64, source: SocketAddr, now: Instant) {
        let Some(entry) = self.entries.get_mut(&node) else {
            return;
        };
        let [last, former] = entry.processes;
        if let Some(other) = entry.learnt.filter(|_| former == Some(process)) {
            entry.twin = Some((now, [source.min(other), source.max(other)]));
        }
        if last != Some(process) || entry.last_received.is_none_or(|at| at + PAUSE < now) {
            entry.heard_since = Some(now);
        }
        if last != Some(process) {
            entry.processes = [Some(process), last];
        }
        (entry.learnt, entry.last_received) = (Some(source), Some(now));
    }

    pub(super) fn is_heard_steadily(&self, node: NodeId, now: Instant) -> bool {
        let span = self
            .entries
            .get(&node)
            .and_then(|entry| entry.heard_since.zip(entry.last_received));
        span.is_some_and(|(since, last)| since + PAUSE <= last && now <= last + PAUSE)
    }

    pub(super) fn last_received(&self, node: NodeId) -> Option<Instant> {
        self.entries.get(&node)?.last_received
    }

    /// The members that were seen to run twice, each with the time of the last evidence and both addresses.
    pub(super) fn twins(&self) -> impl Iterator<Item = (NodeId, (Instant, [SocketAddr; 2]))> {
        (self.entries.iter()).filter_map(|(node, entry)| Some((*node, entry.twin?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn datagrams_go_to_the_address_from_which_a_member_sends() {
        let mut addresses = UdpAddresses::new([(NodeId(1), "127.0.0.1:1".to_owned())].into_iter());
        let start = Instant::now();
        let later = start + SILENT_AFTER * 2;
        assert_eq!(addresses.target(NodeId(1), start).address, Some(address(1)));
        addresses.note_source(NodeId(1), 7, address(2), start);
        assert_eq!(addresses.target(NodeId(1), start).address, Some(address(2)));
        let aims: Vec<_> = (0..4).map(|_| addresses.target(NodeId(1), later).address).collect();
        assert!(aims.contains(&Some(address(1))) && aims.contains(&Some(address(2))));
        assert!(!addresses.target(NodeId(1), later).needs_lookup, "a literal needs none");
    }

    #[test]
    fn a_name_is_looked_up_when_needed_and_not_more_often() {
        let mut addresses = UdpAddresses::new([(NodeId(1), "a.example:1".to_owned())].into_iter());
        let start = Instant::now();
        assert_eq!(
            addresses.target(NodeId(1), start),
            UdpTarget {
                address: None,
                needs_lookup: true
            }
        );
        addresses.keep_pending(NodeId(1), Bytes::from_static(b"x"));
        assert!(!addresses.target(NodeId(1), start).needs_lookup);
        assert_eq!(
            addresses.resolved(NodeId(1), Some(address(5))),
            Some((address(5), Bytes::from_static(b"x")))
        );
        assert_eq!(addresses.resolved(NodeId(1), None), None);
        assert_eq!(
            addresses.target(NodeId(1), start).address,
            Some(address(5)),
            "a failed lookup forgets nothing"
        );
        assert!(addresses.target(NodeId(1), start + LOOKUP_EVERY).needs_lookup);
        assert_eq!(addresses.target(NodeId(9), start).address, None);
    }

    /// A member that started slowly sent datagrams before it accepted connections, and the status blamed a firewall.
    #[test]
    fn a_member_that_has_just_started_or_resumed_is_not_heard_steadily() {
        let (node, start) = (NodeId(1), Instant::now());
        let mut addresses = UdpAddresses::new([(node, address(1).to_string())].into_iter());
        let datagrams = [(7, 0), (7, 6), (7, 12), (8, 13), (8, 19), (8, 25), (8, 40)];
        let verdicts = datagrams.map(|(process, second)| {
            let now = start + Duration::from_secs(second);
            addresses.note_source(node, process, address(1), now);
            addresses.is_heard_steadily(node, now)
        });
        assert_eq!(verdicts, [false, false, true, false, false, true, false]);
    }

    #[test]
    fn a_restart_is_no_twin_but_the_return_of_a_former_process_is() {
        let (node, now) = (NodeId(1), Instant::now());
        let mut addresses = UdpAddresses::new([(node, address(1).to_string())].into_iter());
        for (process, at) in [(7, 1), (7, 1), (8, 1), (9, 2), (9, 2)] {
            addresses.note_source(node, process, address(at), now);
        }
        assert_eq!(addresses.twins().count(), 0);
        addresses.set_members([(node, address(2).to_string())].into_iter());
        addresses.note_source(node, 8, address(1), now);
        assert!(addresses.twins().eq([(node, (now, [address(1), address(2)]))]));
    }
}

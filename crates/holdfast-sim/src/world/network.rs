//! Links between members: whether a message arrives, when, and how often.
//!
//! Each ordered pair of members has its own link, so that one direction can fail alone. The fate of
//! a message is decided when it is sent; a link that is cut when the message arrives stops it, too.
//! A message never reaches a later process than it was sent to, because the connection ended with
//! the process (rule G2).

use crate::rng::Rng;
use crate::uplinks::Uplinks;

/// Longest delay of a late message: less than the longest message life of rule G2.
const LATE_US_MAX: u64 = 55_000_000;

/// The faults of a link. All chances are per mille.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LinkFaults {
    pub loss: u64,
    /// Chance that a message arrives twice.
    pub double: u64,
    /// Chance that a message arrives seconds late.
    pub late: u64,
    /// Factor by which latencies vary. Messages may overtake each other.
    pub disorder: u64,
}

/// One direction between two members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Link {
    trouble: LinkFaults,
    cuts: u32,
    /// What the distance between two sites adds to the latency.
    distance_us: u64,
    last_arrival_us: u64,
    /// When a fault of the link last began or ended.
    changed_us: u64,
}

#[derive(Debug)]
pub struct Network {
    members: usize,
    latency_us: u64,
    links: Vec<Link>,
}

/// When a message arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Delivery {
    /// `None`: the message is lost.
    pub arrival_us: Option<u64>,
    /// The second arrival of a duplicate.
    pub again_us: Option<u64>,
    pub late: bool,
}

impl Network {
    /// Links without faults.
    #[must_use]
    pub fn new(members: usize, latency_us: u64) -> Self {
        Self {
            members,
            latency_us,
            links: vec![Link::default(); members * members],
        }
    }

    /// Adds the distances between sites.
    #[must_use]
    pub fn between(mut self, sites: Option<&Uplinks>) -> Self {
        for (at, link) in self.links.iter_mut().enumerate() {
            link.distance_us = sites.map_or(0, |sites| sites.round_trip_us(at / self.members, at % self.members) / 2);
        }
        self
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.members + to]
    }

    #[must_use]
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[from * self.members + to].cuts > 0
    }

    pub fn has_cuts(&self) -> bool {
        self.links.iter().any(|link| link.cuts > 0)
    }

    /// Since when a direction has had no faults.
    #[must_use]
    pub fn good_since(&self, from: usize, to: usize) -> Option<u64> {
        let link = &self.links[from * self.members + to];
        (link.cuts == 0 && link.trouble == LinkFaults::default()).then_some(link.changed_us)
    }

    /// Cuts one direction, or ends one cut. Cuts of several faults add up.
    pub fn cut(&mut self, now_us: u64, from: usize, to: usize, on: bool) {
        let link = self.link(from, to);
        link.changed_us = now_us;
        link.cuts = if on { link.cuts + 1 } else { link.cuts.saturating_sub(1) };
    }

    /// Changes the faults of one direction.
    pub fn change_faults(&mut self, now_us: u64, from: usize, to: usize, change: impl FnOnce(&mut LinkFaults)) {
        let link = self.link(from, to);
        link.changed_us = now_us;
        change(&mut link.trouble);
    }

    /// Ends all faults.
    pub fn heal(&mut self, now_us: u64) {
        for link in &mut self.links {
            if link.cuts > 0 || link.trouble != LinkFaults::default() {
                link.changed_us = now_us;
            }
            link.cuts = 0;
            link.trouble = LinkFaults::default();
        }
    }

    /// Decides the fate of a message on a connection. With `holds`, a cut link delays messages
    /// instead of losing them, as TCP does.
    pub fn send(&mut self, rng: &mut Rng, now_us: u64, from: usize, to: usize, holds: bool) -> Delivery {
        self.decide(rng, now_us, from, to, true, holds)
    }

    /// Decides the fate of a datagram. Datagrams may overtake each other.
    pub fn send_datagram(&mut self, rng: &mut Rng, now_us: u64, from: usize, to: usize) -> Delivery {
        self.decide(rng, now_us, from, to, false, false)
    }

    fn decide(&mut self, rng: &mut Rng, now_us: u64, from: usize, to: usize, ordered: bool, holds: bool) -> Delivery {
        let latency_us = self.latency_us;
        let link = self.link(from, to);
        let trouble = link.trouble;
        let lost = link.cuts > 0 && !holds || rng.per_mille(trouble.loss);
        let mut arrival_us = now_us + link.distance_us + latency_us + rng.below(latency_us);
        if trouble.disorder > 0 {
            arrival_us += rng.below(latency_us * trouble.disorder);
        } else if ordered {
            // A link without disorder keeps the order of messages, as TCP does.
            arrival_us = arrival_us.max(link.last_arrival_us + 1);
            link.last_arrival_us = arrival_us;
        }
        let late = rng.per_mille(trouble.late);
        if late {
            arrival_us = now_us + rng.spread(1_000_000, LATE_US_MAX);
        }
        let again_us = rng
            .per_mille(trouble.double)
            .then(|| arrival_us + rng.spread(100, 20_000_000));
        Delivery {
            arrival_us: (!lost).then_some(arrival_us),
            again_us: again_us.filter(|_| !lost),
            late,
        }
    }
}

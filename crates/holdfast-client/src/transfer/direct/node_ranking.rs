//! Chooses the node for the next request of a direct transfer.
//!
//! Nodes are ranked by expected completion time, from their requests in flight and their speed so far. A node that
//! failed is skipped for a while, and for longer after each failure, unless all other nodes have failed, too.
//! A client with TLS never chooses a node that advertises plain HTTP. Any other node can send or take its parts.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::{Client, Url};

use crate::connection::leaves_tls;

/// How long a node is skipped after its first failure. The time doubles with each further one.
const SKIP_FOR: Duration = Duration::from_secs(5);
const SKIP_DOUBLINGS_MAX: u32 = 4;
/// The weight of a node's previous average in the moving average of its speed. The latest request gets the remainder.
const SPEED_WEIGHT_BEFORE: f64 = 0.7;

pub struct NodeRanking {
    http: Client,
    /// The endpoints that the user named. They are a fallback in case this client cannot reach the addresses that nodes
    /// advertise.
    named: Vec<DataNode>,
    named_urls: Vec<Url>,
    stats: Mutex<BTreeMap<String, NodeStats>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataNode {
    pub rest: String,
    pub name: String,
}

#[derive(Default)]
struct NodeStats {
    in_flight: u32,
    failures: u32,
    skipped_until: Option<Instant>,
    /// The moving average of the node's transfer time per MiB, or 0 until it has been measured.
    seconds_per_mib: f64,
}

/// A guard that counts one request to a node as in flight until it is dropped.
pub struct RequestInFlight<'a> {
    peers: &'a NodeRanking,
    rest: String,
    started: Instant,
}

impl NodeRanking {
    pub fn new(http: Client, named: &[Url]) -> Self {
        let peer = |url: &Url| {
            let rest = url.as_str().trim_end_matches('/').to_owned();
            DataNode {
                name: rest.clone(),
                rest,
            }
        };
        Self {
            http,
            named: named.iter().map(peer).collect(),
            named_urls: named.to_vec(),
            stats: Mutex::default(),
        }
    }

    pub fn http(&self) -> &Client {
        &self.http
    }

    /// All nodes to try, best first: the `best` ones, then `others`, then those that the user
    /// named. `turn` rotates nodes of equal rank.
    pub fn ranked_nodes(&self, best: &[&DataNode], others: &[&DataNode], turn: usize) -> Vec<DataNode> {
        let mut ranked_nodes = self.by_cost(best, turn);
        ranked_nodes.extend(self.by_cost(others, turn));
        let named: Vec<&DataNode> = self.named.iter().collect();
        ranked_nodes.extend(self.by_cost(&named, turn));
        let mut seen = Vec::new();
        ranked_nodes.retain(|peer| {
            let is_new = !peer.rest.is_empty() && !seen.contains(&peer.rest);
            seen.push(peer.rest.clone());
            is_new && !leaves_tls(&self.named_urls, &peer.rest)
        });
        // Moves nodes that failed recently to the end of the ranking.
        let stats = self.stats.lock();
        let now = Instant::now();
        ranked_nodes.sort_by_key(|peer| stats.get(&peer.rest).is_some_and(|stats| stats.is_skipped(now)));
        ranked_nodes
    }

    fn by_cost(&self, peers: &[&DataNode], turn: usize) -> Vec<DataNode> {
        let stats = self.stats.lock();
        let count = peers.len().max(1);
        let mut by_cost: Vec<(u64, usize, &DataNode)> = peers
            .iter()
            .enumerate()
            .map(|(at, peer)| {
                let unknown = NodeStats::default();
                let cost = stats.get(&peer.rest).unwrap_or(&unknown).cost();
                (cost, (at + turn) % count, *peer)
            })
            .collect();
        by_cost.sort();
        by_cost.into_iter().map(|(_, _, peer)| peer.clone()).collect()
    }

    pub fn start_request(&self, peer: &DataNode) -> RequestInFlight<'_> {
        self.stats.lock().entry(peer.rest.clone()).or_default().in_flight += 1;
        RequestInFlight {
            peers: self,
            rest: peer.rest.clone(),
            started: Instant::now(),
        }
    }
}

impl NodeStats {
    fn is_skipped(&self, now: Instant) -> bool {
        self.skipped_until.is_some_and(|until| until > now)
    }

    /// The expected time for one more request, in an arbitrary unit. Small differences in speed are
    /// ignored.
    fn cost(&self) -> u64 {
        let speed = (self.seconds_per_mib * 20.0).round() + 1.0;
        (f64::from(self.in_flight + 1) * speed * 16.0) as u64
    }
}

impl RequestInFlight<'_> {
    /// Records that the request succeeded and transferred `bytes`, which updates the node's speed and clears its
    /// failures.
    pub fn succeeded(self, bytes: u64) {
        let seconds = self.started.elapsed().as_secs_f64() / (bytes.max(1) as f64 / f64::from(1 << 20));
        let mut all = self.peers.stats.lock();
        let stats = all.entry(self.rest.clone()).or_default();
        stats.failures = 0;
        stats.skipped_until = None;
        stats.seconds_per_mib = if stats.seconds_per_mib > 0.0 {
            stats.seconds_per_mib * SPEED_WEIGHT_BEFORE + seconds * (1.0 - SPEED_WEIGHT_BEFORE)
        } else {
            seconds
        };
    }

    pub fn failed(self) {
        let mut all = self.peers.stats.lock();
        let stats = all.entry(self.rest.clone()).or_default();
        let doublings = stats.failures.min(SKIP_DOUBLINGS_MAX);
        stats.failures += 1;
        stats.skipped_until = Some(Instant::now() + SKIP_FOR * (1 << doublings));
    }
}

impl Drop for RequestInFlight<'_> {
    fn drop(&mut self) {
        if let Some(stats) = self.peers.stats.lock().get_mut(&self.rest) {
            stats.in_flight = stats.in_flight.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(name: &str) -> DataNode {
        DataNode {
            rest: format!("http://{name}"),
            name: name.to_owned(),
        }
    }

    fn peers() -> NodeRanking {
        let named = vec![Url::parse("http://named:1").expect("a URL")];
        NodeRanking::new(Client::builder().tls_certs_only([]).build().expect("builds"), &named)
    }

    fn names(ranked_nodes: &[DataNode]) -> Vec<&str> {
        ranked_nodes.iter().map(|peer| peer.name.as_str()).collect()
    }

    #[test]
    fn equals_take_turns_and_the_busy_come_later() {
        let (peers, a, b, c) = (peers(), peer("a"), peer("b"), peer("c"));
        let firsts: Vec<String> = (0..3)
            .map(|turn| peers.ranked_nodes(&[&a, &b, &c], &[], turn)[0].name.clone())
            .collect();
        assert_eq!(firsts, ["a", "c", "b"]);
        let busy = peers.start_request(&a);
        assert_eq!(names(&peers.ranked_nodes(&[&a, &b], &[&c], 0))[..3], ["b", "a", "c"]);
        drop(busy);
        assert_eq!(names(&peers.ranked_nodes(&[&a, &b], &[&c], 0))[0], "a");
    }

    #[test]
    fn who_failed_is_tried_last_and_the_named_are_always_there() {
        let (peers, a, b) = (peers(), peer("a"), peer("b"));
        peers.start_request(&a).failed();
        let ranked_nodes = peers.ranked_nodes(&[&a], &[&b, &a], 0);
        assert_eq!(names(&ranked_nodes), ["b", "http://named:1", "a"]);
        peers.start_request(&a).succeeded(1);
        assert_eq!(names(&peers.ranked_nodes(&[&a], &[&b], 0))[0], "a");
        let unnamed = DataNode {
            rest: String::new(),
            ..peer("x")
        };
        assert_eq!(names(&peers.ranked_nodes(&[&unnamed], &[], 0)), ["http://named:1"]);
    }

    #[test]
    fn the_slow_come_after_the_fast() {
        let (peers, slow, fast) = (peers(), peer("slow"), peer("fast"));
        let mut started = peers.start_request(&slow);
        started.started = Instant::now().checked_sub(Duration::from_secs(10)).expect("10 s ago");
        started.succeeded(1 << 20);
        peers.start_request(&fast).succeeded(1 << 30);
        assert_eq!(names(&peers.ranked_nodes(&[&slow, &fast], &[], 0))[0], "fast");
    }
}

//! Gathers the load of all members for `holdfast top`.
//!
//! A member measures only while some member has asked it lately. It then sends the heaviest entries of each window to
//! those that asked, in as many datagrams as that takes.
//!
//! **Weak**: gateways get no datagrams, so each shows only its own load. A name that is light on every member but
//! heavy in their sum may be missed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::types::status::Success;
use holdfast_client::types::usage::{LoadRates, TopLoad};
use holdfast_core::types::ids::NodeId;
use holdfast_node::runtime::FRONTEND_DATAGRAM_BYTES_MAX;
use holdfast_objects::server::load::{LoadCounts, LoadDimension, LoadEntry};

use super::WatchState;
use super::messages::{LoadPart, WatchMessage};
use crate::json::NodeNames;

const WINDOW: Duration = Duration::from_secs(2);
/// How long a member's load measurement counts: until its next is overdue. `holdfast top` waits as long for the first.
const WINDOW_VALID_FOR: Duration = Duration::from_secs(3);
/// A member measures its load for this long after it was last asked.
const WANTED_FOR: Duration = Duration::from_secs(7);
/// Readers share one request for the members' load for this long.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// The bytes that a datagram of load needs apart from its entries.
const PART_HEAD_BYTES: usize = 100;
/// Most entries in each list of `holdfast top`.
const LISTED_MAX: usize = 25;

#[derive(Default)]
pub(super) struct TopWindows {
    asked_at: Option<Instant>,
    /// The members that subscribe to this server's load measurements, each with the time when that expires.
    wanted_by: BTreeMap<NodeId, Instant>,
    /// Each member's load measurement that has arrived in part, and the indexes of its datagrams so far.
    arriving: BTreeMap<NodeId, (LoadPart, BTreeSet<usize>)>,
    /// The last complete load measurement of each member.
    whole: BTreeMap<NodeId, (Instant, LoadPart)>,
}

impl WatchState {
    /// Returns the cluster's current load. That takes one window if nobody has asked lately.
    pub async fn top(self: &Arc<Self>) -> TopLoad {
        let (view, began) = (self.backend.server.view(), Instant::now());
        let gateway = self.backend.server.node().is_none();
        self.measure_load_for(view.node);
        {
            let asked_at = &mut self.top.lock().asked_at;
            if asked_at.is_none_or(|at| at.elapsed() >= ASK_AGAIN_AFTER) {
                *asked_at = Some(began);
                self.send_datagram(None, &WatchMessage::LoadWanted.encode());
            }
        }
        let others = || view.members.iter().filter(|member| !gateway && member.id != view.node);
        let is_current = |at: &Instant| began.saturating_duration_since(*at) < WINDOW_VALID_FOR;
        let has_window = |id: NodeId| self.top.lock().whole.get(&id).is_some_and(|(at, _)| is_current(at));
        let mut arrivals = self.report_arrived.subscribe();
        let arrived =
            arrivals.wait_for(|()| has_window(view.node) && others().all(|one| !one.up || has_window(one.id)));
        let _ = tokio::time::timeout(WINDOW_VALID_FOR, arrived).await;

        let names = NodeNames::of(&self.backend);
        let windows = self.top.lock();
        let current = |id: NodeId| windows.whole.get(&id).filter(|(at, _)| is_current(at));
        let members = || others().map(|member| member.id).chain([view.node]);
        let mut sums = sum_windows(members().filter_map(current).map(|(_, window)| window));
        let mut list = |by| sums.remove(&by).unwrap_or_default();
        TopLoad {
            status: Success::Success,
            node: names.node(view.node),
            gateway,
            silent: members()
                .filter(|id| current(*id).is_none())
                .map(|id| names.node(id))
                .collect(),
            total: list(LoadDimension::Total).pop().unwrap_or_default(),
            buckets: list(LoadDimension::Bucket),
            keys: list(LoadDimension::Key),
            operations: list(LoadDimension::Operation),
            objects: list(LoadDimension::Object),
        }
    }

    /// Sends this server's load to `member` for a while, and starts measuring it if necessary.
    pub(super) fn measure_load_for(self: &Arc<Self>, member: NodeId) {
        let mut windows = self.top.lock();
        if windows.wanted_by.is_empty() {
            self.backend.load.next_window();
            tokio::spawn(Arc::clone(self).send_windows());
        }
        windows.wanted_by.insert(member, Instant::now() + WANTED_FOR);
    }

    /// Sends each interval's load measurement to the subscribers in `wanted_by`, and ends when none is left.
    async fn send_windows(self: Arc<Self>) {
        let own = self.backend.server.view().node;
        let mut began = Instant::now();
        loop {
            tokio::time::sleep(WINDOW).await;
            let (entries, now) = (self.backend.load.next_window(), Instant::now());
            let length = now - std::mem::replace(&mut began, now);
            let receivers: Vec<NodeId> = {
                let mut windows = self.top.lock();
                windows.wanted_by.retain(|_, until| *until > now);
                if windows.wanted_by.is_empty() {
                    *windows = TopWindows::default();
                    return self.backend.load.end_windows();
                }
                windows.wanted_by.keys().copied().collect()
            };
            for part in split_window(self.began.elapsed().as_millis() as u64, length, entries) {
                let datagram = WatchMessage::Load(part.clone()).encode();
                for member in receivers.iter().filter(|member| **member != own) {
                    self.send_datagram(Some(*member), &datagram);
                }
                self.receive_load(own, part);
            }
        }
    }

    pub(super) fn receive_load(&self, from: NodeId, part: LoadPart) {
        if self.top.lock().receive(from, part) {
            self.report_arrived.send_replace(());
        }
    }
}

impl TopWindows {
    /// Stores one datagram of a member's load measurement, and returns whether the measurement is now complete.
    fn receive(&mut self, from: NodeId, part: LoadPart) -> bool {
        let index = part.index;
        let (window, mut indexes) = match self.arriving.remove(&from) {
            Some((mut window, indexes)) if window.window == part.window => {
                if !indexes.contains(&index) {
                    window.entries.extend(part.entries);
                }
                (window, indexes)
            }
            _ => (part, BTreeSet::new()),
        };
        indexes.insert(index);
        let is_whole = indexes.len() >= window.parts;
        if is_whole {
            self.whole.insert(from, (Instant::now(), window));
        } else {
            self.arriving.insert(from, (window, indexes));
        }
        is_whole
    }
}

/// Splits a window of load into datagrams. Without requests it has one empty part, to show that the member answers.
fn split_window(window: u64, length: Duration, entries: Vec<LoadEntry>) -> Vec<LoadPart> {
    let (mut groups, mut group, mut bytes) = (Vec::new(), Vec::new(), PART_HEAD_BYTES);
    for entry in entries {
        let entry_bytes = serde_json::to_vec(&entry).map_or(0, |json| json.len() + 1);
        if bytes + entry_bytes > FRONTEND_DATAGRAM_BYTES_MAX {
            groups.push(std::mem::take(&mut group));
            bytes = PART_HEAD_BYTES;
        }
        bytes += entry_bytes;
        group.push(entry);
    }
    groups.push(group);
    let (parts, ms) = (groups.len(), length.as_millis() as u64);
    let part = |(index, entries)| LoadPart {
        window,
        ms,
        index,
        parts,
        entries,
    };
    groups.into_iter().enumerate().map(part).collect()
}

/// The rates of all members together, with the heaviest names first.
fn sum_windows<'a>(windows: impl Iterator<Item = &'a LoadPart>) -> BTreeMap<LoadDimension, Vec<LoadRates>> {
    // The members' windows differ in length, so each is converted to rates before it is added.
    let mut sums = BTreeMap::<(LoadDimension, &str), ([f64; 5], u64, [u64; 2])>::new();
    for window in windows {
        for entry in &window.entries {
            let (rates, requests, [sum_us, max_us]) = sums.entry((entry.by, &entry.name)).or_default();
            for (rate, count) in rates.iter_mut().zip(<[u64; 5]>::from(entry.counts)) {
                *rate += count as f64 * 1_000.0 / window.ms.max(1) as f64;
            }
            *requests = requests.saturating_add(entry.counts.requests);
            (*sum_us, *max_us) = (sum_us.saturating_add(entry.us[0]), entry.us[1].max(*max_us));
        }
    }
    let mut lists = BTreeMap::<LoadDimension, Vec<LoadRates>>::new();
    for ((by, name), (rates, requests, [sum_us, max_us])) in sums {
        let [
            requests_per_s,
            refused_per_s,
            failed_per_s,
            bytes_in_per_s,
            bytes_out_per_s,
        ] = rates.map(|rate| (rate * 10.0).round() / 10.0);
        lists.entry(by).or_default().push(LoadRates {
            name: name.to_owned(),
            label: None,
            requests_per_s,
            refused_per_s,
            failed_per_s,
            bytes_in_per_s,
            bytes_out_per_s,
            mean_ms: sum_us.checked_div(requests).map(|mean_us| mean_us as f64 / 1_000.0),
            max_ms: (requests > 0).then_some(max_us as f64 / 1_000.0),
        });
    }
    let weight = |load: &LoadRates| {
        load.requests_per_s + (load.bytes_in_per_s + load.bytes_out_per_s) / LoadCounts::BYTES_PER_REQUEST as f64
    };
    for list in lists.values_mut() {
        list.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
        list.truncate(LISTED_MAX);
    }
    lists
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: String, requests: u64, us: [u64; 2]) -> LoadEntry {
        LoadEntry {
            by: LoadDimension::Object,
            name,
            counts: [requests, 0, 0, 0, 0].into(),
            us,
        }
    }

    #[test]
    fn a_window_arrives_in_any_order_and_counts_once() {
        // No name is longer than this one in JSON.
        let worst = LoadEntry {
            counts: [1 << 40; 5].into(),
            ..entry("\u{1}".repeat(140) + "…", 0, [1 << 40; 2])
        };
        let mut entries = vec![worst; 3];
        entries.extend((0..100).map(|number| entry(number.to_string(), 1, [1, 1])));
        let mut parts = split_window(u64::MAX, WINDOW, entries);
        let mut windows = TopWindows::default();
        let first = parts.remove(0);
        for part in parts.iter().rev().chain(&parts) {
            let datagram = WatchMessage::Load(part.clone()).encode();
            assert!(datagram.len() <= FRONTEND_DATAGRAM_BYTES_MAX);
            assert_eq!(WatchMessage::decode(&datagram), Some(WatchMessage::Load(part.clone())));
            assert!(!windows.receive(NodeId(1), part.clone()));
        }
        assert!(windows.receive(NodeId(1), first));
        assert_eq!(windows.whole[&NodeId(1)].1.entries.len(), 103);
    }

    #[test]
    fn rates_add_up_over_windows_of_different_lengths() {
        let one = split_window(
            1,
            WINDOW,
            vec![
                entry("a".into(), 2, [9_000, 5_000]),
                entry("b".into(), 20, [20_000, 1_000]),
            ],
        );
        let other = split_window(1, 2 * WINDOW, vec![entry("b".into(), 20, [100_000, 7_000])]);
        let objects = &sum_windows(one.iter().chain(&other))[&LoadDimension::Object];
        let shown = objects
            .iter()
            .map(|load| (&*load.name, load.requests_per_s, load.mean_ms, load.max_ms));
        assert_eq!(
            Vec::from_iter(shown),
            [("b", 15.0, Some(3.0), Some(7.0)), ("a", 1.0, Some(4.5), Some(5.0))]
        );
    }
}

//! Finds the buckets, access keys, operations and objects with the most load in one window of `holdfast top`.
//!
//! A full table drops its lighter half, so a request costs constant time on average.
//!
//! **Weak**: a name that was dropped and comes again has lost its earlier requests. Its figures are then too low. The
//! total is always exact.

use std::cmp::Reverse;
use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{LoadCounts, MeteredRequest};

const NAMES_MAX: usize = 1_024;
/// Most entries of each table that a server reports for `holdfast top`. Each takes about 60 bytes of a datagram.
const REPORTED_MAX: usize = 25;
/// Longer names in `holdfast top` are cut, so that an entry fits into a datagram even if JSON escapes every byte.
const NAME_BYTES_MAX: usize = 140;
const ANONYMOUS: &str = "(anonymous)";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LoadDimension {
    Total,
    Bucket,
    Key,
    Operation,
    Object,
}

/// The load of one bucket, access key, operation or object in one window of `holdfast top`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LoadEntry {
    pub by: LoadDimension,
    pub name: String,
    pub counts: LoadCounts,
    /// The sum and the maximum of the latencies, in microseconds.
    pub us: [u64; 2],
}

type Figures = (LoadCounts, [u64; 2]);

#[derive(Default)]
pub(super) struct HeavyHitters {
    /// One table of the load by name for each of the [`DIMENSIONS`], in that order.
    tables: [HashMap<Box<str>, Figures>; 5],
    /// A reused buffer for the name that is being looked up, so that a known name allocates nothing.
    name: String,
}

const DIMENSIONS: [LoadDimension; 5] = [
    LoadDimension::Total,
    LoadDimension::Bucket,
    LoadDimension::Key,
    LoadDimension::Operation,
    LoadDimension::Object,
];

impl HeavyHitters {
    pub(super) fn count(&mut self, request: &MeteredRequest<'_>) {
        self.add(LoadDimension::Total, &[], request);
        self.add(LoadDimension::Bucket, &[request.bucket], request);
        self.add(LoadDimension::Key, &[request.principal.unwrap_or(ANONYMOUS)], request);
        self.add(LoadDimension::Operation, request.operation, request);
        if let Some(object) = request.object {
            self.add(LoadDimension::Object, &[request.bucket, "/", object], request);
        }
    }

    fn add(&mut self, by: LoadDimension, name_parts: &[&str], request: &MeteredRequest<'_>) {
        let (table, name) = (&mut self.tables[by as usize], &mut self.name);
        name.clear();
        name.extend(name_parts.iter().copied());
        if name.len() > NAME_BYTES_MAX {
            // Cut a long name in the middle, because the keys of one folder differ only at their ends.
            let half = NAME_BYTES_MAX / 2;
            name.replace_range(
                name.floor_char_boundary(half)..name.ceil_char_boundary(name.len() - half),
                "…",
            );
        }
        let took_us = request.end.map_or(0, |(_, _, took)| took.as_micros() as u64);
        if let Some((counts, [sum_us, max_us])) = table.get_mut(name.as_str()) {
            counts.add(request.counts());
            (*sum_us, *max_us) = (*sum_us + took_us, took_us.max(*max_us));
            return;
        }
        if table.len() >= NAMES_MAX {
            let kept = heaviest(table.drain().collect(), NAMES_MAX / 2);
            table.extend(kept);
        }
        table.insert(name.as_str().into(), (request.counts(), [took_us; 2]));
    }

    pub(super) fn into_heaviest(self) -> Vec<LoadEntry> {
        let mut entries = Vec::new();
        for (by, table) in DIMENSIONS.into_iter().zip(self.tables) {
            for (name, (counts, us)) in heaviest(table.into_iter().collect(), REPORTED_MAX) {
                entries.push(LoadEntry {
                    by,
                    name: name.into(),
                    counts,
                    us,
                });
            }
        }
        entries
    }
}

fn heaviest(mut entries: Vec<(Box<str>, Figures)>, count: usize) -> Vec<(Box<str>, Figures)> {
    if entries.len() > count {
        entries.select_nth_unstable_by_key(count, |(_, (counts, _))| Reverse(counts.weight()));
        entries.truncate(count);
    }
    entries
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{RequestKind, RequestOutcome};
    use super::*;

    fn get(hitters: &mut HeavyHitters, object: &str, bytes_out: u64) {
        hitters.count(&MeteredRequest {
            bucket: "b",
            object: Some(object),
            principal: None,
            operation: &["GetObject"],
            bytes_in: 0,
            bytes_out,
            end: Some((RequestKind::Read, RequestOutcome::Ok, Duration::from_micros(5))),
        });
    }

    #[test]
    fn a_hot_and_a_large_object_stand_out_of_a_flood_of_names() {
        let mut hitters = HeavyHitters::default();
        get(&mut hitters, "large", 1 << 30);
        for number in 0..20_000 {
            get(&mut hitters, &number.to_string(), 0);
            if number % 100 == 0 {
                get(&mut hitters, "hot", 0);
            }
            assert!(hitters.tables.iter().all(|table| table.len() <= NAMES_MAX));
        }
        let entries = hitters.into_heaviest();
        let requests = |name: &str| Some(entries.iter().find(|entry| entry.name == name)?.counts.requests);
        assert_eq!(
            [requests(""), requests("b/hot"), requests("b/large")],
            [20_201, 200, 1].map(Some)
        );
        assert_eq!(entries.len(), 4 + REPORTED_MAX);
    }

    #[test]
    fn a_long_name_keeps_both_ends() {
        let mut hitters = HeavyHitters::default();
        get(&mut hitters, &format!("{}.jpg", "é€".repeat(200)), 0);
        let name = hitters.into_heaviest().pop().unwrap().name;
        assert!(name.starts_with("b/é") && name.ends_with(".jpg") && name.len() <= NAME_BYTES_MAX + 3);
    }
}

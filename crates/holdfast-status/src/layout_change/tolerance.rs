//! How many members, hosts or zones may fail before some request loses its quorum, for the figures of a preview.
//! The core's budget decides how many may be lost permanently (rule T1).
//!
//! Requests count only homes, because reads, uploads and conditional writes take no stand-ins. A coded chunk is read
//! from k of its slots. Its write needs no slots, because it falls back to copies (rule E3).
//!
//! **Weak**: during a conversion, the old and the new code count in every partition.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::FailureTolerance;
use holdfast_core::layout::{Layout, Losses, Member, N_ALL};
use holdfast_core::registry::{N_DEFAULT, system_settings};
use holdfast_core::types::bucket::{BucketSettings, Copies};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::quorum::majority;

use super::{NamedBucket, settings_in};

/// Returns how many failures requests tolerate during the layout change, and after it. `None`: a quorum is missing
/// already.
pub(crate) fn tolerances(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    losses: &Losses,
) -> [Option<FailureTolerance>; 2] {
    let of_records = |side: usize, homes_of: &dyn Fn(Partition, u8) -> Vec<NodeId>| {
        let quorums: BTreeSet<(u8, u8)> = bucket_settings(layout, buckets, side)
            .map(|bucket| (bucket.n, bucket.r.max(bucket.w)))
            .collect();
        let voters = homes_of(Partition(0), N_ALL);
        let needed = majority(voters.len()).min(voters.len());
        let mut sets = vec![(voters, needed)];
        for (n, quorum) in quorums {
            for homes in layout.partitions().map(|partition| homes_of(partition, n)) {
                let needed = homes_needed(layout, homes.len(), quorum.into());
                sets.push((homes, needed));
            }
        }
        sets
    };
    let stripe = |code: Code, slots: &[Option<NodeId>]| (slots.iter().flatten().copied().collect(), code.k().into());
    let tolerance = |sets: &[(Vec<NodeId>, usize)]| {
        layout.survival(sets, losses).map(|survival| FailureTolerance {
            nodes: survival.members as u64,
            hosts: survival.hosts as u64,
            zones: survival.zones as u64,
        })
    };
    let codes = bucket_codes(layout, buckets);
    let new = of_records(1, &|partition, n| layout.new_homes(partition, n).to_vec());
    let mut after_move = new.clone();
    for code in codes.keys() {
        let slots = layout.planned_slots(*code);
        after_move.extend(layout.partitions().map(|partition| stripe(*code, slots.of(partition))));
    }
    // Beside a witness, the codes are converted to copies as the last part of the change (rule W2).
    let (at_end, afterwards) = match layout.witness() {
        Some(_) => (&after_move, &new),
        None => (&new, &after_move),
    };
    if !layout.is_joint() {
        return [tolerance(&after_move), tolerance(afterwards)];
    }
    let mut meanwhile = of_records(0, &|partition, n| layout.old_homes(partition, n).collect());
    meanwhile.extend_from_slice(at_end);
    // Fragments stay in the old slots until the layout settles (rule E2).
    for code in layout.codes_in_use().filter(|code| codes.contains_key(code)) {
        meanwhile.extend(layout.partitions().map(|at| stripe(code, layout.slots(at, code))));
    }
    [tolerance(&meanwhile), tolerance(afterwards)]
}

/// The codes that some bucket has or is converting to, each with the smallest W of those buckets. A cluster without
/// buckets is judged by the bucket that it would create.
pub(crate) fn bucket_codes(layout: &Layout, buckets: &[NamedBucket<'_>]) -> BTreeMap<Code, u8> {
    let mut codes = BTreeMap::new();
    let by_default = Copies::from(N_DEFAULT);
    let rows = buckets
        .iter()
        .map(|(_, row)| (row.copies(), settings_in(layout, *row)[1].w));
    let rows = rows.chain(buckets.is_empty().then_some((by_default, N_DEFAULT / 2 + 1)));
    for (copies, w) in rows.take_while(|_| layout.handles_pieces()) {
        for code in layout.codes_of(copies).into_iter().flatten() {
            let least = codes.entry(code).or_insert(w);
            *least = w.min(*least);
        }
    }
    codes
}

/// The buckets' settings before (`side` 0) or after a layout change. Without buckets, those of a default one.
fn bucket_settings<'a>(
    layout: &'a Layout,
    buckets: &'a [NamedBucket<'_>],
    side: usize,
) -> impl Iterator<Item = BucketSettings> + 'a {
    let by_default = system_settings(N_DEFAULT.into());
    let settings = buckets.iter().map(move |(_, row)| settings_in(layout, *row)[side]);
    settings.chain(buckets.is_empty().then_some(by_default))
}

/// How many homes a request needs. With disks as members that includes the majority for conditional writes, whatever R
/// and W are; the figures for nodes cover only plain reads and writes.
fn homes_needed(layout: &Layout, homes: usize, quorum: usize) -> usize {
    if layout.settings().members_are_disks {
        quorum.max(majority(homes)).min(homes)
    } else {
        quorum.min(homes)
    }
}

/// How many hosts or zones the members lie in.
pub(super) fn group_count<'a>(members: impl Iterator<Item = &'a Member>, group: fn(&Member) -> &String) -> usize {
    BTreeSet::from_iter(members.map(group)).len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout_change::tests::layout_of_disks;

    /// The members that one failure takes along, as bits by their place in the layout.
    fn units(layout: &Layout, group: fn(&Member) -> &String) -> Vec<u32> {
        let mut units: BTreeMap<&String, u32> = BTreeMap::new();
        for (place, member) in layout.members().iter().enumerate() {
            *units.entry(group(member)).or_default() |= 1 << place;
        }
        units.into_values().collect()
    }

    fn bits(layout: &Layout, nodes: &[NodeId]) -> u32 {
        let members = layout.members().iter().enumerate();
        members.fold(0, |bits, (place, member)| {
            bits | u32::from(nodes.contains(&member.id)) << place
        })
    }

    fn losses_of(layout: &Layout, down: u32) -> Losses {
        let members = layout.members().iter().enumerate();
        let down = members.filter(|(place, _)| down >> place & 1 == 1);
        Losses {
            down: down.map(|(_, member)| member.id).collect(),
            ..Losses::default()
        }
    }

    /// Tries every set of members, of hosts and of zones. `holds` is given the members that have failed.
    fn by_brute_force(layout: &Layout, holds: impl Fn(u32) -> bool) -> Option<FailureTolerance> {
        let most = |group: fn(&Member) -> &String| {
            let units = units(layout, group);
            let failed = |set: u32| {
                (0..units.len())
                    .filter(|at| set >> at & 1 == 1)
                    .map(|at| units[at])
                    .sum()
            };
            let fatal = (0..1_u32 << units.len()).filter(|set| !holds(failed(*set)));
            fatal.map(u32::count_ones).min()?.checked_sub(1).map(u64::from)
        };
        Some(FailureTolerance {
            nodes: most(|member| &member.name)?,
            hosts: most(|member| &member.host)?,
            zones: most(|member| &member.zone)?,
        })
    }

    fn compare(layout: &Layout, bucket: BucketSettings, down: u32) {
        let all = layout.members().len() as u32;
        let (losses, buckets) = (losses_of(layout, down), [("photos", bucket)]);
        let homes = layout
            .partitions()
            .map(|at| bits(layout, layout.new_homes(at, bucket.n)));
        let homes: BTreeSet<u32> = homes.collect();
        let serves = |failed: u32| {
            let has_quorums = |homes: &u32| {
                let (size, left) = (homes.count_ones(), (homes & !(failed | down)).count_ones());
                left >= u32::from(bucket.r.max(bucket.w)).min(size) && 2 * left > size
            };
            2 * (all - (failed | down).count_ones()) > all && homes.iter().all(has_quorums)
        };
        let case = format!("{:?}, {bucket:?}, down {down:b}", layout.members());
        assert_eq!(
            tolerances(layout, &buckets, &losses)[1],
            by_brute_force(layout, serves),
            "{case}"
        );
    }

    #[test]
    fn the_figures_of_a_code_equal_those_of_trying_every_failure() {
        for hosts in ["x6", "x3 x3", "x2 x2 x2", "x2 y2 z2", "x4 y1 y1 y1", "x2 x2 y2 y2"] {
            for (k, m, down) in [(2, 1, 0), (2, 2, 0), (4, 1, 0), (4, 2, 0), (4, 2, 1), (3, 2, 0b111)] {
                let code = Code::new(k, m).unwrap();
                let layout = layout_of_disks(hosts).with_default_code(code).unwrap();
                let has = |failed: u32, copies_min: u32| {
                    let left = |nodes: &[NodeId]| (bits(&layout, nodes) & !(failed | down)).count_ones();
                    layout.partitions().all(|at| {
                        let slots = Vec::from_iter(layout.slots(at, code).iter().flatten().copied());
                        left(&slots) >= k.into() && left(layout.new_homes(at, 3)) >= copies_min
                    })
                };
                let all = layout.members().len() as u32;
                let serves = |failed: u32| has(failed, 2) && 2 * (all - (failed | down).count_ones()) > all;
                assert_eq!(
                    tolerances(&layout, &[], &losses_of(&layout, down))[1],
                    by_brute_force(&layout, serves),
                    "{hosts}, {code}, down {down:b}"
                );
            }
        }
    }

    #[test]
    fn the_figures_equal_those_of_trying_every_failure() {
        let clusters = [
            "x1",
            "x2",
            "x4",
            "x3 x3",
            "x4 y1",
            "x2 x2 x2",
            "x4 x1 x1",
            "x2 y2 z2",
            "x3 y1 y1 y1",
            "x2 x2 y2 y2",
            "x1 x1 y1 y1 z1 z1",
            "x3 x1 x1 x1 x1",
        ];
        for layout in clusters.map(layout_of_disks) {
            for (n, r, w) in [(1, 1, 1), (2, 1, 2), (3, 2, 2), (3, 1, 1), (3, 1, 3), (5, 3, 3)] {
                for (sloppy, down) in [(true, 0), (false, 0), (true, 1), (true, 0b1_0001), (false, 0b111)] {
                    let bucket = BucketSettings {
                        n,
                        r,
                        w,
                        sloppy,
                        ..system_settings(3)
                    };
                    compare(&layout, bucket, down & ((1 << layout.members().len()) - 1));
                }
            }
        }
    }
}

//! How many members, hosts or zones may fail before some request loses its quorum, for the figures of a preview.
//! The core's budget decides how many may be lost permanently (rule T1).
//!
//! Requests count only homes, because reads, uploads and conditional writes take no stand-ins. A coded chunk is read
//! from k of its slots. Its write needs no slots, because it falls back to copies (rule E3).
//!
//! **Weak**: during a conversion, the old and the new code count in every partition.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::FailureTolerance;
use holdfast_core::layout::{Layout, Member, N_ALL};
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
    up: &BTreeSet<NodeId>,
) -> [Option<FailureTolerance>; 2] {
    let worst = |side: usize, homes: &dyn Fn(Partition, u8) -> Vec<NodeId>| -> Option<FailureTolerance> {
        let quorums: BTreeSet<(u8, u8)> = bucket_settings(layout, buckets, side)
            .map(|bucket| (bucket.n, bucket.r.max(bucket.w)))
            .collect();
        let all = homes(Partition(0), N_ALL);
        let mut worst = tolerance_of_homes(layout, &all, majority(all.len()).min(all.len()), up)?;
        for partition in layout.partitions() {
            for (n, quorum) in &quorums {
                let homes = homes(partition, *n);
                let needed = homes_needed(layout, homes.len(), usize::from(*quorum));
                worst = weaker(worst, tolerance_of_homes(layout, &homes, needed, up)?);
            }
        }
        Some(worst)
    };
    let codes = bucket_codes(layout, buckets);
    let new = worst(1, &|partition, n| layout.new_homes(partition, n).to_vec());
    let after_move = codes.keys().fold(new, |worst, code| {
        let slots = layout.planned_slots(*code);
        let stripes = layout.partitions().map(|partition| slots.of(partition));
        with_stripes(layout, worst?, *code, stripes, up)
    });
    // Beside a witness, the codes are converted to copies as the last part of the change (rule W2).
    let (at_end, afterwards) = match layout.witness() {
        Some(_) => (after_move, new),
        None => (new, after_move),
    };
    if !layout.is_joint() {
        return [after_move, afterwards];
    }
    let old = worst(0, &|partition, n| layout.old_homes(partition, n).collect());
    // Fragments stay in the old slots until the layout settles (rule E2).
    let in_use = layout.codes_in_use().filter(|code| codes.contains_key(code));
    let meanwhile = in_use.fold(old.zip(at_end).map(|(old, new)| weaker(old, new)), |worst, code| {
        let stripes = layout.partitions().map(|partition| layout.slots(partition, code));
        with_stripes(layout, worst?, code, stripes, up)
    });
    [meanwhile, afterwards]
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

/// Lowers the number of tolerated failures so that each of the `stripes` keeps the k fragments needed to read it.
fn with_stripes<'a>(
    layout: &Layout,
    tolerance: FailureTolerance,
    code: Code,
    mut stripes: impl Iterator<Item = &'a [Option<NodeId>]>,
    up: &BTreeSet<NodeId>,
) -> Option<FailureTolerance> {
    stripes.try_fold(tolerance, |worst, slots| {
        let homes = Vec::from_iter(slots.iter().flatten().copied());
        Some(weaker(worst, tolerance_of_homes(layout, &homes, code.k().into(), up)?))
    })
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

fn tolerance_of_homes(
    layout: &Layout,
    homes: &[NodeId],
    needed: usize,
    up: &BTreeSet<NodeId>,
) -> Option<FailureTolerance> {
    let living = homes.iter().filter(|home| up.contains(*home));
    let living: Vec<&Member> = living.map(|home| layout.member(*home)).collect::<Option<_>>()?;
    let nodes = living.len().checked_sub(needed)? as u64;
    Some(FailureTolerance {
        nodes,
        hosts: groups_within(&group_sizes(living.iter().copied(), |home| &home.host), nodes),
        zones: groups_within(&group_sizes(living.iter().copied(), |home| &home.zone), nodes),
    })
}

/// How many of the members each host or zone has, the largest first.
pub(super) fn group_sizes<'a>(members: impl Iterator<Item = &'a Member>, group: fn(&Member) -> &String) -> Vec<u64> {
    let mut sizes: BTreeMap<&String, u64> = BTreeMap::new();
    for member in members {
        *sizes.entry(group(member)).or_default() += 1;
    }
    let mut sizes: Vec<u64> = sizes.into_values().collect();
    sizes.sort_unstable_by(|one, other| other.cmp(one));
    sizes
}

/// How many of the largest hosts or zones together have at most `members_max` members.
fn groups_within(sizes: &[u64], members_max: u64) -> u64 {
    let sums = sizes.iter().scan(0, |sum, size| {
        *sum += size;
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= members_max).count() as u64
}

fn weaker(one: FailureTolerance, other: FailureTolerance) -> FailureTolerance {
    FailureTolerance {
        nodes: one.nodes.min(other.nodes),
        hosts: one.hosts.min(other.hosts),
        zones: one.zones.min(other.zones),
    }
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
        let ids = layout.members().iter().enumerate();
        let up = ids
            .filter(|(place, _)| down >> place & 1 == 0)
            .map(|(_, member)| member.id);
        let (up, buckets) = (up.collect(), [("photos", bucket)]);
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
            tolerances(layout, &buckets, &up)[1],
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
                let members = layout.members().iter().enumerate();
                let up = members.filter(|(place, _)| down >> place & 1 == 0);
                let up = up.map(|(_, member)| member.id).collect();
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
                    tolerances(&layout, &[], &up)[1],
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

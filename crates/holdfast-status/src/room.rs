//! Estimates how many more bytes of objects fit into the cluster, and for how long. All functions here are pure.
//!
//! New data spread over the members by their shares of the ring. So the file system with the least room for its share
//! fills first, and the space that others have left then does not count. If buckets are coded, new data are expected in
//! the forms of the stored ones. During a conversion, the estimate is that for the time after it.
//!
//! While a member is down, the others take its share as well, so a failure never adds room. Beside a witness, only the
//! disks of its own host do. The witness has no share, and `health/witness.rs` reports its room.
//!
//! **Weak**: the rows of small objects take more than their bytes, and deleted data that are not freed yet count as
//! used.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::usage::RoomForecast;
use holdfast_core::layout::{COPIES_BESIDE_WITNESS, Layout};
use holdfast_core::types::bucket::{BucketSettings, Copies};
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_objects::features::usage_history::StoredGrowth;
use holdfast_objects::storage::hidden_buckets::is_hidden;

use super::health::MemberHealth;
use super::layout_change::{NamedBucket, largest_n};
use super::wording::{bytes_text, copies_text, counted};
use crate::layout_change::shares::{BucketBytes, MemberShares, StorageForm, add_shares, coded_bytes_min};

/// The longest forecast of how long the room lasts. A week of history says nothing about a longer time.
const FORECAST_DAYS_MAX: f64 = 3_650.0;
/// The smallest share of the bytes for which the capacity estimate's text names an erasure code or a number of copies.
/// The estimate itself includes all.
const NAMED_WEIGHT_MIN: f64 = 0.02;

/// A member that stores a part of all new data.
#[derive(Clone, Copy, Debug)]
struct MemberDisk {
    id: NodeId,
    /// The bytes that the member stores for each byte of new objects.
    share: f64,
    /// The member's free bytes beyond the reserve.
    usable_bytes: u64,
    /// The bytes that the remaining re-encoding with another erasure code adds to the member's store.
    growth_bytes: f64,
    /// An id that is equal for members on one file system. With `None`, the member is assumed to have its own.
    file_system: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RoomEstimate {
    pub(crate) bytes: u64,
    pub(crate) copies: usize,
    /// The storage forms (copies or codes) that the estimate in `bytes` assumes.
    pub(crate) assumed: Vec<StorageForm>,
    /// The bytes that fit if all new objects get one erasure code or number of copies. Empty unless a bucket is coded.
    pub(crate) by_form: BTreeMap<StorageForm, u64>,
    /// The members on the file system that fills first.
    pub(crate) limited_by: Vec<NodeId>,
    /// Members that the estimate leaves out, because their disks are unknown.
    pub(crate) unknown: Vec<NodeId>,
}

/// Estimates how many more bytes fit, from the known sizes of buckets in `counts`. `None` if no disk is known.
pub(crate) fn estimate_room(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    counts: &[(String, BucketBytes)],
    members: &BTreeMap<NodeId, MemberHealth>,
) -> Option<RoomEstimate> {
    let rows: BTreeMap<&str, BucketSettings> = buckets.iter().copied().collect();
    let sizes = counts.iter().filter(|(_, stored)| stored.count.bytes > 0);
    let sizes = Vec::from_iter(sizes.filter_map(|(name, stored)| Some((rows.get(name.as_str())?.copies(), stored))));
    let growth = conversion_growth(layout, &sizes);
    let disk = |id: &NodeId, share: f64| {
        let health = members.get(id)?;
        let usable_bytes = health.disk?.usable();
        Some(MemberDisk {
            id: *id,
            share,
            usable_bytes: if health.is_full { 0 } else { usable_bytes },
            growth_bytes: growth.get(id).copied().unwrap_or(0.0),
            file_system: health.file_system,
        })
    };
    let room = |shares: &MemberShares| {
        let is_up = |id: &NodeId| members.get(id).is_some_and(|health| health.is_up);
        let group = |id: &NodeId| layout.witness().and_then(|_| Some(&members.get(id)?.host));
        let mut groups = BTreeMap::<_, [f64; 2]>::new();
        for (id, share) in shares {
            let [of_all, of_up] = groups.entry(group(id)).or_default();
            *of_all += share;
            *of_up += if is_up(id) { *share } else { 0.0 };
        }
        // Running members take the load of absent ones, up to a full copy each. Absent ones keep their share.
        let present = |id: &NodeId, share: f64| {
            if is_up(id) {
                let [of_all, of_up] = groups[&group(id)];
                (share * (of_all / of_up)).min(1.0).max(share)
            } else {
                share
            }
        };
        let disks = shares.iter().filter_map(|(id, share)| disk(id, present(id, *share)));
        first_to_fill(&Vec::from_iter(disks))
    };
    let copies_max = layout.witness().map_or(usize::MAX, |_| COPIES_BESIDE_WITNESS);
    let copies = layout.homes_count(largest_n(layout, buckets)[1]).min(copies_max);
    let mut forms = target_forms(layout, buckets);
    let weights = if forms.iter().any(|form| matches!(form, StorageForm::Coded(_))) {
        let weights = expected_forms(layout, &forms, &sizes);
        forms.insert(StorageForm::Copies(copies as u8));
        weights
    } else {
        forms.clear();
        BTreeMap::from([(StorageForm::Copies(copies as u8), 1.0)])
    };
    let mut shares = MemberShares::new();
    for (form, weight) in &weights {
        add_shares(&mut shares, &form.shares(layout), *weight);
    }
    shares.retain(|id, _| layout.witness() != Some(*id));
    let (bytes, limited_by) = room(&shares)?;
    let by_form = forms
        .into_iter()
        .filter_map(|form| Some((form, room(&form.shares(layout))?.0)));
    Some(RoomEstimate {
        bytes,
        copies,
        assumed: weights
            .into_iter()
            .filter(|(_, weight)| *weight >= NAMED_WEIGHT_MIN)
            .map(|(form, _)| form)
            .collect(),
        by_form: by_form.collect(),
        limited_by,
        unknown: shares.into_keys().filter(|id| disk(id, 0.0).is_none()).collect(),
    })
}

/// The storage forms of the clients' buckets, or that of the first bucket that they would create.
fn target_forms(layout: &Layout, buckets: &[NamedBucket<'_>]) -> BTreeSet<StorageForm> {
    let of_clients = buckets.iter().filter(|(name, _)| !is_hidden(name));
    let mut forms = BTreeSet::from_iter(of_clients.map(|(_, row)| StorageForm::target(layout, row.copies())));
    if forms.is_empty() {
        forms.extend(layout.default_code().map(StorageForm::Coded));
    }
    forms
}

/// Splits future bytes among erasure codes and copies like the stored bytes. In an empty cluster, the costliest gets
/// all.
fn expected_forms(
    layout: &Layout,
    forms: &BTreeSet<StorageForm>,
    sizes: &[(Copies, &BucketBytes)],
) -> BTreeMap<StorageForm, f64> {
    let all: f64 = sizes.iter().map(|(_, stored)| stored.count.bytes as f64).sum();
    let mut weights = BTreeMap::new();
    for (copies, stored) in sizes {
        for (form, bytes) in stored.by_form(layout, *copies, StorageForm::target(layout, *copies)) {
            *weights.entry(form).or_default() += bytes / all;
        }
    }
    weights.retain(|_, weight| *weight > 0.0);
    if weights.is_empty() {
        let costliest = forms
            .iter()
            .max_by(|one, other| one.overhead().total_cmp(&other.overhead()));
        weights.extend(costliest.map(|form| (*form, 1.0)));
    }
    weights
}

/// By how many bytes the rest of a conversion makes each member's store grow. Negative: it frees them.
fn conversion_growth(layout: &Layout, sizes: &[(Copies, &BucketBytes)]) -> MemberShares {
    let mut changes = BTreeMap::<(StorageForm, Vec<Partition>), f64>::new();
    for (copies, stored) in sizes.iter().filter(|(copies, _)| layout.codes_of(*copies).len() > 1) {
        let to = StorageForm::target(layout, *copies);
        let mut waiting = BTreeMap::<StorageForm, Vec<Partition>>::new();
        for partition in layout.partitions() {
            waiting
                .entry(StorageForm::present(layout, partition, *copies))
                .or_default()
                .push(partition);
        }
        for (from, partitions) in waiting.into_iter().filter(|(from, _)| *from != to) {
            let freed = stored
                .by_form(layout, *copies, from)
                .map(|(form, bytes)| (form, -bytes));
            for (form, bytes) in stored.by_form(layout, *copies, to).into_iter().chain(freed) {
                *changes.entry((form, partitions.clone())).or_default() += bytes;
            }
        }
    }
    let mut growth = MemberShares::new();
    for ((form, partitions), bytes) in changes {
        add_shares(&mut growth, &form.shares_in(layout, partitions.into_iter()), bytes);
    }
    growth
}

impl RoomEstimate {
    /// Says which copies or erasure code the capacity estimate assumes, and how much fits with other ones.
    pub(crate) fn forms_text(&self) -> String {
        let mut text = match self.assumed[..] {
            [StorageForm::Copies(n)] if self.by_form.is_empty() => {
                format!("With {} of each object.", copies_text(n.into()))
            }
            [StorageForm::Copies(n)] => format!(
                "With {}, which small objects and uncoded buckets keep.",
                copies_text(n.into())
            ),
            [form] => format!("With {}.", form.text()),
            _ => "With copies and codes in the proportion of the stored bytes.".to_owned(),
        };
        for (form, bytes) in self.by_form.iter().filter(|(form, _)| self.assumed != [**form]) {
            let small = match (form, &self.assumed[..]) {
                (StorageForm::Copies(_), [StorageForm::Coded(code)]) => {
                    format!(", as for objects below {}", bytes_text(coded_bytes_min(*code)))
                }
                _ => String::new(),
            };
            text.push_str(&format!(" With {}{small}: {}.", form.text(), bytes_text(*bytes)));
        }
        text
    }
}

/// The bytes of objects that fit until a file system is full, and the members on that file system.
fn first_to_fill(disks: &[MemberDisk]) -> Option<(u64, Vec<NodeId>)> {
    let mut file_systems = BTreeMap::<Result<u32, NodeId>, Vec<&MemberDisk>>::new();
    for disk in disks {
        file_systems
            .entry(disk.file_system.ok_or(disk.id))
            .or_default()
            .push(disk);
    }
    let rooms = file_systems.into_values().map(|sharing| {
        let usable_bytes = sharing.iter().map(|disk| disk.usable_bytes).min().unwrap_or(0);
        let share: f64 = sharing.iter().map(|disk| disk.share).sum();
        let growth_bytes: f64 = sharing.iter().map(|disk| disk.growth_bytes).sum();
        // A full disk blocks a conversion, so the conversion frees nothing there.
        let free_bytes = if usable_bytes == 0 {
            0.0
        } else {
            usable_bytes as f64 - growth_bytes
        };
        (
            (free_bytes / share) as u64,
            sharing.iter().map(|disk| disk.id).collect(),
        )
    });
    rooms.min()
}

/// Forecasts how long `room_bytes` last. `growth` is `None` if the history is too short.
pub(crate) fn forecast(room_bytes: Option<u64>, growth: Option<StoredGrowth>) -> RoomForecast {
    let growing = growth.filter(|growth| growth.bytes_per_day >= 1.0);
    let days_left = room_bytes
        .zip(growing)
        .map(|(room, growth)| room as f64 / growth.bytes_per_day);
    let message = match growth {
        _ if room_bytes == Some(0) => {
            "A disk is full. `holdfast cluster status` says why, and how to make room.".to_owned()
        }
        None => "There is no forecast yet: it needs a day of history.".to_owned(),
        Some(StoredGrowth {
            bytes_per_day,
            over_days,
        }) => {
            let over = match over_days.round() as u64 {
                1 => "the last day".to_owned(),
                days => format!("the last {days} days"),
            };
            let rate = bytes_text(bytes_per_day.abs() as u64);
            match days_left {
                Some(days) => format!(
                    "At the growth of {over}, {rate} a day, the room lasts {}.",
                    days_text(days)
                ),
                None if growing.is_some() => format!("The data have grown by {rate} a day in {over}."),
                None if bytes_per_day <= -1.0 => format!("The data have shrunk by {rate} a day in {over}."),
                None => format!("The data have not grown in {over}."),
            }
        }
    };
    RoomForecast {
        bytes_per_day: growth.map(|growth| growth.bytes_per_day as i64),
        days_left: days_left.map(|days| (days * 10.0).round() / 10.0),
        message,
    }
}

fn days_text(days: f64) -> String {
    let about = |count: f64, one, many| format!("about {}", counted(count.round() as u64, one, many));
    match days {
        ..1.0 => "less than a day".to_owned(),
        ..90.0 => about(days, "day", "days"),
        ..730.0 => about(days / 30.4, "month", "months"),
        ..FORECAST_DAYS_MAX => about(days / 365.0, "year", "years"),
        _ => "more than 10 years".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::layout::{CodeChoice, LayoutChange, LayoutEdit, Member, QuorumsInUse};
    use holdfast_core::node::SizeSample;
    use holdfast_core::registry::system_settings;
    use holdfast_core::types::erasure::Code;
    use holdfast_core::types::ids::BucketId;
    use holdfast_core::wire::request::ObjectCount;
    use holdfast_store::DiskBytes;

    use super::*;

    const DISK: DiskBytes = DiskBytes {
        used: 1 << 39,
        total: 1 << 40,
        reserve: 10 << 30,
    };

    /// Six disks with the default code 4+2, on which the bucket `logs` is set to keep copies.
    fn converting() -> Layout {
        let member = |id| Member {
            id: NodeId(id),
            name: format!("d{id}"),
            host: "a".to_owned(),
            zone: "z".to_owned(),
            capacity_bytes: DISK.total,
            is_witness: false,
        };
        let layout = Layout::of_disks((1..=6).map(member).collect(), 6);
        let change = LayoutChange {
            edits: vec![LayoutEdit::Code {
                bucket: Some(BucketId(8)),
                choice: CodeChoice::Off,
            }],
            ..LayoutChange::default()
        };
        let layout = layout.with_default_code(Code::new(4, 2).unwrap()).unwrap();
        layout.changed(&change, &QuorumsInUse::new()).unwrap()
    }

    /// Takes the GiB and the objects of `photos`, and of `logs` if it exists.
    fn estimate(layout: &Layout, sizes: &[(u64, u64)]) -> RoomEstimate {
        estimate_by_sample(layout, sizes, None)
    }

    fn estimate_by_sample(layout: &Layout, sizes: &[(u64, u64)], sample: Option<&SizeSample>) -> RoomEstimate {
        let (mut buckets, mut counts) = (Vec::new(), Vec::new());
        for ((name, id), (gib, objects)) in [("photos", BucketId(7)), ("logs", BucketId(8))].into_iter().zip(sizes) {
            buckets.push((
                name,
                BucketSettings {
                    id,
                    ..system_settings(3)
                },
            ));
            counts.push((
                name.to_owned(),
                BucketBytes::new(
                    ObjectCount {
                        objects: *objects,
                        bytes: gib << 30,
                    },
                    sample.cloned(),
                ),
            ));
        }
        let health = || MemberHealth {
            disk: Some(DISK),
            ..MemberHealth::default()
        };
        let members = (1..=6).map(|id| (NodeId(id), health())).collect();
        estimate_room(layout, &buckets, &counts, &members).unwrap()
    }

    #[test]
    fn the_room_counts_each_bucket_with_its_code() {
        let layout = converting().converted();
        for (sizes, overhead, words) in [
            (
                &[][..],
                1.5,
                "With the code 4+2. With 3 copies, as for objects below 256.0 KiB: ",
            ),
            (&[(10, 10)], 1.5, "With the code 4+2."),
            (&[(10, 1_000_000)], 3.0, "With 3 copies, which small objects"),
            (&[(0, 0), (0, 0)], 3.0, "With the code 4+2: "),
            (&[(30, 10), (10, 10)], 1.875, "in the proportion"),
        ] {
            let room = estimate(&layout, sizes);
            let found = 6.0 * DISK.usable() as f64 / room.bytes as f64;
            assert!((found / overhead - 1.0).abs() < 0.04, "{sizes:?}: {found}");
            assert!(room.forms_text().contains(words), "{}", room.forms_text());
        }
    }

    /// The room grew as disks died, because those whose space was unknown were left out and passed their share to nobody.
    #[test]
    fn the_room_shrinks_with_each_disk_that_is_down() {
        let layout = converting().converted();
        let room = |down: u64| {
            let health = |id| MemberHealth {
                is_up: id > down,
                disk: Some(DISK).filter(|_| id > down),
                ..MemberHealth::default()
            };
            let members = (1..=6).map(|id| (NodeId(id), health(id))).collect();
            estimate_room(&layout, &[], &[], &members).unwrap().bytes as f64
        };
        for down in 1..=3 {
            let expected = room(0) * (6 - down) as f64 / 6.0;
            assert!((room(down) / expected - 1.0).abs() < 0.04, "{down}: {}", room(down));
        }
    }

    /// The mean object of this bucket is too small for the code, so all its bytes counted as copies.
    #[test]
    fn a_few_large_objects_weigh_by_their_bytes_even_if_the_sample_misses_them() {
        let mut sample = SizeSample::default();
        (0..100).for_each(|_| sample.add(1_024));
        let room = estimate_by_sample(&converting().converted(), &[(10, 1 << 20)], Some(&sample));
        let found = 6.0 * DISK.usable() as f64 / room.bytes as f64;
        assert!((found / (0.1 * 3.0 + 0.9 * 1.5) - 1.0).abs() < 0.04, "{found}");
    }

    #[test]
    fn a_conversion_to_copies_takes_its_room_in_advance() {
        let (layout, sizes) = (converting(), [(0, 0), (200, 10)]);
        let taken = estimate(&layout.converted(), &sizes).bytes - estimate(&layout, &sizes).bytes;
        // 200 GiB grow by 300 GiB on the disks, which would have held three copies of 100 GiB.
        assert!((95..105).contains(&(taken >> 30)), "{taken}");
    }

    /// Takes the share, the usable bytes and the file system of each member.
    fn room(disks: &[(f64, u64, Option<u32>)]) -> Option<(u64, Vec<u64>)> {
        let disk = |(&(share, usable_bytes, file_system), id)| MemberDisk {
            id: NodeId(id),
            share,
            usable_bytes,
            growth_bytes: 0.0,
            file_system,
        };
        let (bytes, limited_by) = first_to_fill(&Vec::from_iter(disks.iter().zip(0..).map(disk)))?;
        Some((bytes, limited_by.iter().map(|id| id.0).collect()))
    }

    #[test]
    fn the_disk_with_least_room_for_its_share_is_the_limit() {
        assert_eq!(
            room(&[(1.0, 900, None), (1.0, 300, None), (1.0, 900, None)]),
            Some((300, vec![1]))
        );
        assert_eq!(room(&[(0.5, 300, None); 6]), Some((600, vec![0])));
        assert_eq!(room(&[(0.25, 100, None), (1.0, 300, None)]), Some((300, vec![1])));
        assert_eq!(room(&[(0.5, 0, None), (0.5, 300, None)]), Some((0, vec![0])));
        assert_eq!(room(&[]), None);
    }

    #[test]
    fn members_on_one_file_system_share_its_room() {
        assert_eq!(room(&[(1.0, 900, Some(7)); 3]), Some((300, vec![0, 1, 2])));
        assert_eq!(
            room(&[(1.0, 600, Some(1)), (1.0, 900, Some(2)), (1.0, 900, Some(2))]),
            Some((450, vec![1, 2]))
        );
    }

    #[test]
    fn a_forecast_promises_only_what_the_history_shows() {
        let told = |room, bytes_per_day: Option<f64>| {
            let told = forecast(
                room,
                bytes_per_day.map(|bytes_per_day| StoredGrowth {
                    bytes_per_day,
                    over_days: 7.0,
                }),
            );
            (told.days_left, told.message)
        };
        let lasts = "At the growth of the last 7 days, 100 B a day, the room lasts about 40 days.";
        assert_eq!(told(Some(4_000), Some(100.0)), (Some(40.0), lasts.to_owned()));
        assert!(told(Some(1 << 40), Some(100.0)).1.ends_with("more than 10 years."));
        for (room, growth, words) in [
            (Some(4_000), None, "needs a day"),
            (Some(4_000), Some(0.0), "not grown"),
            (Some(4_000), Some(-5.0), "shrunk by 5 B"),
            (None, Some(5.0), "grown by 5 B"),
            (Some(0), None, "is full"),
        ] {
            let (days_left, message) = told(room, growth);
            assert!(days_left.is_none() && message.contains(words), "{message}");
        }
    }
}

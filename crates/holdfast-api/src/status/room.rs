//! Estimates how many more bytes of objects fit into the cluster, and for how long. All functions here are pure.
//!
//! New data spread over the members by their shares of the ring. So the file system with the least room for its share
//! fills first, and the space that others have left then does not count.
//!
//! **Weak**: the rows of small objects take more than their bytes, and deleted data that are not freed yet count as
//! used.

use std::collections::BTreeMap;

use holdfast_client::types::usage::RoomForecast;
use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::usage_history::StoredGrowth;

use super::health::MemberHealth;
use super::layout_change::{NamedBucket, largest_n, partition_counts};
use super::wording::{bytes_text, counted};

/// A week of history says nothing about a longer time.
const FORECAST_DAYS_MAX: f64 = 3_650.0;

/// A member that stores a part of all new data.
#[derive(Clone, Copy, Debug)]
struct MemberDisk {
    id: NodeId,
    /// The part of all objects of which it has a copy.
    share: f64,
    /// Free bytes beyond the reserve.
    usable_bytes: u64,
    /// Equal for members on one file system. `None`: unknown, so the member is taken to have its own.
    file_system: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RoomEstimate {
    pub(crate) bytes: u64,
    pub(crate) copies: usize,
    /// The members on the file system that fills first.
    pub(crate) limited_by: Vec<NodeId>,
    /// Members that the estimate leaves out, because their disks are unknown.
    pub(crate) unknown: Vec<NodeId>,
}

/// `None` if no member's disk is known.
pub(crate) fn estimate_room(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    members: &BTreeMap<NodeId, MemberHealth>,
) -> Option<RoomEstimate> {
    let n = largest_n(layout, buckets);
    let (mut disks, mut unknown) = (Vec::new(), Vec::new());
    for (id, [_, partitions]) in partition_counts(layout, n)
        .into_iter()
        .filter(|(_, counts)| counts[1] > 0)
    {
        match members.get(&id).and_then(|health| Some((health, health.disk?))) {
            Some((health, disk)) => disks.push(MemberDisk {
                id,
                share: partitions as f64 / layout.partition_count() as f64,
                usable_bytes: if health.is_full { 0 } else { disk.usable() },
                file_system: health.file_system,
            }),
            None => unknown.push(id),
        }
    }
    let (bytes, limited_by) = first_to_fill(&disks)?;
    Some(RoomEstimate {
        bytes,
        copies: layout.homes_count(n[1]),
        limited_by,
        unknown,
    })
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
        (
            (usable_bytes as f64 / share) as u64,
            sharing.iter().map(|disk| disk.id).collect(),
        )
    });
    rooms.min()
}

/// How long `room_bytes` last. `growth` is `None` if the history is too short.
pub(crate) fn forecast(room_bytes: Option<u64>, growth: Option<StoredGrowth>) -> RoomForecast {
    let growing = growth.filter(|growth| growth.bytes_per_day >= 1.0);
    let days_left = room_bytes
        .zip(growing)
        .map(|(room, growth)| room as f64 / growth.bytes_per_day);
    let message = match growth {
        _ if room_bytes == Some(0) => "A disk is full. Add a node, enlarge the disk, or delete objects.".to_owned(),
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
    use super::*;

    /// Takes the share, the usable bytes and the file system of each member.
    fn room(disks: &[(f64, u64, Option<u32>)]) -> Option<(u64, Vec<u64>)> {
        let disk = |(&(share, usable_bytes, file_system), id)| MemberDisk {
            id: NodeId(id),
            share,
            usable_bytes,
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

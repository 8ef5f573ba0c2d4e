//! Detects wrong clocks (rule S4). Every datagram carries its sender's wall clock. A node whose clock is far from the
//! median uses the median, and leaves coordinating to others while it can. Otherwise its dots would win over later
//! ones, and messages would look expired (rule G2).
//!
//! A slow datagram makes its sender's clock look behind, never ahead. So the highest of several readings counts.
//!
//! The disks of a machine share its clock. So where members are disks, each host counts once, or one large machine
//! could outvote two small ones. With fewer than three hosts each member counts, so that writes go on; jobs do not
//! (rule J2).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::types::ids::NodeId;
use crate::types::time::Now;

/// A clock that is further from the median than this is wrong, in milliseconds.
pub const CLOCK_OFF_MS: u64 = 10_000;

/// The hysteresis of the clock check: a wrong clock is right again once it is this far inside the limit, in ms.
const CLOCK_MARGIN_MS: u64 = 1_000;

/// A reading of a member's clock is replaced by any higher reading, and after this long by a lower one too.
const READING_US_MAX: u64 = 10_000_000;

/// Clock readings of members that were silent for this long are ignored. The time is long because a clock that was
/// right stays right, and because a node with a wrong clock must not trust itself again when a third member goes down.
const HEARD_US_MAX: u64 = 24 * 3_600_000_000;

/// The fewest clocks, this node's included, that give a median. Of only two, nobody can say which is wrong.
const CLOCKS_MIN: usize = 3;

/// What this node knows of the members' clocks.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    readings: BTreeMap<NodeId, Reading>,
    /// The members of each other host. Empty unless members are disks.
    other_hosts: Vec<Vec<NodeId>>,
    /// How far this node's clock was ahead of the median at the last check, or `None` if it was within the limit.
    off_ms: Option<i64>,
    /// This node's wall clock minus its monotonic clock at the last check, which reveals later jumps.
    judged_offset_ms: i64,
}

/// A member's wall clock minus this node's monotonic clock, in milliseconds. The monotonic clock
/// does not jump, so a jump of this node's wall clock shows at once.
#[derive(Clone, Copy, Debug)]
struct Reading {
    offset_ms: i64,
    read_us: u64,
    heard_us: u64,
}

impl Clocks {
    pub(super) fn set_hosts(&mut self, me: NodeId, layout: &Layout) {
        let mut hosts: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for member in layout.members().iter().filter(|_| layout.settings().members_are_disks) {
            hosts.entry(&member.host).or_default().push(member.id);
        }
        self.other_hosts = hosts.into_values().filter(|members| !members.contains(&me)).collect();
    }

    /// The offsets of the other clocks that count for the median: one for each member, or one for each host of disks.
    fn others_ms(&self, now: Now) -> Vec<i64> {
        let fresh = |reading: &Reading| reading.is_fresh(now).then_some(reading.offset_ms);
        let of_host = |members: &Vec<NodeId>| {
            let mut offsets = Vec::from_iter(members.iter().filter_map(|node| fresh(self.readings.get(node)?)));
            offsets.sort_unstable();
            offsets.get(offsets.len() / 2).copied()
        };
        let hosts: Vec<i64> = self.other_hosts.iter().filter_map(of_host).collect();
        if hosts.len() + 1 >= CLOCKS_MIN {
            return hosts;
        }
        self.readings.values().filter_map(fresh).collect()
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.readings.remove(&node);
    }

    /// Records a reading of a member's clock. Returns whether it is the first reading of this member.
    pub(super) fn record(&mut self, now: Now, from: NodeId, wall_ms: u64) -> bool {
        let new = Reading {
            offset_ms: offset_ms(wall_ms, now),
            read_us: now.mono_us,
            heard_us: now.mono_us,
        };
        let is_first = !self.readings.contains_key(&from);
        let reading = self.readings.entry(from).or_insert(new);
        reading.heard_us = now.mono_us;
        if new.offset_ms >= reading.offset_ms || now.mono_us.saturating_sub(reading.read_us) > READING_US_MAX {
            *reading = new;
        }
        is_first
    }

    /// How far a member's clock is ahead of this node's, in milliseconds.
    pub(super) fn ahead_ms(&self, now: Now, node: NodeId) -> Option<i64> {
        let reading = self.readings.get(&node)?;
        reading
            .is_fresh(now)
            .then(|| reading.offset_ms - offset_ms(now.wall_ms, now))
    }

    /// Compares this node's clock with the median. Returns whether the clock has turned wrong, or right again.
    pub(super) fn judge(&mut self, now: Now) -> bool {
        let was_off = self.off_ms.is_some();
        self.judged_offset_ms = offset_ms(now.wall_ms, now);
        let limit_ms = if was_off {
            CLOCK_OFF_MS - CLOCK_MARGIN_MS
        } else {
            CLOCK_OFF_MS
        };
        self.off_ms = self
            .ahead_of_median_ms(now)
            .filter(|ahead| ahead.unsigned_abs() > limit_ms);
        was_off != self.off_ms.is_some()
    }

    /// Whether a member's clock is near the median. True if the clock or the median is unknown.
    pub(super) fn is_right(&self, now: Now, node: NodeId) -> bool {
        match (self.ahead_ms(now, node), self.ahead_of_median_ms(now)) {
            (Some(ahead_ms), Some(own_ms)) => own_ms.saturating_add(ahead_ms).unsigned_abs() <= CLOCK_OFF_MS,
            _ => true,
        }
    }

    /// Whether this node's clock agrees with at least one other clock, and with the majority of all clocks.
    pub(super) fn is_confirmed(&self, now: Now) -> bool {
        let own = offset_ms(now.wall_ms, now);
        let (near, far): (Vec<i64>, Vec<i64>) = self
            .others_ms(now)
            .into_iter()
            .partition(|offset_ms| offset_ms.abs_diff(own) <= CLOCK_OFF_MS);
        !near.is_empty() && near.len() + 1 > far.len()
    }

    /// Whether this node's wall clock has jumped since it was last compared with the median.
    pub(super) fn has_jumped(&self, now: Now) -> bool {
        self.judged_offset_ms.abs_diff(offset_ms(now.wall_ms, now)) > CLOCK_MARGIN_MS
    }

    /// The time by the members' median if this node's clock is wrong, or else the time of this node's clock.
    pub(super) const fn corrected(&self, clock: Now) -> Now {
        let ahead_ms = match self.off_ms {
            Some(ahead_ms) => ahead_ms,
            None => 0,
        };
        Now {
            wall_ms: clock.wall_ms.saturating_add_signed(ahead_ms.saturating_neg()),
            mono_us: clock.mono_us,
        }
    }

    /// How far this node's clock is ahead of the median (negative: behind), or `None` if it is within the limit.
    pub(super) const fn off_ms(&self) -> Option<i64> {
        self.off_ms
    }

    fn ahead_of_median_ms(&self, now: Now) -> Option<i64> {
        let own = offset_ms(now.wall_ms, now);
        let mut clocks = self.others_ms(now);
        clocks.push(own);
        clocks.sort_unstable();
        if clocks.len() < CLOCKS_MIN {
            return None;
        }
        // With an even number of clocks, the median is the middle clock that is nearer to this node's.
        let middle = [clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]];
        middle
            .into_iter()
            .map(|median| own - median)
            .min_by_key(|ahead| ahead.unsigned_abs())
    }
}

impl Reading {
    const fn is_fresh(&self, now: Now) -> bool {
        now.mono_us.saturating_sub(self.heard_us) <= HEARD_US_MAX
    }
}

/// A wall clock minus this node's monotonic clock. It saturates, as another member's clock may show any number.
fn offset_ms(wall_ms: u64, now: Now) -> i64 {
    let wall_ms = i64::try_from(wall_ms).unwrap_or(i64::MAX);
    wall_ms.saturating_sub_unsigned(now.mono_us / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_800_000_000_000;

    fn at(mono_ms: u64, wall_ms: u64) -> Now {
        Now {
            wall_ms,
            mono_us: mono_ms * 1_000,
        }
    }

    /// Clocks of other members that are ahead of this node's by these amounts.
    fn clocks_after_reading(ahead_ms: &[i64]) -> (Clocks, Now) {
        let now = at(5_000, START_MS);
        let mut clocks = Clocks::default();
        for (node, ahead) in ahead_ms.iter().enumerate() {
            clocks.record(now, NodeId(node as u64), START_MS.saturating_add_signed(*ahead));
        }
        clocks.judge(now);
        (clocks, now)
    }

    #[test]
    fn the_median_decides_whose_clock_is_wrong() {
        for (others_ms, off_ms) in [
            (&[][..], None),
            (&[90_000], None),
            (&[90_000, 90_000], Some(-90_000)),
            (&[-90_000, -90_500], Some(90_000)),
            (&[90_000, 0], None),
            (&[90_000, 9_000], None),
            (&[90_000, 50_000, 0], None),
            (&[90_000, 50_000, 40_000], Some(-40_000)),
            (&[10_000, 10_000], None),
            (&[10_001, 10_001], Some(-10_001)),
        ] {
            assert_eq!(clocks_after_reading(others_ms).0.off_ms(), off_ms, "{others_ms:?}");
        }
    }

    #[test]
    fn a_host_with_many_disks_has_one_clock() {
        for (others_ms, hosts, off_ms) in [
            ([90_000, 90_000, 90_000, 90_000, 0], [0..4, 4..5], None),
            ([0, 0, 0, -90_000, -90_000], [3..4, 4..5], Some(90_000)),
        ] {
            let (mut clocks, now) = clocks_after_reading(&others_ms);
            assert_ne!(clocks.off_ms(), off_ms, "by members, the large host wins");
            clocks.other_hosts = hosts.map(|members| members.map(NodeId).collect()).into();
            clocks.judge(now);
            assert_eq!(clocks.off_ms(), off_ms);
        }
    }

    #[test]
    fn a_clock_is_corrected_only_if_it_is_far_from_the_median() {
        for (others_ms, right_ms) in [
            (&[-90_000, -90_000][..], START_MS - 90_000),
            (&[90_000, 90_000], START_MS + 90_000),
            (&[9_000, 9_000], START_MS),
            (&[90_000], START_MS),
        ] {
            let (clocks, now) = clocks_after_reading(others_ms);
            assert_eq!(
                clocks.corrected(now),
                at(now.mono_us / 1_000, right_ms),
                "{others_ms:?}"
            );
        }
    }

    #[test]
    fn clocks_of_other_members_are_right_near_the_median() {
        let (clocks, now) = clocks_after_reading(&[0, 20_000, -90_000, 1_000]);
        let right = [0, 1, 2, 3, 9].map(|node| clocks.is_right(now, NodeId(node)));
        assert_eq!(right, [true, false, false, true, true]);
        let (clocks, now) = clocks_after_reading(&[90_000, 90_500]);
        assert!(clocks.is_right(now, NodeId(0)) && clocks.off_ms().is_some());
    }

    #[test]
    fn a_jump_of_the_own_clock_is_noticed_at_once() {
        let (mut clocks, now) = clocks_after_reading(&[0, 0, 0]);
        let jumped = at(now.mono_us / 1_000, START_MS - 70_000);
        assert!(!clocks.has_jumped(now) && clocks.has_jumped(jumped));
        assert!(clocks.judge(jumped));
        assert_eq!(clocks.off_ms(), Some(-70_000));
        assert!(clocks.judge(now), "the clock was set back");
        assert_eq!(clocks.off_ms(), None);
    }

    #[test]
    fn a_lower_reading_counts_only_once_the_higher_one_has_expired() {
        let (mut clocks, now) = clocks_after_reading(&[0, 0]);
        for node in [0, 1] {
            clocks.record(now, NodeId(node), START_MS - 30_000);
        }
        assert!(!clocks.judge(now));
        let later = at(5_000 + 10_001, START_MS + 10_001);
        for node in [0, 1] {
            clocks.record(later, NodeId(node), START_MS + 10_001 - 30_000);
        }
        assert!(clocks.judge(later));
        assert_eq!(clocks.off_ms(), Some(30_000));
    }

    #[test]
    fn readings_of_silent_members_expire_after_a_day() {
        let (mut clocks, now) = clocks_after_reading(&[90_000, 90_000]);
        assert_eq!(clocks.ahead_ms(now, NodeId(1)), Some(90_000));
        let later = at(now.mono_us / 1_000 + 3_600_000, START_MS + 3_600_000);
        assert!(!clocks.judge(later), "an hour is not too long");
        assert!(clocks.off_ms().is_some());
        let later = at(now.mono_us / 1_000 + 86_400_001, START_MS + 86_400_001);
        assert!(clocks.judge(later));
        assert_eq!((clocks.off_ms(), clocks.ahead_ms(later, NodeId(1))), (None, None));
    }

    #[test]
    fn a_clock_at_the_limit_does_not_flap() {
        let (mut clocks, now) = clocks_after_reading(&[10_500, 10_500]);
        assert!(clocks.off_ms().is_some());
        let nearer = at(now.mono_us / 1_000, START_MS + 1_000);
        assert!(!clocks.judge(nearer) && clocks.off_ms() == Some(-9_500));
        let near = at(now.mono_us / 1_000, START_MS + 1_600);
        assert!(clocks.judge(near) && clocks.off_ms().is_none());
    }

    #[test]
    fn any_number_from_the_network_is_safe() {
        let (mut clocks, now) = clocks_after_reading(&[0]);
        for wall_ms in [0, 1, u64::MAX, i64::MAX as u64] {
            clocks.record(now, NodeId(0), wall_ms);
            clocks.record(now, NodeId(1), u64::MAX - wall_ms);
            clocks.judge(now);
            clocks.corrected(now);
            clocks.judge(at(u64::MAX / 1_000, u64::MAX));
            clocks.corrected(at(u64::MAX / 1_000, u64::MAX));
        }
    }
}

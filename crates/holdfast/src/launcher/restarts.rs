//! Decides when a worker is killed, and when its directory is tried again (rule K3).
//!
//! Time is counted in ticks of the launcher, not read from a clock. So a machine that was suspended, or
//! a launcher that was stopped, does not take all its workers for silent.

use holdfast_status::host_disks::IdleCause;

/// How often the launcher's timer fires per disk timeout, which is a minute. Workers send heartbeats at that rate.
pub const TICKS_PER_TIMEOUT: u32 = 12;
const MINUTE: u64 = TICKS_PER_TIMEOUT as u64;
const HOUR: u64 = 60 * MINUTE;
/// A disk is retired after this many failures within an hour.
const FAILURES_MAX: usize = 3;
/// Worker failures within this window may share a cause. Idle workers notice a hang up to a minute after busy ones.
const AT_ONCE: u64 = 2 * MINUTE;
/// A worker that has missed this many heartbeats is not asked for its metrics.
const LATE_AFTER: u64 = 3;

/// What the launcher must do about a directory whose timer has expired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Due {
    /// Kill the worker, which has been silent for the whole disk timeout.
    Kill,
    /// Try again to start a worker process for a data directory that has none.
    Try,
}

/// The timers and the failures of all directories, by their position in `--data`.
#[derive(Debug)]
pub struct RestartPolicy {
    now: u64,
    disks: Vec<DiskHistory>,
    mounts: String,
    /// Until this value of the launcher's timer, directories without a worker are retried each time it fires.
    eager_until: u64,
}

#[derive(Clone, Default, Debug)]
struct DiskHistory {
    /// The launcher's timer count at the last message from the directory's process. `None` if it has no process.
    heard_at: Option<u64>,
    retry_at: u64,
    /// Whether the directory's process runs a node, and does not only inspect the directory.
    is_started: bool,
    /// The launcher's timer count at the disk's last failure, even one that does not count towards retiring it.
    failed_at: Option<u64>,
    /// The launcher's timer count at each recent failure, oldest first. Too many failures retire the disk for good.
    failures: Vec<u64>,
}

impl RestartPolicy {
    pub fn new(disk_count: usize, mounts: String) -> Self {
        Self {
            now: 0,
            mounts,
            eager_until: 0,
            disks: vec![DiskHistory::default(); disk_count],
        }
    }

    /// How often the launcher's periodic timer has fired since its start.
    pub const fn now(&self) -> u64 {
        self.now
    }

    /// After a mount change, retries directories without a worker for a minute, because a `chown` may follow the
    /// `mount`.
    pub fn note_mounts(&mut self, mounts: String) {
        if mounts != self.mounts {
            (self.mounts, self.eager_until) = (mounts, self.now + MINUTE);
        }
    }

    /// Retries directories without a worker at the next timer event, because a new layout may admit a waiting disk.
    pub fn hurry(&mut self) {
        self.eager_until = self.eager_until.max(self.now + 1);
    }

    pub fn tick(&mut self) -> Vec<(usize, Due)> {
        self.now += 1;
        let due = |disk: &DiskHistory| match disk.heard_at {
            Some(heard_at) => (self.now - heard_at > MINUTE).then_some(Due::Kill),
            None => (self.now >= disk.retry_at || self.now <= self.eager_until).then_some(Due::Try),
        };
        let disks = self.disks.iter().enumerate();
        disks.filter_map(|(index, disk)| Some((index, due(disk)?))).collect()
    }

    /// Records that the directory's process was spawned, or has sent a message.
    pub fn heard(&mut self, index: usize) {
        self.disks[index].heard_at = Some(self.now);
    }

    pub fn is_late(&self, index: usize) -> bool {
        self.disks[index].heard_at.is_none_or(|at| self.now - at >= LATE_AFTER)
    }

    /// Records that a directory's process now runs a node. An empty disk does not inherit the failures of its path.
    pub fn started(&mut self, index: usize, is_empty: bool) {
        let disk = &mut self.disks[index];
        disk.is_started = true;
        if is_empty {
            disk.failures.clear();
        }
    }

    /// Records a worker's exit or kill, and schedules the retry. `cause` is `None` if its node asked for a restart.
    pub fn ended(&mut self, index: usize, cause: Option<IdleCause>) {
        let disk = &mut self.disks[index];
        let was_started = std::mem::take(&mut disk.is_started);
        let has_failed = matches!(cause, Some(IdleCause::Failed | IdleCause::Hung | IdleCause::NotMounted));
        let is_soon = was_started && (has_failed || matches!(cause, None | Some(IdleCause::Full | IdleCause::Waiting)));
        disk.heard_at = None;
        disk.retry_at = self.now + if is_soon { 1 } else { MINUTE };
        if was_started && has_failed {
            disk.failed_at = Some(self.now);
            disk.failures.retain(|at| self.now - at <= HOUR);
            disk.failures.push(self.now);
            self.forgive_common_failure();
        }
    }

    /// Whether the disk has failed so often that only an empty disk may start at its path. Retirement never expires.
    pub fn is_retired(&self, index: usize) -> bool {
        self.disks[index].failures.len() >= FAILURES_MAX
    }

    /// Forgets the recent failures if most workers have just failed, which points to the machine or its controller.
    fn forgive_common_failure(&mut self) {
        let now = self.now;
        let has_just_failed = |disk: &&DiskHistory| disk.failed_at.is_some_and(|at| now - at <= AT_ONCE);
        let failed = self.disks.iter().filter(has_just_failed).count();
        let unharmed = self
            .disks
            .iter()
            .filter(|disk| disk.is_started && !has_just_failed(disk));
        if failed > unharmed.count().max(1) {
            for disk in &mut self.disks {
                disk.failures.retain(|at| now - at > AT_ONCE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(disk_count: usize) -> RestartPolicy {
        let mut policy = RestartPolicy::new(disk_count, String::new());
        for index in 0..disk_count {
            restart(&mut policy, index);
        }
        policy
    }

    fn restart(policy: &mut RestartPolicy, index: usize) {
        policy.heard(index);
        policy.started(index, false);
    }

    fn fail(policy: &mut RestartPolicy, index: usize) {
        restart(policy, index);
        policy.ended(index, Some(IdleCause::Failed));
    }

    /// The number of ticks until this is due.
    fn ticks_until(policy: &mut RestartPolicy, wanted: (usize, Due)) -> u64 {
        (1..HOUR).find(|_| policy.tick().contains(&wanted)).expect("it is due")
    }

    #[test]
    fn only_a_whole_timeout_of_silence_kills() {
        let mut policy = running(2);
        for _ in 0..MINUTE {
            assert_eq!(policy.tick(), []);
            policy.heard(1);
        }
        assert!(policy.is_late(0) && !policy.is_late(1));
        assert_eq!(policy.tick(), [(0, Due::Kill)]);
    }

    #[test]
    fn a_failed_worker_restarts_soon_and_an_idle_directory_is_tried_once_a_minute() {
        let mut policy = running(1);
        policy.ended(0, Some(IdleCause::Failed));
        assert_eq!(ticks_until(&mut policy, (0, Due::Try)), 1);
        for _ in 0..5 {
            policy.heard(0);
            policy.ended(0, Some(IdleCause::NotMounted));
            assert_eq!(ticks_until(&mut policy, (0, Due::Try)), MINUTE);
        }
        assert!(!policy.is_retired(0), "an inspection that finds nothing is no failure");
    }

    #[test]
    fn for_a_minute_after_a_mount_an_idle_directory_is_tried_in_every_tick() {
        let mut policy = RestartPolicy::new(1, String::new());
        for attempt in 0..=MINUTE {
            policy.ended(0, Some(IdleCause::NotMounted));
            policy.note_mounts("/mnt/d1".to_owned());
            let expected = if attempt < MINUTE { 1 } else { MINUTE };
            assert_eq!(ticks_until(&mut policy, (0, Due::Try)), expected);
        }
    }

    #[test]
    fn three_failures_in_an_hour_retire_a_disk_until_an_empty_one_comes() {
        let mut policy = running(4);
        for _ in 0..FAILURES_MAX {
            assert!(!policy.is_retired(0));
            fail(&mut policy, 0);
            policy.now += HOUR / 2;
        }
        policy.now += 100 * HOUR;
        policy.ended(0, Some(IdleCause::Retired));
        assert!(policy.is_retired(0));
        policy.started(0, true);
        assert!(!policy.is_retired(0));
    }

    #[test]
    fn rare_failures_full_disks_and_requested_restarts_retire_nothing() {
        let mut policy = running(4);
        for _ in 0..10 {
            fail(&mut policy, 0);
            for cause in [None, Some(IdleCause::Full)] {
                restart(&mut policy, 1);
                policy.ended(1, cause);
            }
            assert!(!policy.is_retired(0) && !policy.is_retired(1));
            policy.now += HOUR / 2 + 1;
        }
    }

    #[test]
    fn failures_of_most_workers_at_once_do_not_count_but_those_of_half_do() {
        for (failing, is_retired) in [(2, true), (3, false), (4, false)] {
            let mut policy = running(4);
            for _ in 0..FAILURES_MAX {
                (0..4).for_each(|index| restart(&mut policy, index));
                for index in 0..failing {
                    policy.ended(index, Some(IdleCause::Hung));
                    policy.now += 1;
                }
                policy.now += 5 * MINUTE;
            }
            assert!(
                (0..failing).all(|index| policy.is_retired(index) == is_retired),
                "{failing}"
            );
        }
    }

    #[test]
    fn the_last_worker_is_not_most_workers() {
        let mut policy = running(1);
        (0..FAILURES_MAX).for_each(|_| fail(&mut policy, 0));
        assert!(policy.is_retired(0));
    }
}

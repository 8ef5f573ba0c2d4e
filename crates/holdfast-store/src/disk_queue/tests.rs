//! The shares of both classes on a disk that serves one call at a time, in simulated time.

use std::collections::VecDeque;
use std::time::Duration;

use super::share::{AccessId, DiskShare, Lane};

const TICK: Duration = Duration::from_micros(100);
const TICKS: u32 = 300_000;

/// Threads that each repeat one job without a pause.
#[derive(Clone, Copy)]
struct Users {
    lane: Option<Lane>,
    count: u32,
    call_ticks: u32,
    calls: u32,
}

const fn users(lane: Option<Lane>, count: u32, call_ms: u32) -> Users {
    Users {
        lane,
        count,
        call_ticks: 10 * call_ms,
        calls: 1,
    }
}

const REBUILD: Users = users(Some(Lane::Read), 16, 14);
const SCRUB: Users = users(Some(Lane::Scrub), 1, 57);
const WRITES: Users = users(Some(Lane::Write), 1, 70);
const SWEEP: Users = Users {
    calls: 20,
    ..users(Some(Lane::Load), 1, 10)
};

/// The part of the disk's time that each group gets, and the most jobs that the disk had at once in the second half.
fn run(share: &mut DiskShare, groups: &[Users]) -> (Vec<f64>, usize) {
    let (mut groups, mut parts, mut depth) = (groups.to_vec(), vec![0.0; groups.len()], 0);
    // Each job with its group and the ticks that it still needs.
    let mut disk: VecDeque<(AccessId, usize, u32)> = VecDeque::new();
    for tick in 0..TICKS {
        for (index, group) in groups.iter_mut().enumerate() {
            while group.count > 0
                && let Some(id) = share.try_begin(TICK * tick, group.lane)
            {
                group.count -= 1;
                disk.push_back((id, index, group.calls * group.call_ticks));
            }
        }
        if tick > TICKS / 2 {
            depth = depth.max(disk.len());
        }
        let (id, index, left) = disk.front_mut().expect("the disk never idles while work waits");
        parts[*index] += 1.0 / f64::from(TICKS);
        *left -= 1;
        if *left == 0 {
            share.end(TICK * (tick + 1), *id);
            groups[*index].count += 1;
            disk.pop_front();
        } else if left.is_multiple_of(groups[*index].call_ticks) {
            disk.rotate_left(1);
        }
    }
    (parts, depth)
}

fn without_queue() -> DiskShare {
    let mut share = DiskShare::default();
    share.is_stopped = true;
    share
}

#[test]
fn hard_disk_figure_background_work_gets_a_fifth_while_clients_wait() {
    for clients in [1, 4, 32] {
        let groups = [users(None, clients, 14), REBUILD, SCRUB, WRITES, SWEEP];
        let (parts, _) = run(&mut DiskShare::default(), &groups);
        let (part, unqueued) = (1.0 - parts[0], 1.0 - run(&mut without_queue(), &groups).0[0]);
        println!(
            "figure: load | background work's part of a disk with {clients} waiting reads | {part:.2} | at most 0.23 | {unqueued:.2} without the queue"
        );
        assert!((0.17..=0.23).contains(&part) && unqueued > 0.4, "{parts:?}");
        assert!(parts.iter().all(|part| *part > 0.005), "no lane starves: {parts:?}");
    }
}

#[test]
fn each_kind_of_background_work_gets_the_fifth_if_it_is_alone() {
    for work in [REBUILD, SCRUB, WRITES, SWEEP] {
        let (parts, _) = run(&mut DiskShare::default(), &[users(None, 2, 11), work]);
        assert!((0.17..=0.23).contains(&parts[1]), "{:?}: {parts:?}", work.lane);
    }
}

#[test]
fn without_clients_it_gets_all_and_keeps_the_queue_of_the_kernel_short() {
    assert_eq!(run(&mut DiskShare::default(), &[REBUILD]).1, 2);
}

#[test]
fn a_fast_disk_holds_nothing_back() {
    let groups = [users(None, 8, 0), REBUILD].map(|group| Users { call_ticks: 1, ..group });
    let mut share = DiskShare::default();
    assert_eq!(run(&mut share, &groups), run(&mut without_queue(), &groups));
    assert_eq!(share.yielded, Duration::ZERO);
}

#[test]
fn a_read_that_is_held_back_is_no_slow_read_and_passes_a_client_that_hangs() {
    let (mut share, at) = (DiskShare::default(), Duration::from_secs);
    share.try_begin(at(0), None).expect("a client");
    let long = share.try_begin(at(0), Some(Lane::Load)).expect("nobody waits yet");
    share.end(at(60), long);
    assert_eq!(share.try_begin(at(60), Some(Lane::Read)), None);
    assert_eq!(share.oldest_in(Lane::Read), None);
    assert!(share.try_begin(at(63), Some(Lane::Read)).is_some());
    assert_eq!((share.oldest_in(Lane::Read), share.yielded), (Some(at(63)), at(3)));
}

#[test]
fn only_the_first_access_after_a_pause_may_wake_the_disk() {
    let seconds = Duration::from_secs;
    let mut share = DiskShare::new(Some(seconds(30)));
    for (begun_s, ended_s, awake_from_s) in [
        (5, 6, None),
        (40, 55, Some(70)),
        (60, 100, Some(70)),
        (130, 131, Some(160)),
    ] {
        let access = share.try_begin(seconds(begun_s), None).expect("a client never waits");
        assert_eq!(
            (share.awake_from, share.idle_since()),
            (awake_from_s.map(seconds), None)
        );
        share.end(seconds(ended_s), access);
    }
}

#[test]
fn only_a_recent_slow_access_of_a_client_counts_as_a_wait() {
    let (at, mut share) = (Duration::from_millis, DiskShare::default());
    for (begun_ms, took_ms, lane, expected) in [
        (0, 1, None, false),
        (10, 50, Some(Lane::Read), false),
        (100, 20, None, true),
    ] {
        let access = share.try_begin(at(begun_ms), lane).expect("the disk is free");
        share.end(at(begun_ms + took_ms), access);
        assert_eq!(share.have_clients_waited(at(begun_ms + took_ms), at(5_000)), expected);
    }
    assert!(share.have_clients_waited(at(5_000), at(5_000)) && !share.have_clients_waited(at(6_000), at(5_000)));
}

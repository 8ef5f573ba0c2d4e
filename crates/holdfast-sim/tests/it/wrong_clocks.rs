//! A clock that was far ahead and is corrected leaves nothing behind that makes nodes refuse writes
//! (rule S4).

use holdfast_core::wire::request::{Answer, Get, Request, WantedBodies};

use crate::small_cluster::{BEGINNING_MS, SmallCluster, key, put, settings};

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

struct Clients {
    cluster: SmallCluster,
    asked: u128,
}

impl Clients {
    fn of(count: u64) -> Self {
        Self {
            cluster: SmallCluster::new(count),
            asked: 0,
        }
    }

    /// Two nodes whose clocks are right again. The first one wrote `k` alone while its clock was
    /// ahead.
    fn with_a_key_ahead(ahead_ms: i64) -> Self {
        let mut clients = Self::of(2);
        clients.cluster.set_clock(0, ahead_ms);
        clients.cluster.part(0, 1);
        clients.must_put(0, 1, "k");
        clients.cluster.set_clock(0, 0);
        clients.cluster.join(0, 1);
        clients.cluster.pass_ms(30_000);
        clients
    }

    fn put(&mut self, at: usize, w: u8, name: &str) -> Answer {
        self.asked += 1;
        self.cluster.ask_as(self.asked, at, put(settings(w), key(name)))
    }

    fn must_put(&mut self, at: usize, w: u8, name: &str) {
        let answer = self.put(at, w, name);
        assert!(matches!(answer, Answer::Put(_)), "{name} through {at}: {answer:?}");
    }

    /// The tick of a put that must succeed, relative to the beginning of the test.
    fn tick_ms(&mut self, at: usize, w: u8, name: &str) -> i64 {
        match self.put(at, w, name) {
            Answer::Put(done) => done.dot.tick.millis() as i64 - BEGINNING_MS as i64,
            answer => panic!("{name} through {at}: {answer:?}"),
        }
    }

    /// The number of siblings in a read of all copies.
    fn siblings(&mut self, at: usize, name: &str) -> usize {
        let get = Get {
            settings: settings(2),
            key: key(name),
            r: Some(3),
            bodies: WantedBodies::Newest,
            version: None,
        };
        match self.cluster.ask(at, Request::Get(get)) {
            Answer::Got(got) => got.record.siblings().len(),
            answer => panic!("{name} through {at}: {answer:?}"),
        }
    }
}

#[test]
fn a_node_alone_goes_on_when_its_clock_is_set_back() {
    for ahead_ms in [HOUR_MS, YEAR_MS] {
        let mut clients = Clients::of(1);
        clients.cluster.set_clock(0, ahead_ms);
        clients.must_put(0, 1, "old");
        clients.cluster.set_clock(0, 0);
        clients.must_put(0, 1, "old");
        clients.must_put(0, 1, "new");
        clients.cluster.restart(0);
        clients.must_put(0, 1, "newer");
        clients.must_put(0, 1, "new");
    }
}

#[test]
fn a_node_that_started_ahead_writes_with_all_once_it_is_right() {
    for ahead_ms in [HOUR_MS, YEAR_MS] {
        let mut clients = Clients::of(3);
        clients.cluster.set_clock(0, ahead_ms);
        clients.cluster.restart(0);
        clients.cluster.pass_ms(30_000);
        clients.must_put(0, 3, "while it was ahead");
        clients.cluster.set_clock(0, 0);
        clients.must_put(0, 3, "at once");
        clients.cluster.pass_ms(30_000);
        clients.must_put(0, 3, "a little later");
        clients.cluster.restart(0);
        clients.cluster.pass_ms(30_000);
        clients.must_put(0, 3, "after another start");
        clients.must_put(0, 3, "while it was ahead");
    }
}

/// With two clocks, nobody can tell which one is wrong.
#[test]
fn what_one_of_two_wrote_ahead_of_the_other_can_be_replaced() {
    for ahead_ms in [HOUR_MS, YEAR_MS] {
        let mut clients = Clients::with_a_key_ahead(ahead_ms);
        clients.must_put(1, 2, "k");
        clients.must_put(0, 2, "k");
        clients.must_put(0, 2, "new");
        clients.cluster.restart(0);
        clients.cluster.pass_ms(30_000);
        clients.must_put(0, 2, "newer");
        clients.must_put(1, 2, "k");
        assert_eq!(clients.siblings(1, "k"), 1);
    }
}

#[test]
fn what_a_node_wrote_alone_and_ahead_refuses_nobody_else() {
    for ahead_ms in [HOUR_MS, YEAR_MS] {
        let mut clients = Clients::of(3);
        clients.cluster.set_clock(0, ahead_ms);
        clients.cluster.part(0, 1);
        clients.cluster.part(0, 2);
        clients.cluster.pass_ms(30_000);
        let _ = clients.put(0, 1, "k");
        let _ = clients.put(0, 2, "k");
        clients.cluster.join(0, 1);
        clients.cluster.join(0, 2);
        clients.cluster.pass_ms(30_000);
        clients.must_put(1, 3, "k");
        clients.cluster.set_clock(0, 0);
        clients.cluster.pass_ms(30_000);
        for at in 0..3 {
            clients.must_put(at, 3, "k");
        }
        assert_eq!(clients.siblings(1, "k"), 1);
    }
}

/// After writing such a key, a node must not begin the lives of other keys in the future. Nothing
/// of them could be collected, and nodes that consider its clock wrong would refuse them.
#[test]
fn a_key_from_the_future_leaves_others_in_the_present() {
    let mut clients = Clients::with_a_key_ahead(YEAR_MS);
    assert!(clients.tick_ms(1, 2, "k") >= YEAR_MS, "above what it replaces");
    assert!(clients.tick_ms(1, 2, "new") < HOUR_MS);
}

/// A node whose clock is ahead writes while it reaches only one other node, so that nobody can tell
/// which clock is wrong. All its later lives are above that one. It leaves writes to the others
/// until it has restarted, and waits for its turn to do so.
#[test]
fn a_node_whose_clock_was_ahead_in_this_run_hands_its_writes_over_and_starts_again() {
    let mut clients = Clients::of(3);
    clients.cluster.set_clock(2, YEAR_MS);
    clients.cluster.restart_alone(2);
    clients.cluster.join(0, 2);
    clients.cluster.pass_ms(10_000);
    let _ = clients.put(2, 2, "ahead");
    clients.cluster.set_clock(2, 0);
    clients.cluster.join(1, 2);
    clients.cluster.pass_ms(15_000);
    let starts = clients.cluster.starts;
    for name in ["a", "b", "c"] {
        let ahead_ms = clients.tick_ms(2, 2, name);
        assert!(ahead_ms < HOUR_MS, "{name} lies {ahead_ms} ms ahead");
    }
    assert_eq!(clients.cluster.starts, starts, "not its turn yet");
    clients.cluster.part(0, 1);
    clients.cluster.part(1, 2);
    clients.cluster.pass_ms(60_000);
    assert_eq!(clients.cluster.starts, starts, "not while another is away");
    clients.cluster.join(0, 1);
    clients.cluster.join(1, 2);
    clients.cluster.pass_ms(60_000);
    assert_eq!(clients.cluster.starts, starts + 1, "once is enough");
    assert!(clients.tick_ms(2, 2, "d") < HOUR_MS);
}

/// One wrong time server may serve all nodes. After it is corrected, each node has lives in the
/// future, and would have to leave its writes to the others.
#[test]
fn a_cluster_whose_clocks_were_all_ahead_takes_new_keys_again() {
    for count in [2, 3, 5] {
        let mut clients = Clients::of(count);
        let all = 0..count as usize;
        all.clone().for_each(|at| clients.cluster.set_clock(at, HOUR_MS));
        clients.cluster.pass_ms(30_000);
        all.clone().for_each(|at| clients.must_put(at, 2, &format!("old{at}")));
        all.clone().for_each(|at| clients.cluster.set_clock(at, 0));
        let first = clients.cluster.starts;
        for _ in 0..90 {
            let before = clients.cluster.starts;
            clients.cluster.pass_ms(1_000);
            assert!(clients.cluster.starts <= before + 1, "one after another");
        }
        assert!(
            clients.cluster.starts > first,
            "who began lives ahead of time starts again"
        );
        for at in all {
            assert!(clients.tick_ms(at, 2, &format!("new{at}")) < HOUR_MS);
            clients.must_put(at, 2, &format!("old{at}"));
        }
    }
}

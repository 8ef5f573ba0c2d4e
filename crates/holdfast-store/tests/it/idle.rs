//! Threads and caches return memory when the engine becomes idle.

use std::thread;
use std::time::{Duration, Instant};

use holdfast_core::types::storage::Space;
use holdfast_store::Options;
use parking_lot::Mutex;

use crate::subject::{OnDisk, Subject, chunk};

/// The names of threads that called back.
static GAVE_BACK: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn give_back() {
    let name = thread::current().name().unwrap_or_default().to_owned();
    GAVE_BACK.lock().push(name);
}

/// How often threads with this name have called back. Waits some seconds for the expected number.
fn count_of(name: &str, expected: usize) -> usize {
    let begun = Instant::now();
    loop {
        let names = GAVE_BACK.lock();
        let count = names.iter().filter(|gave| *gave == name).count();
        if count >= expected || begun.elapsed() > Duration::from_secs(10) {
            return count;
        }
        drop(names);
        thread::sleep(Duration::from_millis(1));
    }
}

fn rest(store: &OnDisk) {
    store.engine.as_ref().expect("open").enter_idle();
}

#[test]
fn threads_that_worked_give_back_once() {
    let mut store = OnDisk::with_options(
        "rest",
        Options {
            on_idle: give_back,
            ..Options::default()
        },
    );
    rest(&store);
    let (header, body) = chunk(1, 40_000);
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    for _ in 0..3 {
        rest(&store);
    }
    assert_eq!(count_of("store-append", 1), 1);
    assert_eq!(store.read_chunk(&header, 0, u32::MAX), Ok(Some(body.clone())));
    for _ in 0..3 {
        rest(&store);
    }
    assert_eq!(count_of("store-read", 1), 1);
    let (header, body) = chunk(2, 40_000);
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    rest(&store);
    assert_eq!(count_of("store-append", 2), 2);
    assert_eq!(count_of("store-read", 1), 1, "nothing was read");
}

#[test]
fn the_caches_are_emptied() {
    let mut store = OnDisk::new("rest-caches");
    let value = "v".repeat(10_000);
    for key in (0..100).map(|number| number.to_string()) {
        store.put(Space::Rows, &key, &value);
        assert_eq!(store.get(Space::Rows, &key).as_ref(), Some(&value));
    }
    assert!(store.engine().statistics().cache_used_bytes >= 1_000_000);
    rest(&store);
    assert!(store.engine().statistics().cache_used_bytes < 300_000);
}

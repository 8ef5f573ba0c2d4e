//! Checks what a node needs of its machine: a plausible clock, and enough open files.

use holdfast_node::clock::unix_s;
use holdfast_terminal::failure::Failure;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// The earliest plausible clock: 2026-01-01. No version of Holdfast is older.
const CLOCK_SECONDS_MIN: u64 = 1_767_225_600;
/// The latest plausible clock: 2100-01-01. A write from the far future would win over all others until then (rule D1).
const CLOCK_SECONDS_MAX: u64 = 4_102_444_800;

/// The limit of open files that a node asks for: ample for the connections of clients and nodes, and for the store.
const OPEN_FILES_WANTED: u64 = 65_536;
/// A node warns if it may open fewer files than this, because it may run short of connections under load.
const OPEN_FILES_MIN: u64 = 8_192;

pub fn check_clock() -> Result<(), Failure> {
    check_seconds(unix_s())
}

fn check_seconds(seconds: u64) -> Result<(), Failure> {
    if (CLOCK_SECONDS_MIN..CLOCK_SECONDS_MAX).contains(&seconds) {
        return Ok(());
    }
    Err(Failure::new(
        format!("the clock of this machine is wrong: it says {seconds} seconds since 1970"),
        "set the clock, and keep it right: timedatectl set-ntp true",
    ))
}

/// Raises the limit of open files, which is often 1,024, to what a busy node needs. Returns the new
/// limit.
pub fn raise_open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let hard = limit.maximum.unwrap_or(OPEN_FILES_WANTED);
    let wanted = OPEN_FILES_WANTED.min(hard);
    if limit.current.is_some_and(|current| current < wanted) {
        let _ = setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(wanted),
                maximum: limit.maximum,
            },
        );
    }
    let now = open_files_max();
    if now < OPEN_FILES_MIN {
        warn!(
            limit = now,
            "this process may open few files at a time: raise the limit (LimitNOFILE in systemd, `ulimit -n` in a shell)"
        );
    }
    now
}

pub fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_clocks_are_refused() {
        check_clock().expect("the clock of this machine is set");
        assert!(check_seconds(0).is_err());
        assert!(check_seconds(CLOCK_SECONDS_MIN - 1).is_err());
        assert!(check_seconds(CLOCK_SECONDS_MAX).is_err());
    }
}

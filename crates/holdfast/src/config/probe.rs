//! Reads from several data directories at once, of which any may hang.
//!
//! A system call on a dead disk cannot be interrupted. So each directory gets a thread, and a
//! thread that does not answer in time is left behind.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long a command waits for a data directory to answer. A hard disk may need most of this time to spin up.
pub const TIMEOUT: Duration = Duration::from_secs(15);

/// Calls `read` on all paths concurrently. A path's result is `None` if its call has not returned within `timeout`.
pub fn each_within<T: Send + 'static>(paths: &[PathBuf], timeout: Duration, read: fn(&Path) -> T) -> Vec<Option<T>> {
    let mut results: Vec<Option<T>> = paths.iter().map(|_| None).collect();
    for (index, result) in answers_within(paths, timeout, read) {
        results[index] = Some(result);
    }
    results
}

/// Calls `read` on all paths concurrently, and yields each path's index and result as they arrive, until `timeout`.
pub fn answers_within<T: Send + 'static>(
    paths: &[PathBuf],
    timeout: Duration,
    read: fn(&Path) -> T,
) -> impl Iterator<Item = (usize, T)> + use<T> {
    let (sender, answers) = mpsc::channel();
    for (index, path) in paths.iter().cloned().enumerate() {
        let sender = sender.clone();
        // A directory whose thread cannot start counts as one that does not answer.
        let _ = std::thread::Builder::new().name("probe".to_owned()).spawn(move || {
            let _ = sender.send((index, read(&path)));
        });
    }
    let deadline = Instant::now() + timeout;
    std::iter::from_fn(move || {
        answers
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            .ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hangs_on_dead(path: &Path) -> usize {
        while path == Path::new("dead") {
            std::thread::park();
        }
        path.as_os_str().len()
    }

    #[test]
    fn a_directory_that_hangs_holds_up_no_other() {
        let (paths, long) = (["dead", "a", "bb"].map(PathBuf::from), Duration::from_secs(3_600));
        let mut answers: Vec<_> = answers_within(&paths, long, hangs_on_dead).take(2).collect();
        answers.sort_unstable();
        assert_eq!(answers, [(1, 1), (2, 2)]);
        assert_eq!(each_within(&paths[1..], long, hangs_on_dead), [Some(1), Some(2)]);
        assert_eq!(each_within(&paths[..1], Duration::ZERO, hangs_on_dead), [None]);
    }
}

//! Finds the process that runs a node, and never mistakes another process for it.
//!
//! A process id is not enough, because the system uses it again, and `dev stop` must not signal
//! another process. So the node's file also has the start time of the process (field 22 of
//! `/proc/PID/stat`) and the id of the boot, and the command line of the process must name the
//! node's configuration file. The program file is not compared, because it may have been rebuilt
//! since.
//!
//! **Weak**: the id could be used again between the check and the signal. The system hands out ids
//! in turn, so it would need a full cycle of them in microseconds.

use std::path::Path;

use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use crate::dev::node::DevNode;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct NodeProcess {
    pub pid: i32,
    /// When the process started, in clock ticks since boot.
    pub start_ticks: u64,
    pub boot_id: String,
}

impl NodeProcess {
    /// Identifies the running process `pid`. Returns `None` if there is no such process.
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self {
            pid,
            start_ticks: start_ticks(pid)?,
            boot_id: boot_id(),
        })
    }

    /// Whether the process still runs the node with this configuration. A node that restarts by
    /// itself has no command line for a moment, while the kernel loads the program again.
    pub fn runs(&self, config: &Path) -> bool {
        self.boot_id == boot_id()
            && start_ticks(self.pid) == Some(self.start_ticks)
            && command_line(self.pid).is_some_and(|line| line.is_empty() || names_config(&line, config))
    }

    /// Sends a signal. A process that has ended is ignored.
    pub fn signal(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.pid) {
            let _ = kill_process(pid, signal);
        }
    }
}

impl DevNode {
    /// The node's running process, or `None` if the node is stopped.
    pub fn process(&self) -> Option<NodeProcess> {
        self.last_process().filter(|process| process.runs(&self.config()))
    }

    /// The process that was started last for this node. It may have ended.
    pub fn last_process(&self) -> Option<NodeProcess> {
        serde_json::from_str(&std::fs::read_to_string(self.dir.join("process.json")).ok()?).ok()
    }

    pub fn write_process(&self, process: &NodeProcess) -> Result<(), Failure> {
        let text = serde_json::to_string(process).map_err(|error| {
            Failure::new(
                format!("the id of the process cannot be written: {error}"),
                "report this as a bug",
            )
        })?;
        write_secret(&self.dir.join("process.json"), &text)
    }
}

fn start_ticks(pid: i32) -> Option<u64> {
    parse_start_ticks(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Reads the start time from the text of `/proc/PID/stat`, or returns `None` if the process has ended. A zombie counts
/// as ended only once its other threads have, because until then it holds its ports and its data directory.
///
/// Fields are counted from the last `)`, because the program's name may itself contain spaces and parentheses.
fn parse_start_ticks(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    // State, thread count and start time are fields 3, 20 and 22 of `/proc/PID/stat`.
    let (state, threads, start_ticks) = (fields.next()?, fields.nth(16)?, fields.nth(1)?);
    if matches!(state, "Z" | "X" | "x") && matches!(threads, "0" | "1") {
        return None;
    }
    start_ticks.parse().ok()
}

fn command_line(pid: i32) -> Option<Vec<u8>> {
    std::fs::read(format!("/proc/{pid}/cmdline")).ok()
}

/// Whether a command line runs `server` with `config`. An emulator such as qemu-user may put its own arguments first.
fn names_config(command_line: &[u8], config: &Path) -> bool {
    let mut arguments = command_line.split(|byte| *byte == 0).skip(1);
    let config = config.as_os_str().as_encoded_bytes();
    arguments.any(|argument| argument == b"server") && arguments.any(|argument| argument == config)
}

fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .unwrap_or_default()
        .trim()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_ticks_are_found_behind_odd_names() {
        let tail = "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 1 18 4711 20 21";
        assert_eq!(parse_start_ticks(&format!("42 (holdfast) S {tail}")), Some(4711));
        assert_eq!(parse_start_ticks(&format!("42 (a) S (b c) R {tail}")), Some(4711));
        assert_eq!(parse_start_ticks(&format!("42 (holdfast) Z {tail}")), None);
        assert_eq!(parse_start_ticks("42 (holdfast) S 1 2"), None);
        assert_eq!(parse_start_ticks(""), None);
    }

    /// A start right after `kill -9` once found the node's port in use, because a thread was still in a sync.
    #[test]
    fn a_zombie_runs_until_its_last_thread_has_ended() {
        let stat = "42 (holdfast) Z 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 2 18 4711 20 21";
        assert_eq!(parse_start_ticks(stat), Some(4711));
    }

    #[test]
    fn only_a_server_with_this_configuration_is_ours() {
        let config = Path::new("/d/node-0/config.toml");
        assert!(names_config(
            b"/bin/holdfast\0server\0--config\0/d/node-0/config.toml\0",
            config
        ));
        assert!(!names_config(
            b"/bin/holdfast\0server\0--config\0/d/node-1/config.toml\0",
            config
        ));
        assert!(!names_config(b"vim\0/d/node-0/config.toml\0", config));
        assert!(!names_config(b"", config));
    }

    /// Under qemu-user, `dev` took its running nodes for ended, so `dev stop` left them running.
    #[test]
    fn an_emulated_server_is_ours() {
        let line = b"/bin/qemu-aarch64\0/bin/holdfast\0holdfast\0server\0--config\0/d/config.toml\0";
        assert!(names_config(line, Path::new("/d/config.toml")));
    }

    #[test]
    fn this_process_is_itself_but_no_node() {
        let pid = i32::try_from(std::process::id()).expect("a pid");
        let name = NodeProcess::of(pid).expect("it runs");
        assert_eq!(NodeProcess::of(pid), Some(name.clone()));
        assert!(!name.runs(Path::new("/d/node-0/config.toml")));
    }

    #[test]
    fn a_process_that_ended_is_not_found() {
        let mut child = std::process::Command::new("true").spawn().expect("starts");
        let pid = i32::try_from(child.id()).expect("a pid");
        let name = NodeProcess {
            pid,
            start_ticks: 1,
            boot_id: boot_id(),
        };
        child.wait().expect("ends");
        assert_eq!(NodeProcess::of(pid), None);
        assert!(!name.runs(Path::new("/x")));
    }
}

//! Restarts this program in the same process, when its store was set aside (rule S1), its clock was
//! far ahead (rule S4), or its disk was full.
//!
//! A new program image surely drops every connection, thread and open file of the old store, and
//! the supervisor of the process does not see it end.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use holdfast_terminal::failure::Failure;

/// Returns only if it fails.
pub fn restart() -> Failure {
    let program = match std::env::current_exe() {
        // Another version was installed in its place. This one runs on until an operator starts
        // that.
        Ok(program) if !program.exists() => PathBuf::from("/proc/self/exe"),
        Ok(program) => program,
        Err(error) => {
            return Failure::io("this node must restart, and cannot find its own program", &error)
                .with_advice("start this node");
        }
    };
    super::logging::flush();
    let error = Command::new(program).args(std::env::args_os().skip(1)).exec();
    Failure::io("this node must restart, and its program cannot be started", &error).with_advice("start this node")
}

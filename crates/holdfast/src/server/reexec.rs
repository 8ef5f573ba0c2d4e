//! Restarts this program in the same process, when its store was set aside (rule S1), its clock was
//! far ahead (rule S4), or its disk was full.
//!
//! A new program image surely drops every connection, thread and open file of the old store, and
//! the supervisor of the process does not see it end.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_terminal::failure::Failure;

/// The running program, even if a package upgrade has put another version at its path.
pub fn own_program() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() {
        Ok(running.to_owned())
    } else {
        std::env::current_exe()
    }
}

/// Replaces this process with a fresh run of the program. Returns only if that fails.
pub fn restart() -> Failure {
    let program = match std::env::current_exe() {
        // If an upgrade has replaced the program's file, reruns the old version until an operator starts the new one.
        Ok(program) if !program.exists() => PathBuf::from("/proc/self/exe"),
        Ok(program) => program,
        Err(error) => {
            return Failure::io("this node must restart, and cannot find its own program", &error)
                .with_advice("start this node");
        }
    };
    super::logging::flush();
    // Keeps `argv[0]`, because the name under which the program was called may decide how it reads its arguments.
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    let error = Command::new(program).arg0(name).args(words).exec();
    Failure::io("this node must restart, and its program cannot be started", &error).with_advice("start this node")
}

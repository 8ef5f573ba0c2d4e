//! A temporary directory, free ports, and the program.

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU16, Ordering};

/// The directory of a test, removed at its end.
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-it-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).expect("a temporary directory");
        Self(path)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::write(&path, text).expect("writes");
        path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The program, without settings from the environment.
pub fn holdfast() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    for (name, _) in std::env::vars() {
        if ["HOLDFAST_", "AWS_", "MINIO_", "NOTIFY_SOCKET"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            command.env_remove(name);
        }
    }
    // Without a terminal, the server would log JSON and print its failure as JSON.
    command.env("HOLDFAST_LOG_FORMAT", "plain");
    command
}

pub fn run(arguments: &[&str]) -> Output {
    holdfast().args(arguments).output().expect("the executable starts")
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Ten free ports for each node, below the range that the kernel uses for outgoing connections.
pub fn port_base(nodes: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let start = 12_000 + u16::try_from(std::process::id() % 100).expect("small") * 100;
    loop {
        let base = start + NEXT.fetch_add(10 * nodes, Ordering::Relaxed);
        let free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if (0..nodes).all(|node| (0..3).all(|port| free(base + 10 * node + port))) {
            return base;
        }
    }
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

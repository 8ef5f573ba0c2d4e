//! Finds the node that runs on this machine, by the settings of that node.
//!
//! Commands that run beside a node (`docker exec`, `kubectl exec`, a shell with the same
//! environment) read the same environment and configuration file as the node, and the keys and ports
//! in its data directory. So they need no flags.
//!
//! Of several directories, any may hang or hold outdated secrets. So one with a running worker is
//! preferred: a worker keeps these files current.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Parser;
use holdfast_node::identity::keyring::Keyring;
use holdfast_node::identity::{NodeIdentity, is_removed};
use reqwest::Url;

use crate::config::{AUTHORITY_FILE, ServedPorts, ServerArgs, ServerConfig, load_for_client, probe};
use crate::failure::Failure;
use crate::server::data_dir::is_in_use;

/// Limits how much of a key or token file is used. Real ones are far shorter.
const FILE_BYTES_MAX: usize = 4096;

/// The settings of a server without flags.
#[derive(Parser)]
struct EnvironmentSettings {
    #[command(flatten)]
    server: ServerArgs,
}

pub struct LocalNode {
    config: ServerConfig,
    ports: ServedPorts,
}

impl LocalNode {
    /// Uses the environment, and a configuration file from the argument or the environment.
    /// `data` goes before both.
    pub fn find(file: Option<PathBuf>, data: Option<Vec<PathBuf>>) -> Result<Self, Failure> {
        let parsed = EnvironmentSettings::try_parse_from(["holdfast"]).map_err(|error| {
            Failure::usage(
                format!(
                    "a HOLDFAST_… variable has an invalid value: {}",
                    error.to_string().trim()
                ),
                "correct the variable; `holdfast server --help` lists all settings",
            )
        })?;
        let mut server = parsed.server;
        server.config = file.or(server.config);
        server.settings.data = data.or(server.settings.data);
        let mut config = load_for_client(server)?;
        if config.needs_launcher() {
            config.data = best_directory(&config.directories)?;
        }
        Ok(Self {
            ports: ServedPorts::find(&config),
            config,
        })
    }

    /// `None` unless the environment names the data directory or configuration file of a node.
    pub fn in_environment() -> Option<&'static Self> {
        // The result is cached, or each lookup of one command would wait for a hung disk's timeout again.
        static FOUND: OnceLock<Option<LocalNode>> = OnceLock::new();
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_named = is_set("HOLDFAST_DATA") || is_set("HOLDFAST_CONFIG");
        let find = || is_named.then(|| Self::find(None, None).ok()).flatten();
        FOUND.get_or_init(find).as_ref()
    }

    pub fn rest(&self) -> Result<Url, Failure> {
        self.endpoint(self.ports.rest)
    }

    pub fn s3(&self) -> Result<Url, Failure> {
        self.endpoint(self.ports.s3)
    }

    pub fn region(&self) -> &str {
        &self.ports.region
    }

    pub fn admin_token(&self) -> Result<String, Failure> {
        Ok(self.read("admin-token")?.trim().to_owned())
    }

    /// The id and the secret.
    pub fn root_key(&self) -> Result<(String, String), Failure> {
        let text = self.read("root-key")?;
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        match (value("AWS_ACCESS_KEY_ID"), value("AWS_SECRET_ACCESS_KEY")) {
            (Some(id), Some(secret)) => Ok((id.to_owned(), secret.to_owned())),
            _ => Err(Failure::new(
                format!("{} does not hold a key", self.config.data.join("root-key").display()),
                "remove the file and restart the node, which writes it again",
            )),
        }
    }

    /// The certificates of the cluster's authority.
    pub fn authorities_pem(&self) -> Result<String, Failure> {
        let data = &self.config.data;
        let identity = NodeIdentity::load(data)?.ok_or_else(|| {
            Failure::new(
                format!("{} holds no node of a founded cluster", data.display()),
                "name the node's data directory with --data",
            )
        })?;
        Ok(Keyring::load(data, &identity)?.authorities_pem())
    }

    /// The CA file of a node that runs with `--tls-auto`. We test whether it exists, because we cannot see the
    /// node's flags.
    pub fn ca_bundle(&self) -> Option<PathBuf> {
        std::fs::canonicalize(self.config.data.join(AUTHORITY_FILE)).ok()
    }

    fn endpoint(&self, bound: SocketAddr) -> Result<Url, Failure> {
        let scheme = if self.ports.tls || self.ca_bundle().is_some() {
            "https"
        } else {
            "http"
        };
        let text = format!("{scheme}://{}", dial_address(bound));
        Url::parse(&text).map_err(|error| Failure::new(format!("{text} is not a URL: {error}"), "correct --bind"))
    }

    fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.config.data.join(name);
        let bytes = std::fs::read(&path).map_err(|error| {
            let failure = Failure::io(format!("{} cannot be read", path.display()), &error);
            match error.kind() {
                std::io::ErrorKind::NotFound => Failure {
                    advice: "check that this is the node's data directory (--data or HOLDFAST_DATA), and that its cluster is founded"
                        .to_owned(),
                    ..failure
                },
                _ => failure,
            }
        })?;
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(FILE_BYTES_MAX)]);
        Ok(text.into_owned())
    }
}

/// How well a directory can stand for the machine, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Suitability {
    RunningMember,
    StoppedMember,
    /// Reading from it gives the user an error that names the cause.
    Other,
}

fn suitability(data: &Path) -> Suitability {
    let has_secrets = std::fs::read(data.join("admin-token")).is_ok() && !is_removed(data);
    match (has_secrets, is_in_use(data)) {
        (true, true) => Suitability::RunningMember,
        (true, false) => Suitability::StoppedMember,
        (false, _) => Suitability::Other,
    }
}

fn best_directory(directories: &[PathBuf]) -> Result<PathBuf, Failure> {
    let mut answers = Vec::new();
    for (index, suitability) in probe::answers_within(directories, probe::TIMEOUT, suitability) {
        answers.push((suitability, index));
        if suitability == Suitability::RunningMember {
            break;
        }
    }
    let (_, index) = answers.into_iter().min().ok_or_else(|| {
        Failure::new(
            format!("none of the {} data directories answers", directories.len()),
            "check the kernel's log for errors of the disks or their controller",
        )
    })?;
    Ok(directories[index].clone())
}

/// The address to connect to, for a port that may listen on all interfaces.
fn dial_address(bound: SocketAddr) -> SocketAddr {
    let ip = match bound.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    SocketAddr::new(ip, bound.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_a_running_worker_is_preferred() {
        let root = std::env::temp_dir().join(format!("holdfast-local-{}", std::process::id()));
        let directories = ["missing", "stopped", "running"].map(|name| root.join(name));
        for member in &directories[1..] {
            std::fs::create_dir_all(member).expect("makes");
            std::fs::write(member.join("admin-token"), "token").expect("writes");
        }
        assert_eq!(best_directory(&directories).as_ref(), Ok(&directories[1]));
        let _running = crate::server::data_dir::DataDir::open(&directories[2]).expect("locks");
        assert_eq!(best_directory(&directories).as_ref(), Ok(&directories[2]));
        std::fs::remove_dir_all(root).expect("cleans up");
    }

    #[test]
    fn whoever_listens_everywhere_is_dialled_on_loopback() {
        let shown = |bound: &str| dial_address(bound.parse().expect("an address")).to_string();
        assert_eq!(shown("0.0.0.0:9001"), "127.0.0.1:9001");
        assert_eq!(shown("[::]:9001"), "[::1]:9001");
        assert_eq!(shown("192.0.2.7:1"), "192.0.2.7:1");
    }
}

//! Derives the configuration of each disk's worker from that of the machine (rule K4).
//!
//! All workers share the S3 and REST ports. Each also has two ports of its own, counted from the
//! node port, so that an operator moves all of them with `--node-bind`. A port that is taken is
//! refused and not skipped: a firewall must be able to name the ports as one range.

use std::net::SocketAddr;

use holdfast_api::http::TlsFiles;
use holdfast_terminal::failure::Failure;

use crate::config::ServerConfig;
use crate::config::resolve::{AUTO_TLS_FILE, NAME_BYTES_MAX, NODE_PORT};

/// Each disk's worker has two ports of its own: a node port and a REST port.
const PORTS_PER_DISK: usize = 2;

/// A worker's place among the directories of its launcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskPosition {
    /// The position of the worker's directory in `--data`, from 0.
    pub index: usize,
    /// The number of directories, idle ones included.
    pub count: usize,
    /// The REST port that reaches only this worker.
    pub rest_bind: SocketAddr,
    pub rest_advertise: String,
}

impl ServerConfig {
    /// Whether this process starts a worker for each directory, instead of being a node itself.
    pub fn needs_launcher(&self) -> bool {
        self.directories.len() > 1 && self.worker.is_none()
    }

    /// The REST endpoint that the layout lists for this member.
    pub fn member_rest_advertise(&self) -> &str {
        self.worker
            .as_ref()
            .map_or(&self.rest_advertise, |worker| &worker.rest_advertise)
    }

    /// The configuration of the worker for `directories[index]`.
    pub fn for_disk(&self, index: usize) -> Self {
        assert!(self.needs_launcher(), "only a launcher has workers");
        let shifted = |port: u16, by: usize| {
            u16::try_from(usize::from(port) + PORTS_PER_DISK * index + by).expect("`check_ports` has refused overflow")
        };
        let data = self.directories[index].clone();
        let (node_host, node_port) = split_port(&self.node_advertise);
        let rest_port = shifted(self.node_bind.port(), 1);
        // An advertised port other than ours belongs to a proxy or a port mapping, whose other ports we cannot know. So
        // all workers keep that endpoint, where any of them can answer for any other.
        let shared_port = format!(":{}", self.rest_bind.port());
        let rest_advertise = match self.rest_advertise.trim_end_matches('/').strip_suffix(&shared_port) {
            Some(endpoint) => format!("{endpoint}:{rest_port}"),
            None => self.rest_advertise.clone(),
        };
        let own_certificate = self.tls_auto.then(|| TlsFiles {
            certificate: data.join(AUTO_TLS_FILE),
            key: data.join(AUTO_TLS_FILE),
        });
        Self {
            data,
            name: disk_name(&self.name, index),
            node_bind: SocketAddr::new(self.node_bind.ip(), shifted(self.node_bind.port(), 0)),
            node_advertise: format!("{node_host}:{}", shifted(node_port, 0)),
            tls: own_certificate.or_else(|| self.tls.clone()),
            worker: Some(DiskPosition {
                index,
                count: self.directories.len(),
                rest_bind: SocketAddr::new(self.rest_bind.ip(), rest_port),
                rest_advertise,
            }),
            // A disk's worker process gets no configuration warnings, because its launcher logs them once for all.
            warnings: Vec::new(),
            ..self.clone()
        }
    }
}

/// Checks that the disks' ports, counted from the node port, exist and include neither the S3 nor the REST port.
pub fn check_ports(config: &ServerConfig) -> Result<(), Failure> {
    if !config.needs_launcher() {
        return Ok(());
    }
    let disk_count = config.directories.len();
    let port_count = PORTS_PER_DISK * disk_count;
    let first = usize::from(config.node_bind.port());
    let advertised = usize::from(split_port(&config.node_advertise).1);
    for (flag, port) in [("--node-bind", first), ("--node-advertise", advertised)] {
        let port_max = usize::from(u16::MAX) + 1 - port_count;
        if !(1..=port_max).contains(&port) {
            return Err(Failure::usage(
                format!("{disk_count} disks need {port_count} ports in a row, which cannot begin at port {port}"),
                format!("give {flag} a port from 1 to {port_max}"),
            ));
        }
    }
    let last = first + port_count - 1;
    for (name, flag, shared) in [
        ("S3", "--s3-bind", config.s3_bind),
        ("REST", "--rest-bind", config.rest_bind),
    ] {
        let Some(offset) = usize::from(shared.port())
            .checked_sub(first)
            .filter(|at| *at < port_count)
        else {
            continue;
        };
        let own = [config.node_bind, config.rest_bind][offset % PORTS_PER_DISK].ip();
        if own == shared.ip() || own.is_unspecified() || shared.ip().is_unspecified() {
            return Err(Failure::usage(
                format!(
                    "{disk_count} disks need the ports {first} to {last}, and the {name} port {shared} is one of them"
                ),
                format!("move the {name} port with {flag}, or the ports of the disks with --node-bind"),
            ));
        }
    }
    Ok(())
}

/// The member name of a machine's disk: `a-d1` for the first disk of the machine `a`.
fn disk_name(machine: &str, index: usize) -> String {
    name_with_suffix(machine, &format!("-d{}", index + 1))
}

/// Appends `suffix` to a node's name, and truncates the name if both would exceed the length limit.
pub fn name_with_suffix(name: &str, suffix: &str) -> String {
    let mut name = name.to_owned();
    while name.len() + suffix.len() > NAME_BYTES_MAX {
        name.pop();
    }
    name + suffix
}

fn split_port(address: &str) -> (&str, u16) {
    let split = address.rsplit_once(':');
    split
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .unwrap_or((address, NODE_PORT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resolve;

    fn machine(lines: &str) -> Result<ServerConfig, Failure> {
        resolve(toml::from_str(&format!("data = '/mnt/d{{1..12}}'\nname = 'a'\n{lines}")).expect("settings"))
    }

    #[test]
    fn a_worker_has_its_own_name_directory_and_ports_and_shares_the_rest() {
        let machine = machine("bind = '::'\nadvertise = '2001:db8::7'\ntls_auto = true").expect("valid");
        let third = machine.for_disk(2);
        assert_eq!((third.name.as_str(), third.data.to_str()), ("a-d3", Some("/mnt/d3")));
        assert_eq!(third.node_bind.to_string(), "[::]:9006");
        assert_eq!(third.node_advertise, "[2001:db8::7]:9006");
        assert_eq!(third.member_rest_advertise(), "https://[2001:db8::7]:9007");
        assert_eq!(third.console_url(), "https://[2001:db8::7]:9001/console/");
        assert_eq!((&third.host, third.s3_bind), (&machine.host, machine.s3_bind));
        assert!(machine.needs_launcher() && !third.needs_launcher());
        assert!(third.tls.expect("automatic").key.starts_with("/mnt/d3"));
        assert_eq!(third.worker.expect("a worker").rest_bind.to_string(), "[::]:9007");
        // So a node that adds disks keeps its address.
        assert_eq!(machine.for_disk(0).node_advertise, machine.node_advertise);
    }

    #[test]
    fn chosen_ports_and_addresses_are_followed() {
        for (lines, node, rest) in [
            (
                "node_bind = '127.0.0.1:7000'",
                "127.0.0.1:7002",
                "http://127.0.0.1:7003",
            ),
            ("node_advertise = 'a.org:500'", "a.org:502", "http://127.0.0.1:9005"),
            ("node_advertise = '[::1]'", "[::1]:9004", "http://127.0.0.1:9005"),
            ("rest_advertise = 'http://a:9001/'", "127.0.0.1:9004", "http://a:9005"),
            ("rest_advertise = 'https://proxy'", "127.0.0.1:9004", "https://proxy"),
        ] {
            let second = machine(lines).expect(lines).for_disk(1);
            assert_eq!((&*second.node_advertise, second.member_rest_advertise()), (node, rest));
        }
    }

    #[test]
    fn ports_that_cannot_be_counted_are_refused() {
        for (lines, cause) in [
            ("node_bind = '127.0.0.1:0'", "port 0"),
            ("node_bind = '127.0.0.1:65513'", "port 65513"),
            ("node_advertise = 'a:65535'", "port 65535"),
            ("node_bind = '127.0.0.1:8990'", "S3 port"),
            ("rest_bind = '0.0.0.0:9025'", "9002 to 9025"),
        ] {
            let failure = machine(lines).expect_err(lines);
            assert!(failure.what.contains(cause), "{failure}");
        }
        for lines in [
            "node_bind = '127.0.0.1:65512'",
            "rest_bind = '0.0.0.0:9026'",
            "s3_bind = '192.0.2.7:9010'",
        ] {
            machine(lines).expect(lines).for_disk(11);
        }
    }

    #[test]
    fn a_long_name_keeps_its_number() {
        assert_eq!(disk_name(&"é".repeat(32), 254), format!("{}-d255", "é".repeat(29)));
    }
}

//! A node of a test cluster: its directory, ports and configuration file.

use std::path::{Path, PathBuf};

use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;

use crate::dev::cluster::{DevCluster, make_dir};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DevNode {
    /// The number of the node, from 0.
    pub index: usize,
    pub dir: PathBuf,
    pub s3_port: u16,
    pub rest_port: u16,
    /// The node port of the node's first disk.
    pub node_port: u16,
    pub disk_count: usize,
    /// Whether the node is started with `--witness`.
    pub is_witness: bool,
}

/// A data directory of a node. Each is a member of the cluster.
pub struct DevDisk {
    pub path: PathBuf,
    pub node_port: u16,
    /// The REST port that reaches only this member.
    pub rest_port: u16,
}

impl DevDisk {
    pub fn has_left(&self) -> bool {
        holdfast_node::identity::is_removed(&self.path)
    }
}

/// How a node gets into the cluster.
pub enum BootstrapRole<'a> {
    Founder,
    Joiner {
        /// Node port of the founder, or of a member.
        founder: u16,
        token: &'a str,
    },
    /// The node is a member already.
    Member,
}

impl DevNode {
    pub fn name(&self) -> String {
        format!("node-{}", self.index)
    }

    pub fn config(&self) -> PathBuf {
        self.dir.join("config.toml")
    }

    pub fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    pub fn disks(&self) -> Vec<DevDisk> {
        let data = self.dir.join("data");
        if self.disk_count == 1 {
            return vec![DevDisk {
                path: data,
                node_port: self.node_port,
                rest_port: self.rest_port,
            }];
        }
        let disk = |(number, node_port): (usize, u16)| DevDisk {
            path: data.join(format!("d{number}")),
            node_port,
            rest_port: node_port + 1,
        };
        let node_ports = (self.node_port..=u16::MAX).step_by(2);
        (1..=self.disk_count).zip(node_ports).map(disk).collect()
    }

    /// The file in which a founder writes its join token.
    pub fn token_file(&self) -> PathBuf {
        self.disks()[0].path.join(crate::server::JOIN_TOKEN_FILE)
    }

    pub fn is_member(&self) -> bool {
        let has_identity = |disk: &DevDisk| holdfast_node::identity::directory(&disk.path).exists();
        self.disks().iter().any(has_identity)
    }

    pub fn has_left(&self) -> bool {
        self.disks().iter().all(DevDisk::has_left)
    }

    pub fn write_config(&self, cluster: &DevCluster, part: &BootstrapRole<'_>) -> Result<(), Failure> {
        // Creates the data directories first, because the server would expand braces in a path that does not exist.
        self.disks().iter().try_for_each(|disk| make_dir(&disk.path))?;
        write_secret(&self.config(), &self.config_text(cluster, part))
    }

    fn config_text(&self, cluster: &DevCluster, part: &BootstrapRole<'_>) -> String {
        let state = &cluster.state;
        let disks = self.disks();
        let paths: Vec<String> = disks.iter().map(|disk| disk.path.to_string_lossy().into()).collect();
        let data = match &paths[..] {
            [only] => text("data", only),
            _ => format!("data = {}", toml::Value::from(paths)),
        };
        let host = if state.are_nodes_hosts() {
            self.name()
        } else {
            "localhost".to_owned()
        };
        let mut lines = vec![
            "# Written by `holdfast dev`.".to_owned(),
            data,
            text("name", &self.name()),
            text("host", &host),
            text("s3_bind", &format!("127.0.0.1:{}", self.s3_port)),
            text("rest_bind", &format!("127.0.0.1:{}", self.rest_port)),
            text("node_bind", &format!("127.0.0.1:{}", self.node_port)),
            text("region", &state.region),
            text("root_access_key", &state.access_key),
            text("root_secret_key", &state.secret_key),
            text("admin_token", &state.admin_token),
            text("log_format", "plain"),
            // All nodes share one disk, so each declares the same capacity.
            text("capacity", "1TB"),
        ];
        if self.disk_count > 1 {
            lines.push("allow_shared_disk = true".to_owned());
        }
        if self.is_witness {
            lines.push("witness = true".to_owned());
        }
        match part {
            BootstrapRole::Founder => {
                let members: usize = (0..state.nodes).map(|index| cluster.node(index).disk_count).sum();
                lines.push(format!("found = {members}"));
            }
            BootstrapRole::Joiner { founder, token } => {
                lines.push(text("join", &format!("127.0.0.1:{founder}")));
                lines.push(text("token", token));
            }
            BootstrapRole::Member => {}
        }
        if state.tls {
            let tls = cluster.dir.join("tls");
            lines.push(text("tls_cert", &path(&tls, "node.pem")));
            lines.push(text("tls_key", &path(&tls, "node.key")));
        }
        if state.unsafe_no_sync {
            lines.push("unsafe_no_sync = true".to_owned());
        }
        // Nodes stop without delay by default, because a test cluster has no load balancer that must notice first.
        if !state.settings.iter().any(|line| line.starts_with("shutdown_delay_s")) {
            lines.push("shutdown_delay_s = 0".to_owned());
        }
        lines.extend(state.settings.iter().cloned());
        lines.push(String::new());
        lines.join("\n")
    }
}

fn path(dir: &Path, name: &str) -> String {
    dir.join(name).to_string_lossy().into_owned()
}

fn text(key: &str, value: &str) -> String {
    format!("{key} = {}", toml::Value::String(value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::cluster::DevState;

    #[test]
    fn a_node_with_disks_is_a_host_whose_workers_have_the_ports_that_dev_expects() {
        let state = DevState::new(2, 9000, false, false).and_then(|state| state.with_disks(5));
        let cluster = DevCluster {
            dir: "/x".into(),
            state: state.expect("valid"),
        };
        let node = cluster.node(1);
        let settings = toml::from_str(&node.config_text(&cluster, &BootstrapRole::Founder));
        let config = crate::config::resolve(settings.expect("reads back")).expect("valid");
        assert!(matches!(
            config.bootstrap,
            crate::config::BootstrapMode::Found { members: 10, .. }
        ));
        let (disk, worker) = (&node.disks()[4], config.for_disk(4));
        assert_eq!((&worker.data, worker.node_bind.port()), (&disk.path, disk.node_port));
        assert_eq!(worker.host, "node-1");
        assert_eq!(worker.worker.expect("a worker").rest_bind.port(), disk.rest_port);
    }

    #[test]
    fn the_last_node_is_a_witness_with_one_disk_and_each_node_is_a_host() {
        for (disks, founded_by) in [(1, 3), (6, 13)] {
            let state = DevState::new(3, 9000, false, false).and_then(|state| state.with_disks(disks)?.with_witness());
            let cluster = DevCluster {
                dir: "/x".into(),
                state: state.expect("valid"),
            };
            for (index, is_witness, directories) in [(0, false, disks), (1, false, disks), (2, true, 1)] {
                let text = cluster.node(index).config_text(&cluster, &BootstrapRole::Founder);
                assert!(text.contains(&format!("found = {founded_by}\n")), "{text}");
                let config = crate::config::resolve(toml::from_str(&text).expect("reads back")).expect("valid");
                assert_eq!((config.is_witness, config.directories.len()), (is_witness, directories));
                assert_eq!(config.host, format!("node-{index}"));
            }
        }
    }

    #[test]
    fn the_configuration_is_one_that_the_server_reads() {
        let state = DevState::new(3, 9000, true, true).expect("valid");
        let cluster = DevCluster {
            dir: "/tmp/a \"b\"\\c".into(),
            state,
        };
        for part in [
            BootstrapRole::Founder,
            BootstrapRole::Joiner {
                founder: 9002,
                token: "hf1-00",
            },
            BootstrapRole::Member,
        ] {
            let written = cluster.node(1).config_text(&cluster, &part);
            let settings: crate::config::NodeSettings = toml::from_str(&written).expect("reads back");
            assert_eq!(settings.data, Some(vec![cluster.node(1).dir.join("data")]));
            let config = crate::config::resolve(settings).expect("valid");
            assert_eq!(config.rest_advertise, "https://127.0.0.1:9011");
            assert!(config.unsafe_no_sync);
            assert!(config.shutdown_delay.is_zero());
        }
    }
}

//! A node of a test cluster: its directory, ports and configuration file.

use std::path::{Path, PathBuf};

use crate::dev::cluster::{DevCluster, make_dir};
use crate::failure::Failure;
use crate::secret_file::write_secret;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DevNode {
    /// The number of the node, from 0.
    pub index: usize,
    pub dir: PathBuf,
    pub s3_port: u16,
    pub rest_port: u16,
    pub node_port: u16,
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

    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// The file in which a founder writes its join token.
    pub fn token_file(&self) -> PathBuf {
        self.data().join(crate::server::JOIN_TOKEN_FILE)
    }

    pub fn is_member(&self) -> bool {
        holdfast_node::identity::directory(&self.data()).exists()
    }

    pub fn has_left(&self) -> bool {
        holdfast_node::identity::is_removed(&self.data())
    }

    pub fn write_config(&self, cluster: &DevCluster, part: &BootstrapRole<'_>) -> Result<(), Failure> {
        make_dir(&self.dir)?;
        write_secret(&self.config(), &self.config_text(cluster, part))
    }

    fn config_text(&self, cluster: &DevCluster, part: &BootstrapRole<'_>) -> String {
        let state = &cluster.state;
        let mut lines = vec![
            "# Written by `holdfast dev`.".to_owned(),
            text("data", &self.data().to_string_lossy()),
            text("name", &self.name()),
            // The nodes of one host share the throttle for moving data.
            text("host", "localhost"),
            text("s3_bind", &format!("127.0.0.1:{}", self.s3_port)),
            text("rest_bind", &format!("127.0.0.1:{}", self.rest_port)),
            text("node_bind", &format!("127.0.0.1:{}", self.node_port)),
            text("region", &state.region),
            text("root_access_key", &state.access_key),
            text("root_secret_key", &state.secret_key),
            text("admin_token", &state.admin_token),
            text("log_format", "plain"),
            // All nodes share one disk, so each gets the same share.
            text("capacity", "1TB"),
        ];
        match part {
            BootstrapRole::Founder => lines.push(format!("found = {}", state.nodes)),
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
        // No load balancer stands before a test cluster.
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
            assert_eq!(settings.data, Some(vec![cluster.node(1).data()]));
            let config = crate::config::resolve(settings).expect("valid");
            assert_eq!(config.rest_advertise, "https://127.0.0.1:9011");
            assert!(config.unsafe_no_sync);
            assert!(config.shutdown_delay.is_zero());
        }
    }
}

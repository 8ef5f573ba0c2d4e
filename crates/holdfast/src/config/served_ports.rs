//! The ports on which a node serves, which it records in its data directory at each start. Commands on the same machine
//! read this record, because they cannot see the node's flags.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use holdfast_terminal::input::secret_file::write_secret;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing::warn;

use super::ServerConfig;
use super::resolve::{REGION, REST_PORT, S3_PORT};

/// The file of the served ports. It is in `identity/`, because older releases refuse unknown names in a data directory.
const FILE: &str = "identity/ports.json";

#[derive(Serialize, Deserialize, PartialEq, Eq, Debug)]
pub struct ServedPorts {
    pub s3: SocketAddr,
    pub rest: SocketAddr,
    pub tls: bool,
    pub region: String,
    /// The absolute path of `--tls-cert`. Releases up to 0.4.0 do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
}

impl ServedPorts {
    fn of(config: &ServerConfig) -> Self {
        Self {
            s3: config.s3_bind,
            rest: config.rest_bind,
            tls: config.tls.is_some(),
            region: config.region.clone(),
            certificate: (config.tls.as_ref())
                .and_then(|tls| std::path::absolute(&tls.certificate).ok())
                // JSON cannot hold a path that is not UTF-8.
                .filter(|path| path.to_str().is_some()),
        }
    }

    /// Records the ports in the data directory. If that fails, as on a full disk, the node warns and still serves.
    pub fn save(config: &ServerConfig) {
        let ports = Self::of(config);
        if Self::load(&config.data).as_ref() != Some(&ports)
            && let Err(failure) = write_secret(&config.data.join(FILE), &json!(ports).to_string())
        {
            warn!(
                why = failure.what,
                "`holdfast env` will not find the ports of this node"
            );
        }
    }

    /// Loads the ports that the node has recorded. The command's own settings win where they differ from the defaults,
    /// because they may name the ports that a container publishes.
    pub fn find(config: &ServerConfig) -> Self {
        let set = Self::of(config);
        let Some(noted) = Self::load(&config.data) else {
            return set;
        };
        let choose = |set: SocketAddr, default_port, noted| if set.port() == default_port { noted } else { set };
        Self {
            s3: choose(set.s3, S3_PORT, noted.s3),
            rest: choose(set.rest, REST_PORT, noted.rest),
            tls: set.tls || noted.tls,
            region: if set.region == REGION { noted.region } else { set.region },
            certificate: noted.certificate.or(set.certificate),
        }
    }

    fn load(data: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(data.join(FILE)).ok()?).ok()
    }
}

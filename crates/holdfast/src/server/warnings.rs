//! Warnings about dangerous settings and unfit file systems, at every start and in the metrics.
//!
//! No warning stops the server, because earlier releases started under the same conditions, and tests often use tmpfs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use holdfast_node::runtime::GcSettings;
use tracing::{info, warn};

use crate::config::{ServerConfig, probe};
use crate::server::data_dir::{DataDir, foreign_warning};
use crate::server::{client_limits, file_system, metadata};

pub fn log(config: &ServerConfig) {
    if config.unsafe_no_sync {
        warn!(
            "UNSAFE: --unsafe-no-sync is set. Writes are acknowledged before they are on disk, and a power cut LOSES them. \
             Use it only for comparisons, never for data that matters"
        );
    }
    if config.forgetting.message_life_ms != GcSettings::default().message_life_ms {
        warn!(
            life_ms = config.forgetting.message_life_ms,
            "UNSAFE: --message-life-ms is set, which is only for tests. Nodes with different values may delete data that is \
             still needed"
        );
    }
    if let Some(warning) = client_limits::memory_warning(config) {
        warn!("{warning}");
    }
}

/// The one warning about all ports that others can reach without TLS.
pub fn plain_http(config: &ServerConfig) -> Option<String> {
    let ports = public_without_tls(config);
    let ports = Vec::from_iter(ports.iter().map(|(port, address)| format!("{port} on {address}")));
    let secrets = if config.secrets_without_tls.is_none() && !config.rest_bind.ip().is_loopback() {
        ". The admin token and sign-ins are accepted over plain HTTP, too: --secrets-without-tls=false refuses them"
    } else {
        ""
    };
    (!ports.is_empty()).then(|| {
        format!(
            "INSECURE: clients are served without TLS: {}. Anyone on that network can read every object and replay \
             requests. Turn on TLS, as with --tls-cert and --tls-key, or bind the ports to loopback{secrets}",
            ports.join(" and ")
        )
    })
}

/// Warns if a member's file systems are unfit. A launcher must not call this, because a launcher touches no disk.
pub fn log_file_systems(config: &ServerConfig, data_dir: &DataDir) {
    let directories = std::iter::once(data_dir.path()).chain(metadata::directory(config).map(PathBuf::as_path));
    for warning in (directories.filter_map(volatile_directory)).chain(foreign_warning(data_dir.path())) {
        warn!("{warning}");
    }
    if data_dir.refuses_holes() {
        info!(
            data = %data_dir.path().display(),
            "this file system does not support holes, so space is freed by rewriting files, which takes longer"
        );
    }
}

/// The warnings of `--check` about directories in memory or on an overlay. It writes nothing, so it tests no holes.
pub fn volatile_directories(config: &ServerConfig) -> Vec<String> {
    let mut directories = config.directories.clone();
    directories.extend(metadata::directory(config).cloned());
    let answers = probe::each_within(&directories, probe::TIMEOUT, volatile_directory);
    answers.into_iter().flatten().flatten().collect()
}

/// A warning if the directory would not outlive its machine's power or its container. It need not exist yet.
fn volatile_directory(directory: &Path) -> Option<String> {
    let path = std::path::absolute(directory).ok()?;
    let kind = file_system::type_of(path.ancestors().find(|path| path.exists())?)?;
    let path = path.display();
    match kind.as_str() {
        "tmpfs" | "ramfs" | "devtmpfs" | "rootfs" => Some(format!(
            "UNSAFE: {path} lies in memory ({kind}), so a reboot or a power cut LOSES all that it holds. Unless this is a test, \
             use a directory on a disk with ext4, XFS or btrfs"
        )),
        "overlay" | "fuse.fuse-overlayfs" => Some(format!(
            "UNSAFE: {path} lies on an overlay, so the removal of its container LOSES all that it holds. Unless this is a test, \
             mount a volume there"
        )),
        _ => None,
    }
}

/// Sets the metric that tells whether writes are synced. It is also set to 0, so that an alert can
/// tell "safe" from "not known". Call it once the front ends have installed their recorder.
pub fn set_metrics(config: &ServerConfig) {
    metrics::describe_gauge!(
        "holdfast_unsafe_no_sync",
        "1 when writes are acknowledged before they are on disk (--unsafe-no-sync): a power cut loses them"
    );
    metrics::gauge!("holdfast_unsafe_no_sync").set(f64::from(u8::from(config.unsafe_no_sync)));
}

fn public_without_tls(config: &ServerConfig) -> Vec<(&'static str, SocketAddr)> {
    if config.tls.is_some() {
        return Vec::new();
    }
    let ports = [("S3", config.s3_bind), ("REST", config.rest_bind)];
    ports
        .into_iter()
        .filter(|(_, address)| !address.ip().is_loopback())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NodeSettings, resolve};

    #[test]
    fn plain_http_is_only_warned_of_where_others_can_read_it() {
        let config = |bind: &str, tls: bool| {
            let file = |name: &str| tls.then(|| name.into());
            resolve(NodeSettings {
                bind: Some(bind.parse().expect("an address")),
                tls_cert: file("c"),
                tls_key: file("k"),
                ..NodeSettings::default()
            })
            .expect("valid")
        };
        assert!(public_without_tls(&config("127.0.0.1", false)).is_empty());
        assert!(public_without_tls(&config("::1", false)).is_empty());
        assert!(public_without_tls(&config("0.0.0.0", true)).is_empty());
        assert_eq!(public_without_tls(&config("::", false)).len(), 2);
    }
}

//! Warnings about dangerous settings, at every start and in the metrics.

use std::net::SocketAddr;

use holdfast_node::runtime::GcSettings;
use tracing::warn;

use crate::config::ServerConfig;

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
    for (port, address) in public_without_tls(config) {
        warn!(
            "INSECURE: {port} is served without TLS on {address}. Anyone on that network can read every object and replay \
             requests. Set --tls-cert and --tls-key, or --tls-auto, or bind the port to loopback"
        );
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

//! Turns settings into a configuration: fills in defaults and refuses contradictions.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_api::http::{TlsFiles, TrustedProxies};
use holdfast_core::types::bucket::{AccessKey, KeyState, is_plain_key_id};
use holdfast_node::cluster::RootKey;
use holdfast_terminal::failure::Failure;

use holdfast_node::runtime::{GcSettings, RepairIntervals};
use holdfast_s3::configuration::lifecycle::DAY_MS;
use holdfast_s3::model::names::check_bucket_name;

use crate::config::bootstrap::{bootstrap_mode, check_reachable};
use crate::config::data_list::data_directories;
use crate::config::host_names::{base_domains, cors_origins, website_hosts};
use crate::config::{LogFormat, NodeSettings, Provisioning, ServerConfig, metadata, slips, vault, worker};

/// The zone of a node whose settings name none.
pub const DEFAULT_ZONE: &str = "default";
pub(super) const S3_PORT: u16 = 9000;
pub(super) const REST_PORT: u16 = 9001;
pub(super) const REGION: &str = "us-east-1";
/// The port for other nodes, where an address names none.
pub const NODE_PORT: u16 = 9002;

/// How long a node accepts requests after SIGTERM by default: half of the 10 s after which `docker stop` kills it.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(5);
/// The default for how long a client may take no bytes of a response.
const SEND_TIMEOUT_S: u64 = 60;
/// A longer timeout is shortened to a week, because the kernel refuses one above 24 days.
const SEND_TIMEOUT_S_MAX: u64 = 7 * 24 * 3_600;

/// A disk counts as failed if one operation takes longer than this (rule K3).
const DISK_TIMEOUT_S: u64 = 60;

pub(super) const NAME_BYTES_MAX: usize = 64;
/// The longest `--host`: the limit of DNS names and of Kubernetes nodes. The layout format of every release fits it.
const HOST_BYTES_MAX: usize = 253;

/// The shortest secret that the settings accept. A shorter one could be guessed by sending requests to a node.
pub const SECRET_BYTES_MIN: usize = 16;
/// The longest secret of the first access key, which must fit into a row of the registry.
const SECRET_BYTES_MAX: usize = 128;

pub fn resolve(settings: NodeSettings) -> Result<ServerConfig, Failure> {
    let directories = data_directories(settings.data.as_deref())?;
    resolve_in(directories, settings)
}

/// Like [`resolve`], for a `--data` that has already been expanded to `directories`.
pub fn resolve_in(directories: Vec<PathBuf>, mut settings: NodeSettings) -> Result<ServerConfig, Failure> {
    let mut warnings = correct_slips(&mut settings, &directories);
    let bind = settings.bind.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let s3_bind = settings.s3_bind.unwrap_or(SocketAddr::new(bind, S3_PORT));
    let rest_bind = settings.rest_bind.unwrap_or(SocketAddr::new(bind, REST_PORT));
    let node_bind = settings.node_bind.unwrap_or(SocketAddr::new(bind, NODE_PORT));
    if s3_bind == rest_bind || s3_bind == node_bind || rest_bind == node_bind {
        return Err(Failure::usage(
            format!("two of the three ports are the same: S3 {s3_bind}, REST {rest_bind}, node {node_bind}"),
            "give each a port of its own with --s3-bind, --rest-bind and --node-bind",
        ));
    }
    let tls = tls(&settings, &directories[0])?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let host = |bound: SocketAddr| advertised_host(settings.advertise.as_deref(), bound);
    let endpoint = |bound: SocketAddr| format!("{scheme}://{}", with_port(&host(bound), bound.port()));
    let node_advertise = match &settings.node_advertise {
        Some(address) => address.clone(),
        None => with_port(&host(node_bind), node_bind.port()),
    };
    let bootstrap = bootstrap_mode(&settings, &node_advertise)?;
    check_reachable(&bootstrap, node_bind, &settings)?;
    let hostname = hostname();
    let metadata = metadata::place(settings.metadata.as_deref(), &directories)?;
    let config = ServerConfig {
        data: directories[0].clone(),
        lets_disks_sleep: metadata::lets_disks_sleep(settings.let_disks_sleep, metadata.as_ref())?,
        metadata,
        reserve_bytes: reserve_bytes(&settings)?,
        trusts_clock: settings.trust_clock == Some(true),
        is_witness: is_witness(&settings, &directories)?,
        directories,
        worker: None,
        allow_shared_disk: settings.allow_shared_disk == Some(true),
        disk_timeout: disk_timeout(&settings),
        name: name(
            "name",
            NAME_BYTES_MAX,
            settings.name.clone().unwrap_or_else(|| hostname.clone()),
        )?,
        zone: name(
            "zone",
            NAME_BYTES_MAX,
            non_empty(&settings.zone).unwrap_or_else(|| DEFAULT_ZONE.to_owned()),
        )?,
        host: name("host", HOST_BYTES_MAX, non_empty(&settings.host).unwrap_or(hostname))?,
        capacity_bytes: settings.capacity.map(|capacity| capacity.0),
        s3_advertise: settings.s3_advertise.clone().unwrap_or_else(|| endpoint(s3_bind)),
        is_s3_host_guessed: settings.s3_advertise.is_none()
            && settings.advertise.is_none()
            && s3_bind.ip().is_unspecified(),
        rest_advertise: settings.rest_advertise.clone().unwrap_or_else(|| endpoint(rest_bind)),
        node_advertise,
        s3_bind,
        rest_bind,
        node_bind,
        region: settings.region.clone().unwrap_or_else(|| REGION.to_owned()),
        base_domains: base_domains(&settings)?,
        cors_origins: cors_origins(&settings)?,
        website_hosts: website_hosts(&settings)?,
        tls,
        tls_auto: settings.tls_auto == Some(true),
        secrets_without_tls: settings.secrets_without_tls,
        trusted_proxies: trusted_proxies(&settings)?,
        presigned_v2: settings.presigned_v2 != Some(false),
        master_key_file: settings.master_key_file.clone(),
        vault: vault::resolve(&settings, &mut warnings)?,
        lifecycle_day_ms: day_ms(settings.unsafe_lifecycle_day_s),
        usage_day_ms: day_ms(settings.unsafe_usage_day_s),
        admin_token: secret("admin_token", settings.admin_token.clone())?,
        root_key: key_pair("root", &settings.root_access_key, &settings.root_secret_key)?
            .map(|(id, secret)| RootKey { id, secret }),
        first_buckets: first_buckets(&settings)?,
        first_key: first_key(&settings)?,
        provisioning: Provisioning::default(),
        seeds: None,
        join_secret_file: None,
        is_standalone: false,
        warnings,
        bootstrap,
        unsafe_no_sync: settings.unsafe_no_sync.unwrap_or(false),
        disk_lost: settings.disk_lost,
        forgetting: forgetting(&settings),
        upkeep: upkeep(&settings),
        connections_max: settings.connections_max.map(|connections| connections.max(1)),
        body_memory_bytes: settings.body_memory.map(|memory| memory.0),
        cache_memory_bytes: settings.cache_memory.map(|memory| memory.0),
        send_timeout: Duration::from_secs(
            settings
                .send_timeout_s
                .unwrap_or(SEND_TIMEOUT_S)
                .clamp(1, SEND_TIMEOUT_S_MAX),
        ),
        shutdown_delay: settings.shutdown_delay_s.map_or(SHUTDOWN_DELAY, Duration::from_secs),
        log_format: settings.log_format.unwrap_or_else(default_log_format),
        log: settings.log.clone().unwrap_or_else(|| "info".to_owned()),
    };
    worker::check_ports(&config)?;
    Ok(config)
}

/// Returns a warning for each correction.
fn correct_slips(settings: &mut NodeSettings, directories: &[PathBuf]) -> Vec<String> {
    let mut warnings = slips::correct(settings);
    slips::fall_back_to_ipv4(settings, &mut warnings);
    warnings.extend(slips::tilde_folder(directories));
    warnings
}

fn is_witness(settings: &NodeSettings, directories: &[PathBuf]) -> Result<bool, Failure> {
    match (settings.witness, directories.len()) {
        (Some(true), count @ 2..) => Err(Failure::usage(
            format!("a witness has one data directory, and --data names {count}"),
            "give --data one directory, or leave --witness out",
        )),
        (witness, _) => Ok(witness == Some(true)),
    }
}

/// The length of a day, which only tests shorten.
fn day_ms(setting_s: Option<u64>) -> u64 {
    setting_s.map_or(DAY_MS, |day_s| day_s.clamp(1, DAY_MS / 1_000) * 1_000)
}

fn reserve_bytes(settings: &NodeSettings) -> Result<Option<u64>, Failure> {
    // The store must be able to flush its largest memtables.
    const BYTES_MIN: u64 = 64 << 20;
    match settings.reserve.map(|reserve| reserve.0) {
        Some(..BYTES_MIN) => Err(Failure::usage(
            "--reserve is too small: a full disk could not even record a deletion",
            "set it to 64MiB or more",
        )),
        bytes => Ok(bytes),
    }
}

fn disk_timeout(settings: &NodeSettings) -> Duration {
    let timeout_s = settings.unsafe_disk_timeout_s.unwrap_or(DISK_TIMEOUT_S);
    Duration::from_secs(timeout_s.clamp(1, DISK_TIMEOUT_S))
}

fn forgetting(settings: &NodeSettings) -> GcSettings {
    let defaults = GcSettings::default();
    let ms = |seconds: u64| seconds.saturating_mul(1_000);
    GcSettings {
        dead_wait_ms: settings.dead_wait_s.map_or(defaults.dead_wait_ms, ms).max(1_000),
        dead_wait_min_ms: settings.dead_wait_s.map_or(defaults.dead_wait_min_ms, ms),
        message_life_ms: settings.message_life_ms.unwrap_or(defaults.message_life_ms).max(1),
        commit_within_ms: settings.commit_within_s.map_or(defaults.commit_within_ms, ms),
    }
}

fn upkeep(settings: &NodeSettings) -> RepairIntervals {
    let defaults = RepairIntervals::default();
    let ms = |seconds: u64| seconds.max(1).saturating_mul(1_000);
    RepairIntervals {
        compare_every_ms: settings.compare_every_s.map_or(defaults.compare_every_ms, ms),
        scrub_every_ms: settings.scrub_every_s.map_or(defaults.scrub_every_ms, ms),
    }
}

/// With `--tls-auto`, the file in the data directory that holds certificate and key.
pub const AUTO_TLS_FILE: &str = "identity/tls.pem";
/// With `--tls-auto`, the file in the data directory that clients trust.
pub const AUTHORITY_FILE: &str = "identity/ca.pem";

fn tls(settings: &NodeSettings, data: &Path) -> Result<Option<TlsFiles>, Failure> {
    match (settings.tls_cert.clone(), settings.tls_key.clone()) {
        (None, None) if settings.tls_auto == Some(true) => {
            let key = data.join(AUTO_TLS_FILE);
            Ok(Some(TlsFiles {
                certificate: key.clone(),
                key,
            }))
        }
        _ if settings.tls_auto == Some(true) => Err(Failure::usage(
            "--tls-auto makes its own certificate",
            "remove either --tls-auto, or --tls-cert and --tls-key",
        )),
        (None, None) => Ok(None),
        (Some(cert), Some(key)) => Ok(Some(TlsFiles { certificate: cert, key })),
        (Some(_), None) => Err(Failure::usage(
            "--tls-cert needs --tls-key",
            "add --tls-key FILE with the certificate's private key",
        )),
        (None, Some(_)) => Err(Failure::usage("--tls-key needs --tls-cert", "add --tls-cert FILE")),
    }
}

/// The id and the secret of the `root` or `first` key.
fn key_pair(which: &str, id: &Option<String>, key: &Option<String>) -> Result<Option<(String, String)>, Failure> {
    match (id.clone(), secret(&format!("{which}_secret_key"), key.clone())?) {
        (None, None) => Ok(None),
        (Some(id), Some(secret)) if is_plain_key_id(&id) => Ok(Some((id, secret))),
        (Some(id), Some(_)) => Err(Failure::usage(
            format!("`{id}` is not a valid access key id"),
            "use 3 to 128 letters, digits, `-`, `_` and `.`",
        )),
        _ => Err(Failure::usage(
            format!("the {which} key needs both an id and a secret"),
            format!("set both --{which}-access-key and --{which}-secret-key, or neither"),
        )),
    }
}

fn first_key(settings: &NodeSettings) -> Result<Option<AccessKey>, Failure> {
    let pair = key_pair(
        "first",
        &non_empty(&settings.first_access_key),
        &non_empty(&settings.first_secret_key),
    )?;
    let Some((id, secret)) = pair else { return Ok(None) };
    if secret.len() > SECRET_BYTES_MAX {
        return Err(Failure::usage(
            "first_secret_key is too long",
            format!("use at most {SECRET_BYTES_MAX} characters"),
        ));
    }
    Ok(Some(AccessKey {
        id,
        secret,
        name: "first".to_owned(),
        created_ms: 0,
        state: KeyState::Enabled,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    }))
}

fn first_buckets(settings: &NodeSettings) -> Result<Vec<String>, Failure> {
    let names = settings
        .first_buckets
        .iter()
        .flatten()
        .map(|name| name.trim())
        .filter(|name| !name.is_empty());
    let checked = names.map(|name| match check_bucket_name(name) {
        Ok(()) => Ok(name.to_owned()),
        Err(_) => Err(Failure::usage(
            format!("`{name}` is not a valid bucket name"),
            "use 3 to 63 of a-z, 0-9, `-` and `.`, beginning and ending with a letter or digit",
        )),
    });
    checked.collect()
}

fn secret(what: &str, secret: Option<String>) -> Result<Option<String>, Failure> {
    match secret {
        Some(secret) if secret.len() < SECRET_BYTES_MIN || secret.chars().any(char::is_whitespace) => {
            Err(Failure::usage(
                format!("{what} is too weak: it needs at least {SECRET_BYTES_MIN} characters and no spaces"),
                "make one with `openssl rand -hex 20`, or leave it out to have one made",
            ))
        }
        other => Ok(other),
    }
}

/// Treats an empty setting as not set. Kubernetes sets a variable to nothing if it comes from a
/// label that a pod does not have.
fn non_empty(text: &Option<String>) -> Option<String> {
    text.clone().filter(|text| !text.is_empty())
}

/// Validates the name of a node, zone or host. All nodes log such names, so a line break could forge a log line.
fn name(what: &str, bytes_max: usize, name: String) -> Result<String, Failure> {
    if name.is_empty() || name.len() > bytes_max || name.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return Err(Failure::usage(
            format!("`{}` cannot be a {what}", name.escape_debug()),
            format!("use 1 to {bytes_max} characters without spaces"),
        ));
    }
    Ok(name)
}

fn advertised_host(advertise: Option<&str>, bound: SocketAddr) -> String {
    match (advertise, bound.ip()) {
        (Some(host), _) => host.to_owned(),
        (None, ip) if ip.is_unspecified() => hostname(),
        (None, ip) => ip.to_string(),
    }
}

/// `host:port`, with brackets where the host is an IPv6 address.
fn with_port(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(IpAddr::V6(ip)) => format!("[{ip}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}

fn hostname() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name: String = name
        .chars()
        .filter(|c| !c.is_control() && !c.is_whitespace())
        .take(64)
        .collect();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

fn default_log_format() -> LogFormat {
    if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
        LogFormat::Plain
    } else {
        LogFormat::Json
    }
}

fn trusted_proxies(settings: &NodeSettings) -> Result<TrustedProxies, Failure> {
    TrustedProxies::parse(settings.trusted_proxies.as_deref().unwrap_or_default()).map_err(|entry| {
        Failure::usage(
            format!("`{entry}` is not the address of a proxy"),
            "write an IP address or a network, for example 10.0.0.5 or 10.0.0.0/24",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BootstrapMode;

    fn text(text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    #[test]
    fn defaults_are_a_single_node_on_loopback() {
        let config = resolve(NodeSettings::default()).expect("valid");
        assert_eq!(config.bootstrap, BootstrapMode::Alone);
        assert_eq!(config.s3_bind.to_string(), "127.0.0.1:9000");
        assert_eq!(config.s3_advertise, "http://127.0.0.1:9000");
        assert_eq!(config.node_advertise, "127.0.0.1:9002");
        assert!(!config.unsafe_no_sync);
    }

    #[test]
    fn bound_and_advertised_addresses_may_differ() {
        let config = resolve(NodeSettings {
            bind: Some("::".parse().expect("an address")),
            advertise: text("2001:db8::7"),
            s3_advertise: text("https://s3.example.org"),
            found: Some(3),
            ..NodeSettings::default()
        })
        .expect("valid");
        assert_eq!(config.node_bind.to_string(), "[::]:9002");
        assert_eq!(config.node_advertise, "[2001:db8::7]:9002");
        assert_eq!(config.s3_advertise, "https://s3.example.org");
    }

    #[test]
    fn an_empty_zone_is_not_set() {
        let config = resolve(NodeSettings {
            zone: text(""),
            host: text(""),
            ..NodeSettings::default()
        })
        .expect("valid");
        assert_eq!(config.zone, "default");
        assert_eq!(config.host, config.name, "both are the host name");
    }

    #[test]
    fn tls_changes_the_scheme_of_what_is_advertised() {
        let tls = NodeSettings {
            tls_cert: Some("c".into()),
            tls_key: Some("k".into()),
            ..NodeSettings::default()
        };
        assert_eq!(resolve(tls).expect("valid").rest_advertise, "https://127.0.0.1:9001");
    }

    #[test]
    fn contradictions_are_refused() {
        let base = NodeSettings::default;
        let wrong = [
            NodeSettings {
                found: Some(3),
                join: text("a:1"),
                ..base()
            },
            NodeSettings {
                found: Some(3),
                token: text("t"),
                ..base()
            },
            NodeSettings {
                found: Some(0),
                ..base()
            },
            NodeSettings {
                join: text("a:1"),
                ..base()
            },
            NodeSettings {
                tls_cert: Some("c".into()),
                ..base()
            },
            NodeSettings {
                root_access_key: text("ROOT"),
                ..base()
            },
            NodeSettings {
                root_access_key: text("a/b"),
                root_secret_key: text(&"s".repeat(32)),
                ..base()
            },
            NodeSettings {
                admin_token: text("short"),
                ..base()
            },
            NodeSettings {
                name: text("two words"),
                ..base()
            },
            NodeSettings {
                base_domains: Some(vec!["http://x".to_owned()]),
                ..base()
            },
            NodeSettings {
                s3_bind: Some("127.0.0.1:9001".parse().expect("an address")),
                ..base()
            },
            NodeSettings {
                bind: Some("0.0.0.0".parse().expect("an address")),
                found: Some(3),
                ..base()
            },
        ];
        for settings in wrong {
            let failure = resolve(settings.clone()).expect_err(&format!("{settings:?}"));
            assert_eq!(failure.exit, holdfast_terminal::failure::Exit::Usage);
        }
    }
}

//! `holdfast server --check`: prints the settings that result from all sources, without secrets,
//! and everything that is wrong with them.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use holdfast_objects::encryption::vault::VaultSettings;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::runtime::client_runtime;
use holdfast_terminal::wording::amount;
use holdfast_text::escape::{escape_control, escape_control_in_json};

use crate::advice::with_steps;
use crate::config::{BootstrapMode, ServerConfig};
use crate::server::preflight::Preflight;
use crate::server::{client_limits, master_key, metadata};

pub fn run(config: &ServerConfig, json: bool) -> Result<(), Failure> {
    print(&text(config))?;
    let mut found = client_runtime()?.block_on(Preflight::run(config));
    // Only `--check` fails for a missing master key. A real start goes ahead, to serve the unencrypted buckets.
    found.errors.extend(master_key::check(config).err());
    client_runtime()?.block_on(master_key::try_vault(config, Some(&config.data), &mut found));
    report(found, &place_of_data(&config.data), json)
}

pub fn print(text: &str) -> Result<(), Failure> {
    std::io::stdout()
        .write_all(text.as_bytes())
        .map_err(|error| Failure::io("the settings cannot be written", &error))
}

/// Names the file system that the check has examined, so that an operator sees a disk that is not mounted.
fn place_of_data(data: &Path) -> String {
    let place = || {
        let existing = std::path::absolute(data)
            .ok()?
            .ancestors()
            .find_map(|path| path.canonicalize().ok())?;
        let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
        let mount_point = existing
            .ancestors()
            .take_while(|path| device(path) == device(&existing))
            .last()?;
        let space = rustix::fs::statvfs(&existing).ok()?;
        let free = show_bytes(space.f_bavail.saturating_mul(space.f_frsize));
        Some(format!(
            " Its data go to the file system at {}, which has {free} free.",
            mount_point.display()
        ))
    };
    place().unwrap_or_default()
}

/// Prints the warnings, the verdict and the errors, and returns the last error. `details` follow a good verdict.
pub fn report(Preflight { errors, warnings }: Preflight, details: &str, json: bool) -> Result<(), Failure> {
    let mut errors = Vec::from_iter(errors.into_iter().map(with_steps));
    let verdict = match (errors.len() as u64, warnings.len() as u64) {
        (0, 0) => format!("The node can start.{details}"),
        (0, count) => format!("The node can start, with {}.{details}", amount(count, "warning")),
        (count, _) => format!("The node is not ready to start: {}.", amount(count, "error")),
    };
    for warning in warnings {
        let line = if json {
            escape_control_in_json(&serde_json::json!({ "warning": warning }).to_string()).into_owned()
        } else {
            format!("warning: {}", escape_control(&warning))
        };
        let _ = writeln!(std::io::stderr(), "{line}");
    }
    print(&format!("{:16} {}\n", "verdict", escape_control(&verdict)))?;
    let Some(last) = errors.pop() else { return Ok(()) };
    errors.iter().for_each(|failure| failure.report(json));
    Err(last.exit(Exit::Usage))
}

/// The directories, and those settings of the machine that are set.
fn machine_lines(config: &ServerConfig) -> Vec<(&'static str, String)> {
    let directories = config.directories.iter();
    let mut lines: Vec<_> = directories.map(|path| ("data", path.display().to_string())).collect();
    let device = metadata::directory(config).map_or("off".to_owned(), |path| path.display().to_string());
    lines.extend(config.metadata.is_some().then_some(("metadata", device)));
    lines.extend(config.reserve_bytes.map(|bytes| ("reserve", format!("{bytes} bytes"))));
    lines.extend(config.lets_disks_sleep.then(|| ("let_disks_sleep", true.to_string())));
    lines.extend(config.trusts_clock.then(|| ("trust_clock", true.to_string())));
    lines
}

/// Formats the effective settings for `--check`, one on each line.
pub fn text(config: &ServerConfig) -> String {
    let chosen_at_start = || "chosen at the start, by what the machine allows".to_owned();
    let bytes = |bytes: u64| format!("{bytes} bytes");
    let chosen_here = |bytes: u64| format!("{}: {} here", chosen_at_start(), show_bytes(bytes));
    let (body_bytes, cache_bytes) = client_limits::default_memory_bytes(config);
    let mut lines = machine_lines(config);
    lines.extend([
        ("name", config.name.clone()),
        ("zone", config.zone.clone()),
        ("host", config.host.clone()),
        (
            "capacity",
            config.capacity_bytes.map_or("size of the disk".to_owned(), bytes),
        ),
        ("s3_bind", config.s3_bind.to_string()),
        ("rest_bind", config.rest_bind.to_string()),
        ("node_bind", config.node_bind.to_string()),
        ("s3_advertise", config.s3_advertise.clone()),
        ("rest_advertise", config.rest_advertise.clone()),
        ("node_advertise", config.node_advertise.clone()),
        ("region", config.region.clone()),
        ("base_domains", config.base_domains.join(", ")),
        ("cors_origins", config.cors_origins.join(", ")),
        ("website_domains", config.website_hosts.domains.join(", ")),
        ("website_hosts", config.website_hosts.names.join(", ")),
        ("trusted_proxies", config.trusted_proxies.to_string()),
        ("log_format", format!("{:?}", config.log_format).to_lowercase()),
        ("log", config.log.clone()),
        ("unsafe_no_sync", config.unsafe_no_sync.to_string()),
        ("dead_wait_s", (config.forgetting.dead_wait_ms / 1_000).to_string()),
        ("compare_every_s", (config.upkeep.compare_every_ms / 1_000).to_string()),
        ("scrub_every_s", (config.upkeep.scrub_every_ms / 1_000).to_string()),
        (
            "connections_max",
            config
                .connections_max
                .map_or_else(chosen_at_start, |count| count.to_string()),
        ),
        (
            "body_memory",
            config.body_memory_bytes.map_or_else(|| chosen_here(body_bytes), bytes),
        ),
        (
            "cache_memory",
            config
                .cache_memory_bytes
                .map_or_else(|| chosen_here(cache_bytes), bytes),
        ),
        ("send_timeout_s", config.send_timeout.as_secs().to_string()),
        ("shutdown_delay_s", config.shutdown_delay.as_secs().to_string()),
        (
            "admin_token",
            config
                .admin_token
                .as_ref()
                .map_or("the cluster's own", |_| "set")
                .to_owned(),
        ),
        (
            "root_access_key",
            config
                .root_key
                .as_ref()
                .map_or("the cluster's own".to_owned(), |key| key.id.clone()),
        ),
    ]);
    lines.extend(config.is_witness.then(|| ("witness", true.to_string())));
    lines.extend(config.first_buckets.iter().map(|name| ("first_bucket", name.clone())));
    lines.extend(config.first_key.iter().map(|key| ("first_access_key", key.id.clone())));
    lines.extend(config.vault.iter().flat_map(vault_lines));
    if config.tls_auto {
        lines.push(("tls_auto", true.to_string()));
    } else if let Some(tls) = &config.tls {
        lines.push(("tls_cert", tls.certificate.display().to_string()));
        lines.push(("tls_key", tls.key.display().to_string()));
    }
    let alone = match config.directories.len() {
        1 => "one node".to_owned(),
        count => format!("its {count} disks"),
    };
    lines.push((
        "when new",
        match &config.bootstrap {
            BootstrapMode::Alone if config.is_standalone => format!("founds a cluster of {alone}"),
            BootstrapMode::Alone => format!("founds a cluster of {alone}, if only this machine can reach it"),
            BootstrapMode::Found { members, .. } => format!("founds a cluster of {members} nodes"),
            BootstrapMode::Join { seeds, .. } => format!("joins the cluster of the founder at {seeds}"),
        },
    ));
    lines
        .into_iter()
        .map(|(key, value)| format!("{key:16} {}\n", escape_control(&value)))
        .collect()
}

fn vault_lines(vault: &VaultSettings) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("master_key_vault", vault.url.clone()),
        ("vault_mount", vault.mount.clone()),
        ("vault_key", vault.key.clone()),
    ];
    lines.extend(vault.namespace.clone().map(|name| ("vault_namespace", name)));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NodeSettings, resolve};

    #[test]
    fn secrets_are_not_shown() {
        let config = resolve(NodeSettings {
            root_access_key: Some("ROOT".to_owned()),
            root_secret_key: Some("0123456789abcdef".to_owned()),
            admin_token: Some("fedcba9876543210".to_owned()),
            ..NodeSettings::default()
        });
        let shown = text(&config.expect("valid"));
        assert!(
            shown.contains("ROOT") && !shown.contains("0123456789") && !shown.contains("fedcba"),
            "{shown}"
        );
    }
}

//! `--tls-auto`: the cluster's authority certifies the S3 and REST ports of this node.

use std::time::Duration;

use holdfast_api::http::TlsReloader;
use holdfast_node::clock::unix_s;
use holdfast_node::identity::keyring::Keyring;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;
use reqwest::Url;
use tokio::sync::watch;
use tracing::error;

use crate::config::{AUTHORITY_FILE, AUTO_TLS_FILE, ServerConfig};

/// How often the `--tls-auto` certificate is renewed: far before it expires, so that a corrected clock soon applies.
const RENEW_EVERY: Duration = Duration::from_secs(3600);

/// Writes a new key with its certificate, and the authority for clients.
pub fn issue(config: &ServerConfig, keyring: &mut watch::Receiver<Keyring>) -> Result<(), Failure> {
    let keyring = keyring.borrow_and_update().clone();
    let pem = keyring.certify_hosts(hosts(config), unix_s()).map_err(|error| {
        Failure::usage(
            format!("--tls-auto cannot make a certificate: {error}"),
            "check the advertised host names, or use --tls-cert and --tls-key",
        )
    })?;
    write_secret(&config.data.join(AUTHORITY_FILE), &keyring.authorities_pem())?;
    write_secret(&config.data.join(AUTO_TLS_FILE), &pem)
}

/// Renews the certificate as time passes, and when the authority changes.
pub async fn renew(config: ServerConfig, mut keyring: watch::Receiver<Keyring>, tls: TlsReloader) {
    while !matches!(tokio::time::timeout(RENEW_EVERY, keyring.changed()).await, Ok(Err(_))) {
        let reload = |()| {
            tls.reload()
                .map_err(|error| Failure::new(error.to_string(), error.advice()))
        };
        if let Err(failure) = issue(&config, &mut keyring).and_then(reload) {
            error!(
                advice = failure.advice,
                "the old certificate stays in use: {}", failure.what
            );
        }
    }
}

/// The names and addresses under which clients reach this node.
fn hosts(config: &ServerConfig) -> Vec<String> {
    let advertised = [&config.s3_advertise, &config.rest_advertise].into_iter();
    let advertised = advertised.filter_map(|url| Some(Url::parse(url).ok()?.host_str()?.replace(['[', ']'], "")));
    let bound = [config.s3_bind.ip(), config.rest_bind.ip()].into_iter();
    let domains = config.base_domains.iter().filter_map(|domain| domain.split(':').next());
    let websites = &config.website_hosts;
    let mut hosts: Vec<String> = advertised
        .chain(bound.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()))
        .chain(domains.flat_map(|domain| [domain.to_owned(), format!("*.{domain}")]))
        .chain(websites.domains.iter().map(|domain| format!("*.{domain}")))
        .chain(websites.names.iter().filter(|name| *name != "*").cloned())
        .chain(["localhost", "127.0.0.1", "::1"].map(str::to_owned))
        .collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

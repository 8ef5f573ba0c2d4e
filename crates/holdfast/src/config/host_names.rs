//! Validates the host names by which the S3 port tells buckets and websites apart, and the origins that it allows.

use std::net::IpAddr;

use holdfast_s3::configuration::cors::normalized_origin;
use holdfast_s3::website::WebsiteHosts;
use holdfast_terminal::failure::Failure;

use crate::config::NodeSettings;

/// The default domain of websites. Browsers and curl resolve every name below `localhost` to loopback (RFC 6761 §6.3).
pub const WEBSITE_DOMAIN_DEFAULT: &str = "s3-website.localhost";

pub fn base_domains(settings: &NodeSettings) -> Result<Vec<String>, Failure> {
    let domains = settings.base_domains.iter().flatten();
    domains
        .map(|name| dns_name(name, "base domain", "s3.example.org"))
        .collect()
}

/// Normalises an origin as browsers send it. `None` if it is invalid, or has more than the one `*` that CORS allows.
pub fn cors_origin(text: &str) -> Option<String> {
    normalized_origin(text).filter(|origin| origin.matches('*').count() <= 1)
}

pub(super) fn cors_origins(settings: &NodeSettings) -> Result<Vec<String>, Failure> {
    let refusal = |text| {
        Failure::usage(
            format!("no browser sends the CORS origin `{text}`"),
            "write a protocol and a host with at most one *, such as https://app.example.org",
        )
    };
    let origins = settings.cors_origins.iter().flatten();
    origins
        .map(|text| cors_origin(text).ok_or_else(|| refusal(text)))
        .collect()
}

pub(super) fn website_hosts(settings: &NodeSettings) -> Result<WebsiteHosts, Failure> {
    let (mut hosts, base_domains) = (WebsiteHosts::default(), base_domains(settings)?);
    for name in settings.website_domains.iter().flatten() {
        let domain = dns_name(name, "website domain", "web.example.org")?;
        if let Some(base) = base_domains
            .iter()
            .find(|base| format!(".{base}").ends_with(&format!(".{domain}")))
        {
            return Err(Failure::usage(
                format!("the website domain `{domain}` would take all requests for the base domain `{base}`"),
                format!("give websites a domain of their own, for example web.{domain}"),
            ));
        }
        hosts.domains.push(domain);
    }
    if hosts.domains.is_empty() {
        hosts.domains.push(WEBSITE_DOMAIN_DEFAULT.to_owned());
    }
    for name in settings.website_hosts.iter().flatten() {
        hosts.names.push(match name.as_str() {
            "*" => name.clone(),
            _ => dns_name(name, "website host", "www.example.org")?,
        });
    }
    Ok(hosts)
}

fn dns_name(name: &str, what: &str, example: &str) -> Result<String, Failure> {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    if !name.split('.').all(is_label) || name.parse::<IpAddr>().is_ok() {
        return Err(Failure::usage(
            format!("`{name}` is not a valid {what}"),
            format!("write for example {example}"),
        ));
    }
    Ok(name.to_ascii_lowercase())
}

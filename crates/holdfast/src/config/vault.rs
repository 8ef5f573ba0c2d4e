//! Checks the settings for a master key in Vault. It calls no Vault, because a node must start without one.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_objects::encryption::vault::VaultSettings;
use holdfast_terminal::failure::Failure;
use reqwest::Url;

use crate::config::NodeSettings;

const DEFAULT_KEY: &str = "holdfast";
const DEFAULT_MOUNT: &str = "transit";
/// The time between two checks of the key. Tests may shorten it, down to the minimum.
const CHECK_EVERY_MS: u64 = 60_000;
const CHECK_EVERY_MS_MIN: u64 = 100;

pub fn resolve(settings: &NodeSettings, warnings: &mut Vec<String>) -> Result<Option<VaultSettings>, Failure> {
    let Some(url) = given(settings.master_key_vault.as_deref()) else {
        return refuse_without_address(settings).map(|()| None);
    };
    let url = address(url)?;
    let token_file = settings.vault_token_file.clone().ok_or_else(|| {
        Failure::usage(
            "--master-key-vault needs --vault-token-file",
            "name the file into which Vault's agent writes its token",
        )
    })?;
    if url.scheme() == "http" && settings.vault_ca.is_some() {
        return Err(Failure::usage(
            "--vault-ca has no effect, because --master-key-vault begins with http://",
            "use https://, or leave --vault-ca out",
        ));
    }
    if url.scheme() == "http" && !is_loopback(&url) {
        warnings.push("INSECURE: the master key and Vault's token cross the network unencrypted: use https://".into());
    }
    let check_every_ms =
        (settings.unsafe_vault_minute_ms.unwrap_or(CHECK_EVERY_MS)).clamp(CHECK_EVERY_MS_MIN, CHECK_EVERY_MS);
    if check_every_ms != CHECK_EVERY_MS {
        warnings.push(
            "UNSAFE: the master key is forgotten early. Remove --unsafe-vault-minute-ms unless this is a test".into(),
        );
    }
    let key = path("--vault-key", settings.vault_key.as_deref())?.unwrap_or_else(|| DEFAULT_KEY.to_owned());
    if key.contains('/') {
        return Err(Failure::usage(
            format!("--vault-key {key:?} is a path"),
            "give only the key's name, and the path of the transit engine by --vault-mount",
        ));
    }
    Ok(Some(VaultSettings {
        url: url.as_str().trim_end_matches('/').to_owned(),
        mount: path("--vault-mount", settings.vault_mount.as_deref())?.unwrap_or_else(|| DEFAULT_MOUNT.to_owned()),
        key,
        namespace: path("--vault-namespace", settings.vault_namespace.as_deref())?,
        token_file,
        ca_file: settings.vault_ca.clone(),
        check_every: Duration::from_millis(check_every_ms),
    }))
}

/// Refuses a CA file that cannot be used. Only servers and gateways call this, because commands may lack the right to
/// read the file.
pub fn check_ca(settings: &NodeSettings) -> Result<(), Failure> {
    let Some(vault) = resolve(settings, &mut Vec::new())?.filter(|vault| vault.ca_file.is_some()) else {
        return Ok(());
    };
    let advice = "name a file with the certificate of the authority that has signed Vault's, in PEM";
    (vault.http_client().map(drop)).map_err(|error| Failure::usage(error.to_string(), advice))
}

/// An empty text, as from an empty variable, counts as not set.
fn given(setting: Option<&str>) -> Option<&str> {
    setting.filter(|text| !text.is_empty())
}

/// Refuses Vault's other settings without its address, or the master key would silently lie on the cluster's disks.
fn refuse_without_address(settings: &NodeSettings) -> Result<(), Failure> {
    let others = [
        ("--vault-token-file", settings.vault_token_file.is_some()),
        ("--vault-key", given(settings.vault_key.as_deref()).is_some()),
        ("--vault-mount", given(settings.vault_mount.as_deref()).is_some()),
        (
            "--vault-namespace",
            given(settings.vault_namespace.as_deref()).is_some(),
        ),
        ("--vault-ca", settings.vault_ca.is_some()),
    ];
    match others.into_iter().find(|(_, is_set)| *is_set) {
        None => Ok(()),
        Some((flag, _)) => Err(Failure::usage(
            format!("{flag} has no effect without --master-key-vault"),
            "add Vault's address, or leave that setting out",
        )),
    }
}

/// Parses Vault's address. The error does not quote it, because it may hold a password.
fn address(text: &str) -> Result<Url, Failure> {
    let problem = match Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
    {
        None => "is no URL that begins with https:// or http://",
        Some(url) if !url.username().is_empty() || url.password().is_some() => "has a user or a password",
        Some(url) if url.query().is_some() || url.fragment().is_some() => "has a query or a fragment",
        Some(url) if url.path().split('/').any(|part| part == "v1") => "has a path of Vault's API",
        Some(url) => return Ok(url),
    };
    Err(Failure::usage(
        format!("--master-key-vault {problem}"),
        "give only Vault's address, such as https://vault.example.org:8200",
    ))
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Checks a name or a path in Vault, which becomes part of a URL or a header without escaping.
fn path(flag: &str, setting: Option<&str>) -> Result<Option<String>, Failure> {
    let Some(text) = given(setting) else { return Ok(None) };
    let is_name = |part: &str| {
        !matches!(part, "" | "." | "..")
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let trimmed = text.trim_matches('/');
    if !trimmed.split('/').all(is_name) {
        return Err(Failure::usage(
            format!("{flag} {text:?} is no name in Vault"),
            "use letters, digits, dots, hyphens and underscores",
        ));
    }
    Ok(Some(trimmed.to_owned()))
}

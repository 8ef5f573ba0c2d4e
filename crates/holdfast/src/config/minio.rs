//! Reads MinIO's variables, so that a container keeps its environment when the image changes.
//!
//! They may also belong to a MinIO on the same machine. So they count only together with MinIO's
//! root user, they never open another interface, and a value that does not fit is only warned of.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use holdfast_core::types::bucket::is_plain_key_id;
use holdfast_node::cluster::RootKey;
use holdfast_terminal::input::secret_file;

use crate::config::host_names::cors_origin;
use crate::config::resolve::SECRET_BYTES_MIN;
use crate::config::{NodeSettings, resolve};

/// MinIO's own minimum.
const PASSWORD_BYTES_MIN: usize = 8;

/// Completes the settings from the variables. Returns the root key, whose secret may be shorter
/// than a setting allows.
pub fn apply(
    mut variables: BTreeMap<String, String>,
    settings: &mut NodeSettings,
    warnings: &mut Vec<String>,
) -> Option<RootKey> {
    let mut take = |name: &str| {
        let path = variables.remove(&format!("{name}_FILE"));
        variables.remove(name).or_else(|| {
            let secret = secret_file::read(path?.as_ref());
            secret
                .map_err(|why| warnings.push(format!("{name}_FILE: {}", why.what)))
                .ok()
        })
    };
    let id = take("MINIO_ROOT_USER").or_else(|| take("MINIO_ACCESS_KEY"))?;
    let secret = take("MINIO_ROOT_PASSWORD")
        .or_else(|| take("MINIO_SECRET_KEY"))
        .unwrap_or_default();
    if !is_plain_key_id(&id) || secret.len() < PASSWORD_BYTES_MIN || secret.contains(char::is_whitespace) {
        warnings.push(format!(
            "MinIO's variables are ignored: MINIO_ROOT_USER needs 3 to 128 letters, digits, `-`, `_` and `.`, and \
             MINIO_ROOT_PASSWORD at least {PASSWORD_BYTES_MIN} characters and no spaces"
        ));
        return None;
    }
    if secret.len() < SECRET_BYTES_MIN {
        warnings.push(format!(
            "INSECURE: MINIO_ROOT_PASSWORD can be guessed. For data that matters, use {SECRET_BYTES_MIN} characters \
             or more, or run `holdfast secret replace root-key`"
        ));
    }
    let ip = settings.bind.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let mut completed = settings.clone();
    for (name, value) in variables {
        match translate(&name, &value, ip, warnings) {
            Some(setting) => completed = completed.or(setting),
            None => warnings.push(format!("the variable {name} has no effect in Holdfast")),
        }
    }
    match resolve(completed.clone().without_bootstrap()) {
        Ok(_) => *settings = completed,
        Err(failure) => warnings.push(format!(
            "of MinIO's variables only the root user is used: {}",
            failure.what
        )),
    }
    Some(RootKey { id, secret })
}

fn translate(name: &str, value: &str, ip: IpAddr, warnings: &mut Vec<String>) -> Option<NodeSettings> {
    let address = || Some(SocketAddr::new(ip, value.rsplit(':').next()?.parse().ok()?));
    let items = value.split([',', ';', ' ']).filter(|item| !item.is_empty());
    let mut settings = NodeSettings::default();
    match name {
        "MINIO_ADDRESS" => settings.s3_bind = Some(address()?),
        "MINIO_CONSOLE_ADDRESS" => settings.rest_bind = Some(address()?),
        "MINIO_SERVER_URL" => settings.s3_advertise = Some(value.to_owned()),
        "MINIO_BROWSER_REDIRECT_URL" => settings.rest_advertise = Some(value.to_owned()),
        "MINIO_SITE_REGION" | "MINIO_REGION" | "MINIO_REGION_NAME" => settings.region = Some(value.to_owned()),
        "MINIO_DOMAIN" => settings.base_domains = Some(items.map(str::to_owned).collect()),
        "MINIO_API_CORS_ALLOW_ORIGIN" => {
            let unfit = items.clone().filter(|item| cors_origin(item).is_none());
            warnings.extend(
                unfit.map(|item| format!("{item} in {name} has no effect: write https://HOST, with at most one *")),
            );
            settings.cors_origins = Some(items.filter_map(cors_origin).collect());
        }
        // Bitnami's image reads this one, as BUCKET[:POLICY].
        "MINIO_DEFAULT_BUCKETS" => {
            if value.contains(':') {
                warnings.push(format!(
                    "the policies in {name} have no effect: every bucket is private"
                ));
            }
            settings.first_buckets = Some(
                items
                    .filter_map(|item| item.split(':').next())
                    .map(str::to_owned)
                    .collect(),
            );
        }
        _ => return None,
    }
    Some(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(line: &str, own: &str) -> (Option<String>, NodeSettings, usize) {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        let variables = pairs
            .map(|(name, value)| (format!("MINIO_{name}"), value.to_owned()))
            .collect();
        let (mut settings, mut warnings) = (toml::from_str(own).expect("settings"), Vec::new());
        let root = apply(variables, &mut settings, &mut warnings);
        (root.map(|root| root.id), settings, warnings.len())
    }

    #[test]
    fn own_settings_win_and_no_interface_is_opened() {
        let line = "ACCESS_KEY=old SECRET_KEY=0123456789abcdef ADDRESS=0.0.0.0:7000 REGION=theirs DOMAIN=a.org,b.org";
        let expected = "region = 'ours'\ns3_bind = '127.0.0.1:7000'\nbase_domains = ['a.org', 'b.org']";
        let expected = toml::from_str(expected).expect("settings");
        assert_eq!(applied(line, "region = 'ours'"), (Some("old".to_owned()), expected, 0));
    }

    #[test]
    fn variables_that_do_not_fit_change_no_setting() {
        for (line, root, warnings) in [
            ("ADDRESS=:7000", None, 0),
            ("ROOT_USER=admin ROOT_PASSWORD=short ADDRESS=:7000", None, 1),
            ("ROOT_USER_FILE=/nonexistent", None, 1),
            (
                "ROOT_USER=admin ROOT_PASSWORD=minioadmin VOLUMES=/data DEFAULT_BUCKETS=A",
                Some("admin"),
                3,
            ),
        ] {
            assert_eq!(
                applied(line, ""),
                (root.map(str::to_owned), NodeSettings::default(), warnings),
                "{line}"
            );
        }
    }

    #[test]
    fn the_allowed_origins_come_along() {
        let line = "ACCESS_KEY=old SECRET_KEY=0123456789abcdef API_CORS_ALLOW_ORIGIN=https://*.A.org/,b.org";
        let (_, settings, warnings) = applied(line, "");
        assert_eq!(
            (settings.cors_origins, warnings),
            (Some(vec!["https://*.a.org".to_owned()]), 1)
        );
    }
}

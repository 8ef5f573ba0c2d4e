//! Reads MinIO's variables for Holdfast's own command line, so that a container keeps its environment when the image changes.
//!
//! They may also belong to a MinIO on the same machine. So they count only together with MinIO's
//! root user, they never open another interface, and a value that does not fit is only warned of.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use holdfast_core::types::bucket::is_plain_key_id;
use holdfast_node::cluster::RootKey;
use holdfast_terminal::input::secret_file;

use crate::config::{NodeSettings, environment, resolve};
use crate::minio::variables::{ROOT_RULES, items, no_effect, plain_setting, root_key};

/// Completes the settings from the variables. Returns the root key, whose secret may be shorter
/// than a setting allows.
pub fn complete_settings(settings: &mut NodeSettings, warnings: &mut Vec<String>) -> Option<RootKey> {
    apply(environment::variables("MINIO_"), settings, warnings)
}

fn apply(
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
    let Some(root) = root_key(id, secret, warnings) else {
        warnings.push(format!("MinIO's variables are ignored: {ROOT_RULES}"));
        return None;
    };
    // Earlier releases ignored MinIO's variables if the root user had unusual characters. Using them now would move
    // ports.
    if !is_plain_key_id(&root.id) || root.secret.contains(char::is_whitespace) {
        let warning =
            "of MinIO's variables only the root user is used: for the others, name the directory as `server DIR`";
        warnings.extend((!variables.is_empty()).then(|| warning.to_owned()));
        return Some(root);
    }
    let ip = settings.bind.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let mut translated = Vec::new();
    for (name, value) in variables {
        match translate(&name, &value, ip, warnings) {
            Some(setting) => translated.push((name, setting)),
            None if name == "MINIO_VOLUMES" => warnings.push(format!(
                "{}, whose data lie where --data says. To keep them on that volume, start with `server {value}`",
                no_effect(&name)
            )),
            None => warnings.push(no_effect(&name)),
        }
    }
    let completed = (translated.iter()).fold(settings.clone(), |all, (_, setting)| all.or(setting.clone()));
    if resolve(completed.clone().without_bootstrap()).is_ok() {
        *settings = completed;
    } else {
        add_those_that_fit(translated, settings, warnings);
    }
    Some(root)
}

fn add_those_that_fit(
    translated: Vec<(String, NodeSettings)>,
    settings: &mut NodeSettings,
    warnings: &mut Vec<String>,
) {
    for (name, setting) in translated {
        // Release 0.4.0 ignored all of MinIO's variables if one was invalid. Its addresses stay ignored in that case,
        // because an upgrade must not change the ports of a node.
        if setting.s3_bind.or(setting.rest_bind).is_some() {
            warnings.push(format!(
                "{}, while one of MinIO's variables does not fit",
                no_effect(&name)
            ));
            continue;
        }
        let completed = settings.clone().or(setting);
        match resolve(completed.clone().without_bootstrap()) {
            Ok(_) => *settings = completed,
            Err(failure) => warnings.push(format!("{}: {}", no_effect(&name), failure.what)),
        }
    }
}

fn translate(name: &str, value: &str, ip: IpAddr, warnings: &mut Vec<String>) -> Option<NodeSettings> {
    let address = || Some(SocketAddr::new(ip, value.rsplit(':').next()?.parse().ok()?));
    let mut settings = NodeSettings::default();
    match name {
        "MINIO_ADDRESS" => settings.s3_bind = Some(address()?),
        "MINIO_CONSOLE_ADDRESS" => settings.rest_bind = Some(address()?),
        // Bitnami's image reads `MINIO_DEFAULT_BUCKETS`, as BUCKET[:POLICY].
        "MINIO_DEFAULT_BUCKETS" => {
            if value.contains(':') {
                warnings.push(format!(
                    "the policies in {name} have no effect: every bucket is private, unless you start with `server DIR`"
                ));
            }
            let names = items(value).filter_map(|item| item.split(':').next());
            settings.first_buckets = Some(names.map(str::to_owned).collect());
        }
        _ => return plain_setting(name, value, warnings),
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
                "ROOT_USER=a@b.org ROOT_PASSWORD=0123456789abcdef ADDRESS=:7000",
                Some("a@b.org"),
                1,
            ),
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

    /// A domain with a port made the server drop all other variables, so the first buckets were missing.
    #[test]
    fn a_variable_that_does_not_fit_leaves_the_others_in_force_and_moves_no_port() {
        let line = "ACCESS_KEY=old SECRET_KEY=0123456789abcdef DOMAIN=a.org:9000 DEFAULT_BUCKETS=app ADDRESS=:7000";
        let expected = toml::from_str("first_buckets = ['app']").expect("settings");
        assert_eq!(applied(line, ""), (Some("old".to_owned()), expected, 2));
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

//! Corrects settings whose meaning is clear though their form is wrong, and warns of doubtful ones.
//!
//! They are not refused, because earlier versions started with them (`docs/reference/compatibility.md`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use holdfast_text::local_path::LocalPath;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, socket};
use tracing::level_filters::LevelFilter;

use crate::config::NodeSettings;

/// Corrects malformed addresses and log filters in place. Returns warnings about these and other doubtful settings.
pub fn correct(settings: &mut NodeSettings) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut correct = |name: &str, rule: &str, setting: &mut Option<String>, meant: &dyn Fn(&str) -> String| {
        let Some(written) = setting.take().filter(|text| !text.is_empty()) else {
            return;
        };
        let meant = meant(&written);
        if meant != written {
            warnings.push(format!(
                "{name} = {written:?} is not {rule}, so {meant:?} is used: correct the setting"
            ));
        }
        *setting = Some(meant);
    };
    let scheme = if settings.tls_cert.is_some() || settings.tls_auto == Some(true) {
        "https"
    } else {
        "http"
    };
    let url = |text: &str| {
        if text.contains("://") {
            text.to_owned()
        } else {
            format!("{scheme}://{text}")
        }
    };
    correct("advertise", "a host alone", &mut settings.advertise, &host);
    correct("node_advertise", "HOST:PORT", &mut settings.node_advertise, &authority);
    correct("s3_advertise", "a URL", &mut settings.s3_advertise, &url);
    correct("rest_advertise", "a URL", &mut settings.rest_advertise, &url);
    correct(
        "log",
        "one of error, warn, info, debug and trace",
        &mut settings.log,
        &log_filter,
    );

    if let Some(host) = &settings.advertise
        && host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    {
        warnings.push(format!(
            "no other machine can connect to advertise = {host:?}: give this machine's name or address"
        ));
    }
    if let Some(url) = &settings.rest_advertise
        && !url.trim_end_matches('/').ends_with(&format!("://{}", authority(url)))
    {
        warnings.push(format!(
            "the console does not work below the path of {url:?}, because its pages load /console and /v1 from the root \
             of their host: give it a host name or a port of its own"
        ));
    }
    for path in settings.data.iter().flatten() {
        let text = path.to_string_lossy();
        if text.contains(',') && text.contains('/') && !text.contains('{') && !path.exists() {
            warnings.push(format!(
                "data = {text:?} is one directory, because a comma separates nothing: for several, write {{{text}}}"
            ));
        }
    }
    if settings.found.or(settings.cluster_of) == Some(2) {
        warnings.push("a cluster of 2 nodes takes no writes while either is down: use 3 or more".to_owned());
    }
    if settings.unsafe_disk_timeout_s.is_some() {
        warnings.push(
            "UNSAFE: a slow disk counts as failed. Remove --unsafe-disk-timeout-s unless this is a test".to_owned(),
        );
    }
    warnings
}

/// Replaces `::` by `0.0.0.0` if the kernel has no IPv6, because both mean all interfaces.
pub fn fall_back_to_ipv4(settings: &mut NodeSettings, warnings: &mut Vec<String>) {
    let ports = [&mut settings.s3_bind, &mut settings.rest_bind, &mut settings.node_bind];
    let is_wildcard = |ip: IpAddr| ip == Ipv6Addr::UNSPECIFIED;
    let ports: Vec<&mut SocketAddr> = ports
        .into_iter()
        .flatten()
        .filter(|port| is_wildcard(port.ip()))
        .collect();
    let bind = settings.bind.as_mut().filter(|ip| is_wildcard(**ip));
    let lacks_ipv6 = || socket(AddressFamily::INET6, SocketType::STREAM, None).err() == Some(Errno::AFNOSUPPORT);
    if (bind.is_none() && ports.is_empty()) || !lacks_ipv6() {
        return;
    }
    if let Some(bind) = bind {
        *bind = Ipv4Addr::UNSPECIFIED.into();
    }
    for port in ports {
        port.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    warnings
        .push("this machine has no IPv6, so 0.0.0.0 is used instead of ::. Write that to end this warning".to_owned());
}

/// A warning if a store lies in a folder named `~`, which an earlier release has created for a path such as `~/store`.
pub fn tilde_folder(directories: &[PathBuf]) -> Option<String> {
    let directory = directories.iter().find(|path| LocalPath::is_in_tilde_folder(path))?;
    Some(format!(
        "{} lies in a folder named ~, and not in the home directory. Stop the node, move it there, and remove the empty \
         folder with `rmdir ./~`",
        std::path::absolute(directory).ok()?.display()
    ))
}

/// The text without the scheme and the path of a URL.
fn authority(text: &str) -> String {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest).trim().to_owned()
}

fn host(text: &str) -> String {
    let authority = authority(text);
    match authority.rsplit_once(':') {
        Some((host, port)) if authority.parse::<IpAddr>().is_err() && port.parse::<u16>().is_ok() => host.to_owned(),
        _ => authority,
    }
}

/// Replaces unknown words in a log filter by `info`, if it names no level. The filter would take such a word for the
/// name of a module, and log only that module.
fn log_filter(text: &str) -> String {
    let words = || text.split(',').filter(|word| !word.is_empty());
    if words().any(|word| word.parse::<LevelFilter>().is_ok()) {
        return text.to_owned();
    }
    let is_module = |word: &str| word.starts_with("holdfast") || word.contains(['=', ':', '[']);
    words()
        .map(|word| if is_module(word) { word } else { "info" })
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(line: &str) -> NodeSettings {
        toml::from_str(line).expect(line)
    }

    #[test]
    fn slips_are_corrected_with_a_warning_and_right_settings_are_left_alone() {
        for (key, written, meant) in [
            ("advertise", "http://a.example.org", "a.example.org"),
            ("advertise", "https://a:9000/", "a"),
            ("advertise", "[::1]:9002", "[::1]"),
            ("advertise", "http://2001:db8::7", "2001:db8::7"),
            ("node_advertise", "tcp://a:9002", "a:9002"),
            ("s3_advertise", "a:9000", "http://a:9000"),
            ("rest_advertise", "a", "http://a"),
            ("log", "verbose", "info"),
            ("log", "warning,holdfast_node=debug", "info,holdfast_node=debug"),
        ] {
            let mut given = settings(&format!("{key} = '{written}'"));
            assert_eq!(correct(&mut given).len(), 1, "{written}");
            assert_eq!(given, settings(&format!("{key} = '{meant}'")));
            assert!(correct(&mut given).is_empty(), "{meant}");
        }
    }

    #[test]
    fn doubtful_settings_are_warned_of() {
        for (line, count) in [
            ("found = 2", 1),
            ("cluster_of = 2", 1),
            ("advertise = '::'", 1),
            ("found = 3", 0),
            ("rest_advertise = 'https://a/minio/ui'", 1),
            ("rest_advertise = 'https://a:9001/'", 0),
            ("data = '/mnt/d1,/mnt/d2'", 1),
            ("data = '{/mnt/d1,/mnt/d2}'", 0),
            ("log = 'OFF'", 0),
        ] {
            assert_eq!(correct(&mut settings(line)).len(), count, "{line}");
        }
    }
}

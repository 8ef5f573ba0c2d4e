//! Translates MinIO's addresses and certificates, and finds free ports for what MinIO has no port for.

use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};

use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::is_loopback;
use rustix::net::{AddressFamily, SocketType, sockopt};

use crate::config::NodeSettings;
use crate::minio::command_line::MinioArgs;
use crate::minio::variables::{MinioVariables, is_on};
use crate::minio::volumes::VolumeSet;

/// The range in which free ports are sought. It lies below the ports of Kubernetes' services and of outgoing
/// connections, so that a port stays free until the node opens it.
const FREE_PORTS: Range<u16> = 24_000..29_000;
const FREE_PORT_ATTEMPTS: u64 = 200;
/// Where Bitnami's image has the certificates.
const BITNAMI_CERTS: &str = "/certs";

/// Sets the S3 port, and the REST port if a console is asked for. Holdfast's own settings win.
pub fn public_ports(
    args: &MinioArgs,
    variables: &mut MinioVariables,
    settings: &mut NodeSettings,
) -> Result<(), Failure> {
    let has_console = variables.take("MINIO_BROWSER").is_none_or(|value| is_on(&value));
    let mut given = |flag: &Option<String>, variable: &str, bitnami: &str| {
        let (address, port) = (variables.take(variable), variables.take(bitnami));
        let flag = flag.clone().filter(|address| !address.is_empty());
        flag.or(address).or(port.map(|port| format!(":{port}")))
    };
    let s3 = given(&args.address, "MINIO_ADDRESS", "MINIO_API_PORT_NUMBER");
    let console = given(
        &args.console_address,
        "MINIO_CONSOLE_ADDRESS",
        "MINIO_CONSOLE_PORT_NUMBER",
    );
    if settings.s3_bind.is_none() {
        settings.s3_bind = Some(parse(s3.as_deref().unwrap_or(":9000"), settings.bind)?);
    }
    if let Some(console) = console.filter(|_| has_console && settings.rest_bind.is_none()) {
        settings.rest_bind = Some(parse(&console, settings.bind)?);
    }
    Ok(())
}

fn parse(text: &str, bind: Option<IpAddr>) -> Result<SocketAddr, Failure> {
    let refuse = |why: &str| {
        Failure::usage(
            format!("`{text}` is no address to listen on: {why}"),
            "give --address and --console-address as :PORT for all interfaces, or as HOST:PORT",
        )
    };
    let (host, port) = text.rsplit_once(':').ok_or_else(|| refuse("it has no colon"))?;
    let port: u16 = port.parse().map_err(|_| refuse("its port is no number up to 65535"))?;
    let address = match host.trim_matches(['[', ']']) {
        "" | "0.0.0.0" | "::" => SocketAddr::new(bind.unwrap_or_else(all_interfaces), port),
        host => {
            let found = (host, port)
                .to_socket_addrs()
                .map_err(|error| refuse(&error.to_string()))?;
            found
                .min_by_key(SocketAddr::is_ipv6)
                .ok_or_else(|| refuse("its host is unknown"))?
        }
    };
    if port != 0 {
        return Ok(address);
    }
    let chosen = TcpListener::bind(address).and_then(|listener| listener.local_addr());
    chosen.map_err(|error| refuse(&error.to_string()))
}

/// The wildcard address to listen on: `::` where that accepts IPv4 too, since `localhost` may resolve to either. Falls
/// back to `0.0.0.0`, because containers often have IPv6 turned off.
fn all_interfaces() -> IpAddr {
    let is_dual_stack = rustix::net::socket(AddressFamily::INET6, SocketType::STREAM, None)
        .and_then(sockopt::ipv6_v6only)
        .is_ok_and(|is_only_v6| !is_only_v6);
    if is_dual_stack && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    }
}

/// Turns on TLS if MinIO's certificate directory has a certificate and a key. Returns the pairs in its subdirectories.
pub fn certificates(
    args: &MinioArgs,
    variables: &mut MinioVariables,
    settings: &mut NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<Vec<(PathBuf, PathBuf)>, Failure> {
    let needs_tls = variables
        .take("MINIO_SCHEME")
        .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
    if settings.tls_cert.is_some() || settings.tls_key.is_some() || settings.tls_auto == Some(true) {
        return Ok(Vec::new());
    }
    let in_home = || std::env::home_dir().map(|home| home.join(".minio/certs"));
    let directory = (args.certs_dir.clone())
        .or_else(|| args.config_dir.as_ref().map(|config| config.join("certs")))
        .or_else(|| needs_tls.then(|| PathBuf::from(BITNAMI_CERTS)))
        .or_else(in_home);
    let Some(directory) = directory else {
        return Ok(Vec::new());
    };
    let (certificate, key) = pair_in(&directory);
    // Only an unreadable `--certs-dir` is an error, because the default directory may belong to another user.
    if args.certs_dir.is_some()
        && let Err(error) = certificate.try_exists()
        && error.kind() == ErrorKind::PermissionDenied
    {
        return Err(Failure::usage(
            format!("--certs-dir {} cannot be read: {error}", directory.display()),
            "let this user read it, or remove the flag to serve plain HTTP",
        ));
    }
    let lack = format!("{} lacks public.crt or private.key", directory.display());
    match (certificate.is_file(), key.is_file()) {
        (true, true) => (settings.tls_cert, settings.tls_key) = (Some(certificate), Some(key)),
        _ if needs_tls => {
            return Err(Failure::usage(
                lack,
                "put both files there, or remove MINIO_SCHEME=https",
            ));
        }
        (false, false) => {}
        _ => warnings.push(format!("{lack}, so the ports speak plain HTTP")),
    }
    Ok(further_pairs(&directory))
}

fn pair_in(directory: &Path) -> (PathBuf, PathBuf) {
    (directory.join("public.crt"), directory.join("private.key"))
}

/// The certificate and key in each subdirectory. As in MinIO, skips `CAs` and the `..` directories of Kubernetes.
fn further_pairs(directory: &Path) -> Vec<(PathBuf, PathBuf)> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name());
    let names = names.filter(|name| name != "CAs" && !name.as_encoded_bytes().starts_with(b".."));
    let mut pairs = Vec::from_iter(names.map(|name| pair_in(&directory.join(name))));
    pairs.retain(|(certificate, key)| certificate.is_file() && key.is_file());
    pairs.sort();
    pairs
}

/// Whether Holdfast's own settings connect this server with other machines.
pub fn expects_peers(settings: &NodeSettings) -> bool {
    settings.join.is_some()
        || settings.cluster_of.is_some()
        || settings.found.is_some_and(|members| members > 1)
        || settings.advertise.is_some()
        || settings.node_advertise.is_some()
}

/// Puts the node port, and a REST port that nobody has asked for, on free ports of the loopback interface. Those of the
/// founding are tried first, so that the members of several disks find each other at once.
pub fn own_ports(settings: &mut NodeSettings, volumes: &VolumeSet) -> Result<(), Failure> {
    let public = [settings.s3_bind, settings.rest_bind, settings.node_bind].map(|bound| Some(bound?.port()));
    let port_of = |address: &str| address.rsplit(':').next()?.parse::<u16>().ok();
    let former = volumes
        .members()
        .filter_map(|member| port_of(&member.node_address))
        .min();
    // The REST port comes first. Each of several disks has a node port and a REST port of its own (rule K4).
    let count = u16::try_from(1 + 2 * volumes.paths.len()).unwrap_or(u16::MAX);
    let is_free = |port: u16| {
        let address = (Ipv4Addr::LOCALHOST, port);
        !public.contains(&Some(port)) && TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    };
    // The ports are random, because test suites start several servers at the same moment.
    let (random, span) = (RandomState::new(), u64::from(FREE_PORTS.end - FREE_PORTS.start));
    let drawn = (0..FREE_PORT_ATTEMPTS).filter_map(|attempt| u16::try_from(random.hash_one(attempt) % span).ok());
    let mut candidates =
        (former.and_then(|port| port.checked_sub(1)).into_iter()).chain(drawn.map(|offset| FREE_PORTS.start + offset));
    let first = candidates.find(|first| first.checked_add(count).is_some_and(|end| (*first..end).all(is_free)));
    let first = first.ok_or_else(|| {
        Failure::new(
            format!("no {count} ports in a row are free on 127.0.0.1"),
            "check that the loopback interface is up, or choose ports with --rest-bind and --node-bind",
        )
    })?;
    let loopback = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    settings.rest_bind.get_or_insert(loopback(first));
    if settings.node_bind.is_some() || expects_peers(settings) {
        return Ok(());
    }
    // A member that began on a network address keeps its node port, as it cannot announce a move to loopback.
    let was_on_network = volumes.members().any(|member| !is_loopback(&member.node_address));
    settings.node_bind = Some(
        match former.filter(|port| was_on_network && !public.contains(&Some(*port))) {
            Some(port) => SocketAddr::new(settings.bind.unwrap_or_else(all_interfaces), port),
            None => loopback(first + 1),
        },
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::minio::volumes::{StoredMember, VolumeContent};

    #[test]
    fn a_flag_goes_before_minios_variable_and_that_before_bitnamis() {
        for (flag, line, s3, rest) in [
            (None, "", "192.0.2.7:9000", None),
            (None, "API_PORT_NUMBER=1|CONSOLE_PORT_NUMBER=2", "192.0.2.7:1", Some(2)),
            (None, "API_PORT_NUMBER=1|ADDRESS=[::1]:3", "[::1]:3", None),
            (Some("127.0.0.1:4"), "ADDRESS=:3", "127.0.0.1:4", None),
            (None, "CONSOLE_ADDRESS=:9000|BROWSER=off", "192.0.2.7:9000", None),
        ] {
            let args = MinioArgs {
                address: flag.map(str::to_owned),
                ..MinioArgs::default()
            };
            let mut settings: NodeSettings = toml::from_str("bind = '192.0.2.7'").expect("settings");
            public_ports(&args, &mut MinioVariables::of(line), &mut settings).expect(line);
            assert_eq!(settings.s3_bind, s3.parse().ok(), "{line}");
            assert_eq!(settings.rest_bind.map(|bound| bound.port()), rest, "{line}");
        }
        assert!(parse(":1", None).is_ok_and(|address| address.ip().is_unspecified()));
        assert!(parse("9000", None).is_err() && parse(":65536", None).is_err());
    }

    #[test]
    fn a_member_leaves_a_taken_port_on_loopback_and_keeps_its_port_on_a_network() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("binds");
        let port = taken.local_addr().expect("bound").port();
        for (host, stays) in [("127.0.0.1", false), ("node-1", true)] {
            let member = Some(StoredMember {
                name: String::new(),
                host: None,
                root_id: String::new(),
                node_address: format!("{host}:{port}"),
            });
            let volumes = VolumeSet {
                paths: vec![PathBuf::from("data")],
                contents: vec![VolumeContent {
                    member,
                    ..VolumeContent::default()
                }],
            };
            let mut settings = NodeSettings::default();
            own_ports(&mut settings, &volumes).expect("some ports are free");
            let (node, rest) = settings.node_bind.zip(settings.rest_bind).expect("both are chosen");
            assert_eq!((node.port() == port, node.ip().is_loopback()), (stays, !stays));
            assert!(rest.ip().is_loopback());
        }
    }
}

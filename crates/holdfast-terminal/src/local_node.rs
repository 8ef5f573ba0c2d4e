//! The node that runs on this machine: its ports, and the keys in its data directory. Commands on the same machine use
//! these, so they need no flags.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::OnceLock;

use reqwest::Url;

use crate::failure::Failure;
use crate::input::root_key_file;

/// Most bytes that are used of the local node's key or token file. Real ones are far shorter.
const FILE_BYTES_MAX: usize = 4096;

/// A function that finds the node that the environment describes. The program supplies it, because only the program can
/// read the settings of a server.
pub type FindLocalNode = fn() -> Option<LocalNode>;

/// The function that finds the local node. It is global like the environment that it reads, because the flags of every
/// command fall back on the local node.
static FIND: OnceLock<FindLocalNode> = OnceLock::new();

pub struct LocalNode {
    /// The node's data directory. If it has several, this is the one with the most current secrets.
    pub data: PathBuf,
    /// The path of the node's CA certificate, which exists only if the node runs with `--tls-auto`.
    pub authority_file: PathBuf,
    /// The node's TLS certificate, as given by `--tls-cert`.
    pub certificate_file: Option<PathBuf>,
    pub s3_bind: SocketAddr,
    pub rest_bind: SocketAddr,
    pub has_tls: bool,
    pub region: String,
}

impl LocalNode {
    /// Registers the function that finds the local node. Each entry point of `holdfast-cli` calls this before its
    /// command runs.
    pub fn find_with(find: FindLocalNode) {
        FIND.get_or_init(|| find);
    }

    /// The node on this machine, or `None` unless the environment names its data directory or configuration file.
    pub fn in_environment() -> Option<&'static Self> {
        // Caches the local node, so that a command does not wait for a hung disk's timeout at every lookup.
        static FOUND: OnceLock<Option<LocalNode>> = OnceLock::new();
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_named = is_set("HOLDFAST_DATA") || is_set("HOLDFAST_CONFIG");
        let find = || FIND.get().filter(|_| is_named).and_then(|find| find());
        FOUND.get_or_init(find).as_ref()
    }

    pub fn rest(&self) -> Result<Url, Failure> {
        self.endpoint(self.rest_bind)
    }

    pub fn s3(&self) -> Result<Url, Failure> {
        self.endpoint(self.s3_bind)
    }

    pub fn admin_token(&self) -> Result<String, Failure> {
        Ok(self.read("admin-token")?.trim().to_owned())
    }

    /// Reads the id and the secret of the root key from the node's data directory.
    pub fn root_key(&self) -> Result<(String, String), Failure> {
        root_key_file::parse(&self.read("root-key")?).ok_or_else(|| {
            Failure::new(
                format!("{} does not hold a key", self.data.join("root-key").display()),
                "remove the file and restart the node, which writes it again",
            )
        })
    }

    /// The CA file of a node that runs with `--tls-auto`. We test whether it exists, because we cannot see the
    /// node's flags.
    pub fn ca_bundle(&self) -> Option<PathBuf> {
        std::fs::canonicalize(&self.authority_file).ok()
    }

    /// The node's certificate file (`--tls-cert`), if this user may read it. If not, the system's authorities may still
    /// vouch for the node.
    pub fn readable_certificate(&self) -> Option<&PathBuf> {
        self.certificate_file
            .as_ref()
            .filter(|path| std::fs::File::open(path).is_ok())
    }

    /// Whether a URL names the local node's S3 or REST port, at one of its [`Self::hosts`].
    pub fn serves(&self, url: &Url) -> bool {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let has_port = |bound: &SocketAddr| url.port_or_known_default() == Some(bound.port());
        self.hosts().iter().any(|own| own == host) && [self.s3_bind, self.rest_bind].iter().any(has_port)
    }

    /// The hosts by which a command on this machine reaches the node.
    pub fn hosts(&self) -> Vec<String> {
        let addresses = [self.s3_bind, self.rest_bind].map(|bound| dial_address(bound).ip().to_string());
        addresses.into_iter().chain(["localhost".to_owned()]).collect()
    }

    fn endpoint(&self, bound: SocketAddr) -> Result<Url, Failure> {
        let scheme = if self.has_tls || self.ca_bundle().is_some() {
            "https"
        } else {
            "http"
        };
        let text = format!("{scheme}://{}", dial_address(bound));
        Url::parse(&text).map_err(|error| Failure::new(format!("{text} is not a URL: {error}"), "correct --bind"))
    }

    fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.data.join(name);
        let bytes = std::fs::read(&path).map_err(|error| {
            let failure = Failure::io(format!("{} cannot be read", path.display()), &error);
            match error.kind() {
                std::io::ErrorKind::NotFound => Failure {
                    advice: "check that this is the node's data directory (--data or HOLDFAST_DATA), and that its cluster is founded"
                        .to_owned(),
                    ..failure
                },
                _ => failure,
            }
        })?;
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(FILE_BYTES_MAX)]);
        Ok(text.into_owned())
    }
}

/// The address to connect to, for a port that may listen on all interfaces.
fn dial_address(bound: SocketAddr) -> SocketAddr {
    let ip = match bound.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    SocketAddr::new(ip, bound.port())
}

/// Whether an address can only be reached from this machine.
pub fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

/// Whether the command line or the environment names a REST endpoint.
pub fn names_rest_endpoint() -> bool {
    let is_set = |name| std::env::var(name).is_ok_and(|value| !value.trim().is_empty());
    is_set("HOLDFAST_REST_ENDPOINT")
        || is_set("HOLDFAST_REST_ENDPOINTS")
        || std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--rest-endpoint"))
}

/// Whether the command line names an admin token, or its file.
pub fn has_token_flag() -> bool {
    std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--admin-token"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_listens_everywhere_is_dialled_on_loopback() {
        let shown = |bound: &str| dial_address(bound.parse().expect("an address")).to_string();
        assert_eq!(shown("0.0.0.0:9001"), "127.0.0.1:9001");
        assert_eq!(shown("[::]:9001"), "[::1]:9001");
        assert_eq!(shown("192.0.2.7:1"), "192.0.2.7:1");
    }
}

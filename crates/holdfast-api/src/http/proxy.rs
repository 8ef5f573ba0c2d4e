//! Finds the real client of a request that came through a reverse proxy.
//!
//! **Invariant.** Any client can send `X-Forwarded-For`, so forwarded headers count only on a
//! connection from a proxy that the operator has named.
//!
//! **Weak.** `Forwarded` (RFC 7239) is ignored: nginx, Caddy and Traefik do not set it, so they would
//! pass on whatever the client wrote there.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use http::header::HOST;
use http::uri::Authority;
use ipnet::IpNet;

/// Stands for a client whose address the proxy did not give in a readable form. It must not get the
/// proxy's own address, which policies may trust.
const UNKNOWN_CLIENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The networks of the proxies whose forwarded headers are trusted.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct TrustedProxies(Arc<[IpNet]>);

impl TrustedProxies {
    /// Parses addresses such as `10.0.0.5` and networks such as `10.0.0.0/24`. The error is the entry
    /// that is neither.
    pub fn parse(entries: &[String]) -> Result<Self, &str> {
        let entries = entries.iter().map(|entry| entry.trim());
        let networks = entries.filter(|entry| !entry.is_empty()).map(|entry| {
            let single = |_| entry.parse::<IpAddr>().map(|address| address.to_canonical().into());
            entry.parse::<IpNet>().or_else(single).map_err(|_| entry)
        });
        networks.collect::<Result<_, _>>().map(Self)
    }

    /// Whether a trusted network holds every address, so that any client can claim any address.
    #[must_use]
    pub fn trusts_everybody(&self) -> bool {
        self.0.iter().any(|network| network.prefix_len() == 0)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// The client's address. Each proxy appends the address from which it was called, so the last
    /// entry that is no trusted proxy is the client. The client itself wrote the entries before it.
    pub(crate) fn client(&self, headers: &HeaderMap) -> Option<SocketAddr> {
        let mut client = None;
        for entry in entries(headers, "x-forwarded-for").rev() {
            let without_port = |_| entry.trim_matches(['[', ']']).parse().map(|ip| SocketAddr::new(ip, 0));
            let address: SocketAddr = entry.parse().or_else(without_port).unwrap_or(UNKNOWN_CLIENT);
            client = Some(address);
            if !self.contains(address.ip()) {
                break;
            }
        }
        client
    }
}

impl std::fmt::Display for TrustedProxies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.iter().map(IpNet::to_string).collect::<Vec<_>>().join(", "))
    }
}

/// Whether the client used TLS, if the proxy says. Every entry must agree, because a proxy may have
/// appended its own to one that the client forged.
pub(crate) fn forwarded_tls(headers: &HeaderMap) -> Option<bool> {
    let schemes = entries(headers, "x-forwarded-proto").map(|scheme| scheme.eq_ignore_ascii_case("https"));
    schemes.reduce(|all, one| all && one)
}

/// Restores the host that the client has signed, if the proxy replaced it by that of the node.
pub(crate) fn restore_host(headers: &mut HeaderMap) {
    let last = |name| entries(headers, name).next_back()?.parse::<Authority>().ok();
    let Some(forwarded) = last("x-forwarded-host") else {
        return;
    };
    // `Host` is kept if it has the same name, because many proxies forward the name without its port.
    let is_intact = |host: Authority| forwarded.port().is_none() && host.host().eq_ignore_ascii_case(forwarded.host());
    if !last("host").is_some_and(is_intact)
        && let Ok(value) = forwarded.as_str().parse()
    {
        headers.insert(HOST, value);
    }
}

/// The comma-separated entries of all lines of a header. An entry that is not text is empty, and does
/// not spoil its neighbours.
fn entries<'a>(headers: &'a HeaderMap, name: &'static str) -> impl DoubleEndedIterator<Item = &'a str> {
    let lines = headers.get_all(name).into_iter();
    let entries = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    entries.map(|entry| str::from_utf8(entry).unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let line = |(name, value): &(&'static str, &str)| (http::HeaderName::from_static(name), value.parse().unwrap());
        lines.iter().map(line).collect()
    }

    #[test]
    fn the_client_is_the_last_address_that_is_no_proxy() {
        let proxies = TrustedProxies::parse(&["10.0.0.0/24".into(), " ::1".into()]).unwrap();
        for (lines, client) in [
            (&["192.0.2.7"][..], Some("192.0.2.7")),
            (&["10.0.0.9, 192.0.2.7"], Some("192.0.2.7")),
            (&["198.51.100.1", "192.0.2.7:4711, 10.0.0.2"], Some("192.0.2.7")),
            (&["[2001:db8::7]:4711, ::ffff:10.0.0.2"], Some("2001:db8::7")),
            (&["10.0.0.3, 10.0.0.2"], Some("10.0.0.3")),
            (&["192.0.2.7, unknown"], Some("0.0.0.0")),
            (&[], None),
        ] {
            let lines: Vec<_> = lines.iter().map(|line| ("x-forwarded-for", *line)).collect();
            let found = proxies.client(&headers(&lines)).map(|found| found.ip().to_string());
            assert_eq!(found.as_deref(), client, "{lines:?}");
        }
        assert_eq!(TrustedProxies::parse(&["nginx".into()]), Err("nginx"));
    }

    #[test]
    fn a_forged_scheme_before_the_proxys_own_does_not_count() {
        for (value, is_tls) in [("HTTPS", true), ("http", false), ("https, http", false)] {
            assert_eq!(forwarded_tls(&headers(&[("x-forwarded-proto", value)])), Some(is_tls));
        }
        assert_eq!(forwarded_tls(&HeaderMap::new()), None);
    }

    #[test]
    fn a_replaced_host_is_restored_and_an_intact_one_keeps_its_port() {
        for (host, forwarded, restored) in [
            ("10.0.0.7:9000", "s3.example.org", "s3.example.org"),
            ("s3.example.org", "s3.example.org:8443", "s3.example.org:8443"),
            ("s3.example.org:8443", "s3.example.org", "s3.example.org:8443"),
            ("s3.example.org", "not a host", "s3.example.org"),
        ] {
            let mut headers = headers(&[("host", host), ("x-forwarded-host", forwarded)]);
            restore_host(&mut headers);
            assert_eq!(headers[HOST], restored);
        }
    }
}

//! Parses `nats://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]…]/SUBJECT[?OPTION=on&…]`. `tls://` demands TLS.
//!
//! A general parser of URLs would refuse the list of servers.

use std::fmt;
use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

use super::NatsError;

const DEFAULT_PORT: u16 = 4222;
/// All servers may be tried for one message, so their number bounds its wait.
const SERVERS_MAX: usize = 8;
const SUBJECT_BYTES_MAX: usize = 255;

/// It holds a password, so it has no `Debug`.
pub(in crate::webhook) struct NatsUrl {
    /// The URL without its user and password.
    pub(in crate::webhook) shown: String,
    pub(super) servers: Vec<Server>,
    pub(super) subject: String,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) needs_tls: bool,
    pub(in crate::webhook) has_jetstream: bool,
    /// Whether TLS begins before the server's INFO, and not after it.
    pub(super) is_handshake_first: bool,
}

pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
}

impl NatsUrl {
    pub(in crate::webhook) fn is_meant(url: &str) -> bool {
        url.starts_with("nats://") || url.starts_with("tls://")
    }

    pub(in crate::webhook) fn parse(url: &str) -> Result<Self, NatsError> {
        let parts = url.split_once("://").filter(|_| Self::is_meant(url));
        let (scheme, rest) = parts.ok_or(NatsError::Settings("its URL must begin with nats:// or tls://"))?;
        if rest.contains(",nats://") || rest.contains(",tls://") {
            return Err(NatsError::Settings(
                "its URL must name the scheme only once, as in nats://A,B/SUBJECT",
            ));
        }
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (account, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = account.split_once(':').unwrap_or((account, ""));
        let (subject, query) = path.split_once('?').unwrap_or((path, ""));
        // Such a path may be the end of a password, so it must never be shown.
        if path.contains(['/', '@', '#']) {
            return Err(NatsError::Settings(
                "in its URL, write / as %2F in a user or password, and /, @ and # as %2F, %40 and %23 in the subject",
            ));
        }
        let servers = hosts.split(',').map(Server::parse).collect::<Option<Vec<_>>>();
        let servers = servers.filter(|servers| servers.len() <= SERVERS_MAX);
        let mut parsed = Self {
            shown: format!("{scheme}://{hosts}/{path}"),
            servers: servers.ok_or(NatsError::Settings(
                "its URL needs one to eight servers, each as HOST or HOST:PORT, with commas between",
            ))?,
            subject: checked_subject(decoded(subject)?)?,
            user: decoded(user)?,
            password: decoded(password)?,
            needs_tls: scheme == "tls",
            has_jetstream: true,
            is_handshake_first: false,
        };
        for option in query.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("jetstream", value @ ("on" | "off"))) => parsed.has_jetstream = value == "on",
                Some(("handshake_first", value @ ("on" | "off"))) => parsed.is_handshake_first = value == "on",
                _ => {
                    return Err(NatsError::Settings(
                        "its URL may have only the options jetstream and handshake_first, each =on or =off",
                    ));
                }
            }
        }
        Ok(parsed)
    }

    pub(in crate::webhook) fn warning(&self) -> Option<&'static str> {
        (!self.has_jetstream).then_some(
            "without JetStream, NATS keeps nothing: an event is lost if no subscriber listens, or if the server fails",
        )
    }
}

/// Undoes the percent-encoding of a part of the URL. An empty part is absent.
fn decoded(part: &str) -> Result<Option<String>, NatsError> {
    let text = percent_decode_str(part).decode_utf8();
    let text = text.map_err(|_| NatsError::Settings("its URL encodes bytes that are not UTF-8"))?;
    Ok((!text.is_empty()).then(|| text.into_owned()))
}

/// A subject is written into a line of the protocol, so white space in it could add commands.
fn checked_subject(subject: Option<String>) -> Result<String, NatsError> {
    let subject = subject.ok_or(NatsError::Settings(
        "its URL needs a subject, as in nats://HOST:4222/SUBJECT",
    ))?;
    let is_valid = subject.len() <= SUBJECT_BYTES_MAX
        && !subject.contains(|character: char| character.is_whitespace() || character.is_control())
        && subject.split('.').all(|word| !["", "*", ">"].contains(&word));
    is_valid.then_some(subject).ok_or(NatsError::Settings(
        "its subject must be words with dots between, without spaces or wildcards, and of at most 255 bytes",
    ))
}

impl Server {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, port.parse::<u16>().ok().filter(|port| *port != 0)?),
            None => (text, DEFAULT_PORT),
        };
        let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            None => (!host.is_empty() && host.bytes().all(is_in_name)).then(|| host.to_owned())?,
        };
        Some(Self { host, port })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_account() {
        let url = NatsUrl::parse("tls://ann:p%2Fw@a,[::1],b:1/s3.events?jetstream=off").unwrap();
        assert_eq!(url.shown, "tls://a,[::1],b:1/s3.events?jetstream=off");
        let servers = Vec::from_iter(url.servers.iter().map(Server::to_string));
        assert_eq!(servers, ["a:4222", "[::1]:4222", "b:1"]);
        assert_eq!(
            (url.user.as_deref(), url.password.as_deref()),
            (Some("ann"), Some("p/w"))
        );
        assert!(url.needs_tls && !url.has_jetstream && url.subject == "s3.events");
    }
}

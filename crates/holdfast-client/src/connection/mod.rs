//! Where a cluster is, which certificates to trust, and with which key to sign.
//!
//! With several endpoints, a client goes on with the next when one does not answer. It ignores
//! proxies from the environment: the nodes are often on loopback, and a forgotten `HTTP_PROXY`
//! would send signed requests elsewhere.
//!
//! A client whose endpoints all use TLS sends nothing in plain HTTP: not to an address that the cluster advertises
//! ([`leaves_tls`]), and not after a redirect.

pub(crate) mod body_upload;
pub(crate) mod connect_error;

use std::path::Path;
use std::time::Duration;

use holdfast_remote::http_client::{SystemAuthorities, trusting};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Certificate, Client, ClientBuilder};

use crate::error::Error;

pub use connect_error::scheme_problem;
pub use reqwest::Url;

/// The region of a cluster that has none configured.
pub const DEFAULT_REGION: &str = "us-east-1";

const CHOOSE_PEM: &str = "choose a file with PEM certificates";

/// An access key, and the region that it signs for.
#[derive(Clone)]
pub struct Credentials {
    pub key_id: String,
    pub secret: String,
    /// The session token, which only a temporary access key has.
    pub session_token: Option<String>,
    pub region: String,
}

impl Credentials {
    /// Creates the credentials of a permanent access key, for the default region.
    pub fn new(key_id: impl Into<String>, secret: impl Into<String>) -> Self {
        Self {
            key_id: key_id.into(),
            secret: secret.into(),
            session_token: None,
            region: DEFAULT_REGION.to_owned(),
        }
    }
}

/// The certificates of certificate authorities, or of the nodes themselves.
#[derive(Clone)]
pub struct CaBundle {
    pem: Vec<u8>,
    local_hosts: Vec<String>,
}

impl CaBundle {
    /// Parses a bundle of PEM certificates. `path` is only used to name the file in an error.
    pub fn from_pem(pem: &[u8], path: &Path) -> Result<Self, Error> {
        Certificate::from_pem_bundle(pem).map_err(|error| {
            Error::usage(
                format!(
                    "the CA bundle {} holds no certificate: {}",
                    path.display(),
                    error_chain(&error)
                ),
                CHOOSE_PEM,
            )
        })?;
        Ok(Self {
            pem: pem.to_vec(),
            local_hosts: Vec::new(),
        })
    }

    /// Accepts a certificate of this bundle from `local_hosts` even if the certificate does not name them.
    #[doc(hidden)]
    #[must_use]
    pub fn served_by(self, local_hosts: Vec<String>) -> Self {
        Self { local_hosts, ..self }
    }

    /// Keeps only the first certificate, which in a server's chain is the server's own.
    #[doc(hidden)]
    #[must_use]
    pub fn leaf_only(mut self) -> Self {
        const END: &[u8] = b"-----END CERTIFICATE-----";
        if let Some(at) = self.pem.windows(END.len()).position(|line| line == END) {
            self.pem.truncate(at + END.len());
            self.pem.push(b'\n');
        }
        self
    }

    fn add_to(&self, builder: ClientBuilder, system: SystemAuthorities) -> Result<ClientBuilder, Error> {
        trusting(builder, &self.pem, system, &self.local_hosts)
            .map_err(|_| Error::usage("the CA bundle holds no valid certificate", CHOOSE_PEM))
    }
}

/// The authorities that may vouch for the certificate of a node.
#[derive(Clone, Default)]
pub enum TrustedAuthorities {
    #[default]
    System,
    Only(CaBundle),
    SystemAnd(CaBundle),
}

/// The S3 ports, or the REST ports, of some nodes or gateways of one cluster.
#[derive(Clone)]
pub struct Endpoints {
    urls: Vec<Url>,
    trusted: TrustedAuthorities,
}

impl Endpoints {
    pub fn new(urls: Vec<Url>) -> Self {
        Self {
            urls,
            trusted: TrustedAuthorities::System,
        }
    }

    /// Parses a comma-separated list of endpoint URLs.
    pub fn parse(list: &str) -> Result<Self, Error> {
        let texts = list.split(',').map(str::trim).filter(|text| !text.is_empty());
        texts.map(parse_endpoint).collect::<Result<_, _>>().map(Self::new)
    }

    #[must_use]
    pub fn trusting(self, trusted: TrustedAuthorities) -> Self {
        Self { trusted, ..self }
    }

    pub fn urls(&self) -> &[Url] {
        &self.urls
    }

    pub fn uses_tls(&self) -> bool {
        self.urls.iter().any(|url| url.scheme() == "https")
    }

    /// A plain HTTP client for these endpoints.
    pub fn http(&self) -> Result<Client, Error> {
        // A node times a request out after 30 s and answers, so a longer silence means that it is down.
        self.build(Client::builder().read_timeout(Duration::from_secs(45)))
    }

    /// An HTTP client without a read timeout, for callers that check progress themselves.
    pub(crate) fn http_without_timeout(&self) -> Result<Client, Error> {
        self.build(Client::builder())
    }

    fn build(&self, builder: ClientBuilder) -> Result<Client, Error> {
        let builder = builder
            .no_proxy()
            .redirect(Policy::custom(follow_within_tls))
            .http1_only()
            .tcp_nodelay(true)
            .connect_timeout(Duration::from_secs(3))
            .user_agent(concat!("holdfast/", env!("CARGO_PKG_VERSION")));
        let builder = match &self.trusted {
            // Loads no certificates for plain HTTP, so that it works on a system that has none.
            _ if !self.uses_tls() => builder.tls_certs_only([]),
            TrustedAuthorities::System => builder,
            TrustedAuthorities::Only(bundle) => bundle.add_to(builder, SystemAuthorities::Ignored)?,
            TrustedAuthorities::SystemAnd(bundle) => bundle.add_to(builder, SystemAuthorities::Trusted)?,
        };
        let advice = "install the system's CA certificates (package ca-certificates), or set --ca-bundle";
        builder.build().map_err(|error| tls_failed(&error, advice))
    }
}

/// Whether `found`, an address that the cluster has named, is plain HTTP although all `given` endpoints use TLS.
#[doc(hidden)]
pub fn leaves_tls(given: &[Url], found: &str) -> bool {
    let is_plain = |url: &Url| url.scheme() == "http";
    !given.is_empty() && !given.iter().any(is_plain) && Url::parse(found).is_ok_and(|url| is_plain(&url))
}

/// Holdfast redirects no request of these clients, but a proxy may. A redirect repeats the signature and the body.
fn follow_within_tls(attempt: Attempt<'_>) -> Action {
    let (previous, next) = (attempt.previous(), attempt.url());
    if leaves_tls(&previous[previous.len().saturating_sub(1)..], next.as_str()) {
        let origin = next.origin().ascii_serialization();
        return attempt.error(format!("{} {origin}", connect_error::PLAIN_REDIRECT));
    }
    Policy::default().redirect(attempt)
}

/// An HTTP client that accepts any certificate, for a node on this machine: certificates are hardly
/// ever made out for loopback. Its requests must hold no secret.
pub fn unverified_http(timeout: Duration) -> Result<Client, Error> {
    let builder = Client::builder()
        .no_proxy()
        .redirect(Policy::custom(follow_within_tls))
        .http1_only()
        .timeout(timeout)
        .tls_certs_only([])
        .tls_danger_accept_invalid_certs(true);
    builder
        .build()
        .map_err(|error| tls_failed(&error, "report this as a bug"))
}

pub(crate) fn tls_failed(error: &reqwest::Error, advice: &str) -> Error {
    Error::new(format!("cannot set up TLS: {}", error_chain(error)), advice)
}

/// An error with all its causes, on one line. reqwest's own text stops at "error sending request".
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

/// The endpoint that the variables of AWS's tools name for S3. `variable` returns `None` for one that is unset or empty.
#[doc(hidden)]
pub fn aws_endpoint(variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    if variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"))
}

/// Reads the URL of one endpoint.
pub fn parse_endpoint(text: &str) -> Result<Url, Error> {
    let wrong = |why: String| Error::usage(why, "write for example http://127.0.0.1:9000");
    // Checks for a scheme before parsing: `127.0.0.1:9000` is not a URL, and `localhost:9000` would parse with the
    // scheme `localhost`.
    if !text.contains("://") {
        return Err(wrong(format!(
            "the endpoint `{text}` does not begin with http:// or https://"
        )));
    }
    let url = Url::parse(text).map_err(|error| wrong(format!("`{text}` is not a URL: {error}")))?;
    if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
        return Err(wrong(format!("`{text}` is not an http or https endpoint")));
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn what_is_no_endpoint_is_refused_with_an_example() {
        for text in ["localhost:9000", "127.0.0.1:9000", "ftp://x", "http://"] {
            let failure = parse_endpoint(text).expect_err(text);
            assert_eq!(failure.kind, ErrorKind::Usage, "{text}");
            assert!(failure.advice.contains("http://127.0.0.1:9000"));
        }
    }
}

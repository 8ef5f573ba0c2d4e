//! Explains why no node answered a request, and what to do.

use holdfast_remote::TlsFault;
use reqwest::Url;

use crate::connection::error_chain;
use crate::error::{Changes, Error, ErrorKind};

const CHECK_NODES_RUN: &str = "check that the nodes run (`systemctl status holdfast`, or `holdfast dev status --data DIR`), and that the endpoint is \
                               right. A node that refuses to start logs the next step, such as `holdfast salvage` for a damaged store";

/// Begins the cause of a request that was not repeated at the plain address to which it was redirected.
pub(super) const PLAIN_REDIRECT: &str = "it redirects to plain HTTP, at";

/// Why a request got no HTTP response.
#[derive(Debug)]
pub enum ConnectError {
    Connection(reqwest::Error),
    /// The node stopped reading the body, or read all of it and did not answer.
    Stalled,
}

impl From<reqwest::Error> for ConnectError {
    fn from(error: reqwest::Error) -> Self {
        // Drops the URL from the error, because it contains a signature that is still valid.
        Self::Connection(error.without_url())
    }
}

impl ConnectError {
    /// Whether the request certainly did not reach a node.
    pub fn is_unsent(&self) -> bool {
        matches!(self, Self::Connection(error) if error.is_connect()) || scheme_problem(&self.cause()).is_some()
    }

    pub fn cause(&self) -> String {
        match self {
            Self::Connection(error) => error_chain(error),
            Self::Stalled => "the node stopped taking data".to_owned(),
        }
    }

    /// Builds the [`Error`] for a request to which none of `endpoints` responded.
    pub fn failure(&self, endpoints: &[Url], may_have_happened: bool) -> Error {
        let tried: Vec<&str> = endpoints.iter().map(|url| url.as_str().trim_end_matches('/')).collect();
        let cause = self.cause();
        let (is_late, tls_fault) = match self {
            Self::Connection(error) => (error.is_timeout(), TlsFault::of(error)),
            Self::Stalled => (true, None),
        };
        let (what, advice) = match scheme_problem(&cause).or_else(|| certificate_problem(tls_fault?)) {
            Some(explained) => explained,
            None if cause.contains(PLAIN_REDIRECT) => (
                "the request would leave TLS",
                "correct the proxy that redirects, or name the http:// endpoint if the network is trusted",
            ),
            None if is_late => (
                "no answer in time",
                "check with `holdfast cluster status` whether the node is up",
            ),
            None => ("no node could be reached", CHECK_NODES_RUN),
        };
        let failure = Error::new(format!("{what}: {} ({cause})", tried.join(", ")), advice);
        failure.kind(ErrorKind::Unavailable).changes(if may_have_happened {
            Changes::Unknown
        } else {
            Changes::None
        })
    }
}

/// Detects `http://` on a TLS port, or `https://` on a plain one. rustls and hyper each fail on the first bytes of the
/// other protocol. The cause is matched by its message, because hyper's error type does not distinguish it from other
/// malformed answers.
pub fn scheme_problem(cause: &str) -> Option<(&'static str, &'static str)> {
    if cause.contains("InvalidContentType") {
        Some((
            "the port speaks plain HTTP, not TLS",
            "begin the endpoint with http://, or start the node with --tls-auto or --tls-cert",
        ))
    } else if cause.contains("invalid HTTP version parsed") {
        Some((
            "the port speaks TLS, not plain HTTP",
            "begin the endpoint with https://, and check that it names the port for S3 or REST",
        ))
    } else {
        None
    }
}

/// The message and advice for a bad certificate of the node, or `None` if the TLS fault is not about the certificate.
fn certificate_problem(fault: TlsFault) -> Option<(&'static str, &'static str)> {
    Some(match fault {
        TlsFault::NotTls => return None,
        TlsFault::Expired => (
            "the node's certificate has expired",
            "replace the files of --tls-cert and --tls-key on the node, which reads them within 10 s",
        ),
        TlsFault::OtherName => (
            "the node's certificate is for another host name",
            "use a host name from the certificate in the endpoint; if it has no subjectAltName, make one that has",
        ),
        TlsFault::Untrusted => (
            "the certificate is not trusted",
            "set --ca-bundle or AWS_CA_BUNDLE to a file with the cluster's CA certificate, or with the node's self-signed one",
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::{TlsFault, certificate_problem};

    #[test]
    fn what_is_wrong_with_a_certificate_is_told_apart() {
        let what = |fault| certificate_problem(fault).map(|(what, _)| what.rsplit(' ').next().unwrap_or_default());
        assert_eq!(what(TlsFault::Expired), Some("expired"));
        assert_eq!(what(TlsFault::OtherName), Some("name"));
        assert_eq!(what(TlsFault::Untrusted), Some("trusted"));
        assert_eq!(what(TlsFault::NotTls), None);
    }
}

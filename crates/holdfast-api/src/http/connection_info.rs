//! What a handler may know about the connection of its request.

use std::net::SocketAddr;

use holdfast_objects::access::RequestSource;
use http::HeaderMap;
use http::request::Parts;

use super::client_io::{PendingContinue, ResponseTracker};
use super::{RequestHold, ShutdownSignal, TrustedProxies, proxy};

/// What handlers may need to know about their connection.
#[derive(Clone)]
pub(crate) struct ConnectionInfo {
    /// The client's address, also behind a trusted proxy.
    pub(crate) remote: SocketAddr,
    /// Whether the client uses TLS, even if a trusted proxy terminates it.
    pub(crate) is_tls: bool,
    /// The TLS version. `None` without TLS, and behind a trusted proxy, which does not forward it.
    pub(crate) tls_version: Option<&'static str>,
    /// The trusted proxies, if the connection comes from one of them.
    pub(crate) proxies: Option<TrustedProxies>,
    /// Whether the client has connected to a port that several workers share.
    pub(crate) is_shared_port: bool,
    pub(crate) continue_first: PendingContinue,
    pub(crate) answers: ResponseTracker,
    pub(crate) stopping: ShutdownSignal,
    /// The hold that delays requests, if the connection was accepted while one was in force.
    pub(crate) hold: Option<RequestHold>,
}

impl ConnectionInfo {
    /// The connection as the client of this request sees it. A proxy sends the requests of many
    /// clients over one connection.
    pub(crate) fn of_request(&self, headers: &mut HeaderMap) -> Self {
        let mut info = self.clone();
        if let Some(proxies) = &self.proxies {
            info.remote = proxies.client(headers).unwrap_or(self.remote);
            info.is_tls = proxy::forwarded_tls(headers).unwrap_or(self.is_tls);
            proxy::restore_host(headers);
        }
        info
    }

    pub(crate) fn source_of(&self, request: &Parts) -> RequestSource {
        RequestSource::new(self.remote.ip(), self.is_tls, &request.headers).with_tls_version(self.tls_version)
    }
}

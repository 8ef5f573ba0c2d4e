//! Runs the front ends on their ports: accepts connections, limits them, and shuts down.
//!
//! [`Frontends::bind`] opens both ports, so that a conflict is detected before anything else starts.
//! [`Frontends::run`] serves until shutdown, and then gives running requests time to finish. `listen`
//! accepts connections, and `connection` serves each in one task, which also runs the handlers. A worker opens no
//! port, but shares those of its launcher with the other workers (`shared_socket`). A node without a launcher
//! has a `disk_sentinel`, which answers while its disk hangs.
//!
//! S3 uses HTTP/1.1 only, as AWS does: with HTTP/2, an SDK sends all parallel parts over one
//! connection, which is slower. REST accepts both versions, and gRPC shares its port.

mod connection;
mod disk_sentinel;
mod listen;
mod rest_port;
mod shared_socket;

pub use crate::rest::{OwnMetrics, rest_routes};
pub use disk_sentinel::DiskSentinel;
pub use listen::BindError;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_node::clock::steady_since_ms;
use holdfast_objects::backend::Backend;
use holdfast_objects::features;
use holdfast_objects::features::audit::AuditWriter;
use holdfast_objects::server::Server;
use holdfast_status::watch::{FailureReporter, WatchState};
use tokio::task::JoinSet;

use crate::http::tls::{Acceptor, Alpn};
use crate::http::{ApiConfig, ApiLimits, RequestHold, ShutdownSignal, TlsReloader, TrustedProxies, prometheus};
use crate::rest::RestApp;
use crate::s3::S3App;
use connection::Protocol;
use disk_sentinel::SentinelDuty;
use listen::{ConnectionLimit, Listener};
use rest_port::RestPort;

/// How long a stop waits for the last write of the usage history, which fails if the other nodes stop, too.
const USAGE_SAVED_WITHIN: Duration = Duration::from_secs(1);

/// The S3 port and the REST port, open but not served yet.
pub struct Frontends {
    backend: Arc<Backend>,
    watch: Arc<WatchState>,
    own_metrics: OwnMetrics,
    s3: FrontendPort,
    rest: FrontendPort,
    /// Delays requests at the public ports. [`Self::hold_requests`] sets it, and opens the private ports.
    hold: Option<RequestHold>,
    private_ports: Vec<FrontendPort>,
    private_stopping: ShutdownSignal,
    tls: Option<TlsReloader>,
    proxies: TrustedProxies,
    limits: ApiLimits,
    stopping: ShutdownSignal,
}

/// A port and its services.
struct FrontendPort {
    listener: Listener,
    protocol: Protocol,
    tls: Option<Acceptor>,
}

/// Loopback ports for a program that fills the store while other clients wait. Dropping the value closes them.
pub struct PrivatePorts {
    /// The loopback address of S3. It has no TLS, since the server's certificate need not be valid there.
    pub s3: SocketAddr,
    /// The loopback address of REST, also without TLS.
    pub rest: SocketAddr,
    /// Delays requests at the public ports while a program fills the store through the loopback ports.
    pub hold: RequestHold,
    stopping: ShutdownSignal,
}

impl Drop for PrivatePorts {
    fn drop(&mut self) {
        self.stopping.request();
    }
}

impl Frontends {
    /// Opens the ports. Both use TLS if the configuration has a certificate.
    ///
    /// # Errors
    /// When an address cannot be bound, or the certificate or key cannot be used.
    pub async fn bind(config: ApiConfig, server: impl Server) -> Result<Self, BindError> {
        prometheus::install();
        let backend = Arc::new(features::new_backend(server, &config.for_backend()));
        Self::open_ports_boxed(config, backend).await
    }

    /// Keeps the crate that awaits [`Self::bind`] from compiling the front ends again (decision 46).
    fn open_ports_boxed(config: ApiConfig, backend: Arc<Backend>) -> BoxFuture<'static, Result<Self, BindError>> {
        Box::pin(Self::open_ports(config, backend))
    }

    async fn open_ports(config: ApiConfig, backend: Arc<Backend>) -> Result<Self, BindError> {
        let tls = config
            .tls
            .clone()
            .map(TlsReloader::load)
            .transpose()
            .map_err(BindError::Tls)?
            .map(|tls| tls.with_further(&config.further_certificates));
        let acceptor = |alpn| {
            tls.as_ref()
                .map(|tls| tls.acceptor(alpn))
                .transpose()
                .map_err(BindError::Tls)
        };
        let (s3_listener, listener) = match &config.worker {
            None => (
                Listener::bind("S3", &config.s3_addresses).await?,
                Listener::bind("REST", &config.rest_addresses).await?,
            ),
            Some(worker) => (
                Listener::inherit("S3", &worker.s3, None, &backend)?,
                Listener::inherit("REST", &worker.rest, Some(&worker.own_rest), &backend)?,
            ),
        };
        let s3 = FrontendPort {
            listener: s3_listener,
            protocol: Protocol::S3(Arc::new(S3App::new(&config, Arc::clone(&backend)))),
            tls: acceptor(Alpn::Http1)?,
        };
        let rest_app = RestApp::new(&config, Arc::clone(&backend), tls.clone());
        let (watch, own_metrics) = (Arc::clone(&rest_app.watch), rest_app.own_metrics.clone());
        let rest = FrontendPort {
            listener,
            protocol: Protocol::Rest(Arc::new(RestPort::new(&config, &backend, rest_app))),
            tls: acceptor(Alpn::Http2)?,
        };
        Ok(Self {
            backend,
            watch,
            own_metrics,
            s3,
            rest,
            hold: None,
            private_ports: Vec::new(),
            private_stopping: ShutdownSignal::default(),
            tls,
            proxies: config.trusted_proxies,
            limits: config.limits,
            stopping: ShutdownSignal::default(),
        })
    }

    /// Makes requests wait until the hold is released, and serves both APIs on free loopback ports as well.
    ///
    /// # Errors
    /// When no loopback port can be opened.
    pub async fn hold_requests(&mut self) -> Result<PrivatePorts, BindError> {
        let hold = RequestHold::default();
        let mut addresses = [SocketAddr::from(([127, 0, 0, 1], 0)); 2];
        let ports = [("S3", &self.s3), ("REST", &self.rest)];
        for ((front_end, port), address) in ports.into_iter().zip(&mut addresses) {
            let listener = Listener::bind(front_end, &[*address]).await?;
            *address = listener.addresses().pop().ok_or(BindError::NoAddress { front_end })?;
            self.private_ports.push(FrontendPort {
                listener,
                protocol: port.protocol.clone(),
                tls: None,
            });
        }
        self.hold = Some(hold.clone());
        let [s3, rest] = addresses;
        let stopping = self.private_stopping.clone();
        Ok(PrivatePorts {
            s3,
            rest,
            hold,
            stopping,
        })
    }

    /// The backend that all requests and jobs of this server share.
    #[must_use]
    pub fn backend(&self) -> Arc<Backend> {
        Arc::clone(&self.backend)
    }

    /// Addresses of S3, with the actual port if the configured one was 0.
    #[must_use]
    pub fn s3_addresses(&self) -> Vec<SocketAddr> {
        self.s3.listener.addresses()
    }

    /// The addresses on which the REST API listens.
    #[must_use]
    pub fn rest_addresses(&self) -> Vec<SocketAddr> {
        self.rest.listener.addresses()
    }

    /// The source of this worker's own metrics page, which another worker fetches when it gathers metrics.
    #[must_use]
    pub fn own_metrics(&self) -> OwnMetrics {
        self.own_metrics.clone()
    }

    /// A handle that reloads the TLS certificate and key on request. `None` without TLS.
    #[must_use]
    pub fn tls_reloader(&self) -> Option<TlsReloader> {
        self.tls.clone()
    }

    /// A handle that reports a failure of this member's disk to the other members.
    #[must_use]
    pub fn failure_reporter(&self) -> FailureReporter {
        FailureReporter(Arc::clone(&self.watch))
    }

    /// Starts the thread that answers at both ports while this node's disk hangs or has failed (rule K3). The ports stay
    /// open until the result is dropped.
    ///
    /// # Errors
    /// When the process has too many files or threads.
    pub fn start_disk_sentinel(&mut self) -> std::io::Result<DiskSentinel> {
        let (outages, mut sockets) = (tokio::sync::watch::Sender::new(None), Vec::new());
        let tls = self.s3.tls.clone();
        for (port, is_s3) in [(&mut self.s3, true), (&mut self.rest, false)] {
            let outages = outages.subscribe();
            // The disk watchdog speaks only HTTP/1.1, so it uses S3's TLS acceptor for both ports.
            sockets.extend(
                port.listener
                    .share_with(&SentinelDuty { outages, is_s3 }, tls.as_ref())?,
            );
        }
        DiskSentinel::start(self.backend(), self.failure_reporter(), sockets, outages)
    }

    /// The signal by which a shutdown is announced before the ports close.
    #[must_use]
    pub fn shutdown_signal(&self) -> ShutdownSignal {
        self.stopping.clone()
    }

    /// Serves until `shutdown` resolves, then gives running requests time to finish. The future is boxed, so that the
    /// caller's crate does not compile it again.
    #[must_use]
    pub fn run(self, shutdown: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(self.serve(shutdown))
    }

    async fn serve(self, shutdown: BoxFuture<'static, ()>) {
        let public_limit = ConnectionLimit::new(&self.limits, self.hold);
        // Held requests keep their connections, so a shared limit would lock out the program that they wait for.
        let private_limit = ConnectionLimit::new(&self.limits, None);
        let public = [self.s3, self.rest].map(|port| (port, &public_limit, &self.stopping));
        let private = (self.private_ports.into_iter()).map(|port| (port, &private_limit, &self.private_stopping));
        let mut ports = JoinSet::new();
        for (port, limit, stopping) in public.into_iter().chain(private) {
            ports.spawn(port.listener.serve(
                port.protocol,
                port.tls,
                self.proxies.clone(),
                limit.clone(),
                stopping.clone(),
            ));
        }
        // Objects that a wrong clock has dated were written before this start.
        steady_since_ms();
        let jobs = features::start_jobs(&self.backend);
        let audit = AuditWriter::start(&self.backend);
        let renewals = self.tls.as_ref().map(TlsReloader::follow_files);
        shutdown.await;
        drop((jobs, renewals));
        self.stopping.request();
        self.private_stopping.request();
        while ports.join_next().await.is_some() {}
        audit.finish().await;
        let _ = tokio::time::timeout(USAGE_SAVED_WITHIN, self.watch.usage.save_at_end()).await;
    }
}

//! Accepts connections and limits their number.
//!
//! Each connection uses a file descriptor, and the node's store and peers need descriptors, too. A
//! connection above the limit gets a short 503 and is closed. The number of such responses is
//! limited as well; beyond that, connections are closed without a response.
//!
//! Some permits are reserved. S3 leaves a few to REST, so that operators can reach the node while
//! clients flood S3. REST leaves more to S3, the node's main purpose.
//!
//! Large buffers save CPU, but a crowd of connections cannot all have them. So a connection that finds many others open
//! gets small ones.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_objects::backend::Backend;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::connection::{self, Protocol};
use super::disk_sentinel::{GuardedSocket, SentinelDuty};
use super::shared_socket::{Rebalancer, SharedSocket, Unfit};
use crate::http::client_io::{self, ConnectionPermit};
use crate::http::tls::{Acceptor, TlsError};
use crate::http::{ApiLimits, RequestHold, ShutdownSignal, TrustedProxies, prometheus};

/// Most connections above the limit that are being answered with a 503 at a time.
const REJECTIONS_MAX: usize = 256;
/// Limits concurrent rejections over TLS, where each needs a handshake and a millisecond of CPU.
const TLS_REJECTIONS_MAX: usize = 32;
/// Timeout for sending the 503 to a connection above the limit.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// One connection permit in this many is reserved for REST.
const PERMITS_PER_REST_PERMIT: usize = 16;
/// One connection permit in this many is reserved for S3, which gets more than REST as the node's main purpose.
const PERMITS_PER_S3_PERMIT: usize = 4;
/// The limit on connections is divided by this number to get how many client connections may have large I/O buffers.
/// The result is at least [`LARGE_BUFFERS_MIN`].
const PERMITS_PER_LARGE_BUFFER: usize = 16;
const LARGE_BUFFERS_MIN: usize = 64;
/// Minimum interval between log lines about failed accepts.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why the API servers could not start.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// An address could not be bound.
    #[error("cannot listen for {front_end} on {address}: {cause}")]
    Address {
        /// Name of the API.
        front_end: &'static str,
        /// The address that could not be bound.
        address: SocketAddr,
        /// The operating system's error.
        cause: std::io::Error,
    },
    /// A socket from the launcher could not be used.
    #[error("cannot use the launcher's socket for {front_end}: {cause}")]
    Inherited {
        /// Name of the API.
        front_end: &'static str,
        /// The operating system's error.
        cause: std::io::Error,
    },
    /// No address was configured.
    #[error("no address is configured for {front_end}")]
    NoAddress {
        /// Name of the API.
        front_end: &'static str,
    },
    /// The certificate or key could not be used.
    #[error("{0}")]
    Tls(TlsError),
}

impl BindError {
    /// What the operator should do about this error.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Address { cause, .. } => match cause.kind() {
                std::io::ErrorKind::AddrInUse => "stop the process that listens there, or choose another port",
                std::io::ErrorKind::PermissionDenied => "ports below 1024 need a privilege: choose a higher one",
                std::io::ErrorKind::AddrNotAvailable => "use an address of this machine, as shown by `ip addr`",
                _ => "check the address",
            },
            Self::Inherited { .. } => "if too many files are open, raise the limit; otherwise restart the server",
            Self::NoAddress { .. } => "configure an address for it",
            Self::Tls(error) => error.advice(),
        }
    }
}

/// Limits the number of connections on the ports that share it.
#[derive(Clone)]
pub(super) struct ConnectionLimit {
    permits: Arc<Semaphore>,
    /// Connection permits that are reserved for REST, so that S3 does not use them.
    reserved_for_rest: usize,
    /// Connection permits that REST may use.
    rest_permits: Arc<Semaphore>,
    rejections: Arc<Semaphore>,
    tls_rejections: Arc<Semaphore>,
    limits: ApiLimits,
    /// Delays the requests of these connections until the hold is released.
    hold: Option<RequestHold>,
}

impl ConnectionLimit {
    pub(super) fn new(limits: &ApiLimits, hold: Option<RequestHold>) -> Self {
        let permits = limits.connections_max.min(Semaphore::MAX_PERMITS);
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            reserved_for_rest: permits / PERMITS_PER_REST_PERMIT,
            rest_permits: Arc::new(Semaphore::new(permits - permits / PERMITS_PER_S3_PERMIT)),
            rejections: Arc::new(Semaphore::new(REJECTIONS_MAX)),
            tls_rejections: Arc::new(Semaphore::new(TLS_REJECTIONS_MAX)),
            limits: *limits,
            hold,
        }
    }

    /// Acquires a permit for a connection, if there is one.
    fn try_acquire(&self, protocol: &Protocol) -> Option<ConnectionPermit> {
        let of_rest = match protocol {
            Protocol::S3(_) if self.permits.available_permits() <= self.reserved_for_rest => return None,
            Protocol::S3(_) => None,
            Protocol::Rest(..) => Some(Arc::clone(&self.rest_permits).try_acquire_owned().ok()?),
        };
        Some((Arc::clone(&self.permits).try_acquire_owned().ok()?, of_rest))
    }

    /// Whether so many connections are open that the newest gets small buffers.
    fn is_crowded(&self) -> bool {
        let permits = self.limits.connections_max.min(Semaphore::MAX_PERMITS);
        permits - self.permits.available_permits() > (permits / PERMITS_PER_LARGE_BUFFER).max(LARGE_BUFFERS_MIN)
    }

    /// Whether the connection limit is reached, so that [`Self::try_acquire`] would fail.
    fn is_reached(&self, protocol: &Protocol) -> bool {
        match protocol {
            Protocol::S3(_) => self.permits.available_permits() <= self.reserved_for_rest,
            Protocol::Rest(..) => {
                self.permits
                    .available_permits()
                    .min(self.rest_permits.available_permits())
                    == 0
            }
        }
    }

    /// Acquires permission to reject a connection with a response.
    fn reject(&self, tls: bool) -> Option<OwnedSemaphorePermit> {
        let rejections = if tls { &self.tls_rejections } else { &self.rejections };
        Arc::clone(rejections).try_acquire_owned().ok()
    }
}

/// A listening socket.
enum Socket {
    /// A socket from which only this process accepts.
    Own(TcpListener),
    /// Like `Own`, but this process's disk sentinel accepts the connections while the disk hangs.
    Guarded(TcpListener, SentinelDuty),
    /// A socket from which all workers accept. The backend says whether this worker is fit to serve.
    Shared(SharedSocket, Arc<Backend>),
}

impl Socket {
    /// Accepts a connection. `reluctance` gives the accept loop's own reason, if any, to leave it to other workers.
    async fn accept(
        &mut self,
        open_count: usize,
        reluctance: impl Fn() -> Option<Unfit>,
    ) -> std::io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Own(socket) => socket.accept().await,
            Self::Guarded(socket, duty) => loop {
                duty.wait_until(false).await;
                tokio::select! {
                    biased;
                    () = duty.wait_until(true) => {}
                    accepted = socket.accept() => return accepted,
                }
            },
            Self::Shared(socket, backend) => {
                let memory = || backend.is_short_of_body_memory().then_some(Unfit::ShortOfMemory);
                socket
                    .accept(open_count, || Unfit::of(backend).max(reluctance()).or_else(memory))
                    .await
            }
        }
    }

    /// Returns the rebalancer for a new connection. `None` if this worker is already unfit: the connection is then kept
    /// alive, because no other worker would serve it better.
    fn rebalancer(&self) -> Option<Rebalancer> {
        match self {
            Self::Shared(_, backend) if Unfit::of(backend).is_none() => Some(Rebalancer(Arc::clone(backend))),
            Self::Shared(..) | Self::Own(_) | Self::Guarded(..) => None,
        }
    }
}

/// The sockets of one API.
pub(super) struct Listener {
    front_end: &'static str,
    sockets: Vec<Socket>,
}

impl Listener {
    pub(super) async fn bind(front_end: &'static str, addresses: &[SocketAddr]) -> Result<Self, BindError> {
        let mut sockets = Vec::with_capacity(addresses.len());
        for address in addresses {
            let socket = TcpListener::bind(address).await.map_err(|cause| BindError::Address {
                front_end,
                address: *address,
                cause,
            })?;
            sockets.push(Socket::Own(socket));
        }
        if sockets.is_empty() {
            return Err(BindError::NoAddress { front_end });
        }
        Ok(Self { front_end, sockets })
    }

    /// Accepts from duplicates of the sockets that a launcher has opened (rule K4).
    pub(super) fn inherit(
        front_end: &'static str,
        shared: &std::net::TcpListener,
        own: Option<&std::net::TcpListener>,
        backend: &Arc<Backend>,
    ) -> Result<Self, BindError> {
        let duplicate = |socket: &std::net::TcpListener| socket.set_nonblocking(true).and_then(|()| socket.try_clone());
        let shared = duplicate(shared).and_then(SharedSocket::new);
        let shared = shared.map(|socket| Socket::Shared(socket, Arc::clone(backend)));
        let own = own.map(|own| duplicate(own).and_then(TcpListener::from_std).map(Socket::Own));
        let sockets = std::iter::once(shared).chain(own).collect::<Result<_, _>>();
        let sockets = sockets.map_err(|cause| BindError::Inherited { front_end, cause })?;
        Ok(Self { front_end, sockets })
    }

    /// Duplicates the sockets for the sentinel, and leaves them to it while it is on duty.
    pub(super) fn share_with(
        &mut self,
        duty: &SentinelDuty,
        tls: Option<&Acceptor>,
    ) -> std::io::Result<Vec<GuardedSocket>> {
        let mut duplicates = Vec::new();
        for socket in std::mem::take(&mut self.sockets) {
            let Socket::Own(own) = socket else {
                self.sockets.push(socket);
                continue;
            };
            duplicates.push(GuardedSocket {
                socket: own.as_fd().try_clone_to_owned()?.into(),
                tls: tls.cloned(),
                duty: duty.clone(),
            });
            self.sockets.push(Socket::Guarded(own, duty.clone()));
        }
        Ok(duplicates)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.sockets
            .iter()
            .filter_map(|socket| match socket {
                Socket::Own(socket) | Socket::Guarded(socket, _) => socket.local_addr().ok(),
                Socket::Shared(socket, _) => socket.local_addr().ok(),
            })
            .collect()
    }

    /// Accepts connections until shutdown, then waits up to the drain timeout for them to finish.
    pub(super) async fn serve(
        self,
        protocol: Protocol,
        tls: Option<Acceptor>,
        proxies: TrustedProxies,
        limit: ConnectionLimit,
        stopping: ShutdownSignal,
    ) {
        let mut accepting = JoinSet::new();
        for socket in self.sockets {
            accepting.spawn(accept(
                self.front_end,
                socket,
                protocol.clone(),
                tls.clone(),
                proxies.clone(),
                limit.clone(),
                stopping.clone(),
            ));
        }
        while accepting.join_next().await.is_some() {}
    }
}

async fn accept(
    front_end: &'static str,
    mut socket: Socket,
    protocol: Protocol,
    tls: Option<Acceptor>,
    proxies: TrustedProxies,
    limit: ConnectionLimit,
    stopping: ShutdownSignal,
) {
    let drain = limit.limits.drain_timeout;
    let mut connections = JoinSet::new();
    let mut failures = AcceptErrors::default();
    let reluctance = || {
        let at_limit = limit.is_reached(&protocol).then_some(Unfit::AtConnectionLimit);
        at_limit.or_else(|| stopping.is_announced().then_some(Unfit::Draining))
    };
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept(connections.len(), reluctance) => accepted,
            () = stopping.requested() => break,
            // Collect finished tasks, so that their results do not accumulate.
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The accept probably failed for lack of file descriptors. Retrying at once would use a whole core.
                failures.log(front_end, &error);
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        if let Some(permit) = limit.try_acquire(&protocol) {
            let has_small_buffers = limit.is_crowded();
            client_io::tune(&stream, limit.limits.send_timeout, has_small_buffers);
            let proxies = proxies.contains(remote.ip()).then(|| proxies.clone());
            let connection = AcceptedConnection {
                stream,
                remote,
                proxies,
                permit,
                has_small_buffers,
                is_shared_port: matches!(socket, Socket::Shared(..)),
                rebalancer: socket.rebalancer(),
                hold: limit.hold.clone().filter(|hold| !hold.is_released()),
            };
            let (protocol, tls, stopping) = (protocol.clone(), tls.clone(), stopping.clone());
            connections.spawn(connection::serve(connection, protocol, tls, limit.limits, stopping));
        } else if let Some(permit) = limit.reject(tls.is_some()) {
            prometheus::count_rejected(front_end);
            let response = overload_response(&protocol);
            connections.spawn(reject(stream, tls.clone(), response, permit));
        } else {
            prometheus::count_rejected(front_end);
        }
    }
    drop(socket);
    let finished = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(drain, finished).await.is_err() {
        tracing::warn!(
            front_end,
            "shutdown took too long: cancelled the requests that were still running"
        );
        connections.shutdown().await;
    }
}

/// An accepted connection that holds a permit of the connection limit.
pub(super) struct AcceptedConnection {
    pub(super) stream: TcpStream,
    pub(super) remote: SocketAddr,
    /// The trusted proxies, if the connection comes from one of them.
    pub(super) proxies: Option<TrustedProxies>,
    pub(super) permit: ConnectionPermit,
    pub(super) has_small_buffers: bool,
    pub(super) is_shared_port: bool,
    pub(super) rebalancer: Option<Rebalancer>,
    pub(super) hold: Option<RequestHold>,
}

/// Limits log lines about failed accepts, which can fail ten times a second.
#[derive(Default)]
struct AcceptErrors {
    last_logged: Option<Instant>,
    left_out: u64,
}

impl AcceptErrors {
    fn log(&mut self, front_end: &str, error: &std::io::Error) {
        if self
            .last_logged
            .is_some_and(|last_logged| last_logged.elapsed() < LOG_INTERVAL)
        {
            self.left_out += 1;
            return;
        }
        let left_out = std::mem::take(&mut self.left_out);
        tracing::warn!(
            front_end,
            left_out,
            "cannot accept connections, trying again: {error}. If too many files are open, raise the limit of this process"
        );
        self.last_logged = Some(Instant::now());
    }
}

/// The response for a connection above the limit, in the format of its API.
fn overload_response(protocol: &Protocol) -> String {
    let (kind, body) = match protocol {
        Protocol::S3(_) => (
            "application/xml",
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>SlowDown</Code><Message>Please reduce your request \
             rate: this node has too many connections.</Message></Error>",
        ),
        Protocol::Rest(..) => (
            "application/json",
            "{\"status\":\"failure\",\"error\":\"overloaded\",\"message\":\"this node has too many connections\",\
             \"what_to_do\":\"slow down and try again\",\"state_changed\":false}",
        ),
    };
    format!(
        "HTTP/1.1 503 Slow Down\r\nContent-Type: {kind}\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: \
         {}\r\n\r\n{body}",
        body.len()
    )
}

/// Rejects a connection without reading its request.
async fn reject(stream: TcpStream, tls: Option<Acceptor>, response: String, permit: OwnedSemaphorePermit) {
    let said = async {
        let mut stream = match tls {
            None => client_io::ClientSocket::Plain(stream),
            Some(acceptor) => client_io::ClientSocket::Tls(Box::new(acceptor.accept(stream).await?)),
        };
        stream.write_all(response.as_bytes()).await?;
        client_io::linger(&mut stream).await
    };
    // Errors are ignored, because nothing depends on whether the client receives the rejection.
    let _ = tokio::time::timeout(REJECTION_TIMEOUT, said).await;
    drop(permit);
}

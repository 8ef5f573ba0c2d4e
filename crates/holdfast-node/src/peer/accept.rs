//! The accepting side of a session: accept the connection, authenticate the peer, and receive until
//! the session ends.
//!
//! A client that has not shown a member's certificate must cost little. Few handshakes run at a
//! time, each with a deadline and the small memory of a TLS handshake. A new one replaces the
//! oldest, so a flood of silent connections delays members by milliseconds only.

use super::frame::{FrameKind, Hello, Lane};
use super::frame_io::{Frame, FrameReader, FrameWriter, WireError};
use super::handshake::{self, HandshakeError, TlsConnection};
use super::{Peer, Shared, gateway_sessions, key_offers, member_lists};
use crate::tls::authority::gateway_name;
use crate::tls::{ALPN_GATEWAY, ALPN_JOIN, ALPN_KEYS, ALPN_MEMBERS, names, names_node};
use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Time for the TLS handshake and the greetings together.
pub(super) const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// The most concurrent handshakes on the node port. Even a hundred nodes that start at once rarely need more.
const HANDSHAKES_MAX: usize = 128;
/// The most connections from one member: one for small messages, those for large ones, and as many again for a session
/// that is about to end.
const CONNECTIONS_PER_MEMBER_MAX: usize = 16;
/// How long an accepted session may go without a ping before it ends. The dialling side pings every few seconds on the
/// connection for small messages.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Connections that members made to this node, by member.
#[derive(Debug, Default)]
pub struct AcceptedSessions {
    sessions: Mutex<BTreeMap<NodeId, Session>>,
}

#[derive(Debug)]
struct Session {
    id: u128,
    certificate: CertificateDer<'static>,
    connections: Vec<AbortHandle>,
}

impl Session {
    fn end(&self) {
        for connection in &self.connections {
            connection.abort();
        }
    }
}

impl AcceptedSessions {
    pub fn has(&self, node: NodeId) -> bool {
        self.sessions.lock().contains_key(&node)
    }

    /// Ends every connection of this member.
    pub fn disconnect(&self, node: NodeId) {
        let ended = self.sessions.lock().remove(&node);
        if let Some(session) = ended {
            session.end();
        }
    }

    /// Ends the sessions whose certificates fail a test.
    pub fn retain(&self, stays: impl Fn(&CertificateDer<'_>) -> bool) {
        let mut sessions = self.sessions.lock();
        let ended = sessions.extract_if(.., |_, session| !stays(&session.certificate));
        ended.for_each(|(_, session)| session.end());
    }

    /// Runs `receive` as part of a session. A connection for small messages starts a new session
    /// and ends the one before, whose connections have nothing useful left.
    fn admit(
        &self,
        hello: &Hello,
        certificate: CertificateDer<'static>,
        receive: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Refused> {
        if hello.lane != Lane::Small {
            return self.admit_bulk(hello, receive);
        }
        let mut sessions = self.sessions.lock();
        let session = Session {
            id: hello.session,
            certificate,
            connections: vec![tokio::spawn(receive).abort_handle()],
        };
        if let Some(before) = sessions.insert(hello.node, session) {
            before.end();
        }
        Ok(())
    }

    /// Runs `receive` for a connection for large messages, which must belong to the current session.
    pub(super) fn admit_bulk(
        &self,
        hello: &Hello,
        receive: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Refused> {
        let mut sessions = self.sessions.lock();
        let Some(session) = sessions
            .get_mut(&hello.node)
            .filter(|session| session.id == hello.session)
        else {
            return Err(Refused::session_over());
        };
        session.connections.retain(|connection| !connection.is_finished());
        if session.connections.len() >= CONNECTIONS_PER_MEMBER_MAX {
            return Err(Refused(
                "session",
                format!("the member has more than {CONNECTIONS_PER_MEMBER_MAX} connections"),
            ));
        }
        session.connections.push(tokio::spawn(receive).abort_handle());
        Ok(())
    }

    /// Ends a whole session, because its connection for small messages has ended.
    pub(super) fn ended(&self, hello: &Hello) {
        let mut sessions = self.sessions.lock();
        if sessions
            .get(&hello.node)
            .is_some_and(|session| session.id == hello.session)
            && let Some(session) = sessions.remove(&hello.node)
        {
            session.end();
        }
    }
}

/// Sends small writes without delay, and has the kernel detect a peer that has vanished.
pub fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(Duration::from_secs(15))
        .with_interval(Duration::from_secs(5))
        .with_retries(3);
    socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Accepts connections until the task is aborted.
pub async fn accept(shared: Arc<Shared>, listener: Arc<TcpListener>) {
    let mut handshakes = JoinSet::new();
    let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // A failed accept is followed by a pause: most likely file descriptors are short, and a retry would
                // fail too.
                if let Some(left_out) = shared.log_limiter.allow("accept") {
                    warn!(
                        left_out,
                        "cannot accept connections on the node port, trying again: {error}. If too many files are \
                         open, raise the limit of this process"
                    );
                }
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        while handshakes.try_join_next().is_some() {}
        oldest_first.retain(|handshake| !handshake.is_finished());
        if oldest_first.len() >= HANDSHAKES_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            oldest.abort();
            refused(
                &shared,
                "too many handshakes",
                address,
                "too many unfinished handshakes; the oldest was closed",
            );
        }
        oldest_first.push_back(handshakes.spawn(serve_connection(shared.clone(), stream, address)));
    }
}

fn refused(shared: &Shared, cause: &str, address: SocketAddr, why: &str) {
    if let Some(left_out) = shared.log_limiter.allow(cause) {
        warn!(%address, left_out, "connection to the node port refused: {why}");
    }
}

/// Turns an accepted socket into a member's session, a registration, or a refusal.
async fn serve_connection(shared: Arc<Shared>, stream: TcpStream, address: SocketAddr) {
    match timeout(HANDSHAKE_WITHIN, authenticate(&shared, stream, address)).await {
        Ok(Ok(())) => {}
        Ok(Err(why)) => refused(&shared, why.0, address, &why.1),
        Err(_) => refused(&shared, "slow", address, "the handshake took too long"),
    }
}

/// Why a connection to the node port was refused: the cause for the log limiter, and the text for the log.
pub(super) struct Refused(pub(super) &'static str, pub(super) String);

impl Refused {
    /// The refusal of a connection for large messages whose session has already ended.
    pub(super) fn session_over() -> Self {
        Self("session", "the session of this connection has ended".into())
    }
}

async fn authenticate(shared: &Arc<Shared>, stream: TcpStream, address: SocketAddr) -> Result<(), Refused> {
    configure_socket(&stream).map_err(|error| Refused("socket", error.to_string()))?;
    let secured = handshake::accept(stream, shared.keys.tls().accepting.clone()).await;
    let TlsConnection {
        mut reader,
        mut writer,
        certificate,
        alpn,
        ..
    } = secured.map_err(|error| cause(&error))?;
    let unauthenticated = match alpn.as_deref() {
        Some(ALPN_JOIN) => Some((
            &shared.config.registration_handler,
            "it is a node that wants to register, but this node admits none; check its --join",
        )),
        Some(ALPN_GATEWAY) => Some((
            &shared.config.gateway_handler,
            "it is a gateway, but this node admits none before the cluster is founded",
        )),
        _ => None,
    };
    if let Some((served_by, refusal)) = unauthenticated {
        let Some(handler) = served_by else {
            return Err(Refused("join", refusal.into()));
        };
        // The accepting side speaks first to joining nodes and gateways, too; `handshake` says why.
        answer(&mut writer, FrameKind::Welcome)
            .await
            .map_err(|error| Refused("join", error.to_string()))?;
        handler.clone().serve(reader, writer, address);
        return Ok(());
    }
    let Some(certificate) = certificate else {
        return Err(Refused(
            "no certificate",
            "it has no certificate of this cluster".into(),
        ));
    };
    let greeting = |error: WireError| Refused("greeting", error.to_string());
    if alpn.as_deref() == Some(ALPN_KEYS) {
        return key_offers::serve(shared.clone(), certificate, reader, writer)
            .await
            .map_err(greeting);
    }
    if alpn.as_deref() == Some(ALPN_MEMBERS) {
        return member_lists::serve(shared, &certificate, reader, writer)
            .await
            .map_err(greeting);
    }
    // The accepting side greets first; see `handshake`.
    writer
        .put(FrameKind::Hello, &shared.hello(0, Lane::Small).encode(), &[])
        .await
        .map_err(greeting)?;
    writer.flush().await.map_err(greeting)?;
    let hello = reader.hello().await.map_err(greeting)?;
    if !shared.keys.tls().trusts(&certificate) {
        return Err(Refused(
            "certificate",
            "its authority was replaced during the handshake".into(),
        ));
    }
    if matches!(hello.lane, Lane::GatewaySmall | Lane::GatewayBulk) {
        return authenticate_gateway(shared, &certificate, hello, reader, writer).await;
    }
    let peer = shared.peer(hello.node);
    let refusal_reason = shared.refusal_reason(&hello).or_else(|| {
        if !names_node(&certificate, hello.node, hello.cluster) {
            Some(format!(
                "the certificate of the connecting node is not that of node {}",
                hello.node
            ))
        } else if peer.is_none() {
            Some(format!("node {} is not a member of this cluster's layout", hello.node))
        } else {
            None
        }
    });
    let (Some(peer), None) = (peer, &refusal_reason) else {
        let refusal_reason = refusal_reason.unwrap_or_default();
        writer.refuse(&refusal_reason).await;
        return Err(Refused("greeting", refusal_reason));
    };
    welcome(shared, peer, certificate, hello, reader, writer)
}

async fn authenticate_gateway(
    shared: &Arc<Shared>,
    certificate: &CertificateDer<'_>,
    hello: Hello,
    reader: FrameReader,
    mut writer: FrameWriter,
) -> Result<(), Refused> {
    let refusal_reason = shared.refusal_reason(&hello).or_else(|| {
        let is_named = names_gateway(certificate, &hello);
        let refusal = || {
            format!(
                "the certificate of the connecting gateway is not that of gateway {}",
                hello.node
            )
        };
        (!is_named).then(refusal)
    });
    if let Some(refusal_reason) = refusal_reason {
        writer.refuse(&refusal_reason).await;
        return Err(Refused("greeting", refusal_reason));
    }
    if let Err(why) = shared.receiver.check_gateway(&hello, true).await {
        writer.refuse(why).await;
        return Err(Refused("gateway token", why.into()));
    }
    gateway_sessions::welcome(shared, hello, certificate, reader, writer)
}

fn welcome(
    shared: &Arc<Shared>,
    peer: Arc<Peer>,
    certificate: CertificateDer<'static>,
    hello: Hello,
    reader: FrameReader,
    writer: FrameWriter,
) -> Result<(), Refused> {
    let sharing = shared.clone();
    let receiving = async move {
        let error = receive(&sharing, &peer, hello.lane, reader, writer).await;
        if hello.lane == Lane::Small {
            match error {
                WireError::Closed => info!(peer = %hello.node, "a member closed its connection to this node"),
                error => info!(peer = %hello.node, "the connection from a member has ended: {error}"),
            }
            sharing.accepted.ended(&hello);
        }
    };
    shared.accepted.admit(&hello, certificate, receiving)?;
    if hello.lane == Lane::Small
        && let Some(peer) = shared.peer(hello.node)
        && !peer.outbox.is_up()
    {
        // The peer has just connected to us, so we dial it at once instead of waiting for the end of the backoff.
        peer.redial.notify_one();
    }
    Ok(())
}

/// Delivers a member's messages to the receiver, and answers its pings. Returns why the connection ended.
async fn receive(
    shared: &Shared,
    peer: &Peer,
    lane: Lane,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> WireError {
    let silence = sleep(SILENCE_MAX);
    tokio::pin!(silence);
    // `Welcome` is sent only once the session is registered, as connections for large messages may follow at once.
    if let Err(error) = answer(&mut writer, FrameKind::Welcome).await {
        return error;
    }
    reader.use_large_buffer();
    loop {
        let frame = tokio::select! {
            frame = reader.next() => frame,
            () = &mut silence, if lane == Lane::Small => {
                return WireError::Io(io::Error::new(io::ErrorKind::TimedOut, "no ping in time"));
            }
        };
        match frame {
            Ok(frame) if frame.kind == FrameKind::Message => deliver(shared, peer, frame),
            Ok(frame) if frame.kind == FrameKind::Ping => {
                silence.as_mut().reset(tokio::time::Instant::now() + SILENCE_MAX);
                if let Err(error) = answer(&mut writer, FrameKind::Pong).await {
                    return error;
                }
            }
            Ok(frame) => return WireError::Unexpected(frame.kind),
            Err(error) => return error,
        }
    }
}

/// Counts a member's message, and delivers it to the receiver.
pub(super) fn deliver(shared: &Shared, peer: &Peer, frame: Frame) {
    let (counters, bytes) = (&peer.outbox.counters, frame.head.len() + frame.payload.len());
    counters.received.fetch_add(1, Ordering::Relaxed);
    counters.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    shared.receiver.message(peer.id, frame.head, frame.payload);
}

async fn answer(writer: &mut FrameWriter, kind: FrameKind) -> Result<(), WireError> {
    writer.put(kind, &[], &[]).await?;
    writer.flush().await
}

/// Names the cause of a failed handshake for the log limiter.
fn cause(error: &HandshakeError) -> Refused {
    let cause = match error {
        HandshakeError::Tls(rustls::Error::InvalidMessage(_)) => "not tls",
        HandshakeError::Tls(rustls::Error::InvalidCertificate(_)) => "certificate",
        _ => "handshake",
    };
    Refused(cause, error.to_string())
}

/// Whether a verified certificate confirms the gateway id, token generation and expiry in this greeting.
fn names_gateway(certificate: &CertificateDer<'_>, hello: &Hello) -> bool {
    let terms = hello.gateway_terms().name(hello.cluster);
    names(certificate, gateway_name(hello.node, hello.cluster)) && terms.is_none_or(|terms| names(certificate, terms))
}

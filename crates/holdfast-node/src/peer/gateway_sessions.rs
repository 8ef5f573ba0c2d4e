//! The node's side of its connections with gateways (the gateway's side is
//! [`super::node_connections`]). Gateways are not members, and no node dials them. So messages to a
//! gateway go out on the connections that it made itself.
//!
//! The connection for small messages is the session of a gateway. The connections for large ones
//! belong to a session and end with it. The number of gateways is limited, and so are the messages
//! that wait for each. A gateway that does not read costs a few MiB, and loses the messages that do
//! not fit.

use super::accept::Refused;
use super::dial::{count_sent, send_small, write_in_time};
use super::frame::{FrameKind, Hello, Lane};
use super::frame_io::{FrameReader, FrameWriter, WireError};
use super::outbox::{OutgoingMessage, PeerOutbox, SendOutcome};
use super::{PeerLimits, Shared};
use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::info;

/// The most gateways that may be connected to one node at a time.
const GATEWAYS_MAX: usize = 256;
/// The most connections for large messages from one gateway.
const BULK_MAX: usize = 8;
/// Limits for the messages that wait for one gateway.
const BOUNDS: PeerLimits = PeerLimits {
    small_queue_bytes_max: 8 << 20,
    bulk_queue_bytes_max: 32 << 20,
    bulk_connections: BULK_MAX,
};
/// How long a gateway's session may go without a ping before it ends. A gateway pings every few seconds on its
/// connection for small messages.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// How recently a gateway's token and certificate must have been checked for its message to be accepted.
pub(crate) const GATEWAY_CHECK_EVERY: Duration = Duration::from_millis(250);

/// The gateways that are connected.
#[derive(Default)]
pub struct GatewaySessions {
    sessions: Mutex<BTreeMap<NodeId, Session>>,
}

struct Session {
    id: u128,
    certificate: Vec<u8>,
    outbox: Arc<PeerOutbox>,
    connections: Vec<AbortHandle>,
}

impl Session {
    fn end(&self) {
        self.outbox.close();
        self.connections.iter().for_each(AbortHandle::abort);
    }
}

impl GatewaySessions {
    /// Queues a message for a gateway, or drops it.
    pub fn send(&self, to: NodeId, message: OutgoingMessage) -> SendOutcome {
        let outbox = self.sessions.lock().get(&to).map(|session| session.outbox.clone());
        // A missing session counts as down, because the gateway may have disconnected since its request.
        outbox.map_or(SendOutcome::Down, |outbox| outbox.push(message))
    }

    /// Ends all gateways' connections. Dropping `self` would not do that, because each connection keeps it alive.
    pub fn end(&self) {
        std::mem::take(&mut *self.sessions.lock())
            .values()
            .for_each(Session::end);
    }

    /// How many gateways are connected.
    pub fn count(&self) -> usize {
        self.sessions.lock().len()
    }

    pub fn retain(&self, is_trusted: impl Fn(&[u8]) -> bool) {
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, session| {
            let stays = is_trusted(&session.certificate);
            if !stays {
                session.end();
            }
            stays
        });
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.sessions.lock().keys().copied().collect()
    }

    fn begin(&self, hello: &Hello, certificate: &[u8], outbox: PeerOutbox) -> Result<Arc<PeerOutbox>, Refused> {
        let mut sessions = self.sessions.lock();
        if sessions.len() >= GATEWAYS_MAX && !sessions.contains_key(&hello.node) {
            return Err(Refused(
                "gateway",
                format!("{GATEWAYS_MAX} gateways are already connected"),
            ));
        }
        let outbox = Arc::new(outbox);
        outbox.open();
        let session = Session {
            id: hello.session,
            certificate: certificate.to_vec(),
            outbox: outbox.clone(),
            connections: Vec::new(),
        };
        if let Some(before) = sessions.insert(hello.node, session) {
            before.end();
        }
        Ok(outbox)
    }

    fn join(&self, hello: &Hello) -> Result<Arc<PeerOutbox>, Refused> {
        let mut sessions = self.sessions.lock();
        let session = sessions
            .get_mut(&hello.node)
            .filter(|session| session.id == hello.session);
        let session = session.ok_or_else(Refused::session_over)?;
        session.connections.retain(|connection| !connection.is_finished());
        if session.connections.len() > BULK_MAX {
            return Err(Refused(
                "gateway",
                format!("the gateway has more than {BULK_MAX} connections for large messages"),
            ));
        }
        Ok(session.outbox.clone())
    }

    fn note(&self, hello: &Hello, connection: AbortHandle) {
        match self
            .sessions
            .lock()
            .get_mut(&hello.node)
            .filter(|session| session.id == hello.session)
        {
            Some(session) => session.connections.push(connection),
            None => connection.abort(),
        }
    }

    fn ended(&self, hello: &Hello) {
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

/// Takes over the connection of a gateway whose certificate was checked.
pub fn welcome(
    shared: &Arc<Shared>,
    hello: Hello,
    certificate: &[u8],
    reader: FrameReader,
    writer: FrameWriter,
) -> Result<(), Refused> {
    let is_small = hello.lane == Lane::GatewaySmall;
    let outbox = if is_small {
        shared.gateways.begin(&hello, certificate, shared.new_outbox(&BOUNDS))?
    } else {
        shared.gateways.join(&hello)?
    };
    let sharing = shared.clone();
    let connection = tokio::spawn(async move {
        let error = converse(&sharing, &hello, &outbox, reader, writer).await;
        if is_small {
            info!(gateway = %hello.node, "disconnected from a gateway: {error}");
            sharing.gateways.ended(&hello);
        }
    });
    shared.gateways.note(&hello, connection.abort_handle());
    if is_small {
        info!(gateway = %hello.node, "connected to a gateway");
    }
    Ok(())
}

/// Receives and sends a gateway's messages until the connection ends. Returns why it ended.
async fn converse(
    shared: &Shared,
    hello: &Hello,
    outbox: &PeerOutbox,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> WireError {
    // Welcome only once the session is registered, because connections for large messages may
    // follow at once.
    if let Err(error) = write_in_time(&mut writer, FrameKind::Welcome, &[], &[]).await {
        return error;
    }
    reader.use_large_buffer();
    if hello.lane == Lane::GatewaySmall {
        tokio::select! {
            error = receive(shared, hello, outbox, reader) => error,
            error = send_small(writer, outbox) => error,
        }
    } else {
        tokio::select! {
            error = receive(shared, hello, outbox, reader) => error,
            error = send_bulk(writer, outbox) => error,
        }
    }
}

/// Delivers a gateway's messages to the receiver, answers its pings, and rechecks its token and certificate.
async fn receive(shared: &Shared, hello: &Hello, outbox: &PeerOutbox, mut reader: FrameReader) -> WireError {
    let silence = sleep(SILENCE_MAX);
    tokio::pin!(silence);
    let mut check_at = Instant::now();
    loop {
        let frame = tokio::select! {
            frame = reader.next() => frame,
            () = &mut silence, if hello.lane == Lane::GatewaySmall => {
                return WireError::Io(io::Error::new(io::ErrorKind::TimedOut, "no ping in time"));
            }
        };
        match frame {
            Ok(frame) if frame.kind == FrameKind::Message => {
                if Instant::now() >= check_at {
                    if let Err(why) = shared.receiver.check_gateway(hello, false).await {
                        return WireError::Io(io::Error::other(why));
                    }
                    check_at = Instant::now() + GATEWAY_CHECK_EVERY;
                }
                outbox.counters.received.fetch_add(1, Ordering::Relaxed);
                shared.receiver.gateway_message(hello, frame.head, frame.payload);
            }
            Ok(frame) if frame.kind == FrameKind::Ping => {
                if let Err(why) = shared.receiver.check_gateway(hello, true).await {
                    return WireError::Io(io::Error::other(why));
                }
                silence.as_mut().reset(tokio::time::Instant::now() + SILENCE_MAX);
                outbox.request_pong();
            }
            Ok(frame) => return WireError::Unexpected(frame.kind),
            Err(error) => return error,
        }
    }
}

/// Sends large messages one after the other.
pub(super) async fn send_bulk(mut writer: FrameWriter, outbox: &PeerOutbox) -> WireError {
    loop {
        let message = outbox.take_bulk().await;
        let bytes = message.head.len() + message.payload.len();
        match write_in_time(&mut writer, FrameKind::Message, &message.head, &message.payload).await {
            Ok(()) => count_sent(outbox, 1, bytes),
            Err(error) => {
                outbox.dropped(1);
                return error;
            }
        }
    }
}

/// Waits for `work`, but not longer than `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = Result<T, WireError>>,
) -> Result<T, WireError> {
    match timeout(limit, work).await {
        Ok(result) => result,
        Err(_) => Err(WireError::Io(io::Error::new(io::ErrorKind::TimedOut, what.to_owned()))),
    }
}

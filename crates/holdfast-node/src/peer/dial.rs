//! The dialling side of a session: dial, greet, send until the connection breaks, and dial again.
//!
//! A session lives as long as its connection for small messages. Connections for large messages are
//! opened when they are first needed, kept, and closed with the session. When the peer's process
//! dies, the kernel closes its sockets and the session ends at once. When the peer is frozen or the
//! network drops everything, it ends when a ping stays unanswered (`pings.rs`).
//!
//! When the authority changes, a session drains its connections and goes on with new ones. Messages
//! wait in their queues meanwhile, so the core notices nothing.
//!
//! Dials that follow a slow failure take turns. When a large cluster starts, all its handshakes would otherwise
//! share the CPU until all of them time out, and begin again. Other dials take no turn, so that frozen members
//! do not delay the living (promise P2).
//!
//! **Weak**: once a living member has failed slowly, it waits behind the frozen ones, half a second for each.

use super::frame::{FrameKind, Hello, Lane};
use super::frame_io::{FrameReader, FrameWriter, WireError};
use super::handshake::{self, HandshakeError, TlsConnection};
use super::link_reports::report_on_link;
use super::outbox::{DueFrames, OutgoingMessage, PeerOutbox};
use super::pings::detect_loss;
use super::transit::SendGauge;
use super::unix_socket::{SharedBufferSender, UnixSender};
use super::{Peer, Shared, member_lists, random_u128};
use crate::identity::keyring::COPY_KEYS;
use crate::tls::{MemberTls, any_member_name, server_name};
use holdfast_core::types::ids::NodeId;
use rustls::{CertificateError, ClientConfig};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::{SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

/// The timeout of a dial: connection, TLS and greetings. A node that needs longer is of no use as a replica.
const DIAL_WITHIN: Duration = Duration::from_secs(5);
/// A connection attempt that takes this long to fail counts as a timeout. Its retry needs one of the [`DIAL_TURNS`].
const SLOW_FAILURE: Duration = Duration::from_secs(2);
/// How many peers are dialled at once after a slow failure.
pub const DIAL_TURNS: usize = 4;
/// How long a dial keeps its permit while the host is silent, so that dead hosts do not delay living ones.
const CONNECT_TURN: Duration = Duration::from_millis(250);
/// How long a dial keeps its permit during the TLS handshake. It is longer than [`CONNECT_TURN`], because a busy
/// process cannot be told from a frozen one, whose kernel still accepts connections.
const HANDSHAKE_TURN: Duration = Duration::from_secs(2);
/// The timeout of a write to a worker on this machine, and for a peer to drain a connection that is being closed.
const WRITE_WITHIN: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The most that one TLS write carries. Larger batches gain nothing and delay pings.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// An unused connection for large messages is closed after this long, which frees its memory on
/// both sides.
const BULK_IDLE: Duration = Duration::from_secs(30);

/// Keeps a session to one peer open, and redials with backoff when it ends. Runs until the task is aborted.
pub async fn keep_dialling(shared: Arc<Shared>, peer: Arc<Peer>) {
    let (mut backoff, mut needs_turn) = (Backoff::default(), false);
    loop {
        if needs_turn && shared.dial_turns.available_permits() == 0 {
            peer.outbox.counters.dial_waits.fetch_add(1, Ordering::Relaxed);
        }
        // `redial` skips the wait for a dial permit, as the peer has just connected to us or was found at a new
        // address.
        let turn = tokio::select! {
            biased;
            () = std::future::ready(()), if !needs_turn => None,
            turn = shared.dial_turns.acquire() => turn.ok(),
            () = peer.redial.notified() => None,
        };
        let was_up = Instant::now();
        let connects = peer.outbox.counters.connects.load(Ordering::Relaxed);
        let error = session(&shared, &peer, turn).await;
        let has_connected = peer.outbox.counters.connects.load(Ordering::Relaxed) > connects;
        let has_failed_slowly = !has_connected && was_up.elapsed() >= SLOW_FAILURE;
        if has_connected {
            info!(peer = %peer.id, after_ms = was_up.elapsed().as_millis(), "lost the connection to a member: {error}");
            backoff = Backoff::default();
        } else if let Some(left_out) = shared.log_limiter.allow(&format!("dial {}", peer.id)) {
            let address = peer.address.lock().clone();
            match error {
                WireError::Refused(_) | WireError::Frame(_) | WireError::Unexpected(_) => {
                    warn!(peer = %peer.id, address, left_out, "cannot connect to a member, trying again: {error}");
                }
                _ => info!(peer = %peer.id, address, left_out, "cannot connect to a member, trying again: {error}"),
            }
        }
        // A refusing node may not know us, or may have replaced the peer, so we exchange member lists with it.
        if matches!(error, WireError::Refused(_) | WireError::Handshake(_)) {
            let address = peer.address.lock().clone();
            let _ = member_lists::exchange(&shared, address).await;
        }
        let is_expected = timeout(backoff.next(), peer.redial.notified()).await.is_ok();
        needs_turn = has_failed_slowly && !is_expected;
    }
}

/// A permit to dial a new session, or `None` if none is needed or it was given up.
type DialTurn<'a> = Option<SemaphorePermit<'a>>;

/// Runs a step of a dial to its end, but releases the dial's permit once the step has taken `time_max`.
async fn in_turn<T>(turn: &mut DialTurn<'_>, time_max: Duration, step: impl Future<Output = T>) -> T {
    tokio::pin!(step);
    if let Ok(done) = timeout(time_max, &mut step).await {
        return done;
    }
    *turn = None;
    step.await
}

/// Exponential backoff between attempts to connect.
pub(super) struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Self {
        Self(BACKOFF_MIN)
    }
}

impl Backoff {
    /// Returns the next wait, with jitter, and doubles the one after it.
    pub(super) fn next(&mut self) -> Duration {
        let wait = jittered(self.0);
        self.0 = (self.0 * 2).min(BACKOFF_MAX);
        wait
    }
}

/// A random wait between half of `wait` and all of it, so that nodes which lost a peer together do
/// not all return at once.
fn jittered(wait: Duration) -> Duration {
    let random = random_u128().to_le_bytes()[0];
    wait / 2 + wait / 2 * u32::from(random) / 255
}

/// Reports that the peer is down when the session ends, even if its task is aborted.
struct UpGuard<'a> {
    shared: &'a Shared,
    peer: &'a Peer,
}

impl Drop for UpGuard<'_> {
    fn drop(&mut self) {
        *self.peer.changed_at.lock() = Instant::now();
        self.peer.outbox.close();
        self.peer.is_one_way.store(false, Ordering::Relaxed);
        self.shared.receiver.down(self.peer.id);
    }
}

/// What a connection for large messages must know of its session.
#[derive(Clone, Copy)]
struct Session {
    id: u128,
    /// The random id of the peer's process.
    process: u128,
}

/// Runs one session. Returns why it ended.
async fn session(shared: &Arc<Shared>, peer: &Arc<Peer>, turn: DialTurn<'_>) -> WireError {
    let (mut session, mut outdated) = (random_u128(), shared.reconnect.lock().subscribe());
    let dialled = dial(shared, peer, session, Lane::Small, turn).await;
    let is_refused = matches!(dialled, Err(WireError::Refused(_)));
    peer.is_refused.store(is_refused, Ordering::Relaxed);
    let (mut reader, mut writer, theirs) = match dialled {
        Ok(connected) => connected,
        Err(error) => return error,
    };
    peer.outbox.counters.connects.fetch_add(1, Ordering::Relaxed);
    info!(peer = %peer.id, actor = %theirs.actor, boot = theirs.boot, "connection to a member is open");
    let _up = UpGuard { shared, peer };
    *peer.changed_at.lock() = Instant::now();
    peer.outbox.open();
    shared.receiver.up(&theirs);
    loop {
        if let Err(error) = carry(
            shared,
            peer,
            Session {
                id: session,
                process: theirs.process,
            },
            (reader, writer),
            &outdated,
        )
        .await
        {
            return error;
        }
        let _until_connected = std::mem::replace(&mut outdated, shared.reconnect.lock().subscribe());
        session = random_u128();
        (reader, writer) = match dial(shared, peer, session, Lane::Small, None).await {
            Ok((reader, writer, again)) if again.process == theirs.process => (reader, writer),
            Ok(_) => return WireError::Closed,
            Err(error) => return error,
        };
    }
}

/// Sends a session's messages until a reconnect is requested, and the peer has read all that was sent.
async fn carry(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    session: Session,
    (reader, writer): (FrameReader, FrameWriter),
    outdated: &watch::Receiver<()>,
) -> Result<(), WireError> {
    // A set aborts its tasks when it is dropped, so the session's other connections end with it.
    let (mut bulk, mut loss) = (JoinSet::new(), JoinSet::new());
    for _ in 0..shared.config.limits.bulk_connections.max(1) {
        bulk.spawn(send_bulk(shared.clone(), peer.clone(), session, outdated.clone()));
    }
    loss.spawn(detect_loss(reader, shared.clone(), peer.clone()));
    let lost = async {
        match loss.join_next().await {
            Some(Ok(error)) => error,
            _ => WireError::Io(io::Error::other("the task that watches the connection has failed")),
        }
    };
    tokio::pin!(lost);
    // Connections for large messages drain first, because the peer closes them with the one for small messages.
    let bulk_drained = async { while bulk.join_next().await.is_some() {} };
    let sending = async {
        let unix = dial_unix(shared, peer, session).await;
        let mut reads = JoinSet::new();
        if unix.is_some() {
            let (files, peer) = (shared.buffer_files.clone(), peer.clone());
            reads.spawn(async move { peer.reads.run(&files, session.process).await });
        }
        send_small_until(writer, unix, &peer.outbox, bulk_drained).await
    };
    tokio::select! {
        sent = sending => sent?,
        error = &mut lost => return Err(error),
        () = report_on_link(shared, peer) => {}
    }
    // Our writer is closed now, and the peer closes its side once it has read everything.
    match lost.await {
        WireError::Closed => Ok(()),
        error => Err(error),
    }
}

/// Opens the Unix socket for a session's small messages. Returns `None` if the peer is not a worker on this machine, or
/// if connecting fails or times out. The session then uses TLS.
async fn dial_unix(shared: &Shared, peer: &Peer, session: Session) -> Option<UnixSender> {
    if !shared.config.is_worker {
        return None;
    }
    // Greets as a connection for large messages, which joins the present session instead of beginning a new one.
    let ours = shared.hello(session.id, Lane::Bulk);
    unix_or_fallback(peer, UnixSender::dial(session.process, &ours)).await
}

/// Awaits a dial of the peer's Unix socket. If it fails or times out, this counts a fallback to TLS and returns `None`.
async fn unix_or_fallback<T>(peer: &Peer, dial: impl Future<Output = Result<T, WireError>>) -> Option<T> {
    let connection = timeout(DIAL_WITHIN, dial).await.ok().and_then(Result::ok);
    if connection.is_none() {
        peer.outbox.counters.tls_fallbacks.fetch_add(1, Ordering::Relaxed);
    }
    connection
}

/// Opens a TLS connection to the peer.
pub(super) async fn secure(
    shared: &Shared,
    peer: &Peer,
    purpose: fn(&MemberTls) -> Arc<ClientConfig>,
) -> Result<(FrameReader, FrameWriter), WireError> {
    handshake_on(connect(peer).await?, shared, peer, purpose).await
}

async fn connect(peer: &Peer) -> Result<TcpStream, WireError> {
    let address = peer.address.lock().clone();
    let found_at = peer.found_at.lock().take();
    let stream = TcpStream::connect(found_at.map_or(address, |at| at.to_string())).await?;
    super::accept::configure_socket(&stream)?;
    Ok(stream)
}

async fn handshake_on(
    stream: TcpStream,
    shared: &Shared,
    peer: &Peer,
    purpose: fn(&MemberTls) -> Arc<ClientConfig>,
) -> Result<(FrameReader, FrameWriter), WireError> {
    let name = server_name(peer.id, shared.config.credentials.cluster)
        .ok_or_else(|| io::Error::other("the id of the node makes no valid server name"))?;
    let tls = shared.keys.tls();
    let outdated = || {
        WireError::Refused(format!(
            "the cluster's certificates were replaced, and one of the two nodes has old ones. \
             If this node comes from a backup, {COPY_KEYS}"
        ))
    };
    match handshake::dial(stream, purpose(&tls), name).await {
        Ok(TlsConnection { sent_along, .. })
            if sent_along
                .first()
                .is_some_and(|theirs| !tls.authorities.contains(&theirs.to_vec())) =>
        {
            Err(outdated())
        }
        Ok(TlsConnection { reader, writer, .. }) => Ok((reader, writer)),
        // A bad signature means a replaced authority, because all authorities of a cluster have the same name.
        Err(HandshakeError::Tls(rustls::Error::InvalidCertificate(CertificateError::BadSignature))) => Err(outdated()),
        Err(error) => Err(error.into()),
    }
}

/// Connects to the peer, and authenticates both sides.
async fn dial(
    shared: &Shared,
    peer: &Peer,
    session: u128,
    lane: Lane,
    mut turn: DialTurn<'_>,
) -> Result<(FrameReader, FrameWriter, Hello), WireError> {
    let dialled = async {
        let stream = in_turn(&mut turn, CONNECT_TURN, connect(peer)).await?;
        let secured = Box::pin(handshake_on(stream, shared, peer, MemberTls::dialling));
        let (mut reader, mut writer) = in_turn(&mut turn, HANDSHAKE_TURN, secured).await?;
        let theirs = reader.hello().await?;
        if theirs.node == peer.id {
            peer.level.store(theirs.format_levels.1, Ordering::Relaxed);
        }
        let refusal_reason = shared.refusal_reason(&theirs).or_else(|| {
            let other = theirs.node != peer.id;
            other.then(|| format!("node {} answers at the address of node {}", theirs.node, peer.id))
        });
        if let Some(refusal_reason) = refusal_reason {
            writer.refuse(&refusal_reason).await;
            return Err(WireError::Refused(refusal_reason));
        }
        writer
            .put(FrameKind::Hello, &shared.hello(session, lane).encode(), &[])
            .await?;
        writer.flush().await?;
        reader.expect(FrameKind::Welcome).await?;
        Ok((reader, writer, theirs))
    };
    match timeout(DIAL_WITHIN, dialled).await {
        Ok(result) => result,
        Err(_) => Err(timed_out("no greeting in time")),
    }
}

/// Asks which member listens at an address. The session that follows verifies the answer.
pub(super) async fn identify(shared: &Shared, address: SocketAddr) -> Result<NodeId, WireError> {
    let greeted = async {
        let name = any_member_name(shared.config.credentials.cluster)
            .ok_or_else(|| io::Error::other("the id of the cluster makes no valid server name"))?;
        let stream = TcpStream::connect(address).await?;
        let mut connection = handshake::dial(stream, shared.keys.tls().dialling(), name).await?;
        let theirs = connection.reader.hello().await?;
        connection
            .writer
            .refuse("a member only asked which node listens here; this is harmless")
            .await;
        Ok(theirs.node)
    };
    timeout(DIAL_WITHIN, greeted)
        .await
        .unwrap_or_else(|_| Err(timed_out("no greeting in time")))
}

pub(super) fn timed_out(what: &str) -> WireError {
    WireError::Io(io::Error::new(io::ErrorKind::TimedOut, what.to_owned()))
}

/// Writes small messages, as many as are waiting in one write.
pub(super) async fn send_small(writer: FrameWriter, outbox: &PeerOutbox) -> WireError {
    let sent = send_small_until(writer, None, outbox, std::future::pending()).await;
    sent.err().unwrap_or(WireError::Closed)
}

/// Like [`send_small`], but closes the writer between two writes once `stop` is ready. If there is a Unix socket,
/// it takes all messages, and the writer only pings.
async fn send_small_until(
    mut writer: FrameWriter,
    mut unix: Option<UnixSender>,
    outbox: &PeerOutbox,
    stop: impl Future<Output = ()>,
) -> Result<(), WireError> {
    let mut batch: Vec<OutgoingMessage> = Vec::new();
    let gauge = outbox.new_gauge();
    writer.measure_with(&gauge);
    // Tracks the delivery of members' transfers only over TLS, because a Unix socket crosses no network link.
    let is_followed = unix.is_none();
    tokio::pin!(stop);
    loop {
        let due = tokio::select! {
            due = outbox.take_small(BATCH_BYTES_MAX, &mut batch) => due,
            () = &mut stop => break,
        };
        let messages = batch.len();
        gauge.begin(
            batch
                .iter()
                .filter_map(|message| message.ticket)
                .filter(|_| is_followed),
        );
        let written = write_batch(&mut writer, unix.as_mut(), due, &mut batch).await;
        gauge.end();
        match written {
            Ok(bytes) => count_sent(outbox, messages, bytes),
            Err(error) => {
                outbox.dropped(messages);
                return Err(error);
            }
        }
    }
    // The Unix socket drains first, because the peer closes it when the TLS connection ends.
    match &mut unix {
        Some(unix) => in_time(unix.close()).await,
        None => Ok(()),
    }
}

async fn write_batch(
    writer: &mut FrameWriter,
    unix: Option<&mut UnixSender>,
    due: DueFrames,
    batch: &mut Vec<OutgoingMessage>,
) -> Result<usize, WireError> {
    if due.pong {
        writer.put(FrameKind::Pong, &[], &[]).await?;
    }
    if due.ping {
        writer.put(FrameKind::Ping, &[], &[]).await?;
    }
    let bytes = batch
        .iter()
        .map(|message| message.head.len() + message.payload.len())
        .sum();
    if let Some(unix) = unix {
        in_time(unix.send_batch(batch)).await?;
        batch.clear();
    }
    for message in batch.drain(..) {
        writer.put(FrameKind::Message, &message.head, &message.payload).await?;
    }
    writer.flush().await?;
    Ok(bytes)
}

async fn in_time<T>(write: impl Future<Output = Result<T, WireError>>) -> Result<T, WireError> {
    match timeout(WRITE_WITHIN, write).await {
        Ok(result) => result,
        Err(_) => Err(timed_out("the other side does not read")),
    }
}

pub(super) fn count_sent(outbox: &PeerOutbox, messages: usize, bytes: usize) {
    outbox.counters.sent.fetch_add(messages as u64, Ordering::Relaxed);
    outbox.counters.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
}

/// Writes one frame. Fails if the other side stops reading it.
pub(super) async fn write_in_time(
    writer: &mut FrameWriter,
    kind: FrameKind,
    head: &[u8],
    payload: &[u8],
) -> Result<(), WireError> {
    writer.put(kind, head, payload).await?;
    writer.flush().await
}

/// A connection for large messages.
enum BulkConnection {
    Tls(Box<(FrameReader, FrameWriter, Hello)>),
    Unix(SharedBufferSender),
}

impl BulkConnection {
    /// Opens a connection for large messages: a Unix socket to a worker on this machine, or else TLS.
    async fn open(shared: &Shared, peer: &Peer, session: Session, gauge: &SendGauge) -> Result<Self, WireError> {
        let ours = shared.hello(session.id, Lane::Bulk);
        if shared.config.is_worker
            && let Some(connection) = unix_or_fallback(
                peer,
                SharedBufferSender::dial(&shared.buffer_files, session.process, &ours),
            )
            .await
        {
            return Ok(Self::Unix(connection));
        }
        let mut halves = Box::new(dial(shared, peer, session.id, Lane::Bulk, None).await?);
        halves.1.measure_with(gauge);
        Ok(Self::Tls(halves))
    }

    async fn write(
        &mut self,
        peer: &Peer,
        OutgoingMessage { head, payload, .. }: OutgoingMessage,
    ) -> Result<(), WireError> {
        match self {
            Self::Tls(halves) => write_in_time(&mut halves.1, FrameKind::Message, &head, &payload).await,
            Self::Unix(connection) => in_time(connection.send(&head, &payload, &peer.outbox.counters)).await,
        }
    }
}

/// Closes a connection for large messages, and waits until the peer has read everything.
async fn close(connection: Option<BulkConnection>) {
    match connection {
        Some(BulkConnection::Tls(halves)) => {
            let (mut reader, writer, _) = *halves;
            drop(writer);
            let _ = timeout(WRITE_WITHIN, reader.next()).await;
        }
        Some(BulkConnection::Unix(sender)) => drop(timeout(WRITE_WITHIN, sender.close()).await),
        None => {}
    }
}

/// Sends large messages one after the other on a connection of its own, which is opened when it is
/// first needed. A failed transfer loses its message, but not the session.
async fn send_bulk(shared: Arc<Shared>, peer: Arc<Peer>, session: Session, mut outdated: watch::Receiver<()>) {
    let mut connection: Option<BulkConnection> = None;
    let (mut backoff, gauge) = (Backoff::default(), peer.outbox.new_gauge());
    loop {
        let message = tokio::select! {
            biased;
            _ = outdated.changed() => break,
            message = peer.outbox.take_bulk() => message,
            () = sleep(BULK_IDLE), if connection.is_some() => {
                close(connection.take()).await;
                continue;
            }
        };
        let bytes = message.head.len() + message.payload.len();
        gauge.begin(message.ticket.into_iter());
        let sent = transfer(&shared, &peer, session, (&mut connection, &gauge), message).await;
        gauge.end();
        match sent {
            Ok(()) => {
                backoff = Backoff::default();
                count_sent(&peer.outbox, 1, bytes);
            }
            Err(error) => {
                connection = None;
                peer.outbox.dropped(1);
                debug!(peer = %peer.id, bytes, "a large message was lost: {error}");
                sleep(backoff.next()).await;
            }
        }
    }
    close(connection).await;
}

async fn transfer(
    shared: &Shared,
    peer: &Peer,
    session: Session,
    (connection, gauge): (&mut Option<BulkConnection>, &SendGauge),
    message: OutgoingMessage,
) -> Result<(), WireError> {
    close(connection.take_if(|open| matches!(open, BulkConnection::Unix(sender) if sender.has_retired_file()))).await;
    let connection = match connection {
        Some(open) => open,
        None => connection.insert(BulkConnection::open(shared, peer, session, gauge).await?),
    };
    connection.write(peer, message).await
}

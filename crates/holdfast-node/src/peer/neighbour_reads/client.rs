//! Asks one neighbour for ranges, for as long as it answers them promptly.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::erasure::PieceRange;
use holdfast_store::shared_buffers::SharedBuffers;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, interval_at, sleep};
use tracing::debug;

use super::socket::{GOODBYE, REPLY_BYTES, ReadReply, ReadRequest, RecordSocket, socket_name};
use crate::peer::unix_socket::{BufferFiles, connect};

/// The most unanswered reads at one neighbour. The socket's buffer has room for this many requests or replies, so a
/// send never has to wait.
pub(super) const PENDING_MAX: usize = 64;
/// A neighbour gets no further reads while one has been unanswered for this long, because its disk may hang.
pub(super) const OVERDUE: Duration = Duration::from_millis(200);
/// How long a neighbour gets no reads after a failure. It may lack many fragments or have no free buffer, and then
/// each range would be requested twice.
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// A connection ends after one such period without reads, so that the neighbour can free its shared buffers.
pub(super) const IDLE_PERIOD: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(in crate::peer) struct NeighbourReader {
    connection: Mutex<Option<Connection>>,
    /// Signalled by a read that finds no connection.
    wanted: Notify,
    fallbacks: AtomicU64,
}

struct Connection {
    socket: Arc<RecordSocket>,
    /// The unanswered reads by their numbers, each with the time of its request.
    pending: BTreeMap<u64, (Instant, oneshot::Sender<Bytes>)>,
    last_number: u64,
    paused_until: Instant,
}

/// Fails the pending reads when their connection ends, even if its task is aborted.
struct ConnectionGuard<'a>(&'a NeighbourReader, &'a Arc<RecordSocket>);

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        // An aborted task may be dropped after the next session has connected.
        let is_own = |connection: &mut Connection| Arc::ptr_eq(&connection.socket, self.1);
        self.0.connection.lock().take_if(is_own);
    }
}

impl NeighbourReader {
    /// Begins to read a range, or returns `None` if the neighbour takes no reads now. The channel closes if the read
    /// fails, and stays open while the neighbour's disk hangs.
    pub(in crate::peer) fn read(&self, range: PieceRange) -> Option<oneshot::Receiver<Bytes>> {
        let mut locked = self.connection.lock();
        let Some(connection) = locked.as_mut() else {
            self.wanted.notify_waiters();
            return None;
        };
        let (now, oldest) = (Instant::now(), connection.pending.values().next());
        let is_overdue = oldest.is_some_and(|(asked, _)| now >= *asked + OVERDUE);
        if is_overdue || now < connection.paused_until || connection.pending.len() >= PENDING_MAX {
            self.fallbacks.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        connection.last_number += 1;
        let (number, socket) = (connection.last_number, connection.socket.clone());
        let (sender, receiver) = oneshot::channel();
        connection.pending.insert(number, (now, sender));
        drop(locked);
        socket.send(&ReadRequest { number, range }.encode());
        Some(receiver)
    }

    /// How many reads the connected neighbour has failed, or was not given because it was late, busy or had just failed.
    pub(in crate::peer) fn fallbacks(&self) -> u64 {
        self.fallbacks.load(Ordering::Relaxed)
    }

    /// Connects to the worker `process` whenever reads want it, and delivers its replies. Runs until it is dropped.
    pub(in crate::peer) async fn run(&self, files: &BufferFiles, process: u128) {
        loop {
            self.wanted.notified().await;
            if let Err(error) = self.receive_until_idle(files, process).await {
                debug!(%error, "reads from a neighbour go through the core for a while");
                sleep(PAUSE).await;
            }
        }
    }

    async fn receive_until_idle(&self, files: &BufferFiles, process: u128) -> io::Result<()> {
        let mut stream = connect(socket_name(process)).await?;
        let buffers = files.receive(&mut stream).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let socket = Arc::new(RecordSocket::new(stream)?);
        *self.connection.lock() = Some(Connection {
            socket: socket.clone(),
            pending: BTreeMap::new(),
            last_number: 0,
            paused_until: Instant::now(),
        });
        let _guard = ConnectionGuard(self, &socket);
        tokio::select! {
            result = self.receive_replies(&socket, &buffers) => result,
            () = self.disconnect_when_idle() => {
                socket.send(&GOODBYE);
                Ok(())
            }
        }
    }

    async fn receive_replies(&self, socket: &RecordSocket, buffers: &Arc<SharedBuffers>) -> io::Result<()> {
        let mut buffer = [0; PENDING_MAX * REPLY_BYTES];
        loop {
            for record in socket.receive(&mut buffer).await?.chunks(REPLY_BYTES) {
                let ReadReply { number, lent } = ReadReply::decode(record).map_err(io::Error::other)?;
                // The bytes are borrowed even if nobody waits for them any more, because only that ends the loan.
                let bytes = lent.and_then(|(start, length)| buffers.borrow(start, length as usize));
                self.deliver(socket, number, bytes);
            }
        }
    }

    fn deliver(&self, socket: &RecordSocket, number: u64, bytes: Option<Bytes>) {
        let mut locked = self.connection.lock();
        // Numbers begin anew with each connection, so a late reply must not answer a read of the next one.
        let Some(connection) = locked.as_mut().filter(|open| std::ptr::eq(&*open.socket, socket)) else {
            return;
        };
        match (connection.pending.remove(&number), bytes) {
            (Some((_, sender)), Some(bytes)) => drop(sender.send(bytes)),
            _ => {
                self.fallbacks.fetch_add(1, Ordering::Relaxed);
                connection.paused_until = Instant::now() + PAUSE;
            }
        }
    }

    /// Returns once the connection was unused for a whole period, and takes no further reads.
    async fn disconnect_when_idle(&self) {
        let (mut periods, mut number_before) = (interval_at(Instant::now() + IDLE_PERIOD, IDLE_PERIOD), 0);
        loop {
            periods.tick().await;
            let is_idle = |connection: &mut Connection| {
                let is_unused = std::mem::replace(&mut number_before, connection.last_number) == connection.last_number;
                is_unused && connection.pending.is_empty()
            };
            if self.connection.lock().take_if(is_idle).is_some() {
                return;
            }
        }
    }
}

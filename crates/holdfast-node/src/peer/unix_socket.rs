//! Carries messages between the workers of one machine on Unix sockets, without encryption (decision 56).
//!
//! The bytes never leave the machine, and both processes belong to the user who can read the nodes' keys. A session
//! still begins and ends with its TLS connection, which carries only its pings.
//!
//! The payload of a large message stays in one of the sender's [`SharedBuffers`]. If no shared buffer is free, it follows its
//! head on the socket, as that of a small message does.
//!
//! **Invariants:** each side checks that the other runs as the same user. The dialling side names a session, whose
//! id is random and has otherwise travelled only under TLS.
//!
//! **Weak:** an abstract name is visible only in its network namespace. Workers in different ones use TLS.

use super::Shared;
use super::accept::{self, HANDSHAKE_WITHIN, Refused};
use super::frame::{FrameHeader, FrameKind, HEADER_BYTES, Hello};
use super::frame_io::{Frame, WireError};
use super::outbox::{OutgoingMessage, PeerCounters};
use super::payload_offset::page_offset;
use crate::random::random_u128;
use bytes::Bytes;
use holdfast_store::buffers::{BodyBuffer, prefer_shared_buffers};
use holdfast_store::shared_buffers::SharedBuffers;
use parking_lot::Mutex;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// A frame carries this value instead of an offset in shared memory if its payload follows on the socket.
const NOT_SHARED: u32 = 0;
/// The socket's send buffer is this large, so that writing a long payload rarely blocks on the receiver.
const SEND_BUFFER_BYTES: usize = 1 << 20;
/// The size of a Unix socket's read buffer, which holds a few messages with small objects.
const READ_BUFFER_BYTES: usize = 16 << 10;
/// The bytes that a frame adds on a Unix socket: its header, and the offset of its payload.
const FRAME_OVERHEAD_BYTES: usize = HEADER_BYTES + size_of::<u32>();

/// The name of a process's Unix socket. A leading zero makes it abstract: no file, and gone with the process (unix(7)).
fn socket_name(process: u128) -> String {
    format!("\0holdfast/{process:032x}")
}

fn require_same_user(stream: &UnixStream) -> io::Result<()> {
    let is_same = stream.peer_cred()?.uid() == rustix::process::geteuid().as_raw();
    is_same
        .then_some(())
        .ok_or_else(|| io::ErrorKind::PermissionDenied.into())
}

/// Connects to a peer's Unix socket. Fails at once if the peer's process runs on another machine.
pub(super) async fn connect(name: String) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(name).await?;
    require_same_user(&stream)?;
    socket2::SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER_BYTES)?;
    Ok(stream)
}

/// The files of shared buffers that connections use, each under a random id. A file is freed with its last connection and body.
#[derive(Default)]
pub(super) struct BufferFiles {
    /// This process's file of shared buffers, which new connections use.
    own: Mutex<(u128, Weak<SharedBuffers>)>,
    borrowed: Mutex<BTreeMap<u128, Weak<SharedBuffers>>>,
}

impl BufferFiles {
    pub(super) fn own(&self) -> io::Result<(u128, Arc<SharedBuffers>)> {
        let mut own = self.own.lock();
        if let Some(buffers) = own.1.upgrade() {
            return Ok((own.0, buffers));
        }
        let buffers = Arc::new(SharedBuffers::create()?);
        prefer_shared_buffers(&buffers);
        *own = (random_u128(), Arc::downgrade(&buffers));
        Ok((own.0, buffers))
    }

    /// Passes this process's file and its id to the other side, which calls [`Self::receive`].
    pub(super) async fn send_own(&self, stream: &mut UnixStream) -> io::Result<Arc<SharedBuffers>> {
        let (id, buffers) = self.own()?;
        stream
            .async_io(Interest::WRITABLE, || send_file(stream, &buffers))
            .await?;
        stream.write_u128_le(id).await?;
        Ok(buffers)
    }

    /// Maps the file that the other side passes. Returns `None` if it passes none.
    pub(super) async fn receive(&self, stream: &mut UnixStream) -> io::Result<Option<Arc<SharedBuffers>>> {
        let Some(file) = stream.async_io(Interest::READABLE, || receive_file(stream)).await? else {
            return Ok(None);
        };
        self.map(stream.read_u128_le().await?, file).map(Some)
    }

    /// Whether new bodies lie in another file, so that a connection with these buffers would have to copy them.
    pub(super) fn is_retired(&self, buffers: &Arc<SharedBuffers>) -> bool {
        !std::ptr::eq(self.own.lock().1.as_ptr(), Arc::as_ptr(buffers))
    }

    /// Gives later connections a new file, because a buffer of this one may have leaked and is then never reused.
    pub(super) fn retire(&self, buffers: &Arc<SharedBuffers>) {
        let mut own = self.own.lock();
        if std::ptr::eq(own.1.as_ptr(), Arc::as_ptr(buffers)) {
            own.1 = Weak::new();
        }
    }

    /// Maps another worker's file of shared buffers only once, or its pages would count several times as resident.
    fn map(&self, id: u128, file: OwnedFd) -> io::Result<Arc<SharedBuffers>> {
        let mut borrowed = self.borrowed.lock();
        borrowed.retain(|_, buffers| buffers.strong_count() > 0);
        if let Some(buffers) = borrowed.get(&id).and_then(Weak::upgrade) {
            return Ok(buffers);
        }
        let buffers = Arc::new(SharedBuffers::map(file)?);
        borrowed.insert(id, Arc::downgrade(&buffers));
        Ok(buffers)
    }
}

/// The dialling side of a connection.
///
/// The socket is registered with the runtime only while it waits. Linux reports a Unix socket as writable each time
/// that the other side reads, which would wake this process for nothing after every message.
pub(super) struct UnixSender {
    stream: std::os::unix::net::UnixStream,
}

impl UnixSender {
    /// Connects to the worker `process` without shared memory, so all payloads go through the socket.
    pub(super) async fn dial(process: u128, ours: &Hello) -> Result<Self, WireError> {
        let mut stream = connect(socket_name(process)).await?;
        stream.write_u8(0).await?;
        Self::greet(stream, ours).await
    }

    async fn greet(mut stream: UnixStream, ours: &Hello) -> Result<Self, WireError> {
        let mut hello = Vec::new();
        put_frame_start(&mut hello, FrameKind::Hello, &ours.encode(), 0, NOT_SHARED);
        stream.write_all(&hello).await?;
        // The receiver confirms with a single byte that it knows the session.
        stream.read_u8().await?;
        let stream = stream.into_std()?;
        Ok(Self { stream })
    }

    /// Sends messages in one write. If this future is dropped before it ends, the connection can only be closed.
    pub(super) async fn send_batch(&mut self, messages: &[OutgoingMessage]) -> Result<(), WireError> {
        let frame_bytes = |message: &OutgoingMessage| FRAME_OVERHEAD_BYTES + message.head.len() + message.payload.len();
        let mut frames = Vec::with_capacity(messages.iter().map(frame_bytes).sum());
        for OutgoingMessage { head, payload, .. } in messages {
            put_frame_start(&mut frames, FrameKind::Message, head, payload.len(), NOT_SHARED);
            frames.extend_from_slice(payload);
        }
        self.write_all(&frames).await
    }

    async fn write_all(&mut self, bytes: &[u8]) -> Result<(), WireError> {
        // Tries a non-blocking write first. Its error can be ignored, because the async write below retries the bytes
        // and reports a lasting one.
        let written = match bytes {
            [] => 0,
            _ => io::Write::write(&mut self.stream, bytes).unwrap_or(0),
        };
        if written < bytes.len() {
            self.registered()?.write_all(&bytes[written..]).await?;
        }
        Ok(())
    }

    fn registered(&self) -> io::Result<UnixStream> {
        UnixStream::from_std(self.stream.try_clone()?)
    }

    /// Waits until the other side has read everything.
    pub(super) async fn close(&mut self) -> Result<(), WireError> {
        let mut stream = self.registered()?;
        stream.shutdown().await?;
        match stream.read(&mut [0]).await? {
            0 => Ok(()),
            _ => Err(io::Error::from(io::ErrorKind::InvalidData).into()),
        }
    }
}

/// Appends a frame's header, its head, and `start`: the payload's offset in shared memory, or [`NOT_SHARED`].
fn put_frame_start(frames: &mut Vec<u8>, kind: FrameKind, head: &[u8], payload_bytes: usize, start: u32) {
    frames.extend_from_slice(&FrameHeader::new(kind, head.len(), payload_bytes).encode());
    frames.extend_from_slice(head);
    frames.extend_from_slice(&start.to_le_bytes());
}

/// Sends large messages to another worker, with their payloads in shared memory.
pub(super) struct SharedBufferSender {
    sender: UnixSender,
    files: Arc<BufferFiles>,
    buffers: Arc<SharedBuffers>,
    /// Whether a lent buffer may never come back, because the receiver did not hear of it or died with it.
    may_leak: bool,
}

impl SharedBufferSender {
    pub(super) async fn dial(files: &Arc<BufferFiles>, process: u128, ours: &Hello) -> Result<Self, WireError> {
        let mut stream = connect(socket_name(process)).await?;
        let buffers = files.send_own(&mut stream).await?;
        Ok(Self {
            sender: UnixSender::greet(stream, ours).await?,
            files: Arc::clone(files),
            buffers,
            may_leak: false,
        })
    }

    pub(super) fn has_retired_file(&self) -> bool {
        self.files.is_retired(&self.buffers)
    }

    /// Sends one large message. If this future is dropped before it ends, the connection can only be closed.
    pub(super) async fn send(
        &mut self,
        head: &[u8],
        payload: &Bytes,
        counters: &PeerCounters,
    ) -> Result<(), WireError> {
        let lent = self
            .buffers
            .lend(payload, page_offset(head, payload.len()).unwrap_or(0));
        self.may_leak |= lent.is_some();
        if lent.is_none() && !payload.is_empty() {
            counters.unshared_payloads.fetch_add(1, Ordering::Relaxed);
        }
        let (mut frame, start) = (
            Vec::with_capacity(FRAME_OVERHEAD_BYTES + head.len()),
            lent.unwrap_or(NOT_SHARED),
        );
        put_frame_start(&mut frame, FrameKind::Message, head, payload.len(), start);
        self.sender.write_all(&frame).await?;
        self.sender.write_all(if lent.is_some() { &[] } else { payload }).await
    }

    /// Waits until the other side has read everything.
    pub(super) async fn close(mut self) {
        if self.sender.close().await.is_ok() {
            self.may_leak = false;
        }
    }
}

impl Drop for SharedBufferSender {
    fn drop(&mut self) {
        if self.may_leak {
            self.files.retire(&self.buffers);
        }
    }
}

/// Passes the descriptor of the shared buffers' file over the socket, attached to a single byte.
fn send_file(stream: &UnixStream, buffers: &SharedBuffers) -> io::Result<()> {
    let (files, mut space) = (
        [buffers.file()],
        [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))],
    );
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives the descriptor of the sender's shared buffers, or `None` on a connection for small messages.
fn receive_file(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let (mut byte, mut space) = ([0], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(
        stream,
        &mut [IoSliceMut::new(&mut byte)],
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    Ok(control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    }))
}

/// The accepting side of a connection.
struct UnixReceiver {
    stream: BufReader<UnixStream>,
    buffers: Option<Arc<SharedBuffers>>,
}

impl UnixReceiver {
    /// Confirms the greeting, and delivers messages until the sender closes the connection between two frames.
    async fn receive(&mut self, deliver: impl Fn(Frame)) -> Result<(), WireError> {
        self.stream.write_u8(0).await?;
        while !self.stream.fill_buf().await?.is_empty() {
            deliver(self.expect(FrameKind::Message).await?);
        }
        Ok(())
    }

    async fn expect(&mut self, kind: FrameKind) -> Result<Frame, WireError> {
        let mut header = [0; HEADER_BYTES];
        self.stream.read_exact(&mut header).await?;
        let header = FrameHeader::decode(&header)?;
        if header.kind != kind {
            return Err(WireError::Unexpected(header.kind));
        }
        let (mut head, bytes) = (vec![0; header.head_bytes], header.payload_bytes);
        self.stream.read_exact(&mut head).await?;
        let start = self.stream.read_u32_le().await?;
        let payload = if start == NOT_SHARED {
            let mut payload = BodyBuffer::new(bytes, page_offset(&head, bytes).unwrap_or(0));
            self.stream.read_exact(payload.spare(bytes)).await?;
            payload.advance(bytes);
            payload.into_bytes()
        } else {
            let lent = self.buffers.as_ref().and_then(|buffers| buffers.borrow(start, bytes));
            lent.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))?
        };
        let head = head.into();
        Ok(Frame { kind, head, payload })
    }
}

/// Ends the session if its connection for small messages fails or panics. The sender would otherwise learn of the
/// lost messages only with its next write.
struct SessionGuard<'a> {
    shared: &'a Shared,
    hello: Option<Hello>,
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        if let Some(hello) = &self.hello {
            self.shared.accepted.ended(hello);
        }
    }
}

/// Binds the socket of this process.
pub(super) fn listen(process: u128) -> io::Result<UnixListener> {
    UnixListener::bind(socket_name(process))
}

/// Accepts connections until the task is aborted.
pub(super) async fn accept(shared: Arc<Shared>, listener: UnixListener) {
    let greet = move |stream| timeout(HANDSHAKE_WITHIN, welcome(shared.clone(), stream));
    accept_same_user(listener, greet).await;
}

/// Runs `serve` in a task for each connection of this process's user. Those tasks end when this one is aborted.
pub(super) async fn accept_same_user<F>(listener: UnixListener, serve: impl Fn(UnixStream) -> F)
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // A failed accept is not logged: the node port reports the likely cause, a lack of descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        if require_same_user(&stream).is_ok() {
            tasks.spawn(serve(stream));
        }
    }
}

async fn welcome(shared: Arc<Shared>, mut stream: UnixStream) -> Result<(), WireError> {
    let buffers = shared.buffer_files.receive(&mut stream).await?;
    let stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
    let mut receiver = UnixReceiver { stream, buffers };
    let hello = Hello::decode(&receiver.expect(FrameKind::Hello).await?.head)?;
    let refused = |Refused(_, why)| WireError::Refused(why);
    let peer = shared
        .peer(hello.node)
        .ok_or_else(|| refused(Refused::session_over()))?;
    let sharing = shared.clone();
    let receiving = async move {
        let mut guard = SessionGuard {
            shared: &sharing,
            hello: receiver.buffers.is_none().then_some(hello),
        };
        let result = receiver.receive(|frame| accept::deliver(&sharing, &peer, frame)).await;
        guard.hello.take_if(|_| result.is_ok());
        debug!(peer = %peer.id, ?result, "a connection on the Unix socket has ended");
    };
    shared.accepted.admit_bulk(&hello, receiving).map_err(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_batch_that_overfills_the_socket_arrives_whole_and_in_order() {
        let (near, far) = UnixStream::pair().expect("sockets");
        let mut sender = UnixSender {
            stream: near.into_std().expect("a socket"),
        };
        let mut receiver = UnixReceiver {
            stream: BufReader::new(far),
            buffers: None,
        };
        let batch = Vec::from_iter((0..40).map(|number| OutgoingMessage {
            ticket: None,
            head: vec![number; 9],
            payload: vec![number; usize::from(number) * 6_000].into(),
        }));
        let receiving = async {
            for sent in &batch {
                let frame = receiver.expect(FrameKind::Message).await.expect("a frame");
                assert!(frame.head == sent.head && frame.payload == sent.payload);
            }
        };
        tokio::join!(sender.send_batch(&batch), receiving).0.expect("sent");
        drop(receiver);
        assert!(sender.send_batch(&batch).await.is_err(), "the session must end");
    }

    #[tokio::test]
    async fn a_connection_that_breaks_with_a_loan_leaves_later_ones_a_new_file() {
        let files = Arc::new(BufferFiles::default());
        let (first, _in_use) = files.own().expect("memory");
        for has_lent in [false, true] {
            let (stream, _unread) = std::os::unix::net::UnixStream::pair().expect("sockets");
            let mut sender = SharedBufferSender {
                sender: UnixSender { stream },
                files: Arc::clone(&files),
                buffers: files.own().expect("memory").1,
                may_leak: false,
            };
            if has_lent {
                sender
                    .send(b"head", &"payload".into(), &PeerCounters::default())
                    .await
                    .expect("sent");
            }
            drop(sender);
            assert_eq!(files.own().expect("memory").0 != first, has_lent);
        }
    }
}

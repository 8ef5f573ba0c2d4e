//! Carries large messages between the workers of one machine on Unix sockets, without encryption (decision 56).
//!
//! The bytes never leave the machine, and both processes belong to the user who can read the nodes' keys. Only
//! connections for large messages take this way. Their session begins and ends with its TLS connection.
//!
//! A payload travels in one of the sender's [`SharedSlots`]. If it is too long, or no slot is free, it follows its
//! head on the socket.
//!
//! **Invariants:** each side checks that the other runs as the same user. The dialling side names a session, whose
//! id is random and has otherwise travelled only under TLS.
//!
//! **Weak:** an abstract name is visible only in its network namespace. Workers in different ones use TLS.

use super::Shared;
use super::accept::{self, HANDSHAKE_WITHIN, Refused};
use super::frame::{FrameHeader, FrameKind, HEADER_BYTES, Hello};
use super::frame_io::{Frame, WireError};
use super::payload_offset::page_offset;
use crate::random::random_u128;
use bytes::Buf;
use holdfast_store::buffers::BodyBuffer;
use holdfast_store::shared_slots::SharedSlots;
use parking_lot::Mutex;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// Stands in place of a slot's number if the payload follows on the socket.
const NO_SLOT: u8 = 0xff;
/// Spares a long payload most of its waits for the receiver.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// The leading zero byte makes the name abstract: it is no file, and ends with its process (unix(7)).
fn socket_name(process: u128) -> String {
    format!("\0holdfast/{process:032x}")
}

fn require_same_user(stream: &UnixStream) -> io::Result<()> {
    let is_same = stream.peer_cred()?.uid() == rustix::process::geteuid().as_raw();
    is_same
        .then_some(())
        .ok_or_else(|| io::ErrorKind::PermissionDenied.into())
}

/// The files of slots that connections use, each under a random id. A file's memory is freed with its last connection.
#[derive(Default)]
pub(super) struct SlotFiles {
    /// The file for new connections of this process.
    own: Mutex<(u128, Weak<SharedSlots>)>,
    borrowed: Mutex<BTreeMap<u128, Weak<SharedSlots>>>,
}

impl SlotFiles {
    fn own(&self) -> io::Result<(u128, Arc<SharedSlots>)> {
        let mut own = self.own.lock();
        if let Some(slots) = own.1.upgrade() {
            return Ok((own.0, slots));
        }
        let slots = Arc::new(SharedSlots::create()?);
        *own = (random_u128(), Arc::downgrade(&slots));
        Ok((own.0, slots))
    }

    /// Maps each file once, or its pages would count several times in the resident size of this process.
    fn map(&self, id: u128, file: OwnedFd) -> io::Result<Arc<SharedSlots>> {
        let mut borrowed = self.borrowed.lock();
        borrowed.retain(|_, slots| slots.strong_count() > 0);
        if let Some(slots) = borrowed.get(&id).and_then(Weak::upgrade) {
            return Ok(slots);
        }
        let slots = Arc::new(SharedSlots::map(file)?);
        borrowed.insert(id, Arc::downgrade(&slots));
        Ok(slots)
    }
}

/// The dialling side of a connection.
pub(super) struct UnixSender {
    stream: UnixStream,
    files: Arc<SlotFiles>,
    slots: Arc<SharedSlots>,
    /// The receiver may not have heard of a slot, or may have died with it.
    may_leak: bool,
}

impl UnixSender {
    /// Connects to the process of a peer. Fails at once if that runs on another machine.
    pub(super) async fn dial(files: &Arc<SlotFiles>, process: u128, ours: &Hello) -> Result<Self, WireError> {
        let stream = UnixStream::connect(socket_name(process)).await?;
        require_same_user(&stream)?;
        socket2::SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER_BYTES)?;
        let (id, slots) = files.own()?;
        stream
            .async_io(Interest::WRITABLE, || send_file(&stream, &slots))
            .await?;
        let mut sender = Self {
            stream,
            files: Arc::clone(files),
            slots,
            may_leak: false,
        };
        sender.stream.write_u128_le(id).await?;
        sender.write(FrameKind::Hello, &ours.encode(), &[], None).await?;
        // The receiver's only byte says that the session is known.
        sender.stream.read_u8().await?;
        Ok(sender)
    }

    /// If this future is dropped before it ends, the connection can only be closed.
    pub(super) async fn send(&mut self, head: &[u8], payload: &[u8]) -> Result<(), WireError> {
        let slot = self.slots.lend(payload, page_offset(head, payload.len()).unwrap_or(0));
        self.may_leak |= slot.is_some();
        self.write(FrameKind::Message, head, payload, slot).await
    }

    async fn write(&mut self, kind: FrameKind, head: &[u8], payload: &[u8], slot: Option<u8>) -> Result<(), WireError> {
        let (header, number) = (
            FrameHeader::new(kind, head.len(), payload.len()).encode(),
            [slot.unwrap_or(NO_SLOT)],
        );
        let rest = if slot.is_some() { &[] } else { payload };
        let mut frame = Buf::chain(&header[..], head).chain(&number[..]).chain(rest);
        Ok(self.stream.write_all_buf(&mut frame).await?)
    }

    /// Waits until the other side has read everything.
    pub(super) async fn close(mut self) {
        if self.stream.shutdown().await.is_ok() && matches!(self.stream.read(&mut [0]).await, Ok(0)) {
            self.may_leak = false;
        }
    }
}

/// A leaked slot is never reused, so later connections get a new file.
impl Drop for UnixSender {
    fn drop(&mut self) {
        let mut own = self.files.own.lock();
        if self.may_leak && std::ptr::eq(own.1.as_ptr(), Arc::as_ptr(&self.slots)) {
            own.1 = Weak::new();
        }
    }
}

/// Sends the descriptor with one byte of its own.
fn send_file(stream: &UnixStream, slots: &SharedSlots) -> io::Result<()> {
    let (files, mut space) = (
        [slots.file()],
        [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))],
    );
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

fn receive_file(stream: &UnixStream) -> io::Result<OwnedFd> {
    let (mut byte, mut space) = ([0], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(
        stream,
        &mut [IoSliceMut::new(&mut byte)],
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    let file = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    });
    file.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// The accepting side of a connection.
struct UnixReceiver {
    stream: BufReader<UnixStream>,
    slots: Arc<SharedSlots>,
}

impl UnixReceiver {
    async fn expect(&mut self, kind: FrameKind) -> Result<Frame, WireError> {
        let mut header = [0; HEADER_BYTES];
        self.stream.read_exact(&mut header).await?;
        let header = FrameHeader::decode(&header)?;
        if header.kind != kind {
            return Err(WireError::Unexpected(header.kind));
        }
        let (mut head, bytes) = (vec![0; header.head_bytes], header.payload_bytes);
        self.stream.read_exact(&mut head).await?;
        let (slot, offset) = (self.stream.read_u8().await?, page_offset(&head, bytes).unwrap_or(0));
        let payload = if slot == NO_SLOT {
            let mut payload = BodyBuffer::new(bytes, offset);
            self.stream.read_exact(payload.spare(bytes)).await?;
            payload.advance(bytes);
            payload.into_bytes()
        } else {
            let lent = self.slots.borrow(slot, offset, bytes);
            lent.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))?
        };
        let head = head.into();
        Ok(Frame { kind, head, payload })
    }
}

/// Binds the socket of this process.
pub(super) fn listen(process: u128) -> io::Result<UnixListener> {
    UnixListener::bind(socket_name(process))
}

/// Accepts connections until the task is aborted.
pub(super) async fn accept(shared: Arc<Shared>, listener: UnixListener) {
    let mut greetings = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The node port reports the likely cause, a lack of file descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while greetings.try_join_next().is_some() {}
        if require_same_user(&stream).is_ok() {
            greetings.spawn(timeout(HANDSHAKE_WITHIN, welcome(shared.clone(), stream)));
        }
    }
}

async fn welcome(shared: Arc<Shared>, mut stream: UnixStream) -> Result<(), WireError> {
    let file = stream.async_io(Interest::READABLE, || receive_file(&stream)).await?;
    let mut receiver = UnixReceiver {
        slots: shared.slots.map(stream.read_u128_le().await?, file)?,
        stream: BufReader::new(stream),
    };
    let hello = Hello::decode(&receiver.expect(FrameKind::Hello).await?.head)?;
    let refused = |Refused(_, why)| WireError::Refused(why);
    let peer = shared
        .peer(hello.node)
        .ok_or_else(|| refused(Refused::session_over()))?;
    let sharing = shared.clone();
    let receiving = async move {
        let mut result = receiver.stream.write_u8(0).await.map_err(WireError::Io);
        while result.is_ok() {
            let frame = receiver.expect(FrameKind::Message).await;
            result = frame.map(|frame| accept::deliver(&sharing, &peer, frame));
        }
        debug!(peer = %peer.id, ?result, "a connection on the Unix socket has ended");
    };
    shared.accepted.admit_bulk(&hello, receiving).map_err(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_breaks_with_a_loan_leaves_later_ones_a_new_file() {
        let files = Arc::new(SlotFiles::default());
        let (first, _in_use) = files.own().expect("memory");
        for has_lent in [false, true] {
            let (stream, _unread) = UnixStream::pair().expect("sockets");
            let mut sender = UnixSender {
                stream,
                files: Arc::clone(&files),
                slots: files.own().expect("memory").1,
                may_leak: false,
            };
            if has_lent {
                sender.send(b"head", b"payload").await.expect("sent");
            }
            drop(sender);
            assert_eq!(files.own().expect("memory").0 != first, has_lent);
        }
    }
}

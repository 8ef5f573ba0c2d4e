//! Reads and writes frames on a connection after its TLS handshake.
//!
//! The writer gathers small frames into full TLS records, and many records into one write. The
//! reader reads large pieces. It decrypts the records of a large payload straight into the payload's
//! buffer, and all others in place, from where they are copied.
//!
//! **Invariants:** a reader holds at most one read buffer and one message within the limits of
//! [`frame`](super::frame). [`FrameReader::next`] may be cancelled at any time and loses nothing.

use super::frame::{FrameError, FrameHeader, FrameKind, HEADER_BYTES, Hello, MESSAGE_BYTES_MAX, REFUSAL_BYTES_MAX};
use super::handshake::HandshakeError;
use super::payload_offset::page_offset;
use super::record::{
    self, CONTENT_BYTES_MAX, OpenedRecord, RECORD_BYTES_MAX, RECORD_HEADER_BYTES, RecordError, RecordOpener,
    RecordSealer,
};
use super::transit::{AttachedGauge, SendGauge, has_send_queue_changed};
use bytes::Bytes;
use holdfast_store::buffers::BodyBuffer;
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

/// Bytes that are encrypted before they are handed to the kernel. Enough to make the cost of the
/// system call small, few enough to be still in the cache when the kernel copies them.
const WRITE_BYTES: usize = 256 << 10;
/// A blocked write checks at this interval whether the peer still acknowledges bytes.
const STALL: Duration = Duration::from_secs(5);
/// The most bytes read at a time from a connection that carries messages.
pub const READ_BYTES: usize = 256 << 10;

/// Capacity of the buffers that live as long as their connection. It is large enough that the
/// allocator gives each buffer pages of its own. A smaller one would lie in one block with buffers
/// of bodies in transit, and keep the memory of the whole block in use: 4 MiB with mimalloc, of
/// which the buffers of two connections made up an eighth. Pages that are never written cost
/// nothing.
const ROOM_BYTES: usize = (512 << 10) + 1;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The other side closed the connection.
    #[error("the other side closed the connection")]
    Closed,
    /// The network failed.
    #[error("{0}")]
    Io(io::Error),
    /// The TLS handshake failed.
    #[error("{0}")]
    Handshake(HandshakeError),
    /// A TLS record could not be read or made.
    #[error("{0}")]
    Record(RecordError),
    /// The other side sent bytes that are not a frame.
    #[error("received {0}")]
    Frame(FrameError),
    /// A valid frame of a kind that must not come now.
    #[error("received an unexpected frame ({0:?})")]
    Unexpected(FrameKind),
    /// The other side refused the connection, for this reason.
    #[error("the other side refused the connection: {0}")]
    Refused(String),
}

impl From<io::Error> for WireError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<HandshakeError> for WireError {
    fn from(error: HandshakeError) -> Self {
        Self::Handshake(error)
    }
}

impl From<RecordError> for WireError {
    fn from(error: RecordError) -> Self {
        if error == RecordError::Alert(0) {
            Self::Closed
        } else {
            Self::Record(error)
        }
    }
}

impl From<FrameError> for WireError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}

/// A frame that was received.
#[derive(Debug)]
pub struct Frame {
    pub kind: FrameKind,
    pub head: Bytes,
    pub payload: Bytes,
}

/// The sending half of a connection, which encrypts and writes frames.
pub struct FrameWriter {
    /// Tracks unacknowledged bytes. This field comes first, so that it is dropped before the socket.
    gauge: Option<AttachedGauge>,
    stream: OwnedWriteHalf,
    sealer: RecordSealer,
    /// Plain bytes that do not yet fill a record.
    plain: Vec<u8>,
    /// Records that wait to be written.
    sealed: BodyBuffer,
}

impl FrameWriter {
    pub fn new(stream: OwnedWriteHalf, sealer: RecordSealer) -> Self {
        Self {
            gauge: None,
            stream,
            sealer,
            plain: Vec::new(),
            sealed: BodyBuffer::unpooled(ROOM_BYTES),
        }
    }

    pub(super) fn measure_with(&mut self, gauge: &SendGauge) {
        self.gauge = Some(gauge.attach(self.stream.as_ref().as_fd()));
    }

    #[cfg(test)]
    pub fn update_keys_every(&mut self, records: u64) {
        self.sealer.update_keys_every(records);
    }

    /// Adds a frame. Full records may be sent at once; the rest waits for [`flush`](Self::flush).
    /// If this future is dropped before it ends, the connection can only be closed.
    pub async fn put(&mut self, kind: FrameKind, head: &[u8], payload: &[u8]) -> Result<(), WireError> {
        self.gather(&FrameHeader::new(kind, head.len(), payload.len()).encode())
            .await?;
        self.gather(head).await?;
        self.gather(payload).await
    }

    async fn gather(&mut self, mut bytes: &[u8]) -> Result<(), WireError> {
        if bytes.len() >= CONTENT_BYTES_MAX {
            // Data that fill a whole record are encrypted directly, without a copy into `plain`.
            self.seal_plain()?;
            while !bytes.is_empty() {
                let (content, rest) = bytes.split_at(bytes.len().min(CONTENT_BYTES_MAX));
                self.sealer.seal(content, &mut self.sealed)?;
                bytes = rest;
                self.write_if_full().await?;
            }
            return Ok(());
        }
        if self.plain.len() + bytes.len() > CONTENT_BYTES_MAX {
            let (fits, rest) = bytes.split_at(CONTENT_BYTES_MAX - self.plain.len());
            self.plain.extend_from_slice(fits);
            bytes = rest;
            self.seal_plain()?;
            self.write_if_full().await?;
        }
        self.plain.extend_from_slice(bytes);
        Ok(())
    }

    fn seal_plain(&mut self) -> Result<(), WireError> {
        if !self.plain.is_empty() {
            self.sealer.seal(&self.plain, &mut self.sealed)?;
            self.plain.clear();
        }
        Ok(())
    }

    async fn write_if_full(&mut self) -> Result<(), WireError> {
        if self.sealed.len() >= WRITE_BYTES {
            self.write().await
        } else {
            Ok(())
        }
    }

    /// Writes the sealed records. Fails if the peer takes no byte for twice [`STALL`]. A slow link may take any time
    /// (rule Z1).
    async fn write(&mut self) -> Result<(), WireError> {
        let (mut rest, mut queued_bytes) = (&self.sealed[..], None);
        while !rest.is_empty() {
            match timeout(STALL, self.stream.write(rest)).await {
                Ok(written) => {
                    let written = written?;
                    (rest, queued_bytes) = (&rest[written..], None);
                    self.gauge.iter().for_each(|gauge| gauge.count(written));
                }
                // A changing send queue is progress: the kernel wakes a writer only once much of it is free.
                Err(_) if has_send_queue_changed(self.stream.as_ref().as_fd(), &mut queued_bytes) => {}
                Err(_) => return Err(io::Error::new(io::ErrorKind::TimedOut, "the other side does not read").into()),
            }
        }
        self.sealed.clear();
        Ok(())
    }

    /// Encrypts and sends all buffered frames.
    pub async fn flush(&mut self) -> Result<(), WireError> {
        self.seal_plain()?;
        self.write().await
    }

    /// Tells the other side why its connection is refused. It does not matter whether that arrives.
    pub async fn refuse(&mut self, why: &str) {
        let mut end = why.len().min(REFUSAL_BYTES_MAX);
        while !why.is_char_boundary(end) {
            end -= 1;
        }
        if self.put(FrameKind::Refusal, &why.as_bytes()[..end], &[]).await.is_ok() && self.flush().await.is_ok() {
            let _ = self.stream.shutdown().await;
        }
    }
}

/// A frame that is not complete yet.
enum Partial {
    Header {
        bytes: [u8; HEADER_BYTES],
        filled: usize,
    },
    Head {
        header: FrameHeader,
        head: Vec<u8>,
    },
    Payload {
        header: FrameHeader,
        head: Bytes,
        payload: BodyBuffer,
    },
}

const NO_HEADER: Partial = Partial::Header {
    bytes: [0; HEADER_BYTES],
    filled: 0,
};

/// The receiving half of a connection, which reads and decrypts frames.
pub struct FrameReader {
    stream: OwnedReadHalf,
    opener: RecordOpener,
    /// The bytes read from the socket. The range `plain` is decrypted, and the range `unread` is not yet.
    buffer: Vec<u8>,
    plain: Range<usize>,
    unread: Range<usize>,
    partial: Partial,
    message_bytes_max: usize,
}

impl FrameReader {
    /// A reader with a small buffer, which is enough for greetings and pongs.
    pub fn new(stream: OwnedReadHalf, opener: RecordOpener) -> Self {
        Self {
            stream,
            opener,
            buffer: vec![0; RECORD_BYTES_MAX],
            plain: 0..0,
            unread: 0..0,
            partial: NO_HEADER,
            message_bytes_max: MESSAGE_BYTES_MAX,
        }
    }

    /// Lets the buffer grow when reads fill it, so that only busy connections cost memory.
    pub fn use_large_buffer(&mut self) {
        self.buffer.reserve_exact(ROOM_BYTES);
    }

    /// Lowers the size limit of incoming messages, for clients that are not authenticated yet.
    pub fn limit(&mut self, message_bytes_max: usize) {
        self.message_bytes_max = message_bytes_max;
    }

    pub async fn next(&mut self) -> Result<Frame, WireError> {
        loop {
            if let Some(frame) = self.advance()? {
                return Ok(frame);
            }
            self.read().await?;
        }
    }

    /// Reads the available bytes from the socket. It is called only when no whole TLS record is buffered.
    async fn read(&mut self) -> Result<(), WireError> {
        self.buffer.copy_within(self.unread.clone(), 0);
        self.unread = 0..self.unread.len();
        // The read always has room, because the buffer is larger than the longest TLS record.
        match self.stream.read(&mut self.buffer[self.unread.end..]).await? {
            0 => Err(WireError::Closed),
            bytes => {
                self.unread.end += bytes;
                if self.unread.end == self.buffer.len() && self.buffer.capacity() >= READ_BYTES {
                    self.buffer.resize((2 * self.buffer.len()).min(READ_BYTES), 0);
                }
                Ok(())
            }
        }
    }

    /// Decrypts records and reads frames from them, until a frame is complete or no whole record is
    /// left.
    fn advance(&mut self) -> Result<Option<Frame>, WireError> {
        loop {
            if let Some(frame) = self.cut()? {
                return Ok(Some(frame));
            }
            let Some(found) = record::record(&self.buffer[self.unread.clone()])? else {
                return Ok(None);
            };
            let record = self.unread.start..self.unread.start + found.end;
            self.unread.start = record.end;
            if let Partial::Payload { header, payload, .. } = &mut self.partial {
                let missing = header.payload_bytes - payload.len();
                if self.opener.open_into(&self.buffer[record.clone()], payload, missing)? {
                    continue;
                }
            }
            if let OpenedRecord::Data(bytes) = self.opener.open(&mut self.buffer[record.clone()])? {
                let start = record.start + RECORD_HEADER_BYTES;
                self.plain = start..start + bytes;
            }
        }
    }

    /// Reads a frame from the decrypted bytes.
    fn cut(&mut self) -> Result<Option<Frame>, WireError> {
        loop {
            let plain = &self.buffer[self.plain.clone()];
            match &mut self.partial {
                Partial::Header { bytes, filled } => {
                    let take = plain.len().min(HEADER_BYTES - *filled);
                    bytes[*filled..*filled + take].copy_from_slice(&plain[..take]);
                    *filled += take;
                    self.plain.start += take;
                    if *filled < HEADER_BYTES {
                        return Ok(None);
                    }
                    let header = FrameHeader::decode(bytes)?;
                    let (head_bytes, payload_bytes) = (header.head_bytes, header.payload_bytes);
                    if head_bytes + payload_bytes > self.message_bytes_max {
                        return Err(FrameError::TooLong {
                            head_bytes,
                            payload_bytes,
                        }
                        .into());
                    }
                    self.partial = Partial::Head {
                        header,
                        head: Vec::with_capacity(head_bytes),
                    };
                }
                Partial::Head { header, head } => {
                    let take = plain.len().min(header.head_bytes - head.len());
                    head.extend_from_slice(&plain[..take]);
                    self.plain.start += take;
                    if head.len() < header.head_bytes {
                        return Ok(None);
                    }
                    let payload = BodyBuffer::new(
                        header.payload_bytes,
                        page_offset(head, header.payload_bytes).unwrap_or(0),
                    );
                    self.partial = Partial::Payload {
                        header: *header,
                        head: std::mem::take(head).into(),
                        payload,
                    };
                }
                Partial::Payload { header, head, payload } => {
                    let take = plain.len().min(header.payload_bytes - payload.len());
                    payload.extend_from_slice(&plain[..take]);
                    self.plain.start += take;
                    if payload.len() < header.payload_bytes {
                        return Ok(None);
                    }
                    let (kind, head, payload) = (header.kind, std::mem::take(head), std::mem::take(payload));
                    self.partial = NO_HEADER;
                    return Ok(Some(Frame {
                        kind,
                        head,
                        payload: payload.into_bytes(),
                    }));
                }
            }
        }
    }

    /// The greeting of the other side.
    pub async fn hello(&mut self) -> Result<Hello, WireError> {
        let frame = self.expect(FrameKind::Hello).await?;
        Ok(Hello::decode(&frame.head)?)
    }

    /// The next frame, which must be of this kind. A refusal becomes an error with the other side's
    /// reason.
    pub async fn expect(&mut self, kind: FrameKind) -> Result<Frame, WireError> {
        let frame = self.next().await?;
        match frame.kind {
            got if got == kind => Ok(frame),
            FrameKind::Refusal => Err(WireError::Refused(
                String::from_utf8_lossy(&frame.head)
                    .chars()
                    .map(|c| if c.is_control() { ' ' } else { c })
                    .collect(),
            )),
            got => Err(WireError::Unexpected(got)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FrameReader, FrameWriter, WireError};
    use crate::peer::frame::{FrameError, FrameKind, HEAD_BYTES_MAX, MESSAGE_BYTES_MAX};
    use crate::peer::record::tests::pair;
    use proptest::prelude::{ProptestConfig, any, proptest};
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    /// Both ends of a connection, with keys but without a handshake.
    async fn connected() -> (FrameWriter, FrameReader) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let dialled = TcpStream::connect(listener.local_addr().expect("address"))
            .await
            .expect("connect");
        let (accepted, _) = listener.accept().await.expect("accept");
        let (sealer, opener) = pair();
        (
            FrameWriter::new(dialled.into_split().1, sealer),
            FrameReader::new(accepted.into_split().0, opener),
        )
    }

    fn run<T>(test: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("runtime")
            .block_on(test)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn frames_of_any_sizes_arrive_whole_however_they_are_flushed(
            frames in proptest::collection::vec((0_usize..300, 0_usize..70_000, any::<u8>(), any::<bool>()), 1..30),
            wide in any::<bool>(),
        ) {
            run(async {
                let (mut writer, mut reader) = connected().await;
                if wide {
                    reader.use_large_buffer();
                }
                let sending = frames.clone();
                let sent = tokio::spawn(async move {
                    for (head, payload, byte, flush) in sending {
                        writer.put(FrameKind::Message, &vec![byte; head], &vec![!byte; payload]).await.expect("put");
                        if flush {
                            writer.flush().await.expect("flush");
                        }
                    }
                    writer.flush().await.expect("flush");
                });
                for (head, payload, byte, _) in frames {
                    let frame = reader.next().await.expect("frame");
                    assert_eq!((frame.kind, frame.head.len(), frame.payload.len()), (FrameKind::Message, head, payload));
                    assert!(frame.head.iter().all(|got| *got == byte) && frame.payload.iter().all(|got| *got == !byte));
                }
                sent.await.expect("sent");
                assert!(matches!(reader.next().await, Err(WireError::Closed)));
            });
        }

        #[test]
        fn arbitrary_plaintext_of_a_peer_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..3000), kind in 0_u8..9) {
            run(async {
                let (mut writer, mut reader) = connected().await;
                let mut plain = vec![kind, 0, 0, 0];
                plain.extend_from_slice(&bytes);
                writer.gather(&plain).await.expect("gather");
                writer.flush().await.expect("flush");
                drop(writer);
                while let Ok(frame) = reader.next().await {
                    assert!(frame.head.len() + frame.payload.len() <= plain.len());
                }
            });
        }
    }

    #[test]
    fn a_limit_holds_before_anything_is_reserved() {
        run(async {
            let (mut writer, mut reader) = connected().await;
            reader.limit(4096);
            writer.put(FrameKind::Message, &[1; 96], &[2; 4000]).await.expect("put");
            writer.put(FrameKind::Message, &[1; 97], &[2; 4000]).await.expect("put");
            writer.flush().await.expect("flush");
            assert_eq!(reader.next().await.expect("fits").payload.len(), 4000);
            assert!(matches!(
                reader.next().await,
                Err(WireError::Frame(FrameError::TooLong { .. }))
            ));
        });
    }

    #[test]
    fn the_longest_message_passes_and_a_longer_one_fails() {
        run(async {
            let (mut writer, mut reader) = connected().await;
            let sent = tokio::spawn(async move {
                let (head, payload) = (vec![1; HEAD_BYTES_MAX], vec![2; MESSAGE_BYTES_MAX - HEAD_BYTES_MAX]);
                writer.put(FrameKind::Message, &head, &payload).await.expect("put");
                writer
                    .put(FrameKind::Message, &head, &[payload, vec![3]].concat()[..])
                    .await
                    .is_ok()
            });
            assert_eq!(reader.next().await.expect("fits").head.len(), HEAD_BYTES_MAX);
            assert!(matches!(
                reader.next().await,
                Err(WireError::Frame(FrameError::TooLong { .. }))
            ));
            drop(reader);
            assert!(!sent.await.expect("task"), "the reader has gone");
        });
    }

    #[test]
    fn a_connection_cut_within_a_record_counts_as_closed() {
        run(async {
            let (mut writer, mut reader) = connected().await;
            writer
                .put(FrameKind::Message, &[1; 100], &[2; 1000])
                .await
                .expect("put");
            writer.seal_plain().expect("seal");
            let half = writer.sealed.len() / 2;
            writer.stream.write_all(&writer.sealed[..half]).await.expect("write");
            drop(writer);
            assert!(matches!(reader.next().await, Err(WireError::Closed)));
        });
    }
}

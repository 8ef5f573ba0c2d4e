//! The socket on which a worker asks a neighbour for ranges, and the bytes of its requests and replies.
//!
//! The neighbour first passes its shared buffers. Then follow records of a fixed size, and replies come in any order.
//! The format's version is part of the socket's name, so a worker of another release is simply not found.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use holdfast_core::types::erasure::{Piece, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use rustix::net::{SendFlags, send};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::encoding::{FieldReader, Malformed};

pub(super) const REQUEST_BYTES: usize = 41;
pub(super) const REPLY_BYTES: usize = 16;
/// The last request of a connection. It says that every reply has arrived, so that no lent buffer is lost.
pub(super) const GOODBYE: [u8; REQUEST_BYTES] = [0; REQUEST_BYTES];

/// The abstract name of the socket on which a process serves reads.
pub(super) fn socket_name(process: u128) -> String {
    format!("\0holdfast/{process:032x}/reads-1")
}

pub(super) struct ReadRequest {
    /// The number of the request, which its reply repeats. It is never 0.
    pub(super) number: u64,
    pub(super) range: PieceRange,
}

impl ReadRequest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let PieceRange { id, from, length, .. } = self.range;
        let mut bytes = Vec::with_capacity(REQUEST_BYTES);
        bytes.extend_from_slice(&self.number.to_le_bytes());
        bytes.extend_from_slice(&id.partition.0.to_le_bytes());
        bytes.extend_from_slice(&id.chunk.part.0.to_le_bytes());
        bytes.extend_from_slice(&id.chunk.index.to_le_bytes());
        bytes.extend_from_slice(&id.piece.to_bytes());
        bytes.extend_from_slice(&from.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = FieldReader(bytes);
        let number = fields.u64()?;
        let id = PieceId {
            partition: Partition(u16::from_le_bytes(fields.array()?)),
            chunk: ChunkId {
                part: PartId(fields.u128()?),
                index: fields.u32()?,
            },
            piece: Piece::from_bytes(fields.array()?).ok_or(Malformed)?,
        };
        let range = PieceRange {
            id,
            from: fields.u32()?,
            length: fields.u32()?,
            with_checksums: false,
        };
        Ok(Self { number, range })
    }
}

pub(super) struct ReadReply {
    pub(super) number: u64,
    /// The offset and the length of the bytes in the neighbour's shared buffers, or `None` if the read has failed.
    pub(super) lent: Option<(u32, u32)>,
}

impl ReadReply {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (start, length) = self.lent.unwrap_or_default();
        let mut bytes = Vec::with_capacity(REPLY_BYTES);
        bytes.extend_from_slice(&self.number.to_le_bytes());
        bytes.extend_from_slice(&start.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = FieldReader(bytes);
        let (number, start, length) = (fields.u64()?, fields.u32()?, fields.u32()?);
        let lent = (length > 0).then_some((start, length));
        Ok(Self { number, lent })
    }
}

/// A Unix socket for short records. Several threads may send without a lock, because Linux never splits a write that
/// is as short as a record.
pub(super) struct RecordSocket(AsyncFd<UnixStream>);

impl RecordSocket {
    #[expect(
        deprecated,
        reason = "its successor is unsafe, and a `UnixStream` owns its descriptor, as both demand"
    )]
    pub(super) fn new(stream: tokio::net::UnixStream) -> io::Result<Self> {
        // An interest in writing would wake this process each time that the other side reads.
        AsyncFd::with_interest(stream.into_std()?, Interest::READABLE).map(Self)
    }

    /// Sends a record without waiting. If that fails, the connection ends for both sides.
    pub(super) fn send(&self, record: &[u8]) {
        if send(self.0.get_ref(), record, SendFlags::NOSIGNAL) != Ok(record.len()) {
            self.close();
        }
    }

    /// Waits for records, and returns those that fit into `buffer`, whose length must be a multiple of theirs. The end
    /// of the connection is an error.
    pub(super) async fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let bytes = loop {
            let mut ready = self.0.readable().await?;
            let Ok(read) = ready.try_io(|socket| io::Read::read(&mut socket.get_ref(), buffer)) else {
                continue;
            };
            let bytes = read?;
            // A short read has emptied the socket, so no further system call need find that out.
            if bytes < buffer.len() {
                ready.clear_ready();
            }
            break bytes;
        };
        match bytes {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(&buffer[..bytes]),
        }
    }

    /// Ends the connection, although a read that waits for the disk may still hold this socket.
    pub(super) fn close(&self) {
        let _ = self.0.get_ref().shutdown(Shutdown::Both);
    }
}

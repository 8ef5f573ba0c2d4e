//! Frames: how the bytes on a connection between nodes are divided into messages.
//!
//! A frame is a fixed header (kind, length of the head, length of the payload), the head (what the
//! core encoded) and the payload (the bytes of an object, if any). With two lengths, the receiver
//! can put the payload into a buffer of its own without understanding the head. Frames have no
//! checksum: they travel in TLS records, which are authenticated, and bodies carry their own
//! checksums to the disk.
//!
//! **Invariant:** the parser never panics and never allocates more than the limits below, whatever
//! it reads.
//!
//! **Weak:** the lengths are believed once the header is read. So a member can make this node
//! reserve up to [`MESSAGE_BYTES_MAX`] for each of its connections, whose number is limited.

use crate::tls::gateway_terms::GatewayTerms;
use holdfast_core::types::ids::{ActorId, ClusterId, NodeId};

/// The largest head of a message. Most take some hundred bytes, but the parts of an upload take up to 2.3 MiB, a
/// hundred inline siblings 3.2 MiB, and the rows of sixteen shards 4 MiB.
pub const HEAD_BYTES_MAX: usize = 8 << 20;
/// The largest message, head and payload together. It fits a chunk of 4 MiB, with room for larger chunks later.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Messages up to this size share one connection. At 1 GiB/s such a message delays the next one by
/// a quarter of a millisecond.
pub const SMALL_BYTES_MAX: usize = 256 << 10;
/// The length of a frame's header: kind, three zero bytes, head length and payload length.
pub const HEADER_BYTES: usize = 12;
/// The longest text with which a node tells the other side's log why it refuses a connection.
pub const REFUSAL_BYTES_MAX: usize = 512;

/// What a frame is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum FrameKind {
    /// The greeting, which is the first frame of each side.
    Hello = 1,
    /// The accepting side agrees: messages or a registration may follow.
    Welcome = 2,
    /// The connection is refused. The head says why.
    Refusal = 3,
    /// A message of the core.
    Message = 4,
    /// Asks whether the other side is alive.
    Ping = 5,
    /// Answers a ping. The only frame that a member sends after its welcome on a connection that it
    /// accepted from another member.
    Pong = 6,
    /// A message between a registering node and the founder, or a gateway and a node, in the
    /// payload.
    Join = 7,
}

/// The fixed part of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameHeader {
    pub kind: FrameKind,
    /// Length of the head that follows.
    pub head_bytes: usize,
    /// Length of the payload that follows the head.
    pub payload_bytes: usize,
}

/// Why bytes are not a valid frame. The connection cannot be used any more.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// An unknown kind or a non-zero reserved byte.
    #[error("bytes that are not a valid frame")]
    NotAFrame,
    /// The header announces a head or payload above the limit for its kind of frame.
    #[error("a frame that is too long (head {head_bytes} bytes, payload {payload_bytes} bytes)")]
    TooLong { head_bytes: usize, payload_bytes: usize },
    /// The other side speaks another protocol.
    #[error("a greeting of another protocol")]
    NotHoldfast,
    /// A hello that is too short or malformed.
    #[error("a malformed greeting")]
    BadHello,
}

impl FrameHeader {
    /// A header for a message whose lengths are within the limits.
    #[must_use]
    pub const fn new(kind: FrameKind, head_bytes: usize, payload_bytes: usize) -> Self {
        Self {
            kind,
            head_bytes,
            payload_bytes,
        }
    }

    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "both lengths are at most MESSAGE_BYTES_MAX"
    )]
    pub fn encode(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0] = self.kind as u8;
        bytes[4..8].copy_from_slice(&(self.head_bytes as u32).to_le_bytes());
        bytes[8..12].copy_from_slice(&(self.payload_bytes as u32).to_le_bytes());
        bytes
    }

    /// Reads a header and checks its lengths against the limits.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let kind = match bytes[0] {
            1 => FrameKind::Hello,
            2 => FrameKind::Welcome,
            3 => FrameKind::Refusal,
            4 => FrameKind::Message,
            5 => FrameKind::Ping,
            6 => FrameKind::Pong,
            7 => FrameKind::Join,
            _ => return Err(FrameError::NotAFrame),
        };
        if bytes[1..4] != [0, 0, 0] {
            return Err(FrameError::NotAFrame);
        }
        let [_, _, _, _, a, b, c, d, e, f, g, h] = *bytes;
        let head_bytes = u32::from_le_bytes([a, b, c, d]) as usize;
        let payload_bytes = u32::from_le_bytes([e, f, g, h]) as usize;
        let (head_bytes_max, payload_bytes_max) = match kind {
            FrameKind::Message => (HEAD_BYTES_MAX, MESSAGE_BYTES_MAX - head_bytes.min(MESSAGE_BYTES_MAX)),
            FrameKind::Join => (0, MESSAGE_BYTES_MAX),
            FrameKind::Hello => (HELLO_BYTES_MAX, 0),
            FrameKind::Refusal => (REFUSAL_BYTES_MAX, 0),
            FrameKind::Welcome | FrameKind::Ping | FrameKind::Pong => (0, 0),
        };
        if head_bytes > head_bytes_max || payload_bytes > payload_bytes_max {
            return Err(FrameError::TooLong {
                head_bytes,
                payload_bytes,
            });
        }
        Ok(Self {
            kind,
            head_bytes,
            payload_bytes,
        })
    }
}

/// What a connection carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// The connection carries many small messages in order. The session lives as long as this connection.
    Small,
    /// The connection carries one large message at a time.
    Bulk,
    /// Small messages from and to a gateway. The session lives as long as this connection.
    GatewaySmall,
    /// Large messages from and to a gateway, one at a time in each direction.
    GatewayBulk,
}

/// The greeting of a node or gateway at the beginning of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender's id, which must be the one that its certificate names.
    pub node: NodeId,
    /// The incarnation of the sender's disk (rule S1).
    pub actor: ActorId,
    /// The sender's boot number, which counts its starts (rule S1).
    pub boot: u64,
    /// The oldest and the newest format level that the sender understands (rule L8).
    pub format_levels: (u16, u16),
    /// A random id of the sender's process, drawn at its start.
    pub process: u128,
    /// The session's random id, which the dialling side draws for each connection for small messages. The session's
    /// connections for large messages carry the same id.
    pub session: u128,
    /// Whether the connection carries small or large messages, and whether the sender is a gateway.
    pub lane: Lane,
}

const HELLO_MAGIC: [u8; 8] = *b"HOLDFAST";
const HELLO_VERSION: u16 = 1;
const HELLO_BYTES: usize = 8 + 2 + 1 + 2 + 2 + 16 + 8 + 8 + 8 + 16 + 16;
/// The longest greeting that is accepted. It leaves room for fields that later versions append.
const HELLO_BYTES_MAX: usize = 1024;

impl Hello {
    /// A gateway's token generation and certificate expiry. It has no disk, so they travel in `actor` and `boot`.
    #[must_use]
    pub const fn gateway_terms(&self) -> GatewayTerms {
        GatewayTerms {
            generation: self.actor.0,
            until_s: self.boot,
        }
    }

    /// The bytes of the greeting, which are the head of a frame of kind `Hello`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HELLO_BYTES);
        out.extend_from_slice(&HELLO_MAGIC);
        out.extend_from_slice(&HELLO_VERSION.to_le_bytes());
        out.push(match self.lane {
            Lane::Small => 0,
            Lane::Bulk => 1,
            Lane::GatewaySmall => 2,
            Lane::GatewayBulk => 3,
        });
        out.extend_from_slice(&self.format_levels.0.to_le_bytes());
        out.extend_from_slice(&self.format_levels.1.to_le_bytes());
        out.extend_from_slice(&self.cluster.0.to_le_bytes());
        out.extend_from_slice(&self.node.0.to_le_bytes());
        out.extend_from_slice(&self.actor.0.to_le_bytes());
        out.extend_from_slice(&self.boot.to_le_bytes());
        out.extend_from_slice(&self.process.to_le_bytes());
        out.extend_from_slice(&self.session.to_le_bytes());
        out
    }

    /// Reads a greeting. A longer one is of a later version, which may append fields but not move
    /// these.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, FrameError> {
        let from = &mut bytes;
        if take::<8>(from)? != HELLO_MAGIC {
            return Err(FrameError::NotHoldfast);
        }
        if u16::from_le_bytes(take(from)?) < HELLO_VERSION {
            return Err(FrameError::BadHello);
        }
        let lane = match take::<1>(from)? {
            [0] => Lane::Small,
            [1] => Lane::Bulk,
            [2] => Lane::GatewaySmall,
            [3] => Lane::GatewayBulk,
            _ => return Err(FrameError::BadHello),
        };
        let format_levels = (u16::from_le_bytes(take(from)?), u16::from_le_bytes(take(from)?));
        if format_levels.0 > format_levels.1 {
            return Err(FrameError::BadHello);
        }
        Ok(Self {
            lane,
            format_levels,
            cluster: ClusterId(u128::from_le_bytes(take(from)?)),
            node: NodeId(u64::from_le_bytes(take(from)?)),
            actor: ActorId(u64::from_le_bytes(take(from)?)),
            boot: u64::from_le_bytes(take(from)?),
            process: u128::from_le_bytes(take(from)?),
            session: u128::from_le_bytes(take(from)?),
        })
    }
}

fn take<const N: usize>(from: &mut &[u8]) -> Result<[u8; N], FrameError> {
    let (field, rest) = from.split_first_chunk::<N>().ok_or(FrameError::BadHello)?;
    *from = rest;
    Ok(*field)
}

#[cfg(test)]
mod tests {
    use super::{FrameError, FrameHeader, FrameKind, HEAD_BYTES_MAX, HEADER_BYTES, Hello, Lane, MESSAGE_BYTES_MAX};
    use holdfast_core::types::ids::{ActorId, ClusterId, NodeId};
    use proptest::prelude::{any, proptest};

    #[test]
    fn a_header_is_decoded_as_encoded() {
        for (kind, head, payload) in [
            (FrameKind::Message, 0, 0),
            (FrameKind::Message, HEAD_BYTES_MAX, MESSAGE_BYTES_MAX - HEAD_BYTES_MAX),
            (FrameKind::Ping, 0, 0),
        ] {
            let header = FrameHeader::new(kind, head, payload);
            assert_eq!(FrameHeader::decode(&header.encode()), Ok(header));
        }
    }

    #[test]
    fn lengths_beyond_the_bounds_are_refused() {
        for (kind, head, payload) in [
            (FrameKind::Message, HEAD_BYTES_MAX + 1, 0),
            (FrameKind::Message, 1, MESSAGE_BYTES_MAX),
            (FrameKind::Ping, 1, 0),
            (FrameKind::Hello, 8, 1),
            (FrameKind::Refusal, 4096, 0),
        ] {
            let header = FrameHeader::new(kind, head, payload);
            assert!(
                matches!(FrameHeader::decode(&header.encode()), Err(FrameError::TooLong { .. })),
                "{header:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn arbitrary_headers_stay_within_the_bounds(bytes in any::<[u8; HEADER_BYTES]>()) {
            if let Ok(header) = FrameHeader::decode(&bytes) {
                assert!(header.head_bytes <= HEAD_BYTES_MAX);
                assert!(header.head_bytes + header.payload_bytes <= MESSAGE_BYTES_MAX);
                assert_eq!(header.encode(), bytes);
            }
        }

        #[test]
        fn arbitrary_greetings_never_panic(bytes in any::<Vec<u8>>()) {
            let _ = Hello::decode(&bytes);
            let mut with_magic = b"HOLDFAST\x01\x00".to_vec();
            with_magic.extend_from_slice(&bytes);
            let _ = Hello::decode(&with_magic);
        }

        #[test]
        fn a_greeting_is_decoded_as_encoded(
            cluster in any::<u128>(), node in any::<u64>(), actor in any::<u64>(), boot in any::<u64>(),
            low in any::<u16>(), more in any::<u16>(), process in any::<u128>(), session in any::<u128>(), bulk in any::<bool>(),
        ) {
            let hello = Hello {
                cluster: ClusterId(cluster), node: NodeId(node), actor: ActorId(actor), boot, process, session,
                format_levels: (low, low.saturating_add(more)), lane: if bulk { Lane::Bulk } else { Lane::Small },
            };
            let mut bytes = hello.encode();
            assert_eq!(Hello::decode(&bytes), Ok(hello));
            for short in 0..bytes.len() {
                assert!(Hello::decode(&bytes[..short]).is_err());
            }
            bytes.extend_from_slice(b"what a later version appends");
            assert_eq!(Hello::decode(&bytes), Ok(hello));
        }
    }

    #[test]
    fn headers_and_greetings_keep_their_format() {
        let hello = Hello {
            cluster: ClusterId(0x0102),
            node: NodeId(3),
            actor: ActorId(4),
            boot: 5,
            format_levels: (1, 2),
            process: 6,
            session: 7,
            lane: Lane::GatewayBulk,
        };
        let header = FrameHeader::new(FrameKind::Message, 5, 300).encode();
        crate::golden::check("frame-header-and-hello", &[&header[..], &hello.encode()].concat());
    }
}

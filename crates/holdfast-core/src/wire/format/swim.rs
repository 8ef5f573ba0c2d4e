//! The encoding of the headers and membership claims of the SWIM library foca. All have a fixed length, so [`screen`]
//! can remove and replace the claims of a message without understanding the rest.
//!
//! `docs/internals/format.md` draws them. foca writes the number of claims (`u16`, big endian) between header and
//! claims.

use alloc::vec::Vec;
use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member, Message, State};

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::member::identity::{Generation, GossipIdentity};
use crate::wire::format::field::Field;
use crate::wire::format::table::{in_order, tagged};

/// The encoded length of a SWIM membership claim: identity, incarnation and state.
const CLAIM_BYTES: usize = 8 + 8 + 2 + 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SwimError {
    /// The datagram is full. The SWIM library sends the membership claim with a later datagram.
    #[error("the datagram is full")]
    NoRoom,
    #[error("{0}")]
    Malformed(DecodeError),
}

/// Encodes and decodes headers and membership claims for the SWIM library foca.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SwimCodec;

impl Codec<GossipIdentity> for SwimCodec {
    type Error = SwimError;

    fn encode_header(&mut self, header: &Header<GossipIdentity>, buf: impl BufMut) -> Result<(), SwimError> {
        let mut writer = Encoder::with_capacity(56);
        header.write(&mut writer);
        put(&writer, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<GossipIdentity>, SwimError> {
        take(buf, read_header)
    }

    fn encode_member(&mut self, member: &Member<GossipIdentity>, buf: impl BufMut) -> Result<(), SwimError> {
        let mut writer = Encoder::with_capacity(CLAIM_BYTES);
        write_claim(&mut writer, member);
        put(&writer, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<Member<GossipIdentity>, SwimError> {
        take(buf, read_claim)
    }
}

fn put(writer: &Encoder, mut buf: impl BufMut) -> Result<(), SwimError> {
    if buf.remaining_mut() < writer.as_slice().len() {
        return Err(SwimError::NoRoom);
    }
    buf.put_slice(writer.as_slice());
    Ok(())
}

fn take<T>(mut buf: impl Buf, read: fn(&mut Decoder<'_>) -> Result<T, DecodeError>) -> Result<T, SwimError> {
    let mut reader = Decoder::over_slice(buf.chunk());
    let before = reader.remaining();
    let value = read(&mut reader).map_err(SwimError::Malformed)?;
    let taken = before - reader.remaining();
    buf.advance(taken);
    Ok(value)
}

in_order! {
    Generation: 0;
    GossipIdentity: node, generation;
    Header<GossipIdentity>: src, src_incarnation, dst, message;
}

tagged! {
    State, "member state":
    1 Alive;
    2 Suspect;
    3 Down;
}

tagged! {
    Message<GossipIdentity>, "gossip message":
    0 Ping(probe_number);
    1 Ack(probe_number);
    2 PingReq { probe_number, target };
    3 IndirectPing { probe_number, origin };
    4 IndirectAck { probe_number, target };
    5 ForwardedAck { probe_number, origin };
    6 Announce;
    7 Feed;
    8 Gossip;
    9 Broadcast;
    10 TurnUndead;
}

fn write_claim(writer: &mut Encoder, claim: &Member<GossipIdentity>) {
    claim.id().write(writer);
    writer.u16(claim.incarnation());
    claim.state().write(writer);
}

fn read_claim(reader: &mut Decoder<'_>) -> Result<Member<GossipIdentity>, DecodeError> {
    Ok(Member::new(Field::read(reader)?, reader.u16()?, Field::read(reader)?))
}

/// Reads a header, and refuses foca's broadcast: Holdfast sends members' facts outside foca's messages.
fn read_header(reader: &mut Decoder<'_>) -> Result<Header<GossipIdentity>, DecodeError> {
    let header = Header::<GossipIdentity>::read(reader)?;
    if header.message == Message::Broadcast {
        return Err(DecodeError::Unsupported { what: "gossip message" });
    }
    Ok(header)
}

/// The third member of an indirect SWIM probe, besides the message's sender and receiver.
pub(crate) const fn third(message: &Message<GossipIdentity>) -> Option<GossipIdentity> {
    match message {
        Message::PingReq { target: third, .. }
        | Message::IndirectPing { origin: third, .. }
        | Message::IndirectAck { target: third, .. }
        | Message::ForwardedAck { origin: third, .. } => Some(*third),
        _ => None,
    }
}

pub(crate) fn header_of(message: &[u8]) -> Result<Header<GossipIdentity>, DecodeError> {
    read_header(&mut Decoder::over_slice(message))
}

/// Replaces each membership claim in a SWIM message by the result of `judge`, or drops it if that is `None`.
pub(crate) fn screen(
    message: &[u8],
    mut judge: impl FnMut(Member<GossipIdentity>) -> Option<Member<GossipIdentity>>,
) -> Result<Vec<u8>, DecodeError> {
    let mut reader = Decoder::over_slice(message);
    let header = read_header(&mut reader)?;
    let mut screened = Encoder::with_capacity(message.len());
    header.write(&mut screened);
    if reader.remaining() > 0 {
        let count = usize::from(reader.u16()?);
        if reader.remaining() != count * CLAIM_BYTES {
            return Err(DecodeError::Truncated);
        }
        let mut kept = Vec::with_capacity(count);
        for _ in 0..count {
            kept.extend(judge(read_claim(&mut reader)?));
        }
        screened.u16(kept.len() as u16);
        for claim in &kept {
            write_claim(&mut screened, claim);
        }
    }
    Ok(screened.into_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::NodeId;

    const fn identity(node: u64, generation: u64) -> GossipIdentity {
        GossipIdentity {
            node: NodeId(node),
            generation: Generation(generation),
        }
    }

    fn message(message: Message<GossipIdentity>, claims: &[Member<GossipIdentity>]) -> Vec<u8> {
        let mut writer = Encoder::default();
        let header = Header {
            src: identity(1, 2),
            src_incarnation: 3,
            dst: identity(4, 5),
            message,
        };
        header.write(&mut writer);
        writer.u16(claims.len() as u16);
        for claim in claims {
            write_claim(&mut writer, claim);
        }
        writer.into_vec()
    }

    #[test]
    fn headers_can_be_read_back() {
        for kind in [
            Message::Ping(7),
            Message::Ack(8),
            Message::PingReq {
                target: identity(9, 1),
                probe_number: 1,
            },
            Message::IndirectPing {
                origin: identity(9, 1),
                probe_number: 2,
            },
            Message::IndirectAck {
                target: identity(9, 1),
                probe_number: 3,
            },
            Message::ForwardedAck {
                origin: identity(9, 1),
                probe_number: 4,
            },
            Message::Announce,
            Message::Feed,
            Message::Gossip,
            Message::TurnUndead,
        ] {
            let bytes = message(kind.clone(), &[]);
            assert_eq!(header_of(&bytes).map(|header| header.message), Ok(kind));
        }
        assert!(header_of(&message(Message::Broadcast, &[])).is_err());
    }

    /// The format, byte by byte. Once released, this only ever gets a sibling.
    #[test]
    fn the_bytes_are_what_they_were() {
        let claim = Member::new(identity(9, 0x102), 0x304, State::Suspect);
        let target = identity(6, 7);
        let bytes = message(
            Message::PingReq {
                target,
                probe_number: 8,
            },
            &[claim],
        );
        let expected = [
            &[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 3][..],
            &[0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 5],
            &[2, 8, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 7],
            &[0, 1],
            &[0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 2],
        ];
        assert_eq!(bytes, expected.concat());
    }

    #[test]
    fn claims_are_changed_and_left_out() {
        let claims: Vec<Member<GossipIdentity>> = (1..=3)
            .map(|node| Member::new(identity(node, 1), 0, State::Down))
            .collect();
        let screened = screen(&message(Message::Gossip, &claims), |claim| {
            (claim.id().node != NodeId(2)).then(|| Member::new(*claim.id(), claim.incarnation(), State::Suspect))
        });
        let expected = [1, 3].map(|node| Member::new(identity(node, 1), 0, State::Suspect));
        assert_eq!(screened, Ok(message(Message::Gossip, &expected)));
    }

    #[test]
    fn a_count_that_is_wrong_is_refused() {
        let mut bytes = message(Message::Gossip, &[Member::new(identity(1, 1), 0, State::Alive)]);
        bytes.pop();
        assert!(screen(&bytes, Some).is_err());
        bytes.extend([1, 1]);
        assert!(screen(&bytes, Some).is_err());
    }
}

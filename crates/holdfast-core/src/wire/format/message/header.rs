//! The header of every message, as bytes. Its fields stand at fixed offsets.

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::field::Field;
use crate::wire::message::MessageHeader;

pub(super) const HEADER_BYTES: usize = 16 + 4 + 8 + 8 + 16 + 8 + 4;

pub(super) fn write_header(to: &mut Encoder, header: &MessageHeader) {
    header.cluster.write(to);
    to.u32(header.era);
    to.u64(header.epoch);
    to.u64(header.settings_version);
    header.request.write(to);
    to.u64(header.content_ms);
    to.u32(header.deadline_ms);
}

pub(super) fn read_header(from: &mut Decoder<'_>) -> Result<MessageHeader, DecodeError> {
    Ok(MessageHeader {
        cluster: Field::read(from)?,
        era: from.u32()?,
        epoch: from.u64()?,
        settings_version: from.u64()?,
        request: Field::read(from)?,
        content_ms: from.u64()?,
        deadline_ms: from.u32()?,
    })
}

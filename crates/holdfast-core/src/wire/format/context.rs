//! The encoding of a context outside a record, as in a context token (rule D8).

use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::context::Context;
use crate::wire::format::field::Field;

/// The format version, which is the first byte of a context that is encoded outside a record.
pub const CONTEXT_VERSION: u8 = 1;

#[must_use]
pub fn encode_context(context: &Context) -> Vec<u8> {
    let mut writer = Encoder::with_capacity(2 + context.len() * 24);
    writer.u8(CONTEXT_VERSION);
    context.write(&mut writer);
    writer.into_vec()
}

pub fn decode_context(bytes: &[u8]) -> Result<Context, DecodeError> {
    let mut reader = Decoder::over_slice(bytes);
    reader.version("context", CONTEXT_VERSION)?;
    let context = Context::read(&mut reader)?;
    reader.finish()?;
    Ok(context)
}

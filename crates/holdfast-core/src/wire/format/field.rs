//! Encodings that many formats share: ids, dots, contexts, lists, options.
//!
//! Ids have a fixed length, and are written big endian in full. They are random, so a varint would save nothing.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::context::Context;
use crate::types::ids::{
    ActorId, BucketId, ChunkId, ClusterId, Dot, NodeId, PartId, Partition, Position, RequestId, Tick, UploadId,
    VersionId,
};
use crate::wire::format::encoding::{Encoding, Fallible, Limited, ListOf, Optional, Plain};
use crate::wire::format::limit::OBJECT_KEY_BYTES_MAX;
use crate::wire::format::table::in_order;

/// A value with one encoding, whatever message or row it stands in.
pub trait Field: Sized {
    /// The length of the type's shortest encoding. A list must have at least this many bytes for each element.
    const BYTES_MIN: usize;

    fn write(&self, to: &mut Encoder);

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

macro_rules! numbers {
    ($($number:ident),+) => {$(
        impl Field for $number {
            const BYTES_MIN: usize = size_of::<Self>();

            fn write(&self, to: &mut Encoder) {
                to.$number(*self);
            }

            fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                from.$number()
            }
        }
    )+};
}

numbers!(u8, u16, u32, u64, u128);

in_order! {
    NodeId: 0;
    ActorId: 0;
    BucketId: 0;
    Position: 0;
    Tick: 0;
    ClusterId: 0;
    RequestId: 0;
    PartId: 0;
    UploadId: 0;
    VersionId: 0;
    Partition: 0;
    Dot: actor, life, tick;
    ChunkId: part, index;
}

/// Gives types the encoding that every format uses for them, unless it names another.
macro_rules! by_default {
    ($(<$($parameter:ident),*> $type:ty, $bytes_min:expr => $encoding:expr;)+) => {$(
        impl<$($parameter: Field),*> Field for $type {
            const BYTES_MIN: usize = $bytes_min;

            fn write(&self, to: &mut Encoder) {
                Encoding::write(&$encoding, self, to);
            }

            fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                Encoding::read(&$encoding, from)
            }
        }
    )+};
}

by_default! {
    <> String, 1 => Limited("key", OBJECT_KEY_BYTES_MAX);
    <T> Vec<T>, 1 => ListOf(Plain);
    <T> Option<T>, 1 => Optional(Plain);
    <T, Error> Result<T, Error>, 1 => Fallible(Plain);
    <A, B> (A, B), A::BYTES_MIN + B::BYTES_MIN => (Plain, Plain);
}

impl<const LENGTH: usize> Field for [u8; LENGTH] {
    const BYTES_MIN: usize = LENGTH;

    fn write(&self, to: &mut Encoder) {
        to.raw(self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.array()
    }
}

impl Field for Context {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.count(self.len());
        for (actor, life, tick) in self.entries() {
            actor.write(to);
            life.write(to);
            tick.write(to);
        }
    }

    /// Decodes a context, and refuses entries that do not ascend, so that each context has only one encoding.
    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut context = Self::new();
        let mut last = None;
        for _ in 0..from.count(Dot::BYTES_MIN)? {
            let dot = Dot::read(from)?;
            let life = Some((dot.actor, dot.life));
            if life <= last {
                return Err(DecodeError::NotCanonical { what: "context" });
            }
            last = life;
            context.add(dot);
        }
        Ok(context)
    }
}

pub fn write_list<T: Field>(to: &mut Encoder, list: &[T]) {
    to.count(list.len());
    for element in list {
        element.write(to);
    }
}

pub fn read_all<'a, T>(
    from: &mut Decoder<'a>,
    element_bytes_min: usize,
    mut read: impl FnMut(&mut Decoder<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = from.count(element_bytes_min)?;
    let mut list = Vec::with_capacity(count);
    for _ in 0..count {
        list.push(read(from)?);
    }
    Ok(list)
}

impl Field for () {
    const BYTES_MIN: usize = 0;

    fn write(&self, _to: &mut Encoder) {}

    fn read(_from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(())
    }
}

impl Field for bool {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.flag(*self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.flag("flag")
    }
}

impl<T: Field> Field for Box<T> {
    const BYTES_MIN: usize = T::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        T::write(self, to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        T::read(from).map(Self::new)
    }
}

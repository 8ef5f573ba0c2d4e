//! Encodings that many formats share: ids, dots, contexts, lists, options.
//!
//! Ids have a fixed length, and are written big endian in full. They are random, so a varint would save nothing.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::context::Context;
use crate::types::ids::{
    ActorId, BucketId, ChunkId, ClusterId, Dot, NodeId, PartId, Partition, Position, RequestId, Tick, UploadId,
    VersionId,
};

/// A value with one encoding, whatever message or row it stands in.
pub trait Field: Sized {
    /// The length of the type's shortest encoding. A list must have at least this many bytes for each element.
    const BYTES_MIN: usize;

    fn write(&self, to: &mut Encoder);

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

macro_rules! fixed {
    ($($name:ident: $method:ident, $bytes:literal;)*) => {
        $(impl Field for $name {
            const BYTES_MIN: usize = $bytes;

            fn write(&self, to: &mut Encoder) {
                to.$method(self.0);
            }

            fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                from.$method().map(Self)
            }
        })*
    };
}

fixed! {
    NodeId: u64, 8;
    ActorId: u64, 8;
    BucketId: u64, 8;
    Position: u64, 8;
    Tick: u64, 8;
    ClusterId: u128, 16;
    RequestId: u128, 16;
    PartId: u128, 16;
    UploadId: u128, 16;
    VersionId: u128, 16;
    Partition: u16, 2;
}

/// Implements [`Field`] for a struct by encoding its fields in the given order, which is part of the format.
macro_rules! in_order {
    ($($name:ident, $bytes_min:literal: $($field:ident),+;)+) => {$(
        impl Field for $name {
            const BYTES_MIN: usize = $bytes_min;

            fn write(&self, to: &mut Encoder) {
                $(self.$field.write(to);)+
            }

            fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                Ok(Self { $($field: Field::read(from)?),+ })
            }
        }
    )+};
}
pub(crate) use in_order;

impl Field for Dot {
    const BYTES_MIN: usize = 24;

    fn write(&self, to: &mut Encoder) {
        self.actor.write(to);
        self.life.write(to);
        self.tick.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            actor: Field::read(from)?,
            life: Field::read(from)?,
            tick: Field::read(from)?,
        })
    }
}

impl Field for ChunkId {
    const BYTES_MIN: usize = 20;

    fn write(&self, to: &mut Encoder) {
        self.part.write(to);
        to.u32(self.index);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            part: Field::read(from)?,
            index: from.u32()?,
        })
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

impl<T: Field> Field for Vec<T> {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        write_list(to, self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        read_all(from, T::BYTES_MIN, T::read)
    }
}

impl<T: Field> Field for Option<T> {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.flag(self.is_some());
        if let Some(value) = self {
            value.write(to);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(if from.flag("option")? {
            Some(T::read(from)?)
        } else {
            None
        })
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

impl<A: Field, B: Field> Field for (A, B) {
    const BYTES_MIN: usize = A::BYTES_MIN + B::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        self.0.write(to);
        self.1.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok((Field::read(from)?, Field::read(from)?))
    }
}

impl Field for u64 {
    const BYTES_MIN: usize = 8;

    fn write(&self, to: &mut Encoder) {
        to.u64(*self);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.u64()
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

/// The byte that marks an optional field which a later format level has inserted before a value. No such value begins
/// with this byte. If the field is absent, the encoding is the one that earlier programs know.
const ADDED: u8 = 0xff;

pub(crate) fn write_added<T: Field>(to: &mut Encoder, added: Option<&T>) {
    if let Some(added) = added {
        to.u8(ADDED);
        added.write(to);
    }
}

/// Reads what [`write_added`] wrote.
pub(crate) fn read_added<T: Field>(from: &mut Decoder<'_>) -> Result<Option<T>, DecodeError> {
    from.takes(ADDED).then(|| T::read(from)).transpose()
}

/// Like [`write_added`], but omits the field if it has its default value.
pub(crate) fn write_unless_default<T: Field + Default + PartialEq>(to: &mut Encoder, added: &T) {
    write_added(to, Some(added).filter(|added| **added != T::default()));
}

/// Reads what [`write_unless_default`] wrote.
pub(crate) fn read_or_default<T: Field + Default + PartialEq>(from: &mut Decoder<'_>) -> Result<T, DecodeError> {
    match read_added(from)? {
        Some(added) if added == T::default() => Err(DecodeError::NotCanonical { what: "added field" }),
        added => Ok(added.unwrap_or_default()),
    }
}

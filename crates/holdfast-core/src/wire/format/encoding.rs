//! Encodings that a format chooses for one field, because the field's type has none of its own, or another.

use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::field::{Field, read_all};
use crate::wire::format::limit::{
    BODY_ROW_BYTES_MAX, ETAG_BYTES_MAX, NAME_BYTES_MAX, PAYLOAD_BYTES_MAX, ROW_KEY_BYTES_MAX, SEARCH_BYTES_MAX,
};

/// One way to write and read a `T`.
pub(super) trait Encoding<T> {
    /// The length of the shortest encoding, or less.
    const BYTES_MIN: usize;

    fn write(&self, value: &T, to: &mut Encoder);

    fn read(&self, from: &mut Decoder<'_>) -> Result<T, DecodeError>;
}

/// The encoding that a type has as a [`Field`].
pub(super) struct Plain;

impl<T: Field> Encoding<T> for Plain {
    const BYTES_MIN: usize = T::BYTES_MIN;

    fn write(&self, value: &T, to: &mut Encoder) {
        value.write(to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<T, DecodeError> {
        T::read(from)
    }
}

/// A number in as few bytes as it needs.
pub(super) struct Varint;

impl<T: Copy + Into<u64> + TryFrom<u64>> Encoding<T> for Varint {
    const BYTES_MIN: usize = 1;

    fn write(&self, value: &T, to: &mut Encoder) {
        to.varint((*value).into());
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<T, DecodeError> {
        T::try_from(from.varint()?).map_err(|_| DecodeError::TooLong { what: "number" })
    }
}

/// A string or byte string after its length: what an error calls it, and the most bytes that a reader accepts.
pub(super) struct Limited(pub(super) &'static str, pub(super) usize);

pub(super) const BODY_ROW: Limited = Limited("row of a body", BODY_ROW_BYTES_MAX);
pub(super) const ETAG: Limited = Limited("etag", ETAG_BYTES_MAX);
pub(super) const NAME: Limited = Limited("name", NAME_BYTES_MAX);
pub(super) const ROW_KEY: Limited = Limited("key of a row", ROW_KEY_BYTES_MAX);
pub(super) const SEARCH: Limited = Limited("prefix or position of a listing", SEARCH_BYTES_MAX);

macro_rules! limited {
    ($($type:ty: $read:ident;)+) => {$(
        impl Encoding<$type> for Limited {
            const BYTES_MIN: usize = 1;

            fn write(&self, value: &$type, to: &mut Encoder) {
                to.bytes(value.as_ref());
            }

            fn read(&self, from: &mut Decoder<'_>) -> Result<$type, DecodeError> {
                from.$read(self.0, self.1).map(Into::into)
            }
        }
    )+};
}

limited! {
    String: text;
    Vec<u8>: slice;
    Bytes: bytes;
}

/// The one big body of a message. It travels beside the head, which holds only its length.
pub(super) struct Payload;

impl Encoding<Bytes> for Payload {
    const BYTES_MIN: usize = 1;

    fn write(&self, body: &Bytes, to: &mut Encoder) {
        to.payload(body);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Bytes, DecodeError> {
        from.payload(PAYLOAD_BYTES_MAX)
    }
}

/// The number of elements, and then each of them.
pub(super) struct ListOf<E>(pub(super) E);

impl<T, E: Encoding<T>> Encoding<Vec<T>> for ListOf<E> {
    const BYTES_MIN: usize = 1;

    fn write(&self, list: &Vec<T>, to: &mut Encoder) {
        to.count(list.len());
        list.iter().for_each(|element| self.0.write(element, to));
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Vec<T>, DecodeError> {
        read_all(from, E::BYTES_MIN, |from| self.0.read(from))
    }
}

/// A flag, and then the value if there is one.
pub(super) struct Optional<E>(pub(super) E);

impl<T, E: Encoding<T>> Encoding<Option<T>> for Optional<E> {
    const BYTES_MIN: usize = 1;

    fn write(&self, value: &Option<T>, to: &mut Encoder) {
        to.flag(value.is_some());
        value.iter().for_each(|value| self.0.write(value, to));
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Option<T>, DecodeError> {
        from.flag("option")?.then(|| self.0.read(from)).transpose()
    }
}

/// 0 and the value, or else the error, whose own encoding must never begin with 0.
pub(super) struct Fallible<E>(pub(super) E);

impl<T, Error: Field, E: Encoding<T>> Encoding<Result<T, Error>> for Fallible<E> {
    const BYTES_MIN: usize = 1;

    fn write(&self, result: &Result<T, Error>, to: &mut Encoder) {
        match result {
            Ok(value) => {
                to.u8(0);
                self.0.write(value, to);
            }
            Err(error) => error.write(to),
        }
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Result<T, Error>, DecodeError> {
        if from.takes(0) {
            self.0.read(from).map(Ok)
        } else {
            Error::read(from).map(Err)
        }
    }
}

impl<A, B, First: Encoding<A>, Second: Encoding<B>> Encoding<(A, B)> for (First, Second) {
    const BYTES_MIN: usize = First::BYTES_MIN + Second::BYTES_MIN;

    fn write(&self, (first, second): &(A, B), to: &mut Encoder) {
        self.0.write(first, to);
        self.1.write(second, to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<(A, B), DecodeError> {
        Ok((self.0.read(from)?, self.1.read(from)?))
    }
}

/// An encoding whose reader refuses a value that fails this check.
pub(super) struct Checked<E, T>(pub(super) E, pub(super) fn(&T) -> Result<(), DecodeError>);

impl<T, E: Encoding<T>> Encoding<T> for Checked<E, T> {
    const BYTES_MIN: usize = E::BYTES_MIN;

    fn write(&self, value: &T, to: &mut Encoder) {
        self.0.write(value, to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<T, DecodeError> {
        let value = self.0.read(from)?;
        self.1(&value).map(|()| value)
    }
}

/// No bytes at all, for a field that a tag implies, or that is written elsewhere. The reader supplies this value.
pub(super) struct Omitted<T>(pub(super) T);

impl<T: Clone> Encoding<T> for Omitted<T> {
    const BYTES_MIN: usize = 0;

    fn write(&self, _: &T, _: &mut Encoder) {}

    fn read(&self, _: &mut Decoder<'_>) -> Result<T, DecodeError> {
        Ok(self.0.clone())
    }
}

/// The byte that marks an [`Added`] field. No value that follows such a field begins with this byte.
const ADDED: u8 = 0xff;

/// An optional field that a later format level has inserted before a value. If the field is absent, the encoding is the
/// one that earlier programs know.
pub(super) struct Added;

impl<T: Field> Encoding<Option<T>> for Added {
    const BYTES_MIN: usize = 0;

    fn write(&self, added: &Option<T>, to: &mut Encoder) {
        if let Some(added) = added {
            to.u8(ADDED);
            added.write(to);
        }
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Option<T>, DecodeError> {
        from.takes(ADDED).then(|| T::read(from)).transpose()
    }
}

/// Like [`Added`], for a field that is absent if it has its default value.
pub(super) struct UnlessDefault;

impl<T: Field + Default + PartialEq> Encoding<T> for UnlessDefault {
    const BYTES_MIN: usize = 0;

    fn write(&self, added: &T, to: &mut Encoder) {
        if *added != T::default() {
            to.u8(ADDED);
            added.write(to);
        }
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<T, DecodeError> {
        match Added.read(from)? {
            Some(added) if added == T::default() => Err(DecodeError::NotCanonical { what: "added field" }),
            added => Ok(added.unwrap_or_default()),
        }
    }
}

//! Steps of multipart uploads as bytes, for nodes that forward them.

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::content::HEADERS;
use crate::wire::format::encoding::{ETAG, Encoding, NAME, Omitted, Plain, SEARCH};
use crate::wire::format::field::Field;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::request::{Upload, UploadStep};

in_order! {
    Upload: settings, key, step;
}

tagged! {
    UploadStep, "step of an upload":
    0 Create { id, headers as HEADERS, initiator as NAME };
    1 PutPart { id, part };
    2 Read { id };
    6 Complete { id, etag as ETAG, headers as HEADERS, manifest, condition as Present } if condition.is_some();
    3 Complete { id, etag as ETAG, headers as HEADERS, manifest, condition as Omitted(None) };
    4 Abort { id };
    5 List { prefix as SEARCH, after as (SEARCH, Plain), count_max };
}

/// An optional value without a flag, because the tag says that it is there.
struct Present;

impl<T: Field> Encoding<Option<T>> for Present {
    const BYTES_MIN: usize = T::BYTES_MIN;

    fn write(&self, value: &Option<T>, to: &mut Encoder) {
        value.iter().for_each(|value| value.write(to));
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Option<T>, DecodeError> {
        T::read(from).map(Some)
    }
}

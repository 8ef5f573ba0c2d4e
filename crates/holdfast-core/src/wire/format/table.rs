//! Tables that state a format once, for its writer and its reader alike, so that the two cannot disagree.
//!
//! A table names the fields in the order of their bytes, which need not be the order in the type. A field has the
//! encoding of its type, unless `as` names another [`Encoding`]. The compiler refuses a table that omits a field or a
//! variant.
//!
//! Formats are not derived from the types, because the order of a declaration would then become part of what users have
//! stored. Formats that reorder or pack their fields, such as records and layouts, keep a writer and a reader.
//!
//! **Weak**: a table does not repeat the type of a field. If that type changes, only the golden files notice.

use crate::wire::format::encoding::Encoding;

/// The length of a field's shortest encoding. The arguments only supply their types.
pub(super) const fn bytes_min<S, T, E: Encoding<T>>(_field: fn(&S) -> &T, _encoding: fn() -> E) -> usize {
    E::BYTES_MIN
}

macro_rules! or_plain {
    () => {
        $crate::wire::format::encoding::Plain
    };
    ($encoding:expr) => {
        $encoding
    };
}
pub(super) use or_plain;

/// Implements [`Field`](crate::wire::format::field::Field) for structs, whose fields follow each other.
macro_rules! in_order {
    ($($name:ty: $($field:tt $(as $encoding:expr)?),+;)+) => {
        const _: () = {
            use $crate::types::codec::{DecodeError, Decoder, Encoder};
            use $crate::wire::format::encoding::Encoding;
            use $crate::wire::format::table::{bytes_min, or_plain};

            $(impl $crate::wire::format::field::Field for $name {
                const BYTES_MIN: usize = 0 $(+ bytes_min(|it: &Self| &it.$field, || or_plain!($($encoding)?)))+;

                fn write(&self, to: &mut Encoder) {
                    $(or_plain!($($encoding)?).write(&self.$field, to);)+
                }

                fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                    Ok(Self { $($field: or_plain!($($encoding)?).read(from)?),+ })
                }
            })+
        };
    };
}
pub(super) use in_order;

/// Implements [`Field`](crate::wire::format::field::Field) for an enum: one byte of tag, and then the variant's fields.
///
/// A variant may have several tags. `Variant[CONSTANT]` gives one to a value of its only field. Otherwise the writer
/// takes the first row whose `if` holds, and the row's encodings must restore what the tag stands for.
macro_rules! tagged {
    ($name:ty, $what:literal: $(
        $tag:tt $variant:ident
        $([$constant:path])?
        $(($($item:ident $(as $item_encoding:expr)?),+))?
        $({ $($field:ident $(as $encoding:expr)?),+ })?
        $(if $guard:expr)?;
    )+) => {
        const _: () = {
            use $crate::types::codec::{DecodeError, Decoder, Encoder};
            #[allow(unused_imports, reason = "an enum may have no fields")]
            use $crate::wire::format::{encoding::Encoding, table::or_plain};

            impl $crate::wire::format::field::Field for $name {
                const BYTES_MIN: usize = 1;

                fn write(&self, to: &mut Encoder) {
                    match self {
                        $(Self::$variant $(($constant))? $(($($item),+))? $({ $($field),+ })? $(if $guard)? => {
                            to.u8($tag);
                            $($(or_plain!($($item_encoding)?).write($item, to);)+)?
                            $($(or_plain!($($encoding)?).write($field, to);)+)?
                        })+
                    }
                }

                fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                    Ok(match from.u8()? {
                        $($tag => Self::$variant
                            $(($constant))?
                            $(($(or_plain!($($item_encoding)?).read(from)?),+))?
                            $({ $($field: or_plain!($($encoding)?).read(from)?),+ })?,)+
                        tag => return Err(DecodeError::BadTag { what: $what, tag }),
                    })
                }
            }
        };
    };
}
pub(super) use tagged;

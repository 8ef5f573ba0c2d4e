//! Reads MessagePack into a tree that borrows its strings.

use rmp::Marker;
use rmp::decode::{read_array_len, read_bin_len, read_ext_meta, read_int, read_map_len, read_str_len};

/// The deepest nesting of MessagePack that is parsed, which protects the stack. MinIO nests three levels.
const DEPTH_MAX: u32 = 16;

pub(crate) enum Packed<'a> {
    Number(u64),
    /// A MessagePack string or binary.
    Bytes(&'a [u8]),
    List(Vec<Self>),
    Map(Vec<(&'a [u8], Self)>),
    /// A value that no reader here needs, such as nil or a negative number.
    Other,
}

impl<'a> Packed<'a> {
    /// Parses one value from the start of `input`, and advances past it. Returns `None` if it is malformed.
    pub(crate) fn read(input: &mut &'a [u8]) -> Option<Self> {
        Self::read_at(input, 0)
    }

    fn read_at(input: &mut &'a [u8], depth: u32) -> Option<Self> {
        use Marker as M;
        let marker = Marker::from_u8(*input.first().filter(|_| depth < DEPTH_MAX)?);
        let take = |length: u32, input: &mut &'a [u8]| input.split_off(..length as usize);
        Some(match marker {
            M::FixStr(_) | M::Str8 | M::Str16 | M::Str32 => Self::Bytes(take(read_str_len(input).ok()?, input)?),
            M::Bin8 | M::Bin16 | M::Bin32 => Self::Bytes(take(read_bin_len(input).ok()?, input)?),
            M::FixArray(_) | M::Array16 | M::Array32 => {
                let items = (0..read_array_len(input).ok()?).map(|_| Self::read_at(input, depth + 1));
                Self::List(items.collect::<Option<_>>()?)
            }
            M::FixMap(_) | M::Map16 | M::Map32 => {
                let count = read_map_len(input).ok()?;
                let pair = |_| {
                    Some((
                        Self::read_at(input, depth + 1)?.bytes()?,
                        Self::read_at(input, depth + 1)?,
                    ))
                };
                Self::Map((0..count).map(pair).collect::<Option<_>>()?)
            }
            M::FixPos(_) | M::FixNeg(_) | M::U8 | M::U16 | M::U32 | M::U64 | M::I8 | M::I16 | M::I32 | M::I64 => {
                u64::try_from(read_int::<i128, _>(input).ok()?).map_or(Self::Other, Self::Number)
            }
            M::FixExt1 | M::FixExt2 | M::FixExt4 | M::FixExt8 | M::FixExt16 | M::Ext8 | M::Ext16 | M::Ext32 => {
                take(read_ext_meta(input).ok()?.size, input).map(|_| Self::Other)?
            }
            M::Null | M::False | M::True => take(1, input).map(|_| Self::Other)?,
            M::F32 => take(5, input).map(|_| Self::Other)?,
            M::F64 => take(9, input).map(|_| Self::Other)?,
            M::Reserved => return None,
        })
    }

    pub(crate) const fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(*number),
            _ => None,
        }
    }

    pub(crate) const fn bytes(&self) -> Option<&'a [u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The items of a list. Any other value has none, because Go writes an empty list as nil.
    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn pairs(&self) -> &[(&'a [u8], Self)] {
        match self {
            Self::Map(pairs) => pairs,
            _ => &[],
        }
    }

    /// The value of a map's field, or [`Self::Other`] if the field is missing.
    pub(crate) fn get(&self, name: &str) -> &Self {
        let found = self.pairs().iter().find(|(known, _)| *known == name.as_bytes());
        found.map_or(&Self::Other, |(_, value)| value)
    }
}

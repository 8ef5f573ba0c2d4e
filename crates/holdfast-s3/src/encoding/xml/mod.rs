//! XML in both directions, as far as S3 uses it: elements and text.

mod read;
mod write;

pub(crate) use read::malformed;
pub use read::{Element, parse, parse_any};
pub(crate) use write::{DECLARATION, XmlWriter};

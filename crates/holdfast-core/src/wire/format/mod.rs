//! What rows and messages look like as bytes (rule L8). `docs/internals/format.md` draws all of them.
//!
//! Types know nothing of their bytes. The formats stand here, one small file per group of types, so a
//! change of a type cannot change a format unnoticed. Every format begins with its version, and golden
//! files in `tests/golden` pin the bytes of each.
//!
//! On disk: `record`, `content`, `rows`, `hint`, `garbage`, `round`, `layout`. Between nodes: `message`,
//! `datagram`, `swim`, `chord`. For clients: `context`, `salvage`. `table`, `field`, `encoding` and `limit` serve all
//! formats, and `encoded` reads a record without decoding it.

pub mod chord;
pub mod content;
pub mod context;
pub mod datagram;
pub mod encoded;
mod encoding;
pub mod field;
pub mod garbage;
pub mod hint;
mod layout;
pub mod limit;
pub mod message;
pub(crate) mod past_copies;
pub mod record;
pub mod round;
pub mod rows;
pub mod salvage;
pub mod swim;
mod table;
pub mod versions;

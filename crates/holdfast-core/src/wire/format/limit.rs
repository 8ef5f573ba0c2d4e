//! The longest strings that a reader accepts. Each is at least what writers may write, because
//! acknowledged bytes must stay readable. The strict limits for clients are checked by the front
//! ends.

use crate::types::content::{HEADERS_BYTES_MAX, INLINE_BYTES_MAX};
use crate::types::ids::KEY_BYTES_MAX;

/// The longest name or value of a header. All headers of a sibling together may have [`HEADERS_BYTES_MAX`].
pub const HEADER_BYTES_MAX: usize = HEADERS_BYTES_MAX;

/// The longest ETag: quotes, a hash in hex and a number of parts, with room to spare.
pub const ETAG_BYTES_MAX: usize = 1024;

pub const OBJECT_KEY_BYTES_MAX: usize = KEY_BYTES_MAX;

/// The longest prefix, delimiter, marker or seek position of a listing. It exceeds a key, since such strings are built
/// from keys and from what clients send.
pub const SEARCH_BYTES_MAX: usize = 4 * KEY_BYTES_MAX;

/// The longest row key. Escaping doubles an object key at worst.
pub const ROW_KEY_BYTES_MAX: usize = 4 * KEY_BYTES_MAX;

/// The longest bucket name, and the longest id, secret or name of an access key.
pub const NAME_BYTES_MAX: usize = 1024;

/// The longest body row of a sibling: an inline body, or a manifest of 10,000 parts with their checksums.
pub const BODY_ROW_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The longest row of a multipart upload or of a part.
pub const SIDE_ROW_BYTES_MAX: usize = 256 * 1024;

/// The longest payload of a message: a chunk, or a range of one.
pub const PAYLOAD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The longest `host:port` address of a node.
pub const ADDRESS_BYTES_MAX: usize = 512;

/// The most bytes of extensions, the fields that newer programs have added to a registry entry.
pub const EXTENSIONS_BYTES_MAX: usize = 64 * 1024;

const _: () = assert!(INLINE_BYTES_MAX <= BODY_ROW_BYTES_MAX);

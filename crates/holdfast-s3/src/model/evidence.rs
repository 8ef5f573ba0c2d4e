//! Holdfast's own headers, by which commands get evidence before they delete or replace. Other stores ignore them.

/// The header that asks `HeadObject` for evidence. Its value is [`CHECK_ABSENCE`] or [`CHECK_WRITE`].
pub const CHECK_HEADER: &str = "x-holdfast-check";
/// The value of [`CHECK_HEADER`] that demands proof of absence: a 404 must rest on a read that has every acknowledged
/// write. Without such a read, the answer is 503.
pub const CHECK_ABSENCE: &str = "absence";
/// The value of [`CHECK_HEADER`] that asks for [`WRITE_HEADER`] in the answer.
pub const CHECK_WRITE: &str = "write";
/// The response header with the id of the write that has made the object. Even two puts of the same bytes in the same
/// second have different ids.
pub const WRITE_HEADER: &str = "x-holdfast-write";
/// The header that makes `DeleteObject` fail unless the object was made by the write with the given id.
pub const IF_WRITE_HEADER: &str = "x-holdfast-if-write";
/// A query parameter of `DeleteObject`, without a value, that requires support for [`IF_WRITE_HEADER`]. Release 0.3.0
/// ignores that header, but answers this parameter with 501.
pub const NEEDS_IF_WRITE_PARAMETER: &str = "x-holdfast-needs-if-write";
/// Together with `If-Match`, makes `CompleteMultipartUpload` fail unless the replaced object has the upload's tags.
pub const IF_SAME_TAGS_HEADER: &str = "x-holdfast-if-same-tags";
/// The header by which a command says that a read of S3 or REST prepares a change. A key that sees the past is then
/// refused, because the command would compare with the past, and could find nothing to change.
pub const NEEDS_PRESENT_HEADER: &str = "x-holdfast-needs-present";

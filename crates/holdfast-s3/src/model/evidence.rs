//! Holdfast's own headers, by which commands get evidence before they delete or replace. Other stores ignore them.

/// Asks `HeadObject` for a check.
pub const CHECK_HEADER: &str = "x-holdfast-check";
/// A 404 must rest on a read that has every acknowledged write. Otherwise the answer is 503.
pub const CHECK_ABSENCE: &str = "absence";
/// The answer has [`WRITE_HEADER`].
pub const CHECK_WRITE: &str = "write";
/// Names the write that has made the object. Two puts of the same bytes in the same second differ in it.
pub const WRITE_HEADER: &str = "x-holdfast-write";
/// Makes `DeleteObject` fail unless this write has made the object.
pub const IF_WRITE_HEADER: &str = "x-holdfast-if-write";
/// A parameter of `DeleteObject` without a value. Release 0.3.0 ignores [`IF_WRITE_HEADER`], but answers this with 501.
pub const NEEDS_IF_WRITE_PARAMETER: &str = "x-holdfast-needs-if-write";
/// Together with `If-Match`, makes `CompleteMultipartUpload` fail unless the replaced object has the upload's tags.
pub const IF_SAME_TAGS_HEADER: &str = "x-holdfast-if-same-tags";

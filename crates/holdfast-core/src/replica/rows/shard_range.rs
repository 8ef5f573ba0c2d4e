//! Which rows of an index shard a listing covers (rule Q4).

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use crate::types::place::{VERSION_TAG, after_prefix, seek_key};
use crate::wire::message::{ShardCursor, ShardWalk, WalkEnd};

/// Limits the bytes of one shard's rows in an answer, so that the answers of many shards fit into one message.
pub(super) const WALK_BYTES_MAX: usize = 256 * 1024;

/// The lowest string above all that begin with `prefix`, if there is one. UTF-8 sorts by code
/// points, so the last character is raised, or dropped if it is the highest.
pub(crate) fn after_text(prefix: &str) -> Option<String> {
    let mut text = prefix.to_string();
    while let Some(last) = text.pop() {
        let next = match last {
            char::MAX => continue,
            '\u{d7ff}' => '\u{e000}',
            other => char::from_u32(u32::from(other) + 1).unwrap_or(char::MAX),
        };
        text.push(next);
        return Some(text);
    }
    None
}

/// The range of row keys that a listing scans in one shard, as keys of null versions.
pub(super) struct WalkRange {
    pub(super) from: Vec<u8>,
    pub(super) to: Vec<u8>,
}

impl WalkRange {
    /// The range from the cursor to the end of the prefix, or through the last key that another copy has listed.
    pub(super) fn of(walk: &ShardWalk, cursor: &ShardCursor, until: Option<&WalkEnd>) -> Self {
        let shard_key = |text: &str| seek_key(cursor.partition, walk.bucket, cursor.shard, text);
        let versions = [shard_key(""), vec![VERSION_TAG]].concat();
        let mut to = after_prefix(shard_key(&walk.prefix)).min(versions);
        if let Some((last, _)) = until.and_then(WalkEnd::position) {
            to = to.min(after_prefix([shard_key(last), vec![0, 0]].concat()));
        }
        // A listing may start after the last key with its prefix. The range must then be empty, not reversed.
        let from = shard_key(cursor.from.as_str().max(&walk.prefix)).min(to.clone());
        Self { from, to }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    proptest! {
        #[test]
        fn after_text_is_above_all_that_begin_so(prefix in ".{0,6}", rest in ".{0,6}") {
            let extended = alloc::format!("{prefix}{rest}");
            match after_text(&prefix) {
                Some(after) => prop_assert!(extended < after && prefix < after),
                None => prop_assert!(prefix.chars().all(|c| c == char::MAX)),
            }
        }
    }
}

//! When a bucket's versioning was last enabled. Writes before that time may have destroyed objects (rule I9).
//!
//! The time lies in the extensions of the bucket's row. So it is written together with the change, and a release that
//! does not know it writes it back unchanged. docs/internals/format.md has the bytes.
//!
//! **Weak**: release 0.5.0 and earlier ones store no time when they enable versioning.

use bytes::Bytes;
use holdfast_core::registry::bucket_row_key;
use holdfast_core::wire::request::ReadFault;

use crate::cluster::ClusterClient;

const TAG: u8 = 2;

/// The length of each item in the extensions of a bucket's row: a tag, eight bytes of a number, and one further byte.
const ITEM_BYTES: usize = 10;

fn time_in(extensions: &[u8]) -> Option<u64> {
    let mut items = extensions.as_chunks::<ITEM_BYTES>().0.iter();
    items.find_map(|[tag, time @ .., _]| (*tag == TAG).then(|| u64::from_be_bytes(*time)))
}

/// The extensions with this time as their last item, because the items of earlier buckets must come first (rule B1).
pub(super) fn with_time(extensions: &[u8], enabled_ms: u64) -> Bytes {
    let others = extensions.chunks(ITEM_BYTES).filter(|item| item[0] != TAG);
    let item = [TAG].into_iter().chain(enabled_ms.to_be_bytes()).chain([0]);
    others.flatten().copied().chain(item).collect()
}

impl ClusterClient {
    /// When the bucket's versioning was last enabled, in Unix milliseconds. `None` if it has been on since the bucket's
    /// creation, or if the time is unknown. The time is not cached.
    pub async fn versioned_since_ms(&self, bucket: &str) -> Result<Option<u64>, ReadFault> {
        let (read, _) = self.read_entry(bucket_row_key(bucket)).await?;
        Ok(read.row.and_then(|row| time_in(&row.extensions)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_replaces_an_earlier_one_and_follows_the_earlier_buckets() {
        let earlier_bucket = b"\x01\0\0\0\0\0\0\0\x07\x05";
        assert_eq!(time_in(earlier_bucket), None);
        let extensions = with_time(&with_time(earlier_bucket, 1), 0x0102);
        assert_eq!(
            extensions,
            [&earlier_bucket[..], b"\x02\0\0\0\0\0\0\x01\x02\0"].concat()
        );
        assert_eq!(time_in(&extensions), Some(0x0102));
    }
}

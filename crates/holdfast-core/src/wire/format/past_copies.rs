//! The extensions of a bucket's row: how many copies the earlier buckets of its name had (rule B1).
//!
//! A name has one row, so a new bucket replaces the settings of the deleted one, whose rows are still on its homes.
//!
//! **Weak:** a release before 0.4.0 drops these extensions when it creates the bucket again.

use alloc::vec::Vec;

use crate::registry::{N_DEFAULT, PastCopies, Registry, RegistryEntry};
use crate::types::bucket::BucketSettings;
use crate::types::ids::BucketId;
use crate::wire::format::rows::EntryRow;

const TAG: u8 = 1;

/// The length of one deleted bucket's item in the extensions: the tag, the bucket's id and its N.
const ITEM_BYTES: usize = 10;

/// How many deleted buckets a row remembers. More could exceed an inline body, together with the longest policy.
const ITEMS_MAX: usize = 256;

fn decode(extensions: &[u8]) -> PastCopies {
    let item = |item: &[u8; ITEM_BYTES]| match *item {
        [TAG, id @ .., n @ 1..=u8::MAX] => Some((BucketId(u64::from_be_bytes(id)), n)),
        _ => None,
    };
    extensions.as_chunks().0.iter().map_while(item).collect()
}

/// The extensions that a bucket inherits from a deleted bucket of its name: only the N of earlier buckets.
pub(crate) fn inherited_extensions(deleted: &BucketSettings, extensions: &[u8]) -> Vec<u8> {
    let mut past = decode(extensions);
    past.extend((deleted.n != N_DEFAULT).then_some((deleted.id, deleted.n)));
    let latest = &past[past.len().saturating_sub(ITEMS_MAX)..];
    let encode = |(id, n): &(BucketId, u8)| [TAG].into_iter().chain(id.0.to_be_bytes()).chain([*n]);
    latest.iter().flat_map(encode).collect()
}

impl EntryRow {
    /// Applies the entry to a registry, along with the N of earlier buckets that its extensions list.
    pub fn apply_to(self, registry: &mut Registry) {
        if let RegistryEntry::Bucket(bucket) = &self.entry {
            registry.set_past_copies(&bucket.name, decode(&self.extensions));
        }
        registry.apply(self.entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::system_settings;

    fn after(id: u64, n: usize, extensions: &[u8]) -> Vec<u8> {
        let mut deleted = system_settings(n);
        deleted.id = BucketId(id);
        inherited_extensions(&deleted, extensions)
    }

    #[test]
    fn only_numbers_other_than_the_default_are_inherited() {
        let five = after(0x0102, 5, b"of a later release");
        assert_eq!(five, [1, 0, 0, 0, 0, 0, 0, 1, 2, 5]);
        assert_eq!(after(7, 3, &five), five);
    }

    #[test]
    fn the_oldest_buckets_are_dropped_first() {
        let past = decode(&(0..=ITEMS_MAX as u64).fold(Vec::new(), |extensions, id| after(id, 1, &extensions)));
        assert_eq!((past.len(), past[0]), (ITEMS_MAX, (BucketId(1), 1)));
    }
}

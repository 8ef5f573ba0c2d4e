//! An ordered map whose clones share their entries, page by page.
//!
//! Each change of the registry publishes a new snapshot of it. With a plain map that would copy every
//! row. Here it copies the list of pages and one page.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;

/// The most entries in a page of the map. At 100,000 entries, copying a page costs about as much as copying the list.
const PAGE_ENTRIES_MAX: usize = 128;

#[derive(Clone)]
pub(crate) struct SharedMap<K, V> {
    /// The map's entries, in pages that clones share. No page is empty, and keys ascend within and across pages.
    pages: Vec<Arc<Vec<(K, V)>>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { pages: Vec::new() }
    }
}

impl<K, V> SharedMap<K, V> {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &(K, V)> {
        self.pages.iter().flat_map(|page| page.iter())
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries().map(|(_, value)| value)
    }

    /// The index of the key's page, and where in that page the key is or belongs.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let pages_before = self.pages.partition_point(|page| page[0].0.borrow() <= key);
        let index = pages_before.saturating_sub(1);
        let page = self.pages.get(index).map_or(&[][..], |page| &page[..]);
        (index, page.binary_search_by(|(other, _)| other.borrow().cmp(key)))
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (index, position) = self.find(key);
        position.ok().map(|position| &self.pages[index][position].1)
    }

    /// The values from this key on, in the order of their keys.
    pub(crate) fn values_from(&self, key: &str) -> impl Iterator<Item = &V>
    where
        K: Borrow<str>,
    {
        let (index, Ok(position) | Err(position)) = self.find(key);
        let entries = self.pages.iter().skip(index).flat_map(|page| page.iter());
        entries.skip(position).map(|(_, value)| value)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool
    where
        K: Ord,
    {
        self.get(key).is_some()
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (index, position) = self.find(&key);
        if self.pages.is_empty() {
            self.pages.push(Arc::default());
        }
        let page = Arc::make_mut(&mut self.pages[index]);
        match position {
            Ok(position) => return Some(core::mem::replace(&mut page[position].1, value)),
            Err(position) => page.insert(position, (key, value)),
        }
        if page.len() > PAGE_ENTRIES_MAX {
            let second_half = page.split_off(PAGE_ENTRIES_MAX / 2);
            page.shrink_to_fit();
            self.pages.insert(index + 1, Arc::new(second_half));
        }
        None
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (index, position) = self.find(key);
        let position = position.ok()?;
        let (_, value) = Arc::make_mut(&mut self.pages[index]).remove(position);
        if self.pages[index].is_empty() {
            self.pages.remove(index);
        }
        Some(value)
    }
}

/// Compares only the entries of two maps, because page boundaries depend on the order of insertions.
impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.entries().eq(other.entries())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.entries().map(|(key, value)| (key, value));
        f.debug_map().entries(entries).finish()
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_behaves_like_an_ordered_map() {
        let (mut shared, mut plain) = (SharedMap::default(), BTreeMap::new());
        for step in 0..6_000_u32 {
            // A multiplier that is coprime to the range visits the keys in a scattered order.
            let key = step * 739 % 2_000;
            if step % 7 == 0 {
                assert_eq!(shared.remove(&key), plain.remove(&key));
            } else {
                assert_eq!(shared.insert(key, step), plain.insert(key, step));
            }
        }
        assert!(shared.values().eq(plain.values()));
        for key in 0..=2_000 {
            assert_eq!(shared.get(&key), plain.get(&key));
            assert_eq!(shared.remove(&key), plain.remove(&key));
        }
        assert_eq!(shared, SharedMap::default());
    }

    #[test]
    fn a_change_copies_one_page_and_leaves_clones_alone() {
        let mut map = SharedMap::default();
        for key in 0..100_000 {
            map.insert(key, "old");
        }
        let snapshot = map.clone();
        map.insert(50_000, "new");
        assert_eq!((snapshot.get(&50_000), map.get(&50_000)), (Some(&"old"), Some(&"new")));
        let pages = map.pages.iter().zip(&snapshot.pages);
        assert_eq!(pages.filter(|(new, old)| !Arc::ptr_eq(new, old)).count(), 1);
    }
}

//! Collects the keys of the records or chunks that differ into pages, so that one exchange settles many of them.

use alloc::vec::Vec;

use crate::types::fingerprint::Digest;

/// The most keys in one page. A link idles for some round trips between two pages, so they are long.
const PAGE_KEYS: usize = 512;

/// The longest wait for a page to fill, in microseconds, so that a link which keeps dropping still makes progress.
const FILL_US_MAX: u64 = 5_000_000;

/// A key that differs, with its digest on the peer if that has listed it.
type Difference = (Vec<u8>, Option<Digest>);

#[derive(Default)]
pub(super) struct Differing {
    keys: Vec<Difference>,
    /// When the first of them was found, in monotonic microseconds.
    since_us: u64,
}

impl Differing {
    pub(super) fn add(&mut self, now_us: u64, difference: Difference) {
        if self.keys.is_empty() {
            self.since_us = now_us;
        }
        self.keys.push(difference);
    }

    pub(super) const fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) const fn is_due(&self, now_us: u64) -> bool {
        self.len() >= PAGE_KEYS || self.len() > 0 && self.since_us + FILL_US_MAX <= now_us
    }

    pub(super) fn page(&self) -> &[Difference] {
        &self.keys[..self.len().min(PAGE_KEYS)]
    }

    pub(super) fn take_page(&mut self) -> Vec<Difference> {
        self.keys.drain(..self.len().min(PAGE_KEYS)).collect()
    }
}

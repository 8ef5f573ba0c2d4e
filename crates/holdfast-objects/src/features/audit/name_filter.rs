//! A Bloom filter of the names in a batch. Listings return it, so a search reads only the batches that may match.
//!
//! The hash and the terms are part of the stored format (`docs/internals/format.md`).
//!
//! It follows Bloom, "Space/time trade-offs in hash coding with allowable errors", CACM 1970.

use std::collections::HashSet;

use base64_simd::STANDARD_NO_PAD;

/// The Bloom filter's bits per term. With [`PROBES`] probes they give about 1 % of false positives.
const BITS_PER_TERM: usize = 10;
const PROBES: usize = 4;
/// The largest Bloom filter, which keeps a listing's page below 3 MB. A fuller one only has more false positives.
const BYTES_MAX: usize = 2_048;

/// A name or fact that a search of the audit log can ask for.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SearchTerm<'a> {
    Bucket(&'a str),
    Key(&'a str),
    Client(&'a str),
    Operation(&'a str),
    Refusal,
}

/// The hash of a term, which a search computes once.
#[derive(Clone, Copy)]
pub(crate) struct TermHash([u32; PROBES]);

impl SearchTerm<'_> {
    pub(crate) fn hashed(self) -> TermHash {
        let mut hasher = blake3::Hasher::new();
        match self {
            Self::Bucket(name) => hasher.update(b"b").update(name.as_bytes()),
            Self::Key(key) => hasher.update(b"k").update(key.as_bytes()),
            Self::Client(name) => hasher.update(b"c").update(name.as_bytes()),
            Self::Operation(name) => hasher.update(b"o").update(name.to_ascii_lowercase().as_bytes()),
            Self::Refusal => hasher.update(b"r"),
        };
        let hash = hasher.finalize();
        let (words, _) = hash.as_bytes().as_chunks();
        TermHash(std::array::from_fn(|probe| u32::from_le_bytes(words[probe])))
    }
}

impl TermHash {
    /// The term's bits in a Bloom filter of `bytes` bytes, each as the index of a byte and a mask.
    fn places(self, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
        let bits = self.0.into_iter().map(move |word| word as usize % (8 * bytes));
        bits.map(|bit| (bit / 8, 1 << (bit % 8)))
    }
}

pub(crate) struct NameFilter(Vec<u8>);

impl NameFilter {
    pub(crate) fn of(terms: &HashSet<SearchTerm<'_>>) -> Self {
        let mut bytes = vec![0; (terms.len() * BITS_PER_TERM).div_ceil(8).clamp(32, BYTES_MAX)];
        for term in terms {
            for (index, mask) in term.hashed().places(bytes.len()) {
                bytes[index] |= mask;
            }
        }
        Self(bytes)
    }

    pub(crate) fn encode(&self) -> String {
        STANDARD_NO_PAD.encode_to_string(&self.0)
    }

    /// Decodes a Bloom filter. An unreadable one becomes an empty filter, which rules nothing out.
    pub(crate) fn decode(text: &str) -> Self {
        Self(STANDARD_NO_PAD.decode_to_vec(text).unwrap_or_default())
    }

    pub(crate) fn may_have(&self, term: TermHash) -> bool {
        self.0.is_empty() || term.places(self.0.len()).all(|(index, mask)| self.0[index] & mask != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::{NameFilter, SearchTerm};

    #[test]
    fn it_has_all_its_terms_and_few_others() {
        let keys: Vec<String> = (0..2_000).map(|number| number.to_string()).collect();
        let (own, others) = keys.split_at(1_000);
        let filter = NameFilter::of(&own.iter().map(|key| SearchTerm::Key(key)).collect());
        let filter = NameFilter::decode(&filter.encode());
        let found = |keys: &[String]| {
            let hashes = keys.iter().map(|key| SearchTerm::Key(key).hashed());
            hashes.filter(|hash| filter.may_have(*hash)).count()
        };
        assert_eq!(found(own), 1_000);
        assert!(found(others) < 30, "{}", found(others));
    }
}

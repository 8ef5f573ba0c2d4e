//! How the bytes of objects spread over the members, as copies or as fragments. All functions here are pure.
//!
//! **Weak**: without a sample of its sizes, all objects of a bucket are taken to be as large as its mean one.

use std::collections::BTreeMap;

use holdfast_core::layout::Layout;
use holdfast_core::node::SizeSample;
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::erasure::{BLOCK_BYTES, Code};
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::wire::request::ObjectCount;

use super::{NamedBucket, bucket_codes};
use crate::wording::copies_text;

/// What a record is assumed to take on a disk besides its body: its key, its metadata and its entry in the index.
const RECORD_BYTES: u64 = 1 << 10;

/// The bytes that each member stores for one byte of objects. Members that store none are absent.
pub(crate) type MemberShares = BTreeMap<NodeId, f64>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum StorageForm {
    Copies(u8),
    Coded(Code),
}

impl StorageForm {
    /// How a bucket stores the chunks that no code applies to.
    fn uncoded(layout: &Layout, copies: Copies) -> Self {
        Self::Copies(layout.homes_count(layout.chunk_copies(copies)) as u8)
    }

    /// How a bucket's large objects are stored once the layout is settled and converted.
    pub(crate) fn target(layout: &Layout, copies: Copies) -> Self {
        layout
            .target_code(copies)
            .map_or(Self::uncoded(layout, copies), Self::Coded)
    }

    /// The code or the number of copies that a bucket has in this partition. A conversion may still change it.
    pub(crate) fn present(layout: &Layout, partition: Partition, copies: Copies) -> Self {
        layout
            .code_of(partition, copies)
            .map_or(Self::uncoded(layout, copies), Self::Coded)
    }

    /// Guesses the storage form of most bytes, for callers without counts. Large buckets are the first to get a code.
    pub(crate) fn usual(layout: &Layout, buckets: &[NamedBucket<'_>]) -> Self {
        let code = bucket_codes(layout, buckets).into_keys().next_back();
        code.map_or_else(|| Self::uncoded(layout, N_DEFAULT.into()), Self::Coded)
    }

    /// Whether a bucket's mean object is erasure coded or has `n` copies. Chunks of fewer than k blocks are not coded.
    pub(crate) fn for_objects(self, count: ObjectCount, n: u8) -> Self {
        match self {
            Self::Coded(code) if count.bytes / count.objects.max(1) < coded_bytes_min(code) => Self::Copies(n),
            form => form,
        }
    }

    /// The storage overhead: the bytes on all disks for one byte of objects.
    pub(crate) fn overhead(self) -> f64 {
        match self {
            Self::Copies(n) => f64::from(n),
            Self::Coded(code) => f64::from(code.width()) / f64::from(code.k()),
        }
    }

    /// Names the storage form for a sentence: `3 copies` or `the code 4+2`.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Copies(n) => copies_text(n.into()),
            Self::Coded(code) => format!("the code {code}"),
        }
    }

    /// The bytes that each member stores for one byte of objects in this form, once the layout is settled.
    pub(crate) fn shares(self, layout: &Layout) -> MemberShares {
        self.shares_in(layout, layout.partitions())
    }

    /// The bytes that each member stores in `partitions`, for one byte of objects in the whole cluster.
    pub(crate) fn shares_in(self, layout: &Layout, partitions: impl Iterator<Item = Partition>) -> MemberShares {
        let mut pieces = BTreeMap::<NodeId, u32>::new();
        let count = |home: &NodeId| *pieces.entry(*home).or_default() += 1;
        let pieces_of_a_copy = match self {
            Self::Copies(n) => {
                partitions.flat_map(|at| layout.new_homes(at, n)).for_each(count);
                1
            }
            Self::Coded(code) => {
                let slots = layout.planned_slots(code);
                partitions.flat_map(|at| slots.of(at)).flatten().for_each(count);
                usize::from(code.k())
            }
        };
        let all = (layout.partition_count() * pieces_of_a_copy) as f64;
        let shares = pieces.into_iter().map(|(home, count)| (home, f64::from(count) / all));
        shares.collect()
    }
}

/// What a bucket stores, and how its bytes spread over the sizes of objects.
#[derive(Clone, Debug)]
pub(crate) struct BucketBytes {
    pub(crate) count: ObjectCount,
    sample: SizeSample,
}

impl BucketBytes {
    pub(crate) fn new(count: ObjectCount, sample: Option<SizeSample>) -> Self {
        let mut sample = sample.unwrap_or_default();
        if sample.objects == 0 {
            sample.add(count.bytes / count.objects.max(1));
        }
        Self { count, sample }
    }

    /// Estimates one copy of the bucket's records, with the small bodies in them. Old versions are not counted.
    pub(crate) fn record_bytes(&self) -> u64 {
        let inline = self.sample.inline_bytes as f64 * self.count.objects as f64 / self.sample.objects as f64;
        (inline as u64).min(self.count.bytes) + self.count.objects.saturating_mul(RECORD_BYTES)
    }

    /// Splits the bucket's bytes by storage form, given the form of large chunks. A sample may miss the few objects that
    /// hold most bytes, so it estimates only the small objects. All remaining bytes count as large.
    pub(crate) fn by_form(&self, layout: &Layout, copies: Copies, of_large: StorageForm) -> [(StorageForm, f64); 3] {
        let (all, scale) = (
            self.count.bytes as f64,
            self.count.objects as f64 / self.sample.objects as f64,
        );
        let inline = all.min(self.sample.inline_bytes as f64 * scale);
        let short = match of_large {
            StorageForm::Coded(code) => {
                (all - inline).min(self.sample.chunk_bytes_below(coded_bytes_min(code)) as f64 * scale)
            }
            StorageForm::Copies(_) => 0.0,
        };
        [
            (StorageForm::Copies(layout.homes_count(copies) as u8), inline),
            (StorageForm::uncoded(layout, copies), short),
            (of_large, all - inline - short),
        ]
    }
}

/// The length of the shortest chunk that a code applies to.
pub(crate) fn coded_bytes_min(code: Code) -> u64 {
    u64::from(code.k()) * u64::from(BLOCK_BYTES)
}

/// Adds `factor` times each member's share of the bytes to `sum`.
pub(crate) fn add_shares(sum: &mut MemberShares, shares: &MemberShares, factor: f64) {
    for (member, share) in shares {
        *sum.entry(*member).or_default() += share * factor;
    }
}

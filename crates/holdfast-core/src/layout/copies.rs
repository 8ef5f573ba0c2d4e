//! Computes a bucket's N where it differs from the bucket's registry row: an operator has changed it (rule B2), or the
//! bucket follows a default N that was raised above 3 (rule T2).
//!
//! A request carries the N of its bucket's row, which may be outdated. So the layout overrules the request: all nodes
//! of one quorum have the same layout, and therefore count the same homes.
//!
//! **Invariant**: the default is never written into a row. A row with N=3 follows it, whichever release or gateway has
//! written that row, and so do deleted buckets, and those that a backup restores.

use alloc::collections::BTreeMap;

use crate::layout::{CodeFacts, CodeMisfit, Layout, LayoutEdit, LayoutStamp, N_ALL};
use crate::types::bucket::{BucketSettings, Copies, Versioning};
use crate::types::ids::{BucketId, Partition, SYSTEM_BUCKET};
use crate::types::import::ImportState;
use crate::types::quorum::majority;

/// The N in the registry row of a bucket whose creator has not specified one (rule B1).
pub const N_DEFAULT: u8 = 3;
/// The default N once it is raised. A majority write survives two lost disks, and a majority of homes remains.
pub const N_RAISED: u8 = 5;
/// The highest default N. A majority write survives three lost disks, so half of six disks serve reads (rule T5).
pub const N_RAISED_MAX: u8 = 6;

/// The pseudo bucket under which the layout stores the default N, so that it changes like the N of any bucket.
pub const DEFAULT_BUCKET: BucketId = BucketId(u64::MAX);
/// The copies of any bucket that follows the default N. A bare `Copies::from(3)` means exactly three homes.
pub const DEFAULT_COPIES: Copies = Copies::of(DEFAULT_BUCKET, N_DEFAULT);

/// A pseudo bucket that stands for any bucket without an entry in the layout, whatever its N.
const UNNAMED_BUCKET: BucketId = BucketId(u64::MAX - 1);

pub(super) const DEFAULT_ROW: BucketSettings = BucketSettings {
    id: DEFAULT_BUCKET,
    version: 1,
    shards: 1,
    n: N_DEFAULT,
    r: majority_of(N_DEFAULT),
    w: majority_of(N_DEFAULT),
    sloppy: true,
    strict: false,
    versioning: Versioning::Off,
    import: ImportState::Never,
};

const fn majority_of(n: u8) -> u8 {
    majority(n as usize) as u8
}

const fn with_majority_of(n: u8, row: BucketSettings) -> BucketSettings {
    if n == row.n {
        return row;
    }
    let (r, w) = (majority_of(n), majority_of(n));
    BucketSettings { n, r, w, ..row }
}

impl LayoutEdit {
    /// The edit that sets the default N to [`N_DEFAULT`], [`N_RAISED`] or [`N_RAISED_MAX`].
    #[must_use]
    pub const fn default_copies(to: u8) -> Self {
        let (bucket, from) = (DEFAULT_BUCKET, N_DEFAULT);
        Self::Copies { bucket, from, to }
    }
}

impl Layout {
    /// A bucket's old and new N, which differ only in a joint layout.
    #[must_use]
    pub fn n_of(&self, copies: impl Into<Copies>) -> [u8; 2] {
        let Copies { bucket, n, .. } = copies.into();
        match bucket.map(|bucket| self.stored_n(bucket)) {
            Some(Some(stored)) => stored,
            Some(None) if n == N_DEFAULT && bucket != Some(SYSTEM_BUCKET) => self.default_n(),
            _ => [n; 2],
        }
    }

    /// Maps all buckets with the same N and no entry in the layout to one value, since they share homes and codes.
    pub(crate) fn common_copies(&self, copies: Copies) -> Copies {
        let has_code = self.codes.as_ref().is_some_and(|codes| {
            codes.targets.contains_key(&copies.bucket) || codes.recodings.contains_key(&copies.bucket)
        });
        let is_named = |id| has_code || id == SYSTEM_BUCKET || self.stored_n(id).is_some();
        if copies.bucket.is_none_or(is_named) {
            copies
        } else {
            Copies::of(UNNAMED_BUCKET, copies.n)
        }
    }

    fn stored_n(&self, bucket: BucketId) -> Option<[u8; 2]> {
        let changing = self.old.as_ref().and_then(|old| old.changing_copies.get(&bucket));
        changing.copied().or_else(|| Some([*self.copies.get(&bucket)?; 2]))
    }

    /// The old and the new N of the buckets that follow the cluster's default.
    #[must_use]
    pub fn default_n(&self) -> [u8; 2] {
        self.stored_n(DEFAULT_BUCKET).unwrap_or([N_DEFAULT; 2])
    }

    /// Whether the old or the new default N is raised above 3.
    #[must_use]
    pub fn has_raised_default(&self) -> bool {
        self.default_n() != [N_DEFAULT; 2]
    }

    /// Whether the layout has an entry for the default N, which programs below format level 7 would ignore.
    #[must_use]
    pub fn names_default_n(&self) -> bool {
        self.stored_n(DEFAULT_BUCKET).is_some()
    }

    /// Whether a bucket follows the cluster's default N, raised or not.
    #[must_use]
    pub fn follows_default(&self, Copies { bucket, n, .. }: Copies) -> bool {
        let has_no_entry = |id| id == DEFAULT_BUCKET || id != SYSTEM_BUCKET && self.stored_n(id).is_none();
        n == N_DEFAULT && bucket.is_some_and(has_no_entry)
    }

    #[must_use]
    pub fn follows_raised_default(&self, copies: Copies) -> bool {
        self.has_raised_default() && self.follows_default(copies)
    }

    /// The N by which the homes of uncoded chunks are looked up. A chunk never changes, so it needs no majority, and
    /// W copies survive what a raised default promises. A bucket that leaves the default for a lower N does not
    /// get five copies on the way. Beside a witness, a chunk has two copies at most (rule W2).
    #[must_use]
    pub fn chunk_copies(&self, copies: Copies) -> Copies {
        let has_followed = copies.n == N_DEFAULT && copies.bucket.is_some_and(|id| !self.copies.contains_key(&id));
        let keeps_three = || self.follows_default(copies) || has_followed && self.n_of(copies)[1] <= N_DEFAULT;
        let copies = if self.has_raised_default() && keeps_three() {
            let [old, new] = self.default_n();
            majority_of(old.max(new)).into()
        } else {
            copies
        };
        let of_chunks = self.has_witness();
        Copies { of_chunks, ..copies }
    }

    /// The most hosts that a quorum with stand-ins is required to span (rule K6). Three of five homes may lie on three
    /// hosts, but two hosts could accept writes before the default N was raised, and must still be able to.
    #[must_use]
    pub fn hosts_max(&self, copies: Copies) -> usize {
        if self.follows_raised_default(copies) {
            DEFAULT_ROW.w.into()
        } else {
            usize::MAX
        }
    }

    /// The buckets whose N is changing, each with its old and its new N. While the default N changes, they include
    /// [`DEFAULT_BUCKET`], and the buckets that keep the old default, with two equal numbers.
    pub fn changing_copies(&self) -> impl Iterator<Item = (BucketId, [u8; 2])> + '_ {
        self.old
            .iter()
            .flat_map(|old| &old.changing_copies)
            .map(|(bucket, n)| (*bucket, *n))
    }

    /// The settings that a bucket's registry row should have under this layout. A new N sets R and W to its majority.
    #[must_use]
    pub fn settings_for_row(&self, row: BucketSettings) -> BucketSettings {
        self.copies.get(&row.id).map_or(row, |n| with_majority_of(*n, row))
    }

    /// A bucket's effective N, R and W for the old homes and for the new ones, for counting and display only. A request
    /// must carry the bucket's row, because the result no longer shows that the bucket follows the default.
    #[must_use]
    pub fn effective_settings(&self, row: BucketSettings) -> [BucketSettings; 2] {
        let (copies, [old, new]) = (row.copies(), self.n_of(row.copies()));
        if !self.follows_raised_default(copies) {
            return [old, new].map(|n| with_majority_of(n, self.settings_for_row(row)));
        }
        let old_count = self.old_list(Partition(0), copies).len();
        [(old, old_count), (new, self.homes_count(copies))].map(|(n, homes)| {
            let [r, w] = [row.r, row.w].map(|wanted| {
                let overruled = self.overruled_quorum(&row, wanted);
                overruled.map_or(wanted, |beyond| beyond.clamp(majority(homes), homes) as u8)
            });
            BucketSettings { n, r, w, ..row }
        })
    }

    /// The [`Self::effective_settings`] of the last settled layout.
    #[must_use]
    pub fn settled_settings(&self, row: BucketSettings) -> BucketSettings {
        self.effective_settings(row)[0]
    }

    /// The [`Self::settled_settings`] of a bucket whose creator specifies no quorums.
    #[must_use]
    pub fn default_settings(&self) -> BucketSettings {
        self.settled_settings(DEFAULT_ROW)
    }

    /// The minimum quorum, besides a majority, of a request whose R or W was meant for another N than the layout's. Two
    /// of three must not become two of five, and three of five need not become three of three.
    ///
    /// A raised default overrules N=3 permanently, so there a quorum of one stays one, and all three become all five.
    /// Quorums that overlapped under N=3 still do, also those of single requests. A bucket with W=3 gets majorities
    /// instead, because no erasure code fits W=5.
    pub(crate) fn overruled_quorum(&self, settings: &BucketSettings, wanted: u8) -> Option<usize> {
        if self.follows_raised_default(settings.copies()) && settings.w < N_DEFAULT {
            match wanted {
                1 => return None,
                N_DEFAULT => return Some(N_ALL.into()),
                _ => {}
            }
        }
        let beyond = Some(usize::from(wanted)).filter(|wanted| *wanted > majority(settings.n.into()));
        (self.n_of(settings.copies()) != [settings.n; 2]).then_some(beyond.unwrap_or(1))
    }

    /// This founding layout with N=5 by default.
    ///
    /// # Panics
    ///
    /// Unless this is a founding layout whose default code has two parity fragments.
    #[must_use]
    pub fn with_raised_default(mut self) -> Self {
        assert_eq!(self.stamp, LayoutStamp::FOUNDING, "later layouts must fill new homes");
        assert!(
            self.default_code().is_some() && self.codes_allow_raised_default(),
            "rule E1: W=3 needs two parity fragments"
        );
        self.copies.insert(DEFAULT_BUCKET, N_RAISED);
        self
    }

    /// Whether the default code, and any that it is being converted from, has the parity that W=3 needs (rule E1).
    #[must_use]
    pub fn codes_allow_raised_default(&self) -> bool {
        self.do_codes_fit(DEFAULT_COPIES, N_RAISED)
    }

    fn do_codes_fit(&self, copies: Copies, n: u8) -> bool {
        let mut codes = self.codes_of(copies).into_iter().flatten();
        codes.all(|code| CodeMisfit::of(code, (n, majority_of(n)), false).is_none())
    }

    /// Applies [`LayoutEdit::Copies`]. During edits the joint part is detached, so `changing` holds the changes of N.
    pub(super) fn edit_copies(
        &mut self,
        (bucket, from, to): (BucketId, u8, u8),
        changing: &mut BTreeMap<BucketId, [u8; 2]>,
        facts: &CodeFacts,
    ) {
        let copies = Copies::of(bucket, from);
        let by_default =
            (changing.get(&DEFAULT_BUCKET)).filter(|_| bucket != DEFAULT_BUCKET && self.follows_default(copies));
        let [old, unedited] = by_default.copied().unwrap_or_else(|| self.n_of(copies));
        if to == unedited {
            changing.remove(&bucket);
        } else {
            changing.insert(bucket, [old, to]);
        }
        if bucket == DEFAULT_BUCKET && to == old {
            changing.retain(|_, [old, new]| old != new);
        } else if bucket == DEFAULT_BUCKET {
            // Writes under a raised N leave strays, which are cleaned up only in a layout with `codes` (rule T3).
            self.codes.get_or_insert_default();
            for row in facts.buckets.iter().filter(|row| self.follows_default(row.copies())) {
                let has_own_quorums = old == row.n && (row.r, row.w) != (DEFAULT_ROW.r, DEFAULT_ROW.w);
                if has_own_quorums || !self.do_codes_fit(row.copies(), to) {
                    changing.entry(row.id).or_insert([old; 2]);
                }
            }
        }
    }
}

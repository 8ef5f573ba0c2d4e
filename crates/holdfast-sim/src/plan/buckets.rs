//! The buckets of the plain clients: their keys, and quorums that survive the losses of the run.

use super::SeedPlan;
use crate::factors::Feature;
use crate::rng::{Rng, Stream};

/// Keys of a bucket in a run with codes. Few keys are overwritten often, which leaves garbage to collect.
const CODED_KEYS_MAX: usize = 24;

/// Which contexts clients use in a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContextStyle {
    /// Mostly none, as S3 clients do.
    Blind,
    /// Mostly that of a read, sometimes an old one.
    Contexts,
    Mixed,
    /// One key, with contexts that cover nothing: siblings pile up until writes are refused.
    Storm,
}

/// A bucket of the run.
#[derive(Clone, Debug)]
pub struct BucketPlan {
    pub name: String,
    pub shards: u16,
    pub n: u8,
    pub r: u8,
    pub w: u8,
    pub keys: Vec<String>,
    pub style: ContextStyle,
    /// Whether stand-ins replace homes that are away.
    pub sloppy: bool,
}

impl SeedPlan {
    /// Gives the buckets quorums that survive the losses of the run, and fit its codes.
    pub(super) fn fit_buckets(&mut self) {
        let (n_min, has_codes) = (self.n_min(), self.uses(Feature::Erasure));
        for (index, bucket) in self.buckets.iter_mut().enumerate() {
            // The first bucket takes any code that the run may need.
            if bucket.n < n_min || has_codes && index == 0 {
                (bucket.n, bucket.r, bucket.w) = (n_min, n_min / 2 + 1, n_min / 2 + 1);
            }
            if has_codes {
                bucket.keys.truncate(CODED_KEYS_MAX);
            }
        }
        let mut rng = Rng::new(self.seed, Stream::FewHomes);
        let (n, losses) = (rng.between(1, 2) as u8, self.factors.disks_lost_at_once());
        let changes = self.uses(Feature::Members) || self.witness.is_some();
        let is_enough =
            losses == 0 || losses < n && !self.factors.has_two_victims() && !changes && !self.has_two_dead_disks;
        if let Some(bucket) = self
            .buckets
            .last_mut()
            .filter(|_| is_enough && !has_codes && rng.per_mille(150))
        {
            // A member with an outdated layout can answer a read below a majority by itself.
            (bucket.n, bucket.r, bucket.w) = (n, if changes { n } else { 1 }, n);
        }
    }
}

impl BucketPlan {
    pub(super) fn draw(rng: &mut Rng, members: usize, index: u64) -> Self {
        let n: u8 = if members >= 5 && rng.per_mille(300) { 5 } else { 3 };
        let majority = n / 2 + 1;
        // Quorums always overlap, because the promises hold only then.
        let (r, w) = if rng.per_mille(150) {
            (majority, n.min(majority + 1))
        } else {
            (majority, majority)
        };
        let styles = [
            ContextStyle::Blind,
            ContextStyle::Contexts,
            ContextStyle::Mixed,
            ContextStyle::Storm,
        ];
        let style = styles[rng.weighted(&[31, 31, 31, 7])];
        let wide = rng.per_mille(250);
        let count = if wide { rng.between(60, 160) } else { rng.between(3, 30) };
        Self {
            name: format!("bucket-{index}"),
            shards: *rng.pick(&[1, 1, 2, 4, 7]),
            n,
            r,
            w,
            keys: (0..count).map(|number| key_name(rng, number)).collect(),
            style,
            sloppy: rng.per_mille(650),
        }
    }
}

/// Names that test sorting: folders, prefixes of each other, the ends of the alphabet, a zero byte.
fn key_name(rng: &mut Rng, number: u64) -> String {
    let folder = *rng.pick(&["", "", "a/", "a/b/", "b/", "z/z/z/", "a\u{0}/", "ü/"]);
    let tail = *rng.pick(&["", "", "", "\u{0}", "/", "~", "/x"]);
    format!("{folder}k{number:03}{tail}")
}

//! Random numbers from a seed: xoshiro256** (Blackman and Vigna, 2018), seeded with SplitMix64 as
//! its authors advise.
//!
//! **Invariants**: nothing else in this crate is random. Each purpose has its own stream, so that a
//! change of the workload does not change the network of the same seed. Probabilities are integers,
//! so that no float decides a branch.

#[derive(Clone, Debug)]
pub struct Rng {
    state: [u64; 4],
}

/// The purpose of a stream. It is part of the stream's seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u64)]
pub enum Stream {
    /// The kind of cluster, faults and workload.
    Plan = 1,
    /// Latencies, losses, disks.
    World = 2,
    /// When which fault strikes.
    Faults = 3,
    /// What clients do.
    Workload = 4,
    /// The choices of gossip, and the fate of its datagrams.
    Gossip = 5,
    /// Whether a seed has a feature or a kind of fault. Each has a numbered stream.
    Factors = 6,
    /// Whether connections keep messages that they cannot deliver.
    Holding = 7,
    /// Whether a bucket has fewer homes than usual.
    FewHomes = 8,
    /// The number of members.
    Size = 9,
    /// Whether changes of the layout are the only disturbance.
    Calm = 10,
    /// When the gateway is killed, and which clients use it.
    Gateway = 11,
    Rounds = 12,
    /// How the members may change.
    ChangePlan = 13,
    /// What operators do, and the messages that are lost meanwhile.
    Changes = 14,
    /// Which rows are in no cache, and how long the disk takes to read them.
    Loads = 15,
    /// Which disks share a host.
    Hosts = 16,
    /// The codes of a run with erasure coding.
    ErasurePlan = 18,
    /// Changes of codes, and the codec's delays and faults.
    Codes = 19,
    /// Whose budget is read, what is destroyed or rolled back, and how that is healed.
    Losses = 20,
    /// Who is absent for long, and how.
    Absence = 21,
    /// The servers beside a witness, what their operator does, and when the witness is full.
    Witness = 22,
    /// The companions of a focused seed's leading factors.
    Focus = 30,
    /// The links between zones, and the layout's rule for them.
    Zones = 31,
    /// Which steps are stretched, when, and which faults are aimed at them.
    Stretches = 32,
}

impl Rng {
    #[must_use]
    pub fn new(seed: u64, stream: Stream) -> Self {
        let mut mixed = seed ^ (stream as u64).wrapping_mul(0xd134_2543_de82_ef95);
        let mut next = || {
            mixed = mixed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = mixed;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^ (z >> 31)
        };
        Self {
            state: [next(), next(), next(), next()],
        }
    }

    /// One of several independent streams with the same purpose.
    #[must_use]
    pub fn numbered(seed: u64, stream: Stream, number: u64) -> Self {
        Self::new(Self::new(seed, stream).next_u64() ^ number, stream)
    }

    pub fn next_u64(&mut self) -> u64 {
        let [a, b, c, d] = &mut self.state;
        let result = b.wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let shifted = *b << 17;
        *c ^= *a;
        *d ^= *b;
        *b ^= *c;
        *a ^= *d;
        *c ^= shifted;
        *d = d.rotate_left(45);
        result
    }

    pub fn next_u128(&mut self) -> u128 {
        (u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())
    }

    /// A number below `bound`, or 0 if the bound is 0. The bias of the multiply-shift method is
    /// below 2⁻³².
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    pub fn around_zero(&mut self, bound: u64) -> i64 {
        self.between(0, 2 * bound) as i64 - bound as i64
    }

    pub fn per_mille(&mut self, chance: u64) -> bool {
        self.below(1_000) < chance
    }

    /// One element of a list that is not empty.
    pub fn pick<'a, T>(&mut self, list: &'a [T]) -> &'a T {
        &list[self.below(list.len() as u64) as usize]
    }

    /// A random index with these weights.
    pub fn weighted(&mut self, weights: &[u64]) -> usize {
        let mut left = self.below(weights.iter().sum());
        for (index, weight) in weights.iter().enumerate() {
            if left < *weight {
                return index;
            }
            left -= weight;
        }
        weights.len() - 1
    }

    /// A number in `low..=high` whose logarithm is uniform, because delays differ by factors.
    pub fn spread(&mut self, low: u64, high: u64) -> u64 {
        let (low, high) = (low.max(1), high.max(1));
        let octaves = u64::from(high.ilog2() - low.ilog2()) + 1;
        let base = low << self.below(octaves);
        self.between(base, base.saturating_mul(2)).clamp(low, high)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_numbers_and_another_seed_or_stream_others() {
        let draw = |seed, stream| {
            let mut rng = Rng::new(seed, stream);
            [rng.next_u64(), rng.next_u64(), rng.next_u64()]
        };
        assert_eq!(draw(1, Stream::Plan), draw(1, Stream::Plan));
        assert_ne!(draw(1, Stream::Plan), draw(2, Stream::Plan));
        assert_ne!(draw(1, Stream::Plan), draw(1, Stream::World));
    }

    #[test]
    fn bounds_hold_and_are_reached() {
        let mut rng = Rng::new(7, Stream::World);
        let mut seen = [0u32; 5];
        for _ in 0..1_000 {
            seen[rng.below(5) as usize] += 1;
            assert!((3..=9).contains(&rng.between(3, 9)));
            assert!((-4..=4).contains(&rng.around_zero(4)));
            assert!((100..=5_000).contains(&rng.spread(100, 5_000)));
        }
        assert!(seen.iter().all(|count| *count > 120), "{seen:?}");
        assert_eq!(rng.weighted(&[0, 0, 3]), 2);
    }
}

//! Chooses the erasure code for `auto`, by the losses that its stripes survive and the room that it gives.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::{Layout, Losses, Member, Survival};
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::majority;

/// The numbers of data fragments (k) that `auto` tries. Only the first eight ranks of a preference list are balanced.
const AUTO_DATA_COUNTS: [u8; 4] = [6, 4, 3, 2];
/// The number of parity fragments (m) that `auto` uses, so that a chunk survives two lost disks as three copies do.
const AUTO_PARITY_COUNT: u8 = 2;

impl Layout {
    /// The losses that a complete stripe of `code` survives in the worst partition, once this layout is settled.
    #[must_use]
    pub fn survival_of(&self, code: Code) -> Survival {
        self.survival_in_partitions(|at| self.new_piece_homes(at, Some(code), 0), code.k().into())
    }

    /// The losses that at least one of `n` copies survives in the worst partition, once this layout is settled.
    #[must_use]
    pub fn survival_of_copies(&self, n: u8) -> Survival {
        self.survival_in_partitions(|at| self.new_piece_homes(at, None, n), 1)
    }

    /// The losses after which `needed` of the homes of every partition are left.
    fn survival_in_partitions(&self, homes_of: impl Fn(Partition) -> Vec<NodeId>, needed: usize) -> Survival {
        let sets = Vec::from_iter(self.partitions().map(|at| (homes_of(at), needed)));
        self.survival(&sets, &Losses::default()).unwrap_or_default()
    }

    /// Of 2+2, 3+2, 4+2 and 6+2, the code with the most usable capacity that survives the same losses as a bucket's
    /// copies. `None` if no code does, if copies give more capacity, or if a witness serves.
    ///
    /// The code must survive the losses after which the copies still have a majority. If one copy always survives the
    /// loss of a host or a zone, the code must survive that, too. It need not match the last copy: on three hosts, no
    /// code that saves space survives the loss of two.
    #[must_use]
    pub fn auto_code(&self, n: u8, w: u8) -> Option<Code> {
        let (serves, lasts) = (
            self.survival_in_partitions(|at| self.new_homes(at, n).to_vec(), majority(self.homes_count(n))),
            self.survival_of_copies(n),
        );
        let wanted = Survival {
            members: serves.members,
            hosts: serves.hosts.max(lasts.hosts.min(1)),
            zones: serves.zones.max(lasts.zones.min(1)),
        };
        let codes = AUTO_DATA_COUNTS
            .into_iter()
            .filter_map(|k| Code::new(k, AUTO_PARITY_COUNT));
        let safe = codes.filter(|code| {
            self.witness.is_none()
                && (w.saturating_sub(1)..n).contains(&code.m())
                && self.check_width(*code).is_ok()
                && self.survival_of(*code).covers(wanted)
        });
        let (room, code) = safe.map(|code| (self.room(code.width(), code.k()), code)).max()?;
        (room >= self.room(n, 1)).then_some(code)
    }

    /// Whether `auto` also raises the default N to 5 when it sets a code (rule T2). Where each host has one disk, two
    /// hosts alone could then no longer accept writes, so the operator decides.
    #[must_use]
    pub fn auto_raises_default(&self) -> bool {
        self.codes_allow_raised_default() && self.serving().any(|member| self.is_one_of_several_disks(member.id))
    }

    /// The capacity that stays unused on all members when the first member is full, if chunks have `width` pieces.
    #[must_use]
    pub fn unusable_bytes(&self, width: u8) -> u64 {
        let storing = self.full_members();
        let capacity: u128 = storing.map(|member| u128::from(member.capacity_bytes)).sum();
        let used = self.room(width, 1) * self.homes_count(self.chunk_copies(width.into())) as u128;
        capacity.saturating_sub(used).try_into().unwrap_or(u64::MAX)
    }

    /// The bytes of objects that fit until the first member is full, if chunks have `width` pieces of a k-th each.
    fn room(&self, width: u8, k: u8) -> u128 {
        let mut pieces: BTreeMap<NodeId, u128> = BTreeMap::new();
        for home in self.partitions().flat_map(|at| self.new_piece_homes(at, None, width)) {
            *pieces.entry(home).or_default() += 1;
        }
        let pieces_of_a_copy = self.partition_count() as u128 * u128::from(k);
        let room_by =
            |member: &Member| Some(u128::from(member.capacity_bytes) * pieces_of_a_copy / pieces.get(&member.id)?);
        self.serving().filter_map(room_by).min().unwrap_or(0)
    }
}

//! How many lost members, hosts and zones a chunk survives, and the code that `auto` chooses from that.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::{Layout, Member};
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::majority;

/// The k of the codes that `auto` tries, the widest first. Only the first eight ranks of a list are balanced.
const AUTO_DATA_COUNTS: [u8; 4] = [6, 4, 3, 2];
/// Their m, with which they survive two lost disks as three copies do.
const AUTO_PARITY_COUNT: u8 = 2;

/// How many members, or else hosts, or else zones may be lost, whichever they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Survival {
    pub members: usize,
    pub hosts: usize,
    pub zones: usize,
}

impl Survival {
    /// Whether this is at least as good as `other` for members, hosts and zones alike.
    #[must_use]
    pub const fn covers(self, other: Self) -> bool {
        self.members >= other.members && self.hosts >= other.hosts && self.zones >= other.zones
    }
}

/// How many sites may be lost, the largest first, so that `needed` of these members are left.
fn sites_to_spare(homes: &[&Member], needed: usize, site: fn(&Member) -> &str) -> usize {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for home in homes {
        *sizes.entry(site(home)).or_default() += 1;
    }
    let mut sizes: Vec<usize> = sizes.into_values().collect();
    sizes.sort_unstable();
    let mut left = homes.len();
    let spared = sizes.into_iter().rev().take_while(|size| {
        left -= size;
        left >= needed
    });
    spared.count()
}

impl Layout {
    /// What a complete stripe of any code survives in the worst partition, once this layout is settled.
    #[must_use]
    pub fn survival_of(&self, code: Code) -> Survival {
        self.survival(code.width(), code.k().into())
    }

    /// What the last of `n` copies survives in the worst partition, once this layout is settled.
    #[must_use]
    pub fn survival_of_copies(&self, n: u8) -> Survival {
        self.survival(n, 1)
    }

    /// The losses after which `needed` of the first `count` members of every list are left.
    fn survival(&self, count: u8, needed: usize) -> Survival {
        let members = |partition: Partition| -> Vec<&Member> {
            let homes: &[NodeId] = self.new_homes(partition, count);
            homes.iter().filter_map(|home| self.member(*home)).collect()
        };
        let worst = |site| {
            let spared = self.partitions().map(|at| sites_to_spare(&members(at), needed, site));
            spared.min().unwrap_or(0)
        };
        Survival {
            members: self.homes_count(count).saturating_sub(needed),
            hosts: worst(|member| &member.host),
            zones: worst(|member| &member.zone),
        }
    }

    /// The widest of 2+2, 3+2, 4+2 and 6+2 that survives what the copies of a bucket survive. `None`: no code does.
    ///
    /// The code must survive the losses after which the copies still have a majority. If one copy always survives
    /// the loss of a host or a zone, the code must survive that, too. It need not match the last copy: on three
    /// hosts, no code that saves space survives the loss of two.
    #[must_use]
    pub fn auto_code(&self, n: u8, w: u8) -> Option<Code> {
        let (serves, lasts) = (
            self.survival(n, majority(self.homes_count(n))),
            self.survival_of_copies(n),
        );
        let wanted = Survival {
            members: serves.members,
            hosts: serves.hosts.max(lasts.hosts.min(1)),
            zones: serves.zones.max(lasts.zones.min(1)),
        };
        let mut codes = AUTO_DATA_COUNTS
            .into_iter()
            .filter_map(|k| Code::new(k, AUTO_PARITY_COUNT));
        codes.find(|code| {
            (w.saturating_sub(1)..n).contains(&code.m())
                && self.check_width(*code).is_ok()
                && self.survival_of(*code).covers(wanted)
        })
    }
}

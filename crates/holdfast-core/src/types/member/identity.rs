//! Names a member in one of its generations, which is what SWIM calls a member (rule F2).
//!
//! SWIM cannot refute a death, so a member that was declared dead returns under a higher
//! generation. The boot number is the upper part of a generation, so a restart gives a higher one
//! than all of the run before. On a wiped disk, boots are counted anew. The others then tell the
//! node which generation they know, and it goes on above that ([`Generation::above`]).

use crate::types::ids::NodeId;

/// The low bits of a generation, which count a member's returns from being declared dead within one boot. An overflow
/// would read as the next boot, which does no harm.
const RENEWAL_BITS: u32 = 20;

/// A member's boot number, combined with how often the member has returned from being declared dead in that boot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Generation(pub u64);

impl Generation {
    /// The generation of a member that has not been heard from yet. It lies below every real generation.
    pub const UNKNOWN: Self = Self(0);

    /// The first gossip generation of a member with this boot number.
    #[must_use]
    pub const fn of_boot(boot: u64) -> Self {
        // Caps the generation instead of overflowing. Only a damaged disk has such a large boot number.
        if boot >= 1 << (63 - RENEWAL_BITS) {
            Self(1 << 62)
        } else {
            Self(boot << RENEWAL_BITS)
        }
    }

    /// The next higher generation, under which a member that was declared dead returns.
    #[must_use]
    pub const fn above(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// A member in one of its generations. This is the identity that the SWIM library foca uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GossipIdentity {
    pub node: NodeId,
    pub generation: Generation,
}

impl foca::Identity for GossipIdentity {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        Some(Self {
            node: self.node,
            generation: self.generation.above(),
        })
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.generation > adversary.generation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_boot_is_a_later_generation_than_all_renewals_of_an_earlier_one() {
        let mut renewed = Generation::of_boot(7);
        for _ in 0..1_000 {
            renewed = renewed.above();
        }
        assert!(Generation::UNKNOWN < Generation::of_boot(1));
        assert!(renewed < Generation::of_boot(8));
        assert!(Generation::of_boot(u64::MAX) >= Generation::of_boot(1 << 40));
    }
}

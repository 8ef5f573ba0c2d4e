//! The core checks its own rules (decision 65). Assertions run in tests and in the simulator. The checks before a
//! deletion run in releases too, where they keep the data and do not panic.

/// Like `debug_assert!`, but silent while a fault is planted, which must reach the simulator's checkers.
macro_rules! invariant {
    ($step:expr, $holds:expr, $rule:literal $(,)?) => {
        debug_assert!(!$step.checks_invariants() || $holds, $rule)
    };
}
pub(crate) use invariant;

/// A kind of deletion that is checked once more, just before it happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeletionCheck {
    Sibling,
    Hint,
    Tombstone,
    Garbage,
    Handover,
    Stray,
}

impl DeletionCheck {
    /// The protocol rule that this safety check before a deletion enforces, as text.
    #[must_use]
    pub const fn rule(self) -> &'static str {
        match self {
            Self::Sibling => "rules D3, V8: a merge drops only replaced values, and only a round removes a locked one",
            Self::Hint => "rule H3: a hint stays until its home has all of it",
            Self::Tombstone => "rule G3: collecting a tombstone takes no value and no delete marker along",
            Self::Garbage => "rules D10, G1: garbage stays until all members have agreed after the wait",
            Self::Handover => "rule L5: a former home drops only what all present homes have",
            Self::Stray => "rule E6: a piece stays until all homes have confirmed theirs in this layout",
        }
    }
}

/// The deletions that a node's last check has refused since its start. Each one means a bug, or faulty memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RefusedDeletions {
    pub count: u64,
    pub last: Option<DeletionCheck>,
}

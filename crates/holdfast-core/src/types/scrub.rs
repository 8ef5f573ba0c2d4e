//! What scrubs have read and found, for operators.

/// The scrub that is running, or the last one.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ScrubReport {
    pub is_running: bool,
    /// When the last one ended, in Unix milliseconds. 0: none has ended since the start.
    pub ended_ms: u64,
    /// Records read with their small bodies.
    pub records: u64,
    pub chunks: u64,
    pub bytes: u64,
    /// Damaged records and chunks. They are repaired from other homes that have them.
    pub damaged: u64,
}

/// The state of this node's disk, since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DiskHealth {
    /// The disk has been read through, so it can be compared with others (rule A2).
    pub is_read: bool,
    /// Rows and chunks that differed between this node and others.
    pub differences: u64,
    /// Fingerprints that were wrong. More than 0 is a fault of this program.
    pub fingerprints_wrong: u64,
    pub scrub: ScrubReport,
    /// Keys whose copies were made equal, or written again on this node.
    pub records_repaired: u64,
    /// Damaged chunks that were written again.
    pub chunks_repaired: u64,
    /// Keys that were written again from undamaged homes while other homes were damaged, too. More
    /// than 0: a write may be lost.
    pub copies_lost: u64,
    /// The most urgent case among the registers that are known to be damaged now.
    pub registers: Option<RegisterDamage>,
    /// Lasting I/O errors or a corrupt index keep this node from sending chunks that another member may lack.
    pub has_unreadable_chunks: bool,
    pub damage: DamageSummary,
}

/// The damage that this disk has now (rule R5). `PieceStats` counts the damaged pieces.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DamageSummary {
    /// The disk counts as a loss, for any of the reasons in [`DiskHealth`].
    pub is_damaged: bool,
    /// A lower bound of the rows that cannot be read.
    pub rows: u64,
    /// A table has a damaged block, which no repair removes (rule R3).
    pub is_lasting: bool,
    /// Damage was known before a restart, or too much to remember, and a scrub is searching for it.
    pub is_unverified: bool,
}

/// The state of the repair of a damaged register (rule C6), in ascending order of urgency.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RegisterDamage {
    Repairing,
    /// The register is damaged on too many other homes as well.
    Lost,
    /// Too few of the remaining homes have an intact register, which blocks the removal of the others (rule L5).
    NeedsRemovedHomes,
}

impl ScrubReport {
    pub(crate) fn begin(&mut self) {
        *self = Self {
            is_running: true,
            ended_ms: self.ended_ms,
            ..Self::default()
        };
    }

    /// The first reading after a start is no scrub.
    pub(crate) const fn end(&mut self, now_ms: u64) {
        if self.is_running {
            self.is_running = false;
            self.ended_ms = now_ms;
        }
    }
}

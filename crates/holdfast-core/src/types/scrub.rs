//! What scrubs have read and found, for operators.

/// The report of the running scrub, or of the last one.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ScrubReport {
    pub is_running: bool,
    /// When the last scrub ended, in Unix milliseconds, or 0 if none has ended since the node's start.
    pub ended_ms: u64,
    /// Records that the scrub has read, with their small bodies.
    pub records: u64,
    pub chunks: u64,
    pub bytes: u64,
    /// Damaged records and chunks that the scrub has found. They are repaired from other homes that have them.
    pub damaged: u64,
}

/// The health of this node's disk, with counters since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DiskHealth {
    /// Whether the initial scan of the disk is complete, so that it can be compared with others (rule A2).
    pub is_read: bool,
    /// Rows and chunks that differed between this node and others.
    pub differences: u64,
    /// Fingerprints in memory that did not match the data on disk. Each one is a bug in this program.
    pub fingerprints_wrong: u64,
    pub scrub: ScrubReport,
    /// Keys whose copies were made equal, or written again on this node.
    pub records_repaired: u64,
    /// Damaged chunks that this node has rewritten.
    pub chunks_repaired: u64,
    /// Keys that were rewritten from intact homes while other homes were damaged too. Each may have lost a write.
    pub copies_lost: u64,
    /// The most urgent state among the registers that are known to be damaged now.
    pub registers: Option<RegisterDamage>,
    /// Lasting I/O errors or a corrupt index keep this node from sending chunks that another member may lack.
    pub has_unreadable_chunks: bool,
    pub damage: DamageSummary,
}

/// The damage that this disk has now (rule R5). `PieceStats` counts the damaged pieces.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DamageSummary {
    /// Whether the disk counts as lost in the budget, for any of the kinds of damage in [`DiskHealth`].
    pub is_damaged: bool,
    /// A lower bound on the number of rows that cannot be read.
    pub rows: u64,
    /// Whether a table of the store has a damaged block, which no repair removes (rule R3).
    pub is_lasting: bool,
    /// Whether a scrub is searching for damage that was known before a restart, or was too extensive to remember.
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

    /// Ends the running scrub, if any. The initial scan after a start does not count as a scrub.
    pub(crate) const fn end(&mut self, now_ms: u64) {
        if self.is_running {
            self.is_running = false;
            self.ended_ms = now_ms;
        }
    }
}

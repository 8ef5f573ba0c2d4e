//! Mistakes of the Chord protocol as first published, each of which can break the ring (Zave,
//! "Using lightweight modeling to understand Chord", CCR 2012). The simulator plants them to prove
//! that its checkers notice.

/// A flaw of the published Chord protocol that the simulator can plant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChordFlaw {
    /// A node that joins knows only one successor until its first cycle.
    JoinsWithOneSuccessor,
    /// A node adopts its successor's predecessor as its new successor without first checking that it answers.
    CandidateUnasked,
    /// A dead predecessor is kept until a nearer node comes.
    DeadPredecessorKept,
    /// A node keeps its old successor list instead of replacing it with its successor's list.
    OldListKept,
}

impl ChordFlaw {
    pub const ALL: [Self; 4] = [
        Self::JoinsWithOneSuccessor,
        Self::CandidateUnasked,
        Self::DeadPredecessorKept,
        Self::OldListKept,
    ];

    /// Whether this flaw is the planted one. Always false without the cargo feature `planted`.
    pub(super) fn is(self, planted: Option<Self>) -> bool {
        cfg!(feature = "planted") && planted == Some(self)
    }
}

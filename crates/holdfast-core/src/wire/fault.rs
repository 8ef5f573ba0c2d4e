//! Turns the errors of a disk into refusals, and refusals and missed quorums into the faults that
//! clients see.

use alloc::vec::Vec;

use crate::types::condition::Unmet;
use crate::types::ids::NodeId;
use crate::types::quorum::{Tally, Vote};
use crate::types::storage::{ChunkWriteError, ReadError};
use crate::wire::message::Refusal;
use crate::wire::request::{Answer, ReadFault, StateChange, WriteError, WriteFault};

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Corrupt => Self::Damaged,
            ReadError::Io => Self::Io,
            ReadError::Overloaded => Self::Overloaded,
        }
    }
}

impl From<ChunkWriteError> for Refusal {
    fn from(error: ChunkWriteError) -> Self {
        match error {
            ChunkWriteError::DiskFull => Self::DiskFull,
            ChunkWriteError::Io => Self::Io,
            ChunkWriteError::Overloaded => Self::Overloaded,
            ChunkWriteError::Mismatch => Self::Malformed,
        }
    }
}

/// The error answer to a failed write that has changed nothing.
pub(crate) const fn unchanged(fault: WriteFault) -> Answer {
    Answer::WriteFailed(WriteError {
        state: StateChange::Unchanged,
        fault,
    })
}

/// The error answer to a failed write that may still take effect.
pub(crate) const fn unknown(fault: WriteFault) -> Answer {
    Answer::WriteFailed(WriteError {
        state: StateChange::Unknown,
        fault,
    })
}

/// What a client is told when replicas refuse a write.
pub(crate) const fn write_fault(refusal: Refusal) -> WriteFault {
    match refusal {
        Refusal::DiskFull => WriteFault::DiskFull,
        Refusal::ClockRefused => WriteFault::ClockRefused,
        Refusal::UploadClosed => WriteFault::NoSuchUpload,
        Refusal::CommitDeadlinePassed => WriteFault::CommitDeadlinePassed,
        Refusal::Overloaded => WriteFault::Overloaded,
        Refusal::BucketDeleting => WriteFault::BucketDeleting,
        Refusal::BucketDeleted => WriteFault::BucketDeleted,
        Refusal::SettingsChanged => WriteFault::SettingsChanged,
        Refusal::Locked => WriteFault::Unmet(Unmet::Locked),
        Refusal::Damaged
        | Refusal::Absent
        | Refusal::Io
        | Refusal::NotHome
        | Refusal::Malformed
        | Refusal::NotReadYet
        | Refusal::Abstains => WriteFault::Damaged,
    }
}

/// What a client is told when replicas refuse a read.
pub(crate) const fn read_fault(refusal: Refusal) -> ReadFault {
    match refusal {
        Refusal::Overloaded => ReadFault::Overloaded,
        _ => ReadFault::Damaged,
    }
}

/// The error of a write that cannot reach enough homes, or enough hosts.
pub(crate) fn unavailable_write(tally: &Tally) -> WriteFault {
    unavailable_without(tally, tally.with(Vote::Down).collect())
}

fn unavailable_without(tally: &Tally, down: Vec<NodeId>) -> WriteFault {
    if let Some((needed, reached)) = tally.lack_of_hosts() {
        let (needed, reached) = (needed as u8, reached as u8);
        return WriteFault::TooFewHosts { needed, reached, down };
    }
    let reached = tally.homes().len() - down.len();
    WriteFault::Unavailable {
        needed: tally.needed() as u8,
        reached: reached as u8,
        down,
    }
}

/// The error of a write whose quorum is out of reach. A member that abstains, or is no home, has nothing damaged: it
/// counts as unreachable, so that the client retries.
pub(crate) fn refused_write(tally: &Tally, refusal: Option<Refusal>) -> WriteFault {
    match refusal {
        None => unavailable_write(tally),
        Some(Refusal::Abstains | Refusal::NotHome) => {
            unavailable_without(tally, tally.with(Vote::Down).chain(tally.with(Vote::No)).collect())
        }
        Some(refusal) => write_fault(refusal),
    }
}

/// The error of a write that ran out of time.
pub(crate) fn timed_out_write(tally: &Tally) -> WriteFault {
    WriteFault::TimedOut {
        needed: tally.needed() as u8,
        synced: tally.yes() as u8,
    }
}

/// The error of a read that ran out of time.
pub(crate) const fn timed_out_read(needed: u8, answered: u8) -> ReadFault {
    ReadFault::TimedOut { needed, answered }
}

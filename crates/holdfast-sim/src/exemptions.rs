//! The cases in which a check fails although no promise is broken, and the known faults in the cost of healing.
//!
//! An exemption is counted only when the check would have failed without it, and every run prints the counts. So an
//! exemption that hides more than it should shows as a large number. Each one rests on what happened in the simulated
//! world, and names the rule that allows it.

use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Exemption {
    /// `Converged`: a read repair has brought the removal of a version back to some homes while it was being collected.
    /// A later pass collects it again (rule V10).
    RemovalReturnedWhileCollected,
    /// `Converged`: no client was told of an upload, and the only home with its row lost its disk. Another member keeps
    /// the row until its deadline (rule D10).
    UnopenedUploadLeft,
    /// `ReadsCurrent`, exception 1 of the manual: the writer was cut off from all members that the reader hears,
    /// except those whose link to the reader was restored during the read.
    HintsBeyondPartition,
    /// `ReadsCurrent`, exception 1: a stand-in still holds a value that the absent homes have replaced.
    OlderHintServed,
    /// `ReadsCurrent`, exception 2: R homes missed the write, and all members that have it are down or silent.
    AllHoldersSilent,
    /// `ReadsCurrent`, exception 2: R homes missed the write without losing their connection to the reader, and gossip has
    /// not had the time to report the hints.
    HintsNotYetGossiped,
    /// `ReadsCurrent`, exception 3: the coordinator failed, or the reader lost the holders, within a second of the write.
    ThirdCopyNotMade,
    /// `ReadsCurrent`, exception 3: in that second, no stand-in that the coordinator could try was reachable and sound.
    NoSoundStandIn,
    /// `ReadsCurrent`, exception 3: a member that may have had the third copy has lost data.
    ThirdCopyLost,
    /// `BudgetHolds`: a deleted bucket, whose W no longer counts, has left only tombstones and garbage (rules T1, B5).
    OnlyGarbageOfDeletedBucket,
    /// `ReadsCurrent`: the disks of a single machine serve without an observer (rule Q6).
    SingleMachineServes,
    /// `HomesFirst`: gossip has not yet noticed the end of a fault between the reader and this home (rule F3).
    HomeStillHeldDown,
    /// `HomesFirst`: this home had just started, or was refilling its disk (rules S1, S2).
    HomeAbstained,
    /// `HomesFirst`: this home's disk refused to load the key during the read, or has rotted there (rules Q3, Q5).
    HomeCopyUnreadable,
    /// `HomesFirst`: this home abstained. It did not know the bucket, and had both a row and a hint of the key (rule B8).
    HomeRoleUnknown,
    /// `HomesFirst`: the reader adopted another layout before its answer arrived (rule L3).
    HomesChangedDuringRead,
    /// `LoadedFirst`: the layout or the registry changed during the load. A scan skips the buckets that it will not need,
    /// so it then misses rows (rule Q5).
    LoadOvertaken,
    /// `LoadedFirst`: the disk has had damage, whose repair recounts whole ranges (rule Q5).
    DamagedDiskRead,
    /// `PiecesAtHome`: the run is too short for a sweep. A power cut kept a piece without its row of the worklist (rule E6), or
    /// a handover left a piece of a chunk that had wrong parity, and that no record or open upload names (rule E7).
    StrayAwaitsSweep,
    /// `PiecesRefilled`: the member could not reach a coded chunk that a majority of its key's homes do not name (rule E8).
    UnnamedChunkOutOfReach,
    /// `DeadSeenDown`: the observer is late by less than the time in which it was isolated and had to judge nobody (rule F3).
    ObserverWasIsolated,
    /// `DeadSeenDown`: a member that has restarted since the death has just got old news, by a delayed datagram or from a member
    /// that was isolated. It no longer knows the dead member's last generation, so it cannot tell this from a return.
    DeadHeardAfterRestart,
    /// `DeadSeenDown`: the observer has missed the dead member's last start, and learns of it because a cut has just ended.
    /// It must suspect that generation anew (rule F1).
    DeadHeardOfAfterCut,
    /// `FailedDiskReplaced`: the last that a member has heard of the failed one is the goodbye of an earlier run (rule K2).
    EarlierGoodbyeHeard,
    /// `GarbageRemoved`: a wrong clock has dated a tombstone in the future, so it is not old enough (rule G3).
    TombstoneFromFuture,
    /// `GarbageRemoved`: no remaining disk has replaced this object as a home since a disk that named it, or held its owed
    /// removal (rule X1), was lost. So none must have a note of its chunks. The sweep finds them after their commit
    /// deadline, which lies beyond the run (rule D10).
    UnnotedGarbageAwaitsSweep,
    /// `GarbageRemoved`: the network delayed the write of a chunk for longer than a whole collection takes, which is over an
    /// hour in a real cluster. The sweep finds that chunk after its commit deadline (rule D10).
    LateChunkAwaitsSweep,
    /// `GarbageRemoved`: an old copy has brought back a piece that was collected. The sweep finds it after its commit
    /// deadline, which lies beyond the run (rule T7).
    RevivedChunkAwaitsSweep,
    /// `GarbageRemoved`: a member that had collected a chunk has fetched it again from one that collected it later.
    /// The sweep finds a piece that was made during a collection, after its commit deadline (rule E6).
    RefetchedChunkAwaitsSweep,
    /// `ChunksSurvive`: the chunk was acknowledged on one machine, while the coordinator's layout accepted single copies for
    /// one of its homes, and the uncovered members were away. The copy lies on none of them (rule W3).
    SingleCopyAccepted,
    /// `TrustEarned`: the members that confirmed an old copy knew of later starts, but of no later write, and the copy was
    /// restarted until its boot number had passed theirs. A disk that crashed before it was confirmed looks the same (rule S1).
    OldCopyPassedKnownBoots,
}

/// How often each exemption was used.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExemptionCounts(BTreeMap<Exemption, u64>);

impl ExemptionCounts {
    pub fn note(&mut self, exemption: Exemption) {
        *self.0.entry(exemption).or_default() += 1;
    }

    /// Counts the exemption if it `applies`, and returns whether it does.
    pub fn grant_if(&mut self, applies: bool, exemption: Exemption) -> bool {
        if applies {
            self.note(exemption);
        }
        applies
    }

    pub fn iter(&self) -> impl Iterator<Item = (Exemption, u64)> {
        self.0.iter().map(|(exemption, count)| (*exemption, *count))
    }

    pub fn merge(&mut self, other: &Self) {
        for (exemption, count) in &other.0 {
            *self.0.entry(*exemption).or_default() += count;
        }
    }

    /// A heading, and a line for each exemption that was used.
    #[must_use]
    pub fn table(&self) -> String {
        let heading = format!("Exemptions used: {}\n", self.0.values().sum::<u64>());
        let line = |(exemption, count)| format!("  {:<32} {count:>8}\n", format!("{exemption:?}"));
        [heading].into_iter().chain(self.0.iter().map(line)).collect()
    }
}

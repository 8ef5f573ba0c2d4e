//! Counts situations that a run must meet for its result to mean anything. A checker of the second
//! round proves nothing if there was none. A test, and long runs, require that no count stays zero.

use crate::exemptions::ExemptionCounts;
use crate::factors::{Factor, FactorSet, FaultKind, Feature};
use crate::judgements::JudgementCounts;
use crate::listed_enum::listed_enum;
use crate::pairs::{PairTable, pairs_of};

listed_enum! {
    pub enum Situation {
        /// Operations that clients began.
        Operations,
        /// Attempts after the first one of an operation.
        Retries,
        Faults,
        WritesAcked,
        /// Writes whose result the client never learned.
        WritesUnknown,
        /// Writes that were refused and changed nothing.
        WritesRefused,
        ReadsAnswered,
        ReadsFailed,
        /// A get answered without a quorum of homes and without a hint (rule Q6).
        AbsencesProven,
        /// A get had to read a hint of its key (rule Q3).
        HintReadsJudged,
        /// A collector told another home to erase tombstones (rule G1).
        GatesJudged,
        /// A blind put wrote a second time, above the siblings in the replies (rule D4).
        SecondFanOut,
        /// A node began a new life of a copy that had had one before (rule D2).
        LifeRenewed,
        /// A retry found that its request was already written (rule D7).
        RetryRecognised,
        /// A node that is no home forwarded a write to a home.
        Forwarded,
        /// A node forwarded a write to another home after the first.
        ForwardRetried,
        /// A gateway forwarded a request.
        GatewayHandedOn,
        /// A gateway tried another node.
        GatewayTriedAnother,
        /// A gateway was killed while requests waited.
        GatewayDied,
        /// Read repair sent a copy to a stale home.
        RepairSent,
        ComparisonDiffered,
        /// A member counted a comparison with a peer whose disk had differed from its own (rules A1, S2).
        DifferencesJudged,
        /// Two nodes compared a range, and then its parts.
        ComparisonInPieces,
        ComparisonEqual,
        /// A listing's reply was cut short.
        ListReplyCut,
        /// The world lowered the limit of rows in a request of a listing.
        ListLimitsLowered,
        /// A client put a key into a long run of deleted keys (rule X3).
        PutsAmongDeletedKeys,
        /// A member wrote over a record that it could not read (rule D2).
        UnreadableRecordsReplaced,
        /// A client requested the next page of a listing.
        PageContinued,
        /// A page contained a common prefix.
        CommonPrefixes,
        Siblings,
        /// A write was refused because it would have left too many siblings.
        SiblingsCapped,
        /// A write used a stale context on purpose.
        StaleContexts,
        /// A write replaced an acknowledged one.
        Replaced,
        /// An attempt took effect after the client had given it up, and after later writes were
        /// acknowledged. Buckets that stay available allow that.
        DoubleEffects,
        /// A read showed that a key is deleted.
        Tombstones,
        /// A body was read from its chunks.
        ChunkedBodiesRead,
        UploadsCompleted,
        UploadsAborted,
        /// A client sent a completion after the upload was aborted, or after its object was replaced.
        LateCompletions,
        /// Answers that did not reach their clients.
        AnswersLost,
        /// A node refused a write because its disk was full.
        FullDisksMet,
        ChunkOperationsFailed,
        MessagesLost,
        MessagesDoubled,
        /// Messages delivered more than a second late.
        MessagesLate,
        /// A message waited until a cut ended.
        MessagesHeld,
        /// A node was told that transfers wait for a thin link.
        LinksReported,
        /// A transfer waited for the limit of its zone's uplink (rule Z4).
        TransfersPaced,
        /// A transfer crossed a link with a round trip of 300 ms.
        FarTransfers,
        /// A partition cut off exactly one zone of several members.
        ZonesCutOff,
        /// A write failed in a zone that was cut off, because the layout requires a second zone (rule Z2).
        SecondZonesLacked,
        Kills,
        PowerCuts,
        /// Batches that a power cut lost.
        BatchesLost,
        /// Power cuts that kept some of the unsynced batches.
        PrefixesKept,
        /// A stand-in took a write for a home (rule H1).
        HintsStored,
        /// A hint changed while a stand-in held it.
        HintsChanged,
        /// A home confirmed a hint that is still owed to others.
        HintsConfirmed,
        /// The last home confirmed a hint.
        HintsSettled,
        /// A stand-in coordinated a write, because no home answered (rule Q1).
        StandInCoordinated,
        /// A write was acknowledged with a stand-in among its W nodes.
        SloppyAcks,
        /// Stand-ins took part in a read.
        SloppyReads,
        ChunksHandedOff,
        /// Chunks were garbage-collected.
        ChunksForgotten,
        /// A member kept the garbage collector from removing chunks.
        BarriersHeld,
        /// Garbage was removed after every member had confirmed.
        BarriersOpened,
        /// Garbage was removed while a member was absent.
        FreedWithoutAll,
        /// A home removed a tombstone.
        TombstonesForgotten,
        /// A home removed the row of a closed upload.
        UploadsForgotten,
        /// A home removed old lives from a record.
        LivesForgotten,
        /// A message was encoded and decoded.
        WireRoundTrips,
        /// Copies compared at the end of a run.
        CopiesCompared,
        /// Gossip datagrams sent.
        Datagrams,
        Suspicions,
        /// A suspected member refuted the suspicion.
        Refutations,
        /// A member was seen as down.
        Deaths,
        /// A member that was seen as down was heard again.
        Returns,
        /// A node learned that it was seen as down, and continued with a higher generation.
        Rejoins,
        /// A node found that its clock differs too much from the others (rule S4).
        ClocksOff,
        /// Rows and chunks that rotted.
        Rotted,
        DisksLost,
        /// A process ended because its disk had hung for a minute (rule K3).
        DisksTimedOut,
        /// Disks that hung until the faults ended, and then completed their operations.
        DisksResumed,
        /// A process ended because its disk refused a sync.
        SyncsFailed,
        HostsWithoutPower,
        HostsLost,
        /// A write was refused, because the disks that could be reached lay on too few hosts (rule K6).
        TooFewHosts,
        /// Disks restored from an old backup.
        CopiesPutBack,
        /// A node was told that its data are an old copy.
        CopiesPutAside,
        /// A node that had lost its disk has all its data again.
        DisksFilled,
        RoundsWon,
        ConditionsUnmet,
        /// A round met a higher ballot.
        RoundsOutbid,
        /// A retry learned the outcome of an attempt that had none.
        UnknownsSettled,
        StrictReads,
        /// A home found a register damaged (rule C6).
        RegistersDamaged,
        BucketsDeleted,
        /// A deletion closed a bucket, and opened it again (rule B5).
        BucketsReopened,
        /// Operators' changes that were made, by their kind.
        Joins,
        Adds,
        Drains,
        Replacements,
        Removals,
        Updates,
        Cancels,
        CopiesChanged,
        /// A change was refused because another one came first.
        ChangesOutrun,
        /// A joint layout got other new homes.
        PlansChanged,
        /// New homes took over while clients worked.
        SettledUnderLoad,
        /// The same in a run in which no request may fail.
        SettledWithoutFaults,
        GrownFromOne,
        ShrunkToOne,
        AutopilotRemovals,
        /// The autopilot chose a spare of the dead member's host.
        ReplacedOnHost,
        /// A spare has replaced a failed disk without the wait, because it was mounted at its path.
        DisksSwapped,
        /// Stretches, by the kind of step that they delay.
        VotesStretched,
        HandoversStretched,
        HandoffsStretched,
        ComparisonsStretched,
        RefillsStretched,
        CommitsStretched,
        CollectionsStretched,
        DiskStepsStretched,
        OtherStepsStretched,
        /// A fault was aimed into a stretch, or at a step of a change.
        FaultsAimed,
        /// A dead node started again after it was removed.
        RemovedReturned,
        /// A node found itself outside the layout, and stopped.
        NodesLeft,
        /// Acknowledged writes of a run with versions, by their kind.
        VersionsWritten,
        NullVersionsWritten,
        MarkersWritten,
        VersionsRemoved,
        VersionsExpired,
        VersionsAmended,
        /// A client changed the lock of a null version.
        NullVersionsLocked,
        /// A version that had been locked was removed.
        LocksEnded,
        /// A lock forbade a removal or an amendment.
        LocksObeyed,
        /// A version was written again with another tick (rule V3).
        VersionsLifted,
        /// Entries of listings that were checked.
        VersionsListed,
        VersioningChanged,
        /// A write was refused because the bucket's versioning had changed (rule V4).
        SettingsRefused,
        /// A home collected the record of a removed version (rule V10).
        RemovalsForgotten,
        /// A row of the index of versions rotted.
        IndexRotted,
        /// Chunks that were written as fragments, and those that were written as copies instead (rule E3).
        StripesWritten,
        WritesFellBack,
        /// A read rebuilt blocks.
        DegradedReads,
        /// A member was asked which pieces of a chunk it holds (rule E7).
        SurveyQuestions,
        /// A home could not make its piece, because the chunk is short.
        ShortChunksMet,
        PiecesMade,
        StraysDropped,
        /// Operators' changes of codes that were made, by their kind.
        CodesSet,
        CodesUnset,
        ConversionsCancelled,
        /// Layouts with a step of a conversion (rule E9), and conversions that ended under load.
        ConversionSteps,
        ConversionsEnded,
        /// The members changed while a conversion was under way.
        ConversionsInterrupted,
        /// The codec computed a wrong block.
        CodecErred,
        ParityFalsified,
        /// A node noticed a wrong block or wrong parity (rule E4).
        MismatchesNoticed,
        /// Falsified parity was encoded anew.
        ParityMended,
        FragmentsRotted,
        /// Bodies that were read from fragments alone, by the feature that had written them.
        CodedVersionsRead,
        CodedLocksRead,
        CodedRoundsRead,
        CodedUploadsRead,
        /// A bucket was deleted whose bodies had been stored as fragments.
        CodedBucketsDeleted,
        /// A disk was lost while another one was not refilled yet.
        DisksLostTogether,
        /// Another disk was lost after the first was refilled.
        DisksLostInTurn,
        /// Two dead disks of a repaired cluster were replaced with `--give-up`, or removed with `--force`.
        DeadDisksGivenUp,
        LayoutsForced,
        /// Clients worked with a layout whose members are disks.
        RunsOnHosts,
        /// A cluster was founded with N=5 by default, or an operator raised or lowered the default (rule T2).
        FoundedWithFive,
        DefaultsRaised,
        DefaultsLowered,
        /// Every loss that a node's budget allowed was tried against the disks (rule T1).
        BudgetsChecked,
        DamageFoundBesideLoss,
        /// One such loss was carried out. The next six count its kinds.
        BudgetsSpent,
        TwoDisksDestroyed,
        HostsDestroyed,
        /// A zone of several members was destroyed, which the budget had promised (rule Z2).
        ZonesDestroyed,
        HalvesDestroyed,
        DestroyedWhileJoint,
        SurvivorsRestarted,
        /// The operator gave up the writes of a destroyed zone, of which the checkers allow none to be lost.
        ZonesReplaced,
        /// The loss of a half was put off, because a vote on the layout was under way (rule T5).
        HalvesSparedByVote,
        /// Requests that had to succeed without the destroyed disks.
        RequestsAfterLoss,
        ReadsOfHalves,
        /// Recoveries from such a loss, by their kind (rules T4, T6).
        HealedByCommand,
        HealedBySwaps,
        HealedByAutopilot,
        TakeOvers,
        /// Disks that returned to snapshots together, and those whose refill an operator had to end (rule T7).
        DisksRolledBack,
        RefillsGivenUp,
        /// A start found that synced rows were lost (rule R3).
        RowsLost,
        /// Pieces that went with a missing segment (rule R2), and lost pieces that a hint or the worklist of strays named.
        PiecesLost,
        ListedPiecesLost,
        /// Such damage followed a sync at once, followed a clean stop, or struck a disk that was still refilling.
        DamagedAfterSync,
        DamagedAfterStop,
        DamagedWhileRefilling,
        /// A block of a table became unreadable, and a member set its rows aside for that (rule R3).
        TablesDamaged,
        DamagedTablesPutAside,
        /// Chunks that were acknowledged while a witness served, and those of which it had a copy then (rule W3).
        ChunksBesideWitness,
        ChunksOnWitness,
        /// A witness refused a chunk, and still had room for records.
        FullWitnessesMet,
        /// Operators' changes that concern a witness, by their kind (rules W3, W5).
        SingleCopiesAccepted,
        WitnessesAdded,
        WitnessesPromoted,
        WitnessesDemoted,
        WitnessesReplaced,
        /// Layouts in which codes are converted to copies, because a witness serves (rule W2).
        ConversionsBesideWitness,
        /// A whole server beside a witness was destroyed, which the budget had promised.
        ServersDestroyed,
    }
}

impl Situation {
    /// Situations that a few hundred seeds may miss.
    pub const RARE: [Self; 21] = [
        Self::WitnessesPromoted,
        Self::WitnessesDemoted,
        Self::WitnessesReplaced,
        Self::ConversionsBesideWitness,
        Self::ZonesReplaced,
        Self::ZonesDestroyed,
        Self::HalvesSparedByVote,
        Self::HalvesDestroyed,
        Self::ReadsOfHalves,
        Self::TakeOvers,
        Self::HostsDestroyed,
        Self::TwoDisksDestroyed,
        Self::DestroyedWhileJoint,
        Self::DefaultsLowered,
        Self::ShortChunksMet,
        Self::LayoutsForced,
        Self::DisksResumed,
        Self::GrownFromOne,
        Self::DisksSwapped,
        Self::ShrunkToOne,
        Self::ReplacedOnHost,
    ];
}

/// The situations of which one shows that a factor has taken effect. A fault without any always does when it strikes.
const fn evidence_of(factor: Factor) -> &'static [Situation] {
    match factor {
        Factor::Feature(Feature::Plain) => &[Situation::WritesAcked],
        Factor::Feature(Feature::Rounds) => &[Situation::RoundsWon],
        Factor::Feature(Feature::Versions) => &[Situation::VersionsWritten],
        Factor::Feature(Feature::Locks) => &[Situation::LocksObeyed],
        Factor::Feature(Feature::Uploads) => &[Situation::UploadsCompleted],
        Factor::Feature(Feature::DeletedBuckets) => &[Situation::BucketsDeleted],
        Factor::Feature(Feature::Erasure) => &[Situation::StripesWritten],
        Factor::Feature(Feature::Hosts) => &[Situation::RunsOnHosts],
        Factor::Feature(Feature::Members) => &[Situation::SettledUnderLoad],
        Factor::Feature(Feature::Copies) => &[Situation::CopiesChanged],
        Factor::Feature(Feature::DeadMember) => &[Situation::Removals, Situation::AutopilotRemovals],
        Factor::Feature(Feature::Gateway) => &[Situation::GatewayHandedOn],
        Factor::Feature(Feature::Collection) => &[Situation::BarriersOpened],
        Factor::Feature(Feature::DisksLostInTurn) => &[Situation::DisksLostInTurn],
        Factor::Feature(Feature::FiveCopies) => &[Situation::FoundedWithFive, Situation::DefaultsRaised],
        Factor::Feature(Feature::BudgetSpent) => &[Situation::BudgetsSpent],
        Factor::Feature(Feature::LongAbsence) => &[Situation::FreedWithoutAll],
        Factor::Feature(Feature::Rollback) => &[Situation::DisksRolledBack],
        Factor::Feature(Feature::Witness) => &[Situation::ChunksBesideWitness],
        Factor::Fault(FaultKind::Loss) => &[Situation::MessagesLost],
        Factor::Fault(FaultKind::LateDelivery) => &[Situation::MessagesLate],
        Factor::Fault(FaultKind::Duplication) => &[Situation::MessagesDoubled],
        Factor::Fault(FaultKind::ClockJump) => &[Situation::ClocksOff],
        Factor::Fault(FaultKind::LostAnswers) => &[Situation::AnswersLost],
        Factor::Fault(FaultKind::DiskFull) => &[Situation::FullDisksMet],
        Factor::Fault(FaultKind::ChunkErrors) => &[Situation::ChunkOperationsFailed],
        Factor::Fault(FaultKind::Rot) => &[Situation::Rotted],
        Factor::Fault(FaultKind::DiskLost) => &[Situation::DisksLost],
        Factor::Fault(FaultKind::OldCopy) => &[Situation::CopiesPutBack],
        Factor::Fault(FaultKind::DiskHangs) => &[Situation::DisksTimedOut, Situation::DisksResumed],
        Factor::Fault(FaultKind::DiskRefusesWrites) => &[Situation::SyncsFailed],
        Factor::Fault(FaultKind::HostLost) => &[Situation::HostsLost],
        Factor::Fault(FaultKind::WrongCodec) => &[Situation::CodecErred],
        Factor::Fault(FaultKind::WrongParity) => &[Situation::ParityFalsified],
        Factor::Fault(FaultKind::TwoDisksLost) => &[Situation::DisksLostTogether],
        Factor::Fault(FaultKind::RowsLost) => &[Situation::RowsLost],
        Factor::Fault(FaultKind::PiecesLost) => &[Situation::PiecesLost],
        Factor::Fault(FaultKind::TableDamaged) => &[Situation::TablesDamaged],
        Factor::Fault(FaultKind::WitnessFull) => &[Situation::FullWitnessesMet],
        Factor::Fault(_) => &[],
    }
}

/// What shows that a feature has met a code. Coded chunks of another bucket would prove nothing about it.
const fn evidence_with_codes(factor: Factor) -> Option<Situation> {
    match factor {
        Factor::Feature(Feature::Rounds) => Some(Situation::CodedRoundsRead),
        Factor::Feature(Feature::Versions) => Some(Situation::CodedVersionsRead),
        Factor::Feature(Feature::Locks) => Some(Situation::CodedLocksRead),
        Factor::Feature(Feature::Uploads) => Some(Situation::CodedUploadsRead),
        Factor::Feature(Feature::DeletedBuckets) => Some(Situation::CodedBucketsDeleted),
        Factor::Feature(Feature::Witness) => Some(Situation::ConversionsBesideWitness),
        _ => None,
    }
}

/// How often each situation was met.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Coverage {
    counts: [u64; Situation::ALL.len()],
    /// The kinds of fault that have struck in one seed.
    struck: FactorSet,
    pub exemptions: ExemptionCounts,
    pub judgements: JudgementCounts,
}

impl Default for Coverage {
    fn default() -> Self {
        Self {
            counts: [0; Situation::ALL.len()],
            struck: FactorSet::default(),
            exemptions: ExemptionCounts::default(),
            judgements: JudgementCounts::default(),
        }
    }
}

impl Coverage {
    pub fn note(&mut self, what: Situation) {
        self.counts[what as usize] += 1;
    }

    pub fn add(&mut self, what: Situation, count: u64) {
        self.counts[what as usize] += count;
    }

    #[must_use]
    pub fn count(&self, what: Situation) -> u64 {
        self.counts[what as usize]
    }

    pub fn note_fault(&mut self, kind: FaultKind) {
        self.note(Situation::Faults);
        self.struck = self.struck.with(kind);
    }

    /// The factors that have taken effect in one seed, whatever it has drawn.
    #[must_use]
    pub fn factors_met(&self) -> FactorSet {
        let is_met = |factor: &Factor| {
            let evidence = evidence_of(*factor);
            (matches!(factor, Factor::Feature(_)) || self.struck.has(*factor))
                && (evidence.is_empty() || evidence.iter().any(|what| self.count(*what) > 0))
        };
        Factor::all().filter(is_met).collect()
    }

    /// Adds the pairs of one seed to a table.
    pub fn note_pairs(&self, table: &mut PairTable) {
        let lacks_coded_evidence = |one, other| {
            one == Factor::Feature(Feature::Erasure)
                && evidence_with_codes(other).is_some_and(|what| self.count(what) == 0)
        };
        for (one, other) in pairs_of(&self.factors_met().iter().collect::<Vec<_>>()) {
            if !lacks_coded_evidence(one, other) && !lacks_coded_evidence(other, one) {
                table.note(one.name(), other.name());
            }
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.exemptions.merge(&other.exemptions);
        self.judgements.merge(&other.judgements);
        for (own, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *own += theirs;
        }
    }

    /// A line for each count.
    #[must_use]
    pub fn table(&self, situations: &[Situation]) -> String {
        let lines = situations
            .iter()
            .map(|what| format!("  {:<22} {:>12}\n", format!("{what:?}"), self.count(*what)));
        lines
            .chain([self.judgements.table(), self.exemptions.table()])
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_counts_only_if_both_factors_took_effect() {
        let (mut coverage, mut table) = (Coverage::default(), PairTable::default());
        coverage.note_fault(FaultKind::Rot);
        coverage.note(Situation::StripesWritten);
        coverage.note(Situation::LocksObeyed);
        coverage.note_pairs(&mut table);
        assert_eq!(table, PairTable::default());

        coverage.note(Situation::Rotted);
        coverage.note(Situation::CodedLocksRead);
        coverage.note_pairs(&mut table);
        assert_eq!(table.missing(&["Erasure", "Locks", "Rot"], &[]), []);
    }
}

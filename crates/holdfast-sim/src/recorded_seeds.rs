//! The planted faults that `--planted` hunts. Each has the features and faults that it needs to do harm, and the
//! first seed that catches it with these alone. The other planted faults belong to the simulator of jobs, or destroy
//! data and have stories.
//!
//! Replaying that seed proves as much as finding it again. A change of the nodes or the workload may give a seed
//! another run. The hunt then searches, and `--planted --record` writes the new seeds here.

use holdfast_core::types::planted::Planted;

use crate::factors::FaultKind::{
    self, ClockJump, DiskFull, DiskLost, DiskRefusesWrites, Duplication, FalseNews, HostCutOff, HostPowerCut, Kill,
    LateDelivery, Loss, LostAnswers, Partition, Pause, PiecesLost, PowerCut, Reorder, Rot, RowsLost, ShiftingOutage,
    SlowDisk, WrongCodec, WrongParity,
};
use crate::factors::Feature::{
    self, BudgetSpent, Collection, Copies, DeadMember, DeletedBuckets, Erasure, FiveCopies, Hosts, LongAbsence,
    Members, Plain, Rollback, Rounds, Uploads, Versions, Witness,
};
use crate::factors::{Factor, Forced};

#[rustfmt::skip]
const HUNTS: &[(Planted, &[Feature], &[FaultKind], u64)] = &[
    (Planted::LivesLeftOut, &[Plain], &[PowerCut], 2),
    (Planted::SecondFanOutLeftOut, &[Plain], &[Partition, Loss], 2),
    (Planted::AnswerBeforeOwnSync, &[Plain], &[SlowDisk], 0),
    (Planted::DotsWithoutContexts, &[Plain], &[Partition, Loss], 4),
    (Planted::RequestIdIgnored, &[Plain], &[LostAnswers], 0),
    (Planted::ClaimLeftOut, &[Plain], &[Pause, LateDelivery], 5),
    (Planted::HintStruckOffUnseen, &[Plain], &[Partition, SlowDisk, Reorder], 1),
    (Planted::SiblingDropped, &[Plain], &[Partition], 0),
    (Planted::DamagedIsAbsent, &[Plain], &[Rot], 0),
    (Planted::StandInCountsBesideHome, &[Plain], &[Pause, SlowDisk, FalseNews], 1),
    (Planted::StandInOnCountedHost, &[Hosts], &[HostCutOff], 2),
    (Planted::OutdatedHomeBelieved, &[Plain, Rounds], &[Partition], 4),
    (Planted::ObserversNotNeeded, &[Plain], &[ShiftingOutage, Kill], 25),
    (Planted::PromiseLoweredByCommit, &[Rounds], &[Reorder], 0),
    (Planted::HeldHintsPassGate, &[Plain, Collection], &[FalseNews], 9),
    (Planted::RepeatedAcceptUnsynced, &[Rounds], &[Duplication, SlowDisk], 1),
    (Planted::ReceiptsOmittedEarly, &[Rounds], &[Loss], 0),
    (Planted::StrayNotListed, &[Erasure], &[Partition], 0),
    (Planted::RefillEndsEarly, &[Collection], &[DiskLost], 0),
    (Planted::PartsNotFilled, &[Members, Uploads], &[Loss], 0),
    (Planted::LastVoteContinued, &[Members], &[Loss], 13),
    (Planted::OwnHintUnread, &[Plain], &[Partition], 1),
    (Planted::JudgedVersionNotProposed, &[Versions], &[Loss], 2),
    (Planted::OpenUploadsUnreported, &[Plain, Uploads, Collection], &[Loss], 0),
    (Planted::FilledFromOneHome, &[Members], &[Loss], 2),
    (Planted::ReturnedHomesSuffice, &[Plain], &[ShiftingOutage], 11),
    (Planted::MissedWriteNotHinted, &[Rounds], &[ShiftingOutage], 41),
    (Planted::PresentLifeForgotten, &[Collection], &[PowerCut], 1),
    (Planted::AbandonedKept, &[Collection], &[Kill], 0),
    (Planted::WrittenWhileReadUncounted, &[Plain], &[Kill, SlowDisk, Partition], 2),
    (Planted::ClockOffCoordinates, &[Plain], &[ClockJump], 1),
    (Planted::RefutationLeftOut, &[Plain], &[Loss, Pause], 0),
    (Planted::RowsNotLoaded, &[Plain], &[Kill], 0),
    (Planted::RemountTakenForKill, &[Plain], &[DiskRefusesWrites, SlowDisk, Partition], 12),
    (Planted::MajorityOfOne, &[Rounds], &[Partition], 1),
    (Planted::ProposalLeftUnfinished, &[Rounds], &[Loss, Kill], 0),
    (Planted::StandInVotes, &[Rounds], &[Partition], 0),
    (Planted::RefusalWithoutAccept, &[Rounds], &[Loss, LostAnswers], 0),
    (Planted::AnswerBeforeCommit, &[Rounds], &[Loss], 39),
    (Planted::ReceiptsIgnored, &[Rounds], &[LostAnswers], 0),
    (Planted::ClosedBucketTakesWrites, &[DeletedBuckets], &[Reorder], 0),
    (Planted::OneQuorumWhenJoint, &[Members], &[Loss], 0),
    (Planted::QuorumOfOutdatedN, &[Copies], &[Loss], 2),
    (Planted::SettledBeforeFilled, &[Members], &[Loss], 0),
    (Planted::OlderStampTaken, &[Members], &[Loss], 1),
    (Planted::CoordinatorKeepsOldHomes, &[Members], &[Loss], 1),
    (Planted::DroppedUnconfirmed, &[Members], &[Loss], 11),
    (Planted::ConfirmedUnread, &[Copies], &[Loss], 0),
    (Planted::HintsNotRedirected, &[Members], &[Partition], 4),
    (Planted::GoodbyeAfterFailure, &[Plain], &[DiskRefusesWrites], 0),
    (Planted::VersionIdIgnoresContent, &[Versions], &[Loss], 1),
    (Planted::VersionNotLifted, &[Versions], &[Loss, ClockJump], 50),
    (Planted::StaleSettingsAccepted, &[Versions], &[Kill], 1),
    (Planted::VersionPartsUnnamed, &[Versions, Collection], &[Kill], 0),
    (Planted::AmendmentLostInMerge, &[Versions], &[Loss], 0),
    (Planted::MarkerCollected, &[Versions, Collection], &[Kill], 0),
    (Planted::MarkersLookEmpty, &[Versions, DeletedBuckets], &[Reorder], 4),
    (Planted::NewestNameBelieved, &[Versions], &[Loss], 0),
    (Planted::AckAtK, &[Erasure], &[Kill], 0),
    (Planted::FragmentsCountAsCopies, &[Erasure], &[Partition, DiskFull], 3),
    (Planted::FragmentsCountedWithoutHosts, &[Erasure, Hosts], &[SlowDisk], 3),
    (Planted::RebuiltBlockUnchecked, &[Erasure], &[WrongCodec, WrongParity, Kill], 0),
    (Planted::ParityUntested, &[Erasure], &[WrongCodec], 0),
    (Planted::ListsCombined, &[Erasure], &[WrongCodec, WrongParity, Kill], 1),
    (Planted::DropAtWriteQuorum, &[Erasure], &[Kill], 2),
    (Planted::ConfirmAnyPiece, &[Erasure], &[Kill], 0),
    (Planted::CollectsWantedOnly, &[Erasure, Collection], &[Partition], 0),
    (Planted::OnlyHomesCounted, &[Plain, BudgetSpent], &[ShiftingOutage, Partition], 86),
    (Planted::EarlierRemovalForgotten, &[Erasure, DeadMember, BudgetSpent], &[SlowDisk], 2),
    (Planted::TwoFragmentsOnOneDisk, &[FiveCopies], &[ShiftingOutage], 2),
    (Planted::FragmentStandInIgnoresHosts, &[FiveCopies, Hosts], &[HostPowerCut, Kill], 27),
    (Planted::FallbackNeedsThreeHosts, &[FiveCopies, BudgetSpent], &[HostCutOff], 2),
    (Planted::FillingWaitsForThree, &[FiveCopies, BudgetSpent], &[Kill], 25),
    (Planted::AutopilotWaitsWhileJoint, &[FiveCopies, Members, BudgetSpent], &[Kill], 3),
    (Planted::HalfWrites, &[Hosts, BudgetSpent], &[Kill], 1),
    (Planted::SegmentsMovedAside, &[Erasure, Rollback], &[Kill], 0),
    (Planted::OldRowsMerged, &[Plain, Rollback], &[Kill], 0),
    (Planted::AbsentQuorumIgnored, &[Plain, LongAbsence], &[Reorder], 7),
    (Planted::TooFewHomesReached, &[Plain, LongAbsence], &[Reorder], 11),
    (Planted::HintedPartsUnasked, &[Plain, LongAbsence], &[Reorder], 14),
    (Planted::DepartureIgnored, &[Plain, LongAbsence], &[Reorder], 0),
    (Planted::DamageTakenForCrash, &[Rounds], &[RowsLost], 14),
    (Planted::MissingSegmentUnnoticed, &[Erasure, BudgetSpent], &[PiecesLost], 7),
    (Planted::SingleCopyUnaccepted, &[Witness], &[Kill], 0),
];

#[must_use]
pub fn hunted_faults() -> Vec<Planted> {
    HUNTS.iter().map(|(fault, ..)| *fault).collect()
}

/// The seed that caught a fault when the table was last updated.
#[must_use]
pub fn recorded_seed(fault: Planted) -> Option<u64> {
    HUNTS.iter().find(|(of, ..)| *of == fault).map(|(.., seed)| *seed)
}

/// Writes a seed into this source file. The working directory must be the root of the repository.
///
/// # Errors
///
/// If the file cannot be read or written.
pub fn record_seed(fault: Planted, seed: u64) -> std::io::Result<()> {
    std::fs::write(file!(), with_seed(&std::fs::read_to_string(file!())?, fault, seed))
}

fn with_seed(source: &str, fault: Planted, seed: u64) -> String {
    let row_start = format!("    (Planted::{fault:?},");
    let renewed = |line: &str| match line.rsplit_once(' ') {
        Some((factors, _)) if line.starts_with(&row_start) => format!("{factors} {seed}),\n"),
        _ => format!("{line}\n"),
    };
    source.lines().map(renewed).collect()
}

/// Forces on what a hunted fault needs, and everything else off.
#[must_use]
pub fn forced_for(fault: Planted) -> Forced {
    let Some((_, features, faults, _)) = HUNTS.iter().find(|(of, ..)| *of == fault) else {
        return Forced::default();
    };
    let nothing = Factor::all().fold(Forced::default(), Forced::without);
    let with_features = features.iter().copied().fold(nothing, Forced::with);
    faults.iter().copied().fold(with_features, Forced::with)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_finds_every_row_and_changes_only_its_seed() {
        let source = include_str!("recorded_seeds.rs");
        for (fault, .., seed) in HUNTS {
            assert_eq!(with_seed(source, *fault, *seed), source);
            assert_ne!(with_seed(source, *fault, seed + 1), source, "{fault:?}");
        }
    }
}

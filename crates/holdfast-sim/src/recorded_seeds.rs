//! For each planted fault that `--planted` hunts, the first seed that catches it.
//!
//! Replaying that seed proves as much as finding it again, and costs two runs instead of hundreds.
//! A change of the nodes or the workload may give a seed another run. The hunt then searches as if
//! there were no table, and prints the line to put here.

use holdfast_core::types::planted::Planted;

const SEEDS: &[(Planted, u64)] = &[
    (Planted::LivesLeftOut, 1),
    (Planted::SecondPassLeftOut, 1),
    (Planted::AnswerBeforeOwnSync, 0),
    (Planted::DotsWithoutContexts, 4),
    (Planted::RequestIdIgnored, 0),
    (Planted::ClaimLeftOut, 4),
    (Planted::GatewayGrantsLate, 200),
    (Planted::HintStruckOffUnseen, 11),
    (Planted::HintGivenUp, 81),
    (Planted::SiblingDropped, 0),
    (Planted::DamagedIsAbsent, 0),
    (Planted::StandInCountsBesideHome, 2),
    (Planted::StandInOnCountedHost, 13),
    (Planted::DeadUnasked, 10),
    (Planted::GateLeftOut, 28),
    (Planted::TombstonesTimed, 456),
    (Planted::PresentLifeForgotten, 10),
    (Planted::AbandonedKept, 2),
    (Planted::WrittenWhileReadUncounted, 4),
    (Planted::DigestOmitsSiblings, 32),
    (Planted::ClockOffCoordinates, 5),
    (Planted::OldCopyUnnoticed, 92),
    (Planted::LostDiskAnswers, 93),
    (Planted::RefutationLeftOut, 0),
    (Planted::HearsayBelieved, 269),
    (Planted::RowsNotLoaded, 0),
    (Planted::RemountTakenForKill, 275),
    (Planted::MajorityOfOne, 0),
    (Planted::ProposalLeftUnfinished, 4),
    (Planted::StandInVotes, 2),
    (Planted::RefusalWithoutAccept, 1),
    (Planted::AnswerBeforeCommit, 9),
    (Planted::VoteWithoutRegisters, 98),
    (Planted::ReceiptsIgnored, 0),
    (Planted::ClosedBucketTakesWrites, 1),
    (Planted::OneQuorumWhenJoint, 0),
    (Planted::QuorumOfOutdatedN, 12),
    (Planted::NewCopiesNotFilled, 30),
    (Planted::SettledBeforeFilled, 10),
    (Planted::OlderStampTaken, 1),
    (Planted::CoordinatorKeepsOldHomes, 0),
    (Planted::DroppedUnconfirmed, 11),
    (Planted::HintsNotRedirected, 11),
    (Planted::GoodbyeAfterFailure, 28),
    (Planted::VersionIdIgnoresContent, 0),
    (Planted::VersionsMergedByContext, 110),
    (Planted::VersionNotLifted, 4),
    (Planted::StaleSettingsAccepted, 0),
    (Planted::VersionPartsUnnamed, 1),
    (Planted::AmendmentLostInMerge, 0),
    (Planted::MarkerCollected, 1),
    (Planted::MarkersLookEmpty, 4),
    (Planted::NewestNameBelieved, 6),
    (Planted::CodeOutsideLayout, 274),
    (Planted::AckAtK, 0),
    (Planted::FragmentsCountAsCopies, 0),
    (Planted::FragmentsCountedWithoutHosts, 5),
    (Planted::RebuiltBlockUnchecked, 8),
    (Planted::ParityUntested, 13),
    (Planted::ListsCombined, 8),
    (Planted::DropAtWriteQuorum, 1),
    (Planted::ConfirmationsKept, 35),
    (Planted::ConfirmAnyPiece, 0),
    (Planted::CursorAdvancesEarly, 5),
    (Planted::CollectsWantedOnly, 1),
];

/// The seed that caught a fault when the table was last updated.
#[must_use]
pub fn recorded_seed(fault: Planted) -> Option<u64> {
    SEEDS.iter().find(|(of, _)| *of == fault).map(|(_, seed)| *seed)
}

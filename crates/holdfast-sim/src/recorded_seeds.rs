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
    (Planted::HintStruckOffUnseen, 13),
    (Planted::HintGivenUp, 81),
    (Planted::SiblingDropped, 0),
    (Planted::DamagedIsAbsent, 0),
    (Planted::StandInCountsBesideHome, 2),
    (Planted::DeadUnasked, 10),
    (Planted::GateLeftOut, 28),
    (Planted::TombstonesTimed, 30),
    (Planted::PresentLifeForgotten, 10),
    (Planted::AbandonedKept, 2),
    (Planted::WrittenWhileReadUncounted, 4),
    (Planted::DigestOmitsSiblings, 32),
    (Planted::ClockOffCoordinates, 5),
    (Planted::OldCopyUnnoticed, 13),
    (Planted::LostDiskAnswers, 93),
    (Planted::RefutationLeftOut, 0),
    (Planted::HearsayBelieved, 269),
    (Planted::RowsNotLoaded, 0),
    (Planted::MajorityOfOne, 2),
    (Planted::ProposalLeftUnfinished, 4),
    (Planted::StandInVotes, 2),
    (Planted::RefusalWithoutAccept, 1),
    (Planted::AnswerBeforeCommit, 9),
    (Planted::ReadIgnoresProposals, 668),
    (Planted::VoteWithoutRegisters, 98),
    (Planted::ReceiptsIgnored, 0),
    (Planted::ClosedBucketTakesWrites, 1),
    (Planted::OneQuorumWhenJoint, 0),
    (Planted::QuorumOfOutdatedN, 12),
    (Planted::NewCopiesNotFilled, 30),
    (Planted::SettledBeforeFilled, 11),
    (Planted::OlderStampTaken, 1),
    (Planted::CoordinatorKeepsOldHomes, 0),
    (Planted::DroppedUnconfirmed, 1),
    (Planted::HintsNotRedirected, 11),
    (Planted::GoodbyeAfterFailure, 28),
    (Planted::VersionIdIgnoresContent, 0),
    (Planted::VersionsMergedByContext, 50),
    (Planted::VersionNotLifted, 4),
    (Planted::StaleSettingsAccepted, 0),
    (Planted::VersionPartsUnnamed, 1),
    (Planted::AmendmentLostInMerge, 0),
    (Planted::MarkerCollected, 1),
    (Planted::MarkersLookEmpty, 2),
    (Planted::NewestNameBelieved, 5),
    (Planted::CopyAtPresentTime, 0),
    (Planted::CopyAtSourceTime, 0),
    (Planted::ImportedSiblingKept, 1),
    (Planted::ClientDeletionCollected, 1),
    (Planted::RemovalUnmarked, 0),
    (Planted::ImportNotFenced, 0),
    (Planted::HintTakesCopy, 74),
    (Planted::CopyGetsNewId, 0),
    (Planted::CopyBelieved, 0),
    (Planted::RemovalUntold, 0),
    (Planted::RemovalBeforeCopy, 4),
    (Planted::ListingBelieved, 0),
];

/// The seed that caught a fault when the table was last updated.
#[must_use]
pub fn recorded_seed(fault: Planted) -> Option<u64> {
    SEEDS.iter().find(|(of, _)| *of == fault).map(|(_, seed)| *seed)
}

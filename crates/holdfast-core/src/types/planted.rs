//! Faults that can be planted to prove that the simulator's checkers see them. Each is one line
//! away from a plausible implementation.
//!
//! Without the cargo feature `planted`, which only holdfast-sim enables, [`Planted::is`] is always
//! false and the compiler removes the faults.

/// A fault, with the rule that it breaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    /// Q5: a step reads its rows without loading them first.
    RowsNotLoaded,
    /// Q5: a step takes the rows of any other scan for its own.
    ScansLookAlike,
    /// Q6: one home and an empty stand-in answer a read, whatever that home has missed.
    OutdatedHomeBelieved,
    /// Q3: R homes answer a read alone, although they have just returned.
    ReturnedHomesSuffice,
    /// Q3: a read does without a slow home, although the stand-in with the only other copy is down.
    AbsentStandInIgnored,
    /// Q6: a minority serves a former home's row as if it had been written on its side, or a hint that is older.
    FormerRowTakenForHint,
    /// Q6: a spare that coordinates a put keeps its copy where no read looks.
    SpareCopyHidden,
    /// H4: rounds, completions and puts beside a frozen home leave no hint.
    MissedWriteNotHinted,
    /// Q2: a write waits for a stand-in whose disk hangs, although another member could take its place.
    HungStandInKept,
    /// Q2: every request that passes a fixed timeout is replaced or carried out again, however busy all disks are.
    FixedTimeouts,
    /// Q2: a read joins one that began before its chunk was written.
    ReadJoinedAcrossWrite,
    /// Q7: reads and forwarded puts go to the first home, however far away it is.
    DistanceIgnored,
    /// Z1: timeouts keep running while a message is queued for a slow link, so the message is resent endlessly.
    TransitIgnored,
    /// Z2: a stand-in beside the coordinator completes a quorum, although another zone can be reached.
    AcknowledgedInOneZone,
    /// K6: a write avoids a slow stand-in, although the quorum then lacks a host.
    SlowHostAvoided,
    /// B1: a deleted bucket has the default number of copies once its name is used again.
    PastCopiesForgotten,
    /// G3: no home notes the tombstones of a deleted bucket whose name is used again.
    PastTombstonesKept,
    /// J2: the sweep judges the deadlines of uploads and chunks by its own clock alone.
    SweptByOwnClock,
    /// D10: every sweep asks all homes about every chunk.
    SweepRepeatsItself,
    /// D10: a piece that is written after its deadline does not lower the stored mark.
    LatePieceUnswept,
    /// D10: a part that only an open upload names is not swept again.
    UploadedPartSweptOnce,
    /// D10: a chunk that a sweep has found in an object is never asked about again.
    SweptNeverRechecked,
    /// A2: a change of one chunk drops the sums of its whole partition.
    ChunkSumsDropped,
    /// A2: a removed chunk stays in its sum.
    RemovedChunkCounted,
    /// A2: a write is added to a sum that was read while the write was under way.
    ChunkCountedTwice,
    /// T5: half of a machine acknowledges writes with fewer than W copies.
    HalfWrites,
    /// T5: half of a machine answers for a key whose proposal the other half may have committed.
    HalfIgnoresProposals,
    /// T6: of two halves that have both taken over, the one with the lower era gives up its disks.
    HigherEraWins,
    /// L2: an empty disk replaces its predecessor although another member is away too.
    SuccessorIgnoresOthers,
    /// T1: the budget counts lost members only among the homes of one partition.
    OnlyHomesCounted,
    /// T1: the budget forgets a removed member before its pieces are rebuilt.
    EarlierRemovalForgotten,
    /// T1: a raised W counts as soon as its layout is settled.
    RaisedQuorumCountsEarly,
    /// T1: a member reports its handover although a chunk has too few copies, because the other homes are down.
    HandoverSkipsAbsentHomes,
    /// T1: without codes, a wiped disk counts again before it has its chunks.
    RefillEndsWithRows,
    /// T1: a refilled disk counts in the budget before it has synced the end of its refill.
    RefillEndsUnsynced,
    /// E8: a refill ends without the members that are down.
    RefillSkipsAbsentMembers,
    /// E8: a member that cannot read the chunks that a refill lacks does not count as damaged.
    UnreadableChunksForgotten,
    /// R5: removals ignore the known damage of other members.
    DamageUncounted,
    /// R5: a restart forgets that the disk has damage.
    RestartForgetsDamage,
    /// E6: without codes, a home confirms a copy that it knows to be damaged.
    DamagedCopyConfirmed,
    /// R6: a member does not tell a salvage that it has erased a tombstone.
    ErasureNotRecalled,
    /// E8: a refill ends although hints, strays or the chunks of a draining member have not reached their homes.
    RefillSkipsUndelivered,
    /// E8: a refill also waits for the hints of writes that came long after the loss.
    RefillAwaitsLaterHints,
    /// E8: a refill takes a member that is down for one without hints, because its last gossip said so.
    RefillTrustsOldGossip,
    /// E5, K5: a rebuild makes two pieces at once, surveys for each, and is throttled by the bytes that it reads.
    SlowRebuild,
    /// L5: all members hand over one partition after the other, in the same order.
    PartitionsWalkedInOrder,
    /// G4: a removal assumes that refilling members hold their copies.
    RemovalTrustsRefillingMembers,
    /// T4: neither the autopilot nor a swapped disk acts in a joint layout.
    AutopilotWaitsWhileJoint,
    /// T4: a layout settles although only their host covers some dead disks that it keeps.
    HostReplacedPiecemeal,
    /// T4: the removal of a disk does not settle while another disk of its host is refilling.
    SettlingWaitsForRefill,
    /// D2: every dot of an actor has the same life, whatever the disk has forgotten.
    LivesLeftOut,
    /// D4: a write without a context is not written again above what the homes showed.
    SecondPassLeftOut,
    /// Q1 and D2: a write is answered before the coordinator's own sync, and an unclean start
    /// begins no new life.
    AnswerBeforeOwnSync,
    /// D4: a home shows the dots that it held, without the context that covers what they had
    /// replaced.
    DotsWithoutContexts,
    /// D7: a retry is taken for a new write.
    RequestIdIgnored,
    /// D7: a home does a forwarded write without asking for a lease.
    ClaimLeftOut,
    /// D7: a gateway grants a lease for a write that it has given to another home.
    GatewayGrantsLate,
    /// H3: a home's confirmation of an older hint removes a newer one.
    HintStruckOffUnseen,
    /// H3: a hint that is not confirmed in time is given up.
    HintGivenUp,
    /// D3: a merge keeps only the newest sibling.
    SiblingDropped,
    /// Q3: a copy that cannot be read is taken for one that does not exist.
    DamagedIsAbsent,
    /// Q1: a stand-in and the home that it stands in for both count.
    StandInCountsBesideHome,
    /// K6: a stand-in counts although another copy lies on its host.
    StandInOnCountedHost,
    /// D10: a body is collected because one home no longer names it. The other homes are not asked.
    DeadUnasked,
    /// G1: garbage is collected at once, though a hint may name it.
    GateLeftOut,
    /// X1: a new body is collected although the absent members may be taking writes among themselves.
    AbsentQuorumIgnored,
    /// X1: a body is collected although a home that can be reached has not heard of its replacement.
    ReplacementUnconfirmed,
    /// X1: a body is collected although too few homes can be reached to outvote the absent ones.
    TooFewHomesReached,
    /// X1: a body is collected although a hint names it.
    HintedPartsUnasked,
    /// X1: a body is collected although it was committed while the absent member was leaving.
    DepartureIgnored,
    /// X1: a repeated completion leaves the earlier comparisons with its coordinator valid.
    RepeatedCompletionTrusted,
    /// X1: a body counts as new although the absent member knew parts of its upload.
    EarlyPartsIgnored,
    /// X1: a member that returns is not told which chunks were removed meanwhile.
    OwedRemovalsForgotten,
    /// X2: garbage waits for its readers even if the disks are full.
    FullDiskWaits,
    /// G3: tombstones are removed after some time, whatever the other homes hold.
    TombstonesTimed,
    /// G2: a message is accepted however old it is.
    MessagesNeverDie,
    /// G3: a node that has forgotten a deletion writes below its ticks, so a copy of the deletion
    /// that is left somewhere hides the new write.
    DoomedByTombstone,
    /// D3: a record forgets lives that go on.
    PresentLifeForgotten,
    /// D10: bodies that never became a sibling are not looked for.
    AbandonedKept,
    /// A2: writes are not counted while the disk is read through for the first time.
    WrittenWhileReadUncounted,
    /// A1: the digest that homes compare covers only the newest sibling.
    DigestOmitsSiblings,
    /// S4: a node whose clock is off coordinates writes.
    ClockOffCoordinates,
    /// S1: a member that knows of later starts of a disk does not say so.
    OldCopyUnnoticed,
    /// T7: the pieces of an old copy go aside with its rows.
    SegmentsMovedAside,
    /// T7: an old copy keeps its records, too.
    OldRowsMerged,
    /// T7: a disk that gives up takes its old records although a sound home is left.
    OldRecordsBesideSoundHome,
    /// T7: a rolled-back disk that has given up counts as a sound home for the others.
    FellowCountsAsSound,
    /// S2: a node that lost its disk answers for it at once.
    LostDiskAnswers,
    /// F2: a node does not refute a suspicion.
    RefutationLeftOut,
    /// F3: a node believes that a member is down because one other node says so.
    HearsayBelieved,
    /// C1: one home is enough for a round.
    MajorityOfOne,
    /// C1: a promise is answered before it is synced.
    PromiseNotSynced,
    /// C1: a node issues the ballots of an earlier run again.
    BallotReused,
    /// C1: a round ignores the proposals that homes have accepted.
    ProposalLeftUnfinished,
    /// C1: the next member votes in place of a home that is down.
    StandInVotes,
    /// C2: the sibling of a round has the actor and life of its coordinator.
    RoundUsesOwnActor,
    /// C3: a failed condition is told right after the prepare.
    RefusalWithoutAccept,
    /// C3: clients are answered as soon as the proposal is chosen.
    AnswerBeforeCommit,
    /// C4: a slow plain put writes once more above the round that has replaced it.
    PutRisesAboveRound,
    /// C5: a home answers a strict read while it has an unfinished proposal.
    ReadIgnoresProposals,
    /// C6: a home votes although it has lost its disk.
    VoteWithoutRegisters,
    /// C6: a home replaces an acceptor state while coordinators still count the votes that it has lost.
    RejoinWithoutWait,
    /// C7: a tombstone is collected although its key has an acceptor state.
    TombstoneBesideRegister,
    /// C8: a round takes a retry for a new write.
    ReceiptsIgnored,
    /// B5: homes take objects for a bucket that is being deleted.
    ClosedBucketTakesWrites,
    /// L2: a member votes for a layout although it has lost its disk.
    LostDiskChoosesLayout,
    /// L3: a request in a joint layout needs only the new homes.
    OneQuorumWhenJoint,
    /// A request keeps the R and W of its bucket's former N (rule B2).
    QuorumOfOutdatedN,
    /// A bucket's N changes without copying its rows (rules B2, L5).
    NewCopiesNotFilled,
    /// L3: a layout is settled before the new homes are filled.
    SettledBeforeFilled,
    /// L3: what a home has copied in an earlier change counts in this one.
    FillKeptAcrossLayouts,
    /// L4: a home serves a request of an older layout.
    OlderStampTaken,
    /// L4: a coordinator goes on with the homes of the layout in which it began.
    CoordinatorKeepsOldHomes,
    /// L5: new homes copy no acceptor states.
    RegistersNotMoved,
    /// L5: a former home drops what the present homes have not confirmed.
    DroppedUnconfirmed,
    /// H2: hints stay owed to the homes of an older layout.
    HintsNotRedirected,
    /// S2: a lost disk is trusted again while the next layout is being chosen.
    LostDiskIgnoresChoice,
    /// G3: tombstones are collected while former homes still hold rows.
    CollectedBesideFormerHomes,
    /// D6: an expiry takes its tick from the clock.
    ExpiryAtPresentTime,
    /// D10: garbage that was noted by a clock that was ahead waits for that time.
    GarbageFromFutureKept,
    /// L5: a chunk that reaches a former home after its handover stays there.
    LateChunkKept,
    /// K2: a node whose disk has failed says goodbye.
    GoodbyeAfterFailure,
    /// K3: after its disk has failed, a node trusts that the kernel has kept what was not synced.
    RemountTakenForKill,
    /// D6: an expiry takes the tick after the highest one that its job has read.
    ExpiryAboveReadTick,
    /// J1: R answers count as evidence, even those of one outdated home and an empty stand-in.
    SloppyQuorumIsEvidence,
    /// D7: the last home's refusal is reported as *nothing changed*, although an earlier home had the write.
    RefusalHidesEarlierAttempt,
    /// D7: a home does not renew the lease of a write that is still in flight.
    LeaseNotRenewed,
    /// D7: a node does not remember which writes were replaced.
    ReplacedWritesForgotten,
    /// D7: a slow blind write makes its second pass although it has been replaced.
    SecondPassAfterReplacement,
    /// D7: the retry of a replaced write returns the coordinator's whole context.
    SettledWithWholeContext,
    /// D7: the retry of a replaced write with a context returns a context that covers its own dot.
    SettledWithOwnDot,
    /// D4: the retry of a replaced blind write succeeds beside a sibling that it should have replaced.
    SettledBesideSibling,
    /// D7: a write does not cover the attempts that other homes have made at it.
    AttemptsNotCovered,
    /// D7: a write covers an earlier attempt by its dot, and so all earlier dots of that life.
    AttemptCoveredByDot,
    /// D7: the entry for the attempts of one forwarding also covers the later retries of its client.
    RetryCoveredAsAttempt,
    /// D4: a home that holds only an earlier attempt at a write does not show its context.
    AttemptNotShown,
    /// D4: a home that has merged an earlier attempt away does not show its context.
    MergedAttemptNotShown,
    /// D7: a retry claims neither the earlier attempts nor what its write has replaced.
    RetryClaimsOnlyItsDot,
    /// D7: a retry does not claim what its write has replaced.
    RetryOmitsWhatItReplaced,
    /// D4: no pass follows the second one, even if stand-ins helped to meet the first.
    PassMetByStandInsIsLast,
    /// D2: a write fails although the home that it needs is about to repair its copy.
    RepairNotAwaited,
    /// D9: a repeated completion does not close the upload on its coordinator's disk.
    RetryLeavesUploadOpen,
    /// D9: the row of an outdated home replaces the damaged row of a completed upload.
    DamagedUploadReopened,
    /// L6: a node stores rows of uploads although it is not one of their homes.
    UploadRowsKeptByAnybody,
    /// L6: only the owner of a position on the Chord ring tells a gateway the homes.
    RouteOnlyFromOwner,
    /// H1: a coordinator counts as a stand-in for a home that its hint does not name.
    HintNamesFirstHomeOnly,
    /// H3: a chunk that is still being written is taken for one that was never stored.
    ChunkInWritingStruckOff,
    /// H3: a stand-in tries for ever to deliver a damaged chunk.
    DamagedChunkStaysOwed,
    /// Scrub: a chunk repair that could not ask every member is retried as late as one that could.
    ChunkRetryIgnoresAbsence,
    /// D2: a repair takes a home that cannot answer yet for one that has nothing.
    AbstentionIsAbsence,
    /// D3: the repair of a body replaces the record instead of merging it.
    RepairOverwritesRecord,
    /// Scrub: a repaired row and its corrected count are written in two batches.
    CountCorrectedLater,
    /// Scrub: a node does not look for the damaged rows that make a count a guess.
    OtherDamageNotSought,
    /// Scrub: a node reports a count that it has guessed.
    GuessedCountReported,
    /// B3: a damaged entry of the registry waits for the next scrub.
    DamagedEntryLeftToScrub,
    /// B3: a damaged entry of the registry is requested only when a member connects.
    DamagedEntryRequestedOnce,
    /// B3: an entry of the registry is not read after its body was repaired.
    RepairedEntryNotRead,
    /// B3: a node that cannot list its registry compares no more often than usual.
    CutRegistryComparedRarely,
    /// B3: a damaged entry that other damage had hidden is not requested.
    HiddenEntryNotRequested,
    /// B3: a node assumes the default N for a bucket whose entry it cannot read.
    ForgottenBucketHasDefaultN,
    /// S2: a node that refills its disk waits for others to send the rows of uploads.
    UploadRowsNotFetched,
    /// S2: a node on a new disk uses the operation ids of its old disk again.
    OperationIdsRepeat,
    /// F2: a node on a new disk keeps the generation under which its old disk was known.
    OldGenerationKept,
    /// F2: a member does not tell a node of a generation that it knows only from facts.
    GenerationOfFactsUntold,
    /// G3: a collection removes the note of a tombstone that was written during the gate.
    NewTombstoneCrossedOff,
    /// G3: a home does not confirm that a life is over which a power cut has ended.
    EndedLifeKept,
    /// G3: a home cannot remove a closed upload whose row was damaged after it had confirmed it.
    DamagedUploadNotErased,
    /// G1: a collection leaves the gate when it opens for the first collection of the pass.
    GateOfEarlierCollection,
    /// G1: after the gate, a collection takes whatever its notes stand for by then.
    UnconfirmedPassesGate,
    /// V1: the id of a version depends on the request id alone.
    VersionIdIgnoresContent,
    /// V2: a home merges the records of a version by their contexts.
    VersionsMergedByContext,
    /// V3: a put skips its second pass, so it may rank below an older version that has a higher tick.
    VersionNotLifted,
    /// V3: a put ignores the ticks of removed versions when it chooses its own.
    RemovedTicksForgotten,
    /// V4: a write is accepted although versioning has changed since its settings were read.
    StaleSettingsAccepted,
    /// V5: garbage collection considers only the null version's references to chunks.
    VersionPartsUnnamed,
    /// V6: a merge ignores the amendments of a sibling that the home already has.
    AmendmentLostInMerge,
    /// V7: a round passes on the receipts of the last commit without its versions.
    LastCommitNotPassedOn,
    /// V7: the second pass of a put can still raise a version that a conditional write has matched.
    FoundVersionRises,
    /// V8: a round writes a removal for a version that no home has reported.
    UnreadVersionRemoved,
    /// V8: a round judges retention by its coordinator's clock.
    LockJudgedByOwnClock,
    /// V8: a plain removal replaces a locked version.
    RemovalBeatsLock,
    /// V9: a lifecycle job's marker takes the tick after that of the expired version, so it can hide a concurrent put.
    MarkerAtNextTick,
    /// V10: markers are collected like removals.
    MarkerCollected,
    /// V10: a removal is collected although an unfinished proposal names its version.
    RemovalCollectedBesideProposal,
    /// V11: the deletion of a bucket looks only for current versions.
    MarkersLookEmpty,
    /// Q4: the deletion of a bucket takes a short page without entries for the end of the listing.
    ShortPageLooksEmpty,
    /// X3: a listing shows an outdated home's row, although another home has skipped the tombstone of that key.
    SkippedTombstonesMaskNothing,
    /// V3: a get returns the newest version that any node reports, without checking for its removal on other nodes.
    NewestNameBelieved,
    /// M1: a copy takes its tick from the clock.
    CopyAtPresentTime,
    /// M1: a copy takes the source's time as its tick.
    CopyAtSourceTime,
    /// M2: an imported sibling stays beside a higher one.
    ImportedSiblingKept,
    /// M3: a client's tombstone is collected while its bucket has a source.
    ClientDeletionCollected,
    /// M3: a client's plain removal looks like that of a copy.
    RemovalUnmarked,
    /// M3: a client's removal leaves that of a copy as it is, which is then collected.
    RemovalLeftToCopy,
    /// M4: an import ends without refusing the copies that began earlier.
    ImportNotFenced,
    /// M4: stand-ins take a copy.
    HintTakesCopy,
    /// M4: the last pass of an import asks only R homes.
    LastPassAsksQuorum,
    /// M4: a copy is taken although its settings say that the bucket has no source.
    CopyWithoutSource,
    /// M5: each copy of a version gets a new id.
    CopyGetsNewId,
    /// M6: a get serves a copy without asking the source.
    CopyBelieved,
    /// M6: a get does not tell that a client has removed a version.
    RemovalUntold,
    /// M6: a client removes a version without copying its key first.
    RemovalBeforeCopy,
    /// M7: a copy removes what the source's listing lacks, without asking for it.
    ListingBelieved,
    /// M7: a copy may bypass governance retention.
    CopyBypassesGovernance,
    /// V8: a copy replaces a null version that a client has locked since the copy read it.
    CopyReplacesLockedNull,
    /// M11: a whole read asks only the holders of hints that gossip has reported.
    HoldersKnownByGossip,
    /// M11: a read counts as whole although the stand-ins that hold a write are silent.
    SilentStandInIgnored,
    /// M11: a whole read asks the homes before the stand-ins, so a handoff can pass between the two.
    HomesAskedBeforeStandIns,
    /// M12: a replica ranks a null version by its arrival, so an old put can follow its own deletion.
    ReadTimeIgnored,
    /// M12: a replica does not store the deletion of a version that it lacks.
    AbsentDeletionUnwritten,
    /// M14: a received null version leaves the value of a client beside it, as a sibling.
    ClientValueKept,
    /// M12: the job drops an entry after a plain read, which may lack the write.
    EntryDroppedUnread,
    /// M12: a job drops its entries although another node is sending, too.
    OtherJobIgnored,
    /// M12: a pass deletes at the target what the origin lacks.
    SurplusDeleted,
    /// M12: the removal of a marker reaches a replica only if the rule sends removals.
    MarkerRemovalUnsent,
    /// M12: a replica does not reorder a version that has had a lock.
    LockedVersionNotMoved,
    /// M12: the lifting of a hold is not sent once its version is gone.
    LiftedHoldSkipped,
    /// J3 and M12: versions expire before they are sent, and the entry of a marker that is gone is skipped.
    ExpiredMarkerSkipped,
    /// J3: a version expires before it is sent.
    UnsentVersionExpires,
    /// As in release 0.3.0, one member expires a whole bucket without checkpoints, and every worker measures quotas.
    WorkNotShared,
    /// Q3, Q6 and H4 together, as in release 0.3.0: any R nodes answer a read, and rounds leave no hint.
    AnyQuorumAnswers,
    /// J1, as in release 0.3.0: a job judges by such a read, and its expiry has no condition.
    ExpiryByPlainRead,
    /// V9: an expiry by tags is written although the tags have changed since its read.
    ExpiryIgnoresRetag,
    /// J2: a job deletes by its own clock, whatever the other hosts and the stored time say.
    OwnClockTrusted,
    /// J4: a move deletes any source that has the ETag of the one that it has copied.
    MoveDeletesByEtag,
    /// J4: a move that may replace its target copies by a plain write.
    MoveCopiesWithoutRound,
    /// E1: a home confirms and makes pieces for a member that has another layout.
    CodeOutsideLayout,
    /// E2: fragment i follows rank i of the preference list.
    SlotsByRank,
    /// E3: a write is acknowledged once k fragments are synced.
    AckAtK,
    /// E3: a write that falls back counts the fragments that are synced as copies.
    FragmentsCountAsCopies,
    /// E3: a home stores a fragment for a coordinator with an older layout, which counts it.
    WriteWithOlderStamp,
    /// E3: a write counts its fragments without regard to their hosts and zones.
    FragmentsCountedWithoutHosts,
    /// T2: a hidden bucket is taken for one with its own quorums, and keeps N=3 when the default is raised.
    HiddenBucketKeepsThree,
    /// T2: new homes are also filled for N=3, which no bucket has.
    FillingWaitsForThree,
    /// T2: a quorum with stand-ins needs three hosts if three of five homes do.
    HostsUncapped,
    /// T3: the copies of a chunk are counted as three of three homes.
    FallbackNeedsThreeHosts,
    /// T3: a member that has a fragment of the stripe takes that of an absent home as well.
    TwoFragmentsOnOneDisk,
    /// T3: a fragment on a stand-in counts as if it lay on the host of its home.
    FragmentStandInIgnoresHosts,
    /// E4: a rebuilt block is served without a look at its checksum.
    RebuiltBlockUnchecked,
    /// E4: new parity is stored without its test.
    ParityUntested,
    /// E4: pieces are combined, and confirm each other, although their checksums differ.
    ListsCombined,
    /// E5: comparisons count and restore the copies of a coded chunk.
    StrayCopiesRepaired,
    /// E6: a stray is dropped once k + W - 1 homes have confirmed.
    DropAtWriteQuorum,
    /// E6: a fragment is dropped once its new home has it.
    DropWhenOwnPieceMoved,
    /// E6: confirmations of an earlier layout still count.
    ConfirmationsKept,
    /// E6: a home confirms a piece that it is still writing.
    ConfirmUnsynced,
    /// E6: a home confirms a piece that it is removing.
    ConfirmWhileDropping,
    /// E6: a home confirms whichever piece of the chunk it holds.
    ConfirmAnyPiece,
    /// E6: a slot without a member counts as confirmed.
    EmptySlotConfirms,
    /// E6: a stray piece shuts the gate, as a hint does.
    StraysShutGate,
    /// E7: a chunk is short after one survey.
    OneSurvey,
    /// E7: the answers to a survey may come from different layouts.
    SurveyAcrossLayouts,
    /// E7: a member that is writing a piece answers a survey as if it were not.
    SurveyIgnoresArrivals,
    /// E7: a short chunk that no version names holds up the handover.
    ShortStripeAwaited,
    /// E8: a member reports its handover although other homes of its stripes have not confirmed.
    ReportWithoutOtherHomes,
    /// E8: a member walks its chunks while a piece of an earlier layout is on its way to its disk.
    ReportWhileArriving,
    /// E8: a removal counts gone members among the first N homes only.
    RemovalCountsNHomes,
    /// E9: a conversion takes its next step before all members have handed over.
    CursorAdvancesEarly,
    /// D10: a collection removes only the piece that the layout wants on a member.
    CollectsWantedOnly,
    /// R1: a store takes a damaged journal for a torn tail, and goes on without the batches behind the damage.
    DamageTakenForCrash,
    /// R2: a start does not notice that a segment is missing, so the index still names its pieces.
    MissingSegmentUnnoticed,
}

impl Planted {
    #[must_use]
    #[allow(clippy::missing_const_for_fn, reason = "const only when the feature is off")]
    pub fn is(self, planted: Option<Self>) -> bool {
        if cfg!(feature = "planted") {
            planted.is_some_and(|planted| planted == self || planted.includes(self))
        } else {
            false
        }
    }

    /// A fault of an earlier release may need several lines.
    const fn includes(self, part: Self) -> bool {
        matches!(
            (self, part),
            (
                Self::AnyQuorumAnswers | Self::ExpiryByPlainRead,
                Self::OutdatedHomeBelieved | Self::ReturnedHomesSuffice | Self::MissedWriteNotHinted
            ) | (Self::ExpiryByPlainRead, Self::ExpiryIgnoresRetag)
                | (Self::SlowRebuild, Self::PartitionsWalkedInOrder)
                | (Self::ExpiredMarkerSkipped, Self::UnsentVersionExpires)
        )
    }
}

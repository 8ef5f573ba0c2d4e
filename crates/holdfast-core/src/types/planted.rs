//! Bugs that the simulators can switch on, to prove that a test would notice them. Each is one line
//! away from a plausible implementation.
//!
//! A switch sits in the very condition that a reader must verify, so only two kinds of fault may be planted:
//!
//! - A fault that proves a checker. A simulator lists it with a seed that must catch it, in `recorded_seeds.rs`
//!   or in the `PLANTED` of a job's workload.
//! - A fault that makes the product drop or overwrite data. A scripted story must fail with it, so that
//!   the story cannot go blind unnoticed.
//!
//! Any other bug gets a story without a switch.
//!
//! Without the cargo feature `planted`, which only the simulators and tests enable, [`Planted::is`] is always
//! false and the compiler removes the faults.

/// A fault. Its comment names the rule that it breaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    // Random seeds must catch the following faults.
    /// Bug against Q5: A step reads rows that have not been loaded into memory.
    RowsNotLoaded,
    /// Bug against Q6: One home and an empty stand-in answer a read, although that home has missed writes.
    OutdatedHomeBelieved,
    /// Bug against Q6: A read without a quorum of homes answers, although the silent homes have no observer.
    ObserversNotNeeded,
    /// Bug against C1: A commit lowers a home's promise to the ballot of that commit.
    PromiseLoweredByCommit,
    /// Bug against G1: The gate looks only for new hints, and ignores those that a member already holds.
    HeldHintsPassGate,
    /// Bug against C1: A home confirms a repeated accept before it has synced the first one.
    RepeatedAcceptUnsynced,
    /// Bug against C8: A round omits the last round's receipts as soon as one home has committed them.
    ReceiptsOmittedEarly,
    /// Bug against E3: A member stores a stray piece without a row in its worklist.
    StrayNotListed,
    /// Bug against S2: A lost disk counts again after it has compared with one home too few.
    RefillEndsEarly,
    /// Bug against L5: A new home does not copy the parts of uploads.
    PartsNotFilled,
    /// Bug against L2: A proposer of a layout continues the proposal of the last vote instead of the highest one.
    LastVoteContinued,
    /// Bug against Q3: A coordinator that is no home of the key does not read its own hint.
    OwnHintUnread,
    /// Bug against C3: A round judges a condition by a version that some homes lack, and does not propose that version.
    JudgedVersionNotProposed,
    /// Bug against D10: A member does not tell a collector of the parts of open uploads.
    OpenUploadsUnreported,
    /// Bug against L5: A new home is filled from one old home instead of from half of them.
    FilledFromOneHome,
    /// Bug against V9: A noncurrent version expires without a confirmed read of its successor.
    SuccessorUnread,
    /// Bug against B4: A lifecycle pass goes on deleting by rules that have been replaced.
    ReplacedRulesApplied,
    /// Bug against V9: A key's last delete marker expires while a member that may hold a hint is down.
    MarkerExpiresBesideAbsentMember,
    /// Bug against Q3: R homes answer a read without the holders of hints, although the homes have just returned from
    /// an outage.
    ReturnedHomesSuffice,
    /// Bug against H4: Rounds, completions of uploads and puts leave no hint for a home that has missed them.
    MissedWriteNotHinted,
    /// Bug against T5: The surviving half of a machine's disks acknowledges writes with fewer than W copies.
    HalfWrites,
    /// Bug against T1: The failure budget counts lost members only among the homes of one partition.
    OnlyHomesCounted,
    /// Bug against T1: The failure budget stops counting a removed member before its pieces are rebuilt.
    EarlierRemovalForgotten,
    /// Bug against T4: Neither the autopilot nor a swapped disk replaces a dead member while the layout is joint.
    AutopilotWaitsWhileJoint,
    /// Bug against D2: An actor never begins a new life, even if its disk has lost writes.
    LivesLeftOut,
    /// Bug against D4: A write without a context skips its second fan-out, so it does not supersede the siblings that
    /// the homes reported.
    SecondFanOutLeftOut,
    /// Bug against Q1 and D2: A write is acknowledged before the coordinator has synced it, and a start after a crash
    /// begins no new life.
    AnswerBeforeOwnSync,
    /// Bug against D4: A home reports the dots of its siblings, but not the context that covers what those siblings
    /// replaced.
    DotsWithoutContexts,
    /// Bug against D7: A retry is treated as a new write.
    RequestIdIgnored,
    /// Bug against D7: A home executes a forwarded write without asking the forwarding node for a go-ahead.
    ClaimLeftOut,
    /// Bug against H3: A home's confirmation of an older hint removes a newer hint.
    HintStruckOffUnseen,
    /// Bug against D3: A merge keeps only the newest sibling.
    SiblingDropped,
    /// Bug against Q3: An unreadable copy is treated as one that does not exist.
    DamagedIsAbsent,
    /// Bug against Q1: A stand-in and the home that it stands in for both count towards the quorum.
    StandInCountsBesideHome,
    /// Bug against K6: A stand-in counts towards the quorum although another counted copy is on the same host.
    StandInOnCountedHost,
    /// Bug against X1: A new body is collected although the absent members may form a write quorum of their own.
    AbsentQuorumIgnored,
    /// Bug against X1: A body is collected although too few homes are reachable to outvote the absent ones.
    TooFewHomesReached,
    /// Bug against X1: A body is collected although a hint references it.
    HintedPartsUnasked,
    /// Bug against X1: A body is collected although it was committed at about the time when the absent member left.
    DepartureIgnored,
    /// Bug against D3: A record's context drops lives that can still issue dots.
    PresentLifeForgotten,
    /// Bug against D10: The sweep does not search for chunks of writes that were never committed.
    AbandonedKept,
    /// Bug against A2: Writes during the first scan of the disk do not update the fingerprints.
    WrittenWhileReadUncounted,
    /// Bug against S4: A node coordinates writes although its clock disagrees with the cluster.
    ClockOffCoordinates,
    /// Bug against T7: A rolled-back disk sets its pieces aside together with its rows.
    SegmentsMovedAside,
    /// Bug against T7: A rolled-back disk keeps its outdated records as well as its pieces.
    OldRowsMerged,
    /// Bug against F2: A node does not refute a suspicion.
    RefutationLeftOut,
    /// Bug against C1: The vote of one home decides a round.
    MajorityOfOne,
    /// Bug against C1: A round ignores the proposals that homes have accepted in earlier rounds.
    ProposalLeftUnfinished,
    /// Bug against C1: The next member of the preference list votes in place of a home that is down.
    StandInVotes,
    /// Bug against C3: A failed condition is reported after the prepare phase, without an accept phase.
    RefusalWithoutAccept,
    /// Bug against C3: Clients are answered when the proposal is chosen, before it is committed.
    AnswerBeforeCommit,
    /// Bug against C8: A round treats a retry as a new write.
    ReceiptsIgnored,
    /// Bug against B5: Homes accept objects for a bucket that is being deleted.
    ClosedBucketTakesWrites,
    /// Bug against L3: A request in a joint layout needs a quorum of the new homes only.
    OneQuorumWhenJoint,
    /// Bug against B2: A request keeps the R and W of its bucket's former N.
    QuorumOfOutdatedN,
    /// Bug against L3: A joint layout is settled before the new homes have copied their rows.
    SettledBeforeFilled,
    /// Bug against L4: A home serves a request that is stamped with an older layout.
    OlderStampTaken,
    /// Bug against L4: After a layout change, a coordinator continues with the homes of the old layout.
    CoordinatorKeepsOldHomes,
    /// Bug against L5: A former home drops data that the present homes have not confirmed.
    DroppedUnconfirmed,
    /// Bug against U2: A key's only home confirms a handover without reading its small bodies and acceptor states.
    ConfirmedUnread,
    /// Bug against H2: After a layout change, hints stay addressed to the old homes.
    HintsNotRedirected,
    /// Bug against K2: A node whose disk has failed announces an orderly shutdown.
    GoodbyeAfterFailure,
    /// Bug against K3: After a disk failure, a node assumes that the kernel has kept its unsynced writes.
    RemountTakenForKill,
    /// Bug against V1: The id of a version depends on the request id alone.
    VersionIdIgnoresContent,
    /// Bug against V3: A put skips its second fan-out, so it may rank below an older version that has a higher tick.
    VersionNotLifted,
    /// Bug against V4: A write is accepted although the bucket's versioning has changed since the write read the
    /// settings.
    StaleSettingsAccepted,
    /// Bug against V5: Garbage collection considers only the null version's references to chunks.
    VersionPartsUnnamed,
    /// Bug against V6: A merge ignores new tags or locks of a sibling that the home already has.
    AmendmentLostInMerge,
    /// Bug against V10: Delete markers are garbage-collected like tombstones.
    MarkerCollected,
    /// Bug against V11: A bucket counts as empty, and can be deleted, if it has no current versions.
    MarkersLookEmpty,
    /// Bug against V3: A get returns the newest version that any node reports, without checking for its removal on
    /// other nodes.
    NewestNameBelieved,
    /// Bug against M1: An imported object takes its tick from the local clock.
    CopyAtPresentTime,
    /// Bug against M1: An imported object takes its tick from its modification time at the source.
    CopyAtSourceTime,
    /// Bug against M2: A merge keeps an imported sibling although a sibling with a higher tick exists.
    ImportedSiblingKept,
    /// Bug against M3: A client's tombstone is collected while its bucket is still being imported.
    ClientDeletionCollected,
    /// Bug against M3: A client's removal of a version is stored like a removal by the import.
    RemovalUnmarked,
    /// Bug against M4: An import ends without fencing off its writes that are still in flight.
    ImportNotFenced,
    /// Bug against M4: Stand-ins accept the writes of an import.
    HintTakesCopy,
    /// Bug against M4: The last pass of an import reads from R homes instead of all.
    LastPassAsksQuorum,
    /// Bug against M5: A version gets a new id each time it is imported.
    CopyGetsNewId,
    /// Bug against M6: A get serves an imported object without checking the source.
    CopyBelieved,
    /// Bug against M4: An import's pass skips a copied version whose tags or lock have changed at the source.
    ChangedAttributesSkipped,
    /// Bug against M6: A get does not report that a client has removed a version.
    RemovalUntold,
    /// Bug against M6: A client's removal of a version does not import the key first.
    RemovalBeforeCopy,
    /// Bug against M7: An import removes an object that the source's listing lacks, without requesting it from the
    /// source.
    ListingBelieved,
    /// Bug against V8: An import replaces a null version that a client has locked since the import read it.
    CopyReplacesLockedNull,
    /// Bug against M12: A replica orders writes of the null version by arrival, so a delayed put can undo its own
    /// deletion.
    ReadTimeIgnored,
    /// Bug against M12: A replica does not store the deletion of a version that it has not received yet.
    AbsentDeletionUnwritten,
    /// Bug against M12: The replication job drops a queue entry after a plain read, which may have missed the write.
    EntryDroppedUnread,
    /// Bug against M12: A write with an unknown outcome gets no queue entry, although it may have taken effect.
    UnknownOutcomeNotQueued,
    /// Bug against M12: A pass replaces the old queue entries of deletions too, although a pass never deletes.
    OldDeletionsDequeued,
    /// Bug against M12: The replication job drops its queue entries although another node is sending them, too.
    OtherJobIgnored,
    /// Bug against M12: A replication pass deletes objects at the target that the origin does not have.
    SurplusDeleted,
    /// Bug against M12: The removal of a delete marker is replicated only if the rule replicates removals.
    MarkerRemovalUnsent,
    /// Bug against M12: A replica does not reorder a version that has ever been locked.
    LockedVersionNotMoved,
    /// Bug against M12: The release of a legal hold is not replicated once its version is gone at the origin.
    LiftedHoldSkipped,
    /// Bug against J3 and M12: Versions expire before they are replicated, and the queue entry of an expired delete
    /// marker is skipped.
    ExpiredMarkerSkipped,
    /// Bug against J3: A version expires before it is replicated.
    UnsentVersionExpires,
    /// As in release 0.3.0, one member expires a whole bucket without checkpoints, and every worker measures quotas.
    WorkNotShared,
    /// Bug against Q3, Q6 and H4: As in release 0.3.0, any R nodes answer a read, and rounds leave no hint.
    AnyQuorumAnswers,
    /// Bug against J1: As in release 0.3.0, a job decides from the answers of any R nodes, and its expiry is
    /// unconditional.
    ExpiryByPlainRead,
    /// Bug against V9: An object expires by its tags although they have changed since the job read them.
    ExpiryIgnoresRetag,
    /// Bug against J2: A job deletes by its own clock, ignoring the other hosts and the cluster's stored time.
    OwnClockTrusted,
    /// Bug against J4: A move deletes whichever object at the source has the ETag of the copied one.
    MoveDeletesByEtag,
    /// Bug against J4: A move that may replace its target copies with a plain write instead of a round.
    MoveCopiesWithoutRound,
    /// Bug against E3: A write is acknowledged once k fragments are synced.
    AckAtK,
    /// Bug against E3: A write that falls back to full copies counts its synced fragments as copies.
    FragmentsCountAsCopies,
    /// Bug against E3: A write counts its fragments without regard to their hosts and zones.
    FragmentsCountedWithoutHosts,
    /// Bug against T2: A layout change also waits for the homes of N=3 to be filled, although no bucket has that N.
    FillingWaitsForThree,
    /// Bug against T3: A write that falls back to full copies needs all of three homes, even if the bucket has five.
    FallbackNeedsThreeHosts,
    /// Bug against T3: A member that holds a fragment of a stripe also accepts the fragment of an absent home.
    TwoFragmentsOnOneDisk,
    /// Bug against T3: A fragment on a stand-in counts as if it were on the host of its home.
    FragmentStandInIgnoresHosts,
    /// Bug against E4: A rebuilt block is served without verifying its checksum.
    RebuiltBlockUnchecked,
    /// Bug against E4: New parity is stored without a trial decode.
    ParityUntested,
    /// Bug against E4: Pieces are combined, and confirm each other, although their lists of checksums differ.
    ListsCombined,
    /// Bug against E6: A stray piece is dropped once k + W - 1 homes have confirmed theirs, instead of all homes.
    DropAtWriteQuorum,
    /// Bug against E6: A home confirms a piece although it holds only another piece of that chunk.
    ConfirmAnyPiece,
    /// Bug against D10: Garbage collection removes only the piece that the layout assigns to a member, and leaves its
    /// strays.
    CollectsWantedOnly,
    /// Bug against R1: A store treats a damaged journal as a torn tail, and continues without the batches after the
    /// damage.
    DamageTakenForCrash,
    /// Bug against R2: A store does not notice a missing segment at its start, so the index still lists the lost
    /// pieces.
    MissingSegmentUnnoticed,
    /// Bug against W3: Beside a witness, a chunk is acknowledged with one copy although no operator has accepted that.
    SingleCopyUnaccepted,

    // The following faults drop or overwrite data, and scripted stories must catch them.
    /// Bug against J2: The sweep checks the deadlines of uploads and chunks against its own clock only.
    SweptByOwnClock,
    /// Bug against E6: Without erasure coding, a home confirms a copy that it knows to be damaged, so a former home
    /// drops the intact one.
    DamagedCopyConfirmed,
    /// Bug against H3: A hint is dropped if its home does not confirm it in time.
    HintGivenUp,
    /// Bug against D10: A body is collected because one home no longer references it, without asking the other homes.
    DeadUnasked,
    /// Bug against G1: Garbage is collected without waiting for hints that may reference it.
    GateLeftOut,
    /// Bug against X1: A body is collected although a reachable home has not stored its replacement.
    ReplacementUnconfirmed,
    /// Bug against X1: A body is collected as unknown to the absent member, although that member knew parts of its
    /// upload.
    EarlyPartsIgnored,
    /// Bug against G3: Tombstones are removed after a fixed time, even if other homes still hold the deleted value.
    TombstonesTimed,
    /// Bug against G3: A node erases a tombstone and then issues lower ticks, so a leftover copy of the tombstone
    /// supersedes a new write.
    DoomedByTombstone,
    /// Bug against C4: A delayed put is retried, and overwrites a later conditional write.
    PutRisesAboveRound,
    /// Bug against C9: A home treats a plain put as usual after it has promised a round, which then hides the put.
    RoundHidesMissedPut,
    /// Bug against C7: A tombstone is collected although its key has an acceptor state, which could restore the deleted
    /// value.
    TombstoneBesideRegister,
    /// Bug against G3: Tombstones are collected while former homes still hold rows that could restore the deleted
    /// values.
    CollectedBesideFormerHomes,
    /// Bug against D6: An expiry takes its tick from the clock, so it supersedes a write that the job has not read.
    ExpiryAtPresentTime,
    /// Bug against D6: An expiry takes the tick after the highest one that its job has read, so it can supersede a
    /// concurrent write.
    ExpiryAboveReadTick,
    /// Bug against J1: A job deletes on the evidence of any R answers, even those of one outdated home and an empty
    /// stand-in.
    SloppyQuorumIsEvidence,
    /// Bug against D7: A node does not remember which writes were replaced, so a retry overwrites a later write.
    ReplacedWritesForgotten,
    /// Bug against D7: A delayed write without a context makes its second fan-out, and overwrites the write that has
    /// replaced it.
    SecondFanOutAfterReplacement,
    /// Bug against D7: A write supersedes an earlier attempt by its dot, and thereby all earlier siblings of that life.
    AttemptCoveredByDot,
    /// Bug against D7: A merge drops a client's retry as an attempt of an earlier forwarding, together with the write
    /// that it replaced.
    RetryCoveredAsAttempt,
    /// Bug against H3: A chunk leaves the worklist while it is still being written.
    ChunkInWritingStruckOff,
    /// Bug against D3: The repair of a damaged body overwrites the record instead of merging into it.
    RepairOverwritesRecord,
    /// Bug against G1: A collection waits only until the gate opens for the first collection of its pass.
    GateOfEarlierCollection,
    /// Bug against G1: A collection erases tombstones that were written while it waited at the gate, and that no home
    /// has confirmed.
    UnconfirmedPassesGate,
    /// Bug against V8: A round removes a version that no home has reported, so its lock goes unchecked.
    UnreadVersionRemoved,
    /// Bug against V8: A round checks retention against its coordinator's clock only.
    LockJudgedByOwnClock,
    /// Bug against V8: A removal without a round supersedes a locked version.
    RemovalBeatsLock,
    /// Bug against V10: The tombstone of a version is collected although an unfinished proposal could restore that
    /// version.
    RemovalCollectedBesideProposal,
    /// Bug against Q4: A bucket with objects is deleted, because an empty page is treated as the end of the listing.
    ShortPageLooksEmpty,
    /// Bug against M7: An import may remove or unlock versions that are under governance retention.
    CopyBypassesGovernance,
    /// Bug against E1: A home confirms and makes pieces for a member with another layout, which then drops a piece that
    /// is needed.
    CodeOutsideLayout,
    /// Bug against E6: A fragment is dropped once its new home has it, without waiting for the other homes.
    DropWhenOwnPieceMoved,
    /// Bug against E6: A stray piece is dropped on confirmations that were given in an earlier layout.
    ConfirmationsKept,
    /// Bug against E6: A home confirms a piece that it is still writing, so the sender drops its own too early.
    ConfirmUnsynced,
    /// Bug against E6: A home confirms a piece that it is removing, so both members drop theirs.
    ConfirmWhileDropping,
    /// Bug against E6: A stray piece is dropped although one fragment of its stripe has no home.
    EmptySlotConfirms,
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

    /// Whether this fault switches on `part`, too. The behaviour of an earlier release may need several switches.
    const fn includes(self, part: Self) -> bool {
        matches!(
            (self, part),
            (
                Self::AnyQuorumAnswers | Self::ExpiryByPlainRead,
                Self::OutdatedHomeBelieved | Self::ReturnedHomesSuffice | Self::MissedWriteNotHinted
            ) | (Self::ExpiryByPlainRead, Self::ExpiryIgnoresRetag)
                | (Self::ExpiredMarkerSkipped, Self::UnsentVersionExpires)
        )
    }
}

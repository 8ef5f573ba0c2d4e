//! The promises of the cluster. Each has a checker in `checkers/`.

use crate::listed_enum::listed_enum;

listed_enum! {
    pub enum Promise {
        /// An acknowledged write is present, or something that replaced it.
        AckedKept,
        /// An acknowledged write is synced on W homes or their stand-ins, the coordinator included
        /// (rule Q1). Where members are disks, these lie on enough hosts (rule K6).
        SyncedAcks,
        /// The loss of one of three or more hosts would cost no acknowledged write (rule K6).
        HostLossSurvived,
        /// A node that reaches enough hosts refuses no write for lack of them (rule K6).
        HostsSuffice,
        /// A write does not return to a stand-in that has refused it for a full disk (rules H1, P2).
        RefusalsHeeded,
        /// A hint is kept until its home has it on disk (rule H3).
        HintsKept,
        /// A blind write covers every write that was acknowledged before it began (rule D4).
        BlindReplaces,
        /// A home shows its context to a put that has missed a sibling, or that covers earlier attempts (rules D4, D7).
        SiblingsReported,
        /// The next fan-out of a put covers the contexts and ticks that homes have reported (rules D4, V3).
        ReportsCovered,
        /// A forwarded write names the highest tick granted to any earlier home that has not refused it (rule D7).
        AttemptsCovered,
        /// A version keeps its rank once a condition has found it, or at the process that acknowledged it (rules V3, V7).
        RanksKept,
        /// No read shows what an acknowledged write replaced.
        ReplacedNeverReturns,
        /// A node whose clock is off begins no write that another home can begin (rule S4).
        RightClockFirst,
        /// A dot never names two values, and its issuer writes it first (rule D1).
        OneDotOneValue,
        /// A copy covers every dot issued in its life (rule D2).
        LifeCovers,
        /// A context claims nothing that its holder did not see or replace (rules D2, D3).
        HonestContexts,
        /// A retry that finds its write makes no second sibling (rule D7).
        OneWriteOneSibling,
        /// A write that was reported as *nothing changed* never appears.
        HonestAnswers,
        /// Bytes read are the bytes written.
        BytesMatch,
        /// A stand-in answers a read only for homes that cannot be reached (rule Q3).
        HomesFirst,
        /// With stand-ins, a read misses an acknowledged write only in the cases that the manual lists (rules Q3, Q6, H4).
        ReadsCurrent,
        /// A get reads the hints that its coordinator holds or must know of, or names their holders as unheard (rule Q3).
        HintsRead,
        /// A get that relies on a holder's answer without a hint counts only what the homes have held since (rule Q3).
        HoldersFirst,
        /// A listing shows what gets would find (rule Q4).
        ListingsMatch,
        /// A member's reply to a listing has every row of the range that it has scanned (rules Q4, V3, X3).
        ScansComplete,
        /// Chunks are removed only if no disk names them (rules D10, G1).
        LiveChunksKept,
        /// Chunks that nothing names and nobody can commit any more are removed (rule D10).
        GarbageRemoved,
        /// What a deletion replaced does not return after the tombstone was removed (rule G3).
        ForgottenNeverReturns,
        /// Uploads and parts are kept until they are closed, and then stay closed.
        UploadsKept,
        /// Bit rot on one disk is found, and repaired from the others.
        RotRepaired,
        /// A member replaces an unreadable record only after it has read all other homes (rule D2).
        AllHomesRead,
        /// After all faults have ended, all homes hold the same.
        Converged,
        /// A site that returns gets each byte that it has missed about once (rules A1, Z1).
        MissedBytesCrossOnce,
        /// That catch-up ends, and uses most of a thin or long link (rules A1, Z1).
        CatchUpFillsLink,
        /// After all faults have ended, every request is answered, and then the cluster becomes silent.
        Responsive,
        /// A healthy member that can be reached is not seen as down (rules F1 to F3).
        HealthySeenUp,
        /// A dead member is seen as down (rule F1).
        DeadSeenDown,
        /// A member whose disk has failed counts as down, and the autopilot replaces it (rules K2, K3).
        FailedDiskReplaced,
        /// What members announce, and what operators say of them, reaches everybody (rule F4).
        FactsSpread,
        /// A step reads only rows that were loaded for it, unless its disk has had damage (rule Q5).
        LoadedFirst,
        /// A message means the same after encoding and decoding.
        WireFaithful,
        NoPanic,
        /// No deletion fails the check that a release makes just before it.
        NoDeletionRefused,
        /// The history of a key that only rounds write is linearizable.
        Linearizable,
        /// A round applies a request at most once, and never after refusing it.
        OneOutcome,
        /// A bucket has one creator, and is not deleted with an acknowledged object in it.
        BucketsKept,
        /// Each epoch has one layout, and an operator gets the one of the preview (rule L2).
        OneLayoutPerEpoch,
        /// A node never goes back to an older layout, unless it loses its disk (rule L4).
        EpochsNeverFall,
        /// Every layout spreads the homes over as many zones as it can, and gives a witness no chunks (rules L1, W2).
        ZonesKept,
        /// A layout is settled only when its read quorums find every acknowledged write (rule L3).
        FilledFirst,
        /// A former home drops a row only when all homes have it and an only home has read it, and keeps nothing in the end
        /// (rules L5, U2).
        HandedOver,
        /// No request fails if changes of the members are the only disturbance.
        ChangesUnnoticed,
        /// An acknowledged version is neither lost nor hidden behind an older one (rules V2, V3, V7, V9).
        VersionsKept,
        /// No read shows a version that was removed, or a null version that was replaced (rules V2, V10).
        RemovedNeverReturns,
        /// All attempts at a put make one version, which no other put touches (rule V1).
        OnePutOneVersion,
        /// Homes refuse a write whose settings are older than a change of versioning (rule V4).
        StaleSettingsRefused,
        /// A read shows the last acknowledged tags of a version, or later ones (rule V6).
        AmendmentsKept,
        /// A locked version stays, and its lock is not weakened, unless that lock allows it (rule V8).
        LocksKept,
        /// A null version that a client has locked is stored only with its lock fence (rule V8).
        NullLocksFenced,
        /// The index of versions on each disk matches the records on that disk.
        IndexFits,
        /// An acknowledged chunk survives W − 1 lost disks, and after a drop those of a complete stripe (rules E3, E6, E8).
        /// Beside a witness it lies on two machines (rule W3).
        ChunksSurvive,
        /// Every piece that a node stores encodes the written bytes (rule E4).
        PiecesRight,
        /// No read takes a chunk for lost that has survived (rules D11, E7).
        SurvivorsFound,
        /// A chunk is written while W nodes can be reached, whatever its code (rule E3).
        ChunksWritable,
        /// After all faults have ended, each home holds its piece, and no stray is left (rules E5, E6).
        PiecesAtHome,
        /// No loss that a node's budget allows would take an acknowledged write or chunk along (rule T1).
        BudgetHolds,
        /// A budget subtracts each member that its node knows to be down, refilling or damaged, and the autopilot stays
        /// within it (rules T1, T4, R5).
        LossesCounted,
        /// A budget promises no zone while its node knows of hints or strays that may lie in one zone alone (rule Z2).
        ZoneAwaitsHandoff,
        /// A member gossips the damage that it has found until that is repaired, also after a restart (rule R5).
        DamageReported,
        /// A member that has lost pieces gossips its refill until all others have compared with it (rules R3, T1).
        RefillReported,
        /// A member trusts no old copy, no lost disk before its wait, and no disk before a majority has answered (rules S1, S2).
        TrustEarned,
        /// Until a member trusts its disk, it answers for nothing on it (rules S1, S2, E6, G1, L2).
        UntrustedAbstains,
        /// A member sets its rows aside only after it has gossiped its damage for long, and while all others are up (rule R3).
        RowsExpendable,
        /// After such a loss every request succeeds, if a majority is left (rules T1, T2, T3).
        SurvivorsServe,
        /// Half of a single machine serves gets, listings and chunks (rule T5).
        HalvesRead,
        /// A repaired cluster states its full budget (rules T1, T4).
        BudgetRecovers,
        /// No home lowers the ballot that it has promised, accepted or committed (rule C1).
        VotesKept,
        /// A round proposes and commits only after a majority of the homes has synced its votes (rules C1, C3).
        MajorityVoted,
        /// A home replaces a damaged register only after it has copied it from half of the homes (rule C6).
        RegistersCopied,
        /// A round decides only by versions that a majority will have when it answers (rules C3, V7).
        JudgedVersionsSpread,
        /// A member tells a collector of every part that its siblings, uploads and proposals name (rule D10).
        NamesReported,
        /// No garbage is deleted unless all members ran without hints of its partition for a whole gate (rule G1).
        GateHeld,
        /// A get without a quorum of homes answers only if observers vouch for the silent homes (rule Q6).
        AbsenceProven,
        /// A home confirms a promise, an acceptance or a commit only after it has synced all of it (rules C1, C3, C8).
        VotesSynced,
        /// A member confirms a record, a hint, an upload or a part only after it has synced all of it (rules Q1, H1, D9).
        WritesSynced,
        /// A reply to a read or a prepare shows what the member's disk holds (rules Q3, V3, C1, C8).
        RepliesFaithful,
        /// A read is answered only after R homes of each set have replied, and has what they held (rules Q3, Q4, L3).
        ReadQuorums,
        /// No batch takes back what a record, a hint, an upload or a part had (rules D3, D9, V2, V6).
        RowsGrow,
        /// A record and its small bodies change in one batch, and travel together (rule D3).
        RecordsWhole,
        /// A member's registry has the entry that it has just stored (rule B3).
        RegistryFits,
        /// A home keeps its register, and its proposal until that is committed (rules C5, C7).
        RegistersKept,
        /// A home confirms no write that a closed bucket or upload, new settings or a lock forbid (rules B5, D9, V4, V8).
        FencesKept,
        /// A home answers a strict read, or a write that a round may hide, only after that round (rules C5, C9).
        RoundsAwaited,
        /// A proposal continues every chosen one with a lower ballot (rules C1, C8, V7).
        ChosenContinued,
        /// A round counts no vote for longer than a home waits after it has lost one (rule C6).
        VotesFresh,
        /// The coordinator of a write leaves a hint for each home that has missed it (rule H4).
        HintsLeft,
        /// A new sibling has its coordinator's time as its tick, or else as its date (rule D1).
        DatesRight,
        /// A node issues a dot only below a bound that it has synced (rule D1).
        TicksBounded,
        /// A forwarded write has one home with a go-ahead at a time, and that home keeps to it (rule D7).
        GoAheadsKept,
        /// A proposal carries the last round's receipts until a majority of the homes has stored them (rule C8).
        ReceiptsKept,
        /// A lost disk counts again only after it has copied from half of the homes of each partition (rule S2).
        RefillComplete,
        /// Two members count as caught up only when both have the records that differed before they compared (rule A1).
        CaughtUpEqual,
        /// A proposer of a layout continues the highest proposal that a voter has reported (rule L2).
        ProposalContinued,
        /// No member takes back its vote for a layout, or reports one that it has not synced (rule L2).
        LayoutVotesKept,
        /// A layout is proposed and chosen only after a majority of the right voters has synced its votes (rules L2, W4).
        VotersAgreed,
        /// A member serves no request with an older stamp than its own (rules L4, E1).
        StampsFenced,
        /// A member takes no records from a message that has expired (rule G2).
        ExpiredDropped,
        /// No home commits chunks after their deadline, and no sweep asks about them before (rule D10).
        DeadlinesKept,
        /// What a member tells a collector, a former home or a proposer of its rows is synced (rules D10, L5).
        ClaimsSynced,
        /// A member acknowledges or confirms only a piece that is safe on its disk (rules D9, E6, L5).
        PieceClaimsTrue,
        /// A member drops a piece only after every home has confirmed its own in that layout (rules E6, L5).
        DropsConfirmed,
        /// A survey shows all pieces, and a chunk is short only after all members have answered two (rule E7).
        SurveysTrue,
        /// The refill of a disk ends only when it has its pieces again (rules E8, W3).
        PiecesRefilled,
        /// A witness stores no piece in the room that it keeps for records (rule W3).
        WitnessKeepsRoom,
        /// A record, an upload or a part leaves a disk only after all homes have synced it (rules G3, L5).
        RowsOutlived,
        /// No layout relies on a handover that has not ended (rules L5, E9, G4).
        HandoversAwaited,
        /// Garbage goes only after the right members have agreed at both ends of a gate (rules D10, G3, X1).
        HomesAgreed,
        /// A member stores a piece of which it is not the home only with a hint or a row of its worklist (rules E3, E6).
        StraysListed,
    }
}

impl Promise {
    /// Whether clients could notice the violation. The other checkers look inside, so they find a
    /// fault sooner.
    #[must_use]
    pub const fn is_visible(self) -> bool {
        matches!(
            self,
            Self::AckedKept
                | Self::BlindReplaces
                | Self::ReplacedNeverReturns
                | Self::HonestAnswers
                | Self::BytesMatch
                | Self::ReadsCurrent
                | Self::ListingsMatch
                | Self::UploadsKept
                | Self::Linearizable
                | Self::BucketsKept
                | Self::ChangesUnnoticed
                | Self::VersionsKept
                | Self::RemovedNeverReturns
                | Self::StaleSettingsRefused
                | Self::AmendmentsKept
                | Self::LocksKept
                | Self::SurvivorsFound
                | Self::ChunksWritable
                | Self::SurvivorsServe
                | Self::HalvesRead
        )
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub promise: Promise,
    /// When it was noticed.
    pub at_us: u64,
    /// What was seen.
    pub what: String,
}

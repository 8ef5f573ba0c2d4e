//! What waits in the queue of the simulated world, and which machine it is for.

use bytes::Bytes;
use holdfast_core::types::old_copy::OldRecordsCursor;
use holdfast_core::types::storage::{ChunkToken, WriteSeq};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::message::Envelope;
use holdfast_core::wire::request::ClientRequest;

use super::{ActiveFault, ClientEvent, ClientIx, codes, damaged_files, loads};

pub(crate) enum Event {
    Deliver {
        from: usize,
        to: usize,
        to_incarnation: u32,
        envelope: Box<Envelope>,
    },
    Timer {
        member: usize,
        planned_us: u64,
        incarnation: u32,
    },
    Datagram {
        from: usize,
        to: usize,
        bytes: Bytes,
    },
    GossipTimer {
        member: usize,
        planned_us: u64,
        incarnation: u32,
    },
    /// Checks what members think of each other.
    Inspect,
    /// A transfer has left its site, or reports on links are due.
    Uplinks,
    GatewayTimer {
        planned_us: u64,
        incarnation: u32,
    },
    GatewayDies,
    SyncDone {
        member: usize,
        incarnation: u32,
        seq: WriteSeq,
    },
    ChunkDone {
        member: usize,
        incarnation: u32,
        token: ChunkToken,
    },
    LoadDone(Box<loads::PendingLoad>),
    Coded(Box<codes::PendingJob>),
    Arrive {
        member: usize,
        token: ClientToken,
        request: Box<ClientRequest>,
    },
    Client(ClientEvent),
    /// Ends the pause of a client early.
    Rush(ClientIx),
    Detect {
        from: usize,
        to: usize,
    },
    Start {
        member: usize,
    },
    /// A fault strikes this machine, or any.
    BeginFault(Option<usize>),
    DropConnections(usize),
    /// Members leave for long, or those that have left lose power.
    Leave,
    /// A member that holds hints for an absent one misses some writes.
    CutStandIn,
    ReconnectStandIn {
        member: usize,
    },
    /// An operator asks for a change of the members.
    Operate,
    /// A fault strikes a member that is about to hand over its chunks.
    DisturbHandover(usize),
    ChangeCode,
    /// The operator of two servers and a witness looks at the status.
    TendWitness,
    /// The operator takes the next step after a loss within the budget.
    Recover,
    ReadOldRecords(usize, OldRecordsCursor),
    VictimDies,
    VictimReturns,
    EndFault(Box<ActiveFault>),
    DamageFiles(Box<damaged_files::PlannedDamage>),
    /// Takes or restores the backup of a disk, if that is possible now.
    AdvanceBackup,
    /// Moves a node's data aside, if the process is still the same.
    MoveDataAside {
        member: usize,
        incarnation: u32,
    },
    /// Restarts a node that asked for it, if the process is still the same.
    StartAgain {
        member: usize,
        incarnation: u32,
    },
    /// Ends a process whose disk hangs, if the process is still the same.
    DiskTimesOut {
        member: usize,
        incarnation: u32,
        is_final: bool,
    },
    /// Cuts the power, if the process is still the same.
    PowerFails {
        member: usize,
        incarnation: u32,
    },
}

pub(super) fn addressee(event: &Event) -> Option<usize> {
    match event {
        Event::Deliver { to: member, .. }
        | Event::Datagram { to: member, .. }
        | Event::Timer { member, .. }
        | Event::GossipTimer { member, .. }
        | Event::SyncDone { member, .. }
        | Event::ChunkDone { member, .. }
        | Event::Arrive { member, .. }
        | Event::Detect { from: member, .. } => Some(*member),
        Event::LoadDone(load) => Some(load.member),
        Event::Coded(job) => Some(job.member),
        Event::Client(_)
        | Event::Rush(_)
        | Event::Start { .. }
        | Event::BeginFault(_)
        | Event::DropConnections(_)
        | Event::Leave
        | Event::CutStandIn
        | Event::ReconnectStandIn { .. }
        | Event::Operate
        | Event::DisturbHandover(_)
        | Event::ChangeCode
        | Event::TendWitness
        | Event::Recover
        | Event::ReadOldRecords(..)
        | Event::VictimDies
        | Event::VictimReturns
        | Event::EndFault(_)
        | Event::DamageFiles(_)
        | Event::AdvanceBackup
        | Event::MoveDataAside { .. }
        | Event::StartAgain { .. }
        | Event::DiskTimesOut { .. }
        | Event::PowerFails { .. }
        | Event::GatewayTimer { .. }
        | Event::GatewayDies
        | Event::Uplinks
        | Event::Inspect => None,
    }
}

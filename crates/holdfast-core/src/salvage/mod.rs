//! Recovers from old disks what the cluster has lost (rule R6). Any node may coordinate.
//!
//! `old_disks.rs` reads the records of such disks for the command `holdfast salvage`, which offers them and the pieces
//! to a node. Each offer becomes one poll of the members. `record.rs` decides whether a record is restored,
//! `chunk.rs` which pieces are wanted, and `supply.rs` stores those. The last two count pieces with `census.rs`.
//! `earlier.rs` decides which object may replace one whose data are lost.
//! `inventory.rs` says what a node will serve from the rows of one store.

mod census;
mod chunk;
mod earlier;
mod inventory;
mod old_disks;
mod record;
mod supply;

use alloc::boxed::Box;

use crate::replica::ReplicaLayer;
use crate::replica::parts::ReplicaStep;
use crate::replica::poll::{Poll, PollOp, Urgency};
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::message::Refusal;
use crate::wire::salvage::{SalvageOffer, SalvageOutcome};

pub use crate::replica::old_records::OldRows;
pub use earlier::earlier_object;
pub use inventory::{Inventory, KeyJudge, LostBucket, is_hidden_bucket, registry_of, shares_bucket};
pub use old_disks::{OldRecordWalk, OldSource, chunks_of, layout_of};

/// A salvage resends rarely, because a request may carry a whole chunk, and waits behind clients at the disk.
const URGENCY: Urgency = Urgency {
    class: DiskClass::Background,
    resend_ms: 3_000,
    timeout_ms: 30_000,
    deadline_us: u64::MAX,
};

fn spawn_poll(
    step: &mut ReplicaStep<'_>,
    token: ClientToken,
    task: impl Poll<ReplicaLayer, Outcome = SalvageOutcome> + 'static,
) {
    let answer = move |step: &mut ReplicaStep<'_>, outcome: SalvageOutcome| step.emit(Effect::Salvaged(token, outcome));
    let op = PollOp::<ReplicaLayer, _>::new(step.new_op(), task, URGENCY, Box::new(answer));
    step.io_mut().spawned.push(Box::new(op));
}

pub(crate) fn spawn(step: &mut ReplicaStep<'_>, token: ClientToken, offer: SalvageOffer) {
    match offer {
        SalvageOffer::Chunk(offer) => spawn_poll(step, token, chunk::ChunkTask::new(offer)),
        SalvageOffer::Pieces(header, pieces) => spawn_poll(step, token, supply::SupplyTask::new(header, pieces)),
        SalvageOffer::Record(offer) => spawn_poll(step, token, record::RecordTask::new(offer)),
        // An earlier object is written like a client's, so its offer does not belong here.
        SalvageOffer::Earlier(_) => step.emit(Effect::Salvaged(token, SalvageOutcome::Refused(Refusal::Malformed))),
    }
}

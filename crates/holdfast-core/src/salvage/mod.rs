//! Recovers from old disks what the cluster has lost (rule R6). Any node may coordinate.
//!
//! `old_disks.rs` reads the records of such disks for the command `holdfast salvage`, which offers them and the pieces
//! to a node. Each offer becomes one operation of `inquiry.rs`. `record.rs` decides whether a record is restored,
//! `chunk.rs` which pieces are wanted, and `supply.rs` stores those. The last two count pieces with `census.rs`.
//! `earlier.rs` decides which object may replace one whose data are lost.
//! `inventory.rs` says what a node will serve from the rows of one store.

mod census;
mod chunk;
mod earlier;
mod inquiry;
mod inventory;
mod old_disks;
mod record;
mod supply;

use crate::replica::parts::ReplicaStep;
use crate::replica::step::Step;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::message::Refusal;
use crate::wire::salvage::{SalvageOffer, SalvageOutcome};

pub use crate::replica::old_records::OldRows;
pub use earlier::earlier_object;
pub use inventory::{Inventory, KeyJudge, LostBucket, is_hidden_bucket, registry_of, shares_bucket};
pub use old_disks::{OldRecordWalk, OldSource, chunks_of, layout_of};

pub(crate) fn spawn(step: &mut ReplicaStep<'_>, token: ClientToken, offer: SalvageOffer) {
    match offer {
        SalvageOffer::Chunk(offer) => inquiry::spawn(step, token, chunk::ChunkTask::new(offer)),
        SalvageOffer::Pieces(header, pieces) => inquiry::spawn(step, token, supply::SupplyTask::new(header, pieces)),
        SalvageOffer::Record(offer) => inquiry::spawn(step, token, record::RecordTask::new(offer)),
        // An earlier object is written like a client's, so its offer does not belong here.
        SalvageOffer::Earlier(_) => step.emit(Effect::Salvaged(token, SalvageOutcome::Refused(Refusal::Malformed))),
    }
}

//! Replaces a damaged row of an upload or a part (rules D2, D9).
//!
//! The row may have been one of the W copies of a completion or of a newer part. If the first row that arrives replaced
//! it, an outdated home could open the upload again. So all other homes are read first.
//!
//! **Weak:** a repair that fails or exceeds the limit waits until a comparison or a client sends the row again.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::read_repair::{REPLY_WAIT_MS, other_homes};
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::replica::parts::Parts;
use crate::replica::rows::multipart::merge_values;
use crate::replica::step::{About, Step};
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::place::{Place, after_key};
use crate::wire::load::Load;
use crate::wire::message::{Message, MultipartRange, MultipartRow, OpId, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress};

/// The most repairs of upload rows in flight. One damaged block can hold the rows of many parts.
const REPAIRS_MAX: usize = 256;

pub(crate) struct UploadRepairOp {
    id: OpId,
    /// The incoming row whose write found the damage, merged with the answers so far.
    row: MultipartRow,
    waiting: Vec<NodeId>,
    deadline_us: u64,
    /// When the incoming row was read from its source, in Unix milliseconds, so that it can expire (rule G2).
    content_ms: u64,
}

impl UploadRepairOp {
    pub(crate) fn spawn(step: &mut AntiEntropyStep<'_>, row: MultipartRow, content_ms: u64) {
        let Some((place, _)) = Place::parse(&row.key) else {
            return;
        };
        let Some(n) = step.buckets().n_to_repair(place.bucket) else {
            return;
        };
        let waiting = other_homes(step, &place, n);
        if waiting.iter().all(|home| step.is_up(*home))
            && step.anti_entropy.repairing_uploads.len() < REPAIRS_MAX
            && step.anti_entropy.repairing_uploads.insert(row.key.clone())
        {
            let op = Self {
                id: step.new_op(),
                row,
                waiting,
                deadline_us: step.now().after_ms(REPLY_WAIT_MS),
                content_ms,
            };
            step.spawned.push(Box::new(op));
        }
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        step.anti_entropy.repairing_uploads.remove(&self.row.key);
        Progress::Done
    }

    fn advance(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if !self.waiting.is_empty() {
            return Progress::Until(self.deadline_us);
        }
        if !step.is_outlived(self.content_ms) && step.rows_mut().repair_multipart_row(&self.row).is_ok() {
            step.anti_entropy.key_repairs.note_repaired();
        }
        self.finish(step)
    }
}

impl Operation<AntiEntropyLayer> for UploadRepairOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        let own = Load::multipart(core::slice::from_ref(&self.row));
        match event {
            OperationEvent::Reply(_, Message::ReadMultipartReply { result: Ok(ranges), .. }) => {
                own.and(ranges.iter().map(|(rows, _)| Load::multipart(rows)).collect::<Load>())
            }
            _ => own,
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        for home in &self.waiting {
            let message = Message::ReadMultipart {
                op: self.id,
                ranges: alloc::vec![MultipartRange {
                    space: self.row.space,
                    from: self.row.key.clone(),
                    to: after_key(&self.row.key),
                }],
                count_max: 1,
            };
            step.send(*home, message, About::default());
        }
        self.advance(step)
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::ReadMultipartReply { result, .. } = message else {
            return self.finish(step);
        };
        match &result {
            // A home whose row is damaged too counts as read, because both repairs would otherwise wait for each other.
            Ok(_) | Err(Refusal::Damaged) => {}
            // So does a home that has lost its rows, because its refill waits for this repair (rule S2).
            Err(Refusal::Abstains) if step.disk().trust_of(from) == Some(Trust::Filling) => {}
            Err(_) => return self.finish(step),
        }
        for theirs in result.into_iter().flatten().flat_map(|(rows, _)| rows) {
            if let Some(merged) = merge_values(self.row.space, Some(&self.row.value), &theirs.value) {
                self.row.value = merged;
            }
        }
        self.waiting.retain(|home| *home != from);
        self.advance(step)
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.finish(step)
    }

    fn layout_changed(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.finish(step)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId) -> Progress {
        self.advance(step)
    }
}

//! Hands over what is left of a damaged record and its bodies (rule U2).
//!
//! Bodies travel only with a record. So a former home whose record is unreadable fetches that of each home which may lack
//! a body, and returns it with the bodies that it has.
//!
//! **Invariant**: an unreadable record is dropped only if a home has a record of the key, or nothing is lost with it.
//! Otherwise the key would seem absent, and no member would know of the loss.

use alloc::vec::Vec;

use crate::layout_change::LayoutStep;
use crate::layout_change::handover::page::place_of;
use crate::layout_change::handover::{HandoverOp, Offer};
use crate::replica::parts::Parts;
use crate::replica::rows::moved::UNREADABLE;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::storage::Space;
use crate::wire::effect::{Effect, Notice};
use crate::wire::layout_message::{LayoutRequest, MovedRows};
use crate::wire::message::{RangeRows, Refusal};
use crate::wire::operation::{Progress, RESEND_MS};

/// The digest under which a damaged record is offered. `None` if it is not damaged, or if its version was removed or its
/// bucket deleted.
pub(super) fn digest_of_remains(step: &LayoutStep<'_>, key: &[u8]) -> Option<Digest> {
    let place = place_of(key)?;
    if step.buckets().registry().is_deleted(place.bucket) || step.rows().read_copy(&place).is_ok() {
        return None;
    }
    step.rows().digest_of_damaged_record(&place)
}

/// What is intact of a damaged record and its bodies. It may be just what a home's own damaged copy lacks.
pub(super) fn remains_of(step: &LayoutStep<'_>, key: &[u8]) -> Result<MovedRows, Refusal> {
    let place = place_of(key).ok_or(Refusal::Malformed)?;
    let copy = step.rows().read_remains(&place)?.ok_or(Refusal::Damaged)?;
    Ok(MovedRows {
        key_count: 1,
        records: alloc::vec![(place, copy)],
        multipart: Vec::new(),
    })
}

impl Offer {
    /// Whether this unreadable record is all that shows that its key has existed. If so, the log names the key.
    pub(super) fn report_if_last_trace(&self, step: &mut LayoutStep<'_>) -> bool {
        let is_last = self.digest == UNREADABLE && !self.is_known_to_a_home;
        if let Some(place) = place_of(&self.key).filter(|_| is_last) {
            step.emit(Effect::Notice(Notice::BeyondRepair(place.object_key())));
        }
        is_last
    }
}

impl HandoverOp {
    /// Asks a home for its record of a key whose record is unreadable here.
    pub(super) fn ask_for_record(&mut self, step: &mut LayoutStep<'_>, home: NodeId, at: usize) -> Progress {
        let wanted = RangeRows {
            rows: alloc::vec![(self.offers[at].key.clone(), UNREADABLE)],
            to: Vec::new(),
        };
        self.sends_remains = false;
        ask_about_layout(
            step.replica_mut(),
            home,
            self.id,
            LayoutRequest::Fetch(Space::Rows, wanted),
        );
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    /// Returns a home's record with the bodies of this disk, if that home lacks any.
    pub(super) fn send_bodies(
        &mut self,
        step: &mut LayoutStep<'_>,
        home: NodeId,
        at: usize,
        mut rows: MovedRows,
    ) -> Progress {
        self.offers[at].is_known_to_a_home |= !rows.records.is_empty();
        let Some((place, theirs)) = rows.records.pop().filter(|(_, theirs)| !theirs.has_all_bodies()) else {
            self.offers[at].note(home, true);
            return self.next_task(step);
        };
        let Ok(copy) = step.rows().with_intact_bodies(&place, theirs.record) else {
            return self.next_task(step);
        };
        rows.records.push((place, copy));
        ask_about_layout(step.replica_mut(), home, self.id, LayoutRequest::Merge(rows));
        Progress::Until(step.now().after_ms(RESEND_MS))
    }
}

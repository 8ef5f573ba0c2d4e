//! Collects the bodies that a get returns, and requests them again if no node has sent one that is needed.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::GetOp;
use crate::types::ids::Dot;
use crate::types::record::Record;
use crate::wire::operation::Progress;
use crate::wire::request::WantedBodies;

impl GetOp {
    pub(super) fn add_bodies(&mut self, record: &Record, bodies: Vec<(Dot, Bytes)>) {
        for (dot, body) in bodies {
            let sound = record.find(dot).is_some_and(|sibling| sibling.content.is_body(&body));
            if sound && !self.bodies.iter().any(|(own, _)| *own == dot) {
                self.bodies.push((dot, body));
            }
        }
    }

    pub(super) fn lacks_a_body(&self, merged: &Record) -> bool {
        let needed = match self.wanted {
            WantedBodies::None => &[][..],
            WantedBodies::Newest => merged.newest().map_or(&[][..], core::slice::from_ref),
            WantedBodies::All => merged.siblings(),
        };
        needed.iter().any(|sibling| {
            sibling.content.body_length().is_some() && !self.bodies.iter().any(|(dot, _)| *dot == sibling.dot)
        })
    }

    /// Restarts the get, and requests the bodies of all siblings. This is rare: it happens only if the siblings are
    /// spread over several copies.
    pub(super) fn ask_for_all_bodies(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.asked_for_all = true;
        self.wanted = if self.wanted == WantedBodies::None {
            WantedBodies::None
        } else {
            WantedBodies::All
        };
        self.begin_again(step)
    }
}

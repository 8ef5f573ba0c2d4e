//! *A request is applied at most once, and never if it was refused* (rules C2, C8), by what rounds
//! leave on all disks. This also holds for keys that plain writers share, which are not linearizable.

use holdfast_core::types::ids::{RequestId, Tick};
use holdfast_core::types::paxos::ROUND_ACTOR;
use holdfast_core::wire::format::record::decode_row;

use crate::observation::RowChange;
use crate::truth::chosen::ChosenSiblings;

impl ChosenSiblings {
    pub fn check_row(&mut self, change: &RowChange) -> Option<String> {
        let (_, record) = decode_row(change.after.as_ref()?).ok()?;
        record
            .siblings()
            .iter()
            .filter(|sibling| sibling.dot.actor == ROUND_ACTOR)
            .find_map(|sibling| {
                let first = *self
                    .by_dot
                    .entry((change.key.clone(), sibling.dot.tick))
                    .or_insert(sibling.request);
                if first != sibling.request {
                    return Some(format!("{first} and {} have the same dot", sibling.request));
                }
                self.check_outcome(sibling.request, Some(sibling.dot.tick))
            })
    }

    /// Notes what a disk or an answer says of a request.
    pub fn check_outcome(&mut self, request: RequestId, tick: Option<Tick>) -> Option<String> {
        let first = *self.by_request.entry(request).or_insert(tick);
        (first != tick).then(|| format!("{request} has two outcomes: {first:?} and {tick:?}"))
    }
}

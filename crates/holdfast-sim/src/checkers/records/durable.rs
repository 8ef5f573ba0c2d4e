//! *An acknowledged write is synced on W nodes*, which are homes or stand-ins for different homes,
//! and include the coordinator (rule Q1). The moment that counts is when the reply leaves the node;
//! what counts is what a power cut of the whole cluster would leave.
//!
//! *A hint is kept until its home has it* (rule H3). A home is no longer owed a hint only after all
//! of it was on the home's disk.

use holdfast_core::types::ids::NodeId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::PutOutcome;

use crate::trace_text::name;
use crate::truth::{KeyIx, NodeIx, Truth};

/// Checks the reply to a put. `nodes` are the members by number.
#[must_use]
pub fn check_ack(truth: &Truth, key: KeyIx, outcome: &PutOutcome, w: u8, nodes: &[NodeId]) -> Option<String> {
    let of = truth.of(key);
    let holds = |home: &NodeId| {
        let number = nodes.iter().position(|node| node == home);
        number.is_some_and(|number| truth.copies[number].held(key, outcome.dot))
    };
    let dot = name(outcome.dot);
    for (homes, needed) in truth.quorums(key, outcome, w) {
        let mut synced: Vec<NodeId> = homes.iter().copied().filter(holds).collect();
        for (home, stand_in) in &outcome.hinted {
            if homes.contains(home) && !synced.contains(home) && !synced.contains(stand_in) && holds(stand_in) {
                synced.push(*stand_in);
            }
        }
        if synced.len() < needed {
            return Some(format!(
                "{dot} of {:?} is acknowledged, but synced on {synced:?} only",
                of.place.key
            ));
        }
    }
    // A stand-in that coordinated may have handed off its hint by now.
    let coordinator = nodes.iter().position(|node| *node == outcome.coordinator);
    let has_synced = coordinator.is_some_and(|number| truth.copies[number].once_covered(key, outcome.dot));
    (!has_synced).then(|| {
        format!(
            "{dot} of {:?} is acknowledged, but its coordinator {} has not synced it",
            of.place.key, outcome.coordinator
        )
    })
}

/// Checks that a home had all of a hint that it is no longer owed.
#[must_use]
pub fn check_hint_settled(truth: &Truth, key: KeyIx, hint: &Record, home: NodeIx) -> Option<String> {
    (!truth.copies[home.0].once_held(key, hint.context())).then(|| {
        let key = &truth.of(key).place.key;
        format!(
            "n{} is no longer owed a hint of {key:?}, but never had all of it",
            home.0
        )
    })
}

//! *A get that relies on a holder's answer without a hint counts only what the homes have held since* (rule Q3).
//!
//! The holder may have just delivered its hint, and a home's earlier reply then lacks the write too. That race is rare,
//! so each answer is judged by the order of its replies and by the history of the homes' disks. A get must name a
//! holder as unheard if it answers after the homes were asked.
//!
//! **Weak**: listings, the coordinator's own hint and holders that gossip has not reported are not judged.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::node::Input;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::request::{Answer, GetOutcome, Request};

use super::requests::Served;
use super::{MemberStep, Objection, Ruling, require};
use crate::truth::row_history::record_in;

/// When the reply of each holder of hints arrived.
type Arrivals = BTreeMap<NodeId, u64>;

/// The requests of a get under one operation id. A get takes a new id whenever it asks anew.
struct Attempt {
    key: Place,
    /// When it first asked each member.
    asked_us: BTreeMap<NodeId, u64>,
    /// The members that gossip named as holders when it began, and that have not replied to it.
    awaited: BTreeSet<NodeId>,
    /// The replies to this attempt, and those about its key from before it began.
    holders: Arrivals,
}

/// The replies of hint holders to the gets of one process.
#[derive(Default)]
pub struct HolderReplies {
    attempts: BTreeMap<OpId, Attempt>,
    by_key: BTreeMap<Place, Arrivals>,
    /// The attempt to which the present input replies. An answer does not say which attempt has made it.
    replied_to: Option<OpId>,
}

impl HolderReplies {
    pub fn note_sent(&mut self, step: &MemberStep<'_>, to: NodeId, message: &Message) {
        let Message::Read {
            op,
            place,
            to_merge: false,
            ..
        } = message
        else {
            return;
        };
        let attempt = self.attempts.entry(*op).or_insert_with(|| Attempt {
            key: place.of_key(),
            asked_us: BTreeMap::new(),
            awaited: step.node.hint_holders(place.partition).into_iter().collect(),
            holders: self.by_key.get(&place.of_key()).cloned().unwrap_or_default(),
        });
        attempt.asked_us.entry(to).or_insert(step.now_us);
    }

    pub fn note_input(&mut self, step: &MemberStep<'_>, input: &Input) {
        if let Input::Peer(from, envelope) = input
            && let Message::ReadReply { op, result } = &envelope.message
            && let Some(attempt) = self.attempts.get_mut(op)
        {
            self.replied_to = Some(*op);
            if attempt.awaited.remove(from) && result.is_ok() {
                attempt.holders.insert(*from, step.now_us);
                (self.by_key.entry(attempt.key.clone()).or_default()).insert(*from, step.now_us);
            }
        }
    }

    /// Forgets the step's reply. The next step may be the end of a load, which is not noted as an input.
    pub const fn end_step(&mut self) {
        self.replied_to = None;
    }

    /// `None` unless this answers a get that a holder has shown nothing.
    pub fn check(&self, step: &MemberStep<'_>, served: &Served, answer: &Answer) -> Option<Ruling> {
        let (Request::Get(get), Answer::Got(got)) = (&served.request.what, answer) else {
            return None;
        };
        let key = Place::of_object(&get.settings, &get.key, step.node.layout().partition_bits());
        let last_without_hint = |holders: &Arrivals| {
            let relied_on = holders.iter().filter(|(holder, _)| is_taken_for_empty(got, **holder));
            let last = relied_on.map(|(holder, at_us)| (*at_us, *holder)).max();
            last.filter(|(at_us, _)| *at_us >= served.since_us)
        };
        last_without_hint(self.by_key.get(&key)?)?;
        let Some(attempt) = self.replied_to.and_then(|op| self.attempts.get(&op)) else {
            return Some(Err(Objection::Declined("the get ended without a reply")));
        };
        let (since_us, holder) = last_without_hint(&attempt.holders).filter(|_| attempt.key == key)?;
        let row_key = key.of_version(get.version.unwrap_or(got.record.version())).row_key();
        let seeks_current = get.version.is_none() && get.settings.versioning.has_versions();
        let is_recent = |home: NodeId, shown: &Context| {
            // A home shows only its newest versions, so it may hold the current one without showing it.
            let seen = if seeks_current { got.record.context() } else { shown };
            let disk = step.disks.disk(home);
            let rows = disk.values_since(Space::Rows, &row_key, since_us);
            let mut held = rows.map(|row| record_in(Space::Rows, &row.ok()??));
            let is_held = held.any(|held| held.is_none_or(|held| seen.includes(held.context())));
            let is_asked_since = home == step.me || attempt.asked_us.get(&home) >= Some(&since_us);
            is_asked_since && (is_held || disk.replaced_us >= Some(since_us))
        };
        let mut homes = got.clocks.iter().filter(|(node, _)| got.preference_list.contains(node));
        Some(homes.try_for_each(|(home, shown)| {
            require(is_recent(*home, shown), || {
                format!(
                    "{} answers {} of {:?} as {home} held it before {holder} showed no hint at {since_us} us",
                    step.me, served.request.request, key.key
                )
            })
        }))
    }
}

/// Whether an answer shows no record of a holder, and does not name it as unheard or as a stand-in either.
fn is_taken_for_empty(got: &GetOutcome, holder: NodeId) -> bool {
    let named = [&got.preference_list, &got.holders_unheard, &got.stand_ins];
    named.iter().all(|nodes| !nodes.contains(&holder)) && got.clocks.iter().all(|(node, _)| *node != holder)
}

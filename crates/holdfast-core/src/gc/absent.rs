//! Decides which absent members a collector's pass skips, and which bodies it may collect without them (rule X1).
//!
//! The members judge each body again (`replica/serve/replaced.rs`). Only the collector checks that enough homes are up.

use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::layout::Layout;
use crate::membership::Membership;
use crate::replica::garbage::absences::Contact;
use crate::replica::garbage::dropped_dot;
use crate::replica::parts::Parts;
use crate::replica::serve::replaced::may_write_alone;
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::garbage::AbsentMember;
use crate::types::ids::{Dot, NodeId};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::majority;

/// Whether garbage can be collected without absent members, which needs a majority that is up (rule X1).
pub(crate) fn can_free_without_all(layout: &Layout, membership: &Membership) -> bool {
    layout.has_voter_majority(|voter| membership.is_up(*voter))
}

/// An overwritten or deleted sibling whose body is being collected.
#[derive(Clone, Copy)]
pub(super) struct ReplacedSibling {
    pub(super) dot: Dot,
    /// Whether the body was written after all absent members left: [`crate::types::garbage::ReplacedBody::is_new`].
    pub(super) is_new: bool,
}

/// The down members that a collector's pass skips. There may be none, because rule X1 also spares the wait for hints.
pub(super) struct Absent {
    contacts: Vec<(NodeId, Contact)>,
    may_write_alone: bool,
}

impl Absent {
    /// The members that are absent now, or `None` if garbage cannot be collected without them (rule X1).
    pub(super) fn now(step: &GcStep<'_>) -> Option<Self> {
        if !can_free_without_all(step.layout(), step.membership()) {
            return None;
        }
        let members = step.layout().members().iter().map(|member| member.id);
        let down =
            members.filter(|node| step.membership().gossip.is_down(*node) && !step.membership().is_connected(*node));
        Some(Self {
            contacts: down.clone().map(|node| (node, step.garbage().contact(node))).collect(),
            may_write_alone: may_write_alone(step.replica(), down),
        })
    }

    pub(super) fn first(&self) -> Option<NodeId> {
        self.contacts.first().map(|(node, _)| *node)
    }

    pub(super) fn contains(&self, member: NodeId) -> bool {
        self.contacts.iter().any(|(node, _)| *node == member)
    }

    pub(super) fn members(&self) -> Vec<AbsentMember> {
        let member = |&(node, Contact { compared_ms, left_ms })| AbsentMember {
            node,
            compared_ms,
            left_ms: left_ms.unwrap_or(0),
        };
        self.contacts.iter().map(member).collect()
    }

    /// The overwritten sibling that a garbage row names, if its body may be freed without the absent members. The body
    /// must predate all their last comparisons or postdate all their departures (rule X1), as they may pass siblings to
    /// each other.
    pub(super) fn replaced_sibling(&self, step: &GcStep<'_>, key: &[u8], place: &Place) -> Option<ReplacedSibling> {
        let (dot, span_ms, planted) = (dropped_dot(key)?, step.config().commit_span_ms(), step.config().planted);
        let contacts = || self.contacts.iter().map(|(_, contact)| *contact);
        let is_old = contacts().all(|contact| contact.has_compared(dot, span_ms, planted));
        let is_new = !self.may_write_alone && contacts().all(|contact| contact.had_left(dot.tick.millis(), span_ms));
        ((is_old || is_new) && self.are_outvoted(step, place)).then_some(ReplacedSibling { dot, is_new: !is_old })
    }

    /// Whether a present home of the key is in every read quorum, every majority, and every set of homes from which a
    /// lost disk is refilled (rule S2).
    fn are_outvoted(&self, step: &GcStep<'_>, place: &Place) -> bool {
        let Some(row) = step.buckets().registry().settings_of(place.bucket) else {
            return false;
        };
        let layout = step.layout();
        let sets = [
            layout.old_list(place.partition, row.copies()),
            layout.new_homes(place.partition, row.copies()),
        ];
        let is_outvoted = |(homes, BucketSettings { r, w, .. }): (&[NodeId], BucketSettings)| {
            let absent = homes.iter().filter(|home| self.contains(**home)).count();
            absent < r.into() && homes.len() - absent >= majority(homes.len()).max(homes.len().min(w.into()))
        };
        let quorums = layout.effective_settings(row);
        sets.into_iter().zip(quorums).all(is_outvoted) || step.is_planted(Planted::TooFewHomesReached)
    }
}

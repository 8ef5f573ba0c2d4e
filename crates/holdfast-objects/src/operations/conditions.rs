//! Turns the conditions of a request into the condition of a write (rule C4).
//!
//! Only a Paxos round compares a condition with the object. Never refuse a write because of a read: the request may
//! be a retry, and the object that the read finds may be its own (rule C8).

use holdfast_core::types::bucket::Conflict;
use holdfast_core::types::condition::{ETAGS_MAX, Etags, WriteCondition};
use holdfast_core::wire::format::limit::ETAG_BYTES_MAX;
use holdfast_s3::limits::{CONDITION_ETAG_BYTES_MAX, CONDITION_ETAGS_MAX};
use holdfast_s3::model::write_conditions::{EtagList, WriteConditions};

use super::ObjectRef;

// Every condition that a front end accepts must fit into a message between nodes.
const _: () = assert!(CONDITION_ETAGS_MAX <= ETAGS_MAX && CONDITION_ETAG_BYTES_MAX <= ETAG_BYTES_MAX);

impl ObjectRef<'_> {
    /// Builds a write's condition for a client of REST or gRPC, whose reads show siblings. `None`: a plain write.
    #[must_use]
    pub fn condition(self, conditions: WriteConditions) -> Option<Box<WriteCondition>> {
        let etags = |list| match list {
            EtagList::Any => Etags::Any,
            EtagList::OneOf(etags) => Etags::OneOf(etags),
        };
        (!conditions.is_empty()).then(|| {
            Box::new(WriteCondition {
                if_match: conditions.if_match.map(etags),
                if_none_match: conditions.if_none_match.map(etags),
                size: conditions.size,
                modified_s: conditions.modified_s,
                shows_siblings: self.bucket.conflict == Conflict::Siblings,
                amendments: None,
            })
        })
    }

    /// Builds a write's condition for a client of S3, whose reads show the newest sibling only. `If-None-Match` agrees
    /// with those reads. `If-Match` still does not replace siblings that the bucket keeps.
    #[must_use]
    pub fn s3_condition(self, conditions: WriteConditions) -> Option<Box<WriteCondition>> {
        let need_object = conditions.need_object();
        let mut condition = self.condition(conditions)?;
        condition.shows_siblings &= need_object;
        Some(condition)
    }
}

//! *One client write makes one sibling* (rule D7). A coordinator whose own record has a live
//! sibling of the request continues it instead of writing it again under a new dot. Only the second
//! fan-out of rule D4, which follows replies, may give it another dot.

use holdfast_core::types::record::{Record, Sibling};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::observation::Cause;
use crate::trace_text::name;
use crate::truth::{KeyIx, Truth};

/// Checks a dot before it is issued on top of a copy.
pub fn check_issue(truth: &Truth, key: KeyIx, before: Option<&Record>, sibling: &Sibling, cause: Cause) -> Judgement {
    let before = before.ok_or(NoCase)?;
    let earlier = before.find_request(sibling.request).ok_or(NoCase)?;
    if before.siblings().len() > 1 {
        // If the node is a quorum by itself, a sibling demands the second fan-out within the same
        // step.
        return Err(Declined("the record has further siblings"));
    }
    Ok((cause.request() == Some(sibling.request)).then(|| {
        let key = &truth.of(key).place.key;
        let (again, first) = (name(sibling.dot), name(earlier.dot));
        format!(
            "{} of {key:?} has sibling {first}, and its retry made {again}",
            sibling.request
        )
    }))
}

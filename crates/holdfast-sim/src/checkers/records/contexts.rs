//! *A context claims nothing that its holder did not see or replace* (rules D2, D3). Every dot that
//! a copy's context covers is alive in the copy, or was replaced in the true history of what is
//! alive. A context that claims more would delete acknowledged writes in the next merge.

use holdfast_core::types::record::Record;

use crate::trace_text::name;
use crate::truth::{KeyIx, Truth};

#[must_use]
pub fn check_copy(truth: &Truth, key: KeyIx, record: &Record) -> Option<String> {
    let of = truth.of(key);
    let seen = truth.seen_in(key, record);
    let claimed = |dot: &crate::truth::DotTruth| record.context().covers(dot.dot);
    let (_, dot) = of.dots.iter().enumerate().find(|(index, dot)| {
        // Siblings with the same request id are the same write, so either may stand for both.
        let twin_is_seen = || truth.write(dot.write).dots.iter().any(|twin| seen.contains(twin.0));
        !seen.contains(*index) && claimed(dot) && !twin_is_seen()
    })?;
    Some(format!(
        "a copy of {:?} covers {}, which nothing in it replaced",
        of.place.key,
        name(dot.dot)
    ))
}

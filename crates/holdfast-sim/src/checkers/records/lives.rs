//! *A copy covers every dot issued in its life* (rule D2). This can only become false when the node
//! issues the next dot of the life, so it is checked then. A tick must also be above everything in
//! the copy (rule D1).

use holdfast_core::types::ids::Dot;
use holdfast_core::types::record::Record;

use crate::trace_text::name;
use crate::truth::{KeyIx, Truth};

/// Checks a dot before it is issued on top of a copy.
#[must_use]
pub fn check_issue(truth: &Truth, key: KeyIx, before: Option<&Record>, dot: Dot) -> Option<String> {
    let of = truth.of(key);
    if let Some(before) = before
        && before.tick_max() >= dot.tick
    {
        return Some(format!(
            "{} of {:?} is not above the ticks in its copy",
            name(dot),
            of.place.key
        ));
    }
    let last = *of.issued.get(&(dot.actor, dot.life))?;
    let last = Dot { tick: last, ..dot };
    let covered = before.is_some_and(|before| before.context().covers(last)) && dot.tick > last.tick;
    (!covered).then(|| {
        let key = &of.place.key;
        format!(
            "{} of {key:?} is issued in a life whose dot {} the copy does not cover",
            name(dot),
            name(last)
        )
    })
}

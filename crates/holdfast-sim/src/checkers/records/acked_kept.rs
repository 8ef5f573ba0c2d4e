//! *An acknowledged write is present, or something replaced it.* Every quorum read returns the
//! write, or a sibling that replaced it according to the true history, which only the simulator
//! knows.
//!
//! While faults last, this is promised for writes that W homes have, and for reads that only homes
//! answered: what stand-ins took reaches the homes with the next handoff. After all faults have
//! ended, it is promised for every write.

use holdfast_core::types::record::Record;

use crate::trace_text::{name, show};
use crate::truth::{KeyIx, Truth};

/// The acknowledged writes that a read must show.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckScope {
    /// Those that W homes had synced.
    ByHomes,
    All,
}

/// Checks a record that a read returned, or would return. The read began at `asked_us`.
#[must_use]
pub fn check_record(truth: &Truth, key: KeyIx, asked_us: u64, record: &Record, counted: AckScope) -> Option<String> {
    let of = truth.of(key);
    let mut seen = truth.seen_in(key, record);
    seen.union(&of.forgotten);
    for write in &of.acked {
        let write = truth.write(*write);
        let Some(acked) = write.acked.as_ref().filter(|acked| acked.at_us < asked_us) else {
            break;
        };
        if !acked.by_homes && counted == AckScope::ByHomes {
            continue;
        }
        let kept = seen.contains(acked.dot.0) || write.dots.iter().any(|dot| seen.contains(dot.0));
        if !kept {
            let dot = name(of.dots[acked.dot.0].dot);
            return Some(format!(
                "{:?} lost {dot} of {}, which was acknowledged at {} us; the record has {}",
                of.place.key,
                write.request,
                acked.at_us,
                show(record)
            ));
        }
    }
    None
}

//! *A later blind write replaces every earlier acknowledged one, whatever the clocks* (rule D4),
//! and no read shows again what was replaced or deleted.

use holdfast_core::types::context::Context;
use holdfast_core::types::ids::Dot;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::PutOutcome;

use crate::coverage::{Coverage, Situation};
use crate::judgements::Judgement;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::promise::Promise;
use crate::trace_text::{name, show};
use crate::truth::{DotIx, DotTruth, KeyIx, KeyTruth, Truth, WriteIx};

/// Records that a write is acknowledged, so that no later read may show what it replaced. Returns
/// the judgement of the acknowledgement, with its promise.
pub fn acknowledge(
    truth: &mut Truth,
    coverage: &mut Coverage,
    now_us: u64,
    write: WriteIx,
    outcome: &PutOutcome,
) -> (Promise, Judgement) {
    let of_write = truth.write(write);
    let (key, of) = (of_write.key, truth.of(of_write.key));
    let Some(dot) = of.by_dot.get(&outcome.dot).copied() else {
        let what = format!(
            "{} is acknowledged under {}, which was never issued",
            of_write.request,
            name(outcome.dot)
        );
        return (Promise::HonestAnswers, Ok(Some(what)));
    };
    if of.dots[dot.0].write != write {
        let what = format!(
            "{} is acknowledged under {} of another write",
            of_write.request,
            name(outcome.dot)
        );
        return (Promise::HonestAnswers, Ok(Some(what)));
    }
    let by_homes = truth
        .quorums(key, outcome, of.settings.w)
        .iter()
        .all(|(homes, needed)| homes.iter().filter(|home| outcome.written.contains(home)).count() >= *needed);
    let is_blind = of_write.known.is_none();
    if !by_homes {
        // The homes may not know the write, so it is concurrent with what they do meanwhile.
        coverage.note(Situation::SloppyAcks);
        truth.acknowledge(now_us, write, dot, false);
        let unjudged = if is_blind {
            Declined("stand-ins helped to acknowledge the write")
        } else {
            NoCase
        };
        return (Promise::BlindReplaces, Err(unjudged));
    }
    let mut dead: Vec<DotIx> = Vec::new();
    let mut replaced: Vec<WriteIx> = Vec::new();
    let mut replaced_dots: Vec<DotIx> = Vec::new();
    let mut unreplaced = None;
    // Only a blind write must replace everything that was acknowledged before it.
    let earlier = if is_blind { of.acked.as_slice() } else { &[] };
    for earlier_ix in earlier {
        let earlier = truth.write(*earlier_ix);
        let Some(acked) = earlier.acked.as_ref().filter(|acked| acked.at_us < of_write.invoked_us) else {
            break;
        };
        if !acked.by_homes {
            continue;
        }
        let earlier_dot = of.dots[acked.dot.0].dot;
        dead.push(acked.dot);
        replaced.push(*earlier_ix);
        // The deletion may have covered the write under the dot of another attempt.
        let is_forgotten = earlier.dots.iter().any(|dot| of.forgotten.contains(dot.0));
        let covers_it = replaces(outcome, earlier_dot);
        if covers_it {
            replaced_dots.push(acked.dot);
        }
        let is_covered = covers_it || is_forgotten || covers_what_replaced(of, acked.dot, outcome);
        if unreplaced.is_none() && !is_covered {
            unreplaced = Some(format!(
                "blind {} of {:?}, begun at {} us and acknowledged as {}, does not cover {}, which was acknowledged at {} us",
                of_write.request,
                of.place.key,
                of_write.invoked_us,
                name(outcome.dot),
                name(earlier_dot),
                acked.at_us
            ));
        }
    }
    let covers = match &of_write.known {
        Some(known) => Some(&known.context),
        // With several siblings, the context also covers those that stay alive.
        None => (outcome.siblings <= 1).then_some(&outcome.context),
    };
    dead.extend(covers.into_iter().flat_map(|context| covered_before(of, dot, context)));
    coverage.add(Situation::Replaced, dead.len() as u64);
    for dead in dead {
        truth.kill(key, dead, now_us);
    }
    for replaced in replaced {
        truth.replace(replaced, now_us);
    }
    for replaced in replaced_dots {
        truth.note_replaced_by(key, replaced, dot);
    }
    truth.acknowledge(now_us, write, dot, true);
    (Promise::BlindReplaces, is_blind.then_some(unreplaced).ok_or(NoCase))
}

/// Whether a write covers one that replaced the dot. Then it need not name the dot again.
fn covers_what_replaced(of: &KeyTruth, dot: DotIx, outcome: &PutOutcome) -> bool {
    let mut by = of.dots[dot.0].replaced_by;
    while let Some(replaced_by) = by {
        let replacer = &of.dots[replaced_by.0];
        if outcome.context.covers(replacer.dot) {
            return true;
        }
        by = replacer.replaced_by;
    }
    false
}

/// Whether the reply to a blind write shows that it replaced a dot: in its own context, or, if a
/// retry only continued the write, in that of the record that the coordinator sent.
fn replaces(outcome: &PutOutcome, dot: Dot) -> bool {
    let sent = outcome.clocks.iter().find(|(node, _)| *node == outcome.coordinator);
    outcome.context.covers(dot) || sent.is_some_and(|(_, context)| context.covers(dot))
}

/// Checks a record that a read returned, or would return. The read began at `asked_us`.
#[must_use]
pub fn check_record(truth: &Truth, key: KeyIx, asked_us: u64, record: &Record) -> Option<String> {
    let of = truth.of(key);
    record.siblings().iter().find_map(|sibling| {
        let index = of.by_dot.get(&sibling.dot)?.0;
        // Homes erase a tombstone at different times, so it may return beside a write that could not know it (rule G3).
        // Plain clients read the newest sibling, so that must be another one.
        if of.erased.contains(index) && record.newest() != Some(sibling) {
            return None;
        }
        let dot = &of.dots[index];
        let write = truth.write(dot.write);
        let again = write.replaced_us.filter(|_| !write.abandoned);
        let dead_us = dot.dead_us.or(again).filter(|dead_us| *dead_us < asked_us)?;
        let how = if dot.dead_us.is_some() { "" } else { ", and has returned under a new dot" };
        Some(format!(
            "{:?} shows {} of {} to a read at {asked_us} us, but an acknowledged write replaced it at {dead_us} us{how}; the record has {}",
            of.place.key,
            name(sibling.dot),
            sibling.request,
            show(record)
        ))
    })
}

/// The live dots of other writes that a context covers. The context of a write that was itself replaced also covers
/// later dots, which it did not replace.
fn covered_before<'a>(of: &'a KeyTruth, own: DotIx, context: &'a Context) -> impl Iterator<Item = DotIx> + 'a {
    let write = of.dots[own.0].write;
    let is_covered = move |dot: &DotTruth| dot.dead_us.is_none() && dot.write != write && context.covers(dot.dot);
    (0..own.0).filter(move |index| is_covered(&of.dots[*index])).map(DotIx)
}

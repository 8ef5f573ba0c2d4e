//! *The history of a key is linearizable* (promise P4; Herlihy and Wing, TOPLAS 1990): every call
//! takes effect at one moment between its first attempt and its answer.
//!
//! The checker sees only what clients see. It needs no search, because each write is told its tick,
//! and ticks must be the order of the writes. A call with an unknown outcome stays open until a
//! retry has settled it, at the end of the run if need be.

use holdfast_core::types::condition::Unmet;
use holdfast_core::types::ids::Tick;

/// What a key holds: the number of a write's value, or nothing.
pub type KeyValue = Option<u64>;

/// The condition of a write. It is stated anew here, so that a fault in the core's cannot hide.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expectation {
    Anything,
    Absent,
    Value(u64),
}

/// What a client was told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallResult {
    Wrote(Expectation, KeyValue, Tick),
    Refused(Expectation, Unmet),
    Read(KeyValue),
    /// A read of a bucket that is not strict. It must show what was answered before it, but a later
    /// read need not show what it has seen of a write in flight.
    ReadPlainly(KeyValue),
}

/// One call of a client, with all its retries.
#[derive(Clone, Copy, Debug)]
pub struct KeyCall {
    pub begun_us: u64,
    pub ended_us: u64,
    pub result: CallResult,
}

impl Expectation {
    fn check(self, value: KeyValue) -> Result<(), Unmet> {
        match (self, value) {
            (Self::Anything, _) | (Self::Absent, None) => Ok(()),
            (Self::Value(expected), Some(value)) if expected == value => Ok(()),
            (_, Some(_)) => Err(Unmet::OtherObject),
            (_, None) => Err(Unmet::NoObject),
        }
    }
}

/// Names the first call for which there is no moment.
///
/// Calls are placed in the order in which they began, each in the earliest state that explains it
/// and is not before that of a call which had ended. A later state could only hinder later calls.
pub fn check(calls: &[KeyCall]) -> Option<String> {
    let mut states: Vec<(Tick, KeyValue)> = vec![(Tick(0), None)];
    for call in calls {
        if let CallResult::Wrote(_, value, tick) = call.result {
            states.push((tick, value));
        }
    }
    states.sort_unstable();
    if let Some(pair) = states.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Some(format!("two writes have one tick: {pair:?}"));
    }
    let mut calls = calls.to_vec();
    calls.sort_by_key(|call| call.begun_us);
    let (mut earliest, mut open) = (0, Vec::<(u64, usize)>::new());
    for call in calls {
        for (_, state) in open.extract_if(.., |(ended_us, _)| *ended_us < call.begun_us) {
            earliest = earliest.max(state);
        }
        let explains = |at: &usize| match call.result {
            CallResult::Wrote(expected, _, tick) => {
                *at > earliest && states[*at].0 == tick && expected.check(states[at - 1].1).is_ok()
            }
            CallResult::Refused(expected, why) => expected.check(states[*at].1) == Err(why),
            CallResult::Read(value) | CallResult::ReadPlainly(value) => states[*at].1 == value,
        };
        let Some(state) = (earliest..states.len()).find(explains) else {
            let next = &states[earliest..states.len().min(earliest + 4)];
            return Some(format!(
                "nothing explains {call:?}; from its beginning on the key held {next:?}"
            ));
        };
        if !matches!(call.result, CallResult::ReadPlainly(_)) {
            open.push((call.ended_us, state));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::CallResult::{Read, ReadPlainly, Refused, Wrote};
    use super::Expectation::{Absent, Anything, Value};
    use super::*;
    use crate::rng::{Rng, Stream};

    fn history(calls: &[(u64, u64, CallResult)]) -> Vec<KeyCall> {
        calls
            .iter()
            .map(|&(begun_us, ended_us, result)| KeyCall {
                begun_us,
                ended_us,
                result,
            })
            .collect()
    }

    const fn put(expected: Expectation, value: u64) -> CallResult {
        Wrote(expected, Some(value), Tick(value))
    }

    #[test]
    fn bad_histories_are_found() {
        let first = (10, 20, put(Absent, 1));
        for (what, calls) in [
            ("two winners", vec![first, (10, 20, put(Absent, 2))]),
            ("no winner", vec![(10, 20, Refused(Absent, Unmet::OtherObject))]),
            (
                "a lost update",
                vec![first, (30, 40, put(Value(1), 2)), (30, 40, put(Value(1), 3))],
            ),
            ("a lost write", vec![first, (30, 40, ReadPlainly(None))]),
            (
                "a read that goes back",
                vec![first, (11, 12, Read(Some(1))), (13, 14, Read(None))],
            ),
            (
                "404 after 412",
                vec![
                    first,
                    (11, 12, Refused(Absent, Unmet::OtherObject)),
                    (13, 14, ReadPlainly(None)),
                ],
            ),
            ("a read from the future", vec![first, (1, 2, Read(Some(1)))]),
            ("a refused write that is seen", vec![first, (30, 40, Read(Some(2)))]),
            (
                "a wrong refusal",
                vec![first, (30, 40, Refused(Value(1), Unmet::OtherObject))],
            ),
            (
                "a write applied twice",
                vec![
                    (10, 99, put(Anything, 1)),
                    (30, 40, put(Value(1), 2)),
                    (50, 60, Read(Some(1))),
                ],
            ),
        ] {
            assert!(check(&history(&calls)).is_some(), "{what}");
        }
    }

    /// The definition: some call that no other one precedes can be the first.
    fn has_order(calls: &[KeyCall], tick: Tick, value: KeyValue) -> bool {
        let can_be_first = |at: usize| {
            let mut rest = calls.to_vec();
            let call = rest.remove(at);
            rest.iter().all(|other| other.ended_us >= call.begun_us)
                && match call.result {
                    Wrote(expected, new, later) => {
                        later > tick && expected.check(value).is_ok() && has_order(&rest, later, new)
                    }
                    Refused(expected, why) => expected.check(value) == Err(why) && has_order(&rest, tick, value),
                    Read(read) | ReadPlainly(read) => read == value && has_order(&rest, tick, value),
                }
        };
        calls.is_empty() || (0..calls.len()).any(can_be_first)
    }

    #[test]
    fn it_agrees_with_trying_every_order() {
        let (mut rng, mut good) = (Rng::new(1, Stream::Workload), 0);
        for _ in 0..50_000 {
            let calls: Vec<KeyCall> = (1..=5)
                .map(|number| {
                    let expected = *rng.pick(&[Anything, Absent, Value(1), Value(2)]);
                    let (value, begun_us) = (*rng.pick(&[None, Some(1), Some(2)]), rng.below(10));
                    let result = *rng.pick(&[
                        Wrote(expected, value, Tick(number)),
                        Refused(expected, Unmet::OtherObject),
                        Read(value),
                    ]);
                    KeyCall {
                        begun_us,
                        ended_us: begun_us + rng.below(8),
                        result,
                    }
                })
                .collect();
            let is_good = has_order(&calls, Tick(0), None);
            assert_eq!(check(&calls).is_none(), is_good, "{calls:?}");
            good += u32::from(is_good);
        }
        assert!(good > 500, "only {good} good histories");
    }
}

//! The context of a key: what a copy knows, as a version vector with an entry for each *life* (rule
//! D2; Dynamo §4.4).
//!
//! An entry `(actor, life) → tick` claims every dot of that life up to the tick. That is true
//! because a node that forgot something begins a new life. Dynamo truncates its clocks; here an
//! entry leaves only by garbage collection (rule G1).
//!
//! If two homes may have done the same client write, the write has an entry of its own, which
//! claims every attempt of that forwarding up to a tick, on any node (rule D7).

use alloc::vec::Vec;

use crate::types::ids::{ActorId, Dot, Life, RequestId, Tick};

/// How one context relates to another. `Before` and `After` are strict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Causality {
    Equal,
    Before,
    After,
    Concurrent,
}

/// A version vector, sorted by (actor, life). It is small: one entry for each life that has coordinated a write.
#[derive(Clone, PartialEq, Eq, Debug, Default, Hash)]
pub struct Context {
    entries: Vec<((ActorId, Life), Tick)>,
}

impl Context {
    /// An empty context, which covers no write.
    #[must_use]
    pub const fn new() -> Self {
        Self { entries: Vec::new() }
    }

    pub fn entries(&self) -> impl ExactSizeIterator<Item = (ActorId, Life, Tick)> + '_ {
        self.entries.iter().map(|((actor, life), tick)| (*actor, *life, *tick))
    }

    /// The context's entries for lives, which clients see. Omits the entries for attempts at one write (rule D7).
    pub fn lives(&self) -> impl Iterator<Item = (ActorId, Life, Tick)> + '_ {
        self.entries().filter(|(_, life, _)| life.0 < ATTEMPTS)
    }

    /// The number of entries in the context. More than a few dozen deserve an alarm (rule D3).
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether this context knows the write with this dot.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.tick_of(dot.actor, dot.life).is_some_and(|tick| dot.tick <= tick)
    }

    #[must_use]
    pub fn tick_of(&self, actor: ActorId, life: Life) -> Option<Tick> {
        let at = self.entries.binary_search_by_key(&(actor, life), |(k, _)| *k).ok()?;
        Some(self.entries[at].1)
    }

    /// The latest life of an actor in this context. A node begins each life above all its earlier ones.
    pub(crate) fn last_life_of(&self, actor: ActorId) -> Option<Life> {
        let of = self.lives().filter(|(own, ..)| *own == actor);
        of.last().map(|(_, life, _)| life)
    }

    /// Removes entries from the context. No write that they cover may still exist anywhere (rule G3).
    pub(crate) fn forget(&mut self, entries: &[(ActorId, Life)]) {
        self.entries.retain(|(entry, _)| !entries.contains(entry));
    }

    /// Whether this context covers all that the other one covers up to a tick. Later writes make no difference, so the answer
    /// does not change while a key is being overwritten (rule X1).
    pub(crate) fn includes_until(&self, other: &Self, until: Tick) -> bool {
        let mut earlier = other
            .entries()
            .filter(|(_, life, _)| *life <= until || life.0 >= ATTEMPTS);
        earlier.all(|(actor, life, tick)| self.tick_of(actor, life).unwrap_or_default() >= tick.min(until))
    }

    /// The highest tick in the context, or zero if it is empty.
    #[must_use]
    pub fn tick_max(&self) -> Tick {
        self.entries.iter().map(|(_, tick)| *tick).max().unwrap_or_default()
    }

    /// The highest dot of any life in the context, or the default dot if there is no life.
    #[must_use]
    pub fn highest_dot(&self) -> Dot {
        let dots = self.lives().map(|(actor, life, tick)| Dot { actor, life, tick });
        dots.max().unwrap_or_default()
    }

    /// Extends the context to cover a dot, and with it every earlier dot of the same life.
    pub fn add(&mut self, dot: Dot) {
        self.raise(dot.actor, dot.life, dot.tick);
    }

    /// Raises the context's entry for an actor and life to `tick`, unless it is higher already.
    pub fn raise(&mut self, actor: ActorId, life: Life, tick: Tick) {
        match self.entries.binary_search_by_key(&(actor, life), |(k, _)| *k) {
            Ok(at) => self.entries[at].1 = self.entries[at].1.max(tick),
            Err(at) => self.entries.insert(at, ((actor, life), tick)),
        }
    }

    /// Extends the context to cover every attempt at a client's write up to a tick, whatever its dot (rule D7).
    pub fn cover_attempts(&mut self, request: RequestId, up_to: Tick) {
        if up_to > Tick(0) {
            let (actor, life) = attempts_at(request);
            self.raise(actor, life, up_to);
        }
    }

    /// Whether the context covers the attempt with this tick at a client's write, because a later attempt replaced it.
    #[must_use]
    pub fn covers_attempt(&self, request: RequestId, tick: Tick) -> bool {
        let up_to = self.attempts_known(request);
        up_to > Tick(0) && tick <= up_to
    }

    /// Whether the context has an entry for the attempts at any client's write.
    pub(crate) fn covers_attempts(&self) -> bool {
        self.entries.iter().any(|((_, life), _)| life.0 & ATTEMPTS != 0)
    }

    /// The tick up to which the context covers the attempts at a client's write, or zero.
    pub(crate) fn attempts_known(&self, request: RequestId) -> Tick {
        let (actor, life) = attempts_at(request);
        self.tick_of(actor, life).unwrap_or_default()
    }

    /// Whether this context descends from the round in which a client first locked the null version (rule V8).
    pub(crate) fn has_lock_fence(&self) -> bool {
        self.covers(LOCK_FENCE)
    }

    pub(crate) fn add_lock_fence(&mut self) {
        self.add(LOCK_FENCE);
    }

    /// Merges another context into this one, by taking the maximum of each entry.
    pub fn merge(&mut self, other: &Self) {
        for ((actor, life), tick) in &other.entries {
            self.raise(*actor, *life, *tick);
        }
    }

    /// Whether this context covers everything that `other` covers.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other
            .entries
            .iter()
            .all(|((actor, life), tick)| self.tick_of(*actor, *life).is_some_and(|own| own >= *tick))
    }

    #[must_use]
    pub fn compare(&self, other: &Self) -> Causality {
        match (self.includes(other), other.includes(self)) {
            (true, true) => Causality::Equal,
            (true, false) => Causality::After,
            (false, true) => Causality::Before,
            (false, false) => Causality::Concurrent,
        }
    }
}

/// The dot that marks the lock fence in a context. No write has it: its actor is no disk, and its life is no time.
const LOCK_FENCE: Dot = Dot {
    actor: ActorId(u64::MAX - 1),
    life: Tick(0),
    tick: Tick(1),
};

/// The bit of a life that marks a context entry for attempts at a client's write. Real lives are times, and lack it.
const ATTEMPTS: u64 = 1 << 63;

/// The context key for the attempts at a client's write. It includes the nonce, so each forwarding has its own entry.
pub(crate) const fn attempts_at(request: RequestId) -> (ActorId, Life) {
    (ActorId((request.0 >> 64) as u64), Tick(request.0 as u64 | ATTEMPTS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dot(actor: u64, life: u64, tick: u64) -> Dot {
        Dot {
            actor: ActorId(actor),
            life: Tick(life),
            tick: Tick(tick),
        }
    }

    fn context(dots: &[Dot]) -> Context {
        let mut context = Context::new();
        dots.iter().for_each(|dot| context.add(*dot));
        context
    }

    #[test]
    fn an_entry_covers_its_own_life_only() {
        let context = context(&[dot(1, 10, 15)]);
        assert!(context.covers(dot(1, 10, 12)));
        assert!(!context.covers(dot(1, 10, 16)));
        assert!(
            !context.covers(dot(1, 5, 7)),
            "a node that forgot must not claim what it forgot"
        );
        assert!(!context.covers(dot(2, 10, 12)));
    }

    #[test]
    fn attempts_at_one_write_are_covered_and_nothing_else() {
        let mut context = context(&[dot(1, 10, 15)]);
        context.cover_attempts(RequestId(7 << 64 | 8), Tick(20));
        context.cover_attempts(RequestId(9), Tick(0));
        assert_eq!(context.len(), 2);
        assert!(context.covers_attempt(RequestId(7 << 64 | 8), Tick(20)));
        assert!(!context.covers_attempt(RequestId(7 << 64 | 8), Tick(21)));
        assert!(!context.covers_attempt(RequestId(8), Tick(1)));
        assert!(!context.covers(dot(1, 10, 16)) && !context.covers(dot(7, 8, 1)));
        assert_eq!(context.tick_max(), Tick(20), "what comes after lies above them");
    }

    #[test]
    fn the_last_life_of_an_actor_is_the_latest_that_is_known() {
        let mut context = context(&[dot(1, 10, 15), dot(1, 20, 21), dot(2, 30, 31)]);
        context.cover_attempts(RequestId(1 << 64 | 8), Tick(20));
        assert_eq!(context.last_life_of(ActorId(1)), Some(Tick(20)), "attempts are no life");
        assert_eq!(context.last_life_of(ActorId(3)), None);
        context.forget(&[(ActorId(1), Tick(10)), (ActorId(9), Tick(9))]);
        assert_eq!(context.len(), 3);
    }

    #[test]
    fn comparison_tells_concurrent_from_ordered() {
        let (a, b) = (context(&[dot(1, 1, 3)]), context(&[dot(1, 1, 2), dot(2, 1, 1)]));
        assert_eq!(a.compare(&b), Causality::Concurrent);
        let mut both = a.clone();
        both.merge(&b);
        assert_eq!(both.compare(&a), Causality::After);
        assert_eq!(a.compare(&both), Causality::Before);
        assert_eq!(both.compare(&both.clone()), Causality::Equal);
    }
}

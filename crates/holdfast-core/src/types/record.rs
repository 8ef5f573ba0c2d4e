//! A record: all that is known of one key, as a context and the live siblings (rules D3, D4; Dynamo
//! §4.4).
//!
//! The whole record travels, never a single sibling under a context that covers its siblings. Riak
//! lost siblings that way. So `merge` may trust the context of the other copy.
//!
//! In a bucket with versions, that record is the key's *null version*. Every other version has a record
//! of its own, with one sibling. No context decides there, only the sibling's class (rule V2).

use alloc::vec::Vec;

use crate::types::content::{Content, SiblingKind, modified_ms};
use crate::types::context::{Context, attempts_at};
use crate::types::ids::{ActorId, Dot, Life, RequestId, Tick, VersionId};
use crate::types::import::{CLIENT_MARK, is_hidden_tick};
use crate::types::version::VersionRank;

/// One value of a key, or a deletion, with the dot of its write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sibling {
    pub dot: Dot,
    /// The id of the client's request, so that a retry finds its write (rule D7).
    pub request: RequestId,
    pub content: Content,
}

impl Sibling {
    /// Whether a context covers the sibling, by its dot or as an attempt at the same client write (rule D7).
    #[must_use]
    pub fn is_covered_by(&self, context: &Context) -> bool {
        context.covers(self.dot) || context.covers_attempt(self.request, self.dot.tick)
    }

    /// The sibling's Last-Modified, in Unix milliseconds.
    #[must_use]
    pub fn modified_ms(&self) -> u64 {
        let headers = self.content.headers.iter();
        modified_ms(self.dot, headers.map(|(name, value)| (&**name, &**value)))
    }

    /// Adopts the amendments of another attempt at the same client write, because a later dot may replace that attempt
    /// (rules D4, D7). Returns whether the amendments were new.
    fn merge_amendments(&mut self, other: &Self) -> bool {
        let is_same = self.request == other.request && self.content.etag == other.content.etag;
        is_same && self.content.merge_amendments(&other.content)
    }

    /// The sibling that marks a version as removed. Plain removals all have the default dot, and so are equal.
    pub(crate) const fn removal(dot: Dot) -> Self {
        Self {
            dot,
            request: RequestId(0),
            content: Content::deletion(),
        }
    }

    fn class(&self) -> VersionClass {
        match self.content.kind {
            SiblingKind::Deleted if self.dot == Dot::default() => VersionClass::Removed,
            SiblingKind::Deleted => VersionClass::RemovedByRound,
            _ if self.content.has_had_lock() => VersionClass::Locked,
            _ => VersionClass::Stored,
        }
    }
}

/// Decides which copy of a version wins a merge: each variant beats those listed before it (rule V2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum VersionClass {
    Stored,
    Removed,
    Locked,
    RemovedByRound,
}

/// The context and the live siblings of one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    version: VersionId,
    context: Context,
    /// The live siblings, sorted by dot, newest last. The dot of one sibling covers another only if both are concurrent
    /// siblings.
    siblings: Vec<Sibling>,
}

impl Record {
    /// The record of a key that was never written.
    #[must_use]
    pub const fn new() -> Self {
        Self::from_sorted(VersionId::NULL, Context::new(), Vec::new())
    }

    /// The record of a version, which has exactly this one sibling.
    #[must_use]
    pub fn of_version(version: VersionId, sibling: Sibling) -> Self {
        let mut context = Context::new();
        context.add(sibling.dot);
        Self::from_sorted(version, context, alloc::vec![sibling])
    }

    /// Builds a record from a context and siblings in any order. Adds each sibling's dot to the context, because merges
    /// rely on a context that covers all its siblings.
    #[must_use]
    pub fn from_parts(mut context: Context, mut siblings: Vec<Sibling>) -> Self {
        siblings.sort_by_key(|sibling| sibling.dot);
        siblings.dedup_by_key(|sibling| sibling.dot);
        for sibling in &siblings {
            context.add(sibling.dot);
        }
        Self::from_sorted(VersionId::NULL, context, siblings)
    }

    /// Builds a record from siblings that are already sorted, and covered by the context.
    pub(crate) const fn from_sorted(version: VersionId, context: Context, siblings: Vec<Sibling>) -> Self {
        Self {
            version,
            context,
            siblings,
        }
    }

    #[must_use]
    pub const fn version(&self) -> VersionId {
        self.version
    }

    #[must_use]
    pub const fn context(&self) -> &Context {
        &self.context
    }

    /// Live siblings, oldest first, deletions included.
    #[must_use]
    pub fn siblings(&self) -> &[Sibling] {
        &self.siblings
    }

    /// The sibling with the highest (tick, actor), be it a value or a deletion. `conflict=newest` shows it (rule Q3).
    #[must_use]
    pub fn newest(&self) -> Option<&Sibling> {
        self.siblings.last()
    }

    /// The newest sibling if it is a value: what a plain client sees.
    #[must_use]
    pub fn visible(&self) -> Option<&Sibling> {
        self.newest().filter(|sibling| !sibling.content.is_deletion())
    }

    /// The newest sibling if it is a value or a marker: what a listing of versions shows.
    #[must_use]
    pub fn shown(&self) -> Option<&Sibling> {
        self.newest()
            .filter(|sibling| sibling.content.kind != SiblingKind::Deleted)
    }

    /// The rank of [`Self::shown`] among the versions of the key.
    #[must_use]
    pub fn rank(&self) -> Option<VersionRank> {
        let (dot, version) = (self.shown()?.dot, self.version);
        Some(VersionRank { dot, version })
    }

    /// Whether only a round may remove this version (rule V8).
    pub(crate) fn is_locked_version(&self) -> bool {
        !self.version.is_null() && self.newest().is_some_and(|own| own.class() == VersionClass::Locked)
    }

    /// Whether this version's place in its key's history is final, even if its put is retried (rules V2, V7).
    pub(crate) fn has_final_rank(&self) -> bool {
        !self.version.is_null() && self.shown().is_none_or(|own| own.content.revision.is_found)
    }

    /// The metadata of the sibling that the given request wrote, so that an amendment can change it.
    pub(crate) fn content_mut(&mut self, request: RequestId) -> Option<&mut Content> {
        let sibling = self.siblings.iter_mut().rev().find(|own| own.request == request)?;
        Some(&mut sibling.content)
    }

    /// Whether the record has only deletions, and no delete marker (rule D3). False for a key that was never written.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        !self.siblings.is_empty()
            && self
                .siblings
                .iter()
                .all(|sibling| sibling.content.kind == SiblingKind::Deleted)
    }

    /// The highest tick of the key, in siblings or context.
    #[must_use]
    pub fn tick_max(&self) -> Tick {
        self.context.tick_max()
    }

    /// The live sibling that the request with this id wrote (rule D7).
    #[must_use]
    pub fn find_request(&self, request: RequestId) -> Option<&Sibling> {
        self.siblings.iter().rev().find(|sibling| sibling.request == request)
    }

    #[must_use]
    pub fn find(&self, dot: Dot) -> Option<&Sibling> {
        self.siblings.iter().find(|sibling| sibling.dot == dot)
    }

    /// The number of live client writes. Siblings with the same request id count as one (rule D7).
    #[must_use]
    pub fn sibling_count(&self) -> usize {
        let mut requests: Vec<RequestId> = self.siblings.iter().map(|sibling| sibling.request).collect();
        requests.sort_unstable();
        requests.dedup();
        requests.len()
    }

    /// Whether the record has a sibling whose dot `context` does not cover. A blind write must learn of it (rule D4).
    #[must_use]
    pub fn holds_beyond(&self, context: &Context) -> bool {
        self.siblings.iter().any(|sibling| !context.covers(sibling.dot))
    }

    /// The context entries that no sibling needs: lives without a sibling, and writes of which only attempts are known.
    /// Omits entries above the newest sibling, because the next dot must lie above all that was ever covered (rule D1).
    pub(crate) fn lives_without_siblings(&self) -> Vec<(ActorId, Life)> {
        let newest = self.newest().map_or(Tick(0), |sibling| sibling.dot.tick);
        let is_of = |sibling: &Sibling, entry| {
            (sibling.dot.actor, sibling.dot.life) == entry || attempts_at(sibling.request) == entry
        };
        let bare = self.context.entries().filter(|(actor, life, tick)| {
            *tick < newest && !self.siblings.iter().any(|sibling| is_of(sibling, (*actor, *life)))
        });
        bare.map(|(actor, life, _)| (actor, life)).collect()
    }

    /// Removes lives that have ended from the record's context.
    pub(crate) fn forget_lives(&mut self, lives: &[(ActorId, Life)]) {
        self.context.forget(lives);
    }

    /// Writes a sibling: drops the siblings that `context` covers, adds the new one, and extends
    /// the context (rule D3).
    pub fn put(&mut self, context: &Context, mut sibling: Sibling) {
        if context.has_lock_fence() && !self.context.has_lock_fence() {
            self.siblings.clear();
        }
        for old in &self.siblings {
            sibling.merge_amendments(old);
        }
        self.siblings
            .retain(|old| !old.is_covered_by(context) && old.dot != sibling.dot);
        self.context.merge(context);
        self.context.add(sibling.dot);
        let at = self.siblings.partition_point(|old| old.dot < sibling.dot);
        self.siblings.insert(at, sibling);
        self.drop_outranked_imports();
    }

    /// Drops imported siblings that lie below the newest sibling, even if that is a deletion. An import has read no
    /// context, so its sibling would otherwise stay concurrent with the value that replaces it (rule M2). Hidden
    /// siblings are dropped only by a tick above that of their shown sibling.
    fn drop_outranked_imports(&mut self) {
        let newest = self.newest().map(|sibling| sibling.dot).unwrap_or_default();
        let stays = |dot: Dot| dot == newest || is_hidden_tick(dot.tick) && newest.tick <= dot.tick.next();
        self.siblings
            .retain(|sibling| !sibling.dot.is_imported() || stays(sibling.dot));
    }

    /// Marks the record as changed by a client, in a bucket that is filled from a source.
    pub(crate) fn add_client_mark(&mut self) {
        self.context.add(CLIENT_MARK);
    }

    /// Adds the lock fence, so that this copy's siblings supersede those of every copy without it (rule V8). Only a
    /// round may do that, and only after it has merged every acknowledged write.
    pub(crate) fn add_lock_fence(&mut self) {
        self.context.add_lock_fence();
    }

    /// Merges another copy. A sibling stays if both copies have it, or if the other copy's context
    /// does not cover it. Commutative, associative and idempotent (rule D3). Returns whether this
    /// copy has changed.
    pub fn merge(&mut self, other: &Self) -> bool {
        if !other.version.is_null() {
            return self.merge_version(other);
        }
        // The copy with the object lock's fence wins: the other may hold an unacknowledged overwrite of the lock.
        if self.context.has_lock_fence() != other.context.has_lock_fence() {
            if other.context.has_lock_fence() {
                self.siblings.clone_from(&other.siblings);
            }
            return self.merge_context(other);
        }
        let is_amended = |sibling: &&Sibling| sibling.content.revision.number > 0;
        let amended: Vec<Sibling> = self
            .siblings
            .iter()
            .chain(&other.siblings)
            .filter(is_amended)
            .cloned()
            .collect();
        let siblings_before = self.siblings.len();
        self.siblings
            .retain(|own| other.find(own.dot).is_some() || !own.is_covered_by(&other.context));
        let mut changed = self.siblings.len() != siblings_before;
        for theirs in &other.siblings {
            if self.find(theirs.dot).is_none() && !theirs.is_covered_by(&self.context) {
                let at = self.siblings.partition_point(|own| own.dot < theirs.dot);
                self.siblings.insert(at, theirs.clone());
                changed = true;
            }
        }
        for own in &mut self.siblings {
            amended
                .iter()
                .for_each(|amended| changed |= own.merge_amendments(amended));
        }
        self.drop_outranked_imports();
        self.merge_context(other) || changed
    }

    /// Merges two copies of one version (rule V2). The higher `VersionClass` wins. Within a class, the copy that a
    /// conditional write has matched wins, or else the later attempt, and it gets the newer amendments of the two. The
    /// context decides nothing: it only preserves the highest tick, even after a removal.
    fn merge_version(&mut self, other: &Self) -> bool {
        let Some(theirs) = other.newest() else { return false };
        let precedence = |one: &Sibling| {
            (
                one.class(),
                one.content.revision.is_found,
                one.dot,
                one.request.0,
                one.modified_ms(),
            )
        };
        // Two imported copies always merge their amendments, even if only the later import brought an object lock.
        let is_alike =
            |own: &Sibling| own.class() == theirs.class() || own.dot.is_imported() && theirs.dot.is_imported();
        let changed = match self.siblings.last_mut() {
            Some(own) if precedence(own) >= precedence(theirs) => {
                is_alike(own) && own.content.merge_amendments(&theirs.content)
            }
            own => {
                let mut kept = theirs.clone();
                if let Some(own) = own.filter(|own| is_alike(own)) {
                    kept.content.merge_amendments(&own.content);
                }
                (self.version, self.siblings) = (other.version, alloc::vec![kept]);
                true
            }
        };
        self.merge_context(other) || changed
    }

    fn merge_context(&mut self, other: &Self) -> bool {
        let changed = !self.context.includes(&other.context);
        if changed {
            self.context.merge(&other.context);
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::types::content::AmendedHeader;
    use crate::types::ids::ActorId;
    use crate::types::import::{IMPORT_BOUNDARY, imported_dot};

    const COPIES: usize = 4;

    /// A step in the life of a key with four copies, each of whose nodes is an actor with one life.
    #[derive(Clone, Debug)]
    enum Action {
        /// The copy's node coordinates a write that knows what copy `knows` knows.
        Put { copy: usize, knows: usize },
        /// The last write is done once more by a copy's node, after the one before was granted it and cut off.
        Again { copy: usize, knows: usize },
        /// An import writes a sibling with this tick and an empty causal context.
        Import { copy: usize, tick: u64 },
        /// One copy is merged into another.
        Merge { from: usize, to: usize },
    }

    fn action() -> impl Strategy<Value = Action> {
        (0..7, 0..COPIES, 0..COPIES).prop_map(|(what, a, b)| match what {
            5 | 6 => Action::Import {
                copy: a,
                tick: 1 + b as u64,
            },
            0 | 1 => Action::Put { copy: a, knows: b },
            2 => Action::Again { copy: a, knows: b },
            _ => Action::Merge { from: a, to: b },
        })
    }

    fn sibling(actor: usize, tick: u64) -> Sibling {
        let dot = Dot {
            actor: ActorId(actor as u64),
            life: Tick(1),
            tick: Tick(tick),
        };
        Sibling {
            dot,
            request: RequestId(u128::from(tick)),
            content: Content::deletion(),
        }
    }

    fn imported(actor: u64, tick: u64, request: u128) -> Sibling {
        Sibling {
            dot: imported_dot(ActorId(actor), Tick(tick)),
            request: RequestId(request),
            content: Content {
                kind: SiblingKind::Value,
                ..Content::deletion()
            },
        }
    }

    /// Copies as an honest history leaves them: a coordinator writes into its own copy, under a tick above all it knows.
    fn history(actions: &[Action]) -> [Record; COPIES] {
        let mut copies: [Record; COPIES] = Default::default();
        let mut last: Option<(RequestId, Tick)> = None;
        let mut writes = 0;
        for action in actions {
            match *action {
                Action::Put { copy, knows } | Action::Again { copy, knows } => {
                    let mut context = copies[knows].context().clone();
                    let again = last.filter(|_| matches!(action, Action::Again { .. }));
                    if let Some((request, above)) = again {
                        context.cover_attempts(request, above);
                    }
                    let tick = copies[copy].tick_max().max(context.tick_max()).max(IMPORT_BOUNDARY).0 + 1;
                    writes += 1;
                    let request = again.map_or(RequestId(writes), |(request, _)| request);
                    copies[copy].put(
                        &context,
                        Sibling {
                            request,
                            ..sibling(copy, tick)
                        },
                    );
                    last = Some((request, Tick(tick)));
                }
                Action::Import { copy, tick } => {
                    writes += 1;
                    copies[copy].put(&Context::new(), imported(writes as u64, tick, writes));
                }
                Action::Merge { from, to } => {
                    let other = copies[from].clone();
                    copies[to].merge(&other);
                }
            }
        }
        copies
    }

    fn merged(a: &Record, b: &Record) -> Record {
        let mut merged = a.clone();
        merged.merge(b);
        merged
    }

    proptest! {
        #[test]
        fn merge_is_commutative_associative_and_idempotent(actions in vec(action(), 0..40)) {
            let [a, b, c, _] = history(&actions);
            prop_assert_eq!(merged(&a, &b), merged(&b, &a));
            prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
            prop_assert_eq!(merged(&a, &a), a);
        }

        /// A round fences one copy, and a later round replaces its siblings. The other copies know of neither.
        #[test]
        fn a_lock_fence_supersedes_older_copies_in_any_order(actions in vec(action(), 0..40)) {
            let [mut fenced, old, other, _] = history(&actions);
            fenced.add_lock_fence();
            let mut removed = fenced.clone();
            removed.put(fenced.context(), sibling(COPIES, 2 * IMPORT_BOUNDARY.0));
            prop_assert_eq!(&merged(&old, &fenced).siblings, &fenced.siblings);
            prop_assert_eq!(&merged(&merged(&old, &fenced), &removed).siblings, &removed.siblings);
            let copies = [fenced, removed, old, other];
            for at in 0..64 {
                let [a, b, c] = [at % 4, at / 4 % 4, at / 16].map(|at: usize| &copies[at]);
                prop_assert_eq!(merged(a, b), merged(b, a));
                prop_assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)));
            }
        }

        #[test]
        fn merge_says_whether_it_changed_anything(actions in vec(action(), 0..40)) {
            let [a, b, ..] = history(&actions);
            let mut after = a.clone();
            prop_assert_eq!(after.merge(&b), after != a);
        }

        #[test]
        fn no_concurrent_write_is_lost(actions in vec(action(), 0..40)) {
            let copies = history(&actions);
            let everywhere = copies.iter().skip(1).fold(copies[0].clone(), |all, copy| merged(&all, copy));
            for copy in &copies {
                for sibling in copy.siblings() {
                    let replaced = copies.iter().any(|other| {
                        sibling.is_covered_by(other.context()) && other.find(sibling.dot).is_none()
                    });
                    let mut all = copies.iter().flat_map(Record::siblings);
                    let gives_way = sibling.dot.is_imported() && all.any(|other| other.dot > sibling.dot);
                    prop_assert_eq!(everywhere.find(sibling.dot).is_some(), !replaced && !gives_way);
                }
            }
        }

        #[test]
        fn an_imported_sibling_is_always_alone(actions in vec(action(), 0..40)) {
            for copy in history(&actions) {
                prop_assert!(copy.siblings().len() < 2 || copy.siblings().iter().all(|own| !own.dot.is_imported()));
            }
        }

        #[test]
        fn hidden_imported_siblings_merge_in_any_order(ticks in vec(4_094_u64..4_098, 3)) {
            let [a, b, c] = [0, 1, 2].map(|at| Record::of_version(VersionId::NULL, imported(at as u64, ticks[at], at as u128)));
            let all = merged(&merged(&a, &b), &c);
            prop_assert_eq!(&all, &merged(&a, &merged(&c, &b)));
            prop_assert_eq!(&all, &merged(&merged(&c, &a), &merged(&b, &all)));
            let hidden = ticks.iter().filter(|tick| **tick == 4_095 && !ticks.contains(&4_097)).count();
            prop_assert_eq!(all.siblings().iter().filter(|own| own.dot.tick.0 == 4_095).count(), hidden);
        }

        /// Copies of one version arrive in any order, and two of them were amended one after the other.
        #[test]
        fn copies_of_one_version_keep_its_last_amendment(ticks in vec(1_u64..4, 3), version in 0_u128..2, locked in 0..4) {
            let [a, b, c] = [0, 1, 2].map(|number| {
                let mut copy = imported(number as u64, ticks[number as usize], 7);
                if number == locked {
                    copy.content.set_header(AmendedHeader::Lock.name(), "hold=on");
                }
                for (tags, by_import) in [("of the source", true), ("of a client", false)].into_iter().take(number as usize) {
                    copy.content.amend(AmendedHeader::Tags, tags, by_import);
                }
                Record::of_version(VersionId(version), copy)
            });
            let all = merged(&merged(&a, &b), &c);
            prop_assert_eq!(&all, &merged(&a, &merged(&b, &c)));
            prop_assert_eq!(&all, &merged(&merged(&c, &a), &b));
            prop_assert_eq!(&all, &merged(&all, &b));
            prop_assert_eq!(all.siblings().len(), 1);
            let content = &all.siblings()[0].content;
            prop_assert_eq!(content.header(AmendedHeader::Tags.name()), Some("of a client"));
            prop_assert!(content.is_amended_by_client(AmendedHeader::Tags));
        }

        #[test]
        fn a_record_covers_its_own_siblings(actions in vec(action(), 0..40)) {
            for copy in history(&actions) {
                prop_assert!(copy.siblings().iter().all(|sibling| copy.context().covers(sibling.dot)));
                prop_assert!(copy.siblings().windows(2).all(|pair| pair[0].dot < pair[1].dot));
            }
        }
    }

    #[test]
    fn a_write_replaces_exactly_what_it_knew() {
        let mut copy = Record::new();
        copy.put(&Context::new(), sibling(1, 1));
        let seen = copy.context().clone();
        copy.put(&Context::new(), sibling(2, 2));
        assert_eq!(copy.siblings().len(), 2, "concurrent writes are both kept");
        copy.put(&seen, sibling(1, 3));
        assert_eq!(copy.siblings().len(), 2, "only the sibling that was seen is replaced");
        assert!(copy.find(sibling(1, 1).dot).is_none());
        let all = copy.context().clone();
        copy.put(&all, sibling(1, 4));
        assert_eq!(copy.siblings().len(), 1);
    }

    #[test]
    fn an_attempt_that_another_made_good_is_dropped_wherever_it_comes_up() {
        let (mut first, mut second) = (Record::new(), Record::new());
        first.put(&Context::new(), sibling(3, 1));
        let attempt = |actor, tick| Sibling {
            request: RequestId(77),
            ..sibling(actor, tick)
        };
        first.put(&Context::new(), attempt(1, 50));
        let mut own = Context::new();
        own.cover_attempts(RequestId(77), Tick(60));
        assert!(first.holds_beyond(&own), "its writer does not know what that replaced");
        second.put(&own, attempt(2, 61));
        let replaced = merged(&first, &second);
        assert_eq!(replaced.siblings().len(), 2, "whatever else is there stays");
        assert!(replaced.find(attempt(1, 50).dot).is_none() && replaced.find(attempt(2, 61).dot).is_some());
        let known = second.context().clone();
        second.put(&known, sibling(2, 62));
        let replaced = merged(&first, &second);
        assert!(
            replaced
                .siblings()
                .iter()
                .all(|sibling| sibling.request != RequestId(77))
        );
    }

    #[test]
    fn lives_are_over_in_a_record_once_nothing_of_them_is_left() {
        let of = |actor: u64, life: u64, tick: u64, request: u128| Sibling {
            dot: Dot {
                actor: ActorId(actor),
                life: Tick(life),
                tick: Tick(tick),
            },
            request: RequestId(request),
            content: Content::deletion(),
        };
        let mut record = Record::new();
        record.put(&Context::new(), of(1, 1, 10, 1));
        let mut all = record.context().clone();
        all.cover_attempts(RequestId(3), Tick(25));
        record.put(&all, of(2, 20, 30, 3));
        assert_eq!(
            record.lives_without_siblings(),
            [(ActorId(1), Tick(1))],
            "its write is still here"
        );
        let mut all = record.context().clone();
        all.raise(ActorId(4), Tick(1), Tick(90));
        record.put(&all, of(3, 40, 50, 4));
        let over = record.lives_without_siblings();
        let attempts = attempts_at(RequestId(3));
        assert_eq!(
            over,
            [attempts, (ActorId(1), Tick(1)), (ActorId(2), Tick(20))],
            "what lies above stays"
        );
        let before = record.clone();
        record.forget_lives(&over);
        assert_eq!((record.siblings(), record.tick_max()), (before.siblings(), Tick(90)));
        assert_eq!(record.context().len(), 2);
        assert_eq!(
            merged(&record, &before),
            before,
            "a home that has not forgotten gives it back"
        );
    }

    #[test]
    fn newest_compares_deletions_and_values_alike() {
        let mut copy = Record::new();
        let mut value = sibling(1, 5);
        value.content.kind = crate::types::content::SiblingKind::Value;
        copy.put(&Context::new(), value);
        assert!(copy.visible().is_some());
        copy.put(&Context::new(), sibling(2, 9));
        assert!(copy.visible().is_none(), "the later deletion wins over its sibling");
        assert!(
            !copy.is_tombstone(),
            "but the value is still there for whoever asks for siblings"
        );
    }

    #[test]
    fn retries_count_as_one_sibling() {
        let mut copy = Record::new();
        let mut again = sibling(2, 7);
        again.request = RequestId(1);
        copy.put(&Context::new(), sibling(1, 1));
        copy.put(&Context::new(), again);
        assert_eq!(copy.sibling_count(), 1);
    }
}

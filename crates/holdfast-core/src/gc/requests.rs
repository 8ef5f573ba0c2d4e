//! Sends the requests of a collection or a sweep to several members at once, and resends those that go unanswered.
//!
//! A reply names only the operation, so a member has one request at a time. Requests therefore go out in *waves*: one
//! to each member, all under one id, and the next wave follows when all are answered.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::bodies::remove::CHUNKS_AT_ONCE;
use crate::gc::GcStep;
use crate::registry::N_DEFAULT;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::disk_class::CLIENT_WEIGHT;
use crate::types::garbage::{ChunkRange, GcBlocker, GcRequest};
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Progress, RESEND_MS};

/// The most items in one request of the garbage collector. The member reads a few rows for each, without a pause.
const NAMES_AT_ONCE: usize = 128;

/// The member that blocks a collection or a sweep, and the reason.
pub(super) type Blocked = (NodeId, GcBlocker);

/// The homes to ask about a key's garbage: all members if its bucket is unknown, or its name was reused. Otherwise at
/// least `n_min`, and the default number, which a member of release 0.5.0 assumes until it knows the bucket.
pub(super) fn homes_to_ask(step: &GcStep<'_>, place: &Place, n_min: u8) -> Vec<NodeId> {
    let known = step.buckets().registry().bucket_by_id(place.bucket);
    let n = known.map_or(u8::MAX, |bucket| bucket.settings.n);
    let [old, new] = step.layout().n_of(place.copies(n));
    let n = [old, new, n_min, N_DEFAULT].into_iter().fold(n, u8::max);
    step.layout().homes(place.partition, n).collect()
}

/// The unanswered requests of one operation of garbage collection.
pub(super) struct GcRequests {
    id: OpId,
    /// Each member's requests that wait until all outstanding requests are answered.
    queued: BTreeMap<NodeId, VecDeque<GcRequest>>,
    /// The outstanding requests, at most one for each member.
    awaited: BTreeMap<NodeId, GcRequest>,
    /// Whether the collector's request to its own node is still to be served, as a separate event. Otherwise a node
    /// that asks only itself would go through all its garbage without a pause.
    is_own_due: bool,
    resends: u32,
    resends_max: u32,
    resend_us: u64,
}

impl GcRequests {
    pub(super) fn new(step: &mut GcStep<'_>, resends_max: u32) -> Self {
        Self {
            id: step.new_op(),
            queued: BTreeMap::new(),
            awaited: BTreeMap::new(),
            is_own_due: false,
            resends: 0,
            resends_max,
            resend_us: 0,
        }
    }

    /// The operation's present id, which changes with each wave of requests.
    pub(super) const fn id(&self) -> OpId {
        self.id
    }

    pub(super) fn queue(&mut self, node: NodeId, ask: GcRequest) {
        self.queued.entry(node).or_default().push_back(ask);
    }

    /// Queues parts, tombstones or notes for their nodes, batched into requests of limited size.
    pub(super) fn queue_names<T>(
        &mut self,
        names: impl IntoIterator<Item = (NodeId, T)>,
        ask: impl Fn(Vec<T>) -> GcRequest,
    ) {
        let mut by_node: BTreeMap<NodeId, Vec<T>> = BTreeMap::new();
        for (node, name) in names {
            let names = by_node.entry(node).or_default();
            names.push(name);
            if names.len() == NAMES_AT_ONCE {
                self.queue(node, ask(core::mem::take(names)));
            }
        }
        for (node, names) in by_node.into_iter().filter(|(_, names)| !names.is_empty()) {
            self.queue(node, ask(names));
        }
    }

    /// Queues a request to each of `holders` to delete the next garbage chunks, which are taken from `unremoved`.
    pub(super) fn queue_removal(
        &mut self,
        unremoved: &mut VecDeque<ChunkRange>,
        holders: impl Iterator<Item = NodeId>,
    ) {
        let (mut ranges, mut room) = (Vec::new(), CHUNKS_AT_ONCE as u32);
        while room > 0
            && let Some(range) = unremoved.pop_front()
        {
            let to = range.to.min(range.from.saturating_add(room));
            room -= to - range.from;
            ranges.push(ChunkRange { to, ..range });
            if to < range.to {
                unremoved.push_front(ChunkRange { from: to, ..range });
            }
        }
        holders.for_each(|node| self.queue(node, GcRequest::Remove(ranges.clone())));
    }

    /// Sends each member its next request once all outstanding ones are answered. Returns `None` when none is left.
    pub(super) fn advance(&mut self, step: &mut GcStep<'_>) -> Result<Option<Progress>, Blocked> {
        if self.awaited.is_empty() {
            self.id = step.new_op();
            self.queued.retain(|node, queue| {
                self.awaited.extend(queue.pop_front().map(|ask| (*node, ask)));
                !queue.is_empty()
            });
            if self.awaited.is_empty() {
                return Ok(None);
            }
            self.is_own_due = self.awaited.contains_key(&step.me());
            self.resends = 0;
            self.send(step)?;
        }
        let wake_us = if self.is_own_due {
            step.now().mono_us
        } else {
            self.resend_us
        };
        Ok(Some(Progress::Until(wake_us)))
    }

    /// Whether any request is outstanding.
    pub(super) fn is_waiting(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Whether a request to `node` is outstanding.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.awaited.contains_key(&node)
    }

    /// Removes and returns the request that a member's reply answers, or `None` if the reply is a duplicate.
    pub(super) fn take_answered(&mut self, from: NodeId) -> Option<GcRequest> {
        self.awaited.remove(&from)
    }

    /// Sends this node its own request, or resends the unanswered requests.
    pub(super) fn timer(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        let me = step.me();
        if core::mem::take(&mut self.is_own_due) {
            self.send_to(step, me);
        } else if self.resend_us <= step.now().mono_us {
            self.resends += 1;
            // Removals get more resends: they take seconds of a hard disk's time, and run at background priority.
            let is_removing = self.awaited.values().all(|ask| matches!(ask, GcRequest::Remove(_)));
            let slowdown = if is_removing { CLIENT_WEIGHT + 1 } else { 1 };
            if self.resends > self.resends_max * slowdown {
                let silent = self.awaited.keys().find(|node| **node != me);
                return Err(silent.map_or((me, GcBlocker::Failed), |node| (*node, GcBlocker::Away)));
            }
            self.send(step)?;
            self.send_to(step, me);
        }
        Ok(Progress::Until(self.resend_us))
    }

    /// Drops all requests, and changes the operation's id so that late replies are ignored.
    pub(super) fn cancel(&mut self, step: &mut GcStep<'_>) {
        *self = Self::new(step, self.resends_max);
    }

    fn send_to(&self, step: &mut GcStep<'_>, node: NodeId) {
        if let Some(ask) = self.awaited.get(&node).cloned() {
            step.send(node, Message::GcRequest { op: self.id, ask }, About::default());
        }
    }

    fn send(&mut self, step: &mut GcStep<'_>) -> Result<(), Blocked> {
        if let Some(down) = self.awaited.keys().find(|node| !step.is_up(**node)) {
            return Err((*down, GcBlocker::Away));
        }
        let me = step.me();
        for node in self.awaited.keys().filter(|node| **node != me) {
            self.send_to(step, *node);
        }
        self.resend_us = step.now().after_ms(RESEND_MS);
        Ok(())
    }
}

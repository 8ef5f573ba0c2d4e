//! Asks several members at once on behalf of a collection or a sweep, and repeats what is not answered.
//!
//! A reply names only the operation, so a member has one request at a time. Requests therefore go out in
//! waves: one to each member, all under one id, and the next wave follows when all are answered.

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

/// Parts, tombstones or notes in one request. The member reads a few rows for each, all in one step.
const NAMES_AT_ONCE: usize = 128;

/// The member that keeps an operation from going on, and the reason.
pub(super) type Blocked = (NodeId, GcBlocker);

/// The homes of a key. If its bucket is unknown, so is the number of homes, and all members are
/// asked.
pub(super) fn homes_to_ask(step: &GcStep<'_>, place: &Place) -> Vec<NodeId> {
    let known = step.buckets().registry().bucket_by_id(place.bucket);
    let n = known.map_or(u8::MAX, |bucket| bucket.settings.n);
    let n = step
        .layout()
        .n_of(place.copies(n))
        .into_iter()
        .fold(n.max(N_DEFAULT), u8::max);
    step.layout().homes(place.partition, n).collect()
}

/// The requests of one operation that are not answered yet.
pub(super) struct GcRequests {
    id: OpId,
    /// Requests for later waves.
    queued: BTreeMap<NodeId, VecDeque<GcRequest>>,
    /// Requests of the present wave.
    awaited: BTreeMap<NodeId, GcRequest>,
    /// This node has yet to serve its own request of the wave. That gets a step of its own. Otherwise a
    /// node that asks only itself would go through all its garbage within one input.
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

    /// The present id of the operation.
    pub(super) const fn id(&self) -> OpId {
        self.id
    }

    pub(super) fn queue(&mut self, node: NodeId, ask: GcRequest) {
        self.queued.entry(node).or_default().push_back(ask);
    }

    /// Queues the names for each node, in requests of limited size.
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

    /// Queues the removal of the next chunks for these members.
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

    /// Sends the next wave if the present one is answered. `None`: all requests are answered.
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

    /// Whether a wave is under way.
    pub(super) fn is_waiting(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Whether this member has yet to answer the present wave.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.awaited.contains_key(&node)
    }

    /// The request that a member's reply answers. `None`: the reply is a duplicate.
    pub(super) fn take_answered(&mut self, from: NodeId) -> Option<GcRequest> {
        self.awaited.remove(&from)
    }

    /// Sends this node its own request, or sends the unanswered ones again.
    pub(super) fn timer(&mut self, step: &mut GcStep<'_>) -> Result<Progress, Blocked> {
        let me = step.me();
        if core::mem::take(&mut self.is_own_due) {
            self.send_to(step, me);
        } else if self.resend_us <= step.now().mono_us {
            self.resends += 1;
            // A removal takes seconds of a hard disk's time, of which it may get only the share of background work.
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

    /// Drops all requests. Their replies will find no operation.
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

//! Client writes that took effect here and have been replaced since (rule D7).
//!
//! A sibling keeps the id of its client's request, so a retry finds it while the sibling lives.
//! This list remembers a while longer. A request that waited in a frozen node must not be written
//! again above what has replaced it. The list is in memory and bounded. A write that it has
//! forgotten, by a restart too, may be done twice, as documented for requests without an answer.

use alloc::collections::{BTreeMap, VecDeque};

use crate::types::content::Content;
use crate::types::ids::{Dot, RequestId};
use crate::types::place::Place;

/// The most replaced writes remembered: about 3 MiB, and tens of seconds on a busy node, like a request's deadline.
const REMEMBERED_MAX: usize = 32_768;

/// A write that took effect before it was replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplacedWrite {
    pub(crate) dot: Dot,
    /// A hash of the write's key and content, which tells a retry from a different write under the same request id.
    what: u64,
}

impl ReplacedWrite {
    pub(crate) fn new(place: &Place, dot: Dot, content: &Content) -> Self {
        let what = what(place, content);
        Self { dot, what }
    }

    /// Whether the remembered write had this key and this content.
    pub(crate) fn was(&self, place: &Place, content: &Content) -> bool {
        self.what == what(place, content)
    }
}

/// Hashes the fields that must match for two writes with one request id to be the same write.
fn what(place: &Place, content: &Content) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&[content.kind as u8]);
    hasher.update(&content.size.to_be_bytes());
    // The row key is self-delimiting, so the ETag that follows it in the hash needs no separator.
    hasher.update(&place.row_key());
    hasher.update(content.etag.as_bytes());
    hasher.finalize().as_bytes()[..8]
        .iter()
        .fold(0, |what, byte| what << 8 | u64::from(*byte))
}

/// The client writes that were most recently overwritten on this node, by request id.
#[derive(Debug, Default)]
pub(crate) struct ReplacedWrites {
    writes: BTreeMap<RequestId, ReplacedWrite>,
    order: VecDeque<RequestId>,
}

impl ReplacedWrites {
    pub(crate) fn insert(&mut self, request: RequestId, write: ReplacedWrite) {
        if self.writes.insert(request, write).is_none() {
            self.order.push_back(request);
        }
        if self.order.len() > REMEMBERED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.writes.remove(&oldest);
        }
    }

    /// The write with this request id, if it took effect on this node and has been replaced since.
    pub(crate) fn find(&self, request: RequestId) -> Option<ReplacedWrite> {
        self.writes.get(&request).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::{ActorId, Tick};

    #[test]
    fn the_oldest_are_forgotten_first() {
        let dot = Dot {
            actor: ActorId(1),
            life: Tick(1),
            tick: Tick(1),
        };
        let mut replaced = ReplacedWrites::default();
        for id in 0..=REMEMBERED_MAX as u128 {
            replaced.insert(RequestId(id), ReplacedWrite { dot, what: 7 });
        }
        assert_eq!(replaced.find(RequestId(0)), None);
        assert_eq!(replaced.find(RequestId(1)).map(|write| write.dot), Some(dot));
        assert_eq!(replaced.writes.len(), REMEMBERED_MAX);
    }
}

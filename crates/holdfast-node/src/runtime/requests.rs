//! The node as a [`RequestHandler`]: hands a request to the core and waits for the answer. Chord
//! lookups work the same way.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use async_trait::async_trait;
use holdfast_core::chord::ChordTable;
use holdfast_core::chord::lookup::LookupResult;
use holdfast_core::node::Input;
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::{BucketSettings, Copies};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ObjectKey, PartId, Position, RequestId, Tick};
use holdfast_core::types::place::{Place, partition_of, shard_position};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{
    Answer, ClientRequest, Location, ReadFault, Request, StateChange, WriteError, WriteFault,
};
use tokio::sync::oneshot;

use super::{Inner, REQUESTS_MAX, RunningNode};
use crate::cluster::{ClusterSize, LocalChunks, RequestHandler};

/// The most Chord lookups in flight on a node.
const LOOKUPS_MAX: usize = 256;

/// Removes a waiting client when it stops waiting early.
struct WaitingClient<'a> {
    inner: &'a Inner,
    token: u64,
    writes_chunk: bool,
}

impl Drop for WaitingClient<'_> {
    fn drop(&mut self) {
        let is_unanswered = self.inner.waiting.lock().remove(&self.token).is_some();
        if is_unanswered && self.writes_chunk {
            self.inner.feed(Input::Abandon(ClientToken(self.token)));
        }
    }
}

impl Inner {
    /// The answer to a request that a stopping node cannot carry out. A node with a failed disk answers as if it were
    /// down, not overloaded, because slowing down would not help the client.
    fn interrupted(&self, is_read: bool, state: StateChange) -> Answer {
        let (needed, reached, down) = (1, 0, vec![self.identity.node]);
        let fault = match (is_read, self.engine.has_failed()) {
            (true, true) => return Answer::ReadFailed(ReadFault::Unavailable { needed, reached, down }),
            (true, false) => return Answer::ReadFailed(ReadFault::Overloaded),
            (false, true) => WriteFault::Unavailable { needed, reached, down },
            (false, false) => WriteFault::Overloaded,
        };
        Answer::WriteFailed(WriteError { state, fault })
    }
}

#[async_trait]
impl RequestHandler for Inner {
    async fn handle(&self, request: RequestId, deadline_ms: u32, what: Request) -> Option<Answer> {
        let (sender, answer) = oneshot::channel();
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let is_read = what.is_read();
        {
            let mut waiting = self.waiting.lock();
            if waiting.len() >= REQUESTS_MAX || self.stopping.load(Ordering::Acquire) {
                return (self.engine.has_failed()).then(|| self.interrupted(is_read, StateChange::Unchanged));
            }
            waiting.insert(token, sender);
        }
        let _client = WaitingClient {
            inner: self,
            token,
            writes_chunk: matches!(what, Request::WriteChunk(_)),
        };
        self.feed(Input::Client(
            ClientToken(token),
            ClientRequest {
                request,
                deadline_ms,
                what,
            },
        ));
        Some((answer.await).unwrap_or_else(|_| self.interrupted(is_read, StateChange::Unknown)))
    }

    fn registry(&self) -> Arc<Registry> {
        self.registry.read().clone()
    }

    fn farthest_round_trip(&self) -> std::time::Duration {
        std::time::Duration::from_micros(self.farthest_us.load(Ordering::Relaxed))
    }

    fn book_uplink(
        &self,
        bytes: usize,
        wait_max: std::time::Duration,
    ) -> Result<Option<Instant>, crate::cluster::Overbooked> {
        Self::book_uplink(self, bytes, wait_max)
    }

    fn lease_start(&self) -> Option<Instant> {
        *self.leases.start.read()
    }

    fn registry_version(&self) -> Option<u64> {
        Some(self.registry_version.load(Ordering::SeqCst))
    }

    async fn renew_lease(&self) -> bool {
        self.renew_own_lease().await
    }

    async fn confirm_change(&self, row_key: &str, tick: Tick) -> bool {
        self.confirm_everywhere(row_key, tick).await
    }

    fn local_chunks(&self) -> Option<&dyn LocalChunks> {
        (!self.stopping.load(Ordering::Acquire)).then_some(self)
    }

    fn new_part_id(&self, n: Copies, chunks: u32) -> PartId {
        self.part_held_here(n, chunks)
    }

    fn target_code(&self, n: Copies) -> Option<Code> {
        self.layout().target_code(n)
    }

    async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        let layout = self.layout();
        Ok(ClusterSize {
            members: layout.serving().count(),
            partitions: layout.partition_count(),
        })
    }
}

impl RunningNode {
    /// This node's routing table in the Chord ring.
    #[must_use]
    pub fn chord(&self) -> ChordTable {
        self.inner.lock_core().node.chord().clone()
    }

    /// Looks up the node that is responsible for a position in the Chord ring. `None`: too many
    /// lookups are in flight, or the node is stopping.
    pub async fn lookup(&self, to: Position) -> Option<LookupResult> {
        let (sender, answer) = oneshot::channel();
        let token = self.inner.next_token.fetch_add(1, Ordering::Relaxed);
        {
            let mut lookups = self.inner.lookups.lock();
            if lookups.len() >= LOOKUPS_MAX || self.inner.stopping.load(Ordering::Acquire) {
                return None;
            }
            lookups.insert(token, sender);
        }
        // The entry in `lookups` needs no guard: a Chord lookup always ends and removes it, even if the client has
        // gone.
        self.inner.feed(Input::Find(ClientToken(token), to));
        answer.await.ok()
    }

    /// Where a key is stored.
    #[must_use]
    pub fn locate(&self, settings: &BucketSettings, key: &str) -> Location {
        let layout = self.layout();
        let object = ObjectKey {
            bucket: settings.id,
            key: key.to_owned(),
        };
        let place = Place::of_object(settings, &object, layout.partition_bits());
        let position = shard_position(settings.id, place.shard, settings.shards);
        let partition = partition_of(position, layout.partition_bits());
        let mut preference_list: Vec<_> = layout.preference_list(partition).collect();
        // In a joint layout the old homes are homes, too. Only serving members stand in.
        preference_list.retain(|node| layout.is_serving(*node) || layout.is_home(*node, partition, settings.copies()));
        preference_list.sort_by_key(|node| !layout.is_home(*node, partition, settings.copies()));
        Location {
            position,
            partition,
            preference_list,
            homes: layout.homes(partition, settings.copies()).count() as u8,
        }
    }
}

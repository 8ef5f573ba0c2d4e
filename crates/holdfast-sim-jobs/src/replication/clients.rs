//! The clients of the origin. Each key gets bursts of random requests from concurrent writers, with pauses between them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::lock::{Retention, RetentionMode};
use holdfast_node::clock::unix_ms;
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::error::BackendResult;
use holdfast_objects::names::versions::own_name;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::tags::Tags;
use holdfast_sim::rng::Rng;
use holdfast_sim::world::Disconnect;
use tokio::time::timeout;

use super::history::{AttemptedPut, ReplicatedPair};
use super::plan::{BUCKET, KEYS, ReplicationFocus, RequestKind};
use crate::foreign_store::etag_of;
use crate::objects::{bucket, changed_nothing, put, root};
use crate::site::{Site, UNKNOWN_OUTCOME};

/// A body of this size exceeds the inline limit, and is stored as chunks.
const CHUNKED_BYTES: usize = 40_000;
/// A server queues a write with an unknown outcome for the last time after the write's deadline, and within this time.
const UNKNOWN_QUEUED_WITHIN_US: u64 = 40_000_000;

#[derive(Clone)]
struct ClientRequest {
    kind: RequestKind,
    key: &'static str,
    number: u64,
    version: Option<VersionId>,
    body: Bytes,
    retention: Retention,
    asks_bypass: bool,
    /// When the client disconnects, which cancels its request at the server.
    disconnects_after: Option<Duration>,
}

impl ClientRequest {
    fn etag(&self) -> String {
        etag_of(&self.body)
    }

    async fn send_until_disconnect(self, backend: Arc<Backend>) -> BackendResult<Option<VersionId>> {
        let (patience, answer) = (self.disconnects_after, self.send(backend));
        match patience {
            Some(patience) => timeout(patience, answer).await.map_err(|_| UNKNOWN_OUTCOME)?,
            None => answer.await,
        }
    }

    /// Returns the version id, if the request created a version.
    async fn send(self, backend: Arc<Backend>) -> BackendResult<Option<VersionId>> {
        let (caller, bucket) = (root(), bucket(&backend, BUCKET).await?);
        let object = ObjectRef::new(&backend, &bucket, self.key)
            .at(self.version)
            .with_caller(&caller);
        let options = WriteOptions {
            asks_bypass: self.asks_bypass,
            ..WriteOptions::default()
        };
        let tags = Tags([("request".to_owned(), self.number.to_string())].into());
        match self.kind {
            RequestKind::Put => Ok(Some(put(object, self.body, Vec::new(), options).await?.outcome.version)),
            RequestKind::Delete | RequestKind::Undelete | RequestKind::Remove => {
                let deleted = object.delete(options).await?;
                Ok((deleted.is_marker && self.version.is_none()).then_some(deleted.outcome.version))
            }
            RequestKind::Tag => object.set_tags(Some(tags)).await.map(|_| None),
            RequestKind::Retain => object
                .set_retention(Some(self.retention), self.asks_bypass)
                .await
                .map(|_| None),
            RequestKind::Hold | RequestKind::LiftHold => object
                .set_legal_hold(self.kind == RequestKind::Hold)
                .await
                .map(|_| None),
        }
    }
}

impl ReplicatedPair {
    pub(super) async fn run_clients(&self, index: usize) {
        let mut rng = self.sim.rng();
        if self.plan.races_requests() {
            // Sparse writes travel in separate requests, and no later write masks the effect of a late one.
            while self.pause(rng.between(5_000, 25_000)).await {
                self.run_writer(index).await;
            }
            return;
        }
        let pause_ms_max = *rng.pick(&[1_000, 2_000, 4_000]);
        // Some keys go idle early, so that no later write masks a replication error.
        let (begun_us, period_ms) = (self.sim.now_us(), self.plan.period_ms);
        let active_ms = 20_000 + rng.below(2 * self.plan.duration_ms);
        loop {
            let elapsed_ms = (self.sim.now_us() - begun_us) / 1_000;
            if elapsed_ms % period_ms < period_ms / 3 {
                let is_concurrent = rng.per_mille(250) || self.plan.focus == Some(ReplicationFocus::Locks);
                let writers = if is_concurrent { self.plan.writers_max } else { 1 };
                join_all((0..writers).map(|_| self.run_writer(index))).await;
            }
            if elapsed_ms > active_ms || !self.pause(rng.between(200, pause_ms_max)).await {
                return;
            }
        }
    }

    async fn run_writer(&self, index: usize) {
        let mut rng = self.sim.rng();
        for _ in 0..=rng.weighted(&[5, 2, 1]) {
            let mut next = self.draw_request_kind(&mut rng, index);
            while let Some((kind, version)) = next {
                let request = self.begin_request(&mut rng, index, kind, version);
                self.request(self.origin.random_node(), index, request).await;
                self.sim.sleep_ms(rng.spread(1, 600)).await;
                // An undelete continues until all delete markers are gone. Lifting a legal hold often precedes a removal.
                let marker = self.keys[index].lock().markers.last().copied();
                next = match kind {
                    RequestKind::Put if self.plan.races_requests() => {
                        // The job polls its queue every 300 ms, and should be sending the put when the deletion arrives.
                        self.sim.sleep_ms(rng.between(100, 400)).await;
                        Some((RequestKind::Delete, None))
                    }
                    RequestKind::Undelete if marker.is_some() && marker != version => Some((kind, marker)),
                    RequestKind::LiftHold if rng.per_mille(500) => Some((RequestKind::Remove, version)),
                    _ => None,
                };
            }
        }
    }

    pub(super) async fn request_at_origin(&self, index: usize, kind: RequestKind, version: Option<VersionId>) {
        let request = self.begin_request(&mut self.sim.rng(), index, kind, version);
        self.request(self.origin.random_node(), index, request).await;
    }

    pub(super) async fn request_at_node(&self, node: usize, index: usize, kind: RequestKind) {
        let request = self.begin_request(&mut self.sim.rng(), index, kind, None);
        self.request(node, index, request).await;
    }

    /// Sends a request to the promoted replica, and returns whether it has succeeded.
    pub(super) async fn request_at(
        &self,
        replica: &Site,
        index: usize,
        kind: RequestKind,
        version: Option<VersionId>,
    ) -> bool {
        let request = self.begin_request(&mut self.sim.rng(), index, kind, version);
        let outcome = replica
            .call(replica.random_node(), |backend| request.send(backend))
            .await;
        self.sim
            .trace(format_args!("[{}] {kind:?} at the replica: {outcome:?}", KEYS[index]));
        self.keys[index].lock().ended += 1;
        matches!(outcome, Ok(Ok(_)))
    }

    /// Draws a request and the version that it addresses. Returns `None` if the key is idle or has no such version.
    fn draw_request_kind(&self, rng: &mut Rng, index: usize) -> Option<(RequestKind, Option<VersionId>)> {
        let (kind, mut history) = (*rng.pick(&self.plan.requests), self.keys[index].lock());
        // Most keys stay idle after an unknown outcome, because the entry of a later write would send that one too.
        if history.queued_by_us > 0 && index > 0 {
            return None;
        }
        let version = match kind {
            RequestKind::Put | RequestKind::Delete => None,
            RequestKind::Undelete => Some(*history.markers.last()?),
            RequestKind::LiftHold => Some(history.held.pop()?),
            _ => Some(*history.objects.iter().nth_back(rng.weighted(&[6, 2, 1]))?),
        };
        Some((kind, version))
    }

    fn begin_request(
        &self,
        rng: &mut Rng,
        index: usize,
        kind: RequestKind,
        version: Option<VersionId>,
    ) -> ClientRequest {
        let (key, mut history) = (KEYS[index], self.keys[index].lock());
        history.begun += 1;
        let mut body = format!("{key} {}", history.begun).into_bytes();
        if rng.per_mille(80) {
            body.resize(CHUNKED_BYTES, b'.');
        }
        let request = ClientRequest {
            kind,
            key,
            number: history.begun,
            version,
            body: body.into(),
            retention: Retention {
                mode: *rng.pick(&[RetentionMode::Governance, RetentionMode::Compliance]),
                until_ms: unix_ms() + rng.between(2_000, 20_000),
            },
            // A governance bypass is not replicated, so the replica would keep a default retention beyond the end of
            // the run.
            asks_bypass: !self.plan.has_default_retention && rng.per_mille(500),
            disconnects_after: (self.plan.fails_writes() && self.is_past_first_pass() && rng.per_mille(150))
                .then(|| Duration::from_millis(rng.spread(1, 30))),
        };
        match kind {
            RequestKind::Put => {
                let attempt = AttemptedPut {
                    number: request.number,
                    body: request.body.clone(),
                    is_after_rules: self.has_rules.load(Ordering::Relaxed),
                    id: None,
                };
                history.puts.insert(request.etag(), attempt);
            }
            RequestKind::Hold => history.held.extend(version),
            RequestKind::Delete => history.has_deletion = true,
            RequestKind::Undelete | RequestKind::Remove => {
                history.removals.extend(version.map(|id| own_name(id).to_string()))
            }
            _ => {}
        }
        request
    }

    async fn request(&self, node: usize, index: usize, request: ClientRequest) {
        let ClientRequest {
            kind,
            key,
            number,
            version,
            ..
        } = request;
        let etag = request.etag();
        let name = |id: Option<VersionId>| id.map(|id| own_name(id).to_string());
        let subject = name(version)
            .or_else(|| (kind == RequestKind::Put).then(|| etag.clone()))
            .unwrap_or_default();
        self.sim.trace(format_args!(
            "[{key}] request {number} to node {node}: {kind:?} {subject:.8}"
        ));
        let is_past_first_pass = self.is_past_first_pass();
        let outcome = self
            .origin
            .call(node, move |backend| request.send_until_disconnect(backend))
            .await;
        let shown = outcome.as_ref().map(|answer| answer.as_ref().map(|new| name(*new)));
        self.sim.trace(format_args!("[{key}] request {number}: {shown:?}"));
        let mut history = self.keys[index].lock();
        history.ended += 1;
        match (outcome, kind) {
            (Ok(Ok(new)), RequestKind::Put) => {
                history.objects.extend(new);
                history.markers.clear();
                history.puts.entry(etag).and_modify(|put| put.id = name(new));
            }
            (Ok(Ok(new)), RequestKind::Delete) => {
                history.markers.extend(new);
                history.last_deletion = history.last_deletion.max(Some(number));
            }
            (Ok(Ok(_)), RequestKind::LiftHold) => history.last_lifts.extend(name(version).map(|id| (id, number))),
            (Ok(Ok(_)), RequestKind::Undelete | RequestKind::Remove) => {
                if kind == RequestKind::Undelete {
                    history.last_deletion = None;
                }
                history
                    .queued_removals
                    .extend(name(version).filter(|_| is_past_first_pass));
                history.objects.retain(|id| Some(*id) != version);
                history.markers.retain(|id| Some(*id) != version);
            }
            (Ok(Ok(_)) | Err(Disconnect::Refused), _) => {}
            (Ok(Err(error)), _) if changed_nothing(&error) => {}
            _ if self.plan.fails_writes() => history.queued_by_us = self.sim.now_us() + UNKNOWN_QUEUED_WITHIN_US,
            _ => {
                history.unknown_until = Some(history.begun);
                history
                    .unknown_removals
                    .extend(name(version).filter(|_| kind == RequestKind::Remove));
            }
        }
    }
}

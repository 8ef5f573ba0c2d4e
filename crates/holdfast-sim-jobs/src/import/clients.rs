//! The applications that already use the bucket while it is imported.

use bytes::Bytes;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::PutOutcome;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::error::{BackendResult, OperationError};
use holdfast_objects::names::versions::id_of;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::versions::VersionName;
use holdfast_sim::rng::Rng;
use holdfast_sim::world::Disconnect;

use super::bucket_import::{AMENDED, BucketImport, FOLDER, KEYS, REMOVED, WRITTEN, WRITTEN_LATE, draw_body, draw_tags};
use super::history::{Action, ClientWrite};
use super::oracle::{Stage, require};
use crate::foreign_store::etag_of;
use crate::objects::{StoredVersion, bucket, changed_nothing, put, read, versions};

/// The time that nodes take to notice that a link works again, in microseconds.
const RECONNECTED_WITHIN_US: u64 = 3_000_000;

#[derive(Clone)]
struct WriteRequest {
    action: Action,
    name: Option<VersionName>,
    body: Bytes,
    if_absent: bool,
}

impl WriteRequest {
    /// Returns `None` for a change of tags or of a legal hold, which creates no version.
    async fn send(self, object: ObjectRef<'_>) -> BackendResult<Option<PutOutcome>> {
        let object = object.named(self.name.as_ref());
        let options = WriteOptions {
            condition: self.if_absent.then(|| Box::new(WriteCondition::absent())),
            ..WriteOptions::default()
        };
        match self.action {
            Action::Put { .. } => Ok(Some(put(object, self.body, Vec::new(), options).await?.outcome)),
            Action::Delete | Action::Remove => Ok(Some(object.delete(options).await?.outcome)),
            Action::Tag(tags) => object.set_tags(Some(tags)).await.map(|_| None),
            Action::Hold(is_on) => object.set_legal_hold(is_on).await.map(|_| None),
        }
    }
}

impl BucketImport {
    pub(super) async fn keep_reading(&self) {
        let mut rng = self.sim.rng();
        while self.stage() < Stage::Finished {
            let is_busy = self.history(FOLDER, |history| {
                history
                    .states_since(self.sim.now_us().saturating_sub(2_000_000))
                    .count()
                    > 1
            });
            self.sim.sleep_ms(rng.below(if is_busy { 500 } else { 2_000 })).await;
            self.note_end_of_split();
            match rng.below(10) {
                0 => drop(self.list().await),
                1..=3 => drop(self.read(FOLDER).await),
                4..=6 if self.versioning == Versioning::Locked => drop(self.read(FOLDER).await),
                _ => drop(self.read(rng.pick::<&str>(&KEYS)).await),
            }
        }
    }

    /// Once all links work again, every read must soon see the writes that a split may have hidden.
    fn note_end_of_split(&self) {
        if self.site.is_split() {
            return;
        }
        let visible_us = self.sim.now_us() + RECONNECTED_WITHIN_US;
        for write in self.keys.lock().values_mut().flat_map(|history| &mut history.writes) {
            if std::mem::take(&mut write.is_beyond_split) {
                write.visible_us.get_or_insert(visible_us);
            }
        }
    }

    /// The stage against which to check a request. If the stage changed during the request, either behaviour is valid.
    fn stage_since(&self, begun_in: Stage) -> Stage {
        if self.stage() == begun_in {
            begun_in
        } else {
            Stage::Ending
        }
    }

    /// Reads and checks the current object. Returns whether the read was answered.
    pub(super) async fn read(&self, key: &'static str) -> bool {
        let (name, node, begun_us, stage) = (self.name, self.site.random_node(), self.sim.now_us(), self.stage());
        let answer = self.site.call(node, move |backend| async move {
            let bucket = bucket(&backend, name).await?;
            BackendResult::Ok(
                read(ObjectRef::new(&backend, &bucket, key))
                    .await?
                    .map(|object| etag_of(&object.body)),
            )
        });
        let answer = answer.await;
        self.trace(key, format_args!("node {node} reads {answer:?}"));
        let Ok(Ok(shown)) = answer else { return false };
        let stage = self.stage_since(stage);
        self.check(key, |history| {
            history.check_read(&self.sim, shown.as_deref(), begun_us, stage)
        });
        true
    }

    /// Lists and checks all versions.
    pub(super) async fn list(&self) -> Option<Vec<StoredVersion>> {
        let (name, node, begun_us, stage) = (self.name, self.site.random_node(), self.sim.now_us(), self.stage());
        let answer = self.site.call(node, move |backend| async move {
            let bucket = bucket(&backend, name).await?;
            versions(&backend, &bucket).await
        });
        let listed = answer.await.ok()?.ok()?;
        let stage = self.stage_since(stage);
        self.trace(
            "",
            format_args!("node {node} completes a listing begun at {begun_us} µs"),
        );
        for key in KEYS {
            let of_key = Vec::from_iter(listed.iter().filter(|version| version.key == key));
            self.check(key, |history| {
                history.check_listing(&self.sim, &of_key, begun_us, stage)
            });
        }
        if stage == Stage::Running {
            self.sim.cover("listed during the import");
        }
        Some(listed)
    }

    pub(super) async fn keep_writing(&self, key: &'static str, until_us: u64) {
        let mut rng = self.sim.rng();
        let (can_lock, has_versions) = (self.versioning == Versioning::Locked, self.versioning.has_versions());
        let (hold, remove) = (u64::from(can_lock), u64::from(has_versions));
        let (weights, pause_max_ms) = match key {
            AMENDED => ([0, 0, 0, 1, hold], 4_000),
            FOLDER if can_lock => ([0, 0, 0, 1, 20], 400),
            REMOVED => ([0, 1 - remove, 3 * remove, 1, hold], 6_000),
            WRITTEN => ([2, 1, remove, 1, hold], 6_000),
            WRITTEN_LATE => ([2, 1, 0, 0, 0], 30_000),
            _ => return,
        };
        while self.sim.now_us() < until_us && self.stage() < Stage::Finished {
            // A legal hold stays on for a while, so that a stalled copy can arrive while it is in force.
            let is_held = self.history(key, |history| history.is_held_by_client(VersionId::NULL));
            let due_us = self.sim.now_us() + 1_000 * (rng.below(pause_max_ms) + if is_held { 500 } else { 0 });
            while self.sim.now_us() < due_us && self.stage() < Stage::Finished {
                self.sim.sleep_ms(200).await;
            }
            if let Some(request) = self.draw_write(key, &weights, &mut rng) {
                if let Some(name) = &request.name {
                    self.check_hold(key, id_of(name)).await;
                }
                self.write(key, request).await;
            }
        }
    }

    fn draw_write(&self, key: &str, weights: &[u64], rng: &mut Rng) -> Option<WriteRequest> {
        let (kind, body) = (rng.weighted(weights), draw_body(rng));
        self.history(key, |history| {
            let recent = history
                .states_since(self.sim.now_us().saturating_sub(2_000_000))
                .flatten();
            let recent = Vec::from_iter(recent);
            let original = if rng.per_mille(500) {
                recent.last()
            } else {
                recent.get(rng.below(recent.len() as u64 + 1) as usize)
            };
            let name = match kind {
                0 | 1 => None,
                _ => Some(VersionName::parse(&original?.id).expect("a valid id")),
            };
            let version = name.as_ref().map(id_of).unwrap_or_default();
            let last_hold = history
                .writes_of(version)
                .filter(|write| matches!(write.action, Action::Hold(_)))
                .last();
            let action = match kind {
                0 => Action::Put { etag: etag_of(&body) },
                1 => Action::Delete,
                // Clients remove only imported versions, and this null version may have been written by a client.
                2 if key == WRITTEN && version.is_null() && !self.versioning.is_enabled() => return None,
                2 => Action::Remove,
                3 => Action::Tag(draw_tags(rng)),
                _ => Action::Hold(last_hold.is_none_or(|write| write.action == Action::Hold(false))),
            };
            Some(WriteRequest {
                action,
                name,
                body,
                if_absent: kind == 0 && rng.per_mille(500),
            })
        })
    }

    async fn write(&self, key: &'static str, request: WriteRequest) {
        let (name, node, begun_us, stage) = (self.name, self.site.random_node(), self.sim.now_us(), self.stage());
        let (action, if_absent) = (request.action.clone(), request.if_absent);
        let version = request
            .name
            .as_ref()
            .map(id_of)
            .or((!self.versioning.is_enabled()).then_some(VersionId::NULL));
        self.trace(
            key,
            format_args!(
                "node {node} gets {action:?} of {:?}, if absent: {if_absent}",
                request.name
            ),
        );
        let case = match action {
            Action::Put { .. } if if_absent => "put if absent",
            Action::Put { .. } => "put",
            Action::Delete => "deleted",
            Action::Remove => "removed a version",
            Action::Tag(_) => "tagged",
            Action::Hold(true) if version == Some(VersionId::NULL) => "set a legal hold on a null version",
            Action::Hold(_) => "changed a legal hold",
        };
        let write = ClientWrite {
            action,
            version,
            begun_us,
            is_acknowledged: false,
            is_beyond_split: false,
            visible_us: None,
        };
        self.history(key, |history| history.writes.push(write));
        let answer = self.site.call(node, move |backend| async move {
            let bucket = bucket(&backend, name).await?;
            request.send(ObjectRef::new(&backend, &bucket, key)).await
        });
        let answer = answer.await;
        let (now_us, stage) = (self.sim.now_us(), self.stage_since(stage));
        let mut write = self
            .history(key, |history| history.writes.pop())
            .expect("the write was recorded above");
        match answer {
            Ok(Ok(outcome)) => {
                self.sim.cover(case);
                if if_absent {
                    self.check(key, |history| history.check_read(&self.sim, None, begun_us, stage));
                }
                let counts = outcome.as_ref().map(|it| (it.written.len(), it.preference_list.len()));
                let is_on_homes = counts.is_none_or(|(written, homes)| 2 * written > homes);
                write.is_beyond_split =
                    is_on_homes && counts.is_some_and(|(written, homes)| written < homes) && self.site.is_split();
                write.version = write.version.or(outcome.map(|outcome| outcome.version));
                write.is_acknowledged = true;
                write.visible_us = (is_on_homes && !write.is_beyond_split).then_some(now_us);
                self.trace(key, format_args!("{write:?}"));
            }
            Ok(Err(error)) if changed_nothing(&error) => return self.trace(key, format_args!("refused: {error}")),
            Err(Disconnect::Refused) => return,
            unknown => self.trace(key, format_args!("unknown: {unknown:?}")),
        }
        self.history(key, |history| history.writes.push(write));
    }

    /// Checks that a legal hold that a client has set is still in force. Returns false if the read failed.
    pub(super) async fn check_hold(&self, key: &'static str, version: VersionId) -> bool {
        if !self.history(key, |history| history.is_held_by_client(version)) {
            return true;
        }
        let name = self.name;
        let answer = self.site.call(self.site.random_node(), move |backend| async move {
            let bucket = bucket(&backend, name).await?;
            ObjectRef::new(&backend, &bucket, key).at(Some(version)).lock().await
        });
        let lock = match answer.await {
            Ok(Ok((_, lock))) => Some(lock),
            Ok(Err(OperationError::NoSuchVersion { .. } | OperationError::DeleteMarker { .. })) => None,
            _ => return false,
        };
        let is_held = lock.is_some_and(|lock| lock.legal_hold == Some(true));
        self.check(key, |_| {
            require(is_held, "LocksHold", || {
                format!("a client has set a legal hold on version {version}, but its lock is {lock:?}")
            })
        });
        true
    }
}

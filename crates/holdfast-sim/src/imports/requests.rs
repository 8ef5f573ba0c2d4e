//! What clients ask of a bucket that is being imported, and how a front end serves it (rule M6).

use bytes::Bytes;
use holdfast_core::import::{ReadAuthority, authority};
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ObjectKey, VersionId};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, WriteFault};

use super::copy::{Pass, Purpose, is_agreed, put};
use super::script::Player;
use super::source::{KEYS, key_of};
use crate::checkers::Promise;
use crate::checkers::imports::{Shown, check_read};
use crate::coverage::Situation;
use crate::truth::imports::{ClientAction, ClientWrite};

/// How often clients write each of the [`KEYS`].
const WRITE_WEIGHTS: [u64; KEYS.len()] = [12, 4, 1, 0, 0];

/// The key that probes write. The source does not have it.
pub(super) const PROBE_KEY: &str = "probe";

/// A request of a client for one key.
struct KeyRequest<'a> {
    player: &'a Player,
    settings: BucketSettings,
    key: ObjectKey,
}

pub(super) async fn keep_asking(player: &Player) {
    while player.with(|scene| scene.has_clients) {
        let settings = player.with(|scene| scene.rng.pick(&scene.buckets).settings);
        let what = player.draw(|rng| rng.weighted(&[66, 7, 3, 5, 11, 8]));
        let name = player.draw(|rng| KEYS[rng.weighted(if what == 0 { &[1; KEYS.len()] } else { &WRITE_WEIGHTS })]);
        let key = key_of(&settings, name);
        let request = KeyRequest { player, settings, key };
        match what {
            0 => request.read().await,
            1 => request.put(None).await,
            2 => request.put(Some(WriteCondition::absent())).await,
            3 => request.delete().await,
            4 => request.remove().await,
            _ => request.tag().await,
        };
        player.pause(50_000, 3_000_000).await;
    }
}

/// A write to each bucket, which must succeed at once.
pub(super) async fn probe_writes(player: &Player) {
    for bucket in 0..player.with(|scene| scene.buckets.len()) {
        let settings = player.settings(bucket);
        probe(
            player,
            Request::Put(put(settings, &key_of(&settings, PROBE_KEY), object(player))),
        )
        .await;
    }
}

/// Counts each bucket, and reads all its keys.
pub(super) async fn probe_reads(player: &Player) {
    for bucket in 0..player.with(|scene| scene.buckets.len()) {
        let settings = player.settings(bucket);
        if let Some(Answer::Counted(count)) = probe(player, Request::Count(settings)).await {
            player.with(|scene| scene.counts.insert(settings.id, count));
        }
        for key in KEYS.map(|name| key_of(&settings, name)) {
            let what = format!("{key:?} cannot be read");
            if (KeyRequest { player, settings, key }).read().await.is_none() {
                player.with(|scene| scene.findings.push((Promise::Responsive, what)));
            }
        }
    }
}

async fn probe(player: &Player, what: Request) -> Option<Answer> {
    let answer = player.attempt(player.new_request(), what.clone()).await;
    let has_failed = match &answer {
        Some(Answer::WriteFailed(error)) => error.fault != WriteFault::SettingsChanged,
        None | Some(Answer::ReadFailed(_)) => true,
        Some(_) => false,
    };
    if has_failed {
        player.with(|scene| {
            scene
                .findings
                .push((Promise::Responsive, format!("{what:?} got {answer:?}")))
        });
    }
    answer
}

fn object(player: &Player) -> PutValue {
    PutValue::Object {
        etag: format!("client-{}", player.new_request()),
        headers: Vec::new(),
        body: StoredBody::Inline(Bytes::new()),
    }
}

impl KeyRequest<'_> {
    async fn read(&self) -> Option<()> {
        let Self { player, settings, key } = self;
        let begun_us = player.with(|scene| scene.now_us);
        let mut got = player.get(*settings, key, None).await?;
        let mut by_homes = got.stand_ins.is_empty();
        let is_believed = player.is_planted(Planted::CopyBelieved) && got.record.shown().is_some();
        let who = if settings.has_source() && !is_believed {
            authority(&got.record, settings.versioning.has_versions())
        } else {
            ReadAuthority::Cluster
        };
        if who == ReadAuthority::ClusterAfterCopy {
            self.copy_first().await?;
            got = player.get(*settings, key, None).await?;
            by_homes &= got.stand_ins.is_empty();
        }
        player.note(match who {
            ReadAuthority::Cluster => Situation::ReadsAnswered,
            ReadAuthority::Source => Situation::ReadsBySource,
            ReadAuthority::ClusterAfterCopy => Situation::ReadsAfterCopy,
        });
        player.with(|scene| {
            let truth = scene.truth.key(key);
            let shown = if who == ReadAuthority::Source {
                Shown::by_source(truth)
            } else {
                Shown::by_cluster(&got.record)
            };
            if by_homes && let Err((promise, what)) = check_read(truth, &shown, begun_us, settings.has_source()) {
                scene.findings.push((promise, format!("{key:?}: {what}")));
            }
        });
        Some(())
    }

    async fn copy_first(&self) -> Option<()> {
        let (player, settings, purpose) = (self.player, self.settings, Purpose::OnDemand);
        if settings.has_source() {
            Pass {
                player,
                settings,
                purpose,
            }
            .run(&self.key.key)
            .await?;
        }
        Some(())
    }

    /// The id of the version that a put or a deletion writes, if that is known beforehand.
    fn written_version(&self) -> Option<VersionId> {
        (!self.settings.versioning.is_enabled()).then_some(VersionId::NULL)
    }

    async fn put(&self, condition: Option<WriteCondition>) -> Option<()> {
        if condition.is_some() {
            self.copy_first().await?;
        }
        let put = Put {
            condition: condition.map(Box::new),
            ..put(self.settings, &self.key, object(self.player))
        };
        self.send(put, ClientAction::Store, self.written_version()).await
    }

    async fn delete(&self) -> Option<()> {
        let action = if self.settings.versioning.has_versions() {
            ClientAction::Store
        } else {
            ClientAction::Remove
        };
        let deletion = put(self.settings, &self.key, PutValue::Deletion);
        self.send(deletion, action, self.written_version()).await
    }

    /// An id that the source has, or that a client has been told.
    fn draw_version(&self) -> Option<VersionId> {
        self.player.with(|scene| {
            let key = scene.truth.key(&self.key);
            let of_source = key.source.iter().map(|held| held.summary.version);
            let ids: Vec<VersionId> = of_source
                .chain(key.standing().filter_map(|write| write.version))
                .collect();
            let at = if scene.rng.per_mille(600) {
                ids.len().checked_sub(1)?
            } else {
                scene.rng.below(ids.len().max(1) as u64) as usize
            };
            ids.get(at).copied()
        })
    }

    async fn remove(&self) -> Option<()> {
        let version = self
            .draw_version()
            .filter(|_| self.settings.versioning.has_versions())?;
        if self.settings.has_source() && !self.player.is_planted(Planted::RemovalBeforeCopy) {
            self.copy_first().await?;
            // A round that misses the copy removes nothing and succeeds (rule V8), so a quorum must hold it.
            let got = self.player.get(self.settings, &self.key, Some(version)).await?;
            if got.record.newest().is_none() || !is_agreed(&got) {
                return None;
            }
        }
        let removal = PutValue::Removal {
            version,
            bypasses_governance: false,
            by_import: false,
        };
        self.send(
            put(self.settings, &self.key, removal),
            ClientAction::Remove,
            Some(version),
        )
        .await
    }

    async fn tag(&self) -> Option<()> {
        let version = self.draw_version()?;
        self.copy_first().await?;
        let got = self.player.get(self.settings, &self.key, Some(version)).await?;
        let tags = format!("client={}", self.player.new_request());
        let amendment = PutValue::Amendment(Box::new(Amendment {
            version,
            sibling: got.record.visible()?.request,
            change: Change::Tags(tags.clone()),
            bypasses_governance: false,
            by: Amender::Client,
        }));
        self.send(
            put(self.settings, &self.key, amendment),
            ClientAction::Tag(tags),
            Some(version),
        )
        .await
    }

    /// Sends a write, and keeps its history.
    async fn send(&self, put: Put, action: ClientAction, version: Option<VersionId>) -> Option<()> {
        let at = self.player.with(|scene| {
            let writes = &mut scene.truth.key(&self.key).writes;
            writes.push(ClientWrite {
                action,
                version,
                acked_us: None,
                by_homes: false,
            });
            writes.len() - 1
        });
        let answer = self.player.ask(Request::Put(put)).await?;
        self.player.with(|scene| {
            let write = &mut scene.truth.key(&self.key).writes[at];
            if let Answer::Put(outcome) = answer {
                (write.version, write.acked_us) = (Some(outcome.version), Some(scene.now_us));
                write.by_homes = outcome.hinted.is_empty();
            } else {
                write.action = ClientAction::Refused;
            }
            scene.situations.push(match write.action {
                ClientAction::Store => Situation::VersionsWritten,
                ClientAction::Remove => Situation::VersionsRemoved,
                ClientAction::Tag(_) => Situation::VersionsAmended,
                ClientAction::Refused => Situation::ConditionsUnmet,
            });
        });
        Some(())
    }
}

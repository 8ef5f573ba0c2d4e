//! The way to a replica, on which requests are lost, delayed and repeated, and what the replica does with them.

use holdfast_core::import::VersionFacts;
use holdfast_core::replication::{ReceiveStep, VersionChain};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::import::{ImportedValue, ImportedVersion};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, PutValue, Request};

use super::ORIGINS;
use crate::checkers::replication::check_deletion;
use crate::coverage::Situation;
use crate::imports::copy::put;
use crate::imports::script::Player;
use crate::imports::source::key_of;

/// The replicas are away from the 20th to the 30th second of a run, so the queue grows long.
const AWAY_US: std::ops::Range<u64> = 20_000_000..30_000_000;

#[derive(Clone)]
pub(super) enum Offer {
    Version(VersionFacts),
    Deletion(VersionId),
}

/// What a job sends about one key.
#[derive(Clone)]
pub(super) struct ReplicaRequest {
    pub(super) origin: usize,
    pub(super) name: &'static str,
    pub(super) read_ms: u64,
    pub(super) offers: Vec<Offer>,
}

/// Delivers the delayed requests in any order, as long as jobs run.
pub(in crate::imports) async fn keep_delivering(player: &Player) {
    while player.with(|scene| scene.has_clients || !scene.replication.queue.is_empty()) {
        let delayed = player.with(|scene| std::mem::take(&mut scene.replication.delayed));
        player.pause(500_000, 6_000_000).await;
        // Older requests are lost, because a collected deletion would not refuse them.
        let until_us = player.with(|scene| scene.now_us) + 3_000_000;
        for request in delayed.into_iter().rev() {
            if player.with(|scene| scene.now_us) < until_us {
                player.note(Situation::RequestsDelayed);
                request.receive(player).await;
            }
        }
    }
}

impl ReplicaRequest {
    /// `None`: the job has got no confirmation.
    pub(super) async fn send(self, player: &Player) -> Option<()> {
        if AWAY_US.contains(&player.with(|scene| scene.now_us)) {
            return None;
        }
        if player.per_mille(200) {
            player.with(|scene| scene.replication.delayed.push(self.clone()));
            if player.per_mille(600) {
                return None;
            }
        }
        self.receive(player).await
    }

    pub(super) async fn receive(self, player: &Player) -> Option<()> {
        let settings = player.settings(ORIGINS.len() + self.origin);
        let key = key_of(&settings, self.name);
        let read_ms = Some(self.read_ms).filter(|_| !player.is_planted(Planted::ReadTimeIgnored));
        let mut chain = VersionChain::new(read_ms);
        for offer in &self.offers {
            let (Offer::Version(VersionFacts { version, .. }) | Offer::Deletion(version)) = *offer;
            let record = player.get(settings, &key, Some(version)).await?.record;
            let step = match offer {
                Offer::Version(facts) => chain.offer(facts, &record, false),
                Offer::Deletion(_) => {
                    self.check_deletion(player, version);
                    if record.shown().is_none() && player.is_planted(Planted::AbsentDeletionUnwritten) {
                        continue;
                    } else if version.is_null() {
                        chain.delete_null(&record)
                    } else {
                        ReceiveStep::Write(Tick(0))
                    }
                }
            };
            match step {
                ReceiveStep::Write(tick) | ReceiveStep::Move(tick) => {
                    let written = player.ask(Request::Put(put(settings, &key, offer.value(tick)))).await?;
                    matches!(written, Answer::Put(_)).then(|| player.note(Situation::VersionsCopied))?;
                }
                ReceiveStep::Outdated { read_ms } => {
                    player.note(Situation::RequestsOutdated);
                    player.with(|scene| scene.replication.last_read_ms = scene.replication.last_read_ms.max(read_ms));
                    return None;
                }
                _ => {}
            }
        }
        Some(())
    }

    fn check_deletion(&self, player: &Player, version: VersionId) {
        let key = key_of(&player.settings(self.origin), self.name);
        player.note(Situation::CopiesRemoved);
        if let Err((promise, what)) = player.with(|scene| check_deletion(scene.replication.key(&key), version)) {
            player.with(|scene| scene.findings.push((promise, format!("{key:?}: {what}"))));
        }
    }
}

impl Offer {
    fn value(&self, tick: Tick) -> PutValue {
        let (version, date_ms, value) = match self {
            Self::Deletion(version) if !version.is_null() => {
                return PutValue::Removal {
                    version: *version,
                    bypasses_governance: false,
                    by_import: true,
                };
            }
            Self::Deletion(version) => (*version, 0, ImportedValue::Deletion),
            Self::Version(facts) if facts.is_marker => {
                let marker = ImportedValue::Marker { headers: Vec::new() };
                (facts.version, facts.date_ms, marker)
            }
            Self::Version(facts) => {
                let object = ImportedValue::Object {
                    etag: facts.etag.clone(),
                    headers: Vec::new(),
                    body: StoredBody::Inline(facts.etag.clone().into()),
                };
                (facts.version, facts.date_ms, object)
            }
        };
        PutValue::Imported(Box::new(ImportedVersion {
            version,
            tick,
            date_ms,
            value,
        }))
    }
}

//! A pass of an import: it compares two listings, and carries out the plan of each key (rules M1, M5, M7).

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::import::{CopyStep, HeldVersion, Unwritten, VersionFacts, admit_write, plan_copy};
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::{AmendedHeader, Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, RequestId, Tick, VersionId};
use holdfast_core::types::import::{ImportedValue, ImportedVersion};
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, GetOutcome, List, Listed, PageEntry, Put, PutValue, Request, WriteChunk};

use super::script::Player;
use super::source::{KEYS, key_of};
use crate::checkers::bodies::bytes_of;
use crate::coverage::Situation;
use crate::truth::imports::{SourceVersion, Stage};
use crate::truth::{EPOCH_MS, WrittenObject};

/// Why a pass runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It may stall for long, and the source's listing may lack versions.
    Routine,
    /// A client waits for it.
    OnDemand,
    /// It must find all homes equal to the source, tags and locks included (rule M4).
    Last,
}

pub(super) struct Pass<'a> {
    pub(super) player: &'a Player,
    /// They were read before anything of the source, so a fence refuses all that rests on older reads (rule M4).
    pub(super) settings: BucketSettings,
    pub(super) purpose: Purpose,
}

/// Whether every home that has answered holds all that the read has found.
pub(super) fn is_agreed(got: &GetOutcome) -> bool {
    let mut homes = got.clocks.iter().filter(|(node, _)| got.preference_list.contains(node));
    got.stand_ins.is_empty() && homes.all(|(_, context)| context == got.record.context())
}

pub(super) fn put(settings: BucketSettings, key: &ObjectKey, value: PutValue) -> Put {
    Put {
        settings,
        key: key.clone(),
        context: None,
        value,
        w: None,
        wait_all: false,
        condition: None,
    }
}

impl Pass<'_> {
    /// Copies the keys with this prefix. Returns whether they were equal already, or `None` if a request has failed.
    pub(super) async fn run(&self, prefix: &str) -> Option<bool> {
        let names = KEYS.iter().filter(|name| name.starts_with(prefix));
        let keys = names.map(|name| key_of(&self.settings, name));
        let listed: Vec<_> = keys.map(|key| (self.list_source(&key), key)).collect();
        let held = self.list_cluster(prefix).await?;
        let mut is_equal = true;
        for (source, key) in listed {
            let held = held.iter().filter(|(name, _)| *name == key.key);
            let held: Vec<HeldVersion> = held.map(|(_, version)| version.clone()).collect();
            self.report(&key, false);
            for step in plan_copy(&source, &held) {
                is_equal &= self.take_step(&key, &source, step).await?;
            }
            if self.purpose == Purpose::Last {
                let summaries = source.iter().chain(held.iter().map(|own| &own.summary));
                for version in summaries.map(|summary| summary.version).collect::<BTreeSet<_>>() {
                    is_equal &= self.verify(&key, version).await?;
                }
            }
        }
        Some(is_equal)
    }

    fn list_source(&self, key: &ObjectKey) -> Vec<VersionFacts> {
        let mut versions = self.player.with(|scene| scene.truth.key(key).source.clone());
        if self.purpose == Purpose::Routine && self.player.per_mille(60) {
            self.player.note(Situation::ListingsIncomplete);
            versions.retain(|_| self.player.per_mille(400));
        }
        versions.into_iter().map(|version| version.summary).collect()
    }

    fn read_source(&self, key: &ObjectKey, version: VersionId) -> Option<SourceVersion> {
        self.player
            .with(|scene| scene.truth.key(key).at_source(version).cloned())
    }

    async fn list_cluster(&self, prefix: &str) -> Option<Vec<(String, HeldVersion)>> {
        let list = List {
            settings: self.settings,
            prefix: prefix.to_owned(),
            delimiter: String::new(),
            after: String::new(),
            count_max: 1_000,
            what: Listed::Versions { below: None },
        };
        let Answer::Page(page) = self.player.ask(Request::List(list)).await? else {
            return None;
        };
        assert!(page.next.is_none(), "a run writes less than a page of versions");
        let held = page.entries.into_iter().filter_map(|entry| match entry {
            PageEntry::Object { key, record } => Some((key, HeldVersion::of(&record)?)),
            PageEntry::CommonPrefix(_) => None,
        });
        Some(held.collect())
    }

    /// Notes whether the last pass tells the operator of a problem with the key.
    fn report(&self, key: &ObjectKey, is_reported: bool) {
        if self.purpose == Purpose::Last {
            self.player.with(|scene| scene.truth.key(key).is_reported = is_reported);
        }
    }

    /// Returns whether the step has changed nothing, and never will.
    async fn take_step(&self, key: &ObjectKey, source: &[VersionFacts], step: CopyStep) -> Option<bool> {
        match step {
            CopyStep::Write { index, tick } => self.write(key, &source[index], tick).await,
            CopyStep::Remove { version, tick } => self.remove(key, version, tick).await,
            CopyStep::OtherContent { .. } | CopyStep::Fixed { .. } => {
                self.report(key, true);
                Some(true)
            }
        }
    }

    async fn write(&self, key: &ObjectKey, listed: &VersionFacts, planned: Tick) -> Option<bool> {
        let got = self.player.get(self.settings, key, Some(listed.version)).await?;
        let tick = match admit_write(&got.record, listed, planned) {
            Ok(tick) => tick,
            Err(Unwritten::ChangedHere) => {
                self.player.note(Situation::CopiesLeftOut);
                return Some(true);
            }
            Err(Unwritten::Present | Unwritten::AwaitsCollection) => return Some(false),
        };
        let Some(theirs) = self.read_source(key, listed.version) else {
            return Some(false);
        };
        let request = self.player.new_request();
        let imported = ImportedVersion {
            version: listed.version,
            tick,
            date_ms: theirs.summary.date_ms,
            value: self.store_body(key, &theirs, request).await?,
        };
        if let ImportedValue::Object { etag, headers, body } = imported.value.clone() {
            let (size, mut inline, mut manifest) = (body.size(), Bytes::new(), None);
            match body {
                StoredBody::Inline(bytes) => inline = bytes,
                StoredBody::Chunked { manifest: parts, .. } => manifest = Some(parts),
            }
            let object = WrittenObject {
                deletion: false,
                size,
                etag,
                headers,
                inline,
                manifest,
            };
            self.player
                .with(|scene| scene.copied.insert(imported.dot(request).actor, object));
        }
        self.send(request, key, PutValue::Imported(Box::new(imported))).await?;
        let is_again = got.record.shown().is_some() && !listed.version.is_null();
        self.player.note(if is_again {
            Situation::CopiesMoved
        } else {
            Situation::VersionsCopied
        });
        Some(false)
    }

    /// Some bodies go into a chunk, so that garbage collection meets the copies that give way.
    async fn store_body(&self, key: &ObjectKey, theirs: &SourceVersion, request: RequestId) -> Option<ImportedValue> {
        if theirs.summary.is_marker {
            return Some(ImportedValue::Marker { headers: Vec::new() });
        }
        let (size, etag) = (theirs.summary.size, theirs.summary.etag.clone());
        let lock = Lock {
            legal_hold: theirs.has_hold.then_some(true),
            ..Lock::default()
        };
        let headers = [
            (LOCK_HEADER, lock.encode()),
            (AmendedHeader::Tags.name(), theirs.tags.clone()),
        ];
        let headers = headers.into_iter().filter(|(_, value)| !value.is_empty());
        let headers = headers.map(|(name, value)| (name.to_owned(), value)).collect();
        let bytes = bytes_of(request.0, 0, size as usize);
        if self.player.per_mille(850) {
            let body = StoredBody::Inline(bytes);
            return Some(ImportedValue::Object { etag, headers, body });
        }
        let commit_deadline_ms = self
            .player
            .with(|scene| (EPOCH_MS + scene.now_us / 1_000).saturating_add(scene.commit_ms));
        let part = ManifestPart {
            id: PartId(request.0),
            number: 1,
            size,
            chunk_bytes: 500,
            checksums: Vec::new(),
        };
        let write = WriteChunk {
            settings: self.settings,
            owner: key.clone(),
            id: ChunkId {
                part: part.id,
                index: 0,
            },
            commit_deadline_ms,
            body: bytes,
        };
        self.player.ask(Request::WriteChunk(write)).await?;
        let body = StoredBody::Chunked {
            manifest: Manifest { parts: vec![part] },
            commit_deadline_ms,
        };
        Some(ImportedValue::Object { etag, headers, body })
    }

    async fn remove(&self, key: &ObjectKey, version: VersionId, tick: Tick) -> Option<bool> {
        if self.read_source(key, version).is_some() && !self.player.is_planted(Planted::ListingBelieved) {
            return Some(false);
        }
        let removal = if version.is_null() {
            PutValue::Imported(Box::new(ImportedVersion {
                version,
                tick,
                date_ms: 0,
                value: ImportedValue::Deletion,
            }))
        } else {
            PutValue::Removal {
                version,
                bypasses_governance: false,
                by_import: true,
            }
        };
        let is_locked = matches!(
            self.send(self.player.new_request(), key, removal).await?,
            Answer::WriteFailed(_)
        );
        if is_locked {
            self.report(key, true);
        }
        self.player.note(if is_locked {
            Situation::LocksObeyed
        } else {
            Situation::CopiesRemoved
        });
        Some(is_locked)
    }

    /// Returns whether all homes hold the same of a version, with the source's tags and lock. A client's tombstone must
    /// be on all homes, too, because it stands in for a copy.
    async fn verify(&self, key: &ObjectKey, version: VersionId) -> Option<bool> {
        let got = self.player.get(self.settings, key, Some(version)).await?;
        let copy = got.record.visible().filter(|sibling| sibling.dot.is_imported());
        let Some((copy, theirs)) = copy.zip(self.read_source(key, version)) else {
            return Some(is_agreed(&got));
        };
        let tags = copy.content.header(AmendedHeader::Tags.name()).unwrap_or_default();
        let change = if tags != theirs.tags && !copy.content.is_amended_by_client(AmendedHeader::Tags) {
            Change::Tags(theirs.tags)
        } else if (copy.content.lock().legal_hold == Some(true)) != theirs.has_hold {
            Change::LegalHold(theirs.has_hold)
        } else {
            return Some(is_agreed(&got));
        };
        let amendment = Amendment {
            version,
            sibling: copy.request,
            change,
            bypasses_governance: false,
            by: Amender::Import,
        };
        self.send(self.player.new_request(), key, PutValue::Amendment(Box::new(amendment)))
            .await?;
        self.player.note(Situation::CopiesAmended);
        Some(false)
    }

    /// Sends a write, however long after the reads that it rests on.
    async fn send(&self, request: RequestId, key: &ObjectKey, value: PutValue) -> Option<Answer> {
        let player = self.player;
        let stage = || player.with(|scene| scene.truth.stage(key.bucket));
        if self.purpose == Purpose::Routine {
            match player.draw(|rng| rng.weighted(&[930, 62, 8])) {
                0 => player.pause(100, 200_000).await,
                1 => player.pause(1_000_000, 20_000_000).await,
                _ => {
                    while stage() < Stage::Finished {
                        player.pause(500_000, 2_000_000).await;
                    }
                    player.note(Situation::CopiesOutlivedImport);
                }
            }
        }
        player
            .ask_as(request, Request::Put(put(self.settings, key, value)))
            .await
    }
}

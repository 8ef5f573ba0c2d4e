//! Makes the imported versions of one key equal to the source's, by the plan of [`holdfast_core::import`].
//!
//! **Invariants.** Every write carries the settings of the bucket as they were before the source was read, so the fence
//! of a verification refuses it if it is late (rule M4). Nothing is removed without the source's proof, and no lock is
//! bypassed (rule M7).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_core::import::{CopyStep, HeldVersion, Unwritten, admit_write, plan_copy};
use holdfast_core::types::amendment::{AmendedHeader, Change};
use holdfast_core::types::content::Content;
use holdfast_core::types::ids::{KEY_BYTES_MAX, Tick, VersionId};
use holdfast_core::types::import::{IMPORT_BOUNDARY, ImportedValue};
use holdfast_core::types::lock::Lock;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::format::limit::ETAG_BYTES_MAX;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::unix_ms;
use holdfast_s3::model::object_headers::sort_and_check;
use holdfast_s3::model::tags::Tags;
use tokio::sync::Semaphore;

use super::body::{BodyCopy, FetchedObject};
use super::held::held_versions;
use super::source::{ImportError, ImportResult, Source};
use super::source_object::{SourceObject, SourceVersion, id_at_source, unsupported};
use super::state::Amount;
use super::writes::{amend_copy, can_lock, drop_copy, is_locked, put_copy};
use crate::attributes::{Attribute, Attributes};
use crate::backend::records::RecordRef;
use crate::encryption::object_key::WHOLE;

/// Which versions also have their metadata, tags and locks compared with the source, at one request each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Inspected {
    None,
    One(VersionId),
    All,
}

/// What the import of one key has done and found.
#[derive(Default, Debug)]
pub(crate) struct CopyOutcome {
    pub(super) copied: Amount,
    /// `changes`, `deferred_deletions` and `unlisted` mean the same as in [`super::state::PassFindings`].
    pub(super) changes: u64,
    pub(super) deferred_deletions: u64,
    pub(super) unlisted: u64,
    /// Why the key cannot be made equal to the source's.
    pub(crate) problem: Option<String>,
    /// Whether the source changed the key after a client wrote it here, or has a stronger lock than a client set here.
    pub(super) is_conflict: bool,
    /// How many versions of the key were found at the source.
    pub(crate) found: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct KeyCopy<'a> {
    pub(crate) source: Source<'a>,
    pub(crate) target: RecordRef<'a>,
    pub(crate) inspected: Inspected,
    /// How many more imported versions may be removed because the source no longer has them.
    pub(crate) deletion_budget: &'a AtomicU64,
    pub(crate) bytes_read: &'a AtomicU64,
    /// Limits how many large bodies are downloaded from the source at once.
    pub(crate) large_bodies: &'a Semaphore,
}

/// Whether the listings alone show that a key is already imported completely.
pub(super) fn is_copied(theirs: &[SourceVersion], held: &[HeldVersion]) -> bool {
    held.iter().all(|own| own.dot.is_imported()) && plan(theirs, held).is_empty()
}

fn last_client_write_ms(held: &[HeldVersion]) -> Option<u64> {
    let of_clients = held.iter().filter(|own| !own.dot.is_imported());
    of_clients.map(|own| own.summary.date_ms).max()
}

/// The first error that concerns only one version. It must not keep the other versions from being copied.
struct VersionErrors(Option<ImportError>);

impl VersionErrors {
    /// Remembers an error of one version, and returns only the errors that would also stop the other versions.
    fn keep(&mut self, result: ImportResult<()>) -> ImportResult<()> {
        match result {
            Err(error @ (ImportError::Refused { .. } | ImportError::BadAnswer(_) | ImportError::Unsupported(_)))
                if !error.is_throttling() =>
            {
                self.0.get_or_insert(error);
                Ok(())
            }
            result => result,
        }
    }
}

fn listing_contradicted() -> ImportError {
    ImportError::BadAnswer("lists a version that a get does not find, or finds changed".into())
}

fn plan(theirs: &[SourceVersion], held: &[HeldVersion]) -> Vec<CopyStep> {
    plan_copy(&Vec::from_iter(theirs.iter().map(|one| one.summary.clone())), held)
}

/// The amendments that give a version the source's tags and lock, apart from those that a client has changed here.
pub(super) fn amendments(theirs: &SourceObject, held: &Content, can_lock: bool) -> Vec<Change> {
    let mut changes = Vec::new();
    if !held.is_amended_by_client(AmendedHeader::Tags) && Attributes::new(&held.headers).get::<Tags>() != theirs.tags {
        changes.push(Change::Tags(theirs.tags.encode()));
    }
    if can_lock && !held.is_amended_by_client(AmendedHeader::Lock) {
        let (own, is_held) = (held.lock(), theirs.lock.legal_hold == Some(true));
        changes.extend((own.legal_hold.unwrap_or(false) != is_held).then_some(Change::LegalHold(is_held)));
        changes.extend((own.retention != theirs.lock.retention).then_some(Change::Retention(theirs.lock.retention)));
    }
    changes
}

impl KeyCopy<'_> {
    /// Imports the key. Lists its versions in this cluster and then at the source, unless the caller has listed them.
    /// After an error, `outcome` has what was done before it.
    pub(crate) async fn run(
        self,
        theirs: Option<&[SourceVersion]>,
        held: Option<&[HeldVersion]>,
        outcome: &mut CopyOutcome,
    ) -> ImportResult<()> {
        if self.target.key.is_empty() || self.target.key.len() > KEY_BYTES_MAX {
            return Err(ImportError::Unsupported(format!(
                "a key has 1 to {KEY_BYTES_MAX} bytes"
            )));
        }
        let mut held = match held {
            Some(held) => held.to_vec(),
            None => self.list_target().await?,
        };
        let theirs = match theirs {
            Some(theirs) => theirs,
            None => &self.list_source().await?,
        };
        outcome.found = theirs.len() as u64;
        let newest_ms = theirs.last().map_or(0, |newest| newest.summary.date_ms);
        outcome.is_conflict |= last_client_write_ms(&held).is_some_and(|written_ms| written_ms < newest_ms);
        let mut errors = VersionErrors(None);
        let listed = BTreeMap::from_iter(theirs.iter().map(|one| (one.summary.version, &one.summary)));
        for own in &mut held {
            let is_inspected = [Inspected::All, Inspected::One(own.summary.version)].contains(&self.inspected);
            if is_inspected && (own.dot.is_imported() || own.summary.version.is_null()) {
                let is_listed = listed
                    .get(&own.summary.version)
                    .is_some_and(|theirs| theirs.is_same(&own.summary));
                errors.keep(self.inspect(own, is_listed, outcome).await)?;
            }
        }
        for step in plan(theirs, &held) {
            let (index, why) = match step {
                CopyStep::Write { index, tick } => {
                    errors.keep(self.write(&theirs[index], tick, outcome).await)?;
                    continue;
                }
                CopyStep::Remove { version, tick } => {
                    errors.keep(self.remove(version, tick, outcome).await)?;
                    continue;
                }
                CopyStep::OtherContent { index } => (index, "has other content than when it was copied"),
                CopyStep::Fixed { index } => (
                    index,
                    "has another place, metadata or encryption there, but is locked here",
                ),
            };
            outcome.problem = Some(format!("the source's version {} {why}", theirs[index].id));
        }
        let current = held.iter().max_by_key(|own| own.dot);
        let shows_copy = current.is_some_and(|own| own.dot.is_imported() && !own.summary.is_marker);
        if shows_copy
            && theirs.is_empty()
            && outcome.unlisted > 0
            && self.source.has_versions
            && self.source.is_absent(self.target.key, None).await?
        {
            outcome.problem =
                Some("the source hides it behind a delete marker that it does not list; delete it here".into());
        }
        errors.0.map_or(Ok(()), Err)
    }

    async fn list_target(self) -> ImportResult<Vec<HeldVersion>> {
        if !self.target.bucket.settings.versioning.has_versions() {
            let record = self.record(VersionId::NULL).await?;
            return Ok(Vec::from_iter(HeldVersion::of(&EncodedRecord::of(&record))));
        }
        Ok(held_versions(self.target, HeldVersion::of).await?)
    }

    /// Lists the key at the source, or else gets its current version: MinIO hides `a/b` from listings while `a` exists.
    async fn list_source(self) -> ImportResult<Vec<SourceVersion>> {
        let listed = self.source.list_key(self.target.key).await?;
        if !listed.is_empty() {
            return Ok(listed);
        }
        let current = self.source.head_exact(self.target.key, None).await?;
        Ok(Vec::from_iter(current.map(|object| object.version)))
    }

    async fn record(self, version: VersionId) -> ImportResult<Record> {
        Ok(self
            .target
            .at(Some(version))
            .read(None, WantedBodies::None)
            .await?
            .record)
    }

    /// Reads an imported version. If its homes differ, counts a change, so that the next pass confirms the read repair
    /// (rule M4). A difference does not count if all homes hold a client's write, which overrides the import.
    async fn compared_record(self, version: VersionId, outcome: &mut CopyOutcome) -> ImportResult<Record> {
        let got = self.target.at(Some(version)).read(None, WantedBodies::None).await?;
        let is_changed_everywhere = got
            .clocks
            .iter()
            .all(|(_, context)| context.tick_max() >= IMPORT_BOUNDARY);
        let differ = got.clocks.windows(2).any(|pair| pair[0].1 != pair[1].1);
        outcome.changes += u64::from(differ && !is_changed_everywhere);
        Ok(got.record)
    }

    /// Compares a version's metadata with the source's, which listings do not show, and amends its tags and lock.
    async fn inspect(self, own: &mut HeldVersion, is_listed: bool, outcome: &mut CopyOutcome) -> ImportResult<()> {
        let version = own.summary.version;
        let record = self.compared_record(version, outcome).await?;
        let Some(sibling) = record.shown().filter(|sibling| sibling.dot.is_imported()) else {
            return Ok(());
        };
        if own.summary.is_marker {
            return Ok(());
        }
        let id = id_at_source(version, &sibling.content);
        let theirs = self.source.head(self.target.key, Some(&id)).await?;
        let Some(mut theirs) = theirs.filter(|theirs| theirs.version.summary.etag == own.summary.etag) else {
            // Fails if the source lists the version, as an outdated listing could get a different object verified.
            if is_listed {
                return Err(listing_contradicted());
            }
            return Ok(());
        };
        if theirs.tags.0.is_empty() && Attributes::of(sibling).has::<Tags>() {
            theirs.tags = self.source.tags(self.target.key, &id).await?;
        }
        own.is_outdated = !theirs.is_matched_by(&sibling.content);
        self.report_lost_lock(&theirs, outcome);
        outcome.is_conflict |= sibling.content.is_amended_by_client(AmendedHeader::Lock)
            && !sibling.content.lock().is_as_strong_as(&theirs.lock, unix_ms());
        for change in amendments(&theirs, &sibling.content, can_lock(self.target.bucket)) {
            match amend_copy(self.target, version, sibling, change).await {
                Err(error) if is_locked(&error) => {
                    outcome.problem = Some(format!("the source has shortened the retention of version {id}"));
                }
                amended => outcome.changes += u64::from(amended?),
            }
        }
        Ok(())
    }

    /// Reports a lock that this bucket cannot store. The source may have enabled object lock after the import began.
    fn report_lost_lock(self, theirs: &SourceObject, outcome: &mut CopyOutcome) {
        let id = &theirs.version.id;
        if theirs.lock.is_active(unix_ms()) && !can_lock(self.target.bucket) {
            outcome.problem = Some(format!("version {id} is copied, but cannot be locked here"));
        }
    }

    async fn write(self, theirs: &SourceVersion, planned: Tick, outcome: &mut CopyOutcome) -> ImportResult<()> {
        let SourceVersion { id, summary } = theirs;
        let record = self.compared_record(summary.version, outcome).await?;
        let tick = match admit_write(&record, summary, planned) {
            Ok(tick) => tick,
            // Counts a change, because the listing was outdated, and so this pass proves nothing about the key.
            Err(Unwritten::Present) => {
                outcome.changes += 1;
                return Ok(());
            }
            Err(Unwritten::ChangedHere) => {
                outcome.is_conflict |= summary.version.is_null() && record.tick_max().millis() < summary.date_ms;
                return Ok(());
            }
            Err(Unwritten::AwaitsCollection) => {
                outcome.problem = Some(format!(
                    "version {id} was gone at the source and is back; it can be copied in about an hour and a half"
                ));
                return Ok(());
            }
        };
        let value = self.fetch(theirs, outcome).await?;
        let written = put_copy(self.target, summary.version, tick, summary.date_ms, value, None).await;
        if written.as_ref().is_err_and(is_locked) {
            outcome.problem = Some(format!("the source has replaced version {id}, which is locked here"));
            return Ok(());
        }
        outcome.changes += 1;
        written?;
        outcome.copied += Amount {
            versions: 1,
            bytes: summary.size,
        };
        Ok(())
    }

    async fn fetch(self, theirs: &SourceVersion, outcome: &mut CopyOutcome) -> ImportResult<ImportedValue> {
        let summary = &theirs.summary;
        if summary.is_marker {
            let headers = sort_and_check(theirs.id_header()).map_err(unsupported)?;
            return Ok(ImportedValue::Marker { headers });
        }
        if summary.etag.len() > ETAG_BYTES_MAX {
            return Err(ImportError::Unsupported(format!(
                "its ETag has more than {ETAG_BYTES_MAX} bytes"
            )));
        }
        let copy = BodyCopy {
            source: self.source,
            target: self.target,
            bytes_read: self.bytes_read,
            large_bodies: self.large_bodies,
        };
        let fetched = copy.fetch(theirs).await?;
        let Some(FetchedObject { object, body, key }) =
            fetched.filter(|it| it.object.version.summary.size == summary.size)
        else {
            return Err(listing_contradicted());
        };
        self.report_lost_lock(&object, outcome);
        let mut headers = object.stored_headers(can_lock(self.target.bucket))?;
        if let Some(key) = key {
            key.toggle_checksum(WHOLE, &mut headers);
            headers.extend_from_slice(&key.headers);
            headers = sort_and_check(headers).map_err(unsupported)?;
        }
        if Attributes::new(&headers).has::<Lock>() {
            self.target.keep_key(&headers).await?;
        }
        let etag = summary.etag.clone();
        Ok(ImportedValue::Object { etag, headers, body })
    }

    async fn remove(self, version: VersionId, tick: Tick, outcome: &mut CopyOutcome) -> ImportResult<()> {
        let read = self.target.at(Some(version)).read_confirmed(WantedBodies::None).await?;
        let record = &read.record;
        // Skips a newer copy: another task may have imported the null version again since the source was listed.
        let Some(sibling) = record
            .shown()
            .filter(|own| own.dot.is_imported() && own.dot.tick < tick)
        else {
            return Ok(());
        };
        let id = id_at_source(version, &sibling.content);
        if !self.source.is_absent(self.target.key, Some(&id)).await?
            && !self.target.backend.client.is_planted(Planted::ListingBelieved)
        {
            outcome.unlisted += 1;
            // Reports a key that release 0.3.0 may have imported from `a` as `/a`, past any policy that denies `a`.
            if self.target.key.starts_with('/') {
                outcome.problem =
                    Some("the source reads this key as another, without the slash; delete it here".into());
            }
            return Ok(());
        }
        if sibling.content.lock().is_active(unix_ms()) {
            outcome.problem = Some(format!("version {id} is gone at the source, but is locked here"));
            return Ok(());
        }
        let spend = |left: u64| left.checked_sub(1);
        if self
            .deletion_budget
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend)
            .is_err()
        {
            outcome.deferred_deletions += 1;
            return Ok(());
        }
        outcome.changes += 1;
        // If a client has locked the version meanwhile, it stays, and the next pass reports the lock.
        Ok(drop_copy(self.target, &read, tick).await?)
    }
}

//! Writes the received versions and deletions of one key, oldest first, as [`VersionChain`] decides.
//!
//! **Invariant**: no lock is bypassed (rule M7).

use futures_util::{FutureExt, StreamExt};
use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::replication::{ReceiveStep, VersionChain, client_writes};
use holdfast_core::types::amendment::Change;
use holdfast_core::types::content::{AmendedHeader, BodyForm, Content, StoredBody};
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::import::ImportedValue;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::sealed::SEALED_HEADER;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::unix_ms;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::portable::{PortableVersion, VersionAddress, VersionFrame, VersionReceipt};

use super::receive_body::{
    BodyReception, KeyFrames, ReceiveResult, Reception, UncommittedBody, Unstored, failed, refused,
};
use super::receive_checks::{CheckedVersion, check_address, check_version};
use crate::attributes::{Attribute, Attributes};
use crate::backend::hooks::WriteDemand;
use crate::backend::records::RecordRef;
use crate::backend::records::side_records::SideIndex;
use crate::buckets::ownership::refuse_public_acl;
use crate::error::BackendResult;
use crate::features::imports::writes::{amend_copy, can_lock, is_locked, put_copy, remove_copy};
use crate::features::quotas::WriteQuotas;

/// The most hidden siblings that a received key may have, which equals the core's limit on siblings.
const HIDDEN_SIBLINGS_MAX: usize = 100;
/// The deadline for committing a version's new rank, long before its reused chunks could be collected (rule D10).
const MOVE_COMMIT_MS: u64 = 2 * MESSAGE_LIFE_MS;

/// Checks the sender's right to write a key. The flag is set for a deletion or a delete marker.
pub type WriteRights<'a> = &'a (dyn Fn(&str, bool) -> BackendResult<()> + Sync);

pub(super) struct KeyWriter<'a, 'q> {
    target: RecordRef<'a>,
    reception: &'a Reception,
    rights: Option<WriteRights<'a>>,
    frames: KeyFrames<'q>,
    chain: VersionChain,
    /// The error for all later versions of the key once one could not be read, because their order is then unknown.
    broken: Option<VersionReceipt>,
    /// Whether the sender must resend an older sibling. Newer ones are not stored until then, to keep their order.
    awaits_hidden: bool,
}

impl<'a, 'q> KeyWriter<'a, 'q> {
    pub(super) fn new(
        target: RecordRef<'a>,
        reception: &'a Reception,
        rights: Option<WriteRights<'a>>,
        frames: KeyFrames<'q>,
    ) -> Self {
        let ranks_by_arrival = target.backend.client.is_planted(Planted::ReadTimeIgnored);
        Self {
            target,
            reception,
            rights,
            frames,
            chain: VersionChain::ranked(reception.ranking, reception.read_ms.filter(|_| !ranks_by_arrival)),
            broken: None,
            awaits_hidden: false,
        }
    }

    pub(super) async fn run(mut self) -> Vec<VersionReceipt> {
        let mut receipts = Vec::new();
        while let Some(frame) = self.frames.next().await {
            let outcome = match frame {
                VersionFrame::Version(version) => self.take_version(*version).await,
                VersionFrame::Deletion(address) => Box::pin(self.delete(&address)).await,
                // Skips the remaining frames of a body that was not needed, or has failed.
                _ => continue,
            };
            receipts.push(outcome.unwrap_or_else(|Unstored(receipt)| receipt));
        }
        receipts
    }

    async fn take_version(&mut self, offered: PortableVersion) -> ReceiveResult<VersionReceipt> {
        let version = check_version(self.target.bucket, offered)?;
        if self.reception.is_replica {
            refuse_public_acl(&Attributes::new(&version.headers).get(), &self.target.bucket.access)?;
        }
        self.require_right(version.facts.is_marker)?;
        if self.target.key.starts_with('/') {
            let (backend, bucket) = (self.target.backend, self.target.bucket);
            let exempt = || Box::pin(backend.keep_leading_slashes(bucket));
            self.reception.keeps_slashes.get_or_try_init(exempt).await?;
        }
        let outcome = self.write(&version).await;
        let comes_again = matches!(
            outcome,
            Err(Unstored(
                VersionReceipt::NeedsBody { .. } | VersionReceipt::Failed { .. }
            ))
        );
        self.awaits_hidden = version.is_hidden_sibling && (self.awaits_hidden || comes_again);
        outcome
    }

    fn is_planted(&self, fault: Planted) -> bool {
        self.target.backend.client.is_planted(fault)
    }

    fn require_right(&self, deletes: bool) -> BackendResult<()> {
        self.rights.map_or(Ok(()), |require| require(self.target.key, deletes))
    }

    async fn record(&self, version: VersionId) -> ReceiveResult<Record> {
        let got = self.target.at(Some(version)).read(None, WantedBodies::None).await?;
        Ok(got.record)
    }

    async fn write(&mut self, version: &CheckedVersion) -> ReceiveResult<VersionReceipt> {
        if let Some(receipt) = &self.broken {
            return Ok(receipt.clone());
        }
        let record = self.record(version.facts.version).await;
        let record = record.inspect_err(|Unstored(receipt)| self.broken = Some(receipt.clone()))?;
        let (step, own) = if version.is_hidden_sibling {
            let own = record.siblings().iter().find(|own| has_facts_of(version, own));
            (self.chain.offer_hidden(&version.facts, &record), own)
        } else {
            let own = record.shown();
            let has_other_metadata = own.is_some_and(|own| !has_metadata_of(version, &own.content));
            (self.chain.offer(&version.facts, &record, has_other_metadata), own)
        };
        let tick = match (step, own) {
            (ReceiveStep::Present, Some(own)) => return self.amend(version, own).await,
            (ReceiveStep::Move(_), Some(own))
                if self.is_planted(Planted::LockedVersionNotMoved) && own.content.header(LOCK_HEADER).is_some() =>
            {
                return Err(refused("Its lock forbids moving it."));
            }
            (ReceiveStep::Move(tick), _) if !version.facts.is_marker => {
                return Box::pin(self.move_up(version, tick)).await;
            }
            (step, _) => tick_of(step)?,
        };
        if self.awaits_hidden {
            return Err(Unstored(VersionReceipt::NeedsBody { parts_held: 0 }));
        }
        if record.siblings().iter().filter(|own| own.dot.tick == tick).count() >= HIDDEN_SIBLINGS_MAX {
            return Err(refused(format!(
                "A key may have {HIDDEN_SIBLINGS_MAX} hidden siblings."
            )));
        }
        if version.facts.is_marker {
            let (facts, headers) = (&version.facts, version.headers.clone());
            let marker = ImportedValue::Marker { headers };
            put_copy(
                self.target,
                facts.version,
                tick,
                facts.date_ms,
                marker,
                client_writes(&record),
            )
            .await?;
            return Ok(VersionReceipt::Stored);
        }
        let body = self.store_body(version).await?;
        self.commit(version, tick, body, &record).await
    }

    /// Gives a stored version a higher rank. The merge keeps its amendments, even concurrent ones (rule V6).
    async fn move_up(&self, version: &CheckedVersion, tick: Tick) -> ReceiveResult<VersionReceipt> {
        let (id, commit_deadline_ms) = (version.facts.version, unix_ms() + MOVE_COMMIT_MS);
        let changed = || failed("The version has changed while it was moved. Send it again.");
        let got = self.target.at(Some(id)).read(None, WantedBodies::Newest).await?;
        let own = got.record.visible().ok_or_else(changed)?;
        let row = got.bodies.iter().find(|(dot, _)| *dot == own.dot);
        let body = match (own.content.body, row) {
            (BodyForm::Empty, _) => StoredBody::Inline(bytes::Bytes::new()),
            (BodyForm::Inline { .. }, Some((_, row))) => StoredBody::Inline(row.clone()),
            (BodyForm::Manifest { .. }, Some((_, row))) => StoredBody::Chunked {
                manifest: decode_manifest(row).map_err(|_| changed())?,
                commit_deadline_ms,
            },
            (_, None) => return Err(changed()),
        };
        let (etag, mut headers) = (own.content.etag.clone(), own.content.headers.clone());
        if own.content.is_amended(AmendedHeader::Lock) && own.content.header(LOCK_HEADER).is_none() {
            // Adds an empty lock header, as a version that has had a lock beats every copy without one (rule V2).
            let lifted = Lock {
                legal_hold: Some(false),
                ..Lock::default()
            };
            headers.push((LOCK_HEADER.to_owned(), lifted.encode()));
            headers.sort_unstable();
        }
        // Keeps the later date, because a put's second fan-out gives a version a later date at its origin (rule V3).
        let date_ms = own.modified_ms().max(version.facts.date_ms);
        let object = ImportedValue::Object { etag, headers, body };
        put_copy(self.target, id, tick, date_ms, object, None).await?;
        let record = self.record(id).await?;
        let moved = record.visible().filter(|moved| moved.dot.tick >= tick);
        self.amend(version, moved.ok_or_else(changed)?).await?;
        Ok(VersionReceipt::Stored)
    }

    async fn store_body(&mut self, version: &CheckedVersion) -> ReceiveResult<UncommittedBody> {
        if self.reception.is_replica {
            let demand = WriteDemand::Object(version.facts.size, None);
            WriteQuotas(self.target).check(demand).boxed().await?;
        }
        let reception = BodyReception {
            target: self.target,
            reception: self.reception,
            version,
            frames: &mut self.frames,
        };
        reception.store().await
    }

    async fn commit(
        &self,
        version: &CheckedVersion,
        tick: Tick,
        UncommittedBody { body, headers }: UncommittedBody,
        held: &Record,
    ) -> ReceiveResult<VersionReceipt> {
        let facts = &version.facts;
        // Only a replica checks quotas. A restore returns what the bucket held, even if that exceeded its quota.
        let _admission = if self.reception.is_replica {
            let demand = WriteDemand::Object(facts.size, None);
            Some(WriteQuotas(self.target).take(demand).boxed().await?)
        } else {
            None
        };
        if Attributes::new(&headers).has::<Lock>() {
            self.target.keep_key(&headers).await?;
        }
        let etag = facts.etag.clone();
        let object = ImportedValue::Object { etag, headers, body };
        put_copy(
            self.target,
            facts.version,
            tick,
            facts.date_ms,
            object,
            client_writes(held),
        )
        .await?;
        Ok(VersionReceipt::Stored)
    }

    /// Gives a version that is already stored the sender's tags, ACL and lock.
    async fn amend(&self, version: &CheckedVersion, own: &Sibling) -> ReceiveResult<VersionReceipt> {
        let (id, mut outcome) = (version.facts.version, Ok(VersionReceipt::Present));
        let mut held = own.content.clone();
        if id.is_null() && !own.dot.is_imported() {
            // A demoted bucket may still keep the tags and ACLs of its clients in side records.
            Box::pin(SideIndex::Unknown.side_entries_of(self.target))
                .await?
                .apply(own, &mut held.headers);
        }
        for change in changes(&version.headers, &held, can_lock(self.target.bucket)) {
            match Box::pin(amend_copy(self.target, id, own, change)).await {
                Ok(true) => {}
                Ok(false) => return Err(failed("The version has changed while it was amended. Send it again.")),
                Err(error) if is_locked(&error) => {
                    outcome = Err(refused(
                        "The sender has shortened the retention. The former one holds here until its date. Extend it \
                         again at the sender, or wait.",
                    ));
                }
                Err(error) => return Err(error.into()),
            }
        }
        outcome
    }

    async fn delete(&self, address: &VersionAddress) -> ReceiveResult<VersionReceipt> {
        if !self.reception.is_replica {
            return Err(refused("A restore deletes nothing."));
        }
        self.require_right(true)?;
        let id = check_address(&address.key, &address.id, &address.stamp)?;
        if !id.is_null() && !self.target.bucket.settings.versioning.has_versions() {
            return Ok(VersionReceipt::Present);
        }
        let record = self.record(id).await?;
        if record.shown().is_none() && self.is_planted(Planted::AbsentDeletionUnwritten) {
            return Ok(VersionReceipt::Present);
        }
        if id.is_null() {
            let tick = tick_of(self.chain.delete_null(&record))?;
            put_copy(
                self.target,
                id,
                tick,
                0,
                ImportedValue::Deletion,
                client_writes(&record),
            )
            .await?;
        } else if !record.is_tombstone() && !remove_copy(self.target, id).await? {
            return Err(refused(
                "The version is gone at the sender, but is locked here. It stays until its lock ends.",
            ));
        }
        Ok(match record.shown() {
            Some(_) => VersionReceipt::Stored,
            None => VersionReceipt::Present,
        })
    }
}

fn tick_of(step: ReceiveStep) -> ReceiveResult<Tick> {
    Err(match step {
        ReceiveStep::Write(tick) | ReceiveStep::Move(tick) => return Ok(tick),
        ReceiveStep::Present => Unstored(VersionReceipt::Present),
        ReceiveStep::Outdated { read_ms } => Unstored(VersionReceipt::Outdated { read_ms }),
        ReceiveStep::OtherContent => refused("The version id names other content here, which stays."),
        ReceiveStep::Removed => refused(
            "The version was removed here. It can be stored again once the cluster has forgotten the removal, which \
             takes about an hour and a half.",
        ),
    })
}

/// Whether the received and the stored version have the same immutable headers, including the seal under SSE-C.
fn has_metadata_of(version: &CheckedVersion, own: &Content) -> bool {
    let is_compared =
        |(name, _): &&(String, String)| object_headers::is_stored(name) || version.is_sealed && name == SEALED_HEADER;
    let theirs = version.headers.iter().filter(is_compared);
    theirs.eq(own.headers.iter().filter(is_compared))
}

fn has_facts_of(CheckedVersion { facts, .. }: &CheckedVersion, own: &Sibling) -> bool {
    (&facts.etag, facts.size, facts.date_ms) == (&own.content.etag, own.content.size, own.modified_ms())
}

fn changes(theirs: &[(String, String)], own: &Content, can_lock: bool) -> Vec<Change> {
    let changed = |name| {
        let text = object_headers::get(theirs, name);
        (text != own.header(name)).then(|| text.unwrap_or_default().to_owned())
    };
    let mut changes = Vec::from_iter(changed(Tags::HEADER).map(Change::Tags));
    changes.extend(changed(Acl::HEADER).map(Change::Acl));
    if can_lock {
        let (theirs, own) = (Attributes::new(theirs).get::<Lock>(), own.lock());
        // If the sender has no legal hold, ours is switched off, because no amendment can return a hold to "never set".
        let hold = theirs.legal_hold.or(own.legal_hold.map(|_| false));
        changes.extend(hold.filter(|_| hold != own.legal_hold).map(Change::LegalHold));
        changes.extend((theirs.retention != own.retention).then_some(Change::Retention(theirs.retention)));
    }
    changes
}

//! The changed ACLs and tags of a bucket that does not amend its siblings yet (rules D6, V6). While the bucket moves to
//! amendments, side records are only read.
//!
//! A side record holds one attribute of one key. It is a small object in a strict hidden bucket, with a
//! line for each sibling whose attribute was changed. So a change never writes the object, and a later
//! write inherits nothing. That bucket must have been created before a side record is read.
//!
//! **Invariant**: the side record is read before the object. Otherwise the line of the sibling that
//! was read could be gone, and the sibling would seem to have the value that it was written with.
//!
//! **Weak**: that also happens if a stale read returns a sibling that was replaced or deleted. And
//! a side record stays if its homes do not answer while its object is deleted.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::amendment::AmendedHeader;
use holdfast_core::types::bucket::{AttributeStore, Bucket};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{INLINE_BYTES_MAX, StoredBody};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::request::{PutValue, ReadFault, StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_node::random::random_u128;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::tags::Tags;

use super::{RecordRef, WriteOptions};
use crate::attributes::{Attributes, MutableAttribute, SideLines, StoredHeaders};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::{BackendResult, OperationError};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};

/// How long the answer to a deletion waits for the removal of a side record.
const TIDIED_WITHIN: Duration = Duration::from_secs(1);

/// For fewer keys, reading their side records costs less than listing those of the bucket.
const LISTED_KEYS_MIN: usize = 8;

/// The error for a change that lost to concurrent changes in every attempt.
pub(crate) const CONTENDED: OperationError = OperationError::Write(WriteError {
    state: StateChange::Unchanged,
    fault: WriteFault::Contended,
});

/// A side record as it was read.
pub(crate) struct SideRecord {
    bucket: Arc<Bucket>,
    key: String,
    etag: Option<String>,
    lines: SideLines,
}

/// The values that were changed on the siblings of one key, and are not among their headers. Read them before the key's
/// record.
pub struct ChangedValues<A>(Option<SideRecord>, PhantomData<A>);

pub type ChangedTags = ChangedValues<Tags>;

impl<A: MutableAttribute> ChangedValues<A> {
    /// The sibling's present value.
    pub fn of(&self, sibling: &Sibling) -> A {
        match &self.0 {
            Some(side) => side.value_of(sibling),
            None => Attributes::of(sibling).get(),
        }
    }
}

/// Whether changes of tags and ACLs go to side records. Otherwise they are amendments.
pub(crate) const fn writes_lines(bucket: &Bucket) -> bool {
    matches!(bucket.versions.attributes, AttributeStore::Beside)
}

const fn reads_lines(bucket: &Bucket) -> bool {
    !matches!(bucket.versions.attributes, AttributeStore::Moved { .. })
}

/// Whether an object's tags may differ from those among its headers.
pub(crate) const fn has_tag_lines(bucket: &Bucket) -> bool {
    reads_lines(bucket) && BucketFeature::ChangedTags.is_in(bucket)
}

impl SideRecord {
    pub(crate) fn value_of<A: MutableAttribute>(&self, sibling: &Sibling) -> A {
        self.lines.value_of(sibling)
    }

    /// The encoded value in the sibling's line, if it has one.
    pub(crate) fn text_of(&self, sibling: &Sibling) -> Option<String> {
        self.lines.text_of(sibling).map(str::to_owned)
    }

    /// Sets the value of a sibling, and drops those of siblings that the object's record has replaced.
    /// Returns false if another change came first.
    pub(crate) async fn set<A: MutableAttribute>(
        &self,
        backend: &Backend,
        record: &Record,
        sibling: &Sibling,
        value: &A,
    ) -> BackendResult<bool> {
        self.replace(backend, self.lines.still_in(record).with(sibling, value))
            .await
    }

    async fn replace(&self, backend: &Backend, lines: SideLines) -> BackendResult<bool> {
        if lines == self.lines {
            return Ok(true);
        }
        let body = lines.encode();
        let value = match body.len() {
            0 => PutValue::Deletion,
            1..=INLINE_BYTES_MAX => PutValue::Object {
                etag: format!("{:032x}", random_u128()),
                headers: Vec::new(),
                body: StoredBody::Inline(body),
            },
            _ => {
                return Err(InvalidRequest
                    .because("The object has too many siblings. Write it again.")
                    .into());
            }
        };
        let condition = self
            .etag
            .clone()
            .map_or_else(WriteCondition::absent, WriteCondition::matching);
        let options = WriteOptions {
            condition: Some(Box::new(condition)),
            ..WriteOptions::default()
        };
        RecordRef::new(backend, &self.bucket, &self.key)
            .write_if_met(value, options)
            .await
    }
}

/// Tells a reader of many keys which of them have side records, so that the others cost no request.
pub(crate) enum SideIndex {
    /// The keys of all side records of the bucket.
    Listed(BTreeSet<String>),
    /// Each key may have some.
    Unknown,
    /// Any key may have side records. They are read by salvage reads, so they may be outdated or missing.
    Salvaged,
}

/// The side records of one key.
#[derive(Default)]
pub(crate) struct KeyLines(Vec<(AmendedHeader, SideRecord)>);

/// The attributes for which the bucket may have side records.
fn side_fields(bucket: &Bucket) -> impl Iterator<Item = (AmendedHeader, &'static str)> + Send + use<> {
    let has_acl_lines = reads_lines(bucket) && bucket.access.ownership.of_objects.is_some();
    let tags = has_tag_lines(bucket).then_some((Tags::AMENDED, Tags::FIELD));
    tags.into_iter()
        .chain(has_acl_lines.then_some((Acl::AMENDED, Acl::FIELD)))
}

impl SideIndex {
    /// `key_count`: how many keys the caller is going to read.
    pub(crate) async fn read(backend: &Backend, bucket: &Bucket, key_count: usize) -> BackendResult<Self> {
        if key_count < LISTED_KEYS_MIN || side_fields(bucket).next().is_none() {
            return Ok(Self::Unknown);
        }
        let Some(side) = HiddenBucket::Side.find(&backend.client).await? else {
            return Ok(Self::Listed(BTreeSet::new()));
        };
        let page = page_of_keys(&backend.client, &side, &format!("{}/", bucket.settings.id), "").await?;
        Ok(match page.next {
            None => Self::Listed(visible_in(&page).map(|entry| entry.key.to_owned()).collect()),
            Some(_) => Self::Unknown,
        })
    }

    pub(crate) async fn lines_of(&self, record: RecordRef<'_>) -> BackendResult<KeyLines> {
        let mut lines = KeyLines::default();
        for (header, field) in side_fields(record.bucket) {
            if matches!(self, Self::Listed(keys) if !keys.contains(&record.side_key(field))) {
                continue;
            }
            match Box::pin(record.read_side_record(field, matches!(self, Self::Salvaged))).await {
                Err(OperationError::NoHiddenBucket(_)) => {}
                side => lines.0.push((header, side?)),
            }
        }
        Ok(lines)
    }
}

impl KeyLines {
    /// Changes a copy of the sibling's headers as if its lines were amendments.
    pub(crate) fn apply(&self, sibling: &Sibling, headers: &mut StoredHeaders) {
        for (header, side) in self.0.iter().filter(|(header, _)| !sibling.content.is_amended(*header)) {
            match side.text_of(sibling) {
                Some(text) if text.is_empty() => headers.retain(|(name, _)| name != header.name()),
                Some(text) => object_headers::set(headers, header.name(), text),
                None => {}
            }
        }
    }
}

impl RecordRef<'_> {
    pub(crate) async fn changed_tags(self) -> BackendResult<ChangedTags> {
        self.changed_values(has_tag_lines(self.bucket)).await
    }

    /// Only for a bucket that has ACLs.
    pub(crate) async fn changed_acls(self) -> BackendResult<ChangedValues<Acl>> {
        self.changed_values(reads_lines(self.bucket)).await
    }

    async fn changed_values<A: MutableAttribute>(self, has_lines: bool) -> BackendResult<ChangedValues<A>> {
        if !has_lines || self.version.is_some_and(|version| !version.is_null()) {
            return Ok(ChangedValues(None, PhantomData));
        }
        match Box::pin(self.side_record(A::FIELD)).await {
            // A bucket that got its ACLs after it began to amend has never needed the hidden bucket.
            Err(OperationError::NoHiddenBucket(_)) if !writes_lines(self.bucket) => {
                Ok(ChangedValues(None, PhantomData))
            }
            side => Ok(ChangedValues(Some(side?), PhantomData)),
        }
    }

    fn side_key(self, field: &str) -> String {
        let hash = blake3::hash(self.key.as_bytes());
        format!("{}/{hash}/{field}", self.bucket.settings.id)
    }

    pub(crate) async fn side_record(self, field: &str) -> BackendResult<SideRecord> {
        self.read_side_record(field, false).await
    }

    async fn read_side_record(self, field: &str, is_salvage: bool) -> BackendResult<SideRecord> {
        let bucket = if is_salvage {
            HiddenBucket::Side.cached(&self.backend.client)
        } else {
            HiddenBucket::Side.find(&self.backend.client).await?
        };
        let bucket = bucket.ok_or(OperationError::NoHiddenBucket(HiddenBucket::Side.name()))?;
        let key = self.side_key(field);
        let record = RecordRef::new(self.backend, &bucket, &key);
        let got = if is_salvage {
            record.salvage().await?
        } else {
            record.read(None, WantedBodies::Newest).await?
        };
        let mut side = SideRecord {
            bucket,
            key,
            etag: None,
            lines: SideLines::default(),
        };
        if let Some(sibling) = got.record.visible() {
            let body = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot);
            side.lines = body
                .and_then(|(_, body)| SideLines::decode(body))
                .ok_or(ReadFault::Damaged)?;
            side.etag = Some(sibling.content.etag.clone());
        }
        Ok(side)
    }

    /// Removes the lines of siblings that are gone. A failure only wastes some bytes.
    pub(crate) async fn tidy_side_records(self) {
        if !writes_lines(self.bucket) {
            return;
        }
        if self.bucket.access.ownership.of_objects.is_some() {
            Box::pin(self.tidy_side_record(Acl::FIELD)).await;
        }
        if BucketFeature::ChangedTags.is_in(self.bucket) {
            Box::pin(self.tidy_side_record(Tags::FIELD)).await;
        }
    }

    async fn tidy_side_record(self, field: &str) {
        let tidy = async {
            let side = self.side_record(field).await?;
            if side.etag.is_none() {
                return Ok(true);
            }
            let got = self.read(None, WantedBodies::None).await?;
            side.replace(self.backend, side.lines.still_in(&got.record)).await
        };
        let _ = tokio::time::timeout(TIDIED_WITHIN, tidy).await;
    }
}

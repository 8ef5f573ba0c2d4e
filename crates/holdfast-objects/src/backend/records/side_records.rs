//! Reads the changed ACLs and tags that releases up to 0.4.0 have stored beside their objects (rules D6, V6). This
//! release writes none, and `features/attribute_move.rs` converts them to amendments.
//!
//! A side record holds one attribute of one key. It is a small object in a strict hidden bucket, with an entry for each
//! sibling whose attribute was changed.
//!
//! **Invariant**: the side record is read before the object. Otherwise the entry of the sibling that
//! was read could be gone, and the sibling would seem to have the value that it was written with.
//!
//! **Weak**: that also happens if a stale read returns a sibling that was replaced or deleted.

use std::collections::BTreeSet;
use std::marker::PhantomData;

use holdfast_core::types::amendment::AmendedHeader;
use holdfast_core::types::bucket::{AttributeStore, Bucket};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{ReadFault, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::tags::Tags;

use super::RecordRef;
use crate::attributes::{Attributes, MutableAttribute, SideEntries, StoredHeaders};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::{BackendResult, OperationError};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::listing::{page_of_keys, visible_in};

/// How long after a bucket has begun to move its side records other servers may still have its old row cached.
const OLD_ROW_CACHED_MS: u64 = 5_000;

/// The fewest keys for which listing the bucket's side records costs less than reading those of each key.
const LISTED_KEYS_MIN: usize = 8;

/// The changed tags or ACLs that a side record holds for the siblings of one key. Read them before the key's own
/// record.
pub struct ChangedValues<A>(Option<SideEntries>, PhantomData<A>);

pub type ChangedTags = ChangedValues<Tags>;

impl<A: MutableAttribute> ChangedValues<A> {
    /// The sibling's current tags or ACL: from the side record if that has them, else from its headers.
    pub fn of(&self, sibling: &Sibling) -> A {
        match &self.0 {
            Some(side) => side.value_of(sibling),
            None => Attributes::of(sibling).get(),
        }
    }
}

const fn reads_side_entries(bucket: &Bucket) -> bool {
    !matches!(bucket.versions.attributes, AttributeStore::Moved { .. })
}

/// Whether the bucket may have changed tags in side records, which differ from those in the objects' headers.
pub(crate) const fn has_tag_entries(bucket: &Bucket) -> bool {
    reads_side_entries(bucket) && BucketFeature::ChangedTags.is_in(bucket)
}

/// Which keys of a bucket have side records, so that a reader of many keys needs no extra request for the others.
pub(crate) enum SideIndex {
    /// The keys of all side records of the bucket.
    Listed(BTreeSet<String>),
    /// Any key may have side records, so each one is looked up.
    Unknown,
    /// Any key may have side records. They are read without a quorum, so they may be outdated or missing.
    Salvaged,
}

/// The side records of one key.
#[derive(Default)]
pub(crate) struct KeyEntries(Vec<(AmendedHeader, SideEntries)>);

/// The attributes for which the bucket may have side records.
fn side_fields(bucket: &Bucket) -> impl Iterator<Item = (AmendedHeader, &'static str)> + Send + use<> {
    let has_acl_entries = reads_side_entries(bucket) && bucket.access.ownership.of_objects.is_some();
    let tags = has_tag_entries(bucket).then_some((Tags::AMENDED, Tags::FIELD));
    tags.into_iter()
        .chain(has_acl_entries.then_some((Acl::AMENDED, Acl::FIELD)))
}

impl SideIndex {
    /// Lists the bucket's side records if that pays off for a caller that is going to read `key_count` keys.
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

    pub(crate) async fn side_entries_of(&self, record: RecordRef<'_>) -> BackendResult<KeyEntries> {
        let mut entries = KeyEntries::default();
        for (header, field) in side_fields(record.bucket) {
            if matches!(self, Self::Listed(keys) if !keys.contains(&record.side_key(field))) {
                continue;
            }
            match Box::pin(record.read_side_record(field, matches!(self, Self::Salvaged))).await {
                Err(OperationError::NoHiddenBucket(_)) => {}
                side => entries.0.push((header, side?)),
            }
        }
        Ok(entries)
    }
}

impl KeyEntries {
    /// Applies the side records' changed tags and ACL to a copy of the sibling's headers, as amendments would.
    pub(crate) fn apply(&self, sibling: &Sibling, headers: &mut StoredHeaders) {
        for (header, side) in self.0.iter().filter(|(header, _)| !sibling.content.is_amended(*header)) {
            match side.text_of(sibling) {
                Some("") => headers.retain(|(name, _)| name != header.name()),
                Some(text) => object_headers::set(headers, header.name(), text.to_owned()),
                None => {}
            }
        }
    }
}

impl RecordRef<'_> {
    pub(crate) async fn changed_tags(self) -> BackendResult<ChangedTags> {
        self.changed_values(has_tag_entries(self.bucket)).await
    }

    /// The caller must have checked that the bucket has ACLs.
    pub(crate) async fn changed_acls(self) -> BackendResult<ChangedValues<Acl>> {
        self.changed_values(reads_side_entries(self.bucket)).await
    }

    async fn changed_values<A: MutableAttribute>(self, has_entries: bool) -> BackendResult<ChangedValues<A>> {
        if !has_entries || self.version.is_some_and(|version| !version.is_null()) {
            return Ok(ChangedValues(None, PhantomData));
        }
        match Box::pin(self.side_record(A::FIELD)).await {
            // The hidden bucket of side records may not exist if this bucket got ACLs only after it stopped using them.
            Err(OperationError::NoHiddenBucket(_)) if self.bucket.versions.attributes != AttributeStore::Beside => {
                Ok(ChangedValues(None, PhantomData))
            }
            side => Ok(ChangedValues(Some(side?), PhantomData)),
        }
    }

    fn side_key(self, field: &str) -> String {
        let hash = blake3::hash(self.key.as_bytes());
        format!("{}/{hash}/{field}", self.bucket.settings.id)
    }

    pub(crate) async fn side_record(self, field: &str) -> BackendResult<SideEntries> {
        self.read_side_record(field, false).await
    }

    async fn read_side_record(self, field: &str, is_salvage: bool) -> BackendResult<SideEntries> {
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
        let Some(sibling) = got.record.visible() else {
            return Ok(SideEntries::default());
        };
        let body = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot);
        let entries = body.and_then(|(_, body)| SideEntries::decode(body));
        Ok(entries.ok_or(ReadFault::Damaged)?)
    }

    /// Stops all writes of the bucket's side records, which must precede its first amendment. A server of release 0.3.0
    /// or 0.4.0 would otherwise go on writing them, and readers ignore those of an amended sibling.
    pub(crate) async fn close_side_records(self) -> BackendResult<()> {
        let now_ms = unix_ms();
        match self.bucket.versions.attributes {
            AttributeStore::Beside => {}
            AttributeStore::Moving { since_ms } if now_ms.abs_diff(since_ms) < OLD_ROW_CACHED_MS => {}
            AttributeStore::Moving { .. } | AttributeStore::Moved { .. } => return Ok(()),
        }
        let close = |row: &mut Bucket| row.versions.attributes.begin_move(now_ms);
        Box::pin(self.backend.client.change_bucket_everywhere(self.bucket, close)).await?;
        Ok(())
    }
}

//! Notes of the stored parts of a large object, so that any node can continue its copy at the next part.
//!
//! **Invariant**: the notes are deleted before the object is committed. A note that outlived its object could name
//! chunks that garbage collection has removed (rule D10).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::{CHUNK_BYTES, Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::PartId;
use holdfast_core::types::sealed::sealed_bytes;
use holdfast_node::clock::unix_ms;
use serde::{Deserialize, Serialize};

use crate::attributes::StoredHeaders;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::backend::records::documents::{delete_document, document_keys, read_document, write_document};
use crate::encryption::object_key::BodyKey;
use crate::error::BackendResult;
use crate::operations::write::CONTENDED;
use crate::storage::hidden_buckets::HiddenBucket;

/// The fewest parts for which a copy notes its progress. An object with fewer is copied again from its start.
const NOTED_PARTS_MIN: u16 = 9;
/// A part from an interrupted copy is reused only if its commit deadline leaves this long for the rest of the object.
const TIME_LEFT_MIN_MS: u64 = 24 * 3_600 * 1_000;
const ENTRIES_AT_ONCE: usize = 16;

/// A part whose chunks are stored.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StoredPart {
    pub(crate) id: u128,
    pub(crate) number: u16,
    /// The part's byte offset in the object.
    pub(crate) offset: u64,
    pub(crate) size: u64,
    /// The part's MD5 in hex. Empty if the copy does not need it.
    pub(crate) md5: String,
    pub(crate) checksums: StoredHeaders,
    pub(crate) commit_deadline_ms: u64,
}

/// Builds the manifest of a body from its stored parts.
pub(crate) fn body_of_parts(parts: Vec<StoredPart>, is_sealed: bool) -> StoredBody {
    let commit_deadline_ms = parts.iter().map(|part| part.commit_deadline_ms).min().unwrap_or(0);
    let parts = parts.into_iter().map(|part| ManifestPart {
        id: PartId(part.id),
        number: part.number,
        size: if is_sealed { sealed_bytes(part.size) } else { part.size },
        chunk_bytes: CHUNK_BYTES,
        checksums: part.checksums,
    });
    StoredBody::Chunked {
        manifest: Manifest { parts: parts.collect() },
        commit_deadline_ms,
    }
}

#[derive(Serialize, Deserialize)]
struct PartNote {
    part: StoredPart,
    /// The headers from which the object's encryption key is derived. Empty if the object is not encrypted.
    key_headers: StoredHeaders,
}

pub(crate) struct PartNotes<'a> {
    backend: &'a Backend,
    /// The hidden bucket that records which parts are copied, or `None` if the object has too few parts for that.
    bucket: Option<Arc<Bucket>>,
    prefix: String,
    loaded: Vec<PartNote>,
    /// How many records of already copied parts this copy has loaded or written, and so relies on.
    count: AtomicUsize,
}

impl<'a> PartNotes<'a> {
    /// Loads which parts of an object an interrupted copy has stored. `version` tells it from others of the same key.
    pub(crate) async fn load(target: RecordRef<'a>, version: &str, parts: u16) -> BackendResult<Self> {
        let (backend, bucket_id) = (target.backend, target.bucket.settings.id);
        let name = format!("{version} {}", target.key);
        let mut notes = Self {
            backend,
            bucket: None,
            prefix: format!("{bucket_id}/parts/{}/", blake3::hash(name.as_bytes())),
            loaded: Vec::new(),
            count: AtomicUsize::new(0),
        };
        if parts < NOTED_PARTS_MIN {
            return Ok(notes);
        }
        let bucket = HiddenBucket::Imports.open(&backend.client).await?;
        for key in document_keys(backend, &bucket, &notes.prefix).await? {
            let note: Option<PartNote> = read_document(backend, &bucket, &key).await?;
            // Reuse only parts with the same encryption key: two nodes may have copied at once, each with its own.
            let is_usable = |note: &PartNote| {
                note.part.commit_deadline_ms > unix_ms() + TIME_LEFT_MIN_MS
                    && notes.key_headers().is_none_or(|first| first == note.key_headers)
            };
            let usable = note.filter(is_usable);
            notes.loaded.extend(usable);
        }
        notes.bucket = Some(bucket);
        Ok(notes)
    }

    /// The encryption headers of the parts that an interrupted copy has stored, or `None` if there are none.
    pub(crate) fn key_headers(&self) -> Option<&[(String, String)]> {
        self.loaded.first().map(|note| &note.key_headers[..])
    }

    pub(crate) fn take_parts(&mut self) -> BTreeMap<u16, StoredPart> {
        *self.count.get_mut() = self.loaded.len();
        let parts = self.loaded.drain(..).map(|note| (note.part.number, note.part));
        parts.collect()
    }

    pub(crate) async fn add(&self, part: &StoredPart, key: Option<&BodyKey>) -> BackendResult<()> {
        let Some(bucket) = &self.bucket else { return Ok(()) };
        // Do not record a copied part if that would reveal an MD5 that its encryption hides (see `BodyKey`).
        if key.is_some_and(BodyKey::hides_digests) && !part.md5.is_empty() {
            return Ok(());
        }
        let note = PartNote {
            part: part.clone(),
            key_headers: key.map(|key| key.headers.clone()).unwrap_or_default(),
        };
        write_document(self.backend, bucket, &format!("{}{}", self.prefix, part.number), &note).await?;
        self.count.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes the records of the copied parts. Fails if another copy was first, as it may have committed the parts.
    pub(crate) async fn claim(&self) -> BackendResult<()> {
        let Some(bucket) = &self.bucket else { return Ok(()) };
        let keys = document_keys(self.backend, bucket, &self.prefix).await?;
        let is_complete = keys.len() >= self.count.load(Ordering::Relaxed);
        let delete = |key: String| async move { delete_document(self.backend, bucket, &key).await };
        let deleted = stream::iter(keys).map(delete).buffer_unordered(ENTRIES_AT_ONCE);
        deleted.try_collect::<()>().await?;
        if is_complete {
            return Ok(());
        }
        Err(CONTENDED)
    }
}

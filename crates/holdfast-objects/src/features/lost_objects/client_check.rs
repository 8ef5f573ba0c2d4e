//! Checks the chunks of one object for a client that has just read its record.
//!
//! Front ends reach the probes only this way, so they cannot probe or mark objects in a bucket that nobody opened.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::ChunkId;
use holdfast_core::wire::request::ReadFault;

use super::{ChunkSpan, LostKey, LostObjects};
use crate::features::FeatureState;
use crate::operations::{FoundObject, ObjectRef};

/// Checks one version for lost data. If a method returns an error, the answer is unknown.
pub struct LossCheck<'a> {
    lost: &'a LostObjects,
    bucket: &'a Bucket,
    object: LostKey,
    /// The byte range of a chunk that an earlier check found unreadable, if the object is marked as lost.
    suspect: Option<ChunkSpan>,
}

impl<'a> LossCheck<'a> {
    pub async fn begin(object: ObjectRef<'a>, found: &FoundObject) -> Self {
        let (lost, bucket) = (&FeatureState::of(object.backend()).lost, object.bucket());
        let object = LostKey::of(bucket, object.key(), found.version);
        let suspect = lost.suspect_span(&object).await;
        Self {
            lost,
            bucket,
            object,
            suspect,
        }
    }

    /// Whether an earlier check has marked the object as lost. It may have been replaced since.
    pub const fn is_marked(&self) -> bool {
        self.suspect.is_some()
    }

    /// Whether a sibling of the object is unreadable, because its data or its encryption key are gone. If so, a background
    /// task marks the object as lost.
    pub async fn is_lost(&self) -> Result<bool, ReadFault> {
        let Self { lost, object, .. } = self;
        let Some(span) = lost.find_loss(self.bucket, object, self.suspect).await? else {
            return Ok(false);
        };
        lost.report(object.clone(), span);
        Ok(true)
    }

    /// Whether a chunk is readable. Reads its first byte, or the range of it that was found lost earlier.
    pub async fn has_chunk(&self, id: ChunkId, length: Option<u32>) -> Result<bool, ReadFault> {
        self.lost
            .is_stored(self.bucket.settings, self.span_of(id), length)
            .await
    }

    /// Reports an unreadable chunk. A background task marks the object as lost if a second check confirms that.
    pub fn report(&self, id: ChunkId) {
        self.lost.report(self.object.clone(), self.span_of(id));
    }

    fn span_of(&self, id: ChunkId) -> ChunkSpan {
        let first_byte = ChunkSpan { id, from: 0, length: 1 };
        self.suspect
            .filter(|span| span.id == id && span.length > 0)
            .unwrap_or(first_byte)
    }
}

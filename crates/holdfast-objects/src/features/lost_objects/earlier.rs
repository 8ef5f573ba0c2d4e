//! Puts an object of an old disk in the place of the later one of its key, whose data are lost (rule U1).
//!
//! The bytes are copied as they are stored, into new chunks. The old chunks belong to a replaced body, so garbage
//! collection may already have decided to remove them (rule D10).
//!
//! **Weak**: the lost object's record is gone afterwards, so no later salvage can bring that object back. If its
//! small body is lost, the write cannot be conditional, and may hide a client's write of the same moment as a sibling.

use bytes::Bytes;
use holdfast_core::salvage::earlier_object;
use holdfast_core::types::bucket::{Bucket, BucketState};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{BodyForm, Manifest, StoredBody};
use holdfast_core::types::ids::{ObjectKey, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::message::Refusal;
use holdfast_core::wire::request::{Get, Put, PutValue, ReadFault, WantedBodies, WriteError, WriteFault};
use holdfast_core::wire::salvage::{RecordOffer, SalvageOutcome};
use holdfast_node::cluster::{BodyReader, ChunkedWriter};
use tracing::warn;

use super::check::{WITHOUT_BODY, WITHOUT_KEY, get_of};
use super::walk::is_of_clients;
use super::{LostKey, LostObjects};
use crate::attributes::Attributes;
use crate::encryption::object_key::{keep_key_id, key_id_of};
use crate::error::{BackendResult, OperationError};
use crate::names::request_id;

impl LostObjects {
    /// Answers a preview, or writes the earlier object. Its chunks must be readable by then.
    pub(super) async fn take_earlier(&self, offer: &RecordOffer) -> SalvageOutcome {
        let bucket = self.client.registry().bucket_by_id(offer.place.bucket).cloned();
        let Some(bucket) = bucket.filter(|bucket| is_of_clients(bucket) && bucket.state == BucketState::Live) else {
            return SalvageOutcome::Unneeded;
        };
        match self.replace_lost(&bucket, offer).await {
            Ok(outcome) => outcome,
            Err(OperationError::Write(WriteError {
                fault: WriteFault::DiskFull,
                ..
            })) => SalvageOutcome::Refused(Refusal::DiskFull),
            Err(error) => {
                let (bucket, key) = (&bucket.name, &offer.place.key);
                warn!(bucket, key, "an earlier object could not replace a lost one: {error}");
                SalvageOutcome::Undecided
            }
        }
    }

    async fn replace_lost(&self, bucket: &Bucket, offer: &RecordOffer) -> BackendResult<SalvageOutcome> {
        let object = LostKey::of(bucket, &offer.place.key, VersionId::NULL);
        let head = Get {
            version: None,
            bodies: WantedBodies::None,
            ..get_of(bucket, &object)
        };
        let current = self.client.get(head.clone()).await?.record;
        let earlier = earlier_object(&bucket.settings, &current, &offer.copy.record);
        let (Some(lost), Some(earlier)) = (current.visible(), earlier) else {
            return Ok(SalvageOutcome::Unneeded);
        };
        // An object whose key is gone still has its data, and the key may have been deleted on purpose.
        let loss = self
            .find_loss(bucket, &object, self.suspect_span(&object).await)
            .await?;
        if loss.is_none_or(|span| span == WITHOUT_KEY) || self.keyring.has_lost_key(&earlier.content.headers).await? {
            return Ok(SalvageOutcome::Unneeded);
        }
        // A round reads the key's small bodies, so it fails without them. A strict bucket has no other way to write.
        let has_rounds = loss != Some(WITHOUT_BODY);
        if bucket.settings.strict && !has_rounds {
            return Ok(SalvageOutcome::Unneeded);
        }
        if offer.is_preview {
            return Ok(SalvageOutcome::WantsRecord(bucket.name.clone()));
        }
        let key = offer.place.object_key();
        let row = offer.copy.bodies.iter().find(|(dot, _)| *dot == earlier.dot);
        let row = row.map(|(_, row)| row.clone()).unwrap_or_default();
        let value = PutValue::Object {
            etag: earlier.content.etag.clone(),
            headers: earlier.content.headers.clone(),
            body: self.copy_body(bucket, &key, earlier, row).await?,
        };
        // The date tells the lost object from the same bytes that somebody has restored from a backup meanwhile.
        let condition = WriteCondition {
            modified_s: Some(lost.modified_ms() / 1_000),
            ..WriteCondition::matching(lost.content.etag.clone())
        };
        if !has_rounds && self.client.get(head).await?.record != current {
            return Ok(SalvageOutcome::Unneeded);
        }
        let put = Put {
            settings: bucket.settings,
            key,
            context: (!has_rounds).then(|| current.context().clone()),
            value,
            w: None,
            wait_all: false,
            condition: has_rounds.then(|| Box::new(condition)),
        };
        match self.client.put(request_id::random(), put).await {
            Ok(_) => Ok(SalvageOutcome::StoredRecord),
            Err(error) if matches!(error.fault, WriteFault::Unmet(_)) => Ok(SalvageOutcome::Unneeded),
            Err(error) => Err(error.into()),
        }
    }

    /// Stores a sibling's body again without decrypting it, which also works under a customer's key.
    async fn copy_body(&self, bucket: &Bucket, key: &ObjectKey, of: &Sibling, row: Bytes) -> BackendResult<StoredBody> {
        if !of.content.is_body(&row) {
            return Err(ReadFault::Damaged.into());
        }
        if !matches!(of.content.body, BodyForm::Manifest { .. }) {
            return Ok(StoredBody::Inline(row));
        }
        let (mut parts, mut deadline_ms) = (decode_manifest(&row).map_err(|_| ReadFault::Damaged)?.parts, u64::MAX);
        for part in &mut parts {
            let mut writer = ChunkedWriter::copied_part(&self.client, bucket.settings, key.clone());
            writer.begin(Some(part.size)).await?;
            let mut reader = BodyReader::part(&self.client, bucket.settings, part.clone(), 0..part.size);
            while let Some(bytes) = reader.next().await {
                writer.write(bytes?).await?;
            }
            let StoredBody::Chunked {
                manifest,
                commit_deadline_ms,
            } = writer.finish().await?
            else {
                return Err(ReadFault::Damaged.into());
            };
            let copy = manifest.parts.first().ok_or(ReadFault::Damaged)?;
            // Each part of an encrypted multipart object has a key that derives from its id.
            if Attributes::of(of).is_sealed() && of.content.etag.contains('-') {
                let id = key_id_of(part);
                keep_key_id(&mut part.checksums, id);
            }
            (part.id, part.chunk_bytes) = (copy.id, copy.chunk_bytes);
            deadline_ms = deadline_ms.min(commit_deadline_ms);
        }
        Ok(StoredBody::Chunked {
            manifest: Manifest { parts },
            commit_deadline_ms: deadline_ms,
        })
    }
}

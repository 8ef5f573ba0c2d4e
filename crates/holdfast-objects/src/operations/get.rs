//! Reads an object: its record, the sibling to return, and the bytes of that sibling.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::types::bucket::Conflict;
use holdfast_core::types::condition::amendment_count;
use holdfast_core::types::content::{BodyForm, Manifest, ManifestPart};
use holdfast_core::types::ids::{Dot, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::types::sealed::plain_bytes;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{GetOutcome, ReadFault, WantedBodies};
use holdfast_node::clock::{shown_date_ms, unix_ms};
use holdfast_node::cluster::BodyReader;
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::model::preconditions::Preconditions;
use holdfast_s3::model::versions::VersionName;

use super::{ObjectRef, ResponseBody};
use crate::access::open_object::ShownSiblings;
use crate::attributes::Attributes;
use crate::encryption::blocks::BlockOpener;
use crate::encryption::object_key::{BodyKey, WHOLE, key_id_of};
use crate::error::BackendResult;
use crate::names::versions::sibling_name;

/// The sibling that a read has found, with its inline body or its manifest.
#[derive(Clone, Debug)]
pub struct FoundObject {
    pub sibling: Sibling,
    pub version: VersionId,
    /// How many siblings the key has, this one included (rule Q3).
    pub sibling_count: usize,
    /// The total number of amendments of the key's siblings, as a write's condition counts them (rule V9).
    pub(super) amendments: Option<u64>,
    /// A small body, or the manifest of a large one. Empty if the read wanted no bodies.
    row: Bytes,
    /// The body's encryption key, which [`ObjectRef::unlock`] sets.
    pub(crate) key: Option<Arc<BodyKey>>,
}

/// The result of a read by a client that knows of siblings.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost nearly every read an allocation"
)]
pub enum ChosenSibling {
    Found(FoundObject),
    /// The bucket keeps siblings and the key has several, so the client must name one.
    Siblings,
    Missing,
}

impl ObjectRef<'_> {
    /// Reads the record from `r` homes, or from the bucket's R. An unknown key has no siblings.
    pub async fn record(self, r: Option<u8>, bodies: WantedBodies) -> BackendResult<GetOutcome> {
        self.judged_record(r, bodies, ShownSiblings::All).await
    }

    pub(crate) async fn judged_record(
        self,
        r: Option<u8>,
        bodies: WantedBodies,
        shown: ShownSiblings,
    ) -> BackendResult<GetOutcome> {
        if let Some(pending) = self.pending {
            return pending.read(self.unjudged(), r, bodies, shown).boxed().await;
        }
        self.unjudged().read_for_client(r, bodies).await
    }

    /// Reads the newest sibling. Its body and its parts need [`WantedBodies::Newest`] and [`Self::unlock`].
    pub async fn get(self, bodies: WantedBodies) -> BackendResult<FoundObject> {
        let got = self.judged_record(None, bodies, ShownSiblings::Newest).await?;
        let found = got.record.visible().map(|sibling| FoundObject::new(&got, sibling));
        found.ok_or_else(|| self.absence(&got.record))
    }

    /// Fails unless a confirmed read lacks the object, too (rule J1). Call it only after [`Self::get`] has found none,
    /// which authorizes the answer.
    pub async fn confirm_absence(self) -> BackendResult<()> {
        // During an import, ignore an imported copy, because the source has answered that the key is gone (rule M6).
        let is_overruled = |sibling: &Sibling| self.bucket.settings.is_importing() && sibling.dot.is_imported();
        let is_absent = if let Some(at_ms) = self.past_ms {
            self.backend.hooks.confirm_past_absence(self.unjudged(), at_ms).await?
        } else {
            let read = self.unjudged().read_confirmed(WantedBodies::None).await?;
            read.record.visible().is_none_or(is_overruled)
        };
        if is_absent {
            return Ok(());
        }
        Err(ServiceUnavailable
            .because("The object exists, but not all of its replicas have it yet. Please try again.")
            .into())
    }

    /// Like [`Self::get`], but imports a multipart object first, because only the cluster's copy knows its parts.
    pub async fn get_with_parts(self) -> BackendResult<FoundObject> {
        let found = self.get(WantedBodies::Newest).await?;
        if !(is_at_source(&found.sibling) && found.sibling.content.etag.contains('-')) {
            return Ok(found);
        }
        self.unjudged().at(Some(found.version)).copy_first().await?;
        self.get(WantedBodies::Newest).await
    }

    /// Reads the record, and chooses the sibling with this dot, or else the newest.
    pub async fn get_sibling(
        self,
        dot: Option<Dot>,
        r: Option<u8>,
        with_body: bool,
    ) -> BackendResult<(GetOutcome, ChosenSibling)> {
        let bodies = match dot {
            _ if !with_body => WantedBodies::None,
            None => WantedBodies::Newest,
            Some(_) => WantedBodies::All,
        };
        let got = self.record(r, bodies).await?;
        let sibling = match dot {
            None if self.bucket.conflict == Conflict::Siblings && got.record.sibling_count() > 1 => {
                return Ok((got, ChosenSibling::Siblings));
            }
            None => got.record.visible(),
            Some(dot) => got.record.find(dot).filter(|sibling| !sibling.content.is_deletion()),
        };
        let chosen = match sibling {
            Some(sibling) => ChosenSibling::Found(self.unlock_if(FoundObject::new(&got, sibling), with_body).await?),
            None => ChosenSibling::Missing,
        };
        Ok((got, chosen))
    }

    /// Streams `range` of a sibling's body. Every byte has passed its checksum, unless it comes from the bucket's
    /// source.
    pub async fn read(self, found: &FoundObject, range: Range<u64>) -> BackendResult<ResponseBody> {
        let length = range.end - range.start;
        if is_at_source(&found.sibling) {
            let pieces = self
                .backend
                .hooks
                .stream_on_miss(self.unjudged(), (found.version, &found.sibling), range);
            return Ok(ResponseBody::streamed(pieces.await?, length));
        }
        let (opener, range) = if found.is_sealed() {
            let (opener, sealed) = found.opener(&range)?;
            (Some(Box::new(opener)), sealed)
        } else {
            (None, range)
        };
        Ok(ResponseBody::begin(self.reader(found, range), opener, length).await?)
    }

    /// Streams `range` of a sibling's body as it is stored, without decrypting it.
    pub(crate) async fn read_sealed(self, found: &FoundObject, range: Range<u64>) -> BackendResult<ResponseBody> {
        let length = range.end - range.start;
        Ok(ResponseBody::begin(self.reader(found, range), None, length).await?)
    }

    fn reader(self, found: &FoundObject, stored: Range<u64>) -> BodyReader {
        let form = found.sibling.content.body;
        let mut reader = BodyReader::new(&self.backend.client, self.bucket.settings, form, &found.row, stored);
        if matches!(form, BodyForm::Manifest { .. }) {
            reader.on_loss(self.on_loss(found.version));
        }
        reader.charged_to(self.tenant())
    }

    /// Streams `range` of one part without reading the record, for a direct transfer.
    pub async fn read_part(self, part: ManifestPart, range: Range<u64>) -> BackendResult<ResponseBody> {
        let length = range.end - range.start;
        let mut reader = BodyReader::part(&self.backend.client, self.bucket.settings, part, range);
        let version = self.version.unwrap_or_default();
        reader.on_loss(self.on_loss(version));
        Ok(ResponseBody::begin(reader.charged_to(self.tenant()), None, length).await?)
    }
}

impl FoundObject {
    pub fn new(got: &GetOutcome, sibling: &Sibling) -> Self {
        let row = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot);
        Self {
            sibling: sibling.clone(),
            version: got.record.version(),
            key: None,
            sibling_count: got.record.sibling_count(),
            amendments: amendment_count(&got.record),
            row: row.map(|(_, row)| row.clone()).unwrap_or_default(),
        }
    }

    pub fn version_name(&self) -> VersionName {
        sibling_name(self.version, &self.sibling)
    }

    /// The sibling's Last-Modified as clients see it, in Unix milliseconds.
    #[must_use]
    pub fn modified_ms(&self) -> u64 {
        shown_date_ms(self.sibling.modified_ms())
    }

    /// Drops an `If-Modified-Since` that stems from a wrong clock. The client has that date from an earlier object of
    /// this key, and every right date would look older to it.
    #[must_use]
    pub fn without_wrong_date(&self, mut preconditions: Preconditions) -> Preconditions {
        preconditions.if_modified_since_s.take_if(|since_s| {
            // The tick of a later write stays at the wrong date until the clock has passed that date (rule D1).
            let (tick_ms, date_ms, now_ms) = (self.sibling.dot.tick.millis(), self.sibling.modified_ms(), unix_ms());
            let is_ahead = tick_ms > now_ms + CLOCK_OFF_MS && *since_s > now_ms / 1_000;
            is_ahead || (tick_ms > date_ms + CLOCK_OFF_MS && *since_s == tick_ms / 1_000)
        });
        preconditions
    }

    /// Where the chunks of the body are. `None` for a body without chunks.
    pub fn manifest(&self) -> BackendResult<Option<Manifest>> {
        let has_chunks = matches!(self.sibling.content.body, BodyForm::Manifest { .. });
        let manifest = has_chunks.then(|| decode_manifest(&self.row)).transpose();
        manifest.map_err(|_| ReadFault::Damaged.into())
    }

    /// The parts of a multipart object. `None` for an object that was put in one piece.
    pub fn parts(&self) -> BackendResult<Option<Vec<ManifestPart>>> {
        let manifest = self.manifest()?.filter(|_| self.sibling.content.etag.contains('-'));
        let mut parts = manifest.map(|manifest| manifest.parts);
        for part in parts.iter_mut().flatten().filter(|_| self.is_sealed()) {
            part.size = plain_bytes(part.size);
            match &self.key {
                Some(key) => key.toggle_checksum(key_id_of(part), &mut part.checksums),
                None => part.checksums.clear(),
            }
        }
        Ok(parts)
    }

    pub fn is_sealed(&self) -> bool {
        Attributes::of(&self.sibling).is_sealed()
    }

    fn opener(&self, range: &Range<u64>) -> BackendResult<(BlockOpener, Range<u64>)> {
        let parts: Vec<_> = match self.parts()? {
            Some(parts) => parts.iter().map(|part| (key_id_of(part), part.size)).collect(),
            None => vec![(WHOLE, self.sibling.content.size)],
        };
        Ok(BlockOpener::new(
            self.key.clone().ok_or(ReadFault::Damaged)?,
            parts,
            range,
        ))
    }
}

/// Whether the bytes of a sibling that a client has read are only at the source of an import.
fn is_at_source(sibling: &Sibling) -> bool {
    sibling.content.body == BodyForm::Empty && sibling.content.size > 0
}

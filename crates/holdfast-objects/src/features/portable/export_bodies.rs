//! Streams the bodies of wanted versions, in the order in which they are wanted.
//!
//! **Invariant**: memory is bounded. Only small bodies are read ahead of their turn, and a large one is read like the
//! body of any download.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::ManifestPart;
use holdfast_core::types::dot_text::dot_text;
use holdfast_core::types::sealed::sealed_bytes;
use holdfast_core::wire::request::{GetOutcome, ReadFault, WantedBodies};
use holdfast_s3::error::ErrorCode::{InvalidArgument, ServiceUnavailable};
use holdfast_s3::error::S3Error;
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::portable::{
    DATA_BYTES_MAX, PortableEncryption, PortablePart, PortableVersion, VERSIONS_PER_REQUEST_MAX, VersionAddress,
    VersionFrame,
};
use http_body_util::BodyDataStream;

use super::describe::{describe, exported_siblings, gap_in_words};
use super::receive_checks::check_address;
use super::stream::{FrameSource, malformed};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::backend::records::side_records::{KeyEntries, SideIndex};
use crate::encryption::object_key::key_id_of;
use crate::error::{BackendResult, OperationError};
use crate::operations::{BodyInterrupted, FoundObject, ObjectRef, ResponseBody};

/// How many records and small bodies are read at once, to hide the latency of disks and peers.
const VERSIONS_AT_ONCE: usize = 32;
/// The largest body that an export reads ahead of its turn. So one request reads at most 8 MiB ahead.
const SMALL_BYTES_MAX: u64 = 256 * 1024;

type Frames = BoxStream<'static, VersionFrame>;

/// Reads the addresses of all versions whose bodies a request asks for.
pub async fn read_wanted(mut frames: FrameSource<'_>) -> BackendResult<Vec<VersionAddress>> {
    let mut wanted = Vec::new();
    loop {
        match frames.next().await? {
            VersionFrame::End(_) => return Ok(wanted),
            VersionFrame::Wanted(_) if wanted.len() == VERSIONS_PER_REQUEST_MAX => {
                return Err(malformed(format!(
                    "it wants more than {VERSIONS_PER_REQUEST_MAX} bodies"
                )));
            }
            VersionFrame::Wanted(address) => {
                check_address(&address.key, &address.id, &address.stamp)?;
                wanted.push(address);
            }
            _ => return Err(malformed("it may only name wanted versions")),
        }
    }
}

/// Streams, for each wanted version in order, `Version` and its body, `Gone` or `Failed`. A delete marker has no body,
/// and `Failed` may replace the rest of a body. The caller adds `End`.
pub(crate) fn bodies(
    backend: Arc<Backend>,
    bucket: Arc<Bucket>,
    wanted: Vec<VersionAddress>,
) -> BoxStream<'static, VersionFrame> {
    stream_bodies(backend, bucket, wanted, false)
}

pub(super) fn stream_bodies(
    backend: Arc<Backend>,
    bucket: Arc<Bucket>,
    wanted: Vec<VersionAddress>,
    may_salvage: bool,
) -> Frames {
    let all = async move {
        let null_versions = wanted.iter().filter(|address| address.id == "null").count();
        let sides = SideIndex::read(&backend, &bucket, null_versions).await;
        let export = Arc::new(BodyExport {
            sides: sides.unwrap_or(SideIndex::Unknown),
            may_salvage,
            backend,
            bucket,
        });
        let answers = stream::iter(wanted).map(move |address| Arc::clone(&export).answer(address));
        answers.buffered(VERSIONS_AT_ONCE).flatten()
    };
    stream::once(all).flatten().boxed()
}

struct BodyExport {
    backend: Arc<Backend>,
    bucket: Arc<Bucket>,
    sides: SideIndex,
    may_salvage: bool,
}

/// A version to export, whose record has been read but whose body has not.
struct FoundVersion {
    version: PortableVersion,
    object: FoundObject,
    /// The parts that the requester lacks. `range` is their byte range within the exported body.
    parts: Vec<PortablePart>,
    range: Range<u64>,
}

impl BodyExport {
    async fn answer(self: Arc<Self>, address: VersionAddress) -> Frames {
        match self.find(&address).await {
            Ok(Some(found)) if found.range.end - found.range.start <= SMALL_BYTES_MAX => self.begin(found).await,
            Ok(Some(found)) => stream::once(self.begin(found)).flatten().boxed(),
            Ok(None) => stream::iter([VersionFrame::Gone]).boxed(),
            Err(error) => stream::iter([failed(error)]).boxed(),
        }
    }

    /// Reads a wanted version, or the version that has replaced it under the same id. `None` if it is gone.
    async fn find(&self, address: &VersionAddress) -> BackendResult<Option<FoundVersion>> {
        let id = check_address(&address.key, &address.id, &address.stamp)?;
        let source = RecordRef::new(&self.backend, &self.bucket, &address.key).at(Some(id));
        if !id.is_null() && !self.bucket.settings.versioning.has_versions() {
            return Ok(None);
        }
        let (side_entries, got) = match self.read_record(source, address).await {
            Err(error) if self.may_salvage => Box::pin(salvage_record(source, address)).await.ok_or(error)?,
            read => read?,
        };
        let position = position_of(address, &got);
        let Some(sibling) = exported_siblings(&got.record).nth(position.unwrap_or(0)) else {
            return Ok(None);
        };
        let version = describe(source, &side_entries, &got.record, sibling).await?;
        let mut object = FoundObject::new(&got, sibling);
        if !is_sealed_in_transit(&version) {
            object = ObjectRef::unchecked(&self.backend, &self.bucket, &address.key)
                .unlock(object)
                .await?;
        }
        let mut parts = parts_of(&version, &object)?;
        let held = position.map_or(0, |_| usize::from(address.parts_held));
        if held > 0 && held >= parts.len() {
            let message = format!("The version has {} parts, so none follows part {held}.", parts.len());
            return Err(InvalidArgument.because(message).into());
        }
        let start = parts.drain(..held).map(|part| part.length).sum();
        let range = start..start + parts.iter().map(|part| part.length).sum::<u64>();
        Ok(Some(FoundVersion {
            version,
            object,
            parts,
            range,
        }))
    }

    async fn read_record(
        &self,
        source: RecordRef<'_>,
        address: &VersionAddress,
    ) -> BackendResult<(KeyEntries, GetOutcome)> {
        let side_entries = side_entries_of(&self.sides, source).await?;
        let got = source.read(None, WantedBodies::Newest).await?;
        if position_of(address, &got) == Some(0) {
            return Ok((side_entries, got));
        }
        // Only a whole read proves that a version is gone. It also returns the bodies of hidden siblings.
        let (got, gap) = Box::pin(source.read_whole(WantedBodies::All)).await?;
        if let (None, Some(gap)) = (position_of(address, &got), gap_in_words(&self.backend, &gap.silent)) {
            let message = format!("The listed version was not found, and {gap}. Try again.");
            return Err(ServiceUnavailable.because(message).into());
        }
        Ok((side_entries, got))
    }

    /// Starts a version's frames. Reads the body's start first, so that an unreadable body yields only `Failed`.
    async fn begin(self: Arc<Self>, found: FoundVersion) -> Frames {
        let object = ObjectRef::unchecked(&self.backend, &self.bucket, &found.version.key);
        let is_small = found.range.end.saturating_sub(found.range.start) <= SMALL_BYTES_MAX;
        let body = if is_sealed_in_transit(&found.version) {
            object.read_sealed(&found.object, found.range).await
        } else {
            object.read(&found.object, found.range).await
        };
        let cutter = match body {
            Ok(body) => PartCutter {
                parts: found.parts.into_iter(),
                // A body that waits for its turn must not hold the memory that an earlier one needs.
                body: BodyDataStream::new(if is_small { body.detached() } else { body }),
                piece: Bytes::new(),
                open: None,
            },
            Err(error) => return stream::iter([failed(error)]).boxed(),
        };
        let frames = stream::unfold(Box::new(cutter), |mut cutter| async {
            Some((cutter.next().await?, cutter))
        });
        let head = VersionFrame::Version(Box::new(found.version));
        stream::iter([head]).chain(frames).boxed()
    }
}

/// Returns `None` unless the salvage read finds exactly the listed version, because any other may be outdated.
async fn salvage_record(source: RecordRef<'_>, address: &VersionAddress) -> Option<(KeyEntries, GetOutcome)> {
    let side_entries = side_entries_of(&SideIndex::Salvaged, source).await.ok()?;
    let got = source.salvage().await.ok()?;
    position_of(address, &got).map(|_| (side_entries, got))
}

/// Reads the side records of a null version. No other version has any.
async fn side_entries_of(sides: &SideIndex, source: RecordRef<'_>) -> BackendResult<KeyEntries> {
    match source.version {
        Some(id) if !id.is_null() => Ok(KeyEntries::default()),
        _ => sides.side_entries_of(source).await,
    }
}

fn position_of(address: &VersionAddress, got: &GetOutcome) -> Option<usize> {
    exported_siblings(&got.record).position(|sibling| dot_text(sibling.dot) == address.stamp)
}

const fn is_sealed_in_transit(version: &PortableVersion) -> bool {
    matches!(version.encryption, Some(PortableEncryption::CustomerKey { .. }))
}

fn parts_of(version: &PortableVersion, object: &FoundObject) -> BackendResult<Vec<PortablePart>> {
    if version.is_marker {
        return Ok(Vec::new());
    }
    let is_sealed = is_sealed_in_transit(version);
    let stored = if is_sealed {
        let manifest = object.manifest()?.filter(|_| version.etag.contains('-'));
        manifest.map(|manifest| manifest.parts)
    } else {
        object.parts()?
    };
    let Some(stored) = stored else {
        return Ok(vec![PortablePart {
            length: if is_sealed {
                sealed_bytes(version.size)
            } else {
                version.size
            },
            is_last: true,
            ..PortablePart::default()
        }]);
    };
    let count = stored.len();
    let portable = |(index, mut part): (usize, ManifestPart)| {
        let key_id = is_sealed.then(|| format!("{:032x}", key_id_of(&part).0));
        part.checksums.retain(|it| Algorithm::from_header(&it.0).is_some());
        PortablePart {
            number: part.number,
            length: part.size,
            is_last: index + 1 == count,
            checksums: part.checksums,
            key_id,
        }
    };
    Ok(stored.into_iter().enumerate().map(portable).collect())
}

fn failed(error: OperationError) -> VersionFrame {
    VersionFrame::Failed(S3Error::from(error).message)
}

/// Cuts the bytes of one read into the frames of its parts. A single read lets the read-ahead cross their boundaries.
struct PartCutter {
    parts: std::vec::IntoIter<PortablePart>,
    body: BodyDataStream<ResponseBody>,
    piece: Bytes,
    /// How many bytes of the current part remain, and the hash of its bytes so far.
    open: Option<(u64, blake3::Hasher)>,
}

impl PartCutter {
    async fn next(&mut self) -> Option<VersionFrame> {
        let Some((left, hasher)) = &mut self.open else {
            let part = self.parts.next()?;
            self.open = Some((part.length, blake3::Hasher::new()));
            return Some(VersionFrame::Part(part));
        };
        if *left == 0 {
            let hash = hasher.finalize().into();
            self.open = None;
            return Some(VersionFrame::PartEnd(hash));
        }
        while self.piece.is_empty() {
            match self
                .body
                .next()
                .await
                .unwrap_or(Err(BodyInterrupted(ReadFault::Damaged)))
            {
                Ok(piece) => self.piece = piece,
                Err(BodyInterrupted(fault)) => {
                    (self.open, self.parts) = (None, Vec::new().into_iter());
                    return Some(failed(fault.into()));
                }
            }
        }
        let length = (*left).min(self.piece.len().min(DATA_BYTES_MAX) as u64);
        let data = self.piece.split_to(length as usize);
        *left -= length;
        hasher.update(&data);
        Some(VersionFrame::Data(data))
    }
}

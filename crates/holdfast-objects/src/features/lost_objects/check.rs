//! Judges one version as readable, lost or unchecked, by its record, its small body or chunks, and its encryption key
//! (rule U1). Every command, job and finding that calls an object lost does so by [`LostObjects::judge`].

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_core::types::bucket::{Bucket, BucketSettings};
use holdfast_core::types::content::{BodyForm, ManifestPart};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, RequestId, VersionId};
use holdfast_core::types::record::Record;
use holdfast_core::types::reserved::AUDIT_READ;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, Get, GetOutcome, ReadChunk, ReadFault, Request, WantedBodies};

use super::LostObjects;
use crate::error::OperationError;

/// Chunks of one object that are probed at a time.
const PROBES_AT_ONCE: usize = 16;
const PROBE_DEADLINE_MS: u32 = 10_000;
/// The pauses before retrying a probe that a busy node has refused, which says nothing about the chunk.
const OVERLOAD_PAUSES_MS: [u64; 3] = [50, 250, 1_000];
/// The size of a probed range, as in downloads, so that copies damaged in different ranges still count as readable.
pub(super) const RANGE_BYTES: u32 = 1 << 20;

/// An object, or one version of it, whose data are lost.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LostKey {
    pub bucket: String,
    pub key: String,
    /// The lost version's id, which is null in a bucket without versions.
    pub version: VersionId,
}

impl LostKey {
    pub fn of(bucket: &Bucket, key: &str, version: VersionId) -> Self {
        Self {
            bucket: bucket.name.clone(),
            key: key.to_owned(),
            version,
        }
    }
}

/// How much of each chunk a check for lost data reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CheckDepth {
    /// Reads only the chunk's entry in a node's index, which costs no seek in a segment file.
    Index,
    FirstByte,
    Whole,
}

/// A range of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ChunkSpan {
    pub id: ChunkId,
    pub from: u32,
    pub length: u32,
}

/// The placeholder for the lost range of an object whose encryption key is gone.
pub(super) const WITHOUT_KEY: ChunkSpan = ChunkSpan {
    id: ChunkId {
        part: PartId(0),
        index: 0,
    },
    from: 0,
    length: 0,
};

/// The placeholder for the lost range of an object whose record, small body or manifest is intact on no member.
pub(super) const WITHOUT_BODY: ChunkSpan = ChunkSpan { from: 1, ..WITHOUT_KEY };

/// How a version is checked, and what is known of it beforehand.
#[derive(Clone, Copy)]
pub(super) struct Check<'a> {
    pub depth: CheckDepth,
    /// What was found unreadable before. It is tried first, because a shallow check could miss it.
    pub suspect: Option<ChunkSpan>,
    /// The version's record, if a listing has just shown it. One intact copy of that record then suffices.
    pub listed: Option<&'a Record>,
}

pub(super) enum Verdict {
    /// The version can be read, or no longer exists.
    Readable,
    Lost(ChunkSpan),
    Unchecked(Doubt),
}

/// Why a version could be proved neither readable nor lost.
pub(super) enum Doubt {
    /// A member that may have its data has not answered.
    Data(ReadFault),
    /// Its data are intact, but this server cannot get the encryption key now.
    Key(OperationError),
}

impl From<Doubt> for OperationError {
    fn from(doubt: Doubt) -> Self {
        match doubt {
            Doubt::Data(fault) => fault.into(),
            Doubt::Key(error) => error,
        }
    }
}

impl CheckDepth {
    /// The distance in bytes between two probes within a part.
    fn step_bytes(self, part: &ManifestPart) -> u64 {
        let step = match self {
            Self::Index | Self::FirstByte => part.chunk_bytes,
            Self::Whole => part.chunk_bytes.min(RANGE_BYTES),
        };
        u64::from(step.max(1))
    }

    fn span_at(self, part: &ManifestPart, offset: u64) -> ChunkSpan {
        let chunk_bytes = u64::from(part.chunk_bytes.max(1));
        ChunkSpan {
            id: ChunkId {
                part: part.id,
                index: u32::try_from(offset / chunk_bytes).unwrap_or(u32::MAX),
            },
            from: (offset % chunk_bytes) as u32,
            length: match self {
                Self::Index => 0,
                Self::FirstByte => 1,
                Self::Whole => RANGE_BYTES,
            },
        }
    }
}

impl LostObjects {
    /// Whether a chunk's range can be read or rebuilt. An error means that this is unknown. Without the chunk's length,
    /// an erasure-coded bucket has to ask all members.
    pub(super) async fn is_stored(
        &self,
        settings: BucketSettings,
        span: ChunkSpan,
        chunk_length: Option<u32>,
    ) -> Result<bool, ReadFault> {
        // A one-byte probe reads only one fragment, so an empty read must also show that the chunk has k fragments.
        let empty = ChunkSpan { length: 0, ..span };
        Ok(self.probe(settings, span, chunk_length).await?
            && (span.length != 1 || self.probe(settings, empty, chunk_length).await?))
    }

    async fn probe(
        &self,
        settings: BucketSettings,
        span: ChunkSpan,
        chunk_length: Option<u32>,
    ) -> Result<bool, ReadFault> {
        let ChunkSpan { id, from, length } = span;
        let mut pauses_ms = OVERLOAD_PAUSES_MS.into_iter();
        loop {
            let read = Request::ReadChunk(ReadChunk {
                settings,
                id,
                from,
                length,
                chunk_length,
            });
            match self.client.handle(RequestId(0), PROBE_DEADLINE_MS, read).await {
                Some(Answer::ChunkRead(_)) => return Ok(true),
                Some(Answer::ReadFailed(ReadFault::Lost)) => return Ok(false),
                Some(Answer::ReadFailed(fault)) if fault != ReadFault::Overloaded => return Err(fault),
                _ => {
                    let pause_ms = pauses_ms.next().ok_or(ReadFault::Overloaded)?;
                    tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                }
            }
        }
    }

    /// Judges a version. It is lost if any of its siblings is.
    pub(super) async fn judge(&self, bucket: &Bucket, object: &LostKey, check: Check<'_>) -> Verdict {
        match self.examine(bucket, object, check).await {
            Ok(verdict) => verdict,
            Err(ReadFault::Lost) => Verdict::Lost(WITHOUT_BODY),
            Err(fault) => Verdict::Unchecked(Doubt::Data(fault)),
        }
    }

    /// What is lost of a version that is marked or suspected, by a shallow check. A key that cannot be checked neither
    /// makes nor clears a loss.
    pub(super) async fn find_loss(
        &self,
        bucket: &Bucket,
        object: &LostKey,
        suspect: Option<ChunkSpan>,
    ) -> Result<Option<ChunkSpan>, ReadFault> {
        let check = Check {
            depth: CheckDepth::Index,
            suspect,
            listed: None,
        };
        match self.judge(bucket, object, check).await {
            Verdict::Readable => Ok(None),
            Verdict::Lost(span) => Ok(Some(span)),
            Verdict::Unchecked(Doubt::Key(_)) => Ok(suspect.filter(|span| *span == WITHOUT_KEY)),
            Verdict::Unchecked(Doubt::Data(fault)) => Err(fault),
        }
    }

    async fn examine(&self, bucket: &Bucket, object: &LostKey, check: Check<'_>) -> Result<Verdict, ReadFault> {
        let got = if check.suspect == Some(WITHOUT_BODY) {
            self.read_from_all(get_of(bucket, object)).await?
        } else {
            self.read_siblings(bucket, object, check.listed).await?
        };
        let mut if_intact = Verdict::Readable;
        for sibling in got.record.siblings() {
            match self.keyring.has_lost_key(&sibling.content.headers).await {
                Ok(true) => return Ok(Verdict::Lost(WITHOUT_KEY)),
                Ok(false) => {}
                Err(error) => if_intact = Verdict::Unchecked(Doubt::Key(error)),
            }
        }
        let parts = parts_of(&got)?;
        if let Some(span) = check.suspect.filter(|span| has_chunk(&parts, span))
            && !self.is_stored(bucket.settings, span, None).await?
        {
            return Ok(Verdict::Lost(span));
        }
        for part in &parts {
            if let Some(span) = self.find_loss_in(bucket.settings, part, check.depth).await? {
                // Confirm that the lost chunk is still in use, as the object may have been replaced meanwhile.
                let is_live = has_chunk(&parts_of(&self.read_siblings(bucket, object, None).await?)?, &span);
                return Ok(if is_live {
                    Verdict::Lost(span)
                } else {
                    Verdict::Readable
                });
            }
        }
        Ok(if_intact)
    }

    async fn find_loss_in(
        &self,
        settings: BucketSettings,
        part: &ManifestPart,
        depth: CheckDepth,
    ) -> Result<Option<ChunkSpan>, ReadFault> {
        let probe = |span: ChunkSpan| self.is_stored(settings, span, Some(part.chunk_length(span.id.index.into())));
        let mut offset = 0;
        while offset < part.size {
            let (mut spans, mut probes) = (Vec::new(), Vec::new());
            while offset < part.size && spans.len() < PROBES_AT_ONCE {
                let span = depth.span_at(part, offset);
                spans.push(span);
                probes.push(probe(span));
                offset = offset.saturating_add(depth.step_bytes(part));
            }
            for (span, is_stored) in spans.into_iter().zip(join_all(probes).await) {
                // Probes twice: members are asked one by one, so a probe can miss a chunk during its handoff.
                if !is_stored? && !probe(span).await? {
                    return Ok(Some(span));
                }
            }
        }
        Ok(None)
    }

    /// Reads a version's record with the small bodies and manifests of all siblings.
    async fn read_siblings(
        &self,
        bucket: &Bucket,
        object: &LostKey,
        listed: Option<&Record>,
    ) -> Result<GetOutcome, ReadFault> {
        let get = Get {
            r: listed.map(|_| 1),
            ..get_of(bucket, object)
        };
        let dots = |record: &Record| Vec::from_iter(record.siblings().iter().map(|sibling| sibling.dot));
        match self.client.get(get).await {
            Ok(got) if listed.is_none_or(|listed| dots(listed) == dots(&got.record)) => Ok(got),
            // Another record than the listed one may come from a home that lacks what a damaged one has.
            Ok(_) | Err(ReadFault::Damaged) => self.read_from_all(get_of(bucket, object)).await,
            Err(fault) => Err(fault),
        }
    }

    /// Asks every member for a version. Fails with [`ReadFault::Lost`] if none has it intact.
    async fn read_from_all(&self, get: Get) -> Result<GetOutcome, ReadFault> {
        let read = || async {
            let request = Request::WholeGet(get.clone());
            match self.client.handle(AUDIT_READ, PROBE_DEADLINE_MS, request).await {
                Some(Answer::WholeGot(got, _)) => Ok(*got),
                Some(Answer::ReadFailed(fault)) => Err(fault),
                _ => Err(ReadFault::Overloaded),
            }
        };
        match read().await {
            // Reads twice, because one read can miss a hint during its handoff.
            Err(ReadFault::Lost) => read().await,
            found => found,
        }
    }
}

pub(super) fn get_of(bucket: &Bucket, object: &LostKey) -> Get {
    // Without versions the null version is the current one, so the read needs no id.
    let needs_id = bucket.settings.versioning.has_versions() || !object.version.is_null();
    Get {
        settings: bucket.settings,
        key: ObjectKey {
            bucket: bucket.settings.id,
            key: object.key.clone(),
        },
        r: None,
        bodies: WantedBodies::All,
        version: needs_id.then_some(object.version),
    }
}

/// The parts of all siblings. Their sizes are those on disk, also for encrypted objects.
fn parts_of(got: &GetOutcome) -> Result<Vec<ManifestPart>, ReadFault> {
    let mut parts = Vec::new();
    for sibling in got.record.siblings() {
        if matches!(sibling.content.body, BodyForm::Manifest { .. }) {
            let row = got.bodies.iter().find(|(dot, _)| *dot == sibling.dot);
            let manifest = row.and_then(|(_, row)| decode_manifest(row).ok());
            parts.extend(manifest.ok_or(ReadFault::Damaged)?.parts);
        }
    }
    Ok(parts)
}

fn has_chunk(parts: &[ManifestPart], span: &ChunkSpan) -> bool {
    parts.iter().any(|part| part.id == span.id.part)
}

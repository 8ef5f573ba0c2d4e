//! Uploads a file in parts, straight to the nodes that will hold it.
//!
//! It is a multipart upload that begins, is listed and is completed over S3. So a failure at any
//! point leaves an open upload, which a later copy can continue (`upload_note.rs`), or which the
//! cluster aborts after a week. A node that fails or stalls is replaced by any other. The node
//! checks the CRC64-NVME of each part, and the cluster that of the whole object. Parts are read
//! from the file while they are sent, so memory does not grow with them.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::checksum::{CombinedCrc, crc_base64, crc_of_range};
use crate::error::{Changes, Error, ErrorKind};
use crate::s3::response::{document, quota_advice};
use crate::s3::{Method, S3Request};
use crate::transfer::direct::node_ranking::DataNode;
use crate::transfer::direct::part::{self, AcceptedPart, PartError, PartSource};
use crate::transfer::direct::plan::{GRANTS_PER_REQUEST, UploadGrant};
use crate::transfer::direct::upload_note::{FileGrowth, SourceFile, UploadNote};
use crate::transfer::direct::{DirectOutcome, DirectTransfer};
use crate::transfer::stats::TransferStats;
use crate::transfer::upload::{ObjectMetadata, PARTS_MAX, Uploader, part_bytes};
use crate::uri::HfUri;

/// How many times a part is tried on every node before the upload fails.
const ATTEMPTS: u32 = 6;
/// The pause before the second attempt to send a part. It doubles with each further attempt.
const BACKOFF: Duration = Duration::from_millis(500);
/// How often a part that arrived damaged is sent again.
const DAMAGED_MAX: u32 = 2;
/// How many times the expired grant for one part is renewed before the upload fails.
const RENEWALS_MAX: u32 = 3;

/// A part that the cluster has stored.
#[derive(Debug, Clone, PartialEq, Eq)]
struct UploadedPart {
    etag: String,
    crc: u64,
}

struct Upload<'a> {
    direct: Arc<DirectTransfer>,
    uploader: &'a Uploader,
    parallel: usize,
    to: &'a HfUri,
    source: SourceFile,
    id: String,
    part_bytes: u64,
    stored: Vec<Option<UploadedPart>>,
    moved: TransferStats,
}

enum Stopped {
    /// A direct upload is not possible, so the whole file must go through one node.
    NotDirect,
    Failed(Error),
}

impl From<Error> for Stopped {
    fn from(failure: Error) -> Self {
        Self::Failed(failure)
    }
}

/// Uploads a file to `to`, directly to its nodes. Returns [`DirectOutcome::NotDirect`], with nothing changed, if the
/// cluster cannot say which nodes should receive the parts.
pub async fn from_file(
    direct: Arc<DirectTransfer>,
    uploader: &Uploader,
    parallel: usize,
    source: SourceFile,
    to: &HfUri,
    about: &ObjectMetadata<'_>,
) -> Result<DirectOutcome<TransferStats>, Error> {
    let mut note = UploadNote::open(&source, to);
    let open_upload = note.as_mut().and_then(|note| note.read(&source));
    let mut upload = Upload {
        direct,
        uploader,
        parallel,
        to,
        id: String::new(),
        part_bytes: part_bytes(0, Some(source.size)),
        stored: Vec::new(),
        moved: TransferStats {
            bytes: source.size,
            checked: "crc64nvme",
            ..TransferStats::default()
        },
        source,
    };
    if let Some(open_upload) = open_upload {
        if open_upload.is_same_source && upload.resume(&open_upload.upload, open_upload.part_bytes).await? {
            upload.id = open_upload.upload;
        } else {
            upload.abort(&open_upload.upload).await;
        }
    }
    if upload.id.is_empty() {
        upload.id = uploader.begin(to, about, Some(upload.source.size)).await?;
        upload.stored = vec![None; upload.part_count()];
        if let Some(note) = &mut note {
            note.write(&upload.source, &upload.id, upload.part_bytes);
        }
    }
    let result = match upload.send().await {
        Ok(()) => upload.complete().await.map_err(Stopped::Failed),
        Err(stopped) => Err(stopped),
    };
    match result {
        Ok(growth) => {
            if let Some(note) = note {
                note.remove();
            }
            upload.source.require_whole(growth, upload.source.size)?;
            Ok(DirectOutcome::Done(upload.moved))
        }
        Err(Stopped::NotDirect) => {
            // Takes back the progress of resumed parts, because the fallback through one node starts from the first
            // byte.
            uploader.progress.retreat(upload.moved.resumed);
            upload.abort(&upload.id).await;
            if let Some(note) = note {
                note.remove();
            }
            Ok(DirectOutcome::NotDirect)
        }
        Err(Stopped::Failed(failure)) => Err(upload.keep_or_abort(failure, note).await),
    }
}

impl Upload<'_> {
    fn part_count(&self) -> usize {
        usize::try_from(self.source.size.div_ceil(self.part_bytes)).unwrap_or(usize::MAX)
    }

    /// The offset and length of the part with this zero-based index.
    fn range(&self, index: usize) -> (u64, u64) {
        let offset = index as u64 * self.part_bytes;
        (offset, self.part_bytes.min(self.source.size - offset))
    }

    /// Keeps the upload if a later copy can continue it, and aborts it otherwise.
    async fn keep_or_abort(&self, failure: Error, note: Option<UploadNote>) -> Error {
        let may_go_on = failure.kind == ErrorKind::Unavailable || failure.changes == Changes::Unknown;
        if may_go_on && note.is_some() {
            return match failure.changes {
                Changes::Unknown => failure,
                _ => failure.changes(Changes::Partial(
                    "the cluster keeps the sent data for a week; run the same command again to continue".to_owned(),
                )),
            };
        }
        // Does not abort an upload whose completion may have succeeded.
        if failure.changes != Changes::Unknown {
            self.abort(&self.id).await;
        }
        if let Some(note) = note {
            note.remove();
        }
        failure
    }

    async fn abort(&self, id: &str) {
        // A failed abort is ignored, because the cluster aborts an open upload after a week anyway.
        let _ = self.uploader.s3.abort_upload(self.to, id).await;
    }

    /// Continues an upload, with the parts whose checksums match the file. Returns false if the
    /// upload is not open any more.
    async fn resume(&mut self, id: &str, part_bytes: u64) -> Result<bool, Error> {
        let Some(listed) = list_parts(self.uploader, self.to, id).await? else {
            return Ok(false);
        };
        let before = std::mem::replace(&mut self.part_bytes, part_bytes);
        let count = self.part_count();
        if count > PARTS_MAX as usize {
            self.part_bytes = before;
            return Ok(false);
        }
        self.stored = vec![None; count];
        for part in listed {
            let Some(index) = part.number.checked_sub(1).filter(|index| *index < count) else {
                continue;
            };
            let (offset, length) = self.range(index);
            if part.size != length {
                continue;
            }
            let path = self.source.path.clone();
            let crc = tokio::task::spawn_blocking(move || crc_of_range(&File::open(path)?, offset, length)).await;
            let Ok(Ok(crc)) = crc else { continue };
            if part.crc == crc_base64(crc) {
                self.stored[index] = Some(UploadedPart { etag: part.etag, crc });
                self.moved.resumed += length;
                self.uploader.progress.advance(length);
            }
        }
        Ok(true)
    }

    /// Sends the missing parts, several at a time.
    async fn send(&mut self) -> Result<(), Stopped> {
        let missing: Vec<usize> = (0..self.stored.len())
            .filter(|index| self.stored[*index].is_none())
            .collect();
        let mut missing = missing.into_iter();
        let mut grants: Vec<UploadGrant> = Vec::new();
        let mut tasks = JoinSet::new();
        loop {
            while tasks.len() < self.parallel {
                let Some(index) = missing.next() else { break };
                let number = index as u64 + 1;
                if !grants.iter().any(|grant| grant.number == number) {
                    grants = self.grants(number).await?;
                }
                let Some(at) = grants.iter().position(|grant| grant.number == number) else {
                    return Err(Stopped::NotDirect);
                };
                let (offset, length) = self.range(index);
                let part = PartUpload {
                    direct: Arc::clone(&self.direct),
                    permits: Arc::clone(&self.uploader.slots),
                    grant: grants.swap_remove(at),
                    to: self.to.clone(),
                    upload: self.id.clone(),
                    part_bytes: self.part_bytes,
                    path: self.source.path.clone(),
                    offset,
                    length,
                };
                tasks.spawn(async move { (index, part.send().await) });
            }
            let Some(done) = tasks.join_next().await else {
                return Ok(());
            };
            let (index, sent) = done.map_err(|error| {
                Error::new(
                    format!("an upload failed because of a bug: {error}"),
                    "run the command again, and report this as a bug",
                )
            })?;
            match sent {
                Ok((accepted, crc)) => {
                    let (_, length) = self.range(index);
                    self.moved.add_node_bytes(&accepted.node, length);
                    self.uploader.progress.advance(length);
                    self.stored[index] = Some(UploadedPart {
                        etag: accepted.etag,
                        crc,
                    });
                }
                // The nodes do not know the upload: it was aborted, or they belong to another
                // cluster.
                Err(PartError::Gone(_)) if self.moved.moved == 0 => return Err(Stopped::NotDirect),
                Err(error @ PartError::OverQuota(_)) => {
                    let failure = error.failure(&self.to.to_string());
                    return Err(Stopped::Failed(failure.with_advice(quota_advice(&self.to.bucket))));
                }
                Err(error) => return Err(Stopped::Failed(error.failure(&self.to.to_string()))),
            }
        }
    }

    async fn grants(&self, first: u64) -> Result<Vec<UploadGrant>, Stopped> {
        let last = (first + GRANTS_PER_REQUEST - 1).min(self.stored.len() as u64);
        let answer = UploadGrant::request(&self.direct.rest, self.to, &self.id, first..=last, self.part_bytes).await;
        // If no grants can be had before any part was sent, the whole upload falls back to one node.
        answer.map_err(|failure| {
            if self.moved.moved == 0 {
                Stopped::NotDirect
            } else {
                Stopped::Failed(failure)
            }
        })
    }

    async fn complete(&self) -> Result<FileGrowth, Error> {
        let mut combined = CombinedCrc::default();
        let mut etags = Vec::with_capacity(self.stored.len());
        for (index, stored) in self.stored.iter().enumerate() {
            let Some(stored) = stored else {
                return Err(Error::new(
                    format!("part {} is missing", index + 1),
                    "run the command again, and report this as a bug",
                ));
            };
            combined = combined.append(stored.crc, self.range(index).1);
            etags.push(stored.etag.clone());
        }
        let growth = self.source.clone().check(self.source.size, combined.crc()).await?;
        let crc = crc_base64(combined.crc());
        self.uploader.complete(self.to, &self.id, &etags, Some(&crc)).await?;
        Ok(growth)
    }
}

struct PartUpload {
    direct: Arc<DirectTransfer>,
    permits: Arc<tokio::sync::Semaphore>,
    grant: UploadGrant,
    to: HfUri,
    upload: String,
    part_bytes: u64,
    path: std::path::PathBuf,
    offset: u64,
    length: u64,
}

impl PartUpload {
    async fn send(mut self) -> Result<(AcceptedPart, u64), PartError> {
        let permits = Arc::clone(&self.permits);
        let _permit = permits.acquire().await;
        let (mut renewals, mut damaged) = (0, 0);
        loop {
            let (source, crc) = self.source().await?;
            match self.send_to_any(&source).await {
                Err(PartError::Expired) if renewals < RENEWALS_MAX => {
                    renewals += 1;
                    self.renew_grant().await?;
                }
                Err(PartError::Damaged(_)) if damaged < DAMAGED_MAX => damaged += 1,
                Err(error) => return Err(error),
                Ok(accepted) => return Ok((accepted, crc)),
            }
        }
    }

    /// Reads the part from the file to compute its current CRC, and returns the part's description with that CRC.
    async fn source(&self) -> Result<(PartSource, u64), PartError> {
        let (path, offset, length) = (self.path.clone(), self.offset, self.length);
        let crc = tokio::task::spawn_blocking(move || crc_of_range(&File::open(path)?, offset, length)).await;
        let crc = match crc {
            Ok(Ok(crc)) => crc,
            Ok(Err(error)) => {
                let path = self.path.display();
                return Err(PartError::AllNodes(format!("{path} cannot be read: {error}")));
            }
            Err(error) => return Err(PartError::AllNodes(error.to_string())),
        };
        let source = PartSource {
            path: self.path.clone(),
            offset,
            length,
            crc: crc_base64(crc),
        };
        Ok((source, crc))
    }

    async fn renew_grant(&mut self) -> Result<(), PartError> {
        let number = self.grant.number;
        let answer = UploadGrant::request(
            &self.direct.rest,
            &self.to,
            &self.upload,
            number..=number,
            self.part_bytes,
        )
        .await;
        let mut grants = answer.map_err(|failure| PartError::ThisNode(failure.message))?;
        self.grant = grants.pop().ok_or(PartError::Expired)?;
        Ok(())
    }

    /// Sends the part to the preferred node, and fails over to other nodes, which accept the part and forward it.
    async fn send_to_any(&self, source: &PartSource) -> Result<AcceptedPart, PartError> {
        let mut last = PartError::ThisNode("no node is known".to_owned());
        let mut backoff = BACKOFF;
        let others: Vec<&DataNode> = self.grant.other_nodes.iter().collect();
        let turn = usize::try_from(self.grant.number).unwrap_or_default();
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                tokio::time::sleep(backoff).await;
                backoff *= 2;
            }
            for peer in self.direct.nodes.ranked_nodes(&[&self.grant.preferred], &others, turn) {
                let request = self.direct.nodes.start_request(&peer);
                match part::put(self.direct.nodes.http(), &peer, &self.grant.grant, source).await {
                    Ok(accepted) => {
                        request.succeeded(source.length);
                        return Ok(accepted);
                    }
                    Err(error @ PartError::ThisNode(_)) => {
                        request.failed();
                        last = error;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Err(last)
    }
}

struct ListedPart {
    number: usize,
    size: u64,
    etag: String,
    crc: String,
}

/// Lists the parts of an open upload, or returns `None` if the upload does not exist any more.
async fn list_parts(uploader: &Uploader, to: &HfUri, id: &str) -> Result<Option<Vec<ListedPart>>, Error> {
    let mut listed = Vec::new();
    let mut marker = String::new();
    loop {
        let mut call = S3Request::object(Method::Get, &to.bucket, to.object()?).query("uploadId", id);
        if !marker.is_empty() {
            call = call.query("part-number-marker", marker.clone());
        }
        let response = match uploader.s3.send(call).await {
            Ok(response) => response,
            Err(failure) if failure.kind == ErrorKind::NotFound => return Ok(None),
            Err(failure) => return Err(failure),
        };
        let mut page = document(response, "ListPartsResult", "the list of parts").await?;
        for part in page.take_all("Part") {
            let field = |name| part.child_text(name);
            let number = field("PartNumber").and_then(|number| number.parse().ok());
            let size = field("Size").and_then(|size| size.parse().ok());
            let (Some(number), Some(size), Some(etag)) = (number, size, field("ETag")) else {
                continue;
            };
            listed.push(ListedPart {
                number,
                size,
                etag: etag.trim_matches('"').to_owned(),
                crc: field("ChecksumCRC64NVME").unwrap_or_default().to_owned(),
            });
        }
        let is_truncated = page.child_text("IsTruncated") == Some("true");
        match page
            .child_text("NextPartNumberMarker")
            .filter(|next| is_truncated && *next != marker)
        {
            Some(next) => next.clone_into(&mut marker),
            None => return Ok(Some(listed)),
        }
    }
}

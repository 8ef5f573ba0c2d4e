//! Copies bodies from the cluster into packs. After a failure, another node continues at the next part.
//!
//! **Invariant**: a part is kept only if its length and its hash are those that the node has sent.

use std::collections::VecDeque;

use holdfast_client::Error;
use holdfast_client::rest::{RestClient, VersionStream};
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::portable::{PortablePart, PortableVersion, VersionAddress, VersionFrame};
use tokio::sync::Semaphore;

use crate::archive::{BackupArchive, new_file};
use crate::format::{NOTES, SavedPart, SavedVersion, VersionList};
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes, NodeAttempts, unavailable, within};
use crate::packs::PackWriter;
use crate::progress::WorkProgress;

/// Most concurrent requests for bodies during a backup. Each request holds one pack in memory.
pub(super) const REQUESTS_AT_ONCE: usize = 4;
pub(super) const NO_SUCH_BUCKET: &str = "no_such_bucket";
/// A body counts as unreadable once nodes have failed this many times to read it.
const READS_MAX: u8 = 3;
/// Fewest copied bytes for which a backup writes a note to resume from. Reading fewer bytes and versions again costs
/// less than the note.
const NOTED_BYTES_MIN: u64 = 1 << 20;
const NOTED_VERSIONS_MIN: usize = 100;

pub(super) struct BodyCopier<'a> {
    pub(super) archive: &'a BackupArchive,
    pub(super) nodes: &'a ClusterNodes,
    pub(super) progress: &'a WorkProgress,
    requests: Semaphore,
}

#[derive(Clone)]
pub(super) enum CopiedBody {
    Saved(Box<SavedVersion>),
    /// A client has deleted the version since it was listed.
    Gone,
    Unreadable(String),
}

struct WantedBody {
    index: usize,
    /// The version being copied, with the parts that have arrived so far.
    saved: SavedVersion,
    failures: u8,
}

/// Why copying a body has failed. Only a failure of the cluster is retried here, because the archive's store has had
/// its own retries.
enum CopyFailure {
    Cluster(Error),
    Archive(Error),
}

impl<'a> BodyCopier<'a> {
    pub(super) fn new(archive: &'a BackupArchive, nodes: &'a ClusterNodes, progress: &'a WorkProgress) -> Self {
        Self {
            archive,
            nodes,
            progress,
            requests: Semaphore::new(REQUESTS_AT_ONCE),
        }
    }

    /// Copies the bodies of these versions into packs, and returns one outcome for each version, in order. The packs
    /// are durable when it returns.
    pub(super) async fn copy(&self, bucket: &str, versions: &[&PortableVersion]) -> Result<Vec<CopiedBody>, Error> {
        let _permit = self.requests.acquire().await;
        let wanted = |(index, version): (usize, &&PortableVersion)| WantedBody {
            index,
            saved: SavedVersion {
                version: (*version).clone(),
                parts: Vec::new(),
            },
            failures: 0,
        };
        let mut queue = VecDeque::from_iter(versions.iter().enumerate().map(wanted));
        let mut copy = BodyCopy {
            progress: self.progress,
            packs: PackWriter::new(self.archive, self.progress),
            attempts: self.nodes.attempts(),
            outcomes: vec![CopiedBody::Gone; versions.len()],
        };
        while !queue.is_empty() {
            let node = copy.attempts.next_client();
            match copy.request(node, bucket, &mut queue).await {
                Ok(()) => {}
                Err(CopyFailure::Cluster(error)) if error.has_code(NO_SUCH_BUCKET) => break,
                Err(CopyFailure::Cluster(error)) => copy.attempts.back_off(error).await?,
                Err(CopyFailure::Archive(error)) => return Err(error),
            }
        }
        copy.packs.flush().await?;
        let bytes: u64 = versions.iter().map(|version| version.size).sum();
        if bytes >= NOTED_BYTES_MIN || versions.len() >= NOTED_VERSIONS_MIN {
            self.write_note(bucket, &copy.outcomes).await?;
        }
        Ok(copy.outcomes)
    }

    /// Writes a note that lists the copied bodies, so that the next backup can reuse them if this backup is killed.
    async fn write_note(&self, bucket: &str, outcomes: &[CopiedBody]) -> Result<(), Error> {
        let saved = |outcome: &CopiedBody| match outcome {
            CopiedBody::Saved(saved) => Some((**saved).clone()),
            CopiedBody::Gone | CopiedBody::Unreadable(_) => None,
        };
        let note = VersionList {
            bucket: bucket.to_owned(),
            versions: outcomes.iter().filter_map(saved).collect(),
        };
        self.archive.write(&new_file(NOTES), &note).await.map(drop)
    }
}

struct BodyCopy<'a> {
    progress: &'a WorkProgress,
    packs: PackWriter<'a>,
    attempts: NodeAttempts<'a>,
    outcomes: Vec<CopiedBody>,
}

impl BodyCopy<'_> {
    /// Requests all queued bodies from one node. Bodies that need another attempt stay in the queue.
    async fn request(
        &mut self,
        node: &RestClient,
        bucket: &str,
        queue: &mut VecDeque<WantedBody>,
    ) -> Result<(), CopyFailure> {
        let addresses = Vec::from_iter(queue.iter().map(|wanted| VersionAddress {
            parts_held: wanted.saved.parts.len() as u16,
            ..wanted.saved.version.address()
        }));
        let frames = within(ANSWER_TIMEOUT, node.export_bodies(bucket, addresses)).await;
        let mut frames = frames.map_err(CopyFailure::Cluster)?;
        for _ in 0..queue.len() {
            let outcome = self.receive(&mut frames, &mut queue[0].saved).await?;
            self.attempts.note_progress();
            let mut wanted = queue.pop_front().expect("the loop counts the queue");
            wanted.failures += u8::from(matches!(outcome, CopiedBody::Unreadable(_)));
            match outcome {
                CopiedBody::Unreadable(_) if wanted.failures < READS_MAX => queue.push_back(wanted),
                outcome => self.outcomes[wanted.index] = outcome,
            }
        }
        Ok(())
    }

    async fn receive(
        &mut self,
        frames: &mut VersionStream,
        saved: &mut SavedVersion,
    ) -> Result<CopiedBody, CopyFailure> {
        let mut version = match next(frames).await? {
            VersionFrame::Version(version) => *version,
            VersionFrame::Gone => return Ok(CopiedBody::Gone),
            VersionFrame::Failed(why) => return Ok(CopiedBody::Unreadable(why)),
            _ => return Err(garbled()),
        };
        // If a null version was overwritten since the listing, the node sends its successor, which replaces it here.
        // Any other version keeps its listed tags and lock, because its body may have been salvaged from an outdated
        // record.
        let is_replaced = version.stamp != saved.version.stamp;
        if is_replaced {
            saved.parts.clear();
            version.is_hidden_sibling = saved.version.is_hidden_sibling;
            saved.version = version;
        }
        while !saved.version.is_marker && saved.parts.last().is_none_or(|last| !last.part.is_last) {
            let received = match next(frames).await? {
                VersionFrame::Part(part) => self.receive_part(frames, part).await?,
                VersionFrame::Failed(why) => Err(why),
                _ => return Err(garbled()),
            };
            match received {
                Ok(part) => saved.parts.push(part),
                Err(why) => return Ok(CopiedBody::Unreadable(why)),
            }
            self.attempts.note_progress();
        }
        if is_replaced && saved.version.is_hidden_sibling {
            return Ok(CopiedBody::Gone);
        }
        self.progress.update(|counts| counts.bodies_read += 1);
        Ok(CopiedBody::Saved(Box::new(saved.clone())))
    }

    /// Receives one part into the packs, and verifies its length and hash. The inner error is the reason why the node
    /// cannot read the part.
    async fn receive_part(
        &mut self,
        frames: &mut VersionStream,
        part: PortablePart,
    ) -> Result<Result<SavedPart, String>, CopyFailure> {
        let (mut hasher, mut extents) = (blake3::Hasher::new(), Vec::new());
        loop {
            match next(frames).await? {
                VersionFrame::Data(data) => {
                    hasher.update(&data);
                    self.packs
                        .append(&data, &mut extents)
                        .await
                        .map_err(CopyFailure::Archive)?;
                    self.progress.update(|counts| {
                        counts.bytes += data.len() as u64;
                        counts.bytes_read += data.len() as u64;
                    });
                }
                VersionFrame::PartEnd(hash) if hasher.count() == part.length && hasher.finalize() == hash => {
                    let hash = hex(&hash);
                    return Ok(Ok(SavedPart { part, hash, extents }));
                }
                VersionFrame::Failed(why) => return Ok(Err(why)),
                _ => return Err(garbled()),
            }
        }
    }
}

async fn next(frames: &mut VersionStream) -> Result<VersionFrame, CopyFailure> {
    within(ANSWER_TIMEOUT, frames.next())
        .await
        .map_err(CopyFailure::Cluster)
}

fn garbled() -> CopyFailure {
    CopyFailure::Cluster(unavailable("a body was damaged on its way from the node"))
}

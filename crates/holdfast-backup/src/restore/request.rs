//! Streams versions from the archive to a node, until each is stored or has failed for good.
//!
//! After a failure it first sends the versions without bodies, and the node answers which bodies and parts it lacks. A
//! retry sends all versions of a key again, because the node ranks each above the one before.

use std::collections::HashSet;
use std::pin::pin;

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use holdfast_client::Error;
use holdfast_client::rest::RestClient;
use holdfast_s3::encoding::binary::from_hex;
use holdfast_s3::portable::{DATA_BYTES_MAX, StreamEnd, VersionFrame, VersionReceipt};
use tokio::sync::mpsc;

use crate::archive::BackupArchive;
use crate::error::split_damage;
use crate::format::{SavedPart, SavedVersion, version_name};
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes, unavailable, within};
use crate::packs::PackReader;
use crate::progress::WorkProgress;

/// A restore gathers small frames into writes of about this length. Longer data is sent without a copy.
const PIECE_BYTES: usize = 128 << 10;
const PIECES_QUEUED_MAX: usize = 2;

pub(super) struct VersionSender<'a> {
    pub(super) archive: &'a BackupArchive,
    pub(super) nodes: &'a ClusterNodes,
    pub(super) progress: &'a WorkProgress,
    pub(super) bucket: &'a str,
    /// Whether this restore continues an earlier one, which may have stored some of the versions.
    pub(super) is_continued: bool,
}

struct OfferedVersion<'a> {
    saved: &'a SavedVersion,
    /// The index of the first body part to send in the restore, or `None` to send only the version's metadata.
    first_part: Option<usize>,
    /// Why the version cannot be restored, if it cannot.
    failure: Option<String>,
    /// How many of the version's bytes the progress has counted, or `None` if another request counts this version.
    counted_bytes: Option<u64>,
}

/// Why a stream of versions was not sent to its end: a failure of the cluster, or of the archive.
enum SendFailure {
    Cluster(Error),
    Archive(Error),
}

impl VersionSender<'_> {
    /// Sends versions until each is stored or has failed for good, and returns a reason for each failure. The version
    /// at the index `repeated` is stored already.
    pub(super) async fn send(&self, versions: &[&SavedVersion], repeated: Option<usize>) -> Result<Vec<String>, Error> {
        let mut offers = Vec::from_iter(versions.iter().enumerate().map(|(index, saved)| OfferedVersion {
            saved,
            first_part: (!self.is_continued && repeated != Some(index)).then_some(0),
            failure: None,
            counted_bytes: (repeated != Some(index)).then_some(0),
        }));
        let (mut attempts, mut reasons) = (self.nodes.attempts(), Vec::new());
        while !offers.is_empty() {
            let (count, had_bodies) = (offers.len(), offers.iter().any(|offer| offer.first_part.is_some()));
            let failure = match self.request(attempts.next_client(), &mut offers).await {
                Ok(receipts) => self.settle(&mut offers, receipts, &mut reasons),
                Err(SendFailure::Archive(error)) => return Err(error),
                Err(SendFailure::Cluster(error)) => {
                    offers.iter_mut().for_each(|offer| offer.first_part = None);
                    attempts.back_off(error).await?;
                    continue;
                }
            };
            if offers.len() < count {
                attempts.note_progress();
            } else if failure.is_some() || had_bodies {
                let why = failure.unwrap_or_else(|| "the node keeps asking for a body".to_owned());
                attempts.back_off(unavailable(why)).await?;
            }
        }
        Ok(reasons)
    }

    /// Applies the node's answer for each restored version, and keeps only the versions that must be sent again.
    /// Returns the cause if the node has failed to store one.
    fn settle(
        &self,
        offers: &mut Vec<OfferedVersion<'_>>,
        receipts: Vec<VersionReceipt>,
        reasons: &mut Vec<String>,
    ) -> Option<String> {
        let (mut open_keys, mut failure) = (HashSet::new(), None);
        for (offer, receipt) in offers.iter_mut().zip(receipts) {
            let (saved, sent_from) = (offer.saved, offer.first_part.take());
            match receipt {
                // The cluster has this version, so an earlier failure to read it from the archive no longer counts.
                VersionReceipt::Stored | VersionReceipt::Present => offer.failure = None,
                _ if offer.failure.is_some() => {}
                VersionReceipt::Refused { why } => offer.failure = Some(why),
                VersionReceipt::Outdated { .. } => offer.failure = Some("the bucket has a later state".to_owned()),
                VersionReceipt::NeedsBody { parts_held } => {
                    offer.first_part = Some(usize::from(parts_held).min(saved.parts.len().saturating_sub(1)));
                    open_keys.insert(&saved.version.key);
                }
                VersionReceipt::Failed { why } => {
                    failure = Some(format!(
                        "{} cannot be stored: {why}",
                        version_name(self.bucket, &saved.version)
                    ));
                    offer.first_part = sent_from.filter(|_| saved.parts.len() == 1);
                    open_keys.insert(&saved.version.key);
                }
            }
        }
        offers.retain_mut(|offer| {
            let version = &offer.saved.version;
            let stays = offer.failure.is_none() && open_keys.contains(&version.key);
            if !stays && offer.counted_bytes.is_some() {
                self.count(offer, version.size);
                self.progress.update(|counts| counts.versions += 1);
                let name = || version_name(self.bucket, version);
                reasons.extend(offer.failure.iter().map(|why| format!("{}: {why}", name())));
            }
            stays
        });
        failure
    }

    /// Adds sent bytes to the progress, but never more than the version has.
    fn count(&self, offer: &mut OfferedVersion<'_>, bytes: u64) {
        if let Some(counted) = &mut offer.counted_bytes {
            let more = bytes.min(offer.saved.version.size - *counted);
            *counted += more;
            self.progress.update(|counts| counts.bytes += more);
        }
    }

    async fn request(
        &self,
        node: &RestClient,
        offers: &mut [OfferedVersion<'_>],
    ) -> Result<Vec<VersionReceipt>, SendFailure> {
        let (count, (pieces, mut queue)) = (offers.len(), mpsc::channel(PIECES_QUEUED_MAX));
        let body = stream::poll_fn(move |context| queue.poll_recv(context));
        let mut answer = pin!(node.restore_versions(self.bucket, body));
        let receipts = tokio::select! {
            receipts = &mut answer => receipts.map_err(retry_if_stalled),
            written = self.write_frames(offers, FrameSink { pieces, buffer: BytesMut::new() }) => {
                written?;
                // Waits longer for the answer after the last frame, because the node may still have to commit all the
                // versions.
                within(4 * ANSWER_TIMEOUT, answer).await
            }
        };
        match receipts.map_err(SendFailure::Cluster)? {
            receipts if receipts.len() == count => Ok(receipts),
            _ => Err(SendFailure::Cluster(unavailable("the answer of a node lacks receipts"))),
        }
    }

    async fn write_frames(&self, offers: &mut [OfferedVersion<'_>], mut sink: FrameSink) -> Result<(), SendFailure> {
        let extents = offers
            .iter()
            .flat_map(OfferedVersion::parts)
            .flat_map(|part| &part.extents);
        let (mut packs, mut next_extent) = (PackReader::new(self.archive, extents.collect()), 0);
        for offer in offers {
            sink.send(VersionFrame::Version(Box::new(offer.saved.version.clone())))
                .await?;
            let mut index = next_extent;
            next_extent += offer.parts().iter().map(|part| part.extents.len()).sum::<usize>();
            'body: for part in offer.parts() {
                sink.send(VersionFrame::Part(part.part.clone())).await?;
                for extent in &part.extents {
                    let mut done_bytes = 0;
                    while done_bytes < extent.length {
                        let read = split_damage(packs.read(index, done_bytes).await);
                        let mut data = match read.map_err(SendFailure::Archive)? {
                            Ok(data) => data,
                            Err(damage) => {
                                sink.send(VersionFrame::Failed(damage.message.clone())).await?;
                                offer.failure = Some(damage.message);
                                break 'body;
                            }
                        };
                        data.truncate(DATA_BYTES_MAX / 4);
                        done_bytes += data.len() as u64;
                        self.count(offer, data.len() as u64);
                        sink.send(VersionFrame::Data(data)).await?;
                    }
                    index += 1;
                }
                sink.send(VersionFrame::PartEnd(from_hex(&part.hash).unwrap_or_default()))
                    .await?;
            }
        }
        sink.send(VersionFrame::End(StreamEnd::default())).await?;
        sink.flush().await
    }
}

/// Makes the error of a stalled request retryable. A node ends a request whose body pauses, which happens while the
/// archive's store is unreachable.
fn retry_if_stalled(error: Error) -> Error {
    if !error.has_code("bad_request") && !error.has_code("stalled") {
        return error;
    }
    unavailable(error.message).with_advice("check the store of the archive, and run the command again, which continues")
}

impl<'a> OfferedVersion<'a> {
    fn parts(&self) -> &'a [SavedPart] {
        self.first_part.map_or(&[], |first| &self.saved.parts[first..])
    }
}

/// Encodes frames into the body of a restore's request.
struct FrameSink {
    pieces: mpsc::Sender<Bytes>,
    buffer: BytesMut,
}

impl FrameSink {
    async fn send(&mut self, frame: VersionFrame) -> Result<(), SendFailure> {
        match frame.encode(&mut self.buffer) {
            Some(data) if data.len() >= PIECE_BYTES => {
                self.flush().await?;
                return self.send_piece(data).await;
            }
            data => self.buffer.extend_from_slice(&data.unwrap_or_default()),
        }
        if self.buffer.len() >= PIECE_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), SendFailure> {
        let piece = self.buffer.split().freeze();
        self.send_piece(piece).await
    }

    async fn send_piece(&self, piece: Bytes) -> Result<(), SendFailure> {
        let sent = async {
            // Waits for ever if the request has ended, because its outcome has the real error. The caller drops this
            // future once it has that outcome.
            if self.pieces.send(piece).await.is_err() {
                std::future::pending::<()>().await;
            }
            Ok(())
        };
        within(ANSWER_TIMEOUT, sent).await.map_err(SendFailure::Cluster)
    }
}

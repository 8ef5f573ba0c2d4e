//! Writes a stream of versions into a bucket that is being restored, or is a replica.
//!
//! One loop reads the frames, and queues those of each key for a writer of its own (`receive_key.rs`). So the keys are
//! committed concurrently, and the versions of a key in order.
//!
//! **Invariant**: the queues of one request together hold at most [`QUEUED_BYTES_MAX`].

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use holdfast_core::replication::ChainRanking;
use holdfast_core::types::import::ImportState;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::cluster::Tenant;
use holdfast_s3::error::ErrorCode::InvalidBucketState;
use holdfast_s3::portable::{StreamEnd, VERSIONS_PER_REQUEST_MAX, VersionFrame, VersionReceipt};
use tokio::sync::{OnceCell, Semaphore, mpsc};

use super::receive_body::{KeyFrames, QueuedFrame, Reception};
use super::receive_key::{KeyWriter, WriteRights};
use super::stream::{FrameSource, malformed};
use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::names::versions::sibling_name;

/// How many received keys are written concurrently: enough to fill the batch of one disk sync.
const KEYS_AT_ONCE: usize = 64;
/// The most bytes that one request queues, so that the next parts and keys arrive while a writer waits for disks.
const QUEUED_BYTES_MAX: usize = 8 << 20;
/// The least size that a queued frame is charged, which limits the number of tiny frames.
const FRAME_BYTES_MIN: usize = 256;

/// What the receiver of a stream of versions knows about its sender. The default suits a restore.
#[derive(Clone, Copy, Default)]
pub struct ReceiveOptions<'a> {
    /// The Unix millisecond after which a replica's origin read the keys that it sends. It orders null versions.
    pub read_ms: Option<u64>,
    pub ranking: ChainRanking,
    /// Checks the sender's right to write each key. `None` if the sender is an operator.
    pub rights: Option<WriteRights<'a>>,
    /// The tenant that is charged for the memory of the received bodies.
    pub tenant: Tenant,
    /// Whether the answer names the current version of each key, which costs a read per key.
    pub reports_current: bool,
}

/// The receipts for a received stream of versions.
#[derive(Default, Debug)]
pub struct ReceivedStream {
    /// One receipt for each received version and deletion, in order.
    receipts: Vec<VersionReceipt>,
    pub(crate) end: StreamEnd,
}

/// Stores the versions in the frames between `Origin` and `End`. After an error, some may have been stored.
pub async fn receive(
    backend: &Backend,
    bucket: &OpenBucket,
    mut frames: FrameSource<'_>,
    options: ReceiveOptions<'_>,
) -> BackendResult<ReceivedStream> {
    if !matches!(bucket.settings.import, ImportState::Restoring | ImportState::Replica) {
        let message = format!("The bucket {} is neither being restored nor a replica.", bucket.name);
        return Err(InvalidBucketState.because(message).into());
    }
    let reception = &Reception {
        is_replica: bucket.settings.import == ImportState::Replica,
        read_ms: options.read_ms,
        ranking: options.ranking,
        tenant: options.tenant,
        uses_encryption: OnceCell::new(),
        keeps_slashes: OnceCell::new(),
    };
    let room = Semaphore::new(QUEUED_BYTES_MAX);
    let (keys, mut begun) = mpsc::channel(1);
    let write = |(key, queue): (String, _)| async move {
        let target = RecordRef::new(backend, bucket, &key);
        let writer = KeyWriter::new(target, reception, options.rights, KeyFrames::new(queue));
        let receipts = writer.run().await;
        let is_done = |receipt: &VersionReceipt| matches!(receipt, VersionReceipt::Stored | VersionReceipt::Present);
        let is_reported = options.reports_current && receipts.iter().all(is_done);
        let current = if is_reported { current_id(target).await } else { None };
        (receipts, current)
    };
    let writers = stream::poll_fn(move |context| begun.poll_recv(context)).map(write);
    let keys_written = writers.buffered(KEYS_AT_ONCE).boxed().collect::<Vec<_>>();
    // The writers also finish after an error, so that the parts that have arrived need not be sent again.
    let (distributed, keys_written) = join(distribute(&mut frames, &room, keys), keys_written).await;
    let mut received = ReceivedStream::default();
    for (receipts, current) in keys_written {
        received.receipts.extend(receipts);
        received.end.current.extend(options.reports_current.then_some(current));
    }
    distributed.map(|()| received)
}

/// The id of the key's current object or delete marker: empty if it has neither, `None` if the read has failed.
async fn current_id(key: RecordRef<'_>) -> Option<String> {
    let record = key.read(None, WantedBodies::None).await.ok()?.record;
    let name = record.shown().map(|shown| sibling_name(record.version(), shown));
    Some(name.map(|name| name.to_string()).unwrap_or_default())
}

pub fn receipt_frames(received: ReceivedStream) -> impl Iterator<Item = VersionFrame> + Send {
    let receipts = received.receipts.into_iter().map(VersionFrame::Receipt);
    receipts.chain([VersionFrame::End(received.end)])
}

/// Distributes the frames to queues, one for each run of frames that belong to the same key.
async fn distribute<'a>(
    frames: &mut FrameSource<'_>,
    room: &'a Semaphore,
    keys: mpsc::Sender<(String, mpsc::UnboundedReceiver<QueuedFrame<'a>>)>,
) -> BackendResult<()> {
    let (mut current, mut count) = (None::<(String, mpsc::UnboundedSender<_>)>, 0);
    loop {
        let frame = frames.next().await?;
        let key = match &frame {
            VersionFrame::End(_) => return Ok(()),
            VersionFrame::Version(version) => Some(&version.key),
            VersionFrame::Deletion(address) => Some(&address.key),
            VersionFrame::Part(_) | VersionFrame::Data(_) | VersionFrame::PartEnd(_) | VersionFrame::Failed(_) => None,
            _ => return Err(malformed("it may only have versions, their bodies, and deletions")),
        };
        count += usize::from(key.is_some());
        if count > VERSIONS_PER_REQUEST_MAX {
            return Err(malformed(format!(
                "it has more than {VERSIONS_PER_REQUEST_MAX} versions"
            )));
        }
        if let Some(key) = key.filter(|key| current.as_ref().is_none_or(|(current, _)| current != *key)) {
            let (sender, queue) = mpsc::unbounded_channel();
            // Closes the previous key's queue first, because the new writer may have to wait for the previous writer.
            current = Some((key.clone(), sender));
            let _ = keys.send((key.clone(), queue)).await;
        }
        let (_, queue) = current
            .as_ref()
            .ok_or_else(|| malformed("a body precedes its version"))?;
        let bytes = (FRAME_BYTES_MIN + bytes_of(&frame)).min(QUEUED_BYTES_MAX);
        let share = room.acquire_many(bytes as u32).await.ok();
        // The send cannot fail, because a writer reads its queue to the end.
        let _ = queue.send((frame, share));
    }
}

/// The memory that a frame holds, approximately.
fn bytes_of(frame: &VersionFrame) -> usize {
    match frame {
        VersionFrame::Data(data) => data.len(),
        VersionFrame::PartEnd(_) => 0,
        VersionFrame::Failed(why) => why.len(),
        VersionFrame::Version(version) => serde_json::to_vec(version).map_or(0, |json| json.len()),
        VersionFrame::Part(part) => serde_json::to_vec(part).map_or(0, |json| json.len()),
        VersionFrame::Deletion(address) => address.key.len() + address.id.len() + address.stamp.len(),
        _ => 0,
    }
}

//! Asks the read-only disks for a range that the members cannot supply (rule R6).

use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::reserved::LAST_RESORT_READ;
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request};
use tokio::time::Instant;

use crate::cluster::ClusterClient;

/// How many times busy read-only disks are asked for a range. Each attempt takes seconds, in which a disk's store
/// opens.
const LAST_RESORT_ATTEMPTS: usize = 3;
/// The total timeout of all attempts on read-only disks, so that a failing read still ends within botocore's 60 s.
const LAST_RESORT_TIME: Duration = Duration::from_secs(15);

pub(super) async fn read_as_last_resort(client: &ClusterClient, read: &ReadChunk) -> Option<Bytes> {
    let deadline = Instant::now() + LAST_RESORT_TIME;
    for _ in 0..LAST_RESORT_ATTEMPTS {
        let left_ms = deadline.checked_duration_since(Instant::now())?.as_millis() as u32;
        let request = Request::ReadChunk(read.clone());
        match client.handle(LAST_RESORT_READ, left_ms.max(1), request).await? {
            Answer::ChunkRead(bytes) => return Some(bytes),
            Answer::ReadFailed(ReadFault::Overloaded) => {}
            _ => return None,
        }
    }
    None
}

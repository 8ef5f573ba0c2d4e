//! Reads a byte range from a node, or sends a part to one, authorised by a grant.
//!
//! A request that makes no progress for some seconds is abandoned. In a download, another node then delivers the rest
//! of the range.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use reqwest::{Client, Response};
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::time::timeout;

use crate::connection::body_upload::{self, StallTimeouts};
use crate::connection::error_chain;
use crate::error::{Error, ErrorKind};
use crate::rest::{RestAnswer, read_json, read_problem};
use crate::transfer::direct::node_ranking::DataNode;
use crate::types::status::ProblemJson;
use crate::types::transfers::PartTaken;

/// The timeout for a read without progress. It is generous, since a replica only reads its disk.
const READ_STALL: Duration = Duration::from_secs(5);
/// The stall timeouts for sending a part. A node reads bytes as fast as it can store them. After the last byte it must
/// sync them to disk, and it times out by itself after 30 s.
const SEND_TIMEOUTS: StallTimeouts = StallTimeouts {
    sending: Duration::from_secs(12),
    storing: Duration::from_secs(40),
};
const READ_BYTES: usize = 256 << 10;

/// Why a node failed to deliver or store a part of a direct transfer.
#[derive(Debug, PartialEq, Eq)]
pub enum PartError {
    /// The contacted node failed, but another node may succeed.
    ThisNode(String),
    Expired,
    /// The bytes that the node received do not match their checksum.
    Damaged(String),
    /// The upload or object does not exist.
    Gone(String),
    /// A quota has no room for the part.
    OverQuota(String),
    /// The request failed for a reason that would be the same on every node, so failover is pointless.
    AllNodes(String),
}

pub struct PieceBuffer {
    pub bytes: Vec<u8>,
    /// The full length of the range that is being fetched.
    pub wanted: usize,
}

/// Reads from a node the bytes of a range that `to` still lacks. `at` is the range's offset in its part.
pub async fn get(http: &Client, peer: &DataNode, grant: &str, at: u64, to: &mut PieceBuffer) -> Result<(), PartError> {
    let (from, until) = (at + to.bytes.len() as u64, at + to.wanted as u64);
    let request = http
        .get(format!("{}/v1/transfers/part", peer.rest))
        .header("authorization", format!("Grant {grant}"))
        .header("range", format!("bytes={from}-{}", until - 1));
    let mut response = match timeout(READ_STALL, request.send()).await {
        Ok(Ok(response)) if response.status().is_success() => response,
        Ok(Ok(response)) => return Err(error_of(response).await),
        Ok(Err(error)) => return Err(PartError::ThisNode(error_chain(&error.without_url()))),
        Err(_) => return Err(PartError::ThisNode("it did not answer".to_owned())),
    };
    // Requires status 206, because a node that ignores the range would send bytes from another offset.
    if response.status().as_u16() != 206 {
        return Err(PartError::ThisNode(
            "it did not answer with the requested range".to_owned(),
        ));
    }
    while to.bytes.len() < to.wanted {
        match timeout(READ_STALL, response.chunk()).await {
            Ok(Ok(Some(bytes))) if to.bytes.len() + bytes.len() <= to.wanted => to.bytes.extend_from_slice(&bytes),
            Ok(Ok(Some(_))) => return Err(PartError::ThisNode("it sent more than the requested range".to_owned())),
            Ok(Ok(None)) => return Err(PartError::ThisNode("it closed the connection early".to_owned())),
            Ok(Err(error)) => return Err(PartError::ThisNode(error_chain(&error.without_url()))),
            Err(_) => return Err(PartError::ThisNode("it stopped answering".to_owned())),
        }
    }
    Ok(())
}

/// The range of a local file that is uploaded as one part.
#[derive(Debug, Clone)]
pub struct PartSource {
    pub path: PathBuf,
    pub offset: u64,
    pub length: u64,
    /// The part's CRC64-NVME, in Base64.
    pub crc: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptedPart {
    pub etag: String,
    /// Name of the node that stored the part.
    pub node: String,
}

/// Sends a part. The node checks its checksum before it stores it.
pub async fn put(http: &Client, peer: &DataNode, grant: &str, source: &PartSource) -> Result<AcceptedPart, PartError> {
    let pieces = pieces_of(&source.path, source.offset, source.length)
        .await
        .map_err(|error| PartError::AllNodes(format!("{} cannot be read: {error}", source.path.display())))?;
    let request = http
        .put(format!("{}/v1/transfers/part", peer.rest))
        .header("authorization", format!("Grant {grant}"))
        .header("x-amz-checksum-crc64nvme", &source.crc);
    let response = body_upload::send(request, source.length, pieces, SEND_TIMEOUTS).await;
    let response = response.map_err(|error| PartError::ThisNode(error.cause()))?;
    if !response.status().is_success() {
        return Err(error_of(response).await);
    }
    let answer = timeout(READ_STALL, read_json(response)).await;
    let answer = answer.map_err(|_| PartError::ThisNode("it stopped answering".to_owned()))?;
    let answer = answer.and_then(RestAnswer::<PartTaken>::from_json);
    let PartTaken { etag, node, .. } = answer
        .map_err(|failure| PartError::ThisNode(failure.message))?
        .into_typed();
    if etag.is_empty() {
        return Err(PartError::ThisNode("its answer has no ETag".to_owned()));
    }
    Ok(AcceptedPart { etag, node: node.name })
}

/// Reads a range of a file while it is being sent, so that memory does not grow with its length.
async fn pieces_of(
    path: &Path,
    offset: u64,
    length: u64,
) -> std::io::Result<impl Stream<Item = std::io::Result<Bytes>> + Send + 'static> {
    let mut file = tokio::fs::File::open(path).await?;
    file.set_max_buf_size(READ_BYTES);
    file.seek(std::io::SeekFrom::Start(offset)).await?;
    Ok(stream::try_unfold((file, length), |(mut file, left)| async move {
        if left == 0 {
            return Ok(None);
        }
        let mut piece = vec![0; READ_BYTES.min(usize::try_from(left).unwrap_or(READ_BYTES))];
        file.read_exact(&mut piece).await?;
        let left = left - piece.len() as u64;
        Ok(Some((Bytes::from(piece), (file, left))))
    }))
}

async fn error_of(response: Response) -> PartError {
    let status = response.status().as_u16();
    let ProblemJson { error, mut message, .. } = timeout(READ_STALL, read_problem(response)).await.unwrap_or_default();
    if message.is_empty() {
        message = format!("status {status}");
    }
    match error.as_ref() {
        "grant_expired" => PartError::Expired,
        "no_such_upload" | "no_such_bucket" => PartError::Gone(message),
        "bad_digest" => PartError::Damaged(message),
        "quota_exceeded" => PartError::OverQuota(message),
        "grant_refused" | "unauthorized" => PartError::AllNodes(message),
        _ => PartError::ThisNode(message),
    }
}

impl PartError {
    /// Converts the last node's error into the [`Error`] to report when no node is left to try.
    pub fn failure(self, what: &str) -> Error {
        let advice =
            "check with `holdfast cluster status` which nodes are down, and run the same command again to continue";
        match self {
            Self::ThisNode(why) => Error::new(
                format!("{what}: no node succeeded; the last one failed because {why}"),
                advice,
            )
            .kind(ErrorKind::Unavailable),
            Self::Expired => Error::new(
                format!("{what}: the nodes refuse access grants as expired"),
                "check the clocks of the nodes, or copy with --via-one-node",
            ),
            Self::Damaged(why) => Error::new(
                format!("{what}: the data arrived damaged several times, or the file changed while it was sent: {why}"),
                "copy it again when no program writes to it",
            ),
            Self::OverQuota(why) => Error::new(format!("{what}: {why}"), "make room, and run the command again"),
            Self::Gone(why) | Self::AllNodes(why) => Error::new(format!("{what}: {why}"), "run the command again"),
        }
    }
}

//! Answers the reads of neighbours from this worker's disk.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::erasure::PieceRange;
use holdfast_store::RANGE_BYTES;
use holdfast_store::shared_buffers::SharedBuffers;
use tokio::net::{UnixListener, UnixStream};
use tracing::debug;

use super::socket::{GOODBYE, REQUEST_BYTES, ReadReply, ReadRequest, RecordSocket, socket_name};
use crate::peer::unix_socket::{BufferFiles, accept_same_user};

/// Takes the verified bytes of a range, or `None` if they cannot be read. Any thread may call it.
pub type OnPieceRead = Box<dyn FnOnce(Option<Bytes>) + Send>;

pub(in crate::peer) fn listen(process: u128) -> io::Result<UnixListener> {
    UnixListener::bind(socket_name(process))
}

/// Serves neighbours until the task is aborted. `read_piece` must not wait for the disk.
pub(in crate::peer) async fn accept(
    listener: UnixListener,
    files: Arc<BufferFiles>,
    read_piece: impl Fn(PieceRange, OnPieceRead) + Clone + Send + Sync + 'static,
) {
    accept_same_user(listener, move |stream| {
        let (files, read_piece) = (files.clone(), read_piece.clone());
        async move {
            let result = serve(stream, &files, read_piece).await;
            debug!(?result, "a neighbour's connection for reads has ended");
        }
    })
    .await;
}

/// Lends the ranges that were read to one neighbour.
struct Lender {
    socket: RecordSocket,
    buffers: Arc<SharedBuffers>,
}

impl Lender {
    fn reply(&self, number: u64, bytes: Option<Bytes>) {
        let bytes = bytes.filter(|bytes| !bytes.is_empty());
        let lent = bytes.and_then(|bytes| Some((self.buffers.lend(&bytes, 0)?, bytes.len() as u32)));
        self.socket.send(&ReadReply { number, lent }.encode());
    }
}

async fn serve(
    mut stream: UnixStream,
    files: &BufferFiles,
    read_piece: impl Fn(PieceRange, OnPieceRead),
) -> io::Result<()> {
    let buffers = files.send_own(&mut stream).await?;
    let socket = RecordSocket::new(stream)?;
    let lender = Arc::new(Lender { socket, buffers });
    let result = answer_until_goodbye(&lender, files, read_piece).await;
    // Without a goodbye, the neighbour may have missed a reply, whose buffer would never be free again.
    if result.is_err() {
        files.retire(&lender.buffers);
    }
    lender.socket.close();
    result
}

async fn answer_until_goodbye(
    lender: &Arc<Lender>,
    files: &BufferFiles,
    read_piece: impl Fn(PieceRange, OnPieceRead),
) -> io::Result<()> {
    let mut buffer = [0; 16 * REQUEST_BYTES];
    loop {
        let records = lender.socket.receive(&mut buffer).await?;
        if files.is_retired(&lender.buffers) {
            return Err(io::Error::other("new bodies lie in another file of shared buffers"));
        }
        for (index, record) in records.chunks(REQUEST_BYTES).enumerate() {
            // Yields between requests: a cached read never awaits, and neither does `receive` while requests are
            // queued.
            if index > 0 {
                tokio::task::yield_now().await;
            }
            if record == GOODBYE {
                return Ok(());
            }
            let ReadRequest { number, range } = ReadRequest::decode(record).map_err(io::Error::other)?;
            if (1..=RANGE_BYTES).contains(&range.length) {
                let lender = lender.clone();
                read_piece(range, Box::new(move |bytes| lender.reply(number, bytes)));
            } else {
                lender.reply(number, None);
            }
        }
    }
}

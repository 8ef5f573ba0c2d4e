//! Turns a stream of frames into the pieces of an HTTP body. Large data is passed on without being copied.

use std::task::Poll;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};

use super::frames::VersionFrame;

/// The length up to which short frames are joined into one piece of the HTTP body, because each piece costs a system
/// call.
const JOINED_BYTES: usize = 64 * 1024;

/// Encodes a stream of frames into bytes. It never holds a frame back while it waits for the next.
pub fn encode_frames<'a>(frames: impl Stream<Item = VersionFrame> + Send + 'a) -> BoxStream<'a, Bytes> {
    let (mut frames, mut large) = (frames.boxed().fuse(), None);
    let pieces = stream::poll_fn(move |context| {
        if let Some(data) = large.take() {
            return Poll::Ready(Some(data));
        }
        let mut joined = BytesMut::new();
        while large.is_none() && joined.len() < JOINED_BYTES {
            match frames.poll_next_unpin(context) {
                Poll::Ready(Some(frame)) => match frame.encode(&mut joined) {
                    Some(data) if data.len() < JOINED_BYTES / 2 => joined.put(data),
                    data => large = data,
                },
                idle if joined.is_empty() => return idle.map(|_| None),
                _ => break,
            }
        }
        Poll::Ready(Some(joined.freeze()))
    });
    pieces.boxed()
}

//! Keeps the bodies that replication sends within the limit on the zone's uplink (rule Z4).
//!
//! **Invariant**: a long wait comes only before a request, where no timeout runs and the announcement is still renewed.
//!
//! **Weak**: another store gets each part at full speed after the wait, so the limit holds only on average. Every
//! target counts as outside the zone.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use tokio::time::{sleep_until, timeout};

use super::target::SendResult;
use crate::backend::Backend;

/// A throttled body pauses after this many bytes, which take half a second at the lowest uplink limit.
const SLICE_BYTES: usize = 32 << 10;
/// The longest that the uplink limit pauses a replication request, because both ends time out a silent one. Repairs may
/// have booked the uplink for minutes, so the next request waits for the remaining time.
const PAUSE_MAX: Duration = Duration::from_secs(5);

type BodyStream = BoxStream<'static, SendResult<Bytes>>;

/// Throttles a body to the limit on the zone's uplink, if there is one.
pub(super) fn paced(backend: &Arc<Backend>, body: BodyStream) -> BodyStream {
    let limit = backend
        .server
        .node()
        .map(|node| node.layout().settings().zones.uplink_bytes_per_s);
    if limit.unwrap_or(0) == 0 {
        return body;
    }
    let (backend, mut unpaused_bytes) = (Arc::clone(backend), 0_usize);
    let book = move |slice: SendResult<Bytes>| {
        let bytes = slice.as_ref().map_or(0, Bytes::len);
        let pauses = unpaused_bytes + bytes >= SLICE_BYTES;
        unpaused_bytes = if pauses { 0 } else { unpaused_bytes + bytes };
        let start = backend.client.book_uplink(bytes).filter(|_| pauses);
        async move {
            if let Some(start) = start {
                let _ = timeout(PAUSE_MAX, sleep_until(start.into())).await;
            }
            slice
        }
    };
    body.flat_map(|piece| stream::iter(slices(piece))).then(book).boxed()
}

fn slices(piece: SendResult<Bytes>) -> Vec<SendResult<Bytes>> {
    match piece {
        Ok(bytes) => bytes
            .chunks(SLICE_BYTES)
            .map(|slice| Ok(bytes.slice_ref(slice)))
            .collect(),
        Err(error) => vec![Err(error)],
    }
}

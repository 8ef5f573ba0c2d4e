//! Pings the peer of a session. That detects its loss, measures the round trip (rule Z3), and shows whether it can
//! connect back.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::dial::timed_out;
use super::frame::FrameKind;
use super::frame_io::{FrameReader, WireError};
use super::{Peer, Shared, member_lists};

/// The ping interval. With [`PONG_WITHIN`] it detects a frozen peer within 9 s. A ping costs some 20 microseconds.
const PING_EVERY: Duration = Duration::from_secs(4);
/// A new session measures its round trip by a few quick pings, because one alone may meet a busy node.
const FIRST_PINGS: u32 = 3;
const FIRST_PING_EVERY: Duration = Duration::from_millis(100);
/// The time between two pings while the peer has no connection to this node.
const WAY_BACK_CHECK_EVERY: Duration = Duration::from_secs(1);
/// How many consecutive checks may find no connection from the peer. They span more than its longest reconnect backoff.
const WAY_BACK_MISSES_MAX: u32 = FIRST_PINGS + 3;
/// After so many checks without a connection from the peer, this node asks which address the peer has of it. That comes
/// before [`WAY_BACK_MISSES_MAX`], so that a wrong address is corrected before it looks like a firewall.
const ASK_ADDRESS_AFTER: u32 = FIRST_PINGS + 1;
/// The question is repeated only after each so many checks, because behind a firewall they go on for ever.
const ASK_ADDRESS_EVERY: u32 = 60;
/// The timeout of a ping. It is long, because a busy node first reads the messages that came before the ping.
const PONG_WITHIN: Duration = Duration::from_secs(5);

/// Marks a peer as down if it has long had no connection back to us, on which its replies would travel. Returns the time
/// until the next check.
///
/// `misses` counts the consecutive checks that have found no such connection. A timeout would also expire while this
/// process is suspended, before its peers had a chance to reconnect.
fn check_way_back(shared: &Arc<Shared>, peer: &Peer, misses: &mut u32) -> Duration {
    let has_way_back = shared.accepted.has(peer.id);
    *misses = if has_way_back { 0 } else { misses.saturating_add(1) };
    if *misses % ASK_ADDRESS_EVERY == ASK_ADDRESS_AFTER {
        // The peer can send nothing, but answers on this connection. Its list has the address that it dials (rule F7).
        let (shared, address) = (shared.clone(), peer.address.lock().clone());
        tokio::spawn(async move { member_lists::exchange(&shared, address).await });
    }
    let is_one_way = *misses > WAY_BACK_MISSES_MAX;
    if peer.is_one_way.swap(is_one_way, Ordering::Relaxed) != is_one_way {
        shared.receiver.one_way(peer.id, is_one_way);
    }
    if has_way_back { PING_EVERY } else { WAY_BACK_CHECK_EVERY }
}

/// Detects that the peer is gone: the connection ends, or a ping is not answered.
pub(super) async fn detect_loss(mut reader: FrameReader, shared: Arc<Shared>, peer: Arc<Peer>) -> WireError {
    let due = sleep(FIRST_PING_EVERY);
    tokio::pin!(due);
    let mut misses = 0;
    let mut pauses = (1..FIRST_PINGS).map(|_| FIRST_PING_EVERY);
    let mut asked: Option<Instant> = None;
    loop {
        tokio::select! {
            // Poll the socket first: after this process was descheduled, both the pong and the timeout are ready.
            biased;
            frame = reader.next() => match frame {
                Ok(frame) if frame.kind == FrameKind::Pong => {
                    if let Some(asked) = asked.take() {
                        let micros = u64::try_from(asked.elapsed().as_micros()).unwrap_or(u64::MAX);
                        peer.outbox.counters.round_trip_us.store(micros, Ordering::Relaxed);
                        shared.receiver.pinged(peer.id, micros);
                    }
                    let pause = check_way_back(&shared, &peer, &mut misses);
                    due.as_mut().reset(tokio::time::Instant::now() + pauses.next().unwrap_or(pause));
                }
                Ok(frame) => return WireError::Unexpected(frame.kind),
                Err(error) => return error,
            },
            () = &mut due => {
                if asked.is_none() {
                    asked = Some(Instant::now());
                    peer.outbox.request_ping();
                } else if peer.backlog_moved.lock().is_none_or(|moved| moved.elapsed() > PONG_WITHIN) {
                    return timed_out("no answer to a ping");
                }
                due.as_mut().reset(tokio::time::Instant::now() + PONG_WITHIN);
            }
        }
    }
}

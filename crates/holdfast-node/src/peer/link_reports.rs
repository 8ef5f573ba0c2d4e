//! Tells the core which messages to a member have long been on their way, and whether the link moves (rule Z1).

use std::time::{Duration, Instant};

use holdfast_core::wire::link::{LinkReport, REPORT_EVERY_US};
use tokio::time::sleep;

use super::transit::SAMPLE_EVERY;
use super::{Peer, Shared, Ticket};

const REPORT_EVERY: Duration = Duration::from_micros(REPORT_EVERY_US);

/// Reports slow transfers to a peer to the core. Runs until it is dropped, and sleeps while no transfer is under way.
pub(super) async fn report_on_link(shared: &Shared, peer: &Peer) {
    loop {
        peer.outbox.await_transfer().await;
        let mut moved = Instant::now();
        for samples in 1_u64.. {
            sleep(SAMPLE_EVERY).await;
            let (tickets, has_moved) = peer.outbox.sample();
            if tickets.is_empty() {
                break;
            }
            let now = Instant::now();
            let (held, sent): (Vec<Ticket>, Vec<Ticket>) = tickets.into_iter().partition(|ticket| ticket.queued > now);
            let oldest = sent.iter().map(|ticket| ticket.queued).min().unwrap_or(now);
            moved = if has_moved { now } else { moved.max(oldest) };
            let is_slow = now - oldest >= REPORT_EVERY;
            if is_slow && has_moved {
                *peer.backlog_moved.lock() = Some(now);
            }
            if samples.is_multiple_of(2) && (is_slow || !held.is_empty()) {
                let transfers = |tickets: Vec<Ticket>| tickets.into_iter().map(|ticket| ticket.transfer).collect();
                let report = LinkReport {
                    transfers: transfers(sent),
                    waited_us: (now - oldest).as_micros() as u64,
                    idle_us: (now - moved).as_micros() as u64,
                    held: transfers(held),
                };
                shared.receiver.link_report(peer.id, report);
            }
        }
    }
}

//! *Nodes start, messages survive their encoding, and after the faults every request succeeds.*

use holdfast_core::wire::format::message::{decode, encode};
use holdfast_core::wire::message::Envelope;
use holdfast_core::wire::request::Answer;

use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

impl World {
    /// The message after encoding and decoding, which must not change it.
    pub(crate) fn through_wire(&self, monitor: &mut Monitor, envelope: Envelope) -> Envelope {
        monitor.coverage.note(Situation::WireRoundTrips);
        let (head, payload) = encode(&envelope);
        let what = match decode(head.into(), payload) {
            Ok(read) if read == envelope => {
                monitor.kept(Promise::WireFaithful);
                return read;
            }
            Ok(read) => format!("sent {envelope:?}, read {read:?}"),
            Err(error) => format!("{error:?} in {envelope:?}"),
        };
        monitor.violated(self.now_us, Promise::WireFaithful, what);
        envelope
    }

    pub(crate) fn report_failed_start(&self, monitor: &mut Monitor, member: usize, error: &impl std::fmt::Debug) {
        monitor.violated(
            self.now_us,
            Promise::Responsive,
            format!("n{member} cannot start: {error:?}"),
        );
    }
}

/// A request has failed, or got no answer, although all faults have ended.
pub(crate) fn report_failed_probe(monitor: &mut Monitor, now_us: u64, request: &str, answer: Option<&Answer>) {
    monitor.violated(now_us, Promise::Responsive, format!("{request} got {answer:?}"));
}

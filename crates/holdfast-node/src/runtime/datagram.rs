//! Datagrams between the front ends of members. They share gossip's socket, and nothing depends on them.
//!
//! They are sealed like gossip, so only members can send them. A datagram may be lost, duplicated or late. It is never
//! queued or acknowledged, and never reaches the core. That suits live figures for the console and for measurements of
//! quotas. A version that does not know these datagrams counts them as junk.

use bytes::{BufMut, Bytes, BytesMut};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::format::datagram::{DATAGRAM_BYTES_MAX, DATAGRAM_VERSION};
use tokio::sync::broadcast;

use super::{Inner, RunningNode};

/// First byte of a front-end datagram. Gossip has its version there.
const FRONTEND_DATAGRAM: u8 = 0x77;
const _: () = assert!(FRONTEND_DATAGRAM != DATAGRAM_VERSION);

/// The longest payload of a front-end datagram. Longer ones are not sent.
pub const FRONTEND_DATAGRAM_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - 1;

/// Datagrams buffered for a slow subscriber.
pub(super) const DATAGRAMS_KEPT_MAX: usize = 256;

/// The payload, if this is a datagram of a front end and not gossip.
pub(super) fn frontend_datagram(datagram: &Bytes) -> Option<Bytes> {
    (datagram.first() == Some(&FRONTEND_DATAGRAM)).then(|| datagram.slice(1..))
}

impl Inner {
    /// Hands a datagram to the subscribers.
    pub(super) fn receive_datagram(&self, from: NodeId, payload: Bytes) {
        // The send fails on a node without front ends, which is harmless.
        let _ = self.datagrams.send((from, payload));
    }
}

impl RunningNode {
    /// Sends a datagram to a member, at which it may never arrive. Returns false if the payload is too long.
    pub fn send_datagram(&self, to: NodeId, payload: &[u8]) -> bool {
        if payload.len() > FRONTEND_DATAGRAM_BYTES_MAX {
            return false;
        }
        if let Some(gossip_socket) = self.inner.gossip_socket.get() {
            let mut datagram = BytesMut::with_capacity(payload.len() + 1);
            datagram.put_u8(FRONTEND_DATAGRAM);
            datagram.put_slice(payload);
            gossip_socket.send(to, datagram.freeze());
        }
        true
    }

    /// Subscribes to the front-end datagrams that arrive from now on, each with its sender.
    #[must_use]
    pub fn datagrams(&self) -> broadcast::Receiver<(NodeId, Bytes)> {
        self.inner.datagrams.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_core::wire::format::datagram::DATAGRAM_VERSION;

    use super::{FRONTEND_DATAGRAM, frontend_datagram};

    #[test]
    fn gossip_is_not_taken_for_a_frontend_datagram() {
        assert_eq!(frontend_datagram(&Bytes::from_static(&[DATAGRAM_VERSION, 2, 3])), None);
        assert_eq!(frontend_datagram(&Bytes::new()), None);
        let datagram = Bytes::from(vec![FRONTEND_DATAGRAM, b'h', b'i']);
        assert_eq!(frontend_datagram(&datagram), Some(Bytes::from_static(b"hi")));
    }
}

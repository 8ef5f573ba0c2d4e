//! Matches the replies of the lease protocol to the requests that wait for them.

use std::collections::HashMap;

use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::messages::{LeaseMessage, LeaseReply, LeaseRequest};
use crate::peer::SendOutcome;
use crate::random::random_u64;

/// Open lease requests, by the server that was asked and the request's number. Numbers are random, so that a reply to
/// an earlier run of this process matches no call.
#[derive(Default)]
pub(crate) struct LeaseCalls(Mutex<HashMap<(NodeId, u64), oneshot::Sender<LeaseReply>>>);

impl LeaseCalls {
    /// Sends a request and waits for the reply. Either may be lost, so the caller needs a timeout.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        request: LeaseRequest,
        send: impl FnOnce(Vec<u8>) -> SendOutcome,
    ) -> LeaseReply {
        let (sender, reply) = oneshot::channel();
        let number = random_u64();
        self.0.lock().insert((to, number), sender);
        let _call = OpenCall(self, (to, number));
        if send(LeaseMessage::Request(number, request).encode()) != SendOutcome::Queued {
            return LeaseReply::Refused;
        }
        reply.await.unwrap_or(LeaseReply::Refused)
    }

    pub(crate) fn deliver(&self, from: NodeId, number: u64, reply: LeaseReply) {
        let caller = self.0.lock().remove(&(from, number));
        if let Some(caller) = caller {
            let _ = caller.send(reply);
        }
    }
}

/// Removes a call when its caller stops waiting.
struct OpenCall<'a>(&'a LeaseCalls, (NodeId, u64));

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

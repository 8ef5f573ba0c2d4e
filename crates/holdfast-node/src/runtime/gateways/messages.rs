//! What a node does with the messages of a gateway. Requests for objects go straight to the core.
//! Requests for the registry pass [`registry_filter`] first.
//!
//! The node reads the registry as its own client and then replies. So the core never addresses a
//! row to a gateway, and no reply can miss the filter.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use holdfast_core::node::Input;
use holdfast_core::registry::{RegistryEntry, system_settings};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::format::message::decode;
use holdfast_core::wire::format::rows::encode_entry_with;
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Put, PutValue, ReadFault, Request, StateChange, WriteError, WriteFault,
};
use tracing::warn;

use crate::clock::unix_s;
use crate::cluster::{SecretAnswer, SecretQuestion, is_withheld};
use crate::gateway::registry_filter;
use crate::gateway::secret_messages::{QuestionMessage, encode_answer, is_secret_message};
use crate::lease_protocol::is_lease_message;
use crate::peer::Hello;
use crate::runtime::leases::Requester;
use crate::runtime::{Inner, RunningNode};

/// The most concurrent questions and registry requests of all gateways. Further ones are dropped, and their gateways
/// turn to another node.
pub(in crate::runtime) const GATEWAY_TASKS_MAX: usize = 1_024;

impl Inner {
    pub(in crate::runtime) fn receive_from_gateway(self: &Arc<Self>, hello: &Hello, head: Bytes, payload: Bytes) {
        let gateway = hello.node;
        let undecodable = |error: &dyn std::fmt::Debug| {
            warn!(%gateway, ?error, "ignored a message that cannot be decoded; run gateway and nodes in the same version");
        };
        if is_lease_message(&head) {
            return self.receive_lease_message(gateway, Requester::Gateway, &head);
        }
        if is_secret_message(&head) {
            return match QuestionMessage::decode(&head) {
                Ok(message) => self.spawn_for_gateway(|node| node.answer_question(gateway, message)),
                Err(error) => undecodable(&error),
            };
        }
        let envelope = match decode(head, payload) {
            Ok(envelope) => envelope,
            Err(error) => return undecodable(&error),
        };
        match &envelope.message {
            Message::Forward { request, .. } if registry_filter::concerns_registry(&request.what) => {
                // The gateway will cache what it reads, so it is noted as a holder to notify of changes (rule B4).
                self.leases.holders.lock().add(gateway, Instant::now());
                self.spawn_for_gateway(|node| node.serve_registry(gateway, envelope));
            }
            // A gateway may forward client requests, answer a home that asks whether a write is
            // still wanted, and look up nodes. Nothing else.
            Message::Forward { .. } | Message::GoAheadGrant { .. } | Message::Find { .. } => {
                self.feed(Input::Peer(gateway, envelope));
            }
            _ => warn!(%gateway, "ignored a message that gateways must not send; check who runs this gateway"),
        }
    }

    fn reply_to_gateway(&self, gateway: NodeId, mut reply: Envelope) {
        reply.header.deadline_ms = 0;
        self.apply_effect(Effect::Send(gateway, reply));
    }

    fn spawn_for_gateway<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        task: impl FnOnce(RunningNode) -> F,
    ) {
        if let (Some(node), Ok(place)) = (self.running(), self.gateway_tasks.clone().try_acquire_owned()) {
            let task = task(node);
            tokio::spawn(async move {
                task.await;
                drop(place);
            });
        }
    }
}

impl RunningNode {
    /// Answers a gateway's question about a secret. A node that cannot read the key stays silent, and the gateway asks
    /// another one.
    async fn answer_question(self, gateway: NodeId, message: QuestionMessage) {
        let answer = if let SecretQuestion::Sign(bucket, read) = &message.question {
            let signature = self.client.sign_for_gateway(*bucket, read).await;
            signature.map(|signature| signature.map_or(SecretAnswer::No, SecretAnswer::Signed))
        } else if let SecretQuestion::Forward(request) = &message.question {
            Ok(self.client.answer_forwarded(request.clone()).await)
        } else {
            let secret = self.client.withheld_secret(&message.key_id, &message.fingerprint).await;
            secret.map(|secret| secret.map_or(SecretAnswer::No, |secret| message.question.answer(&secret, unix_s())))
        };
        if let Ok(answer) = answer
            && let Some(peers) = self.inner.peers.get()
        {
            peers.send(gateway, encode_answer(message.number, &answer), Bytes::new());
        }
    }

    async fn serve_registry(self, gateway: NodeId, mut envelope: Envelope) {
        let Message::Forward { op, request, .. } = &mut envelope.message else {
            return;
        };
        let refused = |fault| {
            let state = StateChange::Unchanged;
            Answer::WriteFailed(WriteError { state, fault })
        };
        let answer = match &mut request.what {
            Request::Put(put) => match self.prepare_row(put).await {
                Ok(()) => return self.inner.feed(Input::Peer(gateway, envelope)),
                Err(fault) => refused(fault),
            },
            Request::Get(get) => {
                if registry_filter::may_read(&get.key.key) {
                    self.read_registry(request.clone()).await
                } else {
                    Answer::ReadFailed(ReadFault::Damaged)
                }
            }
            Request::List(_) => self.read_registry(request.clone()).await,
            other if other.is_read() => Answer::ReadFailed(ReadFault::Damaged),
            _ => refused(WriteFault::Damaged),
        };
        envelope.message = Message::ForwardReply { op: *op, answer };
        self.inner.reply_to_gateway(gateway, envelope);
    }

    async fn read_registry(&self, read: ClientRequest) -> Answer {
        let Some(answer) = self.client.handle(read.request, read.deadline_ms, read.what).await else {
            return Answer::ReadFailed(ReadFault::Overloaded);
        };
        registry_filter::without_secrets(answer).unwrap_or(Answer::ReadFailed(ReadFault::Damaged))
    }

    /// Refuses a registry row that no gateway may write, and replaces an access key's fingerprint by its secret. The
    /// ETag stays, because a hash of the row with the fingerprint distinguishes rows just as well.
    async fn prepare_row(&self, put: &mut Put) -> Result<(), WriteFault> {
        let mut row = registry_filter::permitted_row(put).ok_or(WriteFault::Damaged)?;
        self.check_locks(&row).await?;
        put.settings = system_settings(self.layout().serving().count());
        if let (RegistryEntry::Key(key), PutValue::Object { body, .. }) = (&mut row.entry, &mut put.value)
            && is_withheld(&key.secret)
        {
            let secret = self.client.withheld_secret(&key.id, &key.secret).await;
            key.secret = secret
                .map_err(|_| WriteFault::Overloaded)?
                .ok_or(WriteFault::Contended)?;
            *body = StoredBody::Inline(encode_entry_with(&row.entry, &row.extensions).into());
        }
        Ok(())
    }
}

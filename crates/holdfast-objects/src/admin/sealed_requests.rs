//! What a front end needs for requests that are encrypted with the secret of their client, as those of MinIO's admin
//! API are. A node has that secret. A gateway does not, and forwards the request to a node.
//!
//! A node never derives the key for a gateway, because a thief with the gateway token could then decrypt any recorded
//! request.

use std::sync::Weak;
use std::time::Duration;

use holdfast_core::types::bucket::AccessKey;
use holdfast_node::cluster::{ForwardedRequests, SecretAnswer, SecretQuestion};
use holdfast_s3::error::ErrorCode::ServiceUnavailable;

use crate::access::Caller;
use crate::access::authentication::revocation;
use crate::backend::Backend;
use crate::error::{OperationError, RequestResult};

/// How long a gateway waits for a forwarded encrypted request: enough for a node to work through its whole queue.
const FORWARDED_WITHIN: Duration = Duration::from_secs(30);

/// Returns the secret of the stored access key with which the client has authenticated. Only a node has it.
pub async fn own_secret(backend: &Backend, caller: &Caller) -> RequestResult<String> {
    backend.require_node("secrets of access keys")?;
    Ok(own_key(backend, caller).await?.secret)
}

/// On a gateway: has one node carry out a request, and returns its answer.
pub async fn forward(backend: &Backend, caller: &Caller, request: Vec<u8>) -> RequestResult<Vec<u8>> {
    let key = own_key(backend, caller).await?;
    let asking = backend.client.ask_about_secret(&key, SecretQuestion::Forward(request));
    let message = match tokio::time::timeout(FORWARDED_WITHIN, asking).await {
        Ok(Ok(SecretAnswer::Forwarded(answer))) => return Ok(answer),
        Ok(Ok(_)) => "The node to which this gateway forwarded the request is still starting. Send it again.",
        Ok(Err(fault)) => return Err(fault.into()),
        Err(_) => "A node did not answer this gateway in time, and may have made the change. Send the request again.",
    };
    Err(OperationError::from(ServiceUnavailable.because(message)).into())
}

/// Registers the front end that answers the requests that gateways [`forward`] to this node.
pub fn serve_forwarded(backend: &Backend, front_end: Weak<dyn ForwardedRequests>) {
    backend.client.serve_forwarded(front_end);
}

async fn own_key(backend: &Backend, caller: &Caller) -> RequestResult<AccessKey> {
    // Refuse the admin token and temporary keys: their principal may be the id of a key whose secret they lack.
    if caller.is_admin_token || caller.temporary.is_some() {
        return Err(revocation());
    }
    let key = backend.client.access_key(caller.key_id()).await?;
    key.ok_or_else(revocation)
}

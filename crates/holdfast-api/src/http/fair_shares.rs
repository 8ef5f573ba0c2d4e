//! Ties a tenant's share of the server to the life of an HTTP request and of its response.

use std::net::IpAddr;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{PoolShare, Tenant};
use holdfast_objects::access::Caller;
use holdfast_objects::error::OperationError;
use holdfast_objects::server::fairness::{Fairness, RequestPermit};
use http::Response;
use http_body::Body as _;

use super::RequestInfo;

impl RequestInfo {
    /// Acquires one of the tenant's request permits, and holds it until the response has been sent.
    pub(crate) fn take_permit(&self, fairness: &Fairness, caller: &Caller) -> Result<(), ReadFault> {
        // The client is audited here, because every front end calls this as soon as it knows the client.
        caller.source.audit_client(caller);
        self.occupy(fairness.request_permit(caller.tenant()))
    }

    /// Acquires a permit for a request that has a body and needs no credentials. Its tenant is its address.
    pub(crate) fn take_open_permit(&self, fairness: &Fairness, address: IpAddr) -> Result<(), ReadFault> {
        self.occupy(fairness.open_request_permit(address))
    }

    fn occupy(&self, permit: Option<RequestPermit>) -> Result<(), ReadFault> {
        let Some(permit) = permit else {
            // Closes the connection too, because even an idle one holds a permit that other tenants need.
            self.close_after_response();
            return Err(ReadFault::Overloaded);
        };
        self.hold(permit);
        Ok(())
    }
}

/// Runs a costly request in its tenant's queue, and reserves memory for the response until it has been sent. Only a
/// read is refused for lack of memory, because the outcome of a write must not be lost.
pub(crate) async fn answer_costly<E: From<OperationError>>(
    fairness: &Fairness,
    tenant: Tenant,
    is_read: bool,
    work: impl Future<Output = Result<Response<Body>, E>>,
) -> Result<Response<Body>, E> {
    let charged = async {
        let (head, body) = work.await?.into_parts();
        let bytes = body.size_hint().exact().unwrap_or(0) as usize;
        let share = loop {
            match fairness.reserve_answer(tenant, bytes).await {
                Ok(Some(share)) => break share,
                Ok(None) => return Ok(Response::from_parts(head, body)),
                Err(fault) if is_read => return Err(E::from(OperationError::Read(fault))),
                Err(_) => {}
            }
        };
        // The body is in memory, so reading it cannot fail.
        let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
        Ok(Response::from_parts(head, charged_bytes(bytes, Some(share)).into()))
    };
    if is_read {
        fairness.costly.run(tenant, charged).await
    } else {
        fairness.costly.run_batch(tenant, charged).await
    }
}

/// Holds a memory reservation until these bytes are sent. The body cannot hold it: hyper drops that much earlier.
pub(crate) fn charged_bytes(bytes: Bytes, share: Option<PoolShare>) -> Bytes {
    Bytes::from_owner(ChargedBytes { bytes, _share: share })
}

struct ChargedBytes {
    bytes: Bytes,
    _share: Option<PoolShare>,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unread_answers_delay_only_their_own_tenant() {
        let (fairness, listing) = (Fairness::new(1), Bytes::from(vec![0; 16 << 20]));
        let ask = async |name: &str, is_read: bool| {
            let work = async { Ok::<_, OperationError>(Response::new(Body::from(listing.clone()))) };
            answer_costly(&fairness, Tenant::named(name), is_read, work).await
        };
        let answer = async |name: &str| {
            let response = ask(name, false).await.unwrap();
            to_bytes(response.into_body(), usize::MAX).await.unwrap()
        };
        let unread = [answer("red").await, answer("red").await];
        let refused = ask("red", true).await;
        assert!(matches!(refused, Err(OperationError::Read(ReadFault::Overloaded))));
        let mut third = pin!(answer("red"));
        assert!(third.as_mut().now_or_never().is_none());
        assert!(answer("blue").now_or_never().is_some());
        drop(unread);
        assert_eq!(third.await.len(), listing.len());
    }
}

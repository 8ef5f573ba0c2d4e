//! Shares a server between its tenants, so that one team cannot stall another (decision 33).
//!
//! A tenant is a user, or an access key without a user. Temporary keys count for whoever asked for them, and all
//! unsigned requests are one tenant. This module shares request permits, CPU time and the memory for listings.
//! `holdfast-node` shares the memory for bodies, and `holdfast-api` that for documents. `pacing.rs` schedules CPU time.

mod pacing;

use std::net::IpAddr;

use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{FairPool, PoolShare, Tenant};

use pacing::NotedRequest;
pub use pacing::Pacer;

/// One tenant may take three quarters of the request permits.
const SHARE_FACTOR: usize = 3;
/// The fewest request permits. Fewer would refuse a client whose previous request has not returned its permit yet.
const REQUESTS_MIN: usize = 16;
/// Most concurrent sign-ins and gRPC health checks, because HTTP/2 would let each connection carry 64 of them.
const OPEN_REQUESTS_MAX: usize = 1_024;
/// Memory for the answers of costly requests that clients have not read yet. One tenant may take half.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Responses up to this size need no reservation of memory, because the number of requests limits their total.
const SMALL_ANSWER_BYTES_MAX: usize = 64 << 10;

/// A tenant's permit for one request. Hold it until the response has been sent.
pub struct RequestPermit {
    _share: PoolShare,
    _noted: Option<NotedRequest>,
}

pub struct Fairness {
    requests: FairPool,
    open_requests: FairPool,
    answers: FairPool,
    pub costly: Pacer,
}

impl Fairness {
    pub fn new(requests_max: usize) -> Self {
        Self {
            requests: FairPool::new(requests_max.max(REQUESTS_MIN), SHARE_FACTOR),
            open_requests: FairPool::new(OPEN_REQUESTS_MAX, SHARE_FACTOR),
            answers: FairPool::new(ANSWER_BYTES_MAX, 1),
            costly: Pacer::new(std::thread::available_parallelism().map_or(1, usize::from)),
        }
    }

    /// Acquires a request permit for the tenant. `None` if the tenant has used up its share.
    pub fn request_permit(&self, tenant: Tenant) -> Option<RequestPermit> {
        Some(RequestPermit {
            _noted: Some(self.costly.begin_request(tenant)),
            _share: self.requests.try_reserve(tenant, 1)?,
        })
    }

    /// Acquires a permit for a request that has a body and needs no credentials. Each client address is a tenant.
    pub fn open_request_permit(&self, address: IpAddr) -> Option<RequestPermit> {
        Some(RequestPermit {
            _noted: None,
            _share: self.open_requests.try_reserve(Tenant::named(address), 1)?,
        })
    }

    /// Reserves memory for a large response, and waits a few seconds for the tenant to read its earlier ones. Call it
    /// before the response is built, or within [`Pacer::run`], which limits how many responses wait.
    pub async fn reserve_answer(&self, tenant: Tenant, bytes: usize) -> Result<Option<PoolShare>, ReadFault> {
        if bytes <= SMALL_ANSWER_BYTES_MAX {
            return Ok(None);
        }
        let share = self.answers.reserve(tenant, bytes).await;
        share.map(Some).ok_or(ReadFault::Overloaded)
    }
}

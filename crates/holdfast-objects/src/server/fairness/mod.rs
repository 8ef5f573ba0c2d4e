//! Shares a server between its tenants, so that one team cannot stall another (decision 33).
//!
//! A tenant is a user, or an access key without a user. Temporary keys count for whoever asked for them, and all
//! strangers are one tenant. This module shares request slots, CPU time and the memory for listings.
//! `holdfast-node` shares the memory for bodies, and `holdfast-api` that for documents. `pacing.rs` has the
//! scheduler for CPU time.

mod pacing;

use std::net::IpAddr;

use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::{FairPool, PoolShare, Tenant};

pub use pacing::Pacer;

/// One tenant may take three quarters of the request slots.
const SHARE_FACTOR: usize = 3;
/// Fewer slots would refuse a client whose previous request has not returned its slot yet.
const REQUESTS_MIN: usize = 16;
/// Concurrent sign-ins and gRPC health checks. HTTP/2 would let each connection carry 64 of them.
const OPEN_REQUESTS_MAX: usize = 1_024;
/// Memory for the answers of costly requests that clients have not read yet. One tenant may take half.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A smaller answer needs no reservation: the number of requests limits it.
const SMALL_ANSWER_BYTES_MAX: usize = 64 << 10;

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

    /// One of the request slots of the caller's tenant. `None` if the tenant has used up its share.
    pub fn request_slot(&self, tenant: Tenant) -> Option<PoolShare> {
        self.costly.note_request(tenant);
        self.requests.try_reserve(tenant, 1)
    }

    /// A slot for a request that has a body and needs no credentials. Each client address counts as a tenant.
    pub fn open_request_slot(&self, address: IpAddr) -> Option<PoolShare> {
        self.open_requests.try_reserve(Tenant::named(address), 1)
    }

    /// Waits a few seconds for the tenant to read enough of its earlier answers. A small answer needs no
    /// share. Call it before the answer is built, or within [`Pacer::run`], which limits how many answers wait.
    pub async fn reserve_answer(&self, tenant: Tenant, bytes: usize) -> Result<Option<PoolShare>, ReadFault> {
        if bytes <= SMALL_ANSWER_BYTES_MAX {
            return Ok(None);
        }
        let share = self.answers.reserve(tenant, bytes).await;
        share.map(Some).ok_or(ReadFault::Overloaded)
    }
}

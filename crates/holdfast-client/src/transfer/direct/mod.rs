//! Transfers large files directly to and from the nodes that hold them.
//!
//! Any node can say where the chunks of an object are, or which nodes should receive the parts of an upload, and grants
//! access to them ([`plan`]). The bytes then move between the client and those nodes ([`download`], [`upload`]),
//! several parts concurrently. Interrupted transfers can resume ([`journal`], [`upload_note`]).
//!
//! If no REST endpoint is known or answers, or the cluster grants no access, the file moves through one node over S3,
//! as small files do. [`DirectOutcome::NotDirect`] reports that to the caller.

pub mod download;
pub mod journal;
pub mod node_ranking;
pub mod part;
pub mod plan;
pub mod upload;
pub mod upload_note;

use crate::connection::{Credentials, Endpoints};
use crate::error::Error;
use crate::rest::{Authentication, RestClient};
use crate::transfer::direct::node_ranking::NodeRanking;

/// The smallest file that is transferred directly. Smaller files go through one node, because requesting a plan would
/// cost more than it saves.
pub const DIRECT_BYTES_MIN: u64 = 8 << 20;

pub struct DirectTransfer {
    pub rest: RestClient,
    pub nodes: NodeRanking,
}

impl DirectTransfer {
    pub fn new(endpoints: &Endpoints, credentials: Credentials) -> Result<Self, Error> {
        Ok(Self {
            nodes: NodeRanking::new(endpoints.http_without_timeout()?, endpoints.urls()),
            rest: RestClient::new(endpoints, Authentication::AccessKey(credentials))?,
        })
    }
}

/// The result of an attempt to transfer a file directly to or from the nodes that hold it.
pub enum DirectOutcome<T> {
    Done(T),
    /// A direct transfer is not possible, and nothing was changed. The caller must transfer through one node.
    NotDirect,
}

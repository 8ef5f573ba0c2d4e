//! The running cluster to which a salvage offers the records and pieces of old disks.

use std::sync::Arc;

use holdfast_client::rest::RestClient;
use holdfast_core::types::ids::ClusterId;
use holdfast_core::wire::format::salvage::decode_outcomes;
use holdfast_core::wire::salvage::{SalvageBatch, SalvageOffer, SalvageOutcome};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;

const SAME_RELEASE: &str = "name a node that runs the release of this command, with --rest-endpoint";

#[derive(Clone)]
pub struct TargetCluster {
    /// The REST client. It has no timeout, because the node limits the time of each salvage request.
    pub rest: Arc<RestClient>,
    pub id: ClusterId,
}

impl TargetCluster {
    pub async fn connect(args: &RestArgs) -> Result<Self, Failure> {
        let id = args.client()?.cluster().await?.into_typed().cluster;
        let id = u128::from_str_radix(&id, 16).map_err(|_| {
            Failure::new(
                format!("the node gives its cluster the invalid id {id:?}"),
                SAME_RELEASE,
            )
        })?;
        Ok(Self {
            rest: Arc::new(args.client_without_timeout()?),
            id: ClusterId(id),
        })
    }

    /// Describes records or chunks of old disks to the cluster, and returns its answer to each, such as that it wants
    /// it.
    pub async fn offer(&self, offers: Vec<SalvageOffer>) -> Result<Vec<SalvageOutcome>, Failure> {
        let (count, cluster) = (offers.len(), self.id);
        if count == 0 {
            return Ok(Vec::new());
        }
        let batch = SalvageBatch { cluster, offers }.encode();
        let outcomes = decode_outcomes(&self.rest.salvage(batch).await?).ok();
        (outcomes.filter(|outcomes| outcomes.len() == count))
            .ok_or_else(|| Failure::new("the node's answer to the offers cannot be read", SAME_RELEASE))
    }
}

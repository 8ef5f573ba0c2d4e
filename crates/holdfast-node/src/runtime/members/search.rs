//! Finds members through seeds when the known addresses lead nowhere, as after a restore on other
//! machines.
//!
//! One connection is enough: both members announce their moves over it, and each then dials the
//! members that the other knows ([`super::address_book`]).

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use crate::founding::{Seeds, same_address};
use crate::runtime::RunningNode;

/// The pause before each search of the seeds. An ordinary start has connected before the first one.
const RETRY_EVERY: Duration = Duration::from_secs(2);
const SEEDS_AT_ONCE: usize = 16;

/// The error when a search for members at the seed addresses ends without connections to a majority.
#[derive(Debug, thiserror::Error)]
#[error(
    "this node reaches no majority of its cluster: no member answers at {}{}",
    .missing.join(", "),
    .seed_problems.iter().flat_map(|problem| ["; seed ", problem]).collect::<String>()
)]
pub struct NoMajority {
    /// The known addresses of the members that are not connected.
    missing: Vec<String>,
    /// Why seeds led to no member.
    seed_problems: Vec<String>,
}

impl RunningNode {
    /// Looks for members at the seeds until this node is connected to a majority, or the time is up.
    pub async fn search_members(&self, seeds: Option<&Seeds>, within: Duration) -> Result<(), NoMajority> {
        let peers = self.inner.peers.get().expect("a running node has its connections");
        let until = Instant::now() + within;
        let mut seed_problems = Vec::new();
        loop {
            sleep(RETRY_EVERY).await;
            let (mut reached, mut missing) = (Vec::new(), Vec::new());
            for (id, address) in self.inner.address_book.peers() {
                if id == self.node() || peers.is_up(id) {
                    reached.push(address);
                } else {
                    missing.push(address);
                }
            }
            let layout = self.layout();
            let is_reached = |id: &_| *id == self.node() || peers.is_up(*id);
            if layout.has_voter_majority(is_reached) {
                return Ok(());
            }
            if Instant::now() >= until {
                return Err(NoMajority { missing, seed_problems });
            }
            let Some(seeds) = seeds else { continue };
            let (mut addresses, unresolved) = seeds.addresses("").await;
            addresses.retain(|at| !reached.iter().any(|known| same_address(known, &at.seed)));
            let looks = stream::iter(addresses).map(|at| async move {
                let error = peers.look_at(at.address).await.err()?;
                Some(format!("{at}: {error}"))
            });
            let failed: Vec<Option<String>> = looks.buffered(SEEDS_AT_ONCE).collect().await;
            seed_problems = failed.into_iter().flatten().chain(unresolved).collect();
        }
    }
}

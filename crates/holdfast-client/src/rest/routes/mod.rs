//! The typed methods of [`RestClient`](super::RestClient), one for each route. `docs/reference/rest.md`
//! describes the routes.

mod access;
mod audit;
mod backups;
pub(super) mod batches;
mod buckets;
mod cluster;
mod identity;
mod imports;
mod objects;
pub(super) mod remotes;
mod replicas;
mod replication;
mod usage;
pub(super) mod versions;

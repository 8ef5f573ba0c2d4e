//! The typed methods of [`RestClient`](super::RestClient), one for each route. `docs/reference/rest.md`
//! describes the routes.

mod access;
mod backups;
mod buckets;
mod cluster;
mod imports;
mod objects;
mod remotes;
mod replicas;
mod replication;
pub(super) mod versions;

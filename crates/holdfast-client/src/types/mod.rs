//! The JSON documents of the REST API. The server serialises these types, and clients read them.
//!
//! Their names and doc comments become the schemas of `/v1/openapi.json`, and `docs/reference/rest.md`
//! promises their field names. A string that the server has as a constant is a `Cow`, so that an
//! answer does not allocate for it.
//!
//! Types that hold a lasting secret do not implement `Debug`, so that it cannot end up in a log.
//!
//! A client may be older or newer than the server. So it reads an absent field as zero, empty or
//! `None`, ignores unknown fields, and reads an unknown word of an enum as `Unknown`. Two rules follow:
//!
//! - A new field of a type that has, or is, a `#[serde(flatten)]` field needs `#[serde(default)]`,
//!   and `schema(required = true)` if the server always sends it.
//! - A new field of a request needs `skip_serializing_if`, because older servers refuse unknown fields.

pub mod access;
pub mod advice;
pub mod audit;
pub mod backups;
pub mod batches;
pub mod buckets;
pub mod cluster;
pub mod comparisons;
pub mod drive;
pub mod erasure;
pub mod events;
pub mod identity;
pub mod imports;
pub mod layout;
pub mod objects;
pub mod protection;
pub mod recovery;
pub mod remotes;
pub mod repair;
pub mod replication;
pub mod ring;
pub mod secrets;
pub mod status;
pub mod transfers;
pub mod usage;
pub mod versions;
pub mod webhooks;
#[cfg(feature = "openapi")]
pub mod words;
pub mod zones;

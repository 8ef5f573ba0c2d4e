//! The routes that read, write, list and share objects, and those for multipart uploads, direct transfers,
//! versions, locks, chunk locations and orphans.

pub(super) mod batches;
pub(super) mod chunks;
mod form_body;
pub(super) mod list;
pub(super) mod lock;
pub(super) mod meta;
pub(super) mod multipart;
pub(super) mod object;
mod object_json;
pub(super) mod orphans;
pub(super) mod put;
pub(super) mod share;
pub(super) mod tags;
pub(super) mod transfers;
mod version_query;
pub(super) mod versions;
pub(super) mod zip;

//! The text forms of the ids that clients see: of requests and versions.

pub mod request_id;
pub mod versions;

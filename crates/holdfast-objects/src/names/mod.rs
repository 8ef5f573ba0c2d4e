//! The text forms of the ids that clients see: of siblings, requests and versions.

pub mod dots;
pub mod request_id;
pub mod versions;

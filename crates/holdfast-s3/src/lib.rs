//! The S3 protocol, without clock, socket or cluster.

#![forbid(unsafe_code)]

pub mod checksum;
pub mod digests;
pub mod error;
pub mod headers;
pub mod limits;
pub mod multipart;
pub mod names;
pub mod object_headers;
pub mod preconditions;
pub mod range;
pub mod time;

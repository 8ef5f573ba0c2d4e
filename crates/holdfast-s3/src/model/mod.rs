//! What S3 knows of an object, whichever operation or front end carries it: names, headers, checksums,
//! ACLs, tags, encryption, parts, ranges, conditions, versions and locks.

pub mod acl;
pub mod addresses;
pub mod checksum;
pub mod digests;
pub mod encryption;
pub mod evidence;
pub mod lock;
pub mod multipart;
pub mod names;
pub mod object_headers;
pub mod preconditions;
pub mod range;
pub mod tags;
pub mod versions;
pub mod write_conditions;

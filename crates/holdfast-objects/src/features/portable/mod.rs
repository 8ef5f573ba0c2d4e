//! Moves versions out of a bucket and into one, as the frames of [`holdfast_s3::portable`]. Backups, restores and
//! replicas all use this path.
//!
//! | file | does |
//! |---|---|
//! | `stream.rs` | reads frames from the bytes of an HTTP body |
//! | `describe.rs` | turns a stored sibling into a portable version |
//! | `export.rs`, `export_bodies.rs` | list versions, and stream their bodies |
//! | `salvage.rs` | does both for a backup, also when too many members are lost |
//! | `receive.rs` | hands the frames of each key to a writer, and collects the receipts |
//! | `receive_checks.rs` | validates what a sender says of a version and its parts |
//! | `receive_key.rs`, `receive_body.rs` | write the versions of one key, and store one body |
//! | `copied_limits.rs` | exempts a replica's origin from the limits that were copied from it |

pub(crate) mod copied_limits;
mod describe;
pub mod export;
mod export_bodies;
pub mod receive;
mod receive_body;
mod receive_checks;
mod receive_key;
pub mod salvage;
mod stream;

pub use stream::FrameSource;

//! Translates MinIO's command line and variables into Holdfast's settings (`docs/reference/minio.md`).
//!
//! *MinIO mode* applies if the program is called `minio`, or if `server` is given a directory without `--data`.
//!
//! The node lives in `DIR/.holdfast`, because any other directory may stand for a bucket. There are no default
//! credentials, because the S3 port listens on all interfaces. MinIO's data are not imported unasked, because that
//! needs as much room again. MinIO's paths for metrics answer 404, because our series have other names, and a
//! successful scrape would silence every alert.
//!
//! **Invariants.** No lower module asks whether this mode is on. The translation writes nothing, so whatever it refuses
//! leaves the volume as it was. Outside the mode, MinIO's variables never stop a start and never move the data.

// Layer: what MinIO is given.
mod command_line;
mod variables;
mod volumes;

// Layer: one part of the translation each.
mod addresses;
mod import;
mod nats;
mod provisioning;

// Layer: the whole translation, in the mode and outside it.
mod mode;
mod outside_mode;

pub use command_line::{MinioArgs, rewrite_arguments};
pub use mode::gather;
pub use outside_mode::complete_settings;
pub use volumes::directory_of_container;

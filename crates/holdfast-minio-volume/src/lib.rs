//! Reads the directory of a MinIO with one drive, and serves it to an import as a read-only S3 store.
//!
//! [`MinioVolume::open`] checks that a directory can be read, [`MinioVolume::survey`] reports what a bucket holds, and
//! [`VolumeStore`] answers the cluster. `docs/internals/format-minio.md` describes the files.
//!
//! **Invariants.** Nothing is written, and nothing outside the directory is read. What cannot be read becomes a
//! [`VolumeFlaw`] with the name of its file, and is never reported as absent.

#![forbid(unsafe_code)]

// Layer: files, and what is wrong with them.
mod cache;
mod files;
mod flaw;
mod msgpack;

// Layer: the settings of MinIO that Holdfast cannot honour.
mod unsupported;

// Layer: one object.
mod body;
mod fs_json;
mod version;
mod xl_meta;

// Layer: the volume as a whole.
mod running;
mod settings;
mod stored_config;
mod survey;
mod users;
mod volume;
mod walk;

// Layer: the volume as an S3 store.
mod store;

#[cfg(test)]
mod tests;

pub use flaw::{FlawKind, VolumeFlaw};
pub use running::{WriteWatch, last_write};
pub use store::VolumeStore;
pub use stored_config::{StoredConfig, UnsupportedSetting};
pub use survey::{BucketSurvey, FlawList};
pub use unsupported::{is_off, is_on, target_suffix, unclear_switches, unsupported_variables};
pub use volume::{MinioVolume, VolumeError};

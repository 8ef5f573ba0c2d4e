//! Parses what people type, and reads the files that they name. Commands and the settings of a server share these parsers.

pub mod arguments;
pub mod byte_size;
pub mod ca_bundle;
pub mod duration;
pub mod flags;
pub mod identity_file;
pub mod moment;
pub mod policy_file;
pub mod root_key_file;
pub mod secret_file;

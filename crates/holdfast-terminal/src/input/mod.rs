//! Parses what people type, and reads the files that they name. Commands and the settings of a server share these parsers.

pub mod arguments;
pub mod byte_size;
pub mod ca_bundle;
pub mod duration;
pub mod moment;
pub mod policy_file;
pub mod secret_file;

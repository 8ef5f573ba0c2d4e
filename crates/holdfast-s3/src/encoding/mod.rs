//! The forms in which S3 writes values as text. These modules do not interpret the values.

pub mod binary;
pub mod headers;
pub mod json;
pub(crate) mod name_list;
pub mod time;
pub mod url;
pub mod written_time;
pub mod xml;

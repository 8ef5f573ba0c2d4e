//! Converts the state of the cluster and its events to the documents of the REST API.

pub mod events;
mod node_names;
pub mod view;

pub(crate) use holdfast_s3::encoding::time::iso_date as time;
pub use node_names::NodeNames;

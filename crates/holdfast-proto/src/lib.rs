//! The gRPC API `holdfast.v1`: `.proto` files, and the Rust code generated from them.
//!
//! This is a separate crate because the generated code is long and rarely changes, so it is
//! compiled once. It depends on no other crate of the workspace. [`v1`] has the services as traits,
//! which `holdfast-api` implements, and clients for them.
#![forbid(unsafe_code)]

/// Code generated from `proto/holdfast/v1`, including the comments there.
#[allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::nursery,
    rustdoc::all,
    reason = "generated"
)]
pub mod v1 {
    tonic::include_proto!("holdfast.v1");
}

/// An encoded `google.protobuf.FileDescriptorSet` of all files and their imports, for reflection.
pub const DESCRIPTION: &[u8] = tonic::include_file_descriptor_set!("holdfast.v1");

#[cfg(test)]
mod tests {
    use prost::Message;

    #[test]
    fn the_description_names_the_services() {
        let set = prost_types::FileDescriptorSet::decode(super::DESCRIPTION).expect("a description");
        let services: Vec<&str> = set
            .file
            .iter()
            .flat_map(|file| &file.service)
            .map(|service| service.name())
            .collect();
        assert_eq!(services, ["Buckets", "Objects", "Versions", "Cluster"]);
    }
}

//! Generates Rust code and a file descriptor set for reflection from the `.proto` files.
//!
//! The compiler, protox, is a library, so a build needs no installed tools.

use std::error::Error;
use std::path::PathBuf;

use prost::Message;

const FILES: [&str; 5] = [
    "proto/holdfast/v1/nodes.proto",
    "proto/holdfast/v1/buckets.proto",
    "proto/holdfast/v1/objects.proto",
    "proto/holdfast/v1/versions.proto",
    "proto/holdfast/v1/cluster.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    let mut files = protox::compile(FILES, ["proto"])?;
    tonic_prost_build::configure()
        .build_transport(false)
        // Use `Bytes` for bodies, so that they are not copied out of the receive buffer.
        .bytes(".holdfast.v1")
        // Use ordered maps for headers.
        .btree_map(".holdfast.v1")
        .compile_fds(files.clone())?;
    // Clients that use reflection need names and numbers, and no comments.
    for file in &mut files.file {
        file.source_code_info = None;
    }
    std::fs::write(out.join("holdfast.v1.bin"), files.encode_to_vec())?;
    Ok(())
}

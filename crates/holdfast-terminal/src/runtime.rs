//! The tokio runtime of client commands.

use crate::failure::Failure;

/// A runtime for client commands. One thread sends and receives, while the other one hashes.
pub fn client_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::io("threads cannot be started", &error))
}

//! Lets a worker read fragments from its *neighbours*, the other workers of its machine, without either core
//! (decision 56).
//!
//! Most bytes of a download lie on the neighbours' disks. A read through the cores takes four of their steps, two
//! queues and several tasks. Here it is one request and one reply on a Unix socket of its own. The neighbour reads and
//! verifies the range, and lends it in shared memory. So only its own threads ever wait for its disk.
//!
//! **Invariant:** these reads only save CPU. Whatever fails or is late is read again through the core, which compares
//! disks, rebuilds ranges and repairs damage.
//!
//! **Weak**: the neighbour does not merge equal reads, and the counters of messages do not include these bytes.

mod client;
mod server;
mod socket;
#[cfg(test)]
mod tests;

pub(super) use client::NeighbourReader;
pub use server::OnPieceRead;
pub(super) use server::{accept, listen};

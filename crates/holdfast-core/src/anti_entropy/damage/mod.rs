//! Finds the damage on this node's disk, and repairs it from the other homes (rules R3, R5).
//!
//! [`scrub`] reads the whole disk, and [`lasting`] says when its rows are set aside. A damaged record gets a read repair.

// Layer: the repair of each other kind of data.
pub(crate) mod chunk_repair;
mod hints;
mod registry;
pub(crate) mod uploads;

// Layer: finding damage.
pub(super) mod scrub;
mod scrub_memory;

// Layer: what damage means for the disk.
pub(super) mod lasting;

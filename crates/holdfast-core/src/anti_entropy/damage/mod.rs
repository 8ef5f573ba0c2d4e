//! Finds the damage on this node's disk, and repairs it from the other homes (rules R3, R5).
//!
//! [`scrub`] reads the whole disk, and [`unreadable_rows`] notes what any other read fails on. [`known`] says whether
//! the disk counts as damaged, and [`lasting`] when its rows are set aside. A damaged record gets an ordinary read
//! repair.

// Layer: the repair of each other kind of data.
pub(crate) mod chunk_repair;
mod hints;
mod registry;
pub(crate) mod uploads;

// Layer: finding damage.
pub(super) mod scrub;
mod scrub_memory;
pub(crate) mod unreadable_rows;

// Layer: what damage means for the disk.
pub(super) mod known;
pub(super) mod lasting;

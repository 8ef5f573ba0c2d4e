//! Tests of the formats on disk and wire: golden files, round trips, and bytes that nobody wrote.

mod allocations;
mod arbitrary;
mod arbitrary_messages;
mod arbitrary_pieces;
mod garbage_samples;
mod golden;
mod hostile;
mod hosts;
mod import_samples;
mod layout_samples;
mod limits;
mod piece_samples;
mod pull_samples;
mod round_samples;
mod round_trip;
mod rows;
mod salvage_samples;
mod samples;
mod timings;
mod version_merge;
mod version_samples;

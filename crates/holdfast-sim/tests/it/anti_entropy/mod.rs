//! How copies become equal again: hints, comparisons, and the repair of damage.

mod chunk_repair;
mod chunk_sums;
mod compare;
mod damaged_hints;
mod damaged_registry;
mod damaged_rows;
mod handoff;
mod hint_holders;
mod pulls;
mod repair;
mod unknown_buckets;
mod unreadable_rows;

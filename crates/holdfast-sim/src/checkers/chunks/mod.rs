//! The checkers of chunks, their pieces, and uploads.

pub mod confirmations;
pub mod pieces;
pub mod survival;
pub mod uploads;
pub mod witness;
pub mod worklists;

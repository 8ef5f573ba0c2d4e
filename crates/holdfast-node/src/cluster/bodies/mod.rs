//! Bodies in transit: uploads are cut into chunks and downloads are streamed, within a limit of memory.

mod backoff;
mod last_resort;
pub(super) mod memory;
pub(super) mod ranges;
pub(super) mod reader;
pub(super) mod spill;
mod window;
pub(super) mod writer;

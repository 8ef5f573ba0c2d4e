//! Bodies in transit: uploads are cut into chunks and downloads are streamed, within a limit of memory.

pub(super) mod memory;
pub(super) mod ranges;
pub(super) mod reader;
mod window;
pub(super) mod writer;

//! The values that both the core and the command line interpret.
//!
//! They have a crate of their own, so that an edit of the core does not recompile the command line. The core
//! re-exports them, and server code imports them from there.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

// Layer: values that need no other module.
pub mod code;
pub mod levels;
pub mod limits;
pub mod lock;
#[macro_use]
mod newtype;

// Layer: values that are built from those.
pub mod amended_header;
pub mod dot;
pub mod dot_text;

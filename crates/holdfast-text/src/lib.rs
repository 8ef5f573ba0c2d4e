//! Reads text files, and escapes text for output, in the same way for servers and commands.
#![forbid(unsafe_code)]

pub mod escape;
pub mod text_file;

//! Reads text files and their paths, and escapes text for output, in the same way for servers and commands.
#![forbid(unsafe_code)]

pub mod escape;
pub mod local_path;
pub mod text_file;

//! Text from outside has one way in and one way out, for servers and commands alike.
#![forbid(unsafe_code)]

pub mod escape;
pub mod text_file;

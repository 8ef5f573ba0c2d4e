//! The commands for objects: `ls`, `du`, `find`, `cp`, `mv`, `sync`, `cat`, `stat`, `share` and `rm`.

mod conditional_write;
pub mod conditions;
pub mod copy;
pub mod copy_encryption;
pub mod disk_usage;
mod ends;
mod file_tree;
pub mod find;
pub mod list;
mod no_match;
mod object_walk;
pub mod remove;
pub mod rename;
mod several_sources;
pub mod share;
pub mod show;
mod single_copy;
pub mod sync;
pub mod transfers;

//! The commands for objects: `ls`, `du`, `find`, `cp`, `mv`, `sync`, `cat`, `stat`, `share` and `rm`.

pub mod conditions;
pub mod copy;
pub mod disk_usage;
mod ends;
mod file_tree;
pub mod find;
pub mod list;
mod object_walk;
pub mod remove;
pub mod rename;
pub mod share;
pub mod show;
mod single_copy;
pub mod sync;
pub mod transfers;

//! The commands for objects: `ls`, `cp`, `sync`, `cat`, `stat`, `share` and `rm`.

pub mod conditions;
pub mod copy;
mod ends;
mod file_tree;
pub mod list;
pub mod remove;
pub mod share;
pub mod show;
mod single_copy;
pub mod sync;
pub mod transfers;

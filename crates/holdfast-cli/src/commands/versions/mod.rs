//! The commands for versions and locks: `history`, `undelete`, `rewind` and `lock`, and what `ls`, `cp`, `rm` and
//! `rb` need for versions. They use REST with the access key of the commands for objects.

pub mod history;
pub mod lock;
pub mod markers;
pub mod past;
pub mod purge;
pub mod rewind;
pub mod selection;
pub mod undelete;

//! The nouns that every other layer uses: ids, records, contexts, places on the ring, quorums.
//!
//! They are plain values with pure functions. Their bytes are defined in [`crate::wire::format`].
//!
//! Objects: `ids`, `request_id`, `dot_text`, `place`, `context`, `record`, `content`, `sealed`, `condition`, `bucket`. Versions:
//! `version`, `lock`, `amendment`. Replication:
//! `quorum`, `paxos`, `fingerprint`, `garbage`. Erasure coding: `erasure`, `coding`. Members: `member`, `announcement`, `old_copy`, `damage`. Reports to operators:
//! `event`, `invariant`, `comparison`, `repair`, `scrub`. The environment: `storage`, `disk_class`, `time`, `backoff`,
//! `random`. `codec` has the primitives of all formats, `shared_map` the registry's maps, and `planted` the faults that
//! the simulator must catch.

pub mod amendment;
pub mod announcement;
pub mod backoff;
pub mod bucket;
pub mod codec;
pub mod coding;
pub mod comparison;
pub mod condition;
pub mod content;
pub mod context;
pub mod damage;
pub mod disk_class;
pub mod erasure;
pub mod event;
pub mod fingerprint;
pub mod garbage;
pub mod ids;
pub mod import;
pub mod invariant;
pub mod member;
pub mod old_copy;
pub mod paxos;
pub mod place;
pub mod planted;
pub mod quorum;
pub(crate) mod random;
pub mod record;
pub mod repair;
mod request_id;
pub mod reserved;
pub(crate) mod response_times;
pub mod scrub;
pub mod sealed;
pub(crate) mod shared_map;
pub mod storage;
pub mod time;
pub mod version;

pub use holdfast_types::{dot_text, lock};

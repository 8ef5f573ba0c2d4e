//! The routes that show and operate the cluster: members and join tokens, the layout and its changes, key
//! locations, Chord, repairs, lost objects, salvages, free space, event streams, statistics, health checks and
//! metrics.

pub(super) mod added_fields;
pub(super) mod audit;
pub(super) mod chord;
pub(super) mod clock;
pub(super) mod events;
pub(super) mod free_space;
pub(super) mod health;
pub(super) mod join_token;
pub(super) mod layout;
pub(super) mod layout_change;
pub(super) mod layout_witness;
pub(super) mod locate;
pub(super) mod lost_objects;
pub(super) mod members;
pub(super) mod metrics;
pub(super) mod recovery;
pub(super) mod rename_host;
pub(super) mod repair;
pub(super) mod salvage;
pub(super) mod stats;
pub(super) mod stream;
pub(super) mod usage;

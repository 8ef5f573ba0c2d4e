//! Tests of the simulator: a seed always gives the same run, every checker has something to check,
//! every planted fault is noticed, and bugs stay fixed, each guarded by a scripted story.

mod anti_entropy;
mod autopilot;
mod busy_disks;
mod chord;
mod coverage;
mod damaged_store;
mod determinism;
mod dynamo;
mod erasure;
mod garbage_collection;
mod halves;
mod hearsay;
mod hosts;
mod idle;
mod imports;
mod invariants;
mod likely_stand_ins;
mod lost_disk;
mod member_races;
mod members;
mod one_key;
mod outdated_homes;
mod planted;
mod replication;
mod reused_names;
mod salvage;
mod slow_disk;
mod small_cluster;
mod sweep;
mod traffic;
mod versions;
mod work;
mod writes;
mod wrong_clocks;
mod zones;

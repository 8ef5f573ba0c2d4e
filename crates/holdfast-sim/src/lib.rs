//! A simulated cluster in one thread: the real node code (`holdfast_core::node::Node`) on simulated
//! machines, disks, clocks, network and clients, with a checker for each promise.
//!
//! A run depends on its seed only: there is no clock, thread, ambient randomness or hash map.
//! `cargo xtask sim --seed S --trace` replays any failure. `docs/internals/simulator.md` explains how to read
//! a trace, and how to add a fault, a checker or a planted bug.
#![forbid(unsafe_code)]

// Layer: what a seed draws, and what a run records.
pub mod coverage;
pub mod exemptions;
pub mod factors;
pub mod judgements;
mod listed_enum;
pub mod machine_set;
pub mod monitor;
pub mod observation;
pub mod pairs;
pub mod plan;
pub mod promise;
pub mod rng;
pub mod trace;
pub mod trace_text;
pub mod truth;
pub mod uplinks;

// Layer: the simulated machines, disks and network.
pub mod damaged_store;
pub mod hard_disk;
pub mod traffic;
pub mod world;

// Layer: judging the nodes by the true history and by the world.
pub mod checkers;

// Layer: what drives and inspects a world.
pub mod chord;
mod clients;
mod read_back;
mod rounds;
pub mod seed;
mod versions;
pub mod workload;
mod workloads;

// Layer: running seeds.
pub mod many_seeds;
pub mod recorded_seeds;
pub mod run;

//! The state of the whole cluster, as the console, the command line, REST, gRPC and Prometheus show it.
//!
//! [`watch`] collects what the members report, [`health`] judges it, and [`layout_change`] previews a change of the
//! members. This crate serves no request: `holdfast-api` does, with what it finds here.
#![forbid(unsafe_code)]

// Layer: what a server knows of itself, and the words for it.
mod disk_reading;
pub mod host_disks;
pub mod stats;
mod wording;

// Layer: previews and findings, which are computed without any request to a member.
pub mod health;
pub mod layout_change;
mod room;

// Layer: the documents of the status.
pub mod json;

// Layer: collecting the reports of the members.
pub mod watch;

// Layer: answers that need current reports.
pub mod change_plan;
pub mod metrics;

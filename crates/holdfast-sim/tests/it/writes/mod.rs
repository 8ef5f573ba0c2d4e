//! Puts, deletions and uploads: who coordinates them, and what retries and failures do to them.

mod attempts;
mod commit_deadline;
mod expiry;
mod forwarding;
mod full_disks;
mod overload;
mod retries;
mod rounds;
mod second_fan_out;
mod strict_reads;
mod unresponsive;
pub(crate) mod uploads;

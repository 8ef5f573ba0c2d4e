//! The state of the whole cluster, as the console, the command line, REST and gRPC show it.
//!
//! `watch` collects what the members report, `health` judges it, and `layout_change` previews a change of
//! the members. `view_json` and `event_json` convert to JSON, and `wording` formats numbers and names for
//! sentences. `disk_reading` keeps reads of a disk off the runtime's workers, and `room` estimates how much more fits.
//! `shares` says how copies and fragments spread over the members.

pub(crate) mod disk_reading;
pub(crate) mod event_json;
pub(crate) mod health;
pub(crate) mod layout_change;
mod room;
pub(crate) mod shares;
pub(crate) mod view_json;
pub(crate) mod watch;
mod wording;

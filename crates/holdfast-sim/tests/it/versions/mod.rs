//! Versions and locks (rules V1 to V11): one story for each thing that goes wrong without a rule.

mod damaged_index;
mod evidence;
mod forgetting;
mod listings;
mod locks;
mod order;
pub(crate) mod requests;
mod rounds;
mod short_pages;

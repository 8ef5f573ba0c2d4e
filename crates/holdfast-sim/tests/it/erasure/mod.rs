//! Stories about coded chunks (rules E1 to E10).
//!
//! Most of them follow one chunk, and end by looking at the disks: how many of them could be lost now?

mod budget;
mod conversion;
mod dropping;
mod five_copies;
mod healing;
mod known_damage;
mod members;
mod missing_segments;
mod one_chunk;
mod reads;
mod rebuild_speed;
mod refill_waits;
mod repairs;
mod rollbacks;
mod scattered_rot;
mod surveys;
mod writes;

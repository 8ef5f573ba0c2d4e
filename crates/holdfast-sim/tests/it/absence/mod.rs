//! Space is freed while members are absent, and on full disks (rules X1, X2).

mod full_disks;
mod month;
mod objects;
mod second_siblings;

//! The checkers of the Paxos rounds that decide conditional writes.

pub mod chosen;
pub mod judged;
pub mod linearizable;
pub mod races;
pub mod registers;
pub mod votes;

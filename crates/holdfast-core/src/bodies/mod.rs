//! The bodies of large objects, which are cut into chunks (rules D9 to D11, E1 to E10).
//!
//! [`placement`] alone says which member holds which piece of a chunk. The other files ask it whenever they
//! need a member.
//!
//! | job | copies | coded chunks |
//! |---|---|---|
//! | serve clients | `write.rs`, `read.rs` | `stripe_write.rs`, `stripe_read.rs`, `gather` |
//! | give a home the piece that it lacks | `piece_handover`, `make.rs` | the same |
//! | answer members | `write.rs` | `serve.rs` |
//!
//! For both, `make.rs` also repairs a damaged piece, `strays.rs` works off the stored worklist, `hints.rs` readdresses
//! hints, `hedge.rs` says when a read asks another member, `compare.rs` lists chunks for anti-entropy, `handover.rs`
//! follows a change of the layout, and `remove.rs` deletes garbage. `witness.rs` says when a witness takes a copy.
//!
//! The replica below only stores what it is given. The layers above run the scans and timers of
//! comparisons, handoff and handover, which chunks share with rows.

pub(crate) mod compare;
mod gather;
pub(crate) mod handover;
mod hedge;
pub(crate) mod hints;
mod make;
pub(crate) mod piece_handover;
pub mod placement;
pub(crate) mod read;
pub(crate) mod remove;
pub(crate) mod serve;
pub(crate) mod strays;
pub(crate) mod stripe_read;
pub(crate) mod stripe_write;
mod witness;
pub(crate) mod write;

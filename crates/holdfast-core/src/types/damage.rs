//! How a store reports the damage that its start has found (rules R2, R3). The real and the simulated store share this.
//!
//! The keys name empty rows of [`Space::Meta`](crate::types::storage::Space::Meta). A store that has lost rows is an
//! [old copy](crate::types::old_copy) instead.

/// The key of a row that exists from the loss of a disk, or of some pieces, until all pieces are rebuilt (rule E8).
pub const REFILLING_KEY: &[u8] = b"refilling-pieces";

/// The key of a row that exists while the disk is due for an early scrub, because it has failed or was found damaged.
pub const SCRUB_DUE_KEY: &[u8] = b"scrub-due";

/// The key of a row that exists while the disk counts as damaged, so that a restart does not raise the budget (rule
/// R5). Only the core writes it.
pub const DAMAGED_KEY: &[u8] = b"damaged";

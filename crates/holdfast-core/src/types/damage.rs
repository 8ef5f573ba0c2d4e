//! How a store reports the damage that its start has found (rules R2, R3). The real and the simulated store share this.
//!
//! The keys name empty rows of [`Space::Meta`](crate::types::storage::Space::Meta). A store that has lost rows is an
//! [old copy](crate::types::old_copy) instead.

/// Exists from the loss of a disk, or of some of its pieces, until the disk has all its pieces again (rule E8).
pub const REFILLING_KEY: &[u8] = b"refilling-pieces";

/// Exists while the disk is due for a scrub ahead of its schedule, because it has failed or was found damaged.
pub const SCRUB_DUE_KEY: &[u8] = b"scrub-due";

/// Exists while the disk counts as damaged, so that a restart does not raise the budget (rule R5). Only the core writes it.
pub const DAMAGED_KEY: &[u8] = b"damaged";

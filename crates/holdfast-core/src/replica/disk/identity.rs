//! The identity of this node's data directory: the actor, the number of this start, whether the last run
//! ended cleanly, and whether the data are complete (rules S1, D2).

use alloc::vec::Vec;
use bytes::Bytes;

use crate::config::NodeConfig;
use crate::replica::disk::clock::was_ahead;
use crate::replica::disk::refill::is_rolled_back;
use crate::types::announcement::FormerActor;
use crate::types::ids::{ActorId, Tick};
use crate::types::old_copy::LAST_COPY_KEY;
use crate::types::storage::{Batch, ReadError, Space, Storage};

pub(in crate::replica) const IDENTITY_KEY: &[u8] = b"identity";

/// Key of the tick bound in [`Space::Meta`]. It is apart from the identity because it is written
/// while the node runs.
pub(crate) const TICK_BOUND_KEY: &[u8] = b"tick-bound";

/// The format version in the first byte of the tick bound's row.
const TICK_BOUND_VERSION: u8 = 1;

/// The format version in the first byte of the identity row.
const IDENTITY_VERSION: u8 = 4;

/// Length of the identity row: version, actor, boot, unclean boot, clean mark, kernel, birth, state
/// of the disk, former actor with its boot and bound, whether a bound is unproven, and that bound.
const IDENTITY_BYTES: usize = 1 + 8 + 8 + 8 + 1 + 16 + 8 + 1 + 3 * 8 + 1 + 8;

/// Whether this node's data directory is complete, new, being refilled, or an old copy (rules S1, S2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DataState {
    /// The data directory holds all that this node has acknowledged.
    Whole,
    /// The data directory is new, and no member has said yet whether this node had another one before.
    New,
    /// This node has lost an earlier data directory, and is refilling this one from other nodes.
    Lost,
    /// The data directory was restored from an old copy. Its rows must not be used.
    Old,
}

/// The stored identity of this node's data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Identity {
    /// The actor in the dots that this node issues. Each new data directory gets a new one.
    pub(crate) actor: ActorId,
    /// The number of this start, which every start raises by one.
    pub(crate) boot: u64,
    /// The number of the last start after a crash that may have lost dots which had been sent. Copies whose life began
    /// before that start begin a new life (rule D2).
    pub(crate) unclean_boot: u64,
    /// When the data directory was created, in Unix milliseconds.
    pub(crate) born_ms: u64,
    pub(crate) disk: DataState,
    /// The actor that this data directory had before a wrong clock forced a new one (rule S4), or all zero.
    pub(crate) former: FormerActor,
    /// The tick bound when other members last confirmed this disk, or `None` if they have since this start. An old copy
    /// of a disk raises its bound like any other disk, so what it has written since proves nothing (rule S1).
    pub(crate) proven_bound: Option<Tick>,
    /// Identifies the running kernel. A restart under the same kernel has lost no writes (rule D2).
    kernel: [u8; 16],
}

impl Identity {
    /// Reads the identity, raises the number of the start, and judges how the last run ended. The
    /// change is added to `batch`.
    ///
    /// If the tick bound shows that the clock of an earlier run was far ahead, the data go on under
    /// a new actor (rule S4). Lives of the old actor would have to lie above its ticks, and would
    /// win over all other writes until that time has come.
    pub(crate) fn start(
        config: &NodeConfig,
        bound: Tick,
        storage: &dyn Storage,
        batch: &mut Batch,
    ) -> Result<Self, ReadError> {
        let was_ahead = was_ahead(bound, config.started_ms);
        let is_alone = config.layout.members().len() == 1;
        // A member with peers gives up in `refill.rs`, which checks that a registry remains (rule U4). So does a disk
        // that was restored from an old copy, because it must first merge its old records (rule T7).
        let gives_up = config.gives_up_lost_data && is_alone && !is_rolled_back(storage);
        if is_alone {
            // A sole member needs no refill after a salvage, so nothing else would remove this row.
            batch.remove(Space::Meta, LAST_COPY_KEY.to_vec());
        }
        let identity = match storage.get(Space::Meta, IDENTITY_KEY)? {
            None => Self {
                actor: config.fresh_actor,
                boot: 1,
                unclean_boot: 0,
                born_ms: config.started_ms,
                disk: match config.is_disk_lost {
                    // An empty disk counts as complete if no other node can refill it.
                    _ if is_alone => DataState::Whole,
                    true => DataState::Lost,
                    false => DataState::New,
                },
                former: FormerActor::default(),
                proven_bound: (!is_alone).then_some(Tick(0)),
                kernel: config.kernel,
            },
            Some(row) => {
                let (last, was_clean) = Self::decode(&row).ok_or(ReadError::Corrupt)?;
                let same_kernel = last.kernel == config.kernel && config.kernel != [0; 16];
                let boot = last.boot.saturating_add(1);
                let unclean_boot = if (was_clean || same_kernel) && !was_ahead {
                    last.unclean_boot
                } else {
                    boot
                };
                // With a new actor, advance the data directory's creation time by only 1 ms. The later of two
                // directories counts as newer (rule S1), so one that has replaced this directory stays newer.
                let born_ms = last.born_ms.saturating_add(u64::from(was_ahead));
                let proven = last.proven_bound.unwrap_or(bound);
                let known_as = FormerActor {
                    actor: last.actor,
                    boot,
                    bound: proven,
                };
                Self {
                    actor: if was_ahead { config.fresh_actor } else { last.actor },
                    boot,
                    unclean_boot,
                    born_ms,
                    disk: match last.disk {
                        DataState::Lost | DataState::New if gives_up => DataState::Whole,
                        disk => disk,
                    },
                    former: if was_ahead { known_as } else { last.former },
                    proven_bound: (!is_alone).then_some(if was_ahead { Tick(0) } else { proven }),
                    kernel: config.kernel,
                }
            }
        };
        identity.write(batch);
        Ok(identity)
    }

    pub(crate) fn write(&self, batch: &mut Batch) {
        batch.put(Space::Meta, IDENTITY_KEY.to_vec(), self.encode(false));
    }

    /// Adds the marker of a clean shutdown to a batch.
    pub(crate) fn stop(&self, batch: &mut Batch) {
        batch.put(Space::Meta, IDENTITY_KEY.to_vec(), self.encode(true));
    }

    fn encode(&self, clean: bool) -> Bytes {
        let mut row = Vec::with_capacity(IDENTITY_BYTES);
        row.push(IDENTITY_VERSION);
        row.extend_from_slice(&self.actor.0.to_be_bytes());
        row.extend_from_slice(&self.boot.to_be_bytes());
        row.extend_from_slice(&self.unclean_boot.to_be_bytes());
        row.push(u8::from(clean));
        row.extend_from_slice(&self.kernel);
        row.extend_from_slice(&self.born_ms.to_be_bytes());
        row.push(self.disk as u8);
        row.extend_from_slice(&self.former.actor.0.to_be_bytes());
        row.extend_from_slice(&self.former.boot.to_be_bytes());
        row.extend_from_slice(&self.former.bound.0.to_be_bytes());
        row.push(u8::from(self.proven_bound.is_some()));
        row.extend_from_slice(&self.proven_bound.unwrap_or(Tick(0)).0.to_be_bytes());
        row.into()
    }

    pub(in crate::replica) fn decode(row: &[u8]) -> Option<(Self, bool)> {
        let (born_ms, disk) = match (row.first()?, row.len()) {
            // Version 1 of the identity row has no creation time.
            (1, 42) => (0, DataState::Whole),
            // Version 2 of the identity row has no former actor, and version 3 no proven tick bound.
            (2, 51) | (3, 75) | (&IDENTITY_VERSION, IDENTITY_BYTES) => {
                let born_ms = row[42..50].try_into().ok().map(u64::from_be_bytes)?;
                let disk = match row[50] {
                    0 => DataState::Whole,
                    1 => DataState::New,
                    2 => DataState::Lost,
                    3 => DataState::Old,
                    _ => return None,
                };
                (born_ms, disk)
            }
            _ => return None,
        };
        let number = |at: usize| row[at..at + 8].try_into().ok().map(u64::from_be_bytes);
        let former = if row.len() >= 75 {
            FormerActor {
                actor: ActorId(number(51)?),
                boot: number(59)?,
                bound: Tick(number(67)?),
            }
        } else {
            FormerActor::default()
        };
        let proven_bound = match row.get(75) {
            Some(1) => Some(Tick(number(76)?)),
            _ => None,
        };
        let identity = Self {
            actor: ActorId(number(1)?),
            boot: number(9)?,
            unclean_boot: number(17)?,
            kernel: row[26..42].try_into().ok()?,
            born_ms,
            disk,
            former,
            proven_bound,
        };
        Some((identity, row[25] == 1))
    }
}

/// Reads the stored tick bound, which is zero if none was ever written.
pub(crate) fn read_tick_bound(storage: &dyn Storage) -> Result<Tick, ReadError> {
    let row = storage.get(Space::Meta, TICK_BOUND_KEY)?;
    row.map_or(Ok(Tick(0)), |row| decode_tick_bound(&row))
}

pub(crate) fn decode_tick_bound(row: &[u8]) -> Result<Tick, ReadError> {
    let bound = row
        .strip_prefix(&[TICK_BOUND_VERSION])
        .and_then(|bound| bound.try_into().ok());
    bound.map(u64::from_be_bytes).map(Tick).ok_or(ReadError::Corrupt)
}

pub(crate) fn write_tick_bound(bound: Tick, batch: &mut Batch) {
    let mut row = Vec::with_capacity(9);
    row.push(TICK_BOUND_VERSION);
    row.extend_from_slice(&bound.0.to_be_bytes());
    batch.put(Space::Meta, TICK_BOUND_KEY.to_vec(), row);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_can_be_read_back() {
        let identity = Identity {
            actor: ActorId(7),
            boot: 3,
            unclean_boot: 2,
            born_ms: 1_700_000_000_000,
            disk: DataState::Lost,
            former: FormerActor {
                actor: ActorId(6),
                boot: 2,
                bound: Tick(77),
            },
            proven_bound: Some(Tick(88)),
            kernel: [9; 16],
        };
        assert_eq!(Identity::decode(&identity.encode(true)), Some((identity, true)));
        assert_eq!(Identity::decode(&identity.encode(false)), Some((identity, false)));
        assert_eq!(Identity::decode(b"short"), None);
        let earlier = |version, bytes| {
            let mut row = identity.encode(true)[..bytes].to_vec();
            row[0] = version;
            Identity::decode(&row)
        };
        let of_version_3 = Identity {
            proven_bound: None,
            ..identity
        };
        assert_eq!(earlier(3, 75), Some((of_version_3, true)));
        let of_version_2 = Identity {
            former: FormerActor::default(),
            ..of_version_3
        };
        assert_eq!(earlier(2, 51), Some((of_version_2, true)));
        let of_version_1 = Identity {
            disk: DataState::Whole,
            born_ms: 0,
            ..of_version_2
        };
        assert_eq!(earlier(1, 42), Some((of_version_1, true)));
    }
}

//! The request ids and the names of settings that have a fixed meaning. Released formats had no field for these
//! meanings, so each uses a value that earlier releases pass on unchanged.
//!
//! **Invariant**: no value here changes or gets a second meaning, because members of two releases exchange them.

use crate::types::ids::RequestId;

/// Only writes need an id of their own, and theirs are hashes or random. So the highest ids are free.
const fn below_highest(distance: u128) -> RequestId {
    RequestId(u128::MAX - distance)
}

/// Makes a whole read a *salvage read* (rule M11): members answer it even if they abstain, and it needs no home.
pub const SALVAGE_READ: RequestId = below_highest(0);

/// Marks the whole read before the first lock of a null version (rule V8). A member answers it only if it will refuse
/// every write with earlier settings.
pub const LOCK_READ: RequestId = below_highest(1);

/// Marks a message of background work, which yields the disk to clients.
pub(crate) const BACKGROUND_REQUEST: RequestId = below_highest(2);

/// Marks the retry of a failed chunk read, and its messages. Members then also offer the pieces on the read-only disks
/// of their hosts (rule R6).
pub const LAST_RESORT_READ: RequestId = below_highest(3);

/// Marks the read by which a salvage asks what a member remembers of a key (rule R6).
pub const RECALL_READ: RequestId = below_highest(4);

/// Makes a whole get an *audit read* (rule U1), which reports the object as lost if no member has an intact copy.
/// Releases before 0.6.0 ignore it, and never give that answer.
pub const AUDIT_READ: RequestId = below_highest(8);

/// Marks messages to a member that has called its copy of a key damaged (rules R6, U1). A read is answered like a
/// [`RECALL_READ`], with as much as is intact. A write replaces what is damaged. Releases before 0.6.0 ignore it.
pub(crate) const PAST_DAMAGE: RequestId = below_highest(9);

/// The prefix of the settings in which nodes keep notes about the cluster itself. Gateways cannot write them, and
/// backups skip them. The first such notes named replaced secrets. Later ones share the prefix, because release 0.3.0
/// would report a setting with a new prefix as a gap in each backup.
pub const NODES_NOTES_PREFIX: &str = "replaced/";

/// The setting that holds the last trusted time, in Unix milliseconds (rule J2).
pub const TIME_SETTING: &str = "replaced/trusted-time";

/// The setting that pauses expiry after a salvage, until an operator removes it (rule U6). It holds the time of that
/// salvage in Unix milliseconds.
pub const EXPIRY_PAUSE_SETTING: &str = "replaced/expiry-paused";

/// Each giving up leaves a setting with this prefix and its time in Unix milliseconds (rule U3).
pub const GIVEN_UP_PREFIX: &str = "replaced/given-up/";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_are_those_that_releases_exchange() {
        let ids = [
            SALVAGE_READ,
            LOCK_READ,
            BACKGROUND_REQUEST,
            LAST_RESORT_READ,
            RECALL_READ,
            AUDIT_READ,
            PAST_DAMAGE,
        ];
        assert_eq!(ids.map(|id| !id.0), [0, 1, 2, 3, 4, 8, 9]);
        assert_eq!(NODES_NOTES_PREFIX, "replaced/");
        let notes = [TIME_SETTING, EXPIRY_PAUSE_SETTING, GIVEN_UP_PREFIX].map(|name| name.strip_prefix("replaced/"));
        assert_eq!(notes, ["trusted-time", "expiry-paused", "given-up/"].map(Some));
    }
}

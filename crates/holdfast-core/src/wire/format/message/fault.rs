//! Refusals of homes and faults of coordinators, as bytes.

use crate::types::condition::Unmet;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::Refusal;
use crate::wire::request::{ReadFault, StateChange, WriteError, WriteFault};

// Tag 0 must stay free, because it marks the value of a `Result`.
tagged! {
    Refusal, "refusal":
    1 Damaged;
    2 Absent;
    3 Io;
    4 DiskFull;
    5 ClockRefused;
    6 UploadClosed;
    7 CommitDeadlinePassed;
    8 NotHome;
    9 Malformed;
    10 Overloaded;
    11 NotReadYet;
    12 Abstains;
    13 BucketDeleting;
    14 BucketDeleted;
    15 SettingsChanged;
    16 Locked;
}

in_order! {
    WriteError: state, fault;
}

tagged! {
    StateChange, "change of state":
    0 Unchanged;
    1 Unknown;
}

tagged! {
    WriteFault, "fault of a write":
    0 Unavailable { needed, reached, down };
    1 TimedOut { needed, synced };
    2 TooManySiblings;
    3 RequestIdReused;
    4 ClockRefused;
    5 DiskFull;
    6 Damaged;
    7 NoSuchUpload;
    8 CommitDeadlinePassed;
    9 Overloaded;
    10 Unmet[Unmet::NoObject];
    11 Unmet[Unmet::OtherObject];
    12 Contended;
    13 NeedsUpgrade;
    14 BucketDeleting;
    15 BucketDeleted;
    16 SettingsChanged;
    17 Unmet[Unmet::Locked];
    18 TooFewHosts { needed, reached, down };
    19 ReadOnly { needed, reached, down };
}

tagged! {
    ReadFault, "fault of a read":
    0 Unavailable { needed, reached, down };
    1 TimedOut { needed, answered };
    2 Damaged;
    3 NoSuchUpload;
    4 Overloaded;
    5 Lost;
}

//! What can be wrong with a cluster, and how much it matters. `standard_advice.rs` says what to do about it.
//!
//! Long on purpose: it consists of tables with a row for each kind, which are changed together.

use holdfast_client::types::advice::Advice;
use holdfast_client::types::cluster::HealthVerdict;
use holdfast_objects::encryption::vault::{MASTER_KEY_FORGOTTEN, VAULT_REFUSED, VAULT_SEALED, VAULT_UNREACHABLE};
use holdfast_objects::features::audit::{AUDIT_DROPPED, AUDIT_FAILING};
use holdfast_objects::features::events::{EVENT_QUEUE_FULL, EVENTS_WAITING};
use holdfast_objects::features::expiry::pause::EXPIRY_PAUSED;
use holdfast_objects::features::imports::{IMPORT_OUTDATED, IMPORT_STALLED};
use holdfast_objects::features::past_keys::PAST_KEY_EXPIRING;
use holdfast_objects::features::replication::REPLICATION_BEHIND;
use holdfast_objects::features::unenforced_policies::POLICY_UNENFORCED;
use holdfast_objects::server::conditions::{CLOCK_JUMPED, LOG_DROPPED, SESSION_POLICY_UNENFORCED};

/// The severity of a finding, which decides the colour in the console.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HealthLevel {
    /// Nothing needs attention.
    Good,
    /// Something needs attention, but the cluster still serves requests.
    Warning,
    /// Requests fail, or data may be lost.
    Alarm,
}

impl HealthLevel {
    pub const ALL: [Self; 3] = [Self::Good, Self::Warning, Self::Alarm];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "watch",
            Self::Alarm => "alarm",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthFinding {
    pub kind: FindingKind,
    /// The description of the finding, in whole sentences.
    pub text: String,
    pub advice: Advice,
}

/// The kinds of findings, in the order in which the health summary lists them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FindingKind {
    DataLoss,
    ChunkShort,
    Unavailable,
    WitnessFull,
    MasterKeyMissing,
    CertificateExpired,
    MasterKeyFileChanged,
    VaultKeyRejected,
    ChecksumsDiffer,
    MasterKeyForgotten,
    DeletionRefused,
    NodeRunsTwice,
    NodeUnreachable,
    NodeDown,
    DiskFailed,
    DiskStalled,
    DiskFull,
    ChangeStuck,
    SecondCopyMissing,
    Unsalvaged,
    Refilling,
    EmptySlots,
    ClockOff,
    ClockJumped,
    ExpiryPaused,
    VaultRefused,
    VaultSealed,
    VaultUnreachable,
    EventQueueFull,
    Maintenance,
    Changing,
    WitnessLow,
    CopiesMissing,
    FragmentsMissing,
    CatchingUp,
    WritesWaiting,
    StraysStay,
    CodingMismatch,
    EventsWaiting,
    AuditFailing,
    AuditDropped,
    LogDropped,
    ReplicationBehind,
    PolicyUnenforced,
    SessionPolicyUnenforced,
    KeyOutsideVault,
    ImportStalled,
    ImportOutdated,
    RestoreUnfinished,
    BackupOld,
    PastKeyExpiring,
    DiskLow,
    DiskSizeUnknown,
    GarbageBacklog,
    CertificateExpiring,
    PlainHttp,
    UnsafeNoSync,
    VersionsDiffer,
    Repairing,
    SingleCopy,
    SharedDrive,
    DiskMoved,
    WitnessSharesHost,
    WitnessStandsIn,
    Converting,
    Strays,
    DiskUnused,
    SpaceHeld,
    AllNodesNeeded,
    FewerNodesThanCopies,
}

impl FindingKind {
    pub const ALL: &[Self] = &[
        Self::DataLoss,
        Self::ChunkShort,
        Self::Unavailable,
        Self::WitnessFull,
        Self::MasterKeyMissing,
        Self::CertificateExpired,
        Self::MasterKeyFileChanged,
        Self::VaultKeyRejected,
        Self::ChecksumsDiffer,
        Self::MasterKeyForgotten,
        Self::DeletionRefused,
        Self::NodeRunsTwice,
        Self::NodeUnreachable,
        Self::NodeDown,
        Self::DiskFailed,
        Self::DiskStalled,
        Self::DiskFull,
        Self::ChangeStuck,
        Self::SecondCopyMissing,
        Self::Unsalvaged,
        Self::Refilling,
        Self::EmptySlots,
        Self::ClockOff,
        Self::ClockJumped,
        Self::ExpiryPaused,
        Self::VaultRefused,
        Self::VaultSealed,
        Self::VaultUnreachable,
        Self::EventQueueFull,
        Self::Maintenance,
        Self::Changing,
        Self::WitnessLow,
        Self::CopiesMissing,
        Self::FragmentsMissing,
        Self::CatchingUp,
        Self::WritesWaiting,
        Self::StraysStay,
        Self::CodingMismatch,
        Self::EventsWaiting,
        Self::AuditFailing,
        Self::AuditDropped,
        Self::LogDropped,
        Self::ReplicationBehind,
        Self::PolicyUnenforced,
        Self::SessionPolicyUnenforced,
        Self::KeyOutsideVault,
        Self::ImportStalled,
        Self::ImportOutdated,
        Self::RestoreUnfinished,
        Self::BackupOld,
        Self::PastKeyExpiring,
        Self::DiskLow,
        Self::DiskSizeUnknown,
        Self::GarbageBacklog,
        Self::CertificateExpiring,
        Self::PlainHttp,
        Self::UnsafeNoSync,
        Self::VersionsDiffer,
        Self::Repairing,
        Self::SingleCopy,
        Self::SharedDrive,
        Self::DiskMoved,
        Self::WitnessSharesHost,
        Self::WitnessStandsIn,
        Self::Converting,
        Self::Strays,
        Self::DiskUnused,
        Self::SpaceHeld,
        Self::AllNodesNeeded,
        Self::FewerNodesThanCopies,
    ];

    pub(super) fn says(self, text: String) -> HealthFinding {
        HealthFinding {
            kind: self,
            text,
            advice: self.advice(),
        }
    }

    /// The finding's name in REST and in the metrics. Alerts depend on it, so it must not change.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DataLoss => "data_loss",
            Self::Unavailable => "unavailable",
            Self::CertificateExpired => "certificate_expired",
            Self::MasterKeyMissing => "master_key_missing",
            Self::MasterKeyFileChanged => "master_key_file_changed",
            Self::MasterKeyForgotten => MASTER_KEY_FORGOTTEN,
            Self::VaultKeyRejected => "vault_key_rejected",
            Self::KeyOutsideVault => "key_outside_vault",
            Self::VaultRefused => VAULT_REFUSED,
            Self::VaultSealed => VAULT_SEALED,
            Self::VaultUnreachable => VAULT_UNREACHABLE,
            Self::NodeRunsTwice => "node_runs_twice",
            Self::NodeUnreachable => "node_unreachable",
            Self::NodeDown => "node_down",
            Self::DiskFailed => "disk_failed",
            Self::DiskUnused => "disk_unused",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFull => "disk_full",
            Self::ChangeStuck => "change_stuck",
            Self::Changing => "changing",
            Self::Refilling => "refilling",
            Self::Unsalvaged => "unsalvaged",
            Self::ClockOff => "clock_off",
            Self::ClockJumped => CLOCK_JUMPED,
            Self::ExpiryPaused => EXPIRY_PAUSED,
            Self::Maintenance => "maintenance",
            Self::CopiesMissing => "copies_missing",
            Self::CatchingUp => "catching_up",
            Self::WritesWaiting => "writes_waiting",
            Self::RestoreUnfinished => "restore_unfinished",
            Self::BackupOld => "backup_old",
            Self::DiskLow => "disk_low",
            Self::DiskSizeUnknown => "disk_size_unknown",
            Self::GarbageBacklog => "garbage_backlog",
            Self::CertificateExpiring => "certificate_expiring",
            Self::PlainHttp => "plain_http",
            Self::UnsafeNoSync => "unsafe_no_sync",
            Self::VersionsDiffer => "versions_differ",
            Self::Repairing => "repairing",
            Self::SpaceHeld => "space_held",
            Self::AllNodesNeeded => "all_nodes_needed",
            Self::EventQueueFull => EVENT_QUEUE_FULL,
            Self::EventsWaiting => EVENTS_WAITING,
            Self::AuditFailing => AUDIT_FAILING,
            Self::AuditDropped => AUDIT_DROPPED,
            Self::LogDropped => LOG_DROPPED,
            Self::ReplicationBehind => REPLICATION_BEHIND,
            Self::PolicyUnenforced => POLICY_UNENFORCED,
            Self::SessionPolicyUnenforced => SESSION_POLICY_UNENFORCED,
            Self::PastKeyExpiring => PAST_KEY_EXPIRING,
            Self::ImportStalled => IMPORT_STALLED,
            Self::ImportOutdated => IMPORT_OUTDATED,
            Self::ChunkShort => "chunk_short",
            Self::ChecksumsDiffer => "checksums_differ",
            Self::DeletionRefused => "deletion_refused",
            Self::EmptySlots => "empty_slots",
            Self::FragmentsMissing => "fragments_missing",
            Self::StraysStay => "strays_stay",
            Self::CodingMismatch => "coding_mismatch",
            Self::Converting => "converting",
            Self::Strays => "strays",
            Self::SingleCopy => "single_copy",
            Self::SharedDrive => "shared_drive",
            Self::DiskMoved => "disk_moved",
            Self::FewerNodesThanCopies => "fewer_nodes_than_copies",
            Self::WitnessFull => "witness_full",
            Self::WitnessLow => "witness_low",
            Self::WitnessSharesHost => "witness_shares_host",
            Self::WitnessStandsIn => "witness_stands_in",
            Self::SecondCopyMissing => "second_copy_missing",
        }
    }

    /// How the headline begins if this is the most severe finding. Empty where the count of nodes,
    /// which follows, says enough.
    pub(super) const fn headline(self) -> &'static str {
        match self {
            Self::DataLoss | Self::ChunkShort => "Data may be lost.",
            Self::ChecksumsDiffer => "Stored data disagree.",
            Self::DeletionRefused => "A safety check has stopped a deletion.",
            Self::EmptySlots | Self::FragmentsMissing => "Some fragments are missing.",
            Self::StraysStay => "Some chunks are not in place.",
            Self::CodingMismatch => "Computed data have failed their check.",
            Self::Converting => "A conversion is under way.",
            Self::Unavailable => "Requests fail.",
            Self::CertificateExpired => "A certificate has expired.",
            Self::MasterKeyMissing => "The master key is missing.",
            Self::MasterKeyFileChanged => "A master key file is lost.",
            Self::MasterKeyForgotten => "The master key was forgotten.",
            Self::VaultRefused => "Vault refuses the master key.",
            Self::VaultKeyRejected => "The master key is only in memory.",
            Self::KeyOutsideVault => "The master key is not in Vault.",
            Self::VaultSealed => "Vault is sealed.",
            Self::VaultUnreachable => "Vault cannot be reached.",
            Self::NodeRunsTwice => "A member runs twice.",
            Self::NodeUnreachable => "A link is cut.",
            Self::DiskFailed => "A disk cannot be used.",
            Self::DiskStalled => "A disk does not answer.",
            Self::DiskFull => "A disk is full.",
            Self::ChangeStuck => "A change is stuck.",
            Self::Refilling => "A disk is being refilled.",
            Self::Unsalvaged => "Old records wait for a salvage.",
            Self::ClockOff => "A clock is wrong.",
            Self::ClockJumped | Self::ExpiryPaused => "Expiry is paused.",
            Self::EventQueueFull => "An event queue is full.",
            Self::Maintenance => "Maintenance is under way.",
            Self::Changing => "A change is under way.",
            Self::CopiesMissing | Self::CatchingUp | Self::WritesWaiting => "Some copies are missing.",
            Self::EventsWaiting => "Events are piling up.",
            Self::AuditFailing => "The audit log is behind.",
            Self::AuditDropped | Self::LogDropped => "A log has gaps.",
            Self::ReplicationBehind => "A replication is behind.",
            Self::PolicyUnenforced | Self::SessionPolicyUnenforced => "A policy is not fully enforced.",
            Self::ImportStalled => "An import is stalled.",
            Self::ImportOutdated => "An import is outdated.",
            Self::RestoreUnfinished => "A restore is unfinished.",
            Self::BackupOld => "A backup is overdue.",
            Self::PastKeyExpiring => "A key that sees the past is ending.",
            Self::DiskLow => "Disk space is low.",
            Self::DiskSizeUnknown => "Free disk space is unknown.",
            Self::GarbageBacklog => "Deleted data is piling up.",
            Self::CertificateExpiring => "A certificate expires soon.",
            Self::PlainHttp => "Not all nodes use TLS.",
            Self::UnsafeNoSync => "Writes are not synced.",
            Self::VersionsDiffer => "An upgrade is unfinished.",
            Self::Repairing => "A repair is under way.",
            Self::SharedDrive => "Directories share a drive.",
            Self::DiskMoved => "A disk is in another machine.",
            Self::WitnessFull => "Large writes fail.",
            Self::WitnessLow => "The witness is short of room.",
            Self::WitnessSharesHost => "The witness shares a host.",
            Self::SecondCopyMissing => "Some objects may have a single copy.",
            Self::NodeDown
            | Self::WitnessStandsIn
            | Self::SingleCopy
            | Self::Strays
            | Self::DiskUnused
            | Self::SpaceHeld
            | Self::AllNodesNeeded
            | Self::FewerNodesThanCopies => "",
        }
    }

    /// Whether the summary may still say, despite this finding, that no damage is known.
    pub(super) const fn leaves_data_sound(self) -> bool {
        matches!(
            self,
            Self::BackupOld
                | Self::AuditDropped
                | Self::LogDropped
                | Self::PolicyUnenforced
                | Self::SessionPolicyUnenforced
                | Self::KeyOutsideVault
                | Self::PastKeyExpiring
                | Self::PlainHttp
                | Self::Converting
                | Self::DiskLow
                | Self::DiskSizeUnknown
                | Self::DiskUnused
                | Self::GarbageBacklog
                | Self::SpaceHeld
                | Self::SingleCopy
                | Self::SharedDrive
                | Self::DiskMoved
                | Self::WitnessLow
                | Self::WitnessSharesHost
                | Self::FewerNodesThanCopies
        )
    }

    pub const fn level(self) -> HealthLevel {
        match self {
            Self::DataLoss
            | Self::ChunkShort
            | Self::ChecksumsDiffer
            | Self::NodeRunsTwice
            | Self::Unavailable
            | Self::CertificateExpired
            | Self::MasterKeyMissing
            | Self::MasterKeyForgotten
            | Self::VaultKeyRejected
            | Self::WitnessFull
            | Self::MasterKeyFileChanged => HealthLevel::Alarm,
            Self::DiskUnused
            | Self::SingleCopy
            | Self::SpaceHeld
            | Self::AllNodesNeeded
            | Self::FewerNodesThanCopies
            | Self::Converting
            | Self::WitnessStandsIn
            | Self::Strays => HealthLevel::Good,
            _ => HealthLevel::Warning,
        }
    }

    /// The verdict for this kind. Missing copies affect it only by their cause, so planned maintenance fails no script.
    pub(super) const fn verdict(self) -> HealthVerdict {
        match self {
            Self::DataLoss | Self::ChunkShort => HealthVerdict::DataLoss,
            Self::Unavailable
            | Self::CertificateExpired
            | Self::MasterKeyMissing
            | Self::MasterKeyFileChanged
            | Self::MasterKeyForgotten
            | Self::VaultKeyRejected
            | Self::VaultRefused
            | Self::VaultSealed
            | Self::VaultUnreachable
            | Self::NodeRunsTwice
            | Self::NodeUnreachable
            | Self::NodeDown
            | Self::DiskFailed
            | Self::DiskStalled
            | Self::DiskFull
            | Self::ChangeStuck
            | Self::Refilling
            | Self::Unsalvaged
            | Self::EmptySlots
            | Self::ChecksumsDiffer
            | Self::DeletionRefused
            | Self::EventQueueFull
            | Self::ClockJumped
            | Self::ExpiryPaused
            | Self::WitnessFull
            | Self::ClockOff => HealthVerdict::Degraded,
            _ => HealthVerdict::Ok,
        }
    }

    /// The finding's explanation in the runbook, in Markdown. Links are relative to `docs/operate`.
    #[cfg(test)]
    pub(super) const fn meaning(self) -> &'static str {
        match self {
            Self::DataLoss => "no running disk has a good copy of an object",
            Self::ChunkShort => "all disks together have too few fragments of an object",
            Self::Unavailable => "some requests fail",
            Self::MasterKeyMissing => {
                "a server [lacks the master key](../use/encryption.md#when-the-master-key-is-missing)"
            }
            Self::CertificateExpired => "clients refuse the TLS certificate",
            Self::MasterKeyFileChanged => "a server has the master key only in memory",
            Self::MasterKeyForgotten => "Vault has refused for ten minutes, so a server has dropped its keys",
            Self::VaultRefused => {
                "[Vault](vault.md#when-vault-fails) rejects a token, or a key that the server lacks already"
            }
            Self::VaultKeyRejected => "Vault cannot unwrap the master key, which servers forget within ten minutes",
            Self::KeyOutsideVault => "servers have the settings for Vault, but it does not wrap the master key",
            Self::VaultSealed => "Vault is sealed; servers that have the master key go on",
            Self::VaultUnreachable => "a server cannot ask Vault; it goes on if it has the master key",
            Self::ChecksumsDiffer => "pieces of one chunk disagreed in the last hour; none is dropped",
            Self::DeletionRefused => "a deletion failed its safety check. The data were kept, and a drain may not end",
            Self::NodeRunsTwice => "two processes [run as one member](maintain.md#a-member-that-runs-twice)",
            Self::NodeUnreachable => "[a link is cut](sites.md#a-cut-link) between running members, perhaps one way",
            Self::DiskMoved => "a disk runs [in the machine of another host](disks.md#a-disk-in-another-machine)",
            Self::NodeDown => "a node or host is down",
            Self::DiskFailed => "a [disk has failed, or cannot be used](#idle-disks)",
            Self::DiskStalled => {
                "a disk has [hung for 5 s](sizing.md#slow-disks), or cannot read data that another may lack"
            }
            Self::DiskFull => "a disk refuses new data",
            Self::ChangeStuck => "a change waits for a member, is held up by damage, or has stood still for 30 minutes",
            Self::Refilling => "a wiped or outdated disk copies its data back, which takes at least three minutes",
            Self::Unsalvaged => {
                "after an incomplete refill, [old records](snapshots.md#too-many-members-went-back) may hold the last copies of writes"
            }
            Self::EmptySlots => "an erasure code has more fragments than there are disks",
            Self::ClockOff => "a clock is 10 s from the others",
            Self::ClockJumped => "a clock is three days from the last stored time",
            Self::ExpiryPaused => "a salvage may have brought back former lifecycle rules, or lost locks",
            Self::EventQueueFull => {
                "a bucket refuses writes, because [too many events wait](../use/events.md#when-a-receiver-fails)"
            }
            Self::Maintenance => "a member is down for maintenance",
            Self::Changing => "data are moving between members",
            Self::CopiesMissing => "objects have fewer copies than their bucket asks for",
            Self::FragmentsMissing => "fragments are missing or damaged, and not rebuilt yet",
            Self::CatchingUp => "members are catching up with each other, so objects may lack a copy",
            Self::WritesWaiting => "writes wait for a disk that has missed them",
            Self::StraysStay => "temporary copies have not reached their proper nodes for ten minutes",
            Self::CodingMismatch => "computed bytes failed their check, and were neither served nor stored",
            Self::EventsWaiting => "events wait for a webhook",
            Self::AuditFailing => "audit records wait for their target",
            Self::AuditDropped => "audit or access log records were dropped lately",
            Self::LogDropped => "a node has dropped lines of its own log in the last 15 minutes",
            Self::ReplicationBehind => "a bucket is not fully replicated",
            Self::PolicyUnenforced => "a stored policy has a statement that cannot do what it says",
            Self::SessionPolicyUnenforced => {
                "a temporary key has a session policy with a statement that cannot do what it says"
            }
            Self::ImportStalled => "an import makes no progress",
            Self::ImportOutdated => {
                "MinIO has [used its volume after the import](../reference/minio.md#if-minio-runs-again)"
            }
            Self::RestoreUnfinished => "a restore has not ended",
            Self::BackupOld => "the last complete backup is too old",
            Self::PastKeyExpiring => {
                "a [key that sees the past](../use/versions.md#a-key-that-sees-the-past) ends within a day, or has ended"
            }
            Self::DiskLow => "less than 10 % of a disk is free",
            Self::DiskSizeUnknown => "a [file system](disks.md#file-systems) reports no size, so no reserve is kept",
            Self::GarbageBacklog => "the [cleanup](maintain.md#disk-space) is two hours late",
            Self::CertificateExpiring => {
                "less than 14 days, and less than a quarter of the certificate's life, are left"
            }
            Self::PlainHttp => "some nodes serve plain HTTP, while others serve [TLS](deploy.md#tls)",
            Self::UnsafeNoSync => "a server does not sync, so a power cut loses writes",
            Self::VersionsDiffer => "members run different releases",
            Self::Repairing => "a repair is running, or damaged copies are being restored",
            Self::SingleCopy => "all objects are on one disk, and there is no recent backup",
            Self::SharedDrive => "several directories [lie on one drive](disks.md#directories-on-one-drive)",
            Self::Converting => "objects are being converted to another erasure code",
            Self::Strays => "temporary copies take space until their proper nodes have the data",
            Self::DiskUnused => "a disk holds no objects",
            Self::SpaceHeld => "some deleted data [wait for a member](maintain.md#while-a-node-is-down)",
            Self::AllNodesNeeded => "a bucket's requests need every node",
            Self::FewerNodesThanCopies => "a bucket wants more copies than there are nodes or disks",
            Self::WitnessFull => "a server is away, and the witness has no room left, so large writes get 503",
            Self::WitnessLow => "the witness lacks space for an absent server's writes",
            Self::WitnessSharesHost => "the witness runs on the host of a server",
            Self::WitnessStandsIn => "the witness keeps the new large objects of a server that is away",
            Self::SecondCopyMissing => "objects written while a server was away still have only one copy",
        }
    }
}

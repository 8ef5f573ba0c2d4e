//! What to do about each kind of finding, unless the finding knows better. The runbook's table is made from it.
//!
//! Advice on lost or missing data has steps that a program can follow. The rest is one step of the kind `other`.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_objects::encryption::vault::VaultFault;

use super::FindingKind;
use super::key_advice::KeyCustody;
use super::steps::{KEEP_OLD_COPIES, Purpose, Step};

/// The clause on dead members in the details of a finding. Only `recovery.rs` chooses among the commands that remove them.
pub(super) const RUN_RECOVER: &str = "run `holdfast recover`, which proposes the safest step";

/// Advice for what the cluster mends by itself.
pub(super) fn waiting(text: impl Into<String>) -> Advice {
    Advice::first([AdviceStep::new(StepKind::Wait, text)])
}

/// Advice for what the cluster should mend by itself within minutes, and a repair mends at once.
pub(super) fn waiting_or_repair(text: &str) -> Advice {
    waiting(text).otherwise([AdviceStep::from(Step::Repair).followed_by(" if it lasts for some minutes")])
}

impl FindingKind {
    // Long on purpose: it is one table, with a row for each kind.
    pub(super) fn advice(self) -> Advice {
        let by_hand = |kind, text| Advice::first([AdviceStep::new(kind, text)]);
        let text = match self {
            Self::DataLoss | Self::ChunkShort => {
                let disks = AdviceStep::new(StepKind::BringBack, "bring back every disk that is out of service");
                return Advice::first([disks, Step::Repair.into()])
                    .otherwise([AdviceStep::salvage_old_disks()])
                    .otherwise([Step::RestoreObjects])
                    .otherwise([
                        Step::DeleteObjects.into(),
                        AdviceStep::from(Step::Repair).followed_by(" again"),
                    ]);
            }
            Self::ExpiryPaused => return Advice::first([Step::ResumeExpiry]),
            Self::NodeDown => {
                return by_hand(
                    StepKind::BringBack,
                    "start the nodes that are down; `holdfast cluster members` has their addresses",
                );
            }
            Self::DiskFull => {
                return by_hand(
                    StepKind::MakeRoom,
                    "enlarge the disk, or delete unneeded objects and run `holdfast cluster free-space`",
                );
            }
            Self::ChangeStuck => {
                let room = AdviceStep::new(
                    StepKind::MakeRoom,
                    "free space on full disks (`holdfast cluster free-space`)",
                );
                let cancel = AdviceStep::from(Step::Cancel).followed_by(" in step 1");
                return by_hand(StepKind::BringBack, "start what is down")
                    .otherwise([room])
                    .otherwise([AdviceStep::from(Step::Recover(Purpose::Unsaid)).followed_by(" for what is lost")])
                    .otherwise([cancel]);
            }
            Self::EmptySlots => {
                let hardware = AdviceStep::new(StepKind::AddMachine, "add a disk or a machine");
                let convert = AdviceStep::run(StepKind::Convert, ["cluster", "erasure", "auto"]);
                return Advice::first([hardware, Step::Recover(Purpose::Unsaid).into()])
                    .otherwise([convert.followed_by(", which converts to a code with fewer fragments")]);
            }
            Self::FewerNodesThanCopies => {
                return by_hand(
                    StepKind::AddMachine,
                    "add nodes (`holdfast cluster token`): the missing copies follow",
                );
            }
            Self::Changing => {
                return waiting("keep everything running; `holdfast cluster layout --wait` shows the progress");
            }
            Self::Refilling => return waiting("keep everything running until the data is copied back"),
            Self::Unsalvaged => {
                let salvage = AdviceStep::salvage_of("OLD_COPY", &[]);
                return Advice::first([salvage.followed_by(" as the status says")]).caution(KEEP_OLD_COPIES);
            }
            Self::CatchingUp => return waiting_or_repair("stop nothing until that is done"),
            Self::CopiesMissing | Self::FragmentsMissing => {
                return waiting_or_repair("stop nothing else until everything is up and has disk space");
            }
            Self::WritesWaiting => {
                return waiting("nothing: the writes are delivered when their disk is back and has space");
            }
            Self::Repairing => return waiting("nothing, unless damage is found again: then check the disk"),
            Self::Converting => return waiting("nothing; `holdfast cluster erasure` shows the progress"),
            Self::Strays => return waiting("nothing: the extra copies go once every home has its share"),
            Self::Unavailable => "start what is down, check the network to it, and free space on full disks",
            Self::CertificateExpired | Self::CertificateExpiring => {
                "replace the certificate's files, which the process reads within 10 s"
            }
            Self::MasterKeyMissing => {
                "put the key into --master-key-file there, or set --master-key-vault as on the others; if no server \
                 and no backup has it, see `holdfast secret give-up --help`"
            }
            Self::MasterKeyForgotten | Self::VaultRefused => VaultFault::TokenRejected.advice(),
            Self::VaultKeyRejected => VaultFault::KeyRejected.advice(),
            Self::KeyOutsideVault => return KeyCustody::on_unused_vault(),
            Self::VaultSealed => VaultFault::Sealed.advice(),
            Self::VaultUnreachable => VaultFault::Unreachable.advice(),
            Self::MasterKeyFileChanged => {
                "restart no server; restore the file, or put a new key into it on every server and run `holdfast \
                 secret replace master-key`"
            }
            Self::NodeRunsTwice => return Advice::first([Step::StopTwin(Vec::new())]),
            Self::NodeUnreachable => return Advice::first([Step::RestoreLinks(Vec::new())]),
            Self::DiskMoved => return Step::advice_on_moved_disks(Vec::new()),
            Self::DiskFailed => {
                "check the kernel's log there; copy what can be read to a new disk (`cp -a`) before you try fsck or \
                 replace the disk"
            }
            Self::DiskUnused => "`holdfast cluster add` gives a spare its share of the data",
            Self::DiskStalled => {
                "check the disk and the kernel's log there; if the disk does not recover, take it out of service, keep it \
                 for `holdfast salvage OLD_DISK`, and run `holdfast recover`"
            }
            Self::ClockJumped => {
                "set the clock; if it is right, run `holdfast cluster accept-clock`. A machine that is often off for days needs --trust-clock"
            }
            Self::ClockOff => "run `timedatectl set-ntp true` on that machine; it needs no restart",
            Self::Maintenance => {
                "start it when its maintenance is over. The mark ends an hour later, or with `holdfast cluster \
                 maintenance NAME --off`"
            }
            Self::RestoreUnfinished => {
                "if `holdfast restore` no longer runs, repeat it to continue, or give up by `holdfast restore \
                 --abandon --bucket BUCKET`"
            }
            Self::BackupOld => "run `holdfast backup create`, and check the log of the timer or job that should run it",
            Self::DiskLow => "enlarge the disk, or delete unneeded objects",
            Self::DiskSizeUnknown => {
                "stop the server, copy the directory to ext4, XFS or btrfs (`cp -a`), mount that at its path, and start \
                 the server. Until then, watch the free space yourself"
            }
            Self::GarbageBacklog => {
                "keep everything running, with right clocks, and let a change of the layout finish; if \
                 `holdfast_dead_bodies_overdue` or `holdfast_dead_bytes_overdue` still grows, delete more slowly or \
                 use faster disks"
            }
            Self::PlainHttp => "restart those nodes with --tls-auto, or with --tls-cert and --tls-key, like the others",
            Self::UnsafeNoSync => "remove --unsafe-no-sync and restart the server",
            Self::VersionsDiffer => {
                "finish the upgrade, one machine at a time; `holdfast cluster members` has the versions"
            }
            Self::SpaceHeld => "keep everything running, with right clocks; run `holdfast recover` for what is lost",
            Self::AllNodesNeeded => "use buckets whose r and w are smaller than the number of nodes",
            Self::EventQueueFull | Self::EventsWaiting => {
                "`holdfast webhook test NAME` says why the receiver fails; `holdfast webhook list` has the backlog \
                 of each bucket"
            }
            Self::AuditFailing => "repair the target, or choose another with `holdfast audit enable`",
            Self::AuditDropped => {
                "slow down or block the named client, or repair the target of the bucket's access log"
            }
            Self::LogDropped => "check the program or the disk that takes its standard error, or log less with --log",
            Self::ReplicationBehind => {
                "`holdfast replication status` has the whole cause, and the keys that cannot be sent"
            }
            Self::PastKeyExpiring => "copy what you need with it, and then run `holdfast key delete ID`",
            Self::PolicyUnenforced => {
                "set that policy again without the statement; `holdfast policy show`, `bucket policy`, `user show` and \
                 their like print it"
            }
            Self::SessionPolicyUnenforced => {
                "change the policy that this client sends to STS; the finding ends when those keys expire"
            }
            Self::ImportStalled => {
                "`holdfast import status` has the whole cause; check that the source runs and accepts the remote's key"
            }
            Self::ImportOutdated => {
                "stop MinIO; `holdfast import DIR --dry-run` counts what is missing, and the server's log has the next steps"
            }
            Self::ChecksumsDiffer => {
                "remove no disk; the log of that machine names the chunks. Check its memory and disk, and write the \
                 objects again from a backup"
            }
            Self::DeletionRefused => {
                "remove no disk; test the memory of that machine, and report the error in its log as a bug. \
                 A restart clears this"
            }
            Self::StraysStay => "bring back what is down, free space on full disks, and replace removed ones",
            Self::CodingMismatch => "run `holdfast repair`; if it happens again on the same machine, test its memory",
            Self::SingleCopy => {
                "keep a backup (`holdfast backup create`), or add two nodes (`holdfast cluster token`), of which one \
                 may be a small witness"
            }
            Self::SharedDrive => {
                "stop the server, copy each further directory to a drive of its own (`cp -a`), mount that at its path, \
                 and start the server. If they are meant to share a drive, add --allow-shared-disk"
            }
            Self::WitnessFull => {
                "bring the server back, or give the witness more room; otherwise run `holdfast recover`, which replaces \
                 the server by spares, or else accepts single copies"
            }
            Self::WitnessLow | Self::WitnessStandsIn => {
                "bring the server back or replace it before the room runs out, or give the witness more room"
            }
            Self::WitnessSharesHost => "start a witness on a third machine, and run `holdfast cluster replace`",
            Self::SecondCopyMissing => {
                "bring back all disks of the server, or replace what is lost with `holdfast recover`; keep a backup \
                 until then"
            }
        };
        text.into()
    }
}

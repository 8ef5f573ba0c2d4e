//! The steps that the status can ask of an operator, and their wording.
//!
//! The other modules decide which steps to advise, in which order. Only this one says how a step reads and which command
//! it runs, so the sentence and the fields of `--json` come from one value.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};

/// The caution of all advice that may end in giving up (promise P14).
pub(super) const ERASE_NOTHING: &str = "Erase nothing.";

/// The caution of advice while no server is left beside the witness.
pub(super) const WITNESS_ALONE: &str = "The witness is no home of large objects, and cannot go on without a server.";

/// The caution of advice to wait for hardware while the disks fill up.
pub(super) const SPACE_IS_LOW: &str =
    "Space is low, and deletions free none until then: the command also works without new hardware.";

/// The caution of advice to salvage the rows that members have set aside (rule U3).
pub(super) const KEEP_OLD_COPIES: &str = "If the salvage leaves objects out, follow its advice. Remove no `old-copy-N` \
                                          before that, unless you can do without its records.";

/// One directory of each of some members, which all lie on one machine.
#[derive(Clone, Default, Debug)]
pub(super) struct Directories {
    pub(super) machine: String,
    pub(super) members: Names,
    pub(super) paths: Vec<String>,
}

impl Directories {
    fn salvage(self, flags: &[&str]) -> AdviceStep {
        let step = AdviceStep::salvage(&self.paths, flags);
        (step.followed_by(&format!(" on {}", self.machine))).of_members(self.members)
    }
}

/// Names of members.
pub(super) type Names = Vec<String>;

#[derive(Clone, Debug)]
pub(super) enum Step {
    BringBack(Revival, Names),
    /// Check the network of a machine that reaches no other, or of a zone that reaches no other.
    CheckOwnLine,
    /// Restore the links between these running members.
    RestoreLinks(Names),
    /// Stop one process of each of these members.
    StopTwin(Names),
    /// Mount the disks of nodes that run with an empty data directory.
    MountData(Names),
    /// Check disks that hang, whose members serve again by themselves.
    CheckHungDisks(Names),
    /// Copy disks that have failed, and put the copies in their places.
    CopyFailedDisks(Names),
    Fsck(Names),
    /// Copy the disks of members that cannot be brought back.
    CopyDisks(Names),
    /// Put newer data back in the place of old copies.
    PutNewerDataBack(Names),
    Supply(Hardware, Names),
    /// [`Self::Supply`] for an operator who has run `holdfast recover` too early.
    AwaitSupply(Hardware, Names),
    EnlargeWitness,
    MakeRoomOn(String),
    Wait(Awaited),
    Recover(Purpose),
    Admit,
    GiveUp,
    /// Give up what these members have lost, which needs no majority.
    RestartGivingUp(Names),
    /// Give up although no member has a registry.
    GiveUpRegistry,
    /// Add spares, given as the arguments that name them.
    AddSpares(Vec<String>),
    /// Return a joint layout to its old homes.
    Cancel,
    BackUp,
    Repair,
    ResumeExpiry,
    SalvageOldDisk,
    /// Mend the store of a single node at this path.
    Mend(String),
    SalvageAsLastCopy(Directories),
    SalvageOldCopies(Directories),
    /// Salvage the disks that these members have or had, wherever those are now.
    SalvageDisksOf(Names),
    StopServer,
    StartServer,
    StopAll,
    StartAll,
    /// Restore the objects that `holdfast repair` lists.
    RestoreObjects,
    DeleteObjects,
    RestoreCluster,
    /// Remove what keeps a take-over from replacing a disk, as the autopilot describes it.
    RemoveObstacle(String),
}

/// How members that are down may be brought back.
#[derive(Clone, Debug)]
pub(super) enum Revival {
    StartHoldfast,
    CheckMetadataDevice,
    CheckDisk,
    /// The host runs, and only these disks are out.
    Disks,
    /// The problem does not name the members, so the step must.
    ByName(String),
    EndMaintenance(String),
}

#[derive(Clone, Debug)]
pub(super) enum Hardware {
    Machines {
        count: usize,
    },
    Witness,
    /// Empty disks at the paths of dead ones. `places` is `None` if those are all the disks that the problem names.
    Disks {
        count: usize,
        places: Option<String>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Awaited {
    ConfirmedFailure,
    Refill,
    /// The removal of members that are down, which the status advises.
    Removal,
    NewDisks,
    AdmittedNodes,
    AutomaticRebuild,
    TakeOver,
    Retry,
}

/// What `holdfast recover` will do, if the advice must say that.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Unsaid,
    SafestStep,
    RebuildOnOthers,
    AddSpares,
    AcceptSingleCopies,
}

impl Step {
    pub(super) fn advice_on_moved_disks(names: Names) -> Advice {
        let moving = "stop the server there, and move each such disk back, or into a machine of its own";
        let naming = "give each machine its own --host, if these are different machines";
        Advice::first([AdviceStep::new(StepKind::MoveDisk, moving).of_members(names)])
            .otherwise([AdviceStep::new(StepKind::CorrectSettings, naming)])
    }
}

impl From<Step> for AdviceStep {
    fn from(step: Step) -> Self {
        let by_hand = |kind, text: &str| Self::new(kind, text);
        match step {
            Step::BringBack(how, names) => Self::new(StepKind::BringBack, how.text(names.len())).of_members(names),
            Step::CheckOwnLine => by_hand(
                StepKind::CheckNetwork,
                "check the network here, because the others may be running",
            ),
            Step::RestoreLinks(names) => {
                let text = "let all members reach each other's address and node port by TCP and UDP, for example through a \
                            VPN, or correct the address that a node advertises";
                by_hand(StepKind::CheckNetwork, text).of_members(names)
            }
            Step::StopTwin(names) => {
                let text = "stop the one that runs from a copy of the directory or of `identity`, and keep its directory \
                            until the status is green";
                by_hand(StepKind::StopTwin, text).of_members(names)
            }
            Step::MountData(names) => {
                let text = "if the data are only not mounted there, mount the disk, and restart the node";
                by_hand(StepKind::MountDisk, text).of_members(names)
            }
            Step::CheckHungDisks(names) => {
                let text =
                    "check the disk and the kernel's log. Holdfast runs there, and serves again once the disk answers";
                by_hand(StepKind::CheckDisk, text).of_members(names)
            }
            Step::CopyFailedDisks(names) => {
                let text = match names.len() {
                    1 => "copy what is readable to a new disk (`cp -a`), mount that there, and restart",
                    _ => "copy what is readable to new disks (`cp -a`), mount those there, and restart",
                };
                by_hand(StepKind::CopyDisks, text).of_members(names)
            }
            Step::Fsck(names) => by_hand(StepKind::Fsck, "try fsck").of_members(names),
            Step::CopyDisks(names) => by_hand(StepKind::CopyDisks, "copy each disk to a new one").of_members(names),
            Step::PutNewerDataBack(names) => {
                by_hand(StepKind::PutNewerDataBack, "put the newer data back if they exist").of_members(names)
            }
            Step::Supply(hardware, names) => Self::new(hardware.kind(), hardware.text()).of_members(names),
            Step::AwaitSupply(hardware, names) => {
                let text = format!("there is nothing to do until you {}", hardware.text());
                Self::new(hardware.kind(), text).of_members(names)
            }
            Step::EnlargeWitness => by_hand(StepKind::MakeRoom, "give the witness more room"),
            Step::MakeRoomOn(name) => Self::new(StepKind::MakeRoom, format!("free space on {name}")).of_members([name]),
            Step::Wait(awaited) => by_hand(StepKind::Wait, awaited.text()),
            Step::Recover(purpose) => Self::run(StepKind::Recover, ["recover"]).followed_by(purpose.text()),
            Step::Admit => Self::run(StepKind::Admit, ["recover", "--admit"]),
            Step::GiveUp => Self::run(StepKind::GiveUp, ["recover", "--give-up"]),
            Step::GiveUpRegistry => Self::run(StepKind::GiveUp, ["recover", "--give-up", "--accept-empty-registry"])
                .followed_by(", which leaves no bucket and no access key"),
            Step::RestartGivingUp(names) => {
                let text = format!("restart {} once with `--disk-lost=give-up`", names.join(", "));
                let mut step = Self::run(StepKind::Start, ["server", "--disk-lost=give-up"]).of_members(names);
                step.text = text;
                step
            }
            Step::AddSpares(spares) => {
                let arguments = ["cluster".to_owned(), "add".to_owned()].into_iter().chain(spares);
                Self::run(StepKind::Add, arguments).followed_by(", which first shows what changes")
            }
            Step::BackUp => {
                let mut step = Self::run(StepKind::BackUp, ["backup", "create", "ARCHIVE", "--key-file", "FILE"]);
                "make a backup".clone_into(&mut step.text);
                step
            }
            Step::ResumeExpiry => Self::run(StepKind::ResumeExpiry, ["cluster", "resume-expiry"])
                .followed_by(" once you have checked the lifecycle rules and locks"),
            Step::Cancel => Self::run(StepKind::Cancel, ["cluster", "cancel"]),
            Step::Repair => Self::run(StepKind::Repair, ["repair"]),
            Step::SalvageOldDisk => Self::salvage_of("OLD_DISK", &[]),
            Step::Mend(path) => Self::salvage(&[path], &[]),
            Step::SalvageAsLastCopy(data) => data.salvage(&["--as-last-copy"]),
            Step::SalvageOldCopies(copies) => copies.salvage(&[]),
            Step::SalvageDisksOf(names) => Self::salvage_old_disks().of_members(names),
            Step::StopServer => by_hand(StepKind::Stop, "stop the server"),
            Step::StartServer => by_hand(StepKind::Start, "start it again"),
            Step::StopAll => by_hand(StepKind::Stop, "stop every server"),
            Step::StartAll => by_hand(StepKind::Start, "start them again"),
            Step::RestoreObjects => {
                Self::restore_objects("the lost objects").followed_by(" (`holdfast repair` lists them)")
            }
            Step::DeleteObjects => by_hand(StepKind::DeleteObjects, "delete them"),
            Step::RestoreCluster => by_hand(StepKind::RestoreCluster, "restore a backup into a new cluster"),
            Step::RemoveObstacle(obstacle) => Self::new(
                StepKind::Other,
                format!("the take-over cannot replace {obstacle}. Remove that obstacle, or mount another disk there"),
            ),
        }
    }
}

impl Revival {
    fn text(&self, count: usize) -> String {
        match self {
            Self::StartHoldfast => "start Holdfast there if you can".to_owned(),
            Self::CheckMetadataDevice => {
                "check the machine and its metadata device, and start Holdfast if you can".to_owned()
            }
            Self::CheckDisk => "check the disk, and start Holdfast there if you can".to_owned(),
            Self::Disks if count == 1 => "bring it back if you can".to_owned(),
            Self::Disks => "bring them back if you can".to_owned(),
            Self::ByName(names) => format!("bring back {names}"),
            Self::EndMaintenance(names) => format!("first start {names}, or end the maintenance there"),
        }
    }
}

impl Hardware {
    const fn kind(&self) -> StepKind {
        match self {
            Self::Machines { .. } => StepKind::AddMachine,
            Self::Witness => StepKind::AddWitness,
            Self::Disks { .. } => StepKind::MountEmptyDisk,
        }
    }

    fn text(&self) -> String {
        let join = |what: &str| format!("let {what} join (`holdfast cluster token`)");
        match self {
            Self::Machines { count: 1 } => join("a new machine"),
            Self::Machines { .. } => join("new machines"),
            Self::Witness => join("a new machine with --witness"),
            Self::Disks { count, places } => {
                let disks = if *count == 1 { "an empty disk" } else { "empty disks" };
                match places {
                    Some(places) => format!("mount {disks} at {places}"),
                    None => format!("mount {disks} there"),
                }
            }
        }
    }
}

impl Awaited {
    const fn text(self) -> &'static str {
        match self {
            Self::ConfirmedFailure => "wait a few seconds until the failure is confirmed",
            Self::Retry => "wait a minute",
            Self::Refill => "wait until the refill has ended, or the status says that it cannot",
            Self::Removal => "do what `holdfast cluster status` says until no member is down",
            Self::NewDisks => "wait until each new disk has joined",
            Self::AdmittedNodes => "wait until each admitted node has joined",
            Self::AutomaticRebuild => "the rebuild starts by itself within a minute",
            Self::TakeOver => "keep empty disks mounted there. They join and are filled by themselves",
        }
    }
}

impl Purpose {
    const fn text(self) -> &'static str {
        match self {
            Self::Unsaid => "",
            Self::SafestStep => ", which proposes the safest step",
            Self::RebuildOnOthers => ", which rebuilds on the other disks",
            Self::AddSpares => ", which gives the spares their share",
            Self::AcceptSingleCopies => ", which accepts single copies",
        }
    }
}

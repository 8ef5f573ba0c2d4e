//! Advice as data: the steps that the status or a command asks of an operator.
//!
//! **Invariant**: the sentence that a person reads is made from the steps that a program reads, by [`Advice::text`].
//! So the console, the commands and `--json` cannot disagree.

use serde::{Deserialize, Serialize};

use crate::shell_quote::quote;

/// What to do next
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Advice {
    /// The alternatives, from harmless to final. Take the first one that you can carry out
    pub ways: Vec<AdviceWay>,
    /// What to keep in mind on every way, in sentences. May be empty
    pub caution: String,
}

/// One alternative of an advice
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct AdviceWay {
    /// All of these, in this order
    pub steps: Vec<AdviceStep>,
}

/// One thing that an operator does
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct AdviceStep {
    /// What kind of step it is, such as `bring_back`, `wait` or `salvage`. Only `text` describes one of the kind `other`
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub kind: StepKind,
    /// The step as a clause. Commands stand in backticks
    pub text: String,
    /// The words of the command to run, or none. A word in capitals, such as `OLD_DISK`, is a placeholder
    pub command: Vec<String>,
    /// The names of the members that the step concerns. For a command with paths, those on whose machine it must run
    pub members: Vec<String>,
    /// The directories or files that the step concerns
    pub paths: Vec<String>,
}

/// The kinds of [`AdviceStep`]. Programs depend on their names in JSON, so none may change.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StepKind {
    /// Start members that are down, or reconnect their disks.
    BringBack,
    /// Change nothing until what the text names has happened.
    Wait,
    /// Start the server. `command` has the flag to add, if any.
    Start,
    /// Stop the server.
    Stop,
    /// Change the server's flags, variables or configuration file.
    CorrectSettings,
    /// Check the network between members, and restore what is cut.
    CheckNetwork,
    /// Stop the second process of a member that runs twice.
    StopTwin,
    /// Move disks out of the machine of another host.
    MoveDisk,
    /// Check a disk and the kernel's log.
    CheckDisk,
    /// Mount the disk that has served at the path.
    MountDisk,
    /// Mount an empty disk at the path, and keep the former one.
    MountEmptyDisk,
    /// Unmount a disk that does not belong at the path.
    UnmountDisk,
    /// Let the server's user write to the directory.
    MakeWritable,
    /// Free space on a disk, or enlarge it.
    MakeRoom,
    /// Copy what is readable to new disks, and put those in the places of the old ones.
    CopyDisks,
    /// Repair a file system, which may drop files.
    Fsck,
    /// Replace a restored snapshot by the data that it has replaced.
    PutNewerDataBack,
    /// Put a copy of the directory `identity` back.
    RestoreIdentity,
    /// Erase directories that the cluster no longer needs.
    Erase,
    /// Let a new machine join.
    AddMachine,
    /// Let a new witness join.
    AddWitness,
    /// Give spares their share of the data.
    Add,
    /// Cancel the running change of the layout.
    Cancel,
    /// Convert to another erasure code.
    Convert,
    /// Carry out the step that the cluster proposes.
    Recover,
    /// Admit a node that has returned with an empty disk.
    Admit,
    /// Go on without writes that may exist only on what is missing.
    GiveUp,
    /// Check all copies, and mend them.
    Repair,
    /// List the lost objects.
    ListLost,
    /// Let lifecycle rules delete objects again.
    ResumeExpiry,
    /// Save what is intact in data directories.
    Salvage,
    /// Mend a member's directory although it has peers.
    SalvageAsLastCopy,
    /// Let the cluster delete the data of the objects that a salvage has left out.
    FreeLeftOut,
    /// Copy objects out of an old disk by hand.
    CopyOut,
    /// Create a lost bucket again.
    CreateBucket,
    /// Enable a bucket's lost versioning or object lock again.
    EnableVersioning,
    /// Make a backup.
    BackUp,
    /// Write lost objects again from a backup.
    RestoreObjects,
    /// Delete lost objects.
    DeleteObjects,
    /// Restore a backup into a new cluster.
    RestoreCluster,
    /// Make Vault reachable again.
    BringBackVault,
    /// Unseal Vault.
    UnsealVault,
    /// Restore Vault from its backup.
    RestoreVault,
    /// Set up a new Vault, or its transit key.
    SetUpVault,
    /// Let Vault use an earlier version of the transit key again.
    LowerMinDecryptionVersion,
    /// Give the servers a valid token for Vault.
    SupplyToken,
    /// Remove the servers' tokens for Vault.
    RemoveTokenFiles,
    /// Put the file of the master key back.
    RestoreKeyFile,
    /// Write a new master key into its file.
    WriteKeyFile,
    /// Replace the master key.
    ReplaceMasterKey,
    /// Go on without the master key and its objects.
    GiveUpMasterKey,
    /// Only the text describes the step.
    #[default]
    Other,
    /// A kind of a later release. Its name is kept, because commands pass the advice of a server on.
    #[serde(untagged)]
    Unknown(String),
}

impl Advice {
    /// Advice whose first way consists of `steps`.
    pub fn first(steps: impl IntoIterator<Item = impl Into<AdviceStep>>) -> Self {
        Self::default().otherwise(steps)
    }

    /// Adds a way for an operator who cannot take the earlier ones. Without steps it adds nothing.
    #[must_use]
    pub fn otherwise(mut self, steps: impl IntoIterator<Item = impl Into<AdviceStep>>) -> Self {
        let steps = Vec::from_iter(steps.into_iter().map(Into::into));
        self.ways.extend((!steps.is_empty()).then_some(AdviceWay { steps }));
        self
    }

    /// Adds a sentence to the caution.
    #[must_use]
    pub fn caution(mut self, sentence: &str) -> Self {
        self.caution = format!("{} {sentence}", self.caution).trim().to_owned();
        self
    }

    /// All steps of all ways.
    pub fn steps(&self) -> impl Iterator<Item = &AdviceStep> {
        self.ways.iter().flat_map(|way| &way.steps)
    }

    /// The advice in words, without an initial capital and a final full stop, as it stands after `do:`.
    #[must_use]
    pub fn text(&self) -> String {
        let ways = Vec::from_iter(self.ways.iter().map(AdviceWay::text)).join(". Otherwise ");
        match self.caution.trim_end_matches('.') {
            "" => ways,
            caution => format!("{ways}. {caution}"),
        }
    }
}

/// Advice that exists only as a text: one step of the kind `other`.
impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self::first([AdviceStep::new(StepKind::Other, text)])
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl AdviceWay {
    fn text(&self) -> String {
        match Vec::from_iter(self.steps.iter().map(|step| step.text.as_str())).split_last() {
            None => String::new(),
            Some((only, [])) => (*only).to_owned(),
            Some((last, earlier)) => format!("{}, and {last}", earlier.join(", ")),
        }
    }
}

impl AdviceStep {
    /// A step that needs no command of Holdfast.
    pub fn new(kind: StepKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: text.into(),
            ..Self::default()
        }
    }

    /// The step of running `holdfast` with these arguments.
    pub fn run(kind: StepKind, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let words = std::iter::once("holdfast".to_owned()).chain(arguments.into_iter().map(Into::into));
        let command = Vec::from_iter(words);
        let line = Vec::from_iter(command.iter().map(|word| quote(word))).join(" ");
        Self {
            command,
            ..Self::new(kind, format!("run `{line}`"))
        }
    }

    /// The step of running `holdfast salvage` on these directories. `more` are flags, or placeholders for further ones.
    pub fn salvage(paths: &[impl AsRef<str>], more: &[&str]) -> Self {
        let kind = if more.contains(&"--free-left-out") {
            StepKind::FreeLeftOut
        } else if more.contains(&"--as-last-copy") {
            StepKind::SalvageAsLastCopy
        } else {
            StepKind::Salvage
        };
        let paths = paths.iter().map(AsRef::as_ref);
        let arguments = ["salvage"].into_iter().chain(paths.clone()).chain(more.iter().copied());
        Self::run(kind, arguments).of_paths(paths)
    }

    /// The step of salvaging a directory that only the operator can name, with these flags.
    #[must_use]
    pub fn salvage_of(placeholder: &str, flags: &[&str]) -> Self {
        Self {
            paths: Vec::new(),
            ..Self::salvage(&[placeholder], flags)
        }
    }

    /// The step of salvaging all old disks that the operator has.
    #[must_use]
    pub fn salvage_old_disks() -> Self {
        Self::salvage_of("OLD_DISK", &[]).followed_by(" on each removed disk or copy")
    }

    /// The step of writing objects again from a backup. `which` names them, such as "the lost objects".
    #[must_use]
    pub fn restore_objects(which: &str) -> Self {
        Self::new(StepKind::RestoreObjects, format!("restore {which} from a backup"))
    }

    /// Appends `words` to the text, such as ", which rebuilds on the other disks".
    #[must_use]
    pub fn followed_by(mut self, words: &str) -> Self {
        self.text.push_str(words);
        self
    }

    /// Names the members that the step concerns.
    #[must_use]
    pub fn of_members(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.members = names.into_iter().map(Into::into).collect();
        self
    }

    /// Names the directories or files that the step concerns.
    #[must_use]
    pub fn of_paths(mut self, paths: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.paths = paths.into_iter().map(Into::into).collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_of_a_later_release_is_passed_on() {
        for (name, kind) in [
            ("mount_empty_disk", StepKind::MountEmptyDisk),
            ("other", StepKind::Other),
            ("defragment", StepKind::Unknown("defragment".to_owned())),
        ] {
            assert_eq!(serde_json::json!(kind), name);
            assert_eq!(serde_json::from_value::<StepKind>(name.into()).ok(), Some(kind));
        }
    }

    #[test]
    fn the_sentence_is_made_from_the_steps() {
        let salvage = AdviceStep::salvage(&["/mnt/old disk"], &[]);
        assert_eq!(salvage.command, ["holdfast", "salvage", "/mnt/old disk"]);
        let (stop, start) = (
            AdviceStep::new(StepKind::Stop, "stop it"),
            AdviceStep::new(StepKind::Start, "start it"),
        );
        let advice = Advice::first([AdviceStep::new(StepKind::BringBack, "bring it back")])
            .otherwise(None::<AdviceStep>)
            .otherwise([stop, salvage, start])
            .caution("Erase nothing.");
        assert_eq!(
            advice.text(),
            "bring it back. Otherwise stop it, run `holdfast salvage '/mnt/old disk'`, and start it. Erase nothing"
        );
    }
}

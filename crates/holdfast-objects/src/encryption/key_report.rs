//! What a server reports about its master key, and whether the members' reports allow a replacement.
//!
//! The core needs no key, so without these reports a cluster could look healthy while no encrypted object can be read.
//! A node with a wrong key still starts, because unencrypted buckets must stay up, and some node must run to give the
//! key up.
//!
//! **Invariant**: a replacement locks out no member that is up, and a key that a member can still use
//! is never given up.
//!
//! **Weak**: nodes do not know the gateways, so each gateway reports only in its own status.

use futures_util::future::BoxFuture;
use holdfast_node::cluster::MasterKeyPlace;
use http::StatusCode;
use serde::{Deserialize, Serialize};

use super::vault::VaultReport;
use crate::error::RequestError;
use crate::server::MemberStatus;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MasterKeyState {
    /// The server has the master key, or needs none because the cluster encrypts nothing or stores the key itself.
    Usable,
    /// The server can still decrypt, but its key file is gone or lacks the key, so it could not after a restart.
    FileChanged,
    /// The server cannot decrypt the cluster keys.
    Missing,
}

/// What a member reports about its master key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterKeyReport {
    pub state: MasterKeyState,
    /// The fingerprint of the first key in the member's master key file.
    pub first: Option<String>,
    /// Whether the file's first key differs from the master key that now wraps the cluster keys.
    pub(crate) is_new: bool,
    /// Absent unless the member has `--master-key-vault`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vault: Option<VaultReport>,
    /// Where the cluster's master key is, if it has one. Every member knows that, so it is not sent.
    #[serde(skip)]
    pub place: Option<MasterKeyPlace>,
}

impl MasterKeyReport {
    /// Where the member would put a new master key.
    #[must_use]
    pub const fn own_place(&self) -> MasterKeyPlace {
        match (&self.vault, &self.first) {
            (Some(_), _) => MasterKeyPlace::Vault,
            (None, Some(_)) => MasterKeyPlace::File,
            (None, None) => MasterKeyPlace::Disks,
        }
    }
}

/// An operator's options for replacing the master key.
#[derive(Clone, Copy, Default, Debug)]
pub struct KeyReplacement {
    /// Gives up the old master key as lost, and with it the objects that it protects.
    pub gives_up: bool,
    pub skips_down: bool,
    /// Takes the new master key from the key file, although this node has a Vault.
    pub to_file: bool,
}

/// A member, and its report if it has just sent one.
pub type MemberKey<'a> = (&'a MemberStatus, Option<MasterKeyReport>);

/// Asks the members about their master keys. No report is older than the call.
pub type MemberKeys = Box<dyn Fn() -> BoxFuture<'static, Vec<(MemberStatus, Option<MasterKeyReport>)>> + Send + Sync>;

impl KeyReplacement {
    /// Refuses unless this node can decrypt, or for giving up, unless no member can.
    pub(super) fn check_old_key(self, own: &MasterKeyReport, members: &[MemberKey<'_>]) -> Result<(), RequestError> {
        let can_decrypt = |(_, report): &&MemberKey<'_>| {
            report
                .as_ref()
                .is_some_and(|report| report.state != MasterKeyState::Missing)
        };
        match members.iter().find(can_decrypt) {
            Some((member, _)) if self.gives_up => Err(refusal(
                "master_key_not_lost",
                format!(
                    "the master key is not lost: {} can decrypt, at {}",
                    member.name, member.rest
                ),
                "do not restart that node; send it `holdfast secret replace master-key`. With key files, first put a \
                 new key into each",
            )),
            Some((member, _)) if own.state == MasterKeyState::Missing => Err(refusal(
                "master_key_missing",
                format!(
                    "this node lacks the current master key, but {} can decrypt, at {}",
                    member.name, member.rest
                ),
                "do not restart that node; run this command again with its address as --rest-endpoint",
            )),
            None if !self.gives_up => Err(refusal(
                "master_key_missing",
                "no node that answers has the current master key".to_owned(),
                "put it back into --master-key-file, or restore the access to Vault; if it is lost, see `holdfast secret \
                 give-up --help`",
            )),
            _ => Ok(()),
        }
    }

    /// Refuses to replace the master key unless the members' reports allow it. `members` includes this node (`own`).
    pub fn check(self, own: &MasterKeyReport, members: &[MemberKey<'_>]) -> Result<(), RequestError> {
        self.check_old_key(own, members)?;
        let reports = || members.iter().filter_map(|(_, report)| report.as_ref());
        // A master key that the cluster stores itself is on every member, so no key file needs checking.
        if !self.gives_up && reports().all(|report| report.first.is_none() && report.state == MasterKeyState::Usable) {
            return Ok(());
        }
        // Assume that the operator means the new key that most members have, even if this node's key file is stale.
        let holders = |key: &&String| reports().filter(|report| report.first.as_ref() == Some(*key)).count();
        let new_keys = reports().filter(|report| report.is_new);
        let new = new_keys.filter_map(|report| report.first.as_ref()).max_by_key(holders);
        let new = new.or_else(|| reports().find_map(|report| report.first.as_ref()));
        let obstacle = |(member, report): &MemberKey<'_>| {
            let why = match report {
                None if member.up => "does not answer",
                None if self.skips_down => return None,
                None => "is down",
                Some(report) if report.first.is_none() && (new.is_some() || !self.gives_up) => {
                    "has no readable --master-key-file"
                }
                Some(report) if report.first.as_ref() != new => "has another key on the first line",
                Some(_) => return None,
            };
            Some(format!("{} {why}", member.name))
        };
        let obstacles: Vec<String> = members.iter().filter_map(obstacle).collect();
        not_shared(
            &obstacles,
            "put the same key on the first line of --master-key-file on every node, and start the nodes that are \
             down; --skip-down leaves those out",
        )
    }
}

/// Fails if there are obstacles, each of which says why a member lacks the new master key.
pub(super) fn not_shared(obstacles: &[String], what_to_do: &'static str) -> Result<(), RequestError> {
    if obstacles.is_empty() {
        return Ok(());
    }
    let message = format!("not every node has the new master key: {}", obstacles.join("; "));
    Err(refusal("master_key_not_shared", message, what_to_do))
}

fn refusal(error: &'static str, message: String, what_to_do: &'static str) -> RequestError {
    RequestError::refused(StatusCode::CONFLICT, error, message, what_to_do)
}

/// Whether load balancers should avoid a node that lacks the master key. They should only while at least half of the
/// nodes that are up can decrypt: otherwise unencrypted buckets would lose most of their servers.
pub fn is_better_served_elsewhere(members: &[MemberKey<'_>]) -> bool {
    let up = || members.iter().filter(|(member, _)| member.up);
    let states = up().filter_map(|(_, report)| Some(report.as_ref()?.state));
    let can_decrypt = states.filter(|state| *state != MasterKeyState::Missing).count();
    can_decrypt > 0 && 2 * can_decrypt >= up().count()
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::NodeId;

    use super::*;

    /// Nodes `n1`, `n2` and so on, of which the first is asked. A word is `down`, `silent`, or the first
    /// key of the file (`old`, `-` for none, or a new one). `!` follows if the node cannot decrypt, and `?`
    /// if it can only from memory.
    fn with_members<T>(words: &str, judge: impl FnOnce(&[MemberKey<'_>]) -> T) -> T {
        let status = |(word, number)| MemberStatus {
            name: format!("n{number}"),
            ..MemberStatus::at(NodeId(number), String::new(), word != "down")
        };
        let report = |word: &str| {
            let key = word.trim_end_matches(['!', '?']);
            (!["down", "silent"].contains(&word)).then(|| MasterKeyReport {
                state: match &word[key.len()..] {
                    "!" => MasterKeyState::Missing,
                    "?" => MasterKeyState::FileChanged,
                    _ => MasterKeyState::Usable,
                },
                first: (key != "-").then(|| key.to_owned()),
                is_new: !["old", "-"].contains(&key),
                vault: None,
                place: None,
            })
        };
        let members: Vec<_> = words.split(' ').zip(1..).map(status).collect();
        judge(&members.iter().zip(words.split(' ').map(report)).collect::<Vec<_>>())
    }

    #[test]
    fn a_replacement_locks_out_no_member() {
        for (members, asked, refusal) in [
            ("new new new", "", ""),
            ("new? new! new!", "", ""),
            ("old old old", "", ""),
            ("- - down silent", "", ""),
            ("new new old", "", ": n3 has another key on the first line"),
            ("old new new", "", ": n1 has another key on the first line"),
            ("typo new new", "", ": n1 has another key on the first line"),
            ("new - down", "", ": n2 has no readable --master-key-file; n3 is down"),
            ("- new new", "", ": n1 has no readable --master-key-file"),
            ("-?", "", ": n1 has no readable --master-key-file"),
            ("new new down", "skip", ""),
            ("new new silent", "skip", ": n3 does not answer"),
            ("new! new? new!", "", "but n2 can decrypt, at "),
            ("new! new! down", "", "has the current master key"),
            ("new! new! new!", "give up", ""),
            ("-! -! -!", "give up", ""),
            ("new! -? new!", "give up", "not lost: n2 can decrypt, at "),
            ("new! new! down", "give up", ": n3 is down"),
            ("new! new! down", "give up, skip", ""),
            ("new! new! -!", "give up", ": n3 has no readable --master-key-file"),
        ] {
            let replacement = KeyReplacement {
                gives_up: asked.contains("give up"),
                skips_down: asked.contains("skip"),
                to_file: false,
            };
            let checked = with_members(members, |all| replacement.check(all[0].1.as_ref().unwrap(), all));
            let message = match checked {
                Ok(()) => String::new(),
                Err(RequestError::Refused { message, .. }) => message,
                Err(other) => panic!("{other:?}"),
            };
            assert!(
                message.ends_with(refusal) && message.is_empty() == refusal.is_empty(),
                "{members}, {asked}: {message}"
            );
        }
    }

    #[test]
    fn a_missing_key_takes_at_most_half_of_the_nodes_out_of_service() {
        for (members, is_avoided) in [
            ("x! old old", true),
            ("x! old? down", true),
            ("x! x! old", false),
            ("x! silent silent", false),
            ("x! x! x!", false),
            ("x!", false),
        ] {
            assert_eq!(
                with_members(members, is_better_served_elsewhere),
                is_avoided,
                "{members}"
            );
        }
    }
}

//! The roster: which member has served at which path of this machine. With it, a disk that is missing after a reboot is
//! still named as its member, and an empty disk there can take that member's place.
//!
//! The launcher stores nothing. Each worker keeps a copy in its directory, and the newest copy wins.
//!
//! **Weak:** a path that is spelt differently in `--data` is another path.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_client::types::drive::Drive;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;
use holdfast_text::text_file;
use serde::{Deserialize, Serialize};

/// The file that maps paths to members. It is in `identity/`, as older releases refuse unknown names beside that.
const FILE: &str = "identity/disks.json";
/// The size limit of the file that maps paths to members: enough for 255 long paths.
const FILE_BYTES_MAX: u64 = 2 << 20;
/// The most removed members that a machine remembers. An older one learns of its removal from the cluster (rule G4).
const REMOVED_MAX: usize = 1024;

/// The members of this machine, by the absolute paths of their directories.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Roster {
    /// A counter that rises with each change of the map from paths to members, so that the newest copy wins.
    pub generation: u64,
    paths: BTreeMap<String, RosterEntry>,
    /// The members that were removed from the cluster, oldest first. The launcher never opens their stores again.
    removed: Vec<u64>,
    /// The drives of the members in `paths`, remembered because a dead drive no longer reports its serial number.
    drives: BTreeMap<u64, Drive>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct RosterEntry {
    member: u64,
    /// The last member at this path that held data. It differs from `member` while a spare waits here to replace it.
    last_serving: Option<u64>,
}

/// What a member does in the layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DiskRole {
    Spare,
    Serving,
    /// The member is drained on purpose, so no disk shall take its place.
    Leaving,
}

impl Roster {
    /// Loads a directory's copy of the map from paths to members. A missing or damaged file counts as empty and oldest.
    pub fn load(data: &Path) -> Self {
        let text = text_file::read(&data.join(FILE), FILE_BYTES_MAX).ok();
        text.and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default()
    }

    pub fn save(&self, data: &Path) -> Result<(), Failure> {
        if Self::load(data) == *self {
            return Ok(());
        }
        write_secret(&data.join(FILE), &serde_json::json!(self).to_string())
    }

    pub fn member(&self, path: &str) -> Option<u64> {
        self.paths.get(path).map(|entry| entry.member)
    }

    /// The member whose place the spare at this path may take.
    pub fn predecessor(&self, path: &str) -> Option<u64> {
        let entry = self.paths.get(path)?;
        entry.last_serving.filter(|former| *former != entry.member)
    }

    /// The drive on which a member last ran.
    pub fn drive(&self, member: u64) -> Option<Drive> {
        let mut drive = self.drives.get(&member)?.clone();
        drive.is_remembered = true;
        Some(drive)
    }

    /// Records the physical drive on which a member runs. Returns whether that is news.
    pub fn record_drive(&mut self, member: u64, drive: Option<Drive>) -> bool {
        let before = self.drives.clone();
        (self.drives).retain(|id, _| *id != member && self.paths.values().any(|entry| entry.member == *id));
        self.drives.extend(drive.map(|drive| (member, drive)));
        let has_changed = self.drives != before;
        self.generation = self.generation.saturating_add(u64::from(has_changed));
        has_changed
    }

    pub fn is_removed(&self, member: u64) -> bool {
        self.removed.contains(&member)
    }

    /// Records that members were removed from the cluster. Returns whether any of them was not recorded yet.
    pub fn record_removals(&mut self, members: &[u64]) -> bool {
        let new: Vec<u64> = members.iter().copied().filter(|id| !self.is_removed(*id)).collect();
        self.removed.extend(&new);
        self.removed.drain(..self.removed.len().saturating_sub(REMOVED_MAX));
        self.generation = self.generation.saturating_add(u64::from(!new.is_empty()));
        !new.is_empty()
    }

    /// Records that a member runs at a path. Returns whether anything has changed.
    pub fn record(&mut self, path: &str, member: u64, role: DiskRole) -> bool {
        let mut paths = self.paths.clone();
        // If the member has moved to another mount point, the member recorded there is assigned its former path.
        if let Some((former_path, moved)) = self.paths.iter().find(|(_, entry)| entry.member == member)
            && former_path != path
        {
            paths.remove(former_path);
            if let Some(displaced) = paths.insert(path.to_owned(), *moved) {
                paths.insert(former_path.clone(), displaced);
            }
        }
        let inherited = paths.get(path).and_then(|entry| entry.last_serving);
        // No spare at a former path of this member may replace it, because it is running.
        for entry in paths.values_mut() {
            entry.last_serving = entry.last_serving.filter(|former| *former != member);
        }
        let last_serving = match role {
            DiskRole::Spare => inherited.filter(|former| *former != member),
            DiskRole::Serving => Some(member),
            DiskRole::Leaving => None,
        };
        paths.insert(path.to_owned(), RosterEntry { member, last_serving });
        let has_changed = paths != self.paths;
        self.generation = self.generation.saturating_add(u64::from(has_changed));
        self.paths = paths;
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::DiskRole::{Leaving, Serving, Spare};
    use super::*;

    fn two_disks() -> Roster {
        let mut roster = Roster::default();
        assert!(roster.record("/a", 1, Serving) && roster.record("/b", 2, Serving));
        assert!(!roster.record("/a", 1, Serving));
        roster
    }

    #[test]
    fn a_spare_has_a_predecessor_until_it_serves_even_if_another_spare_failed_in_between() {
        let mut roster = two_disks();
        assert_eq!(roster.predecessor("/a"), None);
        for spare in [3, 4] {
            roster.record("/a", spare, Spare);
            assert_eq!((roster.member("/a"), roster.predecessor("/a")), (Some(spare), Some(1)));
        }
        roster.record("/a", 4, Serving);
        assert_eq!(roster.predecessor("/a"), None);
    }

    #[test]
    fn a_member_that_left_on_purpose_or_runs_elsewhere_has_no_successor() {
        let mut roster = two_disks();
        roster.record("/a", 1, Leaving);
        roster.record("/a", 3, Spare);
        roster.record("/b", 4, Spare);
        roster.record("/c", 2, Serving);
        assert_eq!((roster.predecessor("/a"), roster.predecessor("/b")), (None, None));
    }

    #[test]
    fn a_missing_member_is_expected_at_the_path_that_became_free() {
        let mut roster = two_disks();
        roster.record("/b", 1, Serving);
        assert_eq!((roster.member("/a"), roster.member("/b")), (Some(2), Some(1)));
        roster.record("/a", 3, Spare);
        assert_eq!(roster.predecessor("/a"), Some(2));
    }

    #[test]
    fn a_removed_member_is_remembered_and_keeps_its_claim_to_a_successor() {
        let mut roster = two_disks();
        assert!(roster.record_removals(&[1]) && !roster.record_removals(&[1]));
        roster.record("/a", 3, Spare);
        assert!(roster.is_removed(1) && !roster.is_removed(2));
        assert_eq!(roster.predecessor("/a"), Some(1));
    }

    #[test]
    fn a_drive_is_remembered_until_another_member_has_its_path() {
        let (mut roster, drive) = (
            two_disks(),
            Some(Drive::new("/dev/sdb".into(), None, Some("Z1".into()))),
        );
        assert!(roster.record_drive(1, drive.clone()) && !roster.record_drive(1, drive));
        assert_eq!(
            roster.drive(1).expect("known").to_string(),
            "last seen as /dev/sdb, serial Z1"
        );
        roster.record("/a", 3, Spare);
        assert!(roster.record_drive(3, None) && roster.drive(1).is_none());
    }

    #[test]
    fn the_stored_form_stays_readable() {
        let stored =
            r#"{"generation":2,"paths":{"/a":{"member":1,"last_serving":1},"/b":{"member":2,"last_serving":2}}}"#;
        assert_eq!(serde_json::from_str::<Roster>(stored).expect("valid"), two_disks());
    }
}

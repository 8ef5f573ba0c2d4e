//! Carries the idle directories of each host, and the cause of a member's failure, to all members.
//!
//! All workers of a host have the same list, and it may be far longer than a datagram. So a report carries
//! only the list's hash. A receiver that lacks the list asks one sender for it, and gets one datagram for
//! each directory. While no list changes, reports cost no further datagram, however many disks are idle.
//!
//! **Weak**: a failing member's last report may be lost, and a node that starts later never gets it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::ids::NodeId;
use holdfast_node::clock::unix_ms;
use holdfast_node::runtime::FRONTEND_DATAGRAM_BYTES_MAX;
use holdfast_objects::server::{ClusterView, MemberStatus};

use super::WatchState;
use super::messages::{FailureReport, IdleListPart, WatchMessage};
use crate::health::{PATH_BYTES_MAX, ReportedDisk};
use crate::host_disks::{IdleCause, IdleDisk};
use crate::wording::bounded_text;

/// The maximum length of the error about a data directory that no member serves, and of the advice on it.
const TEXT_BYTES_MAX: usize = 240;
/// The maximum JSON size of an entry for an unserved data directory. The rest of a datagram is for the fields around
/// it.
const DISK_BYTES_MAX: usize = FRONTEND_DATAGRAM_BYTES_MAX - 80;
/// Minimum interval between requests for a host's list of unserved directories, as its workers' reports arrive
/// together.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long a hung disk's report is valid. Its node repeats it each second until the disk answers or the process ends.
const HANG_VALID_FOR: Duration = Duration::from_secs(10);

/// Each host's list of data directories that no member serves, by the hash with which members' reports name it.
#[derive(Default)]
pub(super) struct IdleLists(BTreeMap<u64, IdleList>);

struct IdleList {
    asked_at: Instant,
    /// A host's unserved data directories, each `None` until its datagram arrives. Empty until the first has arrived.
    parts: Vec<Option<IdleDisk>>,
}

impl IdleLists {
    pub(super) fn is_complete(&self, hash: u64) -> bool {
        let parts = self.0.get(&hash).map(|list| &list.parts);
        parts.is_some_and(|parts| !parts.is_empty() && parts.iter().all(Option::is_some))
    }

    /// Whether to request the list of unserved data directories with this hash. If so, it is marked as requested.
    pub(super) fn should_ask(&mut self, hash: u64, now: Instant) -> bool {
        let is_recent = |list: &IdleList| now.duration_since(list.asked_at) < ASK_AGAIN_AFTER;
        if self.is_complete(hash) || self.0.get(&hash).is_some_and(is_recent) {
            return false;
        }
        let parts = self.0.remove(&hash).map(|list| list.parts).unwrap_or_default();
        self.0.insert(hash, IdleList { asked_at: now, parts });
        true
    }

    pub(super) fn retain(&mut self, is_named: impl Fn(u64) -> bool) {
        self.0.retain(|hash, _| is_named(*hash));
    }

    /// Stores one entry of a host's list of unserved directories, unless this member has not requested that list.
    fn receive(&mut self, part: IdleListPart) {
        if let Some(list) = self.0.get_mut(&part.hash) {
            list.parts.resize(part.count.into(), None);
            if let Some(cell) = list.parts.get_mut(usize::from(part.index)) {
                *cell = Some(bounded(&part.disk));
            }
        }
    }

    fn disks(&self, hash: u64) -> impl Iterator<Item = &IdleDisk> {
        self.0
            .get(&hash)
            .into_iter()
            .flat_map(|list| list.parts.iter().flatten())
    }
}

/// The last report of a member that failed.
pub(super) struct ReceivedFailure {
    /// The id of the member's start when its failure report arrived. A restart makes the report obsolete.
    run: Option<u64>,
    arrived: Instant,
    report: FailureReport,
}

impl ReceivedFailure {
    fn is_current(&self, run: Option<u64>) -> bool {
        self.run == run && (self.report.disk.cause != IdleCause::Hung || self.arrived.elapsed() < HANG_VALID_FOR)
    }
}

/// Sends the other members a last status report, with the error of this member's failed disk.
#[derive(Clone)]
pub struct FailureReporter(pub Arc<WatchState>);

impl FailureReporter {
    /// Sends the path and the cause to all members. Call it before the node stops. It needs neither the disk, nor
    /// the core's lock, nor a tokio runtime, so it also works while the disk hangs.
    pub fn report(&self, cause: IdleCause, error: &str) {
        let message = WatchMessage::Failed(FailureReport {
            disk: bounded(&IdleDisk {
                path: self.0.own_path().unwrap_or_default(),
                drive: self.0.disks.own_drive.clone(),
                cause,
                error: error.to_owned(),
                since_ms: unix_ms(),
                ..IdleDisk::default()
            }),
            has_launcher: self.0.disks.idle.is_some(),
        });
        // Sends the failure report twice, because a datagram may be lost, and nobody can ask for it again.
        for _ in 0..2 {
            self.0.send_datagram(None, &message.encode());
        }
    }
}

impl WatchState {
    /// This member's data directory, as its reports name it.
    pub fn own_path(&self) -> Option<String> {
        let path = self.disks.own_path.as_ref()?;
        Some(bounded_text(&path.to_string_lossy(), PATH_BYTES_MAX))
    }

    pub(super) fn own_idle_disks(&self) -> Vec<IdleDisk> {
        let bounded_list = |all: &[IdleDisk]| all.iter().take(u8::MAX.into()).map(bounded).collect();
        (self.disks.idle.as_ref()).map_or_else(Vec::new, |idle| bounded_list(&idle.borrow()))
    }

    pub(super) fn send_idle_list(&self, to: NodeId) {
        for part in parts_of(self.own_idle_disks()) {
            self.send_datagram(Some(to), &WatchMessage::IdlePart(part).encode());
        }
    }

    pub(super) fn receive_idle_part(&self, part: IdleListPart) {
        self.reports().idle_lists.receive(part);
        self.report_arrived.send_replace(());
    }

    pub(super) fn receive_failure(&self, from: NodeId, mut report: FailureReport) {
        report.disk = IdleDisk {
            member: Some(from.0),
            ..bounded(&report.disk)
        };
        let members = self.backend.server.view().members;
        let run = members.iter().find(|member| member.id == from).and_then(run_of);
        let failures = &mut self.reports().failures;
        failures.retain(|failed, _| members.iter().any(|member| member.id == *failed));
        let earlier = failures.get(&from).filter(|earlier| earlier.is_current(run));
        if let Some(earlier) = earlier.filter(|earlier| earlier.report.disk.cause == report.disk.cause) {
            report.disk.since_ms = earlier.report.disk.since_ms;
        }
        let arrived = Instant::now();
        failures.insert(from, ReceivedFailure { run, arrived, report });
    }

    /// All that is known of idle directories, the most reliable first: this node's own list, the lists of the members
    /// that are up from the newest report to the oldest, and the last reports of those that are down.
    pub(super) fn reported_disks(&self, view: &ClusterView) -> Vec<ReportedDisk> {
        let listed = |by, disk| ReportedDisk {
            by,
            disk,
            has_launcher: true,
        };
        let own = self.own_idle_disks().into_iter();
        let mut all = Vec::from_iter(own.map(|disk| listed(view.node, disk)));
        let reports = self.reports();
        let up = view.members.iter().filter(|member| member.up);
        let mut named = Vec::from_iter(up.filter_map(|member| Some((member.id, reports.members.idle_list(member)?))));
        named.sort_by_key(|(_, (at, _))| Reverse(*at));
        for (by, (_, hash)) in named {
            all.extend(reports.idle_lists.disks(hash).map(|disk| listed(by, disk.clone())));
        }
        for member in view.members.iter().filter(|member| !member.up) {
            let failure = reports.failures.get(&member.id);
            all.extend(
                (failure.filter(|failure| failure.is_current(run_of(member)))).map(|failure| ReportedDisk {
                    by: member.id,
                    disk: failure.report.disk.clone(),
                    has_launcher: failure.report.has_launcher,
                }),
            );
        }
        all
    }
}

fn run_of(member: &MemberStatus) -> Option<u64> {
    member.facts.as_ref().map(|facts| facts.run)
}

/// The hash by which a report names a list of idle directories. `None` if the list is empty.
pub(super) fn hash_of(disks: &[IdleDisk]) -> Option<u64> {
    let json = serde_json::to_vec(disks).ok().filter(|_| !disks.is_empty())?;
    let hash = blake3::hash(&json);
    hash.as_bytes().first_chunk().copied().map(u64::from_be_bytes)
}

fn parts_of(disks: Vec<IdleDisk>) -> impl Iterator<Item = IdleListPart> {
    let (hash, count) = (hash_of(&disks).unwrap_or(0), disks.len() as u8);
    (0..count).zip(disks).map(move |(index, disk)| IdleListPart {
        hash,
        index,
        count,
        disk,
    })
}

/// Truncates an unserved directory's texts until they fit a datagram. JSON can double their length, so it may cut
/// again. The steps of the advice are never cut, but dropped as a whole.
fn bounded(disk: &IdleDisk) -> IdleDisk {
    let cut = |bytes_max, keeps_steps| IdleDisk {
        next: disk.next.clone().filter(|_| keeps_steps),
        path: bounded_text(&disk.path, PATH_BYTES_MAX),
        error: bounded_text(&disk.error, bytes_max),
        advice: bounded_text(&disk.advice, bytes_max),
        ..disk.clone()
    };
    let fits = |disk: &IdleDisk| serde_json::to_vec(disk).is_ok_and(|json| json.len() <= DISK_BYTES_MAX);
    let cuts = [(1, true), (2, true), (1, false), (2, false), (4, false)];
    let mut cuts = (cuts.into_iter()).map(|(divisor, keeps_steps)| cut(TEXT_BYTES_MAX / divisor, keeps_steps));
    cuts.find(fits).unwrap_or_else(|| cut(0, false))
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::drive::Drive;

    use super::*;

    /// Eleven disks whose texts are too long, and which JSON doubles.
    fn awkward_disks() -> Vec<IdleDisk> {
        let name = || "\"".repeat(48);
        let disk = |number| IdleDisk {
            path: format!("/{}/d{number}", "\"".repeat(4_000)),
            member: Some(u64::MAX),
            drive: Some(Drive::new(name(), Some(name()), Some(name()))),
            cause: IdleCause::NotMounted,
            is_readable: false,
            was_killed: false,
            error: "\\\t".repeat(4_000),
            advice: "\"".repeat(4_000),
            next: Some(Box::new("\"".repeat(4_000).into())),
            since_ms: u64::MAX,
        };
        (1..=11).map(|number| bounded(&disk(number))).collect()
    }

    #[test]
    fn a_long_list_arrives_in_datagrams_despite_a_loss() {
        let (disks, mut lists, now) = (awkward_disks(), IdleLists::default(), Instant::now());
        let hash = hash_of(&disks).unwrap();
        let deliver = |lists: &mut IdleLists, lost: u8| {
            for part in parts_of(disks.clone()).filter(|part| part.index != lost) {
                let bytes = WatchMessage::IdlePart(part).encode();
                assert!(bytes.len() <= FRONTEND_DATAGRAM_BYTES_MAX, "{}", bytes.len());
                let Some(WatchMessage::IdlePart(part)) = WatchMessage::decode(&bytes) else {
                    panic!("unreadable");
                };
                lists.receive(part);
            }
        };
        deliver(&mut lists, 3);
        assert_eq!(lists.disks(hash).count(), 0, "nobody has asked for it");
        assert!(lists.should_ask(hash, now));
        assert!(!lists.should_ask(hash, now), "the host's other workers report it, too");
        deliver(&mut lists, 3);
        assert!(!lists.is_complete(hash) && lists.should_ask(hash, now + ASK_AGAIN_AFTER));
        deliver(&mut lists, 7);
        assert_eq!(Vec::from_iter(lists.disks(hash).cloned()), disks);
        assert!(disks[10].path.ends_with("/d11"));
        assert!(!lists.should_ask(hash, now + 1_000 * ASK_AGAIN_AFTER));
    }

    #[test]
    fn a_last_report_fits_a_datagram() {
        let message = WatchMessage::Failed(FailureReport {
            disk: awkward_disks().remove(0),
            has_launcher: false,
        });
        assert!(message.encode().len() <= FRONTEND_DATAGRAM_BYTES_MAX);
        assert_eq!(WatchMessage::decode(&message.encode()), Some(message));
    }

    #[test]
    fn a_cause_of_a_later_release_counts_as_a_failure() {
        let disk: IdleDisk = serde_json::from_str(r#"{"path":"/d","cause":"later","later":1}"#).unwrap();
        assert_eq!(disk.cause, IdleCause::Failed);
    }
}

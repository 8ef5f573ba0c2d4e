//! Asks the cluster which objects it still cannot read after a salvage, and whether it is healthy (rule U1).

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_client::types::cluster::HealthVerdict;
use holdfast_client::types::repair::LostKeyJson;
use holdfast_node::identity::NodeIdentity;
use holdfast_terminal::failure::Failure;

use super::cluster::TargetCluster;
use super::report::{ObjectFinding, ObjectName, SalvageReport};
use super::source::SourceDisk;

/// How often the status is polled after a salvage, because the members report the end of their damage a little later.
const HEALTH_POLLS: u32 = 10;
const HEALTH_PAUSE: Duration = Duration::from_millis(500);

/// The result of one check of all the cluster's objects.
#[derive(Default)]
pub struct CheckedCluster {
    checked: u64,
    lost: Vec<LostKeyJson>,
    unavailable: Vec<LostKeyJson>,
    unlisted_buckets: Vec<String>,
}

impl CheckedCluster {
    /// Has the cluster read all its objects. It marks the lost ones, and so wants their pieces from then on.
    pub async fn check(cluster: &TargetCluster, report: &mut SalvageReport) -> Result<Self, Failure> {
        report.begin_stage("Reading the cluster's objects");
        let (mut found, mut next) = (Self::default(), Some(String::new()));
        while let Some(after) = next {
            let page = cluster.rest.check_objects(&after).await?.into_typed();
            report.advance(page.checked, None);
            found.checked += page.checked;
            found.lost.extend(page.lost);
            found.unavailable.extend(page.unavailable);
            found.unlisted_buckets.extend(page.unlisted_bucket);
            next = page.next;
        }
        found.add_marked(cluster).await;
        report.end_stage();
        Ok(found)
    }

    /// Adds the objects that only a repair has found lost, because no listing shows them. If their list cannot be read,
    /// members are missing, and the status then keeps the old disks from being erased.
    async fn add_marked(&mut self, cluster: &TargetCluster) {
        let known = BTreeSet::from_iter(self.lost.iter().chain(&self.unavailable).cloned());
        let mut next = Some(String::new());
        while let Some(after) = next
            && let Ok(page) = cluster.rest.lost_objects(&after).await
        {
            let page = page.into_typed();
            self.lost
                .extend(page.objects.into_iter().filter(|object| !known.contains(object)));
            next = page.next;
        }
    }

    /// The keys of the lost objects, in whichever bucket.
    pub fn lost_keys(&self) -> BTreeSet<&str> {
        self.lost.iter().map(|object| object.key.as_str()).collect()
    }

    pub fn add_to(self, report: &mut SalvageReport) -> Result<(), Failure> {
        for (finding, objects) in [
            (ObjectFinding::Lost, self.lost),
            (ObjectFinding::Unavailable, self.unavailable),
        ] {
            for object in objects {
                report.list(finding, &name_of(object))?;
            }
        }
        report.note_checked(self.checked, self.unlisted_buckets);
        Ok(())
    }
}

fn name_of(object: LostKeyJson) -> ObjectName {
    ObjectName {
        bucket: object.bucket,
        key: object.key,
        version_id: object.version_id,
        is_deletion: false,
        is_locked: false,
    }
}

/// The old disks that a healthy cluster can do without, or `None` if it is not healthy. The directory of a present
/// member is never among them, because it cannot be told from a copy.
pub async fn erasable_paths(cluster: &TargetCluster, disks: &[SourceDisk]) -> Option<Vec<String>> {
    if disks.iter().all(|disk| disk.present.is_none()) {
        return Some(Vec::new());
    }
    for _ in 0..HEALTH_POLLS {
        let status = cluster.rest.cluster().await.ok()?.into_typed();
        if status.verdict == HealthVerdict::Ok {
            let has_left = |disk: &&SourceDisk| match NodeIdentity::load(&disk.data) {
                Ok(Some(identity)) => (status.members.iter()).all(|member| member.id != identity.node.to_string()),
                Ok(None) | Err(_) => false,
            };
            let paths = disks.iter().filter(has_left).map(|disk| disk.data.to_string_lossy());
            return Some(paths.map(String::from).collect());
        }
        tokio::time::sleep(HEALTH_PAUSE).await;
    }
    None
}

//! Asks the cluster which objects it still cannot read after a salvage.

use holdfast_client::types::repair::LostKeyJson;
use holdfast_terminal::failure::Failure;

use super::cluster::TargetCluster;
use super::report::{ObjectFinding, ObjectName, SalvageReport};

pub async fn find_unreadable(cluster: &TargetCluster, report: &mut SalvageReport) -> Result<(), Failure> {
    report.begin_stage("Checking the cluster's objects");
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = cluster.rest.check_objects(&after).await?.into_typed();
        for (finding, objects) in [
            (ObjectFinding::Lost, page.lost),
            (ObjectFinding::Unavailable, page.unavailable),
        ] {
            for object in objects {
                report.list(finding, &name_of(object))?;
            }
        }
        report.note_checked(page.checked, page.unlisted_bucket);
        next = page.next;
    }
    report.end_stage();
    Ok(())
}

fn name_of(object: LostKeyJson) -> ObjectName {
    ObjectName {
        bucket: object.bucket,
        key: object.key,
        version_id: object.version_id,
        is_deletion: false,
    }
}

//! The disks that need an operator, with host and path, so that an alert can name them. Sound disks have no series.

use super::page::MetricsPage;
use crate::health::{HealthSummary, MemberHealth};

pub(super) fn write(page: &mut MetricsPage, health: &HealthSummary) {
    let idle = health.idle_disks.iter().filter(|idle| !idle.is_planned);
    page.with_labels(
        "holdfast_disk_idle",
        "1 for each data directory that no member serves, unless maintenance explains that.",
        ["host", "path", "cause", "error"],
        idle.map(|idle| {
            let disk = &idle.disk;
            ([&*idle.host, &disk.path, disk.cause.name(), &disk.error], 1)
        }),
    );
    page.with_labels(
        "holdfast_disk_impaired",
        "1 for each member that is up, and whose disk is full or stalled.",
        ["host", "path", "cause"],
        health.members.values().flat_map(impairments).map(|labels| (labels, 1)),
    );
}

fn impairments(member: &MemberHealth) -> impl Iterator<Item = [&str; 3]> {
    let causes = [("full", member.is_up && member.is_full), ("stalled", member.is_stalled)];
    let causes = causes.into_iter().filter(|(_, applies)| *applies);
    causes.filter_map(|(cause, _)| Some([&*member.host, member.path.as_deref()?, cause]))
}

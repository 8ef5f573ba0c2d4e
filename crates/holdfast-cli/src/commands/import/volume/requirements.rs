//! Checks that a cluster can take a directory: its nodes must reach this command, and must have room.

use std::collections::BTreeSet;

use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::ImportStatus;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;

use crate::commands::import::start::PlannedImport;

/// The preview's warning about gateways on other machines. The cluster does not list them, so no check can find them.
pub(super) const GATEWAYS: &str = "Gateways read the directory from this command, too. Without --listen, one on another \
                                   machine answers 503 for these buckets until the import is finished.";

/// Refuses a cluster of several machines, because the directory is served only on loopback. Any node may be chosen to
/// copy a bucket, and a node on another machine would retry the connection for ever.
pub(super) async fn require_one_machine(rest: &RestClient) -> Result<(), Failure> {
    let cluster = rest.cluster().await?;
    let is_loopback = |address: &str| {
        ["127.", "[::1]", "localhost:"]
            .iter()
            .any(|start| address.starts_with(start))
    };
    let members = cluster.members.iter().filter(|member| !is_loopback(&member.address));
    let hosts: BTreeSet<&str> = members.map(|member| member.host.as_str()).collect();
    if hosts.len() <= 1 {
        return Ok(());
    }
    Err(Failure::usage(
        format!(
            "the cluster runs on {} machines, which must all read the directory from this command",
            hosts.len()
        ),
        "add --listen with the IP address at which they reach this machine",
    ))
}

/// Fails if the bytes that remain to be copied exceed the cluster's free space. It adds both figures to the preview.
pub(super) async fn check_room(
    rest: &RestClient,
    planned: &mut PlannedImport,
    imports: &[ImportStatus],
) -> Result<(), Failure> {
    let mut needed: u64 = 0;
    for plan in planned.plans.iter().filter(|plan| plan.is_pending()) {
        let import = imports.iter().find(|import| import.bucket == plan.bucket);
        let (size, copied) = (
            plan.usage.map_or(0, |usage| usage.size),
            import.map_or(0, |it| it.bytes_copied),
        );
        needed = needed.saturating_add(size.saturating_sub(copied));
    }
    let to_copy = show_bytes(needed);
    let Some(room) = rest
        .overview()
        .await
        .ok()
        .and_then(|overview| overview.into_typed().room)
    else {
        let unknown = format!("{to_copy} must be copied, and the cluster cannot tell now whether that fits");
        planned.notes.insert(0, format!("{unknown}."));
        let advice = "see `holdfast cluster status`, and run the command again; --ignore-room tries all the same";
        return if needed == 0 {
            Ok(())
        } else {
            Err(Failure::new(unknown, advice))
        };
    };
    let fitting = show_bytes(room.bytes);
    (planned.notes).insert(
        0,
        format!("{to_copy} will be copied, and the cluster has room for about {fitting}."),
    );
    if needed <= room.bytes {
        return Ok(());
    }
    Err(Failure::new(
        format!(
            "{to_copy} must be copied, but only about {fitting} fit. {}",
            room.message
        ),
        "free or add disk space, or import some buckets with --bucket; --ignore-room tries all the same",
    ))
}

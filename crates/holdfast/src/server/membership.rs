//! What the operator sees of a node that has joined as a spare, was drained, or was removed.

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::{Member, MemberRole};
use holdfast_node::founding::same_address;
use holdfast_node::runtime::{RunningNode, StartError};
use holdfast_terminal::failure::{Exit, Failure};
use tracing::{error, info};

use crate::advice::removed_advice;
use crate::server::signals::Signals;
use crate::server::witness;

/// Logs the command that puts a spare to use.
pub fn log_next_step(node: &RunningNode) {
    let (layout, addresses) = (node.layout(), node.addresses());
    let Some(own) = layout
        .member(node.node())
        .filter(|own| layout.role(own.id) == Some(MemberRole::Spare))
    else {
        return;
    };
    let address = |member: &Member| {
        addresses
            .iter()
            .find(|at| at.node == member.id)
            .map_or("", |at| at.peer.as_str())
    };
    let is_former_self =
        |member: &&Member| member.name == node.identity().name || same_address(address(member), address(own));
    let name = quote(&own.name);
    let former = layout.serving().find(is_former_self);
    if let Some(step) = witness::next_step(&layout, own, former) {
        info!("{step}");
        return;
    }
    match former {
        Some(former) => info!(
            "this node is a spare, and stores no objects yet. An earlier member has its name or address. If that \
             member's data are lost, run: holdfast cluster replace {} {name}",
            quote(&former.name)
        ),
        None => info!("this node is a spare, and stores no objects yet. To use it, run: holdfast cluster add {name}"),
    }
}

/// Logs the command that renames this member's host, if the machine has another name by now.
pub fn log_other_host(node: &RunningNode, configured: &str) {
    let layout = node.layout();
    let is_known = layout.members().iter().any(|member| member.host == configured);
    if let Some(own) = layout.member(node.node()).filter(|_| !is_known) {
        info!(
            "the cluster knows this machine by another name. If it was renamed, run: holdfast cluster rename-host {} {}",
            quote(&own.host),
            quote(configured)
        );
    }
}

/// Lets a drained node without clients leave. Returns only if an operator keeps it a member after all.
pub async fn depart(node: &RunningNode) -> Failure {
    node.allow_departure();
    let mut layouts = node.layouts();
    let _ = layouts.wait_for(|layout| layout.is_serving(node.node())).await;
    Failure::new(
        "this node was added again after it had closed its ports to leave",
        "start it again",
    )
}

/// Ends a node that is no longer a member, in such a way that supervisors do not restart it.
pub async fn end(was_drained: bool, signals: &mut Signals) -> Result<(), Failure> {
    // In a container the process idles until stopped, because Docker and Kubernetes restart it after any exit code.
    let is_container = std::process::id() == 1;
    let removed = StartError::Removed;
    if was_drained {
        info!(
            "this node has handed over all its data, and has left the cluster. Disable its service, and erase its data \
             directory, which holds the cluster's keys. Keep it if this log names a bucket that a majority of the \
             nodes does not know, and you want that bucket's objects back"
        );
    } else if is_container {
        error!(advice = removed_advice().text(), "{removed}");
    } else {
        return Err(Failure::advising(removed.to_string(), removed_advice()).exit(Exit::Denied));
    }
    if is_container {
        signals.stop_requested().await;
    }
    Ok(())
}

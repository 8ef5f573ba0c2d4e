//! Why a change was refused, and what to do instead.

use holdfast_core::layout::{Layout, LayoutRefusal, MemberRole};
use holdfast_core::types::ids::NodeId;
use http::StatusCode;

use super::member_names;
use crate::problem::Problem;

pub(super) fn no_such_member(name: &str) -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "no_such_member",
        format!("{name} is no member"),
        "`holdfast cluster layout` lists the members; a new node must join first, see `holdfast cluster token`",
    )
}

pub(super) fn no_such_bucket(name: &str) -> Problem {
    Problem {
        what_to_do: "`holdfast ls` lists the buckets",
        ..Problem::no_such_bucket(name)
    }
}

pub(crate) fn explain_refusal(refusal: &LayoutRefusal, layout: &Layout) -> Problem {
    let name = |node: &NodeId| member_names(layout, [*node]);
    let conflict = |error, message: &str, advice| Problem::new(StatusCode::CONFLICT, error, message, advice);
    let unavailable =
        |error, message: &str, advice| Problem::new(StatusCode::SERVICE_UNAVAILABLE, error, message, advice);
    match refusal {
        LayoutRefusal::Outdated => conflict(
            "layout_outdated",
            "the layout has changed since the preview",
            "ask for the change again, and read the new preview",
        ),
        LayoutRefusal::NoSuchMember(node) => no_such_member(&node.to_string()),
        LayoutRefusal::WrongRole(node, role) => wrong_role(&name(node), *role),
        LayoutRefusal::NameTaken(name) => conflict(
            "name_taken",
            &format!("two members are called {name}"),
            "replace one of them by a node with another --name",
        ),
        LayoutRefusal::TooLarge => conflict(
            "layout_too_large",
            "the layout would be too large to store",
            "use fewer members with larger disks, or shorter names",
        ),
        LayoutRefusal::NoMemberLeft => conflict(
            "no_member_left",
            "no member would be left to hold the data",
            "add another node first, or use `holdfast cluster replace`",
        ),
        LayoutRefusal::NothingToCancel => conflict(
            "nothing_to_cancel",
            "no change is in its first step, or it has given data up",
            "make the opposite change: `holdfast cluster add` keeps a member that is leaving, `drain` undoes `add`, \
             and `copies` takes the former number",
        ),
        LayoutRefusal::WouldLoseData(partitions) => conflict(
            "would_lose_data",
            &format!(
                "the removed members may hold the only copies of some writes in {} of {} partitions{}",
                partitions.len(),
                layout.partition_count(),
                if layout.is_moving_chunks() {
                    ", because an earlier change has not moved all data yet"
                } else {
                    ""
                }
            ),
            "start one of them and drain it; if they are lost for good, the same `remove` or `replace` with `--give-up` \
             lists the partitions and does without those writes",
        ),
        LayoutRefusal::IsDown(node) => conflict(
            "member_down",
            &format!("{} is down, and cannot take data", name(node)),
            "start it, and wait until `holdfast cluster members` shows it as up",
        ),
        LayoutRefusal::IsUp(node) => conflict(
            "member_up",
            &format!("{} is up", name(node)),
            "use `holdfast cluster drain`, which keeps all copies meanwhile",
        ),
        LayoutRefusal::NeedsUpgrade(node) => unavailable(
            "needs_upgrade",
            &format!("{} is not known to run a release that can make this change", name(node)),
            "upgrade all nodes, then try again",
        ),
        LayoutRefusal::HasMajority => conflict(
            "has_majority",
            "a majority of the members can vote",
            "leave --force out",
        ),
        LayoutRefusal::NoMajority => unavailable(
            "no_majority",
            "no majority of the members can vote on the change",
            "start the nodes that are down; if they are lost for good, use `holdfast cluster remove --force`",
        ),
        LayoutRefusal::Undecided => unavailable(
            "undecided",
            "the change was proposed, and the members may still choose it",
            "look at `holdfast cluster layout` when a majority is up, and repeat the change if it is missing",
        )
        .with_unknown_state(),
    }
}

fn wrong_role(name: &str, role: MemberRole) -> Problem {
    let (state, advice) = match role {
        MemberRole::Serving => (
            "is serving already",
            "name a spare, or follow a running change with `holdfast cluster layout --wait`",
        ),
        MemberRole::Spare => (
            "is a spare, and holds no data",
            "name the old member first: `holdfast cluster replace OLD NEW`",
        ),
        MemberRole::Leaving => (
            "is leaving already",
            "follow it with `holdfast cluster layout --wait`, or keep it with `holdfast cluster add`",
        ),
        MemberRole::Gone => (
            "is being removed",
            "keep it with `holdfast cluster cancel`, or let it join again with an empty directory",
        ),
    };
    Problem::new(StatusCode::CONFLICT, "wrong_role", format!("{name} {state}"), advice)
}

//! The two changes of the layout that a worker makes by itself.
//!
//! It tells the cluster that its members are disks (rules K5, K6). And if its empty disk is mounted where another
//! member has failed, it takes that member's place. That follows the autopilot's conditions (rule L2) without its
//! hour, because the operator has shown that the old disk is gone.
//!
//! **Invariant**: no change is forced or gives up writes, and each is bound to the layout that was judged.

use std::time::Duration;

use holdfast_client::shell_quote::quote;
use holdfast_core::gossip::MemberView;
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, Member, MemberRole};
use holdfast_core::node::AutopilotObstacle;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_node::runtime::RunningNode;
use tracing::info;

/// The pause after the first attempt, which doubles with each further one. Gossip learns of the members within
/// seconds of a start.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Planning locks the core, and an obstacle may last for days.
const RETRY_MAX: Duration = Duration::from_secs(8);

/// What a duty demands now.
#[derive(PartialEq, Eq, Debug)]
enum DutyStep {
    Done,
    /// The text names the obstacle.
    Wait(String),
    Propose(LayoutChange),
}

/// Returns once the layout says that members are disks.
pub async fn declare_disks(node: RunningNode) {
    let declare = |layout: &Layout| layout.change_to_disks().map_or(DutyStep::Done, DutyStep::Propose);
    if fulfil(&node, "further disks cannot join yet", declare).await {
        info!("the cluster now counts its members as disks");
    }
}

/// Returns when nothing is left to do. `predecessor` has failed at this worker's path.
pub async fn take_place(node: RunningNode, predecessor: NodeId) {
    let succeed = |layout: &Layout| succession(layout, &node.members(), node.node(), predecessor);
    if fulfil(
        &node,
        "this disk does not take the place of the failed one yet",
        succeed,
    )
    .await
    {
        info!(%predecessor, "this disk has taken the place of the failed one, and is being filled");
    }
}

/// Retries until the duty is done, and logs each new obstacle. Returns whether this worker made the change.
async fn fulfil(node: &RunningNode, delayed: &str, next_step: impl Fn(&Layout) -> DutyStep) -> bool {
    let (mut pause, mut logged) = (RETRY_MIN, String::new());
    loop {
        let layout = node.layout();
        let obstacle = match next_step(&layout) {
            DutyStep::Done => return false,
            DutyStep::Wait(obstacle) => obstacle,
            DutyStep::Propose(change) => match node.change_layout(change).await {
                Ok(_) => return true,
                Err(refusal) => refusal_text(&refusal, &layout),
            },
        };
        if obstacle != logged {
            info!("{delayed}: {obstacle}");
            logged = obstacle;
        }
        tokio::time::sleep(pause).await;
        pause = RETRY_MAX.min(pause * 2);
    }
}

fn refusal_text(refusal: &LayoutRefusal, layout: &Layout) -> String {
    match refusal {
        LayoutRefusal::NeedsUpgrade(older) => format!(
            "{} is not known to run a release that can count disks. Start it if it is down, and upgrade it",
            name_of(layout, *older)
        ),
        LayoutRefusal::NoMajority | LayoutRefusal::Undecided => "no majority of the members has voted".to_owned(),
        LayoutRefusal::Outdated => "another change of the members came first".to_owned(),
        LayoutRefusal::WouldLoseData(_) => {
            "the failed disk may hold the only copies of some writes. `holdfast cluster replace --dry-run` has the \
             details"
                .to_owned()
        }
        other => format!("the change is refused ({other:?}). `holdfast cluster status` says what to do"),
    }
}

fn name_of(layout: &Layout, node: NodeId) -> &str {
    layout.member(node).map_or("a former member", |member| &member.name)
}

/// How the spare `me` gets the place of its predecessor.
fn succession(layout: &Layout, members: &[MemberView], me: NodeId, predecessor: NodeId) -> DutyStep {
    let is_spare = |node| layout.role(node) == Some(MemberRole::Spare);
    // The successor of a spare is a spare.
    let Some(own) = layout.member(me).filter(|_| is_spare(me) && !is_spare(predecessor)) else {
        return DutyStep::Done;
    };
    let old = layout.member(predecessor);
    let command = match old {
        Some(old) => format!("holdfast cluster replace {} {}", quote(&old.name), quote(&own.name)),
        None => format!("holdfast cluster add {}", quote(&own.name)),
    };
    let wait = |obstacle: &str| DutyStep::Wait(format!("{obstacle}. To act now, run: {command}"));
    if layout.settings().replace_after_ms == 0 {
        return wait("the autopilot is off");
    }
    // Chunks that wait for a dead member stop moving only when that member is removed, so they delay no replacement.
    if layout.is_joint() || (old.is_none() && layout.is_moving_chunks()) {
        return DutyStep::Wait("another change of the members is under way".to_owned());
    }
    let is_missed =
        |view: &&MemberView| view.state != MemberState::Up && view.node != predecessor && !is_spare(view.node);
    if let Some(missed) = members.iter().find(is_missed) {
        return wait(&format!("{} does not answer", name_of(layout, missed.node)));
    }
    let edits = match old {
        None => vec![LayoutEdit::Add(me)],
        Some(old) => match obstacle_to_replacing(layout, members, old, own) {
            Some(obstacle) => return wait(&format!("{} {obstacle}", old.name)),
            None => vec![LayoutEdit::Remove(old.id), LayoutEdit::Replace { old: old.id, new: me }],
        },
    };
    DutyStep::Propose(LayoutChange {
        based_on: Some(layout.stamp()),
        edits,
        ..LayoutChange::default()
    })
}

/// What keeps `own` from replacing `old`, as the predicate of a sentence about `old`.
fn obstacle_to_replacing(layout: &Layout, members: &[MemberView], old: &Member, own: &Member) -> Option<&'static str> {
    let Some(view) = members.iter().find(|view| view.node == old.id) else {
        return Some("is not known to be down");
    };
    let usable_bytes = own.capacity_bytes / 100 * AutopilotObstacle::USED_PERCENT_MAX;
    // Disks of one nominal size differ a little.
    let is_as_large = own.capacity_bytes >= old.capacity_bytes - old.capacity_bytes / 20;
    let has_room = is_as_large || (view.facts.as_ref()).is_some_and(|facts| facts.disk_used_bytes <= usable_bytes);
    match view.state {
        _ if view.maintenance.is_some() => Some("is in maintenance"),
        MemberState::Up | MemberState::Suspect | MemberState::Unheard => Some("is not known to be down"),
        _ if !layout.is_serving(old.id) => Some("is being drained"),
        _ if (&old.host, &old.zone) != (&own.host, &own.zone) => Some("has another host or zone"),
        // A disk that was swapped while its machine was off has said goodbye.
        MemberState::Down | MemberState::Stopped => {
            (!has_room).then_some("is larger than this disk, so its data may not fit")
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::layout::{LayoutSettings, QuorumsInUse};

    use super::*;

    const OLD: NodeId = NodeId(4);
    const ME: NodeId = NodeId(5);

    fn disk(id: u64, capacity_bytes: u64) -> Member {
        Member {
            id: NodeId(id),
            name: format!("d{id}"),
            zone: String::new(),
            host: "a".to_owned(),
            capacity_bytes,
        }
    }

    fn edited(layout: &Layout, edits: Vec<LayoutEdit>) -> Layout {
        let change = LayoutChange {
            edits,
            ..LayoutChange::default()
        };
        layout.changed(&change, &QuorumsInUse::new()).expect("valid")
    }

    /// Disks 1 to `count` serve, and `ME` is a spare.
    fn with_spare(count: u64, capacity_bytes: u64) -> Layout {
        let founded = Layout::of_disks((1..=count).map(|id| disk(id, 1_000)).collect(), 4);
        edited(
            &founded,
            vec![LayoutEdit::Join(disk(ME.0, capacity_bytes), String::new())],
        )
    }

    fn step(layout: &Layout, states: &[(NodeId, MemberState)]) -> DutyStep {
        let view = |member: &Member| MemberView {
            node: member.id,
            state: (states.iter().find(|(node, _)| *node == member.id)).map_or(MemberState::Up, |(_, state)| *state),
            since_ms: 0,
            maintenance: None,
            clock_ahead_ms: None,
            facts: None,
        };
        succession(layout, &Vec::from_iter(layout.members().iter().map(view)), ME, OLD)
    }

    #[test]
    fn a_spare_replaces_its_dead_predecessor_or_is_added_after_its_removal() {
        let replace = vec![LayoutEdit::Remove(OLD), LayoutEdit::Replace { old: OLD, new: ME }];
        for (count, edits) in [(4, replace), (3, vec![LayoutEdit::Add(ME)])] {
            let layout = with_spare(count, 990);
            let change = LayoutChange {
                based_on: Some(layout.stamp()),
                edits: edits.clone(),
                gives_up: false,
                force: None,
            };
            for state in [MemberState::Down, MemberState::Stopped] {
                assert_eq!(step(&layout, &[(OLD, state)]), DutyStep::Propose(change.clone()));
            }
            assert_eq!(step(&edited(&layout, edits), &[]), DutyStep::Done);
        }
    }

    #[test]
    fn a_spare_waits_where_the_autopilot_would() {
        use MemberState::{Down, Unheard};
        let layout = with_spare(4, 1_000);
        let off = LayoutEdit::Tune(LayoutSettings {
            replace_after_ms: 0,
            ..layout.settings()
        });
        let (off, joint) = (
            edited(&layout, vec![off]),
            edited(&layout, vec![LayoutEdit::Drain(NodeId(1))]),
        );
        for (layout, states, obstacle) in [
            (
                &layout,
                &[(OLD, Unheard)][..],
                "d4 is not known to be down. To act now, run: holdfast cluster replace d4 d5",
            ),
            (&layout, &[(OLD, Down), (NodeId(2), Down)], "d2 does not answer"),
            (&off, &[(OLD, Down)], "the autopilot is off"),
            (&joint, &[(OLD, Down)], "another change"),
            (&with_spare(4, 500), &[(OLD, Down)], "d4 is larger"),
        ] {
            let step = step(layout, states);
            assert!(
                matches!(&step, DutyStep::Wait(text) if text.starts_with(obstacle)),
                "{step:?}"
            );
        }
    }
}

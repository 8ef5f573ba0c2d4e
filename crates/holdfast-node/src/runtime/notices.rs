//! Turns the core's notices into log lines.

use holdfast_core::layout::duty::{DiskDuty, DutyObstacle};
use holdfast_core::layout::{Layout, LayoutRefusal};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::Notice;
use tracing::{error, info, warn};

use super::Inner;

impl Inner {
    pub(super) fn log_notice(&self, notice: &Notice) {
        let (layout, me) = (self.layout(), self.identity.node);
        match notice {
            Notice::DeletionRefused { check, key } => {
                if let Some(left_out) = self.log_limiter.allow(check.rule()) {
                    error!(
                        check = check.rule(),
                        key = %key.escape_ascii(),
                        left_out,
                        "a deletion has failed its safety check, so the data were kept. Remove no member, test the \
                         memory of this node, and report this line as a bug"
                    );
                }
            }
            Notice::BeyondRepair(of) => {
                if let Some(left_out) = self.log_limiter.allow("beyond repair") {
                    error!(
                        key = of.key,
                        bucket = %of.bucket,
                        left_out,
                        "no member has an intact copy of an object. The layout change goes on without it, or waits for this \
                         key if no home has a record of it. Restore such objects from a backup, or delete them; \
                         `holdfast repair` lists those with a record"
                    );
                }
            }
            Notice::RecordTakenFromFormerHome(of) => error!(
                key = of.key,
                bucket = %of.bucket,
                "the record of an object was damaged here, and was replaced by that of a member which hands its data \
                 over. A write that only this node had is lost. Check the disk"
            ),
            Notice::BucketLost(bucket) => error!(
                %bucket,
                "the disks hold data of a bucket that a majority of the nodes does not know. They stay where they are, \
                 and are not moved when a disk is drained or refilled. To save them, create the bucket again before \
                 you erase a disk"
            ),
            Notice::OldRecordsDelayed(cause) => error!(
                ?cause,
                "the old records cannot be stored, so this disk keeps trying. Free space on it, or check it"
            ),
            Notice::GivingUpRefused => error!(
                "this node does not give up, because no running member has the buckets and access keys. Start the \
                 members that are down. Otherwise stop every server, and run `holdfast salvage DIR --as-last-copy` as \
                 `holdfast cluster status` says"
            ),
            Notice::OlderMembers(older) if older.is_empty() => {
                info!("no member of a release before 0.5.0 is running, so this node serves requests again");
            }
            Notice::OlderMembers(older) => error!(
                members = Vec::from_iter(older.iter().map(|node| name_of(&layout, *node))).join(", "),
                "this node refuses requests while members of a release before 0.5.0 run, because it cannot ask them \
                 for their writes. Stop them, install this release there, and start them with the same data"
            ),
            Notice::OldRowsNeedSalvage => self.mark_old_copies(),
            Notice::DutyDelayed(DiskDuty::DeclareDisks, obstacle) => {
                info!(
                    "further disks cannot join yet: {}",
                    obstacle_text(obstacle, &layout, me, None)
                );
            }
            Notice::DutyDelayed(DiskDuty::Replace(predecessor), obstacle) => {
                let why = obstacle_text(obstacle, &layout, me, Some(*predecessor));
                info!("this disk does not take the place of the failed one yet: {why}");
            }
            Notice::TakeOverRefused(refusal) => {
                warn!("the take-over is stuck: {}", refusal_text(refusal));
            }
            Notice::DutyDone(DiskDuty::DeclareDisks) => info!("the cluster now counts its members as disks"),
            Notice::DutyDone(DiskDuty::Replace(predecessor)) => {
                info!(%predecessor, "this disk has taken the place of the failed one, and is being filled");
            }
        }
    }
}

fn obstacle_text(obstacle: &DutyObstacle, layout: &Layout, me: NodeId, predecessor: Option<NodeId>) -> String {
    let predecessor = predecessor.and_then(|node| layout.member(node));
    let old = predecessor.map_or("the failed disk", |old| &old.name);
    let why = match obstacle {
        DutyObstacle::Refused(refusal) => return refusal_text(refusal),
        DutyObstacle::ChangeUnderWay => return "another change of the members is under way".to_owned(),
        DutyObstacle::AutopilotOff => "the autopilot is off".to_owned(),
        DutyObstacle::OtherMemberAway(node) => format!("{} is down or refilling as well", name_of(layout, *node)),
        DutyObstacle::OtherMemberDamaged(node) => {
            return format!(
                "{} has damage, of which the missing disks may hold the last intact copies. `holdfast cluster status` \
                 says what to do",
                name_of(layout, *node)
            );
        }
        DutyObstacle::PredecessorNotDown => format!("{old} is not known to be down"),
        DutyObstacle::PredecessorInMaintenance => format!("{old} is in maintenance"),
        DutyObstacle::PredecessorDraining => format!("{old} is being drained"),
        DutyObstacle::PredecessorElsewhere => format!("{old} has another host or zone"),
        DutyObstacle::PredecessorIsWitness => {
            let own = shell_word(name_of(layout, me));
            return format!(
                "{old} is the witness, and this disk is not one. To make it one, run `holdfast cluster set {own} \
                 --witness on`, and then `holdfast cluster replace {} {own}`",
                shell_word(old)
            );
        }
        DutyObstacle::PredecessorLarger => format!("{old} is larger than this disk, so its data may not fit"),
    };
    let own = shell_word(name_of(layout, me));
    match predecessor {
        Some(_) => format!(
            "{why}. To act now, run: holdfast cluster replace {} {own}",
            shell_word(old)
        ),
        None => format!("{why}. To act now, run: holdfast cluster add {own}"),
    }
}

/// Quotes a name for a shell if need be, because operators paste the logged commands into one.
fn shell_word(name: &str) -> String {
    if name
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
    {
        return name.to_owned();
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

fn refusal_text(refusal: &LayoutRefusal) -> String {
    match refusal {
        LayoutRefusal::NoMajority => "no majority of the members can vote".to_owned(),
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

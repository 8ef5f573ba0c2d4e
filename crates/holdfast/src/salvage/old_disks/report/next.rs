//! Turns what a salvage has found into its exit code and its advice.
//!
//! **Invariant**: an old disk may be erased only if nothing is lost, unchecked or left out (rule U1).

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_core::wire::message::Refusal;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::wording::{amount, some_of};

use super::{ObjectFinding, SalvageReport};
use crate::salvage::old_disks::source::SourceDisk;

const KEEP_THE_DISKS: &str = "Keep the old disks.";
const LEFT_OUT_IS_KEPT: &str = "the cluster keeps the data of the objects that are left out, and its status names this \
                                salvage, until you agree to do without them";

impl SalvageReport {
    /// The step of running this salvage again, with further arguments. Only the consent to records is carried over.
    fn again(&self, more: &[&str]) -> AdviceStep {
        let yes = (self.consent.records && !more.contains(&"--yes")).then_some("--yes");
        AdviceStep::salvage(&self.directories, &Vec::from_iter(more.iter().copied().chain(yes)))
    }

    pub(super) const fn unsettled_piece_count(&self) -> u64 {
        self.unsettled_chunks.count + self.unsettled_bodies.count
    }

    pub fn can_save_more(&self) -> bool {
        self.reason_to_repeat().is_some()
    }

    /// Whether every object is readable, and the cluster has or has superseded all that the disks may hold.
    pub fn needs_nothing_of(&self, disks: &[SourceDisk]) -> bool {
        self.failure().is_none() && self.reason_to_keep(disks).is_none()
    }

    /// Why another run with the same disks may save more.
    fn reason_to_repeat(&self) -> Option<(String, Advice)> {
        let (records, pieces) = (self.unsettled_records.count, self.unsettled_piece_count());
        let unsettled = format!("{} and {}", amount(records, "record"), amount(pieces, "chunk"));
        let after = |kind, text: &str| Advice::first([AdviceStep::new(kind, text), self.again(&[])]);
        let give_up = AdviceStep::new(StepKind::Wait, "give them up as `holdfast recover` says");
        let with_members =
            after(StepKind::BringBack, "bring the missing members back").otherwise([give_up, self.again(&[])]);
        let refusals = [&self.unsettled_records, &self.unsettled_bodies, &self.unsettled_chunks];
        Some(match refusals.iter().find_map(|unsettled| unsettled.refusal) {
            _ if self.count(ObjectFinding::Previewed) > 0 => (
                format!(
                    "{} can be brought back, as far as the old disks have their data intact",
                    amount(self.count(ObjectFinding::Previewed), "record")
                ),
                Advice::first([self
                    .again(&["--yes"])
                    .followed_by(" if you want those in the list above")]),
            ),
            _ if self.count(ObjectFinding::WithoutBucket) > 0 => (
                format!(
                    "the cluster has lost the bucket, the versioning or the object lock of {}",
                    amount(self.count(ObjectFinding::WithoutBucket), "record")
                ),
                Advice::first([
                    AdviceStep::new(StepKind::CreateBucket, "create the buckets above again"),
                    AdviceStep::new(
                        StepKind::EnableVersioning,
                        "enable versioning where a version is named, and object lock where one is locked",
                    ),
                    self.again(&[]),
                ]),
            ),
            Some(Refusal::DiskFull) => (
                format!("the cluster had no room for {unsettled}"),
                after(StepKind::MakeRoom, "free space or add a disk"),
            ),
            Some(refusal) => (
                format!("members have refused {unsettled} ({refusal:?})"),
                after(StepKind::Wait, "do what `holdfast cluster status` says"),
            ),
            None if records + pieces > 0 => (
                format!("{unsettled} must wait for members that do not answer"),
                with_members,
            ),
            None if !self.unlisted_buckets.is_empty() => (
                format!(
                    "the objects of {} cannot be listed and checked",
                    some_of(&self.unlisted_buckets)
                ),
                after(
                    StepKind::Wait,
                    "do what `holdfast cluster status` says about missing or damaged members",
                ),
            ),
            None => return None,
        })
    }

    /// The advice on objects that are lost, or incomplete on the old disks.
    fn advice_on_losses(&self) -> Advice {
        let further =
            (self.again(&["OLD_DISK"])).followed_by(", if there are further old disks or members that are down");
        let earlier =
            (self.again(&["--accept-earlier"])).followed_by(", which puts back the earlier objects above for good");
        let restore = AdviceStep::restore_objects("the lost and the incomplete objects above");
        Advice::first([further])
            .otherwise((self.count(ObjectFinding::Earlier) > 0).then_some(earlier))
            .otherwise(
                [restore]
                    .into_iter()
                    .chain(self.is_freeing_refused.then(|| self.again(&[]))),
            )
    }

    /// Adds the ways to end a member's wait for the salvage although objects are left out (rule U3).
    fn with_freeing(&self, advice: Advice) -> Advice {
        if !self.is_freeing_refused {
            return advice;
        }
        let copy_out = "copy out what you need of the objects that are left out, as docs/operate/snapshots.md says";
        let free = self.again(&["--free-left-out"]);
        let loss = " once you need none of them: the cluster then deletes their data for good, also of locked ones";
        advice
            .otherwise([AdviceStep::new(StepKind::CopyOut, copy_out)])
            .otherwise([free.followed_by(loss)])
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        let lost = self.count(ObjectFinding::Lost) + self.count(ObjectFinding::Damaged);
        let (unchecked, undecryptable) = (
            self.count(ObjectFinding::Unavailable),
            self.count(ObjectFinding::Undecryptable),
        );
        let unreadable = format!("{} cannot be read", amount(lost + unchecked, "object"));
        let (what, advice, exit) = match self.reason_to_repeat() {
            Some((what, advice)) => (what, advice, Exit::Partly),
            None if lost > 0 => (unreadable, self.advice_on_losses(), Exit::Failed),
            None if unchecked > 0 => {
                let text = "do what `holdfast cluster status` says about missing members or keys";
                let mut advice = Advice::first([AdviceStep::new(StepKind::Wait, text), self.again(&[])]);
                advice.ways.extend(self.advice_on_losses().ways);
                (unreadable, advice, Exit::Failed)
            }
            None if undecryptable > 0 => {
                let supply = AdviceStep::new(StepKind::Other, "if the nodes lack their master key, give it to them");
                let copy_out = "only the old disks have the key: see \"Lost keys\" in docs/operate/damage.md";
                (
                    format!("the cluster cannot decrypt {}", amount(undecryptable, "record")),
                    Advice::first([supply, self.again(&[])]).otherwise([AdviceStep::new(StepKind::Other, copy_out)]),
                    Exit::Failed,
                )
            }
            None if self.is_freeing_refused => (LEFT_OUT_IS_KEPT.to_owned(), Advice::default(), Exit::Partly),
            None => return None,
        };
        let failure = Failure::advising(what, self.with_freeing(advice).caution(KEEP_THE_DISKS));
        Some(failure.exit(exit).changes(self.changes()))
    }

    /// Why the disks may still be needed, although the cluster can read all its objects.
    fn reason_to_keep(&self, disks: &[SourceDisk]) -> Option<&'static str> {
        let has_other_registry = (self.registry.as_ref()).is_none_or(|found| found.sentences().next().is_some());
        if self.count(ObjectFinding::Withheld) > 0 || has_other_registry {
            Some("keep the old disks until you have checked that you miss nothing that was left out")
        } else if disks.iter().any(SourceDisk::is_partly_read) {
            Some(
                "keep the old disks until you have checked that you miss no object, because they were read only in part",
            )
        } else {
            None
        }
    }

    pub(super) fn advice_after_success(&self, disks: &[SourceDisk]) -> Advice {
        if let Some(text) = self.reason_to_keep(disks) {
            return Advice::first([AdviceStep::new(StepKind::Other, text)]);
        }
        let Some(paths) = &self.erasable else {
            let wait = AdviceStep::new(
                StepKind::Wait,
                "keep the old disks until `holdfast cluster status` is green",
            );
            return Advice::first([wait, self.again(&[])])
                .caution("If the status still names this salvage, do what it says after that.");
        };
        let text = format!("erase {}, which the cluster no longer needs", paths.join(", "));
        Advice::first((!paths.is_empty()).then(|| AdviceStep::new(StepKind::Erase, text).of_paths(paths)))
    }
}

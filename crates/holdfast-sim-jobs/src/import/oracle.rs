//! Checks responses and stored rows against the history of their key (rules M1 to M7, V8).

use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::IMPORT_BOUNDARY;
use holdfast_core::types::record::Record;
use holdfast_s3::model::tags::Tags;

use super::history::{Action, ClientWrite, KeyHistory, local_id};
use crate::foreign_store::ForeignVersion;
use crate::objects::StoredVersion;
use crate::simulation::Simulation;

const MIXED_AFTER_REMOVAL: &str = "exemption: after a client's removal, a read returns an outdated copy";
const LOCKED_COPY: &str = "exemption: a lock may preserve a copy that the source has deleted";
const EXCLUDED_KEY: &str = "exemption: a locked key that the operator has excluded differs";
const RESURRECTED: &str = "exemption: a delayed copy resurrects a version that both sides have deleted";
const SOURCE_CHANGED: &str = "exemption: a listing differs from a source that changed during it";
const SOURCE_OMITS: &str = "exemption: a listing differs while the source's listings omit the key";

/// An error holds the name of the violated promise and a description.
pub(super) type Verdict = Result<(), (&'static str, String)>;

/// The progress of an import. During `Ending` it may or may not have finished, so the oracle accepts both behaviours.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Stage {
    Running,
    Ending,
    Finished,
}

pub(super) fn require(holds: bool, promise: &'static str, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err((promise, what())) }
}

/// Accepts a failed check if one of the exemptions applies, and counts the first that does.
fn unless_exempt(sim: &Simulation, verdict: Verdict, exemptions: &[(bool, &'static str)]) -> Verdict {
    verdict.or_else(|violation| {
        let (_, exemption) = exemptions.iter().find(|(applies, _)| *applies).ok_or(violation)?;
        sim.cover(exemption);
        Ok(())
    })
}

impl Stage {
    const fn promise_of_equality(self) -> &'static str {
        match self {
            Self::Running => "SourceAnswers",
            Self::Ending | Self::Finished => "ImportComplete",
        }
    }
}

/// Dates are compared in whole seconds, which is the resolution of the `Last-Modified` header.
fn is_same(original: &ForeignVersion, version: VersionId, etag: &str, date_ms: u64) -> bool {
    local_id(original) == version && original.etag == etag && original.date_ms / 1_000 == date_ms / 1_000
}

fn is_copy_of(own: &StoredVersion, original: &ForeignVersion) -> bool {
    own.is_marker == original.is_marker && is_same(original, own.version, &own.etag, own.modified_ms)
}

impl KeyHistory {
    /// Checks a record that a node has stored.
    pub(super) fn check_record(&mut self, record: &Record, is_hint: bool, stage: Stage) -> Verdict {
        let version = record.version();
        for copy in record.siblings().iter().filter(|sibling| sibling.dot.is_imported()) {
            require(record.newest() == Some(copy), "CopiesGiveWay", || {
                format!("{copy:?} was not superseded by a newer sibling")
            })?;
            let is_new = self.copies.insert(copy.dot);
            // When a client changes tags or locks, its hint carries the whole record, including a copy that already exists.
            require(!is_hint || !is_new && !self.writes.is_empty(), "CopiesFenced", || {
                format!("{copy:?} is copied into a hint")
            })?;
            require(!is_new || stage < Stage::Finished, "CopiesFenced", || {
                format!("{copy:?} was copied after the import had finished")
            })?;
        }
        if let Some(copy) = record.shown().filter(|sibling| sibling.dot.is_imported()) {
            let is_known = self
                .ever_at_source()
                .any(|original| is_same(original, version, &copy.content.etag, copy.modified_ms()));
            require(is_known, "IdsKept", || {
                format!("{copy:?} matches no state of version {version} at the source")
            })?;
        }
        let is_removed_by_copy = record.is_tombstone()
            && record.tick_max() < IMPORT_BOUNDARY
            && self.writes_replacing(version).next().is_none();
        require(
            !is_removed_by_copy || self.source_has_deleted(version),
            "AbsenceProved",
            || format!("version {version} is removed, but the source has it"),
        )
    }

    fn is_put_by_client(&self, shown: &str) -> bool {
        self.writes
            .iter()
            .any(|write| matches!(&write.action, Action::Put { etag } if etag == shown))
    }

    /// Checks that no client has deleted a returned version. If the source has deleted it as well, a delayed copy may
    /// resurrect it until the next pass.
    fn check_not_deleted(&self, sim: &Simulation, version: VersionId, begun_us: u64) -> Verdict {
        let is_deleted = self
            .writes_replacing(version)
            .any(|write| write.is_visible_at(begun_us));
        let verdict = require(!is_deleted, "DeletionsStay", || {
            format!("version {version} of the source is shown, although a client has deleted it")
        });
        let may_return = !version.is_null() && self.source_has_deleted(version);
        unless_exempt(sim, verdict, &[(may_return, RESURRECTED)])
    }

    /// Checks a read of the current object that has just completed. `shown` is the MD5 of the returned body.
    pub(super) fn check_read(&self, sim: &Simulation, shown: Option<&str>, begun_us: u64, stage: Stage) -> Verdict {
        let may_be_deleted = self.writes.iter().any(|write| write.action == Action::Delete);
        if shown.map_or(may_be_deleted, |etag| self.is_put_by_client(etag)) {
            return Ok(());
        }
        let is_written = self
            .writes
            .iter()
            .any(|write| write.is_put_or_delete() && write.is_visible_at(begun_us));
        require(!is_written, "ClientWritesWin", || {
            format!("a read shows {shown:?} in place of a client's write")
        })?;
        if let Some(etag) = shown {
            let original = self.ever_at_source().find(|original| original.etag == etag);
            let original = original.ok_or_else(|| ("IdsKept", format!("the body {etag} was never written")))?;
            self.check_not_deleted(sim, local_id(original), begun_us)?;
        }
        // Such keys are served from local copies, which may mix several states of the source until the verification.
        let has_removal = self.writes.iter().any(|write| write.action == Action::Remove);
        let exemptions = [
            (stage < Stage::Finished && has_removal, MIXED_AFTER_REMOVAL),
            (stage < Stage::Finished && self.may_keep_locked_copy(), LOCKED_COPY),
            (stage > Stage::Running && self.is_excused(), EXCLUDED_KEY),
        ];
        let may_show = |state: &[ForeignVersion]| {
            for original in state.iter().rev() {
                if shown == (!original.is_marker).then_some(original.etag.as_str()) {
                    return true;
                }
                if self.writes_replacing(local_id(original)).next().is_none() {
                    return false;
                }
            }
            shown.is_none()
        };
        let verdict = require(
            self.states_since(begun_us).any(may_show),
            stage.promise_of_equality(),
            || format!("a read begun at {begun_us} µs shows {shown:?}, which was not current at the source"),
        );
        unless_exempt(sim, verdict, &exemptions)
    }

    /// Checks this key's entries in a version listing that has just completed.
    pub(super) fn check_listing(
        &self,
        sim: &Simulation,
        listed: &[&StoredVersion],
        begun_us: u64,
        stage: Stage,
    ) -> Verdict {
        let may_be_deleted = self.writes.iter().any(|write| write.action == Action::Delete);
        let is_by_client = |own: &StoredVersion| match own.is_marker {
            false => self.is_put_by_client(&own.etag),
            true => {
                may_be_deleted
                    && (own.version.is_null() || self.ever_at_source().all(|one| local_id(one) != own.version))
            }
        };
        let (of_clients, copies) = listed.split_at(listed.iter().take_while(|own| is_by_client(own)).count());
        for own in copies {
            let is_copy = self.ever_at_source().any(|original| is_copy_of(own, original));
            let promise = if is_by_client(own) {
                "ClientWritesWin"
            } else {
                "IdsKept"
            };
            require(is_copy, promise, || {
                format!("{own:?} is listed among the versions of the source")
            })?;
            self.check_not_deleted(sim, own.version, begun_us)?;
        }
        for write in self
            .writes
            .iter()
            .filter(|write| write.is_put_or_delete() && write.is_visible_at(begun_us))
        {
            let is_kept = of_clients.iter().any(|own| Some(own.version) == write.version)
                || write.version == Some(VersionId::NULL) && may_be_deleted;
            require(is_kept, "ClientWritesWin", || format!("{write:?} is not listed"))?;
        }
        let exemptions = [
            (self.states_since(begun_us).count() > 1, SOURCE_CHANGED),
            (self.unlisted_until_us >= begun_us, SOURCE_OMITS),
            (stage < Stage::Finished && self.may_keep_locked_copy(), LOCKED_COPY),
            (self.is_excused(), EXCLUDED_KEY),
        ];
        unless_exempt(
            sim,
            self.check_listed_copies(listed, of_clients.len(), stage),
            &exemptions,
        )
    }

    /// Checks that the entries from `first_copy` on are the source's current versions, in the source's order.
    fn check_listed_copies(&self, listed: &[&StoredVersion], first_copy: usize, stage: Stage) -> Verdict {
        let (of_clients, copies) = listed.split_at(first_copy);
        // If the newest entry is a null delete marker, either a client or the source may have written it.
        let mut copies = copies.iter().peekable();
        for original in self.at_source().iter().rev() {
            let is_listed = copies.next_if(|own| is_copy_of(own, original)).is_some()
                || of_clients.last().is_some_and(|own| is_copy_of(own, original));
            require(
                is_listed || self.writes_replacing(local_id(original)).next().is_some(),
                stage.promise_of_equality(),
                || format!("version {} is missing or misplaced in {listed:?}", original.id),
            )?;
        }
        let surplus = copies.next();
        require(surplus.is_none(), stage.promise_of_equality(), || {
            format!("{surplus:?} is listed, but not at the source")
        })
    }

    /// Checks the tags and the hold of a copy in a finished bucket.
    pub(super) fn check_amended(
        &self,
        sim: &Simulation,
        original: &ForeignVersion,
        tags: Tags,
        has_hold: bool,
    ) -> Verdict {
        // The null version can be overwritten, so only changes of tags and holds after its last put count.
        let first = self
            .source
            .iter()
            .find(|(_, state)| state.iter().any(|one| one.etag == original.etag));
        let written_us = first.map_or(0, |(since_us, _)| *since_us);
        let version = local_id(original);
        let is_certain = |write: &&ClientWrite| {
            // On a null version, lifting an absent hold is a no-op, and a change may have hit an older value that a
            // hold kept.
            write.is_acknowledged
                && write.begun_us > written_us
                && !(version.is_null() && (write.action == Action::Hold(false) || self.may_keep_locked_copy()))
        };
        for (found, at_source) in [
            (Action::Tag(tags), Action::Tag(original.tags.clone())),
            (Action::Hold(has_hold), Action::Hold(original.has_hold)),
        ] {
            let is_excluded = matches!(found, Action::Tag(_)) && self.is_excused();
            let kind = std::mem::discriminant(&found);
            let writes = || {
                self.writes_of(version)
                    .filter(|write| std::mem::discriminant(&write.action) == kind)
            };
            let last = writes().filter(is_certain).last();
            let since_us = last.map_or(0, |write| write.begun_us);
            let is_by_client =
                writes().any(|write| write.action == found && (!write.is_acknowledged || write.begun_us >= since_us));
            let (expected, promise) = last.map_or((&at_source, "ImportComplete"), |write| {
                (&write.action, "ClientWritesWin")
            });
            let verdict = require(is_by_client || found == *expected, promise, || {
                format!("version {} has {found:?}, not {expected:?}", original.id)
            });
            unless_exempt(sim, verdict, &[(is_excluded, EXCLUDED_KEY)])?;
        }
        Ok(())
    }
}

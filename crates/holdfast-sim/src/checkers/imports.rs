//! *No copy hides a client's write, nothing deleted returns, nothing goes that the source still has, and a finished
//! bucket equals its source apart from clients' writes* (rules M1 to M7).
//!
//! A write without a certain answer may or may not have taken effect, so these checkers allow both. The simulated
//! source never uses an id again, except that of the null version.

use holdfast_core::import::{HeldVersion, VersionFacts};
use holdfast_core::types::content::AmendedHeader;
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::import::LINE;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::format::record::decode_row;

use super::Promise;
use super::versions::Verdict;
use crate::coverage::{Coverage, Situation};
use crate::observation::RowChange;
use crate::truth::imports::{ClientAction, ImportedKey, ImportsTruth, SourceVersion, Stage};

/// What a read of the current version has shown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Shown {
    Nothing,
    OfClient,
    OfSource(VersionFacts),
}

impl Shown {
    #[must_use]
    pub fn by_cluster(record: &Record) -> Self {
        match HeldVersion::of(&EncodedRecord::of(record)) {
            None => Self::Nothing,
            Some(held) if held.dot.is_imported() => Self::OfSource(held.summary),
            Some(_) => Self::OfClient,
        }
    }

    #[must_use]
    pub fn by_source(key: &ImportedKey) -> Self {
        (key.source.last()).map_or(Self::Nothing, |current| Self::OfSource(current.summary.clone()))
    }

    /// Two null markers of one second cannot be told apart by a source's answers, so either will do.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::OfSource(own), Self::OfSource(theirs)) if own.is_marker && own.version.is_null() => {
                own.is_same(theirs)
            }
            _ => self == other,
        }
    }
}

fn require(holds: bool, promise: Promise, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err((promise, what())) }
}

/// Checks a row that a node has written or erased.
pub fn check_row(truth: &mut ImportsTruth, coverage: &mut Coverage, change: &RowChange) -> Verdict {
    let place = Place::parse(&change.key).map(|(place, _)| place);
    let Some(place) = place.filter(|place| place.bucket != SYSTEM_BUCKET) else {
        return Ok(());
    };
    if truth.is_replication {
        return Ok(());
    }
    let (stage, key) = (truth.stage(place.bucket), truth.key(&place.object_key()));
    let name = |what: &str| format!("{:?}, version {}, {what}", place.key, place.version);
    let [before, after] = [&change.before, &change.after].map(|row| Some(decode_row(row.as_ref()?).ok()?.1));
    let Some(after) = after else {
        let Some(erased) = before.filter(|record| change.space == Space::Rows && record.is_tombstone()) else {
            return Ok(());
        };
        coverage.note(Situation::TombstonesForgotten);
        return require(
            erased.tick_max() < LINE || stage >= Stage::Ending,
            Promise::DeletionsStay,
            || name("has lost a client's tombstone while its bucket has a source"),
        );
    };
    for sibling in after.siblings().iter().filter(|sibling| sibling.dot.is_imported()) {
        require(after.newest() == Some(sibling), Promise::CopiesGiveWay, || {
            name("has an imported sibling beside a higher one")
        })?;
        let is_new = key.dots.insert(sibling.dot);
        require(!is_new || change.space == Space::Rows, Promise::CopiesFenced, || {
            name("is copied into a hint")
        })?;
        require(!is_new || stage < Stage::Finished, Promise::CopiesFenced, || {
            name("is copied after the end")
        })?;
    }
    if let Shown::OfSource(copy) = Shown::by_cluster(&after) {
        require(key.ever.contains(&copy), Promise::IdsKept, || {
            name("was never so at the source")
        })?;
    }
    let is_removed_by_copy =
        after.is_tombstone() && after.tick_max() < LINE && key.writes_against(place.version).next().is_none();
    require(
        !is_removed_by_copy || key.lost.contains(&place.version),
        Promise::AbsenceProved,
        || name("is removed, but the source has it"),
    )
}

/// Checks a read of the current version that began at `begun_us`, ends now, and was answered by no stand-in.
pub fn check_read(key: &ImportedKey, shown: &Shown, begun_us: u64, has_source: bool) -> Verdict {
    let is_written = key.standing().any(|write| write.is_sure_at(begun_us));
    require(
        !is_written || *shown == Shown::OfClient,
        Promise::ClientWritesWin,
        || format!("a read shows {shown:?} in place of a client's write"),
    )?;
    // A slow copy may bring back what the source has lost, too, until the next pass.
    if let Shown::OfSource(copy) = shown
        && (copy.version.is_null() || key.at_source(copy.version).is_some())
    {
        let is_gone = key.writes_against(copy.version).any(|write| write.is_sure_at(begun_us));
        require(!is_gone, Promise::DeletionsStay, || {
            format!("a read shows {copy:?}, which a client has deleted")
        })?;
    }
    if key.writes.iter().any(|write| write.changes_versions()) || key.is_reported && !has_source {
        return Ok(());
    }
    let promise = if has_source {
        Promise::SourceAnswers
    } else {
        Promise::ImportComplete
    };
    let expected = Shown::by_source(key);
    require(shown.is_same(&expected), promise, || {
        format!("a read shows {shown:?}, but the source has {expected:?}")
    })
}

/// Checks all records of a key in a finished bucket, once the homes agree.
pub fn check_finished(key: &ImportedKey, records: &[Record]) -> Verdict {
    let mut shown: Vec<(&Record, &Sibling)> = records
        .iter()
        .filter_map(|record| Some((record, record.shown()?)))
        .collect();
    shown.sort_by_key(|(record, _)| record.rank());
    let of_clients = shown.split_off(
        shown
            .iter()
            .take_while(|(_, sibling)| sibling.dot.is_imported())
            .count(),
    );
    require(
        of_clients.iter().all(|(_, sibling)| !sibling.dot.is_imported()),
        Promise::ClientWritesWin,
        || "a copy ranks above a client's version".to_owned(),
    )?;
    for write in key.standing() {
        let is_kept = of_clients
            .iter()
            .any(|(record, _)| Some(record.version()) == write.version);
        require(is_kept, Promise::ClientWritesWin, || format!("{write:?} is lost"))?;
    }
    let mut expected = Vec::new();
    for theirs in &key.source {
        let version = theirs.summary.version;
        if let Some((record, sibling)) = shown.iter().find(|(record, _)| record.version() == version) {
            check_copy(key, theirs, record, sibling)?;
            expected.push(version);
        } else {
            let may_be_gone = key.writes_against(version).next().is_some();
            require(may_be_gone, Promise::ImportComplete, || {
                format!("{theirs:?} is missing")
            })?;
        }
    }
    let found: Vec<_> = shown.iter().map(|(record, _)| record.version()).collect();
    require(found == expected || key.is_reported, Promise::ImportComplete, || {
        format!("the imported versions are {found:?}, but should be {expected:?}")
    })
}

fn check_copy(key: &ImportedKey, theirs: &SourceVersion, record: &Record, copy: &Sibling) -> Verdict {
    let version = theirs.summary.version;
    let is_deleted = key.writes_against(version).any(|write| write.acked_us.is_some());
    require(!is_deleted, Promise::DeletionsStay, || {
        format!("{theirs:?} is back, though a client has deleted it")
    })?;
    let is_equal = Shown::by_cluster(record).is_same(&Shown::OfSource(theirs.summary.clone()))
        && (copy.content.lock().legal_hold == Some(true)) == theirs.has_hold;
    let differs = || format!("{theirs:?} is {copy:?} here");
    require(is_equal, Promise::ImportComplete, differs)?;
    let tags = copy.content.header(AmendedHeader::Tags.name()).unwrap_or_default();
    let mut of_version = key.writes.iter().filter(|write| write.version == Some(version));
    if of_version
        .clone()
        .any(|write| write.action == ClientAction::Tag(tags.to_owned()))
    {
        return Ok(());
    }
    // Tags belong to one value, and the null version may have had others.
    let is_tagged = of_version.any(|write| matches!(write.action, ClientAction::Tag(_)) && write.acked_us.is_some());
    require(!is_tagged || version.is_null(), Promise::ClientWritesWin, || {
        format!("{version} has lost a client's tags")
    })?;
    require(tags == theirs.tags, Promise::ImportComplete, differs)
}

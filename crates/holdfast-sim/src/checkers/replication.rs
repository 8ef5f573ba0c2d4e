//! *A whole read has every acknowledged write or something newer, a replica ends equal to its origin, nothing deleted
//! returns there, and nothing that the origin has merely lost is deleted there* (rules M11, M12).

use holdfast_core::import::{HeldVersion, VersionFacts};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Record;
use holdfast_core::wire::format::encoded::EncodedRecord;

use super::Promise;
use super::versions::Verdict;
use crate::truth::replication::{OriginKey, OriginWrite, OriginWriteKind};

/// The writes that were acknowledged before a read began, and of which it shows neither the effect nor something newer.
pub fn missed_writes<'a>(
    key: &'a OriginKey,
    version: VersionId,
    record: &'a Record,
    begun_us: u64,
) -> impl Iterator<Item = &'a OriginWrite> {
    key.writes_of(version).filter(move |write| {
        let Some((acked_us, dot)) = write.acked.filter(|(acked_us, _)| *acked_us < begun_us) else {
            return false;
        };
        let mut others = key.writes_of(version);
        match (record.shown(), write.kind) {
            (Some(_), kind) if !version.is_null() => kind != OriginWriteKind::Put,
            // Once a tombstone is collected, a later put through a stand-in may take a lower tick.
            (Some(shown), _) => {
                shown.dot < dot && !others.any(|other| other.request == shown.request && other.begun_us > acked_us)
            }
            (None, OriginWriteKind::Put) => !others.any(|other| {
                let may_win = !version.is_null() || other.acked.is_none_or(|(_, theirs)| theirs > dot);
                other.kind != OriginWriteKind::Put && may_win
            }),
            (None, _) => false,
        }
    })
}

/// Checks a deletion that has reached the replica.
pub fn check_deletion(key: &OriginKey, version: VersionId) -> Verdict {
    let mut writes = key.writes_of(version);
    if writes.any(|write| write.kind == OriginWriteKind::Deletion) {
        return Ok(());
    }
    let what = format!("version {version} is deleted at the replica, but no client has deleted it");
    Err((Promise::LossesStayLocal, what))
}

#[must_use]
pub fn facts_of(record: &Record) -> Option<VersionFacts> {
    record.shown()?;
    HeldVersion::of(&EncodedRecord::of(record)).map(|held| held.summary)
}

/// Compares the records of a key, after the queue has emptied and a last pass has run.
pub fn check_replica(key: &OriginKey, origin: &[Record], replica: &[Record]) -> Verdict {
    let [origin, mut replica] = [origin, replica].map(|records| {
        let mut records: Vec<&Record> = records.iter().collect();
        records.sort_by_key(|record| record.rank());
        records.into_iter().filter_map(facts_of).collect::<Vec<_>>()
    });
    let is_uncertain = |version| {
        let is_known = key.writes_of(version).next().is_some();
        !is_known || (key.writes_of(version)).any(|write| write.acked.is_none() || write.kind == OriginWriteKind::Loss)
    };
    for surplus in replica.extract_if(.., |held| origin.iter().all(|own| own.version != held.version)) {
        if !key.is_misread && !is_uncertain(surplus.version) {
            let what = format!("the replica shows {surplus:?}, which a client has deleted");
            return Err((Promise::DeletionsReplicated, what));
        }
    }
    // A removal whose outcome is unknown may have been sent, and then lost here.
    let is_due = |own: &&VersionFacts| {
        own.version.is_null() || !is_uncertain(own.version) || replica.iter().any(|held| held.version == own.version)
    };
    let due: Vec<&VersionFacts> = origin.iter().filter(is_due).collect();
    if due.len() == replica.len() && due.iter().zip(&replica).all(|(own, held)| own.is_same(held)) {
        return Ok(());
    }
    let what = format!("the origin shows {origin:?}, and the replica {replica:?}");
    Err((Promise::ReplicaConverges, what))
}

//! Answers the nodes that collect garbage, this one included: which parts this disk still names, and
//! whether it holds hints (rules D10, G1).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::replica::garbage::abandoned_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::multipart::upload_key_of;
use crate::replica::serve::replaced::{comparable_since_ms, load_for_objections, objections};
use crate::replica::serve::testimony::{load_for_testimony, may_hold_former_rows, testify};
use crate::replica::serve::tombstones::{differing_tombstones, erase_tombstones, load_for_tombstone, read_tombstone};
use crate::replica::step::Step;
use crate::types::content::BodyForm;
use crate::types::garbage::{GcReply, GcRequest, HintsHeld, ReplacedBody, Tombstone};
use crate::types::ids::{NodeId, PartId, Partition};
use crate::types::place::{Place, after_prefix};
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ReadError, Space, Visit, WriteSeq};
use crate::wire::format::garbage::decode_garbage;
use crate::wire::format::record::decode_row;
use crate::wire::format::rows::{decode_manifest, decode_part, decode_upload};
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::request::UploadState;

/// The rows that must be loaded before [`forget_garbage`] runs.
pub(crate) fn load_for_forgetting(keys: &[Vec<u8>]) -> Load {
    let of_note = |key: &Vec<u8>| {
        let tombstone = Place::parse(key).map_or(Load::NONE, |(place, _)| load_for_tombstone(key, &place));
        tombstone.and(Load::row(Space::Dead, key))
    };
    keys.iter().map(of_note).collect()
}

/// The rows that must be loaded before [`serve_gc_request`] runs.
pub(super) fn load_for_gc_request(step: &ReplicaStep<'_>, ask: &GcRequest) -> Load {
    match ask {
        GcRequest::Named(parts) => load_for_names(by_key(parts)),
        GcRequest::Replaced(_, bodies) => load_for_names(bodies_by_key(bodies)).and(load_for_objections(step, bodies)),
        GcRequest::Committed(parts) => {
            let rows = KeyRows::change(KeyChange::OneValue);
            let of_key = |(place, parts)| Load::key(&place, rows).and(Load::part_names(place, parts));
            by_key(parts).into_iter().map(of_key).collect()
        }
        GcRequest::Tombstones(tombstones) => tombstones.iter().map(Tombstone::load).collect(),
        GcRequest::Erase(tombstones) => tombstones.iter().map(Tombstone::load_for_erasure).collect(),
        GcRequest::Forget(keys) => load_for_forgetting(keys),
        GcRequest::Testimony(_, Some(place)) => load_for_testimony(step, place),
        GcRequest::Hints(_)
        | GcRequest::Testimony(..)
        | GcRequest::Remove(_)
        | GcRequest::Comparable
        | GcRequest::Completing(_) => Load::NONE,
    }
}

/// The rows that must be loaded before [`named_parts`] runs.
fn load_for_names(parts: PartsByKey) -> Load {
    // Load the key as for a change, because that includes the manifests and no small bodies.
    let rows = KeyRows {
        change: KeyChange::OneValue,
        ..KeyRows::ROUNDS
    };
    let of_key = |(place, parts): (Place, Vec<PartId>)| {
        let uploads = [Space::Uploads, Space::Parts].map(|space| Load::prefix(space, &place.row_key()));
        let load = uploads.into_iter().fold(Load::key(&place, rows), Load::and);
        load.and(Load::part_names(place, parts))
    };
    parts.into_iter().map(of_key).collect()
}

/// Removes the notes of garbage that `collector` has collected.
pub(crate) fn forget_garbage(
    step: &mut ReplicaStep<'_>,
    collector: NodeId,
    keys: &[Vec<u8>],
) -> Result<WriteSeq, ReadError> {
    let mut batch = Batch::default();
    for key in keys {
        let filed = match step.io().storage.get(Space::Dead, key) {
            Ok(None) => continue,
            Ok(Some(row)) => decode_garbage(&row).ok(),
            // Remove a damaged garbage note too, because its garbage is gone.
            Err(ReadError::Corrupt) => None,
            Err(error) => return Err(error),
        };
        // Keep the note of an abandoned part unless this node collected it: another node may have missed some chunks.
        if collector != step.me()
            && let Some(part) = filed.as_ref().and_then(|body| body.manifest.parts.first())
            && Place::parse(key).is_some_and(|(place, _)| *key == abandoned_key(&place, part.id))
        {
            continue;
        }
        let homes = filed.as_ref().map_or(0, |body| body.homes);
        // Keep the note if the object was alive when the collector checked it, and has been deleted again since.
        if let Some((place, _)) = Place::parse(key)
            && read_tombstone(step, key, &place, homes).is_some()
        {
            continue;
        }
        step.garbage_mut().remove_note(key.clone(), filed.as_ref(), &mut batch);
    }
    Ok(step.disk_mut().write_changes(batch))
}

/// Answers a node that collects garbage, which may be this one. Removals of chunks go to
/// `bodies/remove.rs` instead.
pub(crate) fn serve_gc_request(step: &mut ReplicaStep<'_>, from: NodeId, op: OpId, ask: &GcRequest) {
    let (result, seq) = match answer_gc_request(step, from, ask) {
        Ok((reply, seq)) => (Ok(reply), seq),
        Err(refusal) => (Err(refusal), WriteSeq(0)),
    };
    step.disk_mut()
        .reply_when_synced(seq, from, Message::GcReply { op, result });
}

/// Answers every collector's request but [`GcRequest::Remove`], and returns the batch that must be synced before the
/// answer is sent. Otherwise a power cut could bring back a row that names the garbage.
fn answer_gc_request(
    step: &mut ReplicaStep<'_>,
    from: NodeId,
    ask: &GcRequest,
) -> Result<(GcReply, WriteSeq), Refusal> {
    let is_for_read = matches!(ask, GcRequest::Testimony(..));
    if step.disk().abstains() && !(is_for_read && step.disk().reads_in_half()) {
        return Err(Refusal::Abstains);
    }
    // Clients cause announcements of completions, so the replies must not pile up behind a stalled disk.
    if matches!(ask, GcRequest::Completing(_)) && step.disk_mut().refuses_more() {
        return Err(Refusal::Overloaded);
    }
    Ok(match ask {
        GcRequest::Named(parts) => (
            GcReply::Named(named_parts(step, by_key(parts))),
            step.io().storage.last_write(),
        ),
        GcRequest::Replaced(absent, bodies) => {
            let named = BTreeSet::from_iter(named_parts(step, bodies_by_key(bodies)));
            (
                GcReply::Otherwise(objections(step, absent, bodies, &named)),
                step.io().storage.last_write(),
            )
        }
        GcRequest::Completing(created_ms) => (
            GcReply::Done,
            step.garbage_mut().completion_announced(from, *created_ms),
        ),
        GcRequest::Comparable => (GcReply::Comparable(comparable_since_ms(step)), WriteSeq(0)),
        GcRequest::Committed(parts) => (
            GcReply::Named(committed_parts(step, parts)),
            step.io().storage.last_write(),
        ),
        GcRequest::Hints(partitions) => (GcReply::Hints(hints_for_gate(step, partitions)), WriteSeq(0)),
        GcRequest::Testimony(partitions, place) => {
            let testimony = testify(step, place.as_deref())?;
            (GcReply::Testimony(hints_held(step, partitions), testimony), WriteSeq(0))
        }
        GcRequest::Tombstones(tombstones) => (
            GcReply::Otherwise(differing_tombstones(step, tombstones)),
            step.io().storage.last_write(),
        ),
        GcRequest::Erase(tombstones) => (GcReply::Done, erase_tombstones(step, tombstones)?),
        GcRequest::Forget(keys) => (GcReply::Done, forget_garbage(step, from, keys)?),
        GcRequest::Remove(_) => (GcReply::Done, WriteSeq(0)),
    })
}

type PartsByKey = BTreeMap<Place, Vec<PartId>>;

fn bodies_by_key(bodies: &[ReplacedBody]) -> PartsByKey {
    let mut by_key = PartsByKey::new();
    for body in bodies {
        by_key.entry(body.place.of_key()).or_default().extend(&body.parts);
    }
    by_key
}

/// Groups parts by key, because any version of a key may reference a part that another version released (rule V5).
fn by_key(parts: &[(Place, PartId)]) -> PartsByKey {
    let mut by_key = PartsByKey::new();
    for (place, part) in parts {
        by_key.entry(place.of_key()).or_default().push(*part);
    }
    by_key
}

/// Which of these parts are named by this node's siblings, versions and open uploads.
fn named_parts(step: &ReplicaStep<'_>, parts: PartsByKey) -> Vec<PartId> {
    let mut named = Vec::new();
    for (place, asked) in parts {
        let by_versions = step.rows().named_by_versions(&place, &asked);
        let asked = BTreeSet::from_iter(asked);
        if let (Ok(mut names), Some(by_versions)) = (parts_named(step, &place), by_versions) {
            names.extend(by_versions);
            named.extend(asked.intersection(&names));
        } else {
            // An unreadable row may reference any part, so report all as in use. Listing them twice signals that.
            named.extend(asked.iter().chain(&asked));
        }
    }
    named
}

/// Which of these parts are named by this node's siblings and versions, as far as their rows can be read.
fn committed_parts(step: &ReplicaStep<'_>, parts: &[(Place, PartId)]) -> Vec<PartId> {
    let mut committed = Vec::new();
    for (place, asked) in by_key(parts) {
        let mut names = BTreeSet::from_iter(parts_of_siblings(step, &place).unwrap_or_default());
        names.extend(step.rows().named_by_versions(&place, &asked).unwrap_or_default());
        committed.extend(asked.into_iter().filter(|part| names.contains(part)));
    }
    committed
}

fn parts_named(step: &ReplicaStep<'_>, place: &Place) -> Result<BTreeSet<PartId>, ReadError> {
    let mut names = BTreeSet::from_iter(parts_of_siblings(step, place)?);
    if !step.is_planted(Planted::OpenUploadsUnreported) {
        names.extend(parts_of_open_uploads(step, place)?);
    }
    names.extend(parts_of_proposal(step, place)?);
    Ok(names)
}

fn parts_of_siblings(step: &ReplicaStep<'_>, place: &Place) -> Result<Vec<PartId>, ReadError> {
    let Some(row) = step.io().storage.get(Space::Rows, &place.row_key())? else {
        return Ok(Vec::new());
    };
    let (_, record) = decode_row(row).map_err(|_| ReadError::Corrupt)?;
    let mut parts = Vec::new();
    for sibling in record.siblings() {
        if !matches!(sibling.content.body, BodyForm::Manifest { .. }) {
            continue;
        }
        let row = step.io().storage.get(Space::Bodies, &place.body_key(sibling.dot))?;
        let manifest = decode_manifest(row.ok_or(ReadError::Corrupt)?).map_err(|_| ReadError::Corrupt)?;
        parts.extend(manifest.parts.iter().map(|part| part.id));
    }
    Ok(parts)
}

/// The parts that a key's unfinished proposal names. A round may still finish it, even after its commit deadline.
fn parts_of_proposal(step: &ReplicaStep<'_>, place: &Place) -> Result<Vec<PartId>, ReadError> {
    let proposal = step.acceptor().unfinished_proposal(place)?.unwrap_or_default();
    let bodies = proposal
        .copies()
        .flat_map(|copy| copy.bodies.iter().map(move |(dot, row)| (copy, dot, row)));
    let mut parts = Vec::new();
    for (copy, dot, row) in bodies {
        if copy
            .record
            .find(*dot)
            .is_some_and(|sibling| matches!(sibling.content.body, BodyForm::Manifest { .. }))
        {
            let manifest = decode_manifest(row).map_err(|_| ReadError::Corrupt)?;
            parts.extend(manifest.parts.iter().map(|part| part.id));
        }
    }
    Ok(parts)
}

fn parts_of_open_uploads(step: &ReplicaStep<'_>, place: &Place) -> Result<Vec<PartId>, ReadError> {
    let (from, to) = (place.row_key(), after_prefix(place.row_key()));
    let (mut closed, mut parts, mut damaged) = (BTreeSet::new(), Vec::new(), false);
    step.io().storage.scan(Space::Uploads, &from, &to, &mut |key, row| {
        match decode_upload(row) {
            Ok(upload) if upload.info.state != UploadState::Open => {
                closed.insert(key.to_vec());
            }
            Ok(_) => {}
            Err(_) => damaged = true,
        }
        Visit::Next
    })?;
    step.io().storage.scan(Space::Parts, &from, &to, &mut |key, row| {
        // Skip only the parts of uploads that are closed here. An unknown upload may be open on other homes.
        let upload = upload_key_of(key);
        if closed.contains(upload) {
            return Visit::SeekTo(after_prefix(upload.to_vec()));
        }
        match decode_part(row) {
            Ok(row) => parts.push(row.part.part),
            Err(_) => damaged = true,
        }
        Visit::Next
    })?;
    if damaged { Err(ReadError::Corrupt) } else { Ok(parts) }
}

/// Reports unsalvaged rows as hints of every partition, because they may be all that names a piece (rule U3). The
/// collectors of all members then free only replaced bodies (rule X1).
fn hints_for_gate(step: &ReplicaStep<'_>, partitions: &[Partition]) -> HintsHeld {
    let mut held = hints_held(step, partitions);
    for (_, holds, _) in &mut held.partitions {
        *holds |= step.disk().has_unsalvaged_rows();
    }
    held
}

fn hints_held(step: &ReplicaStep<'_>, partitions: &[Partition]) -> HintsHeld {
    // Report rows of a former home like hints, because they too could bring back what was deleted (rule G3).
    let may_hold_strays = may_hold_former_rows(step) && !step.is_planted(Planted::CollectedBesideFormerHomes);
    let held = partitions.iter().map(|partition| {
        (
            *partition,
            step.hints().index().are_of(*partition) || may_hold_strays,
            step.hints().index().begun(*partition) + step.layouts().handover_restarts(),
        )
    });
    HintsHeld {
        run: step.disk().trust().announcement().run,
        wall_ms: step.now().wall_ms,
        partitions: held.collect(),
    }
}

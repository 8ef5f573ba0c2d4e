//! Answers a garbage collector that does not wait for absent members or for hints (rule X1).
//!
//! The collector asks every reachable member, and deletes no chunks if one objects. A member that cannot read a row
//! objects.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::membership::code_facts::code_facts;
use crate::replica::garbage::absences::Contact;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::held::Held;
use crate::replica::rows::multipart::upload_key_of;
use crate::replica::serve::testimony::may_hold_former_rows;
use crate::replica::step::Step;
use crate::types::bucket::Versioning;
use crate::types::fingerprint::{Fingerprint, KeyRange};
use crate::types::garbage::{AbsentMember, ReplacedBody};
use crate::types::ids::{Dot, NodeId, PartId, Tick};
use crate::types::place::{Place, VERSION_TAG, after_prefix};
use crate::types::planted::Planted;
use crate::types::storage::{ReadError, Space, Visit};
use crate::wire::format::rows::{decode_manifest, decode_part, decode_upload};
use crate::wire::load::Load;

/// The most hinted bodies of one key that a step reads. With more, the key's garbage waits for the handoff.
const HINTED_BODIES_MAX: usize = 1_024;

/// The prefixes of the body rows of a key's null version, and of all its other versions.
fn body_prefixes(place: &Place) -> [Vec<u8>; 2] {
    [place.of_key().row_key(), place.tagged_key(VERSION_TAG)]
}

/// For each key, the range of the rows of all its versions except the null version.
fn version_ranges<'a>(places: impl Iterator<Item = &'a Place>) -> impl Iterator<Item = (Place, KeyRange)> {
    BTreeSet::from_iter(places.map(Place::of_key)).into_iter().map(|key| {
        let from = key.tagged_key(VERSION_TAG);
        (key, KeyRange::new(from.clone(), after_prefix(from)))
    })
}

/// The rows that must be loaded before [`fingerprints_of_versions`] is called (rule Q5).
pub(crate) fn load_for_versions<'a>(step: &ReplicaStep<'_>, places: impl Iterator<Item = &'a Place>) -> Load {
    let load = |(_, range)| step.fingerprints().load_for_pieces(Space::Rows, &range);
    version_ranges(places).map(load).collect()
}

/// The fingerprint of each key's versions and removals, by the place of its null version.
pub(crate) fn fingerprints_of_versions<'a>(
    step: &ReplicaStep<'_>,
    places: impl Iterator<Item = &'a Place>,
) -> BTreeMap<Place, Fingerprint> {
    let fingerprint = |(key, range)| (key, step.fingerprints().of_range(Space::Rows, &range));
    version_ranges(places).map(fingerprint).collect()
}

/// The rows that must be loaded before [`objections`] runs, besides the rows that name parts.
pub(super) fn load_for_objections(step: &ReplicaStep<'_>, bodies: &[ReplacedBody]) -> Load {
    let hinted = |from: Vec<u8>| Load::range(Space::HintBodies, &from, &after_prefix(from.clone()), HINTED_BODIES_MAX);
    let of_body = |body: &ReplacedBody| {
        let key = body.place.row_key();
        let own = Load::row(Space::Rows, &key).and(Load::row(Space::Hints, &key));
        body_prefixes(&body.place).map(hinted).into_iter().fold(own, Load::and)
    };
    let versions = load_for_versions(step, bodies.iter().map(|body| &body.place));
    bodies.iter().map(of_body).fold(versions, Load::and)
}

/// The indexes of the dead bodies that this node forbids to free. `named` has the parts that its rows still reference.
pub(super) fn objections(
    step: &ReplicaStep<'_>,
    absent: &[AbsentMember],
    bodies: &[ReplacedBody],
    named: &BTreeSet<PartId>,
) -> Vec<u32> {
    let may_write_alone = may_write_alone(step, absent.iter().map(|member| member.node));
    let last_left_ms = absent.iter().map(|member| member.left_ms).max();
    let until =
        Tick::from_millis(last_left_ms.map_or(0, |left_ms| left_ms.saturating_add(step.config().commit_span_ms())));
    // The homes must agree on the key's versions, because two completions with different parts make two versions. If
    // one home alone has removed the other version, an absent home and a home that never heard of it would serve it.
    let versions = fingerprints_of_versions(step, bodies.iter().map(|body| &body.place));
    let has_same_versions =
        |body: &ReplacedBody| !body.versions.is_unknown() && versions.get(&body.place.of_key()) == Some(&body.versions);
    let can_go = |body: &ReplacedBody| {
        let is_home = step.buckets().is_home(body.place.partition, body.place.bucket) != Some(false);
        let is_unknown_to = |member: &AbsentMember| is_unknown_to(step, *member, body, is_home, may_write_alone);
        body.parts.iter().all(|part| !named.contains(part))
            && (is_hinted(step, body) == Ok(false) || step.is_planted(Planted::HintedPartsUnasked))
            && (!is_home || is_replaced(step, body) || step.is_planted(Planted::ReplacementUnconfirmed))
            && (knows_the_same(step, body, is_home, until) || step.is_planted(Planted::ReplacementUnconfirmed))
            && (!is_home || body.is_new || absent.is_empty() || has_same_versions(body))
            && absent.iter().all(is_unknown_to)
    };
    (0..)
        .zip(bodies)
        .filter(|(_, body)| !can_go(body))
        .map(|(at, _)| at)
        .collect()
}

/// Whether the absent members may be taking writes among themselves. A gateway that reaches both sides could then
/// commit a new body there, too.
pub(crate) fn may_write_alone(step: &ReplicaStep<'_>, absent: impl Iterator<Item = NodeId>) -> bool {
    let (layout, registry, planted) = (step.layout(), step.buckets().registry(), step.config().planted);
    let lost = layout.lost_members(
        &absent.collect(),
        &code_facts(layout, step.membership(), registry, planted),
    );
    layout.cover(&lost, &registry.quorums(layout), planted).is_none() && !step.is_planted(Planted::AbsentQuorumIgnored)
}

/// Whether an absent member cannot hold a sibling with this body that the present homes do not know. Only homes compare
/// the key with that member, so other nodes rely on the collector's comparison.
fn is_unknown_to(
    step: &ReplicaStep<'_>,
    member: AbsentMember,
    body: &ReplacedBody,
    is_home: bool,
    may_write_alone: bool,
) -> bool {
    let own = step.garbage().contact(member.node);
    let contact = Contact {
        compared_ms: member.compared_ms.min(if is_home { own.compared_ms } else { u64::MAX }),
        ..own
    };
    let span_ms = step.config().commit_span_ms();
    let had_left = |at_ms| contact.had_left(at_ms, span_ms);
    if own.left_ms.is_none() || step.membership().is_connected(member.node) {
        return false;
    }
    if !body.is_new {
        return contact.has_compared(body.dot, span_ms, step.config().planted);
    }
    !may_write_alone
        && had_left(body.dot.tick.millis())
        && (has_early_part(step, body, had_left) == Ok(false) || step.is_planted(Planted::EarlyPartsIgnored))
}

/// Whether this home's record supersedes the body's sibling, so that no merge brings that sibling back (rules D3, V2).
fn is_replaced(step: &ReplicaStep<'_>, body: &ReplacedBody) -> bool {
    let Ok(Some(copy)) = step.rows().read_copy(&body.place) else {
        return false;
    };
    let record = copy.record;
    if body.place.version.is_null() {
        record.context().covers(body.dot) && record.find(body.dot).is_none()
    } else {
        // Under object lock only a round's removal counts: an absent home's unfinished round may yet lock the version.
        let settings = step.buckets().registry().settings_of(body.place.bucket);
        let may_be_locked = settings.is_none_or(|settings| settings.versioning == Versioning::Locked);
        record.is_tombstone() && (!may_be_locked || record.find(Dot::default()).is_none())
    }
}

/// Whether this node and the collector agree on the key's writes up to `until`: this node knows no further one and, as
/// a home, lacks none. If one home alone has replaced a second sibling, an absent home and another would serve it.
fn knows_the_same(step: &ReplicaStep<'_>, body: &ReplacedBody, is_home: bool, until: Tick) -> bool {
    [Held::AsHome, Held::AsStandIn].into_iter().all(|held| {
        held.read(&mut step.io().storage(), &body.place).is_ok_and(|record| {
            let (record, must_know) = (record.unwrap_or_default(), is_home && held == Held::AsHome);
            !body.place.version.is_null()
                || body.context.includes_until(record.context(), until)
                    && (!must_know || record.context().includes_until(&body.context, until))
        })
    })
}

/// Whether a hint of any version of the key may name the body's parts. A small body that looks like such a manifest
/// only delays the collection.
fn is_hinted(step: &ReplicaStep<'_>, body: &ReplacedBody) -> Result<bool, ReadError> {
    let mut is_hinted = false;
    for from in body_prefixes(&body.place) {
        let (to, mut rows) = (after_prefix(from.clone()), 0);
        step.io().storage.scan(Space::HintBodies, &from, &to, &mut |_, row| {
            rows += 1;
            is_hinted |= rows > HINTED_BODIES_MAX
                || decode_manifest(row).is_ok_and(|hinted| shares_part(body, hinted.parts.iter().map(|part| part.id)));
            if is_hinted { Visit::Stop } else { Visit::Next }
        })?;
    }
    Ok(is_hinted)
}

fn shares_part(body: &ReplacedBody, parts: impl Iterator<Item = PartId>) -> bool {
    let parts = BTreeSet::from_iter(parts);
    body.parts.iter().any(|part| parts.contains(part))
}

/// Whether some parts of this body predate the member's departure, so that it may have completed their upload itself.
/// The rows of a closed upload stay while a member is absent (rule G3).
fn has_early_part(
    step: &ReplicaStep<'_>,
    body: &ReplacedBody,
    had_left: impl Fn(u64) -> bool,
) -> Result<bool, ReadError> {
    let (from, storage) = (body.place.of_key().row_key(), step.io().storage());
    let (to, mut later, mut early, mut is_damaged) = (after_prefix(from.clone()), BTreeSet::new(), Vec::new(), false);
    storage.scan(Space::Uploads, &from, &to, &mut |key, row| {
        if decode_upload(row).is_ok_and(|row| had_left(row.info.created_ms)) {
            later.insert(key.to_vec());
        }
        Visit::Next
    })?;
    storage.scan(Space::Parts, &from, &to, &mut |key, row| {
        if later.contains(upload_key_of(key)) {
            return Visit::SeekTo(after_prefix(upload_key_of(key).to_vec()));
        }
        match decode_part(row) {
            Ok(row) if had_left(row.part.modified_ms) => {}
            Ok(row) => early.push(row.part.part),
            Err(_) => is_damaged = true,
        }
        Visit::Next
    })?;
    Ok(is_damaged || shares_part(body, early.into_iter()))
}

/// The present time if comparisons can see all of this node's siblings, or `None` if some may be in a hint, a row that
/// is not handed over yet, or a stale Paxos proposal.
pub(super) fn comparable_since_ms(step: &ReplicaStep<'_>) -> Option<u64> {
    let has_others =
        step.hints().index().has_any() || may_hold_former_rows(step) || step.acceptor().has_stale_proposal();
    (!has_others).then_some(step.now().wall_ms)
}

//! Resolves the names in an operator's request, and turns the request into a layout change.

use std::collections::BTreeSet;

use holdfast_client::types::layout::{ChangeRequest, DEFAULT_COPIES_KEY, MemberReplacement, MemberUpdate};
use holdfast_client::types::zones::{ChangeWithZones, ZoneTuning};
use holdfast_core::layout::{
    Layout, LayoutChange, LayoutEdit, LayoutRefusal, LayoutSettings, Member, MemberRole, N_ALL, WitnessMisfit,
};
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::NodeId;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use http::StatusCode;

use super::codes::code_edits;
use super::copies::default_copies_edit;
use super::hosts::refuse_bare_host;
use super::refusal::{explain_refusal, no_such_bucket};
use super::replacement::pair_replacements;
use super::take_over::is_take_over;
use super::witness::witness_misfit;
use super::zones::tuned_zones;
use super::{NamedBucket, NamedMembers, member_names, members_named, stamp_text};
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::copies_text;

/// The largest capacity of a member, 8 PiB. JSON cannot carry larger numbers exactly.
const CAPACITY_BYTES_MAX: u64 = 1 << 53;
/// The maximum length of a zone's name, as for `holdfast server --zone`.
const ZONE_BYTES_MAX: usize = 64;
const MOVE_BYTES_PER_S_MAX: u64 = 1 << 40;
const REPLACE_AFTER_S_MAX: u32 = 365 * 86_400;

/// Records in the request what its preview assumes: the layout, and which replaced members are down. So
/// applying it never removes a member that the preview showed as being drained.
pub fn pin_request(request: &mut ChangeRequest, layout: &Layout, up: &BTreeSet<NodeId>) -> ChangeResult<()> {
    request.based_on.get_or_insert_with(|| stamp_text(layout.stamp()));
    pair_replacements(request, layout, up)?;
    for MemberReplacement { old, .. } in &request.replace {
        if !up.contains(&find(layout, old)?.id) {
            request.remove.push(old.clone());
        }
    }
    Ok(())
}

/// Turns an operator's request into a layout change. `random` distinguishes two layouts forced without a majority.
pub(crate) fn resolve_request(
    whole: &ChangeWithZones,
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    up: &BTreeSet<NodeId>,
    random: u16,
) -> ChangeResult<LayoutChange> {
    let request = &whole.change;
    let based_on = request.based_on.as_ref().ok_or_else(|| ChangeRefusal {
        reason: Some(ErrorReason::AdviceNamesRoute),
        ..ChangeRefusal::bad_request(
            "based_on is missing",
            "POST the change to /v1/layout/preview, and apply the `change` of the answer",
        )
    })?;
    if *based_on != stamp_text(layout.stamp()) {
        return Err(explain_refusal(&LayoutRefusal::Outdated, layout, buckets));
    }
    let takes_over =
        is_take_over(request) && whole.zones == ZoneTuning::default() && whole.accept_single_copies.is_empty();
    if (request.give_up || request.force) && request.remove.is_empty() && !takes_over {
        return Err(ChangeRefusal::bad_request(
            "only the removal of a dead member can give up or be forced",
            "leave that option out",
        ));
    }
    if request.move_bytes_per_s > Some(MOVE_BYTES_PER_S_MAX) || request.replace_after_s > Some(REPLACE_AFTER_S_MAX) {
        return Err(ChangeRefusal::bad_request(
            "the throttle is at most 1 TiB/s, and the autopilot waits at most 365 days",
            "give less, or turn it off",
        ));
    }
    let mut edits = edits_of(whole, layout, up)?;
    let stays = |node: &NodeId| !edits.contains(&LayoutEdit::Remove(*node));
    let serving = layout.serving().map(|member| member.id).filter(stays);
    let down: Vec<NodeId> = serving.filter(|node| !up.contains(node)).collect();
    for (name, to) in &request.copies {
        if name == DEFAULT_COPIES_KEY {
            edits.push(default_copies_edit(*to)?);
            continue;
        }
        let bucket = buckets.iter().find(|(known, _)| known == name);
        edits.push(copies_edit(
            layout,
            bucket.ok_or_else(|| no_such_bucket(name))?,
            *to,
            &down,
        )?);
    }
    edits.extend(code_edits(request, layout, buckets)?);
    // While the first witness is being added, the core would accept a code, and drop it when the layout settles.
    let sets_code = |edit: &LayoutEdit| matches!(edit, LayoutEdit::Code { choice, .. } if choice.code().is_some());
    if layout.witness().is_some() && layout.old_witness().is_none() && edits.iter().any(sets_code) {
        return Err(witness_misfit(layout, WitnessMisfit::Code));
    }
    if edits.is_empty() && !takes_over {
        return Err(ChangeRefusal::bad_request(
            "the change is empty",
            "name a member, a bucket or a setting",
        ));
    }
    Ok(LayoutChange {
        based_on: Some(layout.stamp()),
        edits,
        gives_up: request.give_up,
        force: request.force.then_some(random),
    })
}

fn edits_of(whole: &ChangeWithZones, layout: &Layout, up: &BTreeSet<NodeId>) -> ChangeResult<Vec<LayoutEdit>> {
    use MemberRole::{Gone, Leaving, Serving, Spare};
    let (request, zones) = (&whole.change, &whole.zones);
    let ids = |names: &[String], roles: &[MemberRole]| -> ChangeResult<BTreeSet<NodeId>> {
        let mut ids = BTreeSet::new();
        for name in names {
            ids.extend(find_all(layout, name, roles)?.iter().map(|member| member.id));
        }
        Ok(ids)
    };
    for name in request.remove.iter().chain(&request.drain) {
        refuse_bare_host(layout, name)?;
    }
    let removed = ids(&request.remove, &[Serving, Spare, Leaving, Gone])?;
    let mut leaving = ids(&request.drain, &[Serving, Spare])?;
    let mut edits = Vec::from_iter(request.cancel.then(|| cancelling_edit(layout)));
    edits.extend(leaving.iter().copied().map(LayoutEdit::Drain));
    edits.extend(removed.iter().copied().map(LayoutEdit::Remove));
    for MemberReplacement { old, new } in &request.replace {
        let (old, new) = (find(layout, old)?.id, find(layout, new)?.id);
        if old == new {
            return Err(ChangeRefusal::bad_request(
                "a member cannot replace itself",
                "name a spare; `holdfast cluster layout` lists them",
            ));
        }
        leaving.insert(old);
        edits.push(LayoutEdit::Replace { old, new });
    }
    if let Some(down) = leaving.difference(&removed).find(|node| !up.contains(*node)) {
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "member_down",
            format!(
                "{} is down, and cannot hand its data over",
                member_names(layout, [*down])
            ),
            "start it; if it is lost for good, run `holdfast recover`",
        ));
    }
    edits.extend(ids(&request.add, &[Spare])?.into_iter().map(LayoutEdit::Add));
    for update in &request.set {
        for member in find_all(layout, &update.member, &[Serving, Spare])? {
            let is_witness = whole.witness.get(&update.member).copied();
            edits.push(LayoutEdit::Update(updated_member(update, is_witness, member)?));
        }
    }
    let absent = ids(&whole.accept_single_copies, &[Serving])?;
    if let Some(present) = absent.intersection(up).next() {
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "member_up",
            format!("{} is up, and takes its copies", member_names(layout, [*present])),
            "name only the members of a server that is down, or run `holdfast recover`",
        ));
    }
    edits.extend((!absent.is_empty()).then(|| LayoutEdit::AcceptSingleCopies(absent.into_iter().collect())));
    if request.move_bytes_per_s.is_some() || request.replace_after_s.is_some() || *zones != ZoneTuning::default() {
        let now = layout.settings();
        edits.push(LayoutEdit::Tune(LayoutSettings {
            replace_after_ms: request
                .replace_after_s
                .map_or(now.replace_after_ms, |seconds| u64::from(seconds) * 1_000),
            zones: tuned_zones(now.zones, zones)?,
            ..request.move_bytes_per_s.map_or(now, |rate| now.with_throttle(rate))
        }));
    }
    Ok(edits)
}

/// Chooses what `cancel` cancels. If it is too late for a change of members, it must not hit the conversion behind it.
fn cancelling_edit(layout: &Layout) -> LayoutEdit {
    if layout.is_converting() && !layout.is_changing() && !layout.is_moving_chunks() {
        LayoutEdit::CancelConversion
    } else {
        LayoutEdit::Cancel
    }
}

fn updated_member(update: &MemberUpdate, is_witness: Option<bool>, member: &Member) -> ChangeResult<Member> {
    if let Some(zone) = &update.zone
        && (zone.is_empty()
            || zone.len() > ZONE_BYTES_MAX
            || zone.contains(|c: char| c.is_control() || c.is_whitespace()))
    {
        return Err(ChangeRefusal::bad_request(
            "a zone has 1 to 64 characters without spaces",
            "use a name such as rack-2",
        ));
    }
    if update
        .capacity_bytes
        .is_some_and(|bytes| !(1..=CAPACITY_BYTES_MAX).contains(&bytes))
    {
        return Err(ChangeRefusal::bad_request(
            "a capacity is more than 0 and at most 8 PiB",
            "give the size of the disk; to empty it, use `holdfast cluster drain`",
        ));
    }
    Ok(Member {
        zone: update.zone.as_ref().unwrap_or(&member.zone).clone(),
        capacity_bytes: update.capacity_bytes.unwrap_or(member.capacity_bytes),
        is_witness: is_witness.unwrap_or(member.is_witness),
        ..member.clone()
    })
}

/// Validates a change of a bucket's copies. `down` are the serving members that are down and not being removed.
fn copies_edit(layout: &Layout, (name, row): &NamedBucket<'_>, to: u8, down: &[NodeId]) -> ChangeResult<LayoutEdit> {
    if !(1..N_ALL).contains(&to) {
        return Err(ChangeRefusal::bad_request(
            "a bucket has 1 to 254 copies",
            "3 copies serve with one of them down, and 5 with two",
        ));
    }
    if row.versioning == Versioning::Locked && to < LOCKED_COPIES_MIN {
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "locked",
            format!("the bucket {name} has object lock, so it keeps at least {LOCKED_COPIES_MIN} copies"),
            "give a higher number",
        ));
    }
    let [old, new] = layout.n_of(row.copies());
    if to == new {
        let has = if old == new { "has" } else { "is going to" };
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "same_copies",
            format!("the bucket {name} {has} {} already", copies_text(to.into())),
            "give another number, or follow a running change with `holdfast cluster layout --wait`",
        ));
    }
    // Refuses a change of copies while a member is down: it could not finish, and would block the autopilot.
    if to != old && !down.is_empty() {
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "member_down",
            format!(
                "a change of copies needs everything to be up, and {} cannot be reached",
                member_names(layout, down.iter().copied())
            ),
            "start what is down; if it is lost for good, first run `holdfast recover`",
        ));
    }
    Ok(LayoutEdit::Copies {
        bucket: row.id,
        from: row.n,
        to,
    })
}

/// Resolves a name to a member, or to a host's members that have one of the `roles`. If none has, it returns all, so
/// that the core names the wrong role, and `add` takes back a host that is being drained.
fn find_all<'a>(layout: &'a Layout, name: &str, roles: &[MemberRole]) -> ChangeResult<Vec<&'a Member>> {
    let mut members = match members_named(layout, name)? {
        NamedMembers::One(member) => vec![member],
        NamedMembers::Host(members) => members,
    };
    let is_meant = |member: &&Member| layout.role(member.id).is_some_and(|role| roles.contains(&role));
    if members.iter().any(is_meant) {
        members.retain(is_meant);
    }
    Ok(members)
}

fn find<'a>(layout: &'a Layout, name: &str) -> ChangeResult<&'a Member> {
    match members_named(layout, name)? {
        NamedMembers::One(member) => Ok(member),
        NamedMembers::Host(_) => Err(ChangeRefusal::bad_request(
            format!("{name} is a host, which one spare cannot replace"),
            "name one disk, or two hosts: `holdfast cluster replace host:OLD host:NEW`",
        )),
    }
}

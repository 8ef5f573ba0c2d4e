//! Turns `replace host:b`, and a replacement that names no spare, into pairs of members (rule T4).

use std::collections::BTreeSet;

use holdfast_client::types::layout::{ChangeRequest, MemberReplacement};
use holdfast_core::layout::{Layout, Member, MemberRole};
use holdfast_core::types::ids::NodeId;
use http::StatusCode;

use super::hosts::refuse_bare_host;
use super::{NamedMembers, members_named};
use crate::layout_change::{ChangeRefusal, ChangeResult};

/// Pairs the members to replace with spares. Those without one are removed if they are down, or else drained.
pub(super) fn pair_replacements(
    request: &mut ChangeRequest,
    layout: &Layout,
    up: &BTreeSet<NodeId>,
) -> ChangeResult<()> {
    let mut taken = BTreeSet::new();
    for asked in std::mem::take(&mut request.replace) {
        refuse_bare_host(layout, &asked.old)?;
        let old = members_named(layout, &asked.old)?;
        let new = (!asked.new.is_empty())
            .then(|| members_named(layout, &asked.new))
            .transpose()?;
        let mut spares = match (&old, new) {
            (_, Some(NamedMembers::One(spare))) => {
                taken.insert(spare.id);
                request.replace.push(asked);
                continue;
            }
            (_, Some(NamedMembers::Host(members))) => members,
            (NamedMembers::One(_), None) => layout.members().iter().collect(),
            // Spares on another serving host are skipped, because that host would then hold two copies.
            (NamedMembers::Host(disks), None) => {
                let is_free = |host: &str| host == disks[0].host || layout.serving().all(|other| other.host != host);
                layout.members().iter().filter(|spare| is_free(&spare.host)).collect()
            }
        };
        let is_usable = |member: &Member| layout.role(member.id) == Some(MemberRole::Spare) && up.contains(&member.id);
        spares.retain(|spare| is_usable(spare) && !taken.contains(&spare.id));
        let mut leaving = match old {
            NamedMembers::One(member) => vec![member.id],
            NamedMembers::Host(disks) => disks.iter().map(|disk| disk.id).collect(),
        };
        // Unless another host is named, only the failed disks of a partly working host are replaced.
        let keeps_working = asked.new.is_empty()
            && leaving
                .iter()
                .any(|node| layout.is_serving(*node) && !up.contains(node));
        leaving.retain(|node| !up.contains(node) || (layout.is_serving(*node) && !keeps_working));
        let pairs = layout.pair_with_spares(&leaving, &Vec::from_iter(spares.iter().map(|spare| spare.id)));
        if pairs.is_empty() && layout.witness().is_some_and(|witness| leaving == [witness]) {
            return Err(ChangeRefusal::new(
                StatusCode::CONFLICT,
                "no_spare",
                format!("no spare witness is up that could replace {}", asked.old),
                "let a new witness join first (`holdfast cluster token`, then `holdfast server --witness`), or name \
                 the spare that takes its place as a full member: `holdfast cluster replace OLD NEW`",
            ));
        }
        if pairs.is_empty() {
            return Err(no_spare(
                &asked.old,
                leaving.iter().any(|node| layout.is_serving(*node)),
            ));
        }
        for node in leaving {
            let old = name_in_request(layout, node);
            match pairs.iter().find(|(of, _)| *of == node) {
                Some(&(_, spare)) => {
                    taken.insert(spare);
                    let new = name_in_request(layout, spare);
                    request.replace.push(MemberReplacement { old, new });
                }
                None if up.contains(&node) => request.drain.push(old),
                None => request.remove.push(old),
            }
        }
    }
    Ok(())
}

/// Returns a member's name for a request, or its id if several members have that name.
fn name_in_request(layout: &Layout, node: NodeId) -> String {
    let member = layout
        .member(node)
        .filter(|member| members_named(layout, &member.name).is_ok());
    member.map_or_else(|| node.to_string(), |member| member.name.clone())
}

fn no_spare(old: &str, is_serving: bool) -> ChangeRefusal {
    if !is_serving {
        return ChangeRefusal::new(
            StatusCode::CONFLICT,
            "wrong_role",
            format!("{old} is not serving, so it has no place that a spare could take"),
            "`holdfast cluster layout` shows the roles, and `--wait` follows a running change",
        );
    }
    ChangeRefusal::new(
        StatusCode::CONFLICT,
        "no_spare",
        format!("no spare is up that could replace {old}"),
        "let the new machine join first (`holdfast cluster token`), or do without one: `holdfast cluster remove`",
    )
}

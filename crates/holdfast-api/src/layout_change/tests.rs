//! What previews say. Every serving member stores 300 GiB.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::ids::NodeId;
use holdfast_core::layout::{Layout, Member, QuorumsInUse};
use holdfast_store::DiskBytes;
use serde_json::{Value, json};

use super::{ChangeRequest, PlannedChange, explain_refusal};
use crate::health::MemberHealth;
use crate::problem::ApiResult;

/// `zones` has a letter for each member, a capital if that is down.
fn preview(zones: &str, disk_gib: u64, request: Value) -> ApiResult<Value> {
    let (mut table, mut up, mut members) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for (number, zone) in (1_u64..).zip(zones.chars()) {
        let (id, name) = (NodeId(number), format!("n{number}"));
        table.push(Member {
            id,
            host: name.clone(),
            name,
            zone: zone.to_lowercase().to_string(),
            capacity_bytes: 1 << 40,
        });
        up.extend(zone.is_lowercase().then_some(id));
        let disk = Some(DiskBytes {
            used: 300 << 30,
            total: disk_gib << 30,
        });
        members.insert(
            id,
            MemberHealth {
                disk,
                stored_bytes: Some(300 << 30),
                ..MemberHealth::default()
            },
        );
    }
    let (before, quorums) = (&Layout::new(table, 6), &QuorumsInUse::from([(3, 2)]));
    let mut request: ChangeRequest = serde_json::from_value(request).unwrap();
    request.pin(before, &up)?;
    let change = &request.resolve(before, &up, 1)?;
    let next = &before
        .changed(change, quorums)
        .map_err(|refusal| explain_refusal(&refusal, before))?;
    let preview = PlannedChange {
        before,
        change,
        next,
        buckets: &[],
        quorums,
        up: &up,
        members: &members,
        is_moving: false,
    }
    .preview();
    preview.require_room()?;
    Ok(json!(preview))
}

#[test]
fn a_drain_moves_what_the_member_holds_if_that_fits() {
    let shown = preview("abcd", 1_000, json!({"drain": ["n4"]})).unwrap();
    assert!(
        (290..=310).contains(&(shown["bytes"].as_u64().unwrap() >> 30)),
        "{shown}"
    );
    assert_eq!(shown["warnings"], json!([]));
    assert_eq!(
        preview("abcd", 350, json!({"drain": ["n4"]})).unwrap_err().error,
        "no_room"
    );
}

#[test]
fn tolerance_counts_zones_and_members_that_are_down() {
    let shown = preview("abcD", 1_000, json!({"remove": ["n4"]})).unwrap();
    assert_eq!(shown["tolerates_meanwhile"], json!({"nodes": 0, "zones": 0}));
    assert_eq!(shown["tolerates_afterwards"], json!({"nodes": 1, "zones": 1}));
    let shown = preview("aabc", 1_000, json!({"drain": ["n4"]})).unwrap();
    assert_eq!(shown["tolerates_afterwards"], json!({"nodes": 1, "zones": 0}));
    assert_eq!(shown["warnings"], json!(["Copies will lie in 2 zones instead of 3."]));
}

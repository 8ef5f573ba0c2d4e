//! Tests of previews. Every serving member stores 300 GiB. The bucket `photos` has 10 GiB.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::zones::ChangeWithZones;
use holdfast_core::layout::{CodeFacts, Layout, LayoutChange, LayoutEdit, Losses, Member, QuorumsInUse};
use holdfast_core::registry::system_settings;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::wire::request::ObjectCount;
use holdfast_store::DiskBytes;
use serde_json::{Value, json};

use super::{MemberSpace, PlannedChange, explain_refusal, pin_request, require_room, resolve_request};
use crate::layout_change::ChangeResult;

/// `hosts` has a word for each host: a letter for its zone, and its number of disks. The hosts are called `a`, `b`
/// and so on, and their disks `a`, `a-d2` and so on, as if a node had added disks.
pub(super) fn layout_of_disks(hosts: &str) -> Layout {
    let mut members = Vec::new();
    for (host, word) in ('a'..).zip(hosts.split(' ')) {
        let (zone, disks) = word.split_at(1);
        for disk in 1..=disks.parse().unwrap() {
            let name = if disk == 1 {
                host.to_string()
            } else {
                format!("{host}-d{disk}")
            };
            members.push(member(members.len() as u64 + 1, &name, &host.to_string(), zone));
        }
    }
    Layout::of_disks(members, 6)
}

/// The losses if only these members are up.
pub(super) fn losses_beside(layout: &Layout, up: &BTreeSet<NodeId>) -> Losses {
    let members = layout.members().iter().map(|member| member.id);
    Losses {
        down: members.filter(|node| !up.contains(node)).collect(),
        ..Losses::default()
    }
}

fn member(id: u64, name: &str, host: &str, zone: &str) -> Member {
    Member {
        id: NodeId(id),
        name: name.to_owned(),
        host: host.to_owned(),
        zone: zone.to_owned(),
        capacity_bytes: 1 << 40,
        is_witness: false,
    }
}

/// `zones` has a letter for each member's zone. A capital letter means that the member is down.
fn preview(zones: &str, disk_gib: u64, request: Value) -> ChangeResult<Value> {
    let (mut table, mut up) = (Vec::new(), BTreeSet::new());
    for (number, zone) in (1_u64..).zip(zones.chars()) {
        let name = format!("n{number}");
        table.push(member(number, &name, &name, &zone.to_lowercase().to_string()));
        up.extend(zone.is_lowercase().then_some(NodeId(number)));
    }
    preview_of(&Layout::new(table, 6), &up, disk_gib, request)
}

/// All disks are up, except those of the host `down`.
fn preview_of_disks(layout: &Layout, down: &str, request: Value) -> ChangeResult<Value> {
    let up = layout.members().iter().filter(|member| member.host != down);
    preview_of(layout, &up.map(|member| member.id).collect(), 10_000, request)
}

fn preview_of(before: &Layout, up: &BTreeSet<NodeId>, disk_gib: u64, request: Value) -> ChangeResult<Value> {
    let space = || MemberSpace {
        disk: Some(DiskBytes::new(300 << 30, disk_gib << 30)),
        stored_bytes: Some(300 << 30),
        is_refilling: false,
        lacks_master_key: false,
    };
    let members: BTreeMap<_, _> = before.members().iter().map(|member| (member.id, space())).collect();
    let quorums = &QuorumsInUse::from([(3, 2)]);
    let buckets = &[("photos", 1), ("other", 2)].map(|(name, id)| {
        (
            name,
            BucketSettings {
                id: BucketId(id),
                ..system_settings(3)
            },
        )
    });
    let mut request: ChangeWithZones = serde_json::from_value(request).unwrap();
    pin_request(&mut request.change, before, up)?;
    let change = &resolve_request(&request, before, buckets, up, 1)?;
    let next = &before
        .changed(change, quorums)
        .map_err(|refusal| explain_refusal(&refusal, before, buckets))?;
    let planned = PlannedChange {
        before,
        change,
        next,
        buckets,
        bucket_bytes: &BTreeMap::from([(BucketId(1), 10 << 30)]),
        record_bytes: None,
        quorums,
        code_facts: &CodeFacts::default(),
        up,
        losses: &losses_beside(next, up),
        members: &members,
        drives: &super::SharedDrives::default(),
        is_moving: false,
    };
    let (mut preview, objects, bytes) = (planned.preview(), 100, 400 << 30);
    let counts = [("photos".to_owned(), ObjectCount { objects, bytes })];
    planned.add_conversion(&mut preview, &request.change, &counts.into());
    require_room(&preview)?;
    Ok(json!(preview))
}

#[test]
fn a_preview_recommends_auto_until_the_code_and_the_copies_suit_the_hosts() {
    let warnings = |hosts, code: &str| {
        let shown = preview_of_disks(&layout_of_disks(hosts), "", json!({"default_erasure": code}));
        shown.unwrap()["warnings"].to_string()
    };
    assert!(warnings("x4 x4 x4", "6+2").contains("loss of a host with the code 6+2, and would with the code 4+2"));
    assert!(warnings("x6", "4+2").contains("new writes survive only one. Run `holdfast cluster erasure auto`"));
    for hosts in ["x4 x4 x4", "x6", "x1 x1 x1 x1 x1"] {
        assert!(!warnings(hosts, "auto").contains("erasure auto"), "{hosts}");
    }
}

#[test]
fn a_conversion_needs_room_for_one_step_and_a_cancel_moves_only_what_was_converted() {
    let copies = layout_of_disks("x6");
    let gib = |layout: &Layout, request: Value| {
        let shown = preview_of_disks(layout, "", request).unwrap();
        ["moved_bytes", "extra_bytes"].map(|field| shown["erasure"][field].as_u64().unwrap() >> 30)
    };
    let [moved, extra] = gib(&copies, json!({"erasure": {"photos": "4+2"}}));
    assert!(moved.abs_diff(3 * 400) <= 1 && extra <= 600 / 4, "{moved}, {extra}");
    let (bucket, choice) = (Some(BucketId(1)), Code::new(4, 2).into());
    let change = LayoutChange {
        edits: vec![LayoutEdit::Code { bucket, choice }],
        ..LayoutChange::default()
    };
    let asked = copies.changed(&change, &QuorumsInUse::new()).unwrap();
    let begun = asked.after_step(asked.partition_count() / 16).unwrap();
    let [moved, extra] = gib(&begun, json!({"cancel": true}));
    assert!(moved.abs_diff(3 * 400 / 16) <= 1 && extra <= moved, "{moved}, {extra}");
    let again = preview_of_disks(&begun, "", json!({"erasure": {"photos": "4+2"}})).unwrap();
    assert_eq!(
        again["summary"],
        json!(["The codes are set like that already, and the conversion goes on."])
    );
}

#[test]
fn a_drain_moves_the_fragments_of_a_coded_bucket() {
    let copies = layout_of_disks("x7");
    let coded = copies.clone().with_default_code(Code::new(4, 2).unwrap()).unwrap();
    let moved_gib = |layout| {
        let shown = preview_of_disks(layout, "", json!({"drain": ["a-d7"]})).unwrap();
        (shown["bytes"].as_u64().unwrap() >> 30, shown["moves"].to_string())
    };
    let [(of_copies, copy_moves), (of_code, code_moves)] = [&copies, &coded].map(moved_gib);
    assert!(of_copies.abs_diff(of_code) <= 2, "{of_copies}, {of_code}");
    // Copies come from the homes that stay, and a fragment from the member that leaves.
    let from_leaving = r#""from":"a-d7""#;
    assert!(code_moves.contains(from_leaving) && !copy_moves.contains(from_leaving));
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

/// Previews promised a whole zone, and 10 of 10 acknowledged objects were lost with it.
#[test]
fn a_preview_promises_a_zone_only_if_writes_wait_for_a_second_one() {
    let shown = |request: Value| preview("aabbcc", 1_000, request).unwrap();
    let ignored = shown(json!({"replace_after_s": 0}));
    assert_eq!(ignored["tolerates_afterwards"]["zones"], 0);
    assert!(ignored["summary"].to_string().contains("--second-zone wait"));
    let counted = shown(json!({"second_zone": "wait", "uplink_bytes_per_s": 1 << 20}));
    assert_eq!(counted["tolerates_afterwards"]["zones"], 1);
    assert_eq!(counted["summary"][1], "With this setting: Can lose 1 node or 1 zone.");
    for refused in [
        json!({"second_zone": "on"}),
        json!({"uplink_bytes_per_s": 65_535}),
        json!({"second_zone": "wait", "force": true}),
    ] {
        assert!(preview("aabbcc", 1_000, refused).is_err());
    }
}

#[test]
fn tolerance_counts_zones_and_members_that_are_down() {
    let shown = preview("abcD", 1_000, json!({"remove": ["n4"]})).unwrap();
    assert_eq!(
        shown["tolerates_meanwhile"],
        json!({"nodes": 0, "hosts": 0, "zones": 0})
    );
    assert_eq!(
        shown["tolerates_afterwards"],
        json!({"nodes": 1, "hosts": 1, "zones": 1})
    );
    let shown = preview("aabc", 1_000, json!({"drain": ["n4"]})).unwrap();
    assert_eq!(
        shown["tolerates_afterwards"],
        json!({"nodes": 1, "hosts": 1, "zones": 0})
    );
    assert_eq!(shown["warnings"], json!(["Copies will lie in 2 zones instead of 3."]));
}

#[test]
fn more_copies_move_only_their_bucket_and_need_room_and_all_members() {
    let five = json!({"copies": {"photos": 5}});
    let shown = preview("abcde", 1_000, five.clone()).unwrap();
    assert_eq!(shown["bytes"], 20_u64 << 30);
    assert_eq!(shown["buckets"][0]["tolerates_afterwards"]["nodes"], 2);
    assert_eq!(shown["tolerates_afterwards"]["nodes"], 1);
    assert_eq!(shown["warnings"], json!([]));
    assert_eq!(preview("abcde", 302, five.clone()).unwrap_err().error, "no_room");
    assert_eq!(preview("abcdE", 1_000, five).unwrap_err().error, "member_down");
}

#[test]
fn a_bucket_that_changes_with_the_members_is_counted_once() {
    // The 300 GiB of the dead member are restored, and the bucket gets a fourth copy.
    let shown = preview("abcdE", 1_000, json!({"remove": ["n5"], "copies": {"photos": 4}})).unwrap();
    assert!(
        (300..=320).contains(&(shown["bytes"].as_u64().unwrap() >> 30)),
        "{shown}"
    );
}

#[test]
fn too_few_and_too_many_copies_get_a_warning() {
    let shown = preview("abc", 1_000, json!({"copies": {"photos": 1}})).unwrap();
    assert_eq!(shown["buckets"][0]["freed_bytes"], 20_u64 << 30);
    assert_eq!(shown["tolerates_meanwhile"]["nodes"], 0);
    assert!(
        shown["warnings"][0].to_string().contains("1 copy instead of 3"),
        "{shown}"
    );
    assert_eq!(
        preview("abc", 1_000, json!({"copies": {"photos": 5}})).unwrap()["warnings"],
        json!([
            "Bucket photos: Its objects will have only 3 copies until you add nodes.",
            "Bucket photos: Requests fail unless all 3 nodes are up."
        ])
    );
}

#[test]
fn partitions_without_a_copy_are_told_from_outdated_ones() {
    let counts = |zones, dead: Value| {
        let shown = preview(zones, 1_000, json!({"remove": dead, "force": true})).unwrap();
        ["partitions_without_copy", "partitions_outdated", "partitions_at_risk"]
            .map(|field| shown[field].as_array().unwrap().len())
    };
    assert_eq!(counts("aBC", json!(["n2", "n3"])), [0, 64, 64]);
    let [without_copy, outdated, at_risk] = counts("abCDE", json!(["n3", "n4", "n5"]));
    assert!(without_copy > 0 && without_copy < outdated && at_risk < 64);
    assert_eq!(without_copy + outdated, at_risk);
}

fn edited_names(shown: &Value) -> Vec<&str> {
    let members = shown["members"].as_array().unwrap().iter();
    let edited = members.filter(|member| member["edited"] == true);
    edited.map(|member| member["name"].as_str().unwrap()).collect()
}

#[test]
fn a_host_stands_for_its_disks_unless_a_member_has_its_name() {
    let layout = layout_of_disks("x2 x2 x2");
    let shown = preview_of_disks(&layout, "", json!({"drain": ["host:c"]})).unwrap();
    assert_eq!(edited_names(&shown), ["c", "c-d2"]);
    assert_eq!(
        shown["warnings"],
        json!(["Copies will share a host: the 3 copies of an object may lie on only 2 hosts."])
    );
    let shown = preview_of_disks(&layout, "", json!({"drain": ["c"]})).unwrap();
    assert_eq!(edited_names(&shown), ["c"]);
    assert_eq!(
        shown["warnings"],
        json!(["c is only one of the 2 disks of its host. To name them all, write host:c."])
    );
    let shown = preview_of_disks(&layout, "c", json!({"remove": ["host:c"]})).unwrap();
    assert!(
        shown["warnings"][0].to_string().contains("on 2 disks of host c"),
        "{shown}"
    );
    let refusal = |request| preview_of_disks(&layout, "", request).unwrap_err().error;
    assert_eq!(refusal(json!({"drain": ["host:d"]})), "no_such_member");
    assert_eq!(refusal(json!({"add": ["host:a"]})), "wrong_role");
    assert_eq!(
        refusal(json!({"replace": [{"old": "host:a", "new": "b"}]})),
        "bad_request"
    );
}

#[test]
fn a_dead_host_is_replaced_by_the_spares_of_a_new_one() {
    let layout = layout_of_disks("x3 x3 x3")
        .with_default_code(Code::new(4, 2).unwrap())
        .unwrap();
    let replace =
        |layout: &Layout, new| preview_of_disks(layout, "b", json!({"replace": [{"old": "host:b", "new": new}]}));
    assert_eq!(replace(&layout, "").unwrap_err().error, "no_spare");
    let join = |(id, name, host)| LayoutEdit::Join(member(id, name, host, "x"), String::new());
    let change = LayoutChange {
        edits: [(10, "a-d4", "a"), (11, "new-d1", "new"), (12, "new-d2", "new")]
            .map(join)
            .into(),
        ..LayoutChange::default()
    };
    let layout = layout.changed(&change, &QuorumsInUse::new()).unwrap();
    for new in ["", "host:new"] {
        let shown = replace(&layout, new).unwrap();
        assert_eq!(edited_names(&shown), ["b", "b-d2", "b-d3", "new-d1", "new-d2"]);
        assert_eq!(shown["partitions_at_risk"], json!([]));
    }
    let warnings = preview_of_disks(&layout, "b", json!({"remove": ["b-d2"]})).unwrap()["warnings"].to_string();
    assert!(warnings.contains("wait for what is down: b and b-d3"), "{warnings}");
}

#[test]
fn adding_a_host_adds_its_spares() {
    let join = |(id, name, host)| LayoutEdit::Join(member(id, name, host, "x"), String::new());
    let change = LayoutChange {
        edits: [(7, "a-d4", "a"), (8, "new-d1", "new"), (9, "new-d2", "new")]
            .map(join)
            .into(),
        ..LayoutChange::default()
    };
    let layout = layout_of_disks("x3").changed(&change, &QuorumsInUse::new()).unwrap();
    let shown = preview_of_disks(&layout, "", json!({"add": ["host:a"]})).unwrap();
    assert_eq!(edited_names(&shown), ["a-d4"]);
    let shown = preview_of_disks(&layout, "", json!({"add": ["new"]})).unwrap();
    assert_eq!(edited_names(&shown), ["new-d1", "new-d2"]);
    let refused = preview_of_disks(&layout, "", json!({"drain": ["new"]})).unwrap_err();
    assert_eq!(refused.error, "bad_request");
    assert_eq!(shown["warnings"], json!([]));
    let summary = shown["summary"].to_string();
    assert!(
        summary.contains("for each disk") && summary.contains("lie on only 2 hosts"),
        "{summary}"
    );
}

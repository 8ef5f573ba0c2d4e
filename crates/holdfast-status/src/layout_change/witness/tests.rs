//! Tests of previews with a witness. The only bucket, `photos`, has 400 GiB of large objects and 2 GiB of records.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::{ChangePreview, PreviewedMember};
use holdfast_client::types::zones::ChangeWithZones;
use holdfast_core::layout::{CodeFacts, Layout, LayoutChange, LayoutEdit, Member, QuorumsInUse};
use holdfast_core::registry::system_settings;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::wire::request::ObjectCount;
use holdfast_store::DiskBytes;
use serde_json::{Value, json};

use super::warning_beside_witness;
use crate::layout_change::shares::StorageForm;
use crate::layout_change::tests::losses_beside;
use crate::layout_change::{
    ChangeResult, MemberSpace, PlannedChange, SharedDrives, explain_refusal, pin_request, require_room, resolve_request,
};

const PHOTOS: ObjectCount = ObjectCount {
    objects: 100,
    bytes: 400 << 30,
};
const RECORD_BYTES: u64 = 2 << 30;

/// Each word of `hosts` is a host, its number of disks and their GiB, as in `a:6:120`. The disks are called `a1`, `a2`
/// and so on, and a single one `a`. A leading `*` marks a witness, and a leading `+` before that a spare.
fn cluster(hosts: &str, found: impl FnOnce(Vec<Member>) -> Layout) -> Layout {
    let (mut serving, mut edits, mut ids) = (Vec::new(), Vec::new(), (1..).map(NodeId));
    for word in hosts.split(' ') {
        let parts = Vec::from_iter(word.trim_start_matches(['+', '*']).split(':'));
        let (host, [disks, gib]) = (parts[0], [parts[1], parts[2]].map(|part| part.parse::<u64>().unwrap()));
        for disk in 1..=disks {
            let member = Member {
                id: ids.next().unwrap(),
                name: if disks == 1 {
                    host.to_owned()
                } else {
                    format!("{host}{disk}")
                },
                host: host.to_owned(),
                zone: "z".to_owned(),
                capacity_bytes: gib << 30,
                is_witness: word.contains('*'),
            };
            if word.starts_with('+') {
                edits.push(LayoutEdit::Join(member, String::new()));
            } else {
                serving.push(member);
            }
        }
    }
    changed(&found(serving), edits)
}

fn changed(layout: &Layout, edits: Vec<LayoutEdit>) -> Layout {
    let change = LayoutChange {
        edits,
        ..LayoutChange::default()
    };
    layout.changed(&change, &QuorumsInUse::new()).unwrap()
}

fn nodes(hosts: &str) -> Layout {
    cluster(hosts, |members| Layout::new(members, 6))
}

fn disks(hosts: &str) -> Layout {
    cluster(hosts, |members| Layout::of_disks(members, 6))
}

fn photos() -> BucketSettings {
    BucketSettings {
        id: BucketId(1),
        ..system_settings(3)
    }
}

/// All members are up, except those of the host `down`.
fn preview(before: &Layout, down: &str, request: Value) -> ChangeResult<ChangePreview> {
    let up = before.members().iter().filter(|member| member.host != down);
    let (up, buckets) = (
        &BTreeSet::from_iter(up.map(|member| member.id)),
        &[("photos", photos())],
    );
    let shares = StorageForm::target(before, photos().copies()).shares(before);
    let space = |member: &Member| {
        let records = if before.witness() == Some(member.id) {
            RECORD_BYTES
        } else {
            0
        };
        let used = records + (shares.get(&member.id).unwrap_or(&0.0) * PHOTOS.bytes as f64) as u64;
        let total = member.capacity_bytes;
        MemberSpace {
            disk: Some(DiskBytes::new(used, total)),
            stored_bytes: Some(used),
            is_refilling: false,
            lacks_master_key: member.host == "keyless",
        }
    };
    let mut request: ChangeWithZones = serde_json::from_value(request).unwrap();
    pin_request(&mut request.change, before, up)?;
    let change = &resolve_request(&request, before, buckets, up, 1)?;
    let quorums = &QuorumsInUse::from([(3, 2)]);
    let next = &(before.changed(change, quorums)).map_err(|refusal| explain_refusal(&refusal, before, buckets))?;
    let planned = PlannedChange {
        before,
        change,
        next,
        buckets,
        bucket_bytes: &BTreeMap::from([(photos().id, PHOTOS.bytes)]),
        record_bytes: Some(RECORD_BYTES),
        quorums,
        code_facts: &CodeFacts::default(),
        up,
        losses: &losses_beside(next, up),
        members: &BTreeMap::from_iter(before.members().iter().map(|member| (member.id, space(member)))),
        drives: &SharedDrives::default(),
        is_moving: false,
    };
    let mut preview = planned.preview();
    planned.add_conversion(&mut preview, &request.change, &[("photos".to_owned(), PHOTOS)].into());
    if !request.change.ignore_space {
        require_room(&preview)?;
    }
    Ok(preview)
}

#[track_caller]
fn assert_says(sentences: &[String], parts: &[&str]) {
    let text = sentences.join("\n");
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}

fn member<'a>(preview: &'a ChangePreview, name: &str) -> &'a PreviewedMember {
    preview.members.iter().find(|member| member.name == name).unwrap()
}

/// One machine with 4+2 and N=5, whose disks are five sixths full, with a spare server and a spare witness.
fn growing(second_server_disk_gib: u64) -> Layout {
    cluster(&format!("a:6:120 +b:6:{second_server_disk_gib} +*w:1:20"), |members| {
        let coded = Layout::of_disks(members, 6).with_default_code(Code::new(4, 2).unwrap());
        coded.unwrap().with_raised_default()
    })
}

#[test]
fn one_machine_grows_into_two_and_a_witness() {
    let shown = preview(&growing(120), "", json!({"add": ["host:b", "w"]})).unwrap();
    assert_says(
        &shown.summary,
        &[
            "w will be the witness: it has a vote and all records",
            "with room for about 16.0 GiB of new objects.",
            "The default is lowered from 5 to 3 copies of each record",
            "with 2 copies, instead of 480.0 GiB with the code 4+2.",
            "After the move, all erasure codes are converted to 2 copies. Until that has ended, the cluster cannot",
            "Bucket photos converts from the code 4+2 to 2 copies.",
            "New buckets keep copies.",
            "The room suffices on the way",
        ],
    );
    let weaker = "2 copies instead of the code 4+2, and survive the loss of 1 disk instead of 2.";
    assert_says(&shown.warnings, &[weaker]);
    assert!(
        !shown.warnings.concat().contains("erasure auto"),
        "{:?}",
        shown.warnings
    );
    let [meanwhile, afterwards] = [shown.tolerates_meanwhile, shown.tolerates_afterwards].map(Option::unwrap);
    assert_eq!([meanwhile.hosts, afterwards.hosts, afterwards.nodes], [0, 1, 1]);
    let witness = member(&shown, "w");
    assert_eq!((witness.share, witness.receives_bytes), (0.0, RECORD_BYTES));
    assert!(shown.balance < 1.2, "{}", shown.balance);
    assert_eq!(shown.erasure.unwrap().default_erasure, "off");
}

#[test]
fn growing_needs_room_for_the_conversion_after_the_move() {
    // Each new disk gets 50 GiB of fragments, and ends with 67 GiB of copies. In between it holds some of both.
    let refusal = preview(&growing(72), "", json!({"add": ["host:b", "w"]})).unwrap_err();
    assert_eq!(refusal.error, "no_room");
    let shown = preview(&growing(72), "", json!({"add": ["host:b", "w"], "ignore_space": true})).unwrap();
    assert_says(&shown.summary, &["The room does not suffice on the way, on b"]);
    assert_says(&shown.warnings, &["With 2 copies, ", "of 1.1 TiB cannot be used"]);
}

#[test]
fn a_new_witness_gets_only_the_records_and_needs_room_for_them() {
    let replace = |spare: &str| {
        let layout = nodes(&format!("a:1:1000 b:1:1000 *w:1:20 {spare}"));
        preview(&layout, "w", json!({"replace": [{"old": "w", "new": ""}]}))
    };
    let shown = replace("+*v:1:20").unwrap();
    assert_eq!([shown.bytes, member(&shown, "v").receives_bytes], [RECORD_BYTES; 2]);
    assert_says(
        &shown.summary,
        &["v will be the witness", "Usable space stays about 1000.0 GiB"],
    );
    assert!(!shown.summary.concat().contains("zone") && !shown.warnings.concat().contains("master key"));
    assert_says(
        &replace("+*keyless:1:20").unwrap().warnings,
        &["The master key is wrong or missing on keyless"],
    );
    assert!(shown.erasure.is_none());
    assert_eq!(replace("+*v:1:2").unwrap_err().error, "no_room");
    let refusal = replace("+c:1:1000").unwrap_err();
    assert_eq!(refusal.message, "no spare witness is up that could replace w");
}

#[test]
fn a_witness_becomes_a_full_member_and_the_reverse() {
    let set = |hosts, witness: bool| preview(&nodes(hosts), "", json!({"set": [{"member": "w", "witness": witness}]}));
    let shown = set("a:1:1000 b:1:1000 *w:1:500", false).unwrap();
    assert_says(
        &shown.summary,
        &[
            "w becomes a full member",
            "Usable space: about 500.0 GiB with 3 copies, instead of 1000.0 GiB with 2 copies.",
        ],
    );
    let promoted = member(&shown, "w");
    assert_eq!(
        (promoted.share_before, promoted.share, promoted.edited),
        (0.0, 1.0, true)
    );
    assert_eq!(shown.bytes, PHOTOS.bytes);
    assert_eq!(set("a:1:1000 b:1:1000 *w:1:20", false).unwrap_err().error, "no_room");

    let shown = set("a:1:1000 b:1:1000 w:1:500", true).unwrap();
    assert_says(&shown.summary, &["w becomes the witness", "No node gets new data."]);
    assert_eq!(
        shown.warnings,
        ["Large objects will have 2 copies instead of 3 copies, and survive the loss of 1 node instead of 2."]
    );
}

#[test]
fn a_member_that_its_code_needs_cannot_become_the_witness() {
    let layout = cluster("a:1:1000 b:1:1000 w:1:1000", |members| {
        let code = Code::new(2, 1).unwrap();
        Layout::new(members, 6).with_default_code(code).unwrap()
    });
    let refused = preview(&layout, "", json!({"set": [{"member": "w", "witness": true}]})).unwrap_err();
    assert!(format!("{refused:?}").contains("needs 3 nodes, one for each fragment, and only 2 would be left"));
}

#[test]
fn a_flaw_of_the_shape_gets_a_warning_when_it_appears() {
    let warnings = |layout: &Layout, request| preview(layout, "", request).unwrap().warnings;
    let two_servers = "a:2:1000 b:2:1000 +*w:1:20";
    let healthy = warnings(&disks(two_servers), json!({"add": ["w"]}));
    assert_eq!(healthy.len(), 1, "only the lost third copy: {healthy:?}");

    let beside_server = disks("a:2:1000 b:2:1000 +*a:1:20");
    let shares = "The witness a shares the host a with a server";
    assert_says(&warnings(&beside_server, json!({"add": ["a"]})), &[shares]);
    let settled = changed(&beside_server, vec![LayoutEdit::Add(NodeId(5))]).converted();
    assert_eq!(warnings(&settled, json!({"replace_after_s": 0})), [""; 0]);

    let one_host = "Both copies of a large object will lie on the host a";
    assert_says(
        &warnings(&disks("a:3:1000 +*w:1:20"), json!({"add": ["w"]})),
        &[one_host],
    );
    let third = warnings(&nodes("a:1:1000 b:1:1000 *w:1:20 +c:1:1000"), json!({"add": ["c"]}));
    assert_says(&third, &["3 servers need no witness", "`holdfast cluster drain w`"]);
}

#[test]
fn a_bucket_gets_no_more_copies_beside_a_witness() {
    let shown = preview(
        &disks("a:3:1000 b:3:1000 *w:1:20"),
        "",
        json!({"copies": {"photos": 5}}),
    )
    .unwrap();
    assert_eq!(
        shown.warnings,
        [
            "Bucket photos: Beside a witness, records get only 3 of their 5 copies. Requests fail unless all 3 \
             machines are up. Run `holdfast cluster copies BUCKET 3`."
        ]
    );
    assert_eq!((shown.bytes, shown.buckets[0].added_bytes), (0, Some(0)));
    assert_eq!(warning_beside_witness(photos()), None);
    let two_copies = warning_beside_witness(BucketSettings { n: 2, ..photos() });
    assert!(
        two_copies
            .unwrap()
            .contains("only a bucket with 3 copies can lose any machine")
    );
    assert_eq!(
        warning_beside_witness(BucketSettings { w: 3, ..photos() }).unwrap(),
        "Writes fail unless all 3 machines are up."
    );
}

#[test]
fn single_copies_are_accepted_only_for_a_server_that_is_down() {
    let (layout, request) = (
        disks("a:2:1000 b:2:1000 *w:1:20"),
        json!({"accept_single_copies": ["host:b"]}),
    );
    let shown = preview(&layout, "b", request.clone()).unwrap();
    assert_eq!(
        shown.summary,
        ["The witness stops standing in for 2 disks of host b. Writes go on, and get a second copy later."]
    );
    assert_says(
        &shown.warnings,
        &[
            "will have only 1 copy for as long as 2 disks of host b",
            "they are lost",
        ],
    );
    assert_eq!(preview(&layout, "", request).unwrap_err().error, "member_up");
}

#[test]
fn a_lost_server_is_removed_together_with_the_witness() {
    let layout = nodes("a:1:1000 b:1:1000 *w:1:20");
    let refusal = preview(&layout, "b", json!({"remove": ["b"]})).unwrap_err();
    assert!(refusal.what_to_do.contains("remove DEAD_SERVER --drain WITNESS"));
    let shown = preview(&layout, "b", json!({"remove": ["b"], "drain": ["w"]})).unwrap();
    assert!(shown.partitions_at_risk.is_empty());
    assert_says(
        &shown.warnings,
        &[
            "Objects will have 1 copy instead of 2.",
            "Without its witness, the cluster cannot afford to lose a host.",
        ],
    );
}

#[test]
fn each_misfit_is_explained_with_a_next_step() {
    let shape = disks("a:6:1000 b:6:1000 *w:1:20 +*v:1:20");
    let (single, two) = (nodes("a:1:1000 +*w:1:20"), disks("a:6:1000 b:6:1000 +*w:1:20"));
    let joining = changed(&two, vec![LayoutEdit::Add(NodeId(13))]);
    for (layout, request, why, advice) in [
        (&shape, json!({"add": ["v"]}), "at most one", "replace OLD NEW"),
        (
            &single,
            json!({"add": ["w"]}),
            "needs two servers",
            "add SERVER WITNESS",
        ),
        (
            &shape,
            json!({"default_erasure": "4+2"}),
            "no erasure code",
            "drain WITNESS",
        ),
        (
            &shape,
            json!({"erasure": {"photos": "4+2"}}),
            "no erasure code",
            "drain WITNESS",
        ),
        (
            &joining,
            json!({"default_erasure": "4+2"}),
            "no erasure code",
            "drain WITNESS",
        ),
        (&shape, json!({"copies": {"*": 5}}), "default stays 3", "drain WITNESS"),
        (
            &two,
            json!({"accept_single_copies": ["host:b"]}),
            "beside a witness",
            "holdfast recover",
        ),
    ] {
        let down = request.get("accept_single_copies").map_or("", |_| "b");
        let refusal = preview(layout, down, request).unwrap_err();
        assert_eq!(refusal.error, "witness_misfit", "{refusal:?}");
        assert!(
            refusal.message.contains(why) && refusal.what_to_do.contains(advice),
            "{refusal:?}"
        );
    }
}

#[test]
fn auto_says_why_there_is_no_code() {
    let shown = preview(
        &disks("a:6:1000 b:6:1000 *w:1:20"),
        "",
        json!({"default_erasure": "auto"}),
    )
    .unwrap();
    assert_says(
        &shown.summary,
        &["`auto` keeps copies: beside a witness, each of the two servers needs a whole copy"],
    );
    assert!(shown.erasure.unwrap().changes_nothing);
}

//! Holds all that is said about losses to `tests/golden/losses.txt`, so that a change of the calculation shows as a diff.

use std::fmt::Write;

use holdfast_core::layout::CodeFacts;

use super::*;
use crate::layout_change::{protection_text, stop_warning, tolerances};

const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo test -p holdfast-status --lib golden";

fn shapes() -> Vec<(&'static str, Story)> {
    let disks = |count, each| Story {
        disks_per_host: Some(each),
        ..Story::of(count).bucket("photos", 3, true)
    };
    let coded = |story| Story {
        code: Code::new(4, 2),
        has_raised_default: true,
        ..story
    };
    let changing = |story, edit| Story {
        edit: Some(edit),
        ..story
    };
    let mut witness = disks(3, 1);
    witness.member(3).is_witness = true;
    let mut zones = disks(6, 1);
    for member in &mut zones.view.members {
        member.zone = (member.id.0 % 3).to_string();
    }
    let moving = Story {
        is_settled: true,
        ..changing(disks(6, 2), LayoutEdit::Drain(NodeId(6)))
    };
    vec![
        ("three nodes", Story::of(3).bucket("photos", 3, true)),
        (
            "five nodes",
            Story::of(5).bucket("five", 5, true).bucket("strict", 3, false),
        ),
        ("two servers and a witness", witness),
        ("a mirror", disks(2, 2)),
        ("six disks, 4+2", coded(disks(6, 6))),
        ("three hosts of two disks", disks(6, 2)),
        ("three hosts of two disks, 4+2", coded(disks(6, 2))),
        ("three zones", zones),
        ("a drain", changing(disks(6, 2), LayoutEdit::Drain(NodeId(6)))),
        ("moving chunks", moving),
        (
            "a drain, 4+2",
            changing(coded(disks(8, 2)), LayoutEdit::Drain(NodeId(8))),
        ),
    ]
}

fn describe(story: &Story, page: &mut String) -> std::fmt::Result {
    let (summary, layout) = (story.judge(), story.layout());
    writeln!(page, "status: {}", summary.sentence)?;
    if let Some(found) = &summary.diagnosis {
        writeln!(page, "risk: {}", found.risk)?;
    }
    writeln!(page, "budget: {}", protection_text(&summary.protection.unwrap()))?;
    let facts = CodeFacts {
        buckets: story.buckets.iter().map(|(_, row)| *row).collect(),
        ..CodeFacts::default()
    };
    let warning = stop_warning(&layout, &facts, &summary.losses, &[NodeId(1)]);
    writeln!(page, "stopping node-1: {}", warning.unwrap_or_default())?;
    let figures = tolerances(&layout, &story.buckets, &summary.losses);
    let figures = figures.map(|one| one.map(|one| (one.nodes, one.hosts, one.zones)));
    let quorums = facts.buckets.iter().map(|row| (row.n, row.w)).collect();
    let at_risk = layout.at_risk_with(&Vec::from_iter(summary.losses.down), &quorums, &facts);
    writeln!(page, "preview: {figures:?}, {} partitions at risk", at_risk.len())
}

#[test]
fn what_is_said_about_losses_equals_the_golden_file() {
    let mut page = String::new();
    for down in [&[][..], &[2], &[2, 3], &[3, 4], &[2, 3, 5]] {
        for (name, mut story) in shapes() {
            if down.iter().any(|number| *number > story.view.members.len()) {
                continue;
            }
            for number in down {
                story = story.down(*number, 600);
            }
            writeln!(page, "\n# {name}; down: {down:?}").unwrap();
            describe(&story, &mut page).unwrap();
            if down.is_empty() {
                let layout = story.layout();
                let (copies, auto) = (layout.survival_of_copies(3), layout.auto_code(3, 2));
                let coded = story.code.map(|code| layout.survival_of(code));
                writeln!(page, "copies: {copies:?}, coded: {coded:?}, auto: {auto:?}").unwrap();
            }
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/losses.txt");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap();
    for (said, expected) in page.lines().zip(golden.lines()) {
        assert_eq!(said, expected, "if that is right, run: {UPDATE_COMMAND}");
    }
    assert_eq!(page.len(), golden.len(), "if that is right, run: {UPDATE_COMMAND}");
}

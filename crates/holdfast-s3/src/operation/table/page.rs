//! Makes the table in docs/reference/s3.md, and fails when that page is out of date.

use super::OperationRow;
use super::rows::{ALGORITHM, CHECKSUMS, EXPECTED_OWNER, HABITS, MISSING_FEATURES, ROWS, WITHOUT_EFFECT};
use crate::encoding::name_list::lists;
use crate::request::parameters::SUB_RESOURCES;

const BEGIN: &str = "<!-- table begins -->\n";
const END: &str = "<!-- table ends -->";

/// Lists that many rows share. The page spells each out once, and the rows name it.
/// `tests/clients/s3_operations.py` expands the names again.
const NAMED_LISTS: [(&str, &str); 2] = [("checksums", CHECKSUMS), ("checksum algorithm", ALGORITHM)];

fn quoted(list: &str) -> impl Iterator<Item = String> {
    list.split_ascii_whitespace().map(|name| format!("`{name}`"))
}

fn cell(lists: &[&str]) -> String {
    let mut items = Vec::new();
    for list in lists {
        match NAMED_LISTS.iter().find(|(_, named)| named == list) {
            Some((name, _)) => items.push(format!("*{name}*")),
            None => items.extend(quoted(list)),
        }
    }
    items.join(", ")
}

fn cells(row: &OperationRow) -> String {
    let selectors = row.selectors.split(' ').filter(|name| !lists(SUB_RESOURCES, name, ""));
    let kept: Vec<&str> = selectors.chain(row.kept.iter().copied()).collect();
    [cell(&kept), cell(row.without_effect), cell(&[row.refused])].join(" | ")
}

#[test]
fn the_manual_shows_the_table() {
    let mut table = "| operation | kept | without effect | refused |\n|---|---|---|---|\n".to_owned();
    table += &format!(
        "| every operation | `{EXPECTED_OWNER}` | {} | {} |\n",
        cell(&[WITHOUT_EFFECT]),
        cell(&[&MISSING_FEATURES.replace(EXPECTED_OWNER, "")])
    );
    for (methods, inputs) in HABITS {
        table += &format!("| every {} |  | {} |  |\n", methods.replace(' ', ", "), cell(&[inputs]));
    }
    for alike in ROWS.chunk_by(|a, b| cells(a) == cells(b)) {
        let names: Vec<&str> = alike.iter().map(|row| row.name).collect();
        table += &format!("| {} | {} |\n", cell(&names), cells(&alike[0]));
    }
    table += "\n";
    for (name, list) in NAMED_LISTS {
        table += &format!("- *{name}*: {}\n", quoted(list).collect::<Vec<_>>().join(", "));
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/s3.md");
    let page = std::fs::read_to_string(path).unwrap();
    let made = [
        page.split_once(BEGIN).unwrap().0,
        BEGIN,
        &table,
        END,
        page.split_once(END).unwrap().1,
    ]
    .concat();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, made).unwrap();
    } else {
        assert!(
            page == made,
            "docs/reference/s3.md is out of date: run `UPDATE_DOCS=1 cargo test -p holdfast-s3 manual`"
        );
    }
}

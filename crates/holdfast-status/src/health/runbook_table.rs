//! Generates the table of findings in `docs/operate/runbook.md`, and fails when the page is out of date.

use std::path::Path;

use holdfast_client::types::cluster::HealthVerdict;

use super::finding::FindingKind;

const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo test -p holdfast-status --lib runbook_table";
const BEGIN: &str = "<!-- generated: findings -->";
const END: &str = "<!-- end -->";
const HEAD: &str = "| kind | level | exit code | it means | do |\n|---|---|---|---|---|\n";

fn row(kind: FindingKind) -> String {
    // `holdfast cluster status` ends with these codes.
    let exit_code = match kind.verdict() {
        HealthVerdict::Ok => 0,
        HealthVerdict::DataLoss => 1,
        HealthVerdict::Degraded | HealthVerdict::Unknown => 4,
    };
    let (name, level, meaning, advice) = (kind.name(), kind.level().name(), kind.meaning(), kind.advice().text());
    format!("| `{name}` | {level} | {exit_code} | {meaning} | {advice} |\n")
}

#[test]
fn the_runbook_has_the_current_table_of_findings() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operate/runbook.md");
    let written = std::fs::read_to_string(&path).expect("the runbook can be read");
    let (before, rest) = written.split_once(BEGIN).expect("a mark precedes the table");
    let (_, after) = rest.split_once(END).expect("a mark follows the table");
    let rows = String::from_iter(FindingKind::ALL.iter().copied().map(row));
    let page = format!("{before}{BEGIN}\n\n{HEAD}{rows}\n{END}{after}");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, page).expect("the runbook can be written");
        return;
    }
    assert!(
        written == page,
        "docs/operate/runbook.md is out of date. Make it again with: {UPDATE_COMMAND}"
    );
}

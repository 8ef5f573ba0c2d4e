//! Only the checkers of the simulator judge, so that a reader finds every judgement in one folder.

use super::Finding;
use super::tree::SourceTree;

const SIMULATOR: &str = "crates/holdfast-sim/src/";
/// The monitor defines the methods, and a run reports its own timeouts.
const JUDGES: [&str; 3] = ["checkers/", "monitor.rs", "run.rs"];
/// The methods of `Monitor` that can report a broken promise.
const METHODS: [&str; 4] = ["judge", "report", "report_unless", "violated"];

pub fn judgements_outside_the_checkers(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        let path = file.path.strip_prefix(SIMULATOR);
        let may_judge = path.is_none_or(|path| JUDGES.iter().any(|judge| path.starts_with(judge)));
        if may_judge || source.lines_with_word("Monitor").is_empty() {
            continue;
        }
        let lines = Vec::from_iter(file.text.lines());
        for method in METHODS {
            let call = format!(".{method}(");
            let calls = source.lines_with_word(method).into_iter();
            let calls = calls.filter(|line| lines[line - 1].contains(&call) && !source.in_test(*line));
            let what =
                format!("`{method}` judges the nodes: move the check to {SIMULATOR}checkers, and call it from here");
            findings.extend(calls.map(|line| Finding::new(&file.path, line, &what)));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checkers_report_to_the_monitor() {
        let text = "fn step(monitor: &mut Monitor) {\n    let report = 1;\n    monitor.report(0, promise, None);\n}\n";
        let tree = SourceTree::planted(&[
            ("crates/holdfast-sim/src/checkers/steps.rs", text),
            ("crates/holdfast-sim/src/world/disk.rs", text),
            ("crates/holdfast-node/src/lib.rs", text),
        ]);
        let findings = judgements_outside_the_checkers(&tree);
        let places = Vec::from_iter(findings.iter().map(|finding| (finding.path.as_str(), finding.line)));
        assert_eq!(places, [("crates/holdfast-sim/src/world/disk.rs", 3)]);
    }
}

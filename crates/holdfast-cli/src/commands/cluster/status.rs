//! `cluster status`: three lines on what broke, or with `--details` every finding, waiting comparison and disk.

use std::collections::BTreeSet;

use holdfast_client::field;
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::cluster::{ClusterJson, FindingJson, HealthVerdict, MemberJson};
use holdfast_client::types::recovery::{ClusterGuidance, Diagnosis};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::{Printer, escape_control};
use serde_json::json;

use crate::commands::cluster::disk_table::disk_table;

/// Limits the comparisons in the details, because every member of a large cluster wants some after a start.
const COMPARISONS_MAX: usize = 20;

/// Prints the health that the node reports. Computing it here could contradict the console and the alerts.
pub(super) async fn run(rest: &RestArgs, details: bool, json: bool) -> Result<(), Failure> {
    print(&rest.client()?.cluster().await?, details, None, json)
}

/// Prints the status, and fails if that calls for an exit code. `action` replaces the text of the line `Do`.
pub(super) fn print(
    cluster: &RestAnswer<ClusterJson>,
    details: bool,
    action: Option<&str>,
    json: bool,
) -> Result<(), Failure> {
    let is_gateway = cluster.role == "gateway";
    let absent = cluster.members.iter().filter(|member| !is_gateway && !member.up);
    let (planned, down): (Vec<&MemberJson>, Vec<&MemberJson>) = absent.partition(|member| member.maintenance);
    let down: Vec<_> = down.into_iter().map(|member| &member.name).collect();
    let mut out = Printer::new(json);
    out.lines(status_text(cluster, details, action), || {
        if is_gateway {
            return cluster.json().clone();
        }
        let mut summary = json!({
            "nodes": cluster.members.len(), "down": down, "maintenance": planned.len(), "status": cluster.sentence,
            "headline": field!(cluster.headline).json(), "level": field!(cluster.level).json(),
            "verdict": field!(cluster.verdict).json(), "findings": field!(cluster.findings).json(),
            "unsafe_no_sync": field!(cluster.unsafe_no_sync).json(), "forgetting": field!(cluster.forgetting).json(),
            "backup": field!(cluster.backup).json(), "diagnosis": cluster.json()["diagnosis"],
            "tips": cluster.json()["tips"], "drives": cluster.json()["drives"],
            "protection": cluster.json()["protection"], "comparisons": cluster.json()["comparisons"],
            "comparisons_unlisted": cluster.json()["comparisons_unlisted"],
        });
        if cluster.members_are_disks || !cluster.idle_disks.is_empty() {
            for name in ["members_are_disks", "idle_disks", "tolerance"] {
                summary[name] = cluster.json()[name].clone();
            }
        }
        summary
    })?;
    out.finish()?;
    let is_alarm = cluster.level == "alarm";
    let exit = match field!(cluster.verdict).if_sent() {
        Some(HealthVerdict::Ok) => return Ok(()),
        Some(HealthVerdict::DataLoss) => Exit::Failed,
        Some(HealthVerdict::Degraded | HealthVerdict::Unknown) => Exit::Unavailable,
        // A server of the first release gives no verdict, so its level and its down members set the exit code.
        None if !down.is_empty() || (is_gateway && is_alarm) => Exit::Unavailable,
        None if is_alarm => Exit::Failed,
        None => return Ok(()),
    };
    if !json {
        return Err(Failure::already_reported(exit));
    }
    let failure = match cluster.findings.first() {
        Some(worst) => Failure::new(&worst.message, &worst.what_to_do),
        None => Failure::new(&cluster.sentence, "see `holdfast cluster members`"),
    };
    let diagnosis = guidance_of(cluster).and_then(|guidance| guidance.diagnosis);
    Err(with_advice_of(diagnosis.as_ref(), failure).exit(exit))
}

/// Gives a failure the status's advice, so that no command contradicts the line `Do`.
pub(super) fn with_advice_of(diagnosis: Option<&Diagnosis>, failure: Failure) -> Failure {
    match diagnosis {
        None => failure,
        // A node before release 0.6.0 sends only the sentence.
        Some(found) if found.next.ways.is_empty() => failure.with_advice(&found.action),
        Some(found) => failure.with_steps(found.next.clone()),
    }
}

/// The diagnosis and tips in a cluster's status, or `None` from a node of a release before 0.4.0.
pub(super) fn guidance_of(cluster: &RestAnswer<ClusterJson>) -> Option<ClusterGuidance> {
    cluster.json().get("diagnosis")?;
    Some(
        RestAnswer::<ClusterGuidance>::from_json(cluster.json().clone())
            .ok()?
            .into_typed(),
    )
}

pub(super) fn status_text(cluster: &RestAnswer<ClusterJson>, details: bool, action: Option<&str>) -> String {
    let guidance = guidance_of(cluster);
    let details = details || guidance.is_none();
    let (guidance, mut lines) = (guidance.unwrap_or_default(), Vec::new());
    if let Some(found) = &guidance.diagnosis {
        lines.push(format!("Problem: {}", found.problem));
        lines.push(format!("Risk:    {}", found.risk));
        lines.push(format!("Do:      {}", action.unwrap_or(&found.action)));
        if details {
            lines.push(String::new());
        } else {
            lines.extend(found.others.iter().map(|other| format!("Also:    {}", other.message)));
        }
    }
    if details || guidance.diagnosis.is_none() {
        lines.push(field!(cluster.headline).if_sent().unwrap_or(&cluster.sentence).clone());
        if details {
            lines.extend(finding_lines(cluster));
        }
        lines.extend(cluster.tolerance.clone());
    }
    if details || cluster.verdict == HealthVerdict::Ok {
        lines.extend(cluster.backup.as_ref().map(|backup| backup.message.clone()));
    }
    if details {
        lines.extend(comparison_lines(&guidance));
    }
    lines.extend(guidance.tips.iter().map(|tip| format!("Tip: {tip}")));
    let is_shown = |finding: &FindingJson| lines.iter().any(|line| line.contains(&finding.message));
    let has_others = guidance
        .diagnosis
        .as_ref()
        .is_some_and(|found| !found.others.is_empty());
    if !details && (has_others || !cluster.findings.iter().all(is_shown)) {
        lines.push("Add --details for more.".to_owned());
    }
    let text = Vec::from_iter(lines.iter().map(|line| escape_control(line))).join("\n");
    if details && cluster.members_are_disks {
        return format!("{text}\n\n{}", disk_table(cluster, &guidance.drives));
    }
    text
}

/// The lines of all findings with their advice. Advice that several findings share is printed once.
fn finding_lines(cluster: &RestAnswer<ClusterJson>) -> Vec<String> {
    let (mut lines, mut given) = (Vec::new(), BTreeSet::new());
    for finding in &cluster.findings {
        // Omits the message for the first release, which has no headline, and whose sentence holds all messages.
        lines.extend(
            field!(cluster.headline)
                .if_sent()
                .map(|_| format!("- {}", finding.message)),
        );
        lines.extend((given.insert(&finding.what_to_do)).then(|| format!("  do: {}", finding.what_to_do)));
    }
    lines
}

fn comparison_lines(guidance: &ClusterGuidance) -> Vec<String> {
    let shown = guidance.comparisons.iter().take(COMPARISONS_MAX);
    let mut lines = Vec::from_iter(shown.map(|comparison| format!("- {}", comparison.message)));
    let hidden_count = (guidance.comparisons.len() - lines.len()) as u64;
    let further_count = hidden_count.saturating_add(guidance.comparisons_unlisted);
    lines.extend((further_count > 0).then(|| format!("- {further_count} not shown.")));
    if !lines.is_empty() {
        lines.insert(0, "Comparisons:".to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_node_gives_a_headline_and_a_list() {
        let shown = |answer: &serde_json::Value| {
            status_text(&RestAnswer::from_json(answer.clone()).expect("readable"), false, None)
        };
        let finding = |message| json!({ "message": message, "what_to_do": "start b" });
        let mut answer = json!({ "sentence": "One. Two.", "findings": [finding("One."), finding("Two.")] });
        assert_eq!(shown(&answer), "One. Two.\n  do: start b");
        answer["headline"] = "Head.".into();
        assert_eq!(shown(&answer), "Head.\n- One.\n  do: start b\n- Two.");
    }

    #[test]
    fn findings_need_the_flag_once_the_node_has_a_diagnosis() {
        let diagnosis = json!({ "problem": "A\nB.", "risk": "C.", "action": "D." });
        let answer = json!({ "headline": "Head.", "findings": [{ "message": "One." }], "diagnosis": diagnosis });
        let cluster = RestAnswer::from_json(answer).expect("readable");
        assert_eq!(
            status_text(&cluster, false, None),
            "Problem: A\\x0aB.\nRisk:    C.\nDo:      D.\nAdd --details for more."
        );
        assert!(status_text(&cluster, true, None).contains("D.\n\nHead.\n- One."));
    }

    #[test]
    fn only_the_details_list_comparisons() {
        let comparison = json!({
            "node": "1", "member": "2", "data": "chunks", "reason": "catch_up", "state": "running", "message": "One.",
        });
        let answer =
            json!({ "headline": "Head.", "diagnosis": null, "comparisons": [comparison], "comparisons_unlisted": 2 });
        let cluster = RestAnswer::from_json(answer).expect("readable");
        assert_eq!(status_text(&cluster, false, None), "Head.");
        assert_eq!(
            status_text(&cluster, true, None),
            "Head.\nComparisons:\n- One.\n- 2 not shown."
        );
    }

    #[test]
    fn a_green_status_names_the_flag_only_if_it_hides_a_finding() {
        for (tip, is_hidden) in [("One. Do that.", false), ("Two.", true)] {
            let answer =
                json!({ "headline": "Head.", "findings": [{ "message": "One." }], "diagnosis": null, "tips": [tip] });
            let text = status_text(&RestAnswer::from_json(answer).expect("readable"), false, None);
            assert_eq!(text.contains("--details"), is_hidden, "{text}");
        }
    }
}

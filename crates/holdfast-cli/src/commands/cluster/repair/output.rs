//! Describes a repair: a line for each node, and in the end a sentence about what was checked,
//! damaged, different and healed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use holdfast_client::field;
use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_client::types::cluster::{ClusterJson, MemberJson};
use holdfast_client::types::repair::{HealedJson, Repair, UnhealedKey};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::wording::amount;
use serde_json::{Value, json};

use crate::commands::cluster::repair::lost::{object_check, path_of};
use crate::commands::cluster::repair::{RepairState, RepairingNode};

/// Limits how many unhealed keys the summary names.
const NAMED_MAX: usize = 5;

/// Why a node was skipped by a repair, or its result is not known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SkipReason {
    Down,
    Refused(String),
    /// Another node answers at the member's address.
    Elsewhere,
    /// The node restarted, and no longer knows of the repair.
    Restarted,
    /// The node stopped answering during the repair.
    Lost,
}

impl SkipReason {
    /// The reason as one word, for JSON output.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Refused(_) => "refused",
            Self::Elsewhere => "elsewhere",
            Self::Restarted => "restarted",
            Self::Lost => "lost",
        }
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down => f.write_str("cannot be reached, and was left out"),
            Self::Refused(why) => write!(f, "was left out: {why}"),
            Self::Elsewhere => f.write_str("was left out: another node answers at its address"),
            Self::Restarted => f.write_str("was restarted before its repair had ended"),
            Self::Lost => f.write_str("stopped answering; whether its repair has ended is not known"),
        }
    }
}

pub struct RepairSummary {
    pub sentence: String,
    /// The repair's summary as JSON.
    pub total: Value,
    /// The failure with which the command exits, or `None` if everything was checked and is in order.
    pub failure: Option<Failure>,
}

pub fn node_line(member: &RepairingNode) -> String {
    let name = &member.name;
    match (&member.state, member.report()) {
        (RepairState::Skipped(why), _) => format!("{name}  {why}"),
        (_, None) => name.clone(),
        (RepairState::Running, Some(report)) => {
            format!(
                "{name}  {:3.0} %  {}{}",
                report.percent,
                stage_text(&report),
                findings_text(&report)
            )
        }
        (RepairState::Over, Some(report)) => {
            format!("{name}  checked {}{}", checked_text(&report), findings_text(&report))
        }
    }
}

fn stage_text(report: &Repair) -> String {
    let records = format!("{} of {} records", report.records.done, report.records.all);
    let chunks = format!("{} of {} chunks", report.chunks.done, report.chunks.all);
    let (checked, lost) = report
        .objects
        .as_ref()
        .map_or((0, 0), |check| (check.checked, check.lost));
    match &*report.stage {
        "starting" => "is starting, and still reads its disk".to_owned(),
        "counting" => "counts its data".to_owned(),
        "records" => format!("reads records: {records}"),
        "chunks" => format!(
            "reads chunks: {chunks}, {} of {}",
            show_bytes(report.bytes.done),
            show_bytes(report.bytes.all)
        ),
        "members" => comparing_text(report),
        "healing" => "waits for damaged copies to be healed".to_owned(),
        "objects" => format!("checks all objects: {checked} checked, {lost} lost"),
        _ => "is nearly done".to_owned(),
    }
}

fn comparing_text(report: &Repair) -> String {
    let in_state = |state: &'static str| {
        let members = report.members.iter().filter(move |compared| compared.state == state);
        members.map(|compared| compared.member.name.as_str())
    };
    let down: Vec<&str> = in_state("down").collect();
    match in_state("comparing").next() {
        Some(name) => format!("compares with {name}"),
        None if !down.is_empty() => format!("waits for {}, which it cannot reach", down.join(", ")),
        None => "compares with the others".to_owned(),
    }
}

fn checked_text(report: &Repair) -> String {
    format!(
        "{} records and {} chunks ({})",
        report.records.done,
        report.chunks.done,
        show_bytes(report.bytes.done)
    )
}

/// Formats a node's counts of damaged, different and healed items as a suffix. Empty if it found nothing.
fn findings_text(report: &Repair) -> String {
    let HealedJson { records, chunks, sent } = report.healed;
    let counts = [
        (report.damaged, "damaged"),
        (report.differences, "different"),
        (records + chunks + sent, "healed"),
        (report.unhealed.count, "not healed"),
    ];
    let texts: Vec<String> = counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    if texts.is_empty() {
        String::new()
    } else {
        format!("; {}", texts.join(", "))
    }
}

/// What the cluster's status adds to the reports of a repair.
#[derive(Default)]
pub struct RepairContext {
    pub members_are_disks: bool,
    /// The full disks, which cannot take what the repair finds missing.
    pub full: Vec<String>,
    /// Which further failures the cluster can tolerate now, in sentences.
    pub tolerance: String,
    /// The failure with which the command ends because of the master key, unless data are lost or unhealed.
    pub key_failure: Option<Failure>,
}

impl RepairContext {
    pub fn of(cluster: &ClusterJson) -> Self {
        let place = |member: &MemberJson| match member.path.as_ref().filter(|_| cluster.members_are_disks) {
            Some(path) => format!("{}:{path}", member.host),
            None => member.name.clone(),
        };
        let full = cluster.members.iter().filter(|member| member.up && member.disk_full);
        Self {
            members_are_disks: cluster.members_are_disks,
            full: full.map(place).collect(),
            tolerance: cluster.tolerance.clone().unwrap_or_default(),
            key_failure: None,
        }
    }

    fn full_disks_text(&self) -> Option<String> {
        let text = format!(
            " No room is left on {}, so objects written since then lack their copy or fragment there. {}",
            self.full.join(", "),
            self.tolerance
        );
        (!self.full.is_empty()).then(|| text.trim_end().to_owned())
    }
}

pub fn summarize(members: &[RepairingNode], context: &RepairContext) -> RepairSummary {
    let over = members
        .iter()
        .filter(|member| member.state == RepairState::Over)
        .count();
    let reports = || members.iter().filter_map(RepairingNode::report);
    let sum = |of: fn(&Repair) -> u64| -> u64 { reports().map(|report| of(&report)).sum() };
    let (records, chunks) = (sum(|of| of.records.done), sum(|of| of.chunks.done));
    let (bytes, unhealed) = (sum(|of| of.bytes.done), sum(|of| of.unhealed.count));
    let (damaged, differences) = (sum(|of| of.damaged), sum(|of| of.differences));
    let healed = [
        sum(|of| of.healed.records),
        sum(|of| of.healed.chunks),
        sum(|of| of.healed.sent),
    ];
    let check = object_check(members);
    let [checked, unchecked, lost] = check.map_or([0; 3], |check| [check.checked, check.unchecked, check.lost]);
    let lost_keys: Vec<String> = check.iter().flat_map(|check| &check.lost_keys).map(path_of).collect();
    let mut skipped = skipped_sentences(members);
    let is_all_compared = skipped.is_empty();
    if unchecked > 0 {
        skipped.push(format!(
            "{unchecked} objects or buckets could not be checked for lost data"
        ));
    } else if check.is_none() && reports().any(|report| field!(report.objects).if_sent().is_some()) {
        // Says so only if a node sends `objects`, because release 0.2.0 has neither the check nor the field.
        skipped.push("The objects were not checked for lost data".to_owned());
    }
    let nodes = amount(over as u64, if context.members_are_disks { "disk" } else { "node" });
    let mut sentence = format!(
        "Checked {records} records and {chunks} chunks ({}) on {nodes}: ",
        show_bytes(bytes)
    );
    sentence.push_str(&match (damaged, differences) {
        (0, 0) if lost > 0 => "the stored copies are intact and equal.".to_owned(),
        (0, 0) => "nothing was damaged, nothing differed.".to_owned(),
        _ => format!(
            "{damaged} damaged, {differences} different, {} healed.",
            healed.iter().sum::<u64>()
        ),
    });
    let keys = unhealed_keys(members);
    if unhealed > 0 {
        let named: Vec<&str> = keys.iter().take(NAMED_MAX).map(String::as_str).collect();
        let more = if keys.len() > NAMED_MAX { " and others" } else { "" };
        let named = if named.is_empty() {
            String::new()
        } else {
            format!(": {}{more}", named.join(", "))
        };
        sentence.push_str(&format!(" {unhealed} could not be healed{named}."));
    }
    match lost {
        0 => {}
        1 => sentence.push_str(" The data of 1 object are lost."),
        _ => sentence.push_str(&format!(" The data of {lost} objects are lost.")),
    }
    let degraded = degraded_keys(members);
    if !degraded.is_empty() {
        let count = amount(degraded.len() as u64, "object");
        sentence.push_str(&format!(" A copy or fragment is still missing for at least {count}."));
    }
    for why in &skipped {
        sentence.push_str(&format!(" {why}."));
    }
    sentence.extend(context.full_disks_text());
    let failure = if lost > 0 {
        let state = "lost objects stay listed, and reads of them fail".to_owned();
        Some(Failure::advising(&sentence, advice_on_losses()).changes(Changes::Partial(state)))
    } else {
        // A missing master key leaves objects unchecked, and its own failure says more about that.
        let key_failure = context.key_failure.clone().filter(|_| unhealed == 0 && is_all_compared);
        key_failure.or_else(|| failure_of(&sentence, unhealed > 0, !skipped.is_empty(), context))
    };
    let total = json!({
        "status": sentence, "nodes": over, "records": records, "chunks": chunks, "bytes": bytes,
        "damaged": damaged, "differences": differences,
        "healed": { "records": healed[0], "chunks": healed[1], "sent": healed[2] },
        "unhealed": { "count": unhealed, "keys": keys }, "left_out": skipped, "degraded": { "keys": degraded },
        "objects": { "checked": checked, "unchecked": unchecked }, "lost": { "count": lost, "keys": lost_keys },
        "next": failure.as_ref().map(steps_of).unwrap_or_default(),
    });
    RepairSummary {
        sentence,
        total,
        failure,
    }
}

fn steps_of(failure: &Failure) -> Advice {
    (failure.next.as_deref().cloned()).unwrap_or_else(|| failure.advice.as_str().into())
}

fn advice_on_losses() -> Advice {
    let restore = AdviceStep::restore_objects("what it lists");
    Advice::first([AdviceStep::salvage_old_disks()])
        .otherwise([AdviceStep::run(StepKind::ListLost, ["repair", "--lost"]), restore])
        .caution("Erase no old disk.")
}

fn failure_of(sentence: &str, is_unhealed: bool, is_partial: bool, context: &RepairContext) -> Option<Failure> {
    let failure = |advice, state: &str| Failure::advising(sentence, advice).changes(Changes::Partial(state.to_owned()));
    let again = || AdviceStep::run(StepKind::Repair, ["repair"]).followed_by(" again");
    if (is_unhealed || is_partial) && !context.full.is_empty() {
        let advice = Advice::first([
            AdviceStep::new(StepKind::MakeRoom, "enlarge the full disks or add one"),
            again(),
        ])
        .caution("`holdfast cluster status` names any other cause.");
        let failure = failure(advice, "what belongs on the full disks is still missing");
        return Some(failure.exit(if is_unhealed { Exit::Failed } else { Exit::Partly }));
    }
    if is_unhealed {
        let bring_back = AdviceStep::new(StepKind::BringBack, "bring back every disk that may have a good copy");
        let restore = AdviceStep::restore_objects("the keys without a good copy");
        let advice = Advice::first([bring_back, again()])
            .otherwise([AdviceStep::salvage_old_disks(), again()])
            .otherwise([restore]);
        return Some(failure(advice, "all other data is in order"));
    }
    is_partial.then(|| {
        let advice = Advice::first([
            AdviceStep::new(StepKind::Wait, "do what `holdfast cluster status` says"),
            again(),
        ]);
        failure(advice, "what could be checked and compared is in order").exit(Exit::Partly)
    })
}

/// Sentences, without a full stop, about nodes that were not checked or not compared.
fn skipped_sentences(members: &[RepairingNode]) -> Vec<String> {
    let left = |member: &RepairingNode| match &member.state {
        RepairState::Skipped(why) => Some(format!("{} {why}", member.name)),
        _ => None,
    };
    let mut sentences: Vec<String> = members.iter().filter_map(left).collect();
    let mut incomplete: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for member in members.iter().filter(|member| member.state == RepairState::Over) {
        let others = member.report().into_iter().flat_map(|report| &report.typed().left_out);
        let others = others.map(|other| other.name.as_str()).filter(|name| {
            // Leaves out skipped nodes, which already have a sentence of their own.
            let is_named = |node: &RepairingNode| node.name == *name && matches!(node.state, RepairState::Skipped(_));
            !members.iter().any(is_named)
        });
        let others: Vec<&str> = others.collect();
        if !others.is_empty() {
            incomplete.entry(others.join(" and ")).or_default().push(&member.name);
        }
    }
    sentences.extend(
        incomplete
            .iter()
            .map(|(others, names)| format!("{} could not compare everything with {others}", names.join(", "))),
    );
    sentences
}

fn unhealed_keys(members: &[RepairingNode]) -> BTreeSet<String> {
    let reports = members.iter().filter_map(RepairingNode::report);
    let keys = reports.flat_map(|report| &report.typed().unhealed.keys);
    keys.map(key_text).collect()
}

pub fn degraded_keys(members: &[RepairingNode]) -> BTreeSet<String> {
    let keys = members.iter().flat_map(RepairingNode::degraded_keys);
    keys.map(|key| key_text(&key)).collect()
}

fn key_text(of: &UnhealedKey) -> String {
    format!("{}/{}", of.bucket.as_deref().unwrap_or("?"), of.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize(members: &[RepairingNode]) -> RepairSummary {
        super::summarize(members, &RepairContext::default())
    }

    /// With all disks up and one full, the advice was to start the nodes that are down.
    #[test]
    fn a_full_disk_is_named_as_the_cause() {
        let mut compared = report(0, 0, &[]);
        compared["left_out"] = json!([{ "name": "a-d1" }]);
        let context = RepairContext {
            full: vec!["a:/mnt/d1".to_owned()],
            ..RepairContext::default()
        };
        let failure = super::summarize(&[over("a-d2", compared)], &context)
            .failure
            .expect("incomplete");
        assert!(failure.what.contains("No room is left on a:/mnt/d1") && failure.advice.starts_with("enlarge"));
        assert_eq!(failure.exit, Exit::Partly);
    }

    fn over(name: &str, report: Value) -> RepairingNode {
        RepairingNode::with(name, RepairState::Over, report)
    }

    fn report(damaged: u64, healed: u64, unhealed: &[&str]) -> Value {
        let keys = unhealed.iter().map(|key| json!({ "bucket": "photos", "key": key }));
        json!({
            "records": { "done": 10, "all": 10 }, "chunks": { "done": 2, "all": 2 }, "bytes": { "done": 2048, "all": 2048 },
            "damaged": damaged, "differences": 0, "healed": { "records": 0, "chunks": healed, "sent": 0 },
            "unhealed": { "count": unhealed.len(), "keys": keys.collect::<Vec<_>>() }, "left_out": [],
        })
    }

    #[test]
    fn all_is_well_in_one_sentence() {
        let outcome = summarize(&[over("a", report(0, 0, &[])), over("b", report(0, 0, &[]))]);
        assert_eq!(
            outcome.sentence,
            "Checked 20 records and 4 chunks (4.00 KiB) on 2 nodes: nothing was damaged, nothing differed."
        );
        assert_eq!(outcome.failure, None);
    }

    #[test]
    fn the_check_of_the_objects_decides_the_exit_code() {
        let keys = json!([{ "bucket": "photos", "key": "cat.jpg" }]);
        for (objects, words, exit) in [
            (json!({ "checked": 9 }), "nothing differed.", None),
            (
                json!({ "lost": 200, "lost_keys": keys }),
                "200 objects are lost.",
                Some(Exit::Failed),
            ),
            (
                json!({ "unchecked": 3 }),
                "could not be checked for lost data.",
                Some(Exit::Partly),
            ),
            (Value::Null, "were not checked for lost data.", Some(Exit::Partly)),
        ] {
            let mut checked = report(0, 0, &[]);
            checked["objects"] = objects;
            let outcome = summarize(&[over("a", checked)]);
            assert!(outcome.sentence.ends_with(words), "{}", outcome.sentence);
            assert_eq!(outcome.failure.map(|failure| failure.exit), exit);
        }
    }

    #[test]
    fn what_was_found_and_healed_is_counted() {
        let outcome = summarize(&[over("a", report(1, 1, &[])), over("b", report(0, 0, &[]))]);
        assert!(
            outcome.sentence.ends_with("1 damaged, 0 different, 1 healed."),
            "{}",
            outcome.sentence
        );
        assert_eq!(outcome.failure, None);
    }

    #[test]
    fn who_was_left_out_is_named_and_changes_the_exit_code() {
        let down = RepairingNode::with("b", RepairState::Skipped(SkipReason::Down), Value::Null);
        let mut compared = report(0, 0, &[]);
        compared["left_out"] = json!([{ "name": "b" }]);
        let outcome = summarize(&[over("a", compared), down]);
        assert!(
            outcome.sentence.ends_with("b cannot be reached, and was left out."),
            "once is enough: {}",
            outcome.sentence
        );
        assert_eq!(outcome.failure.map(|failure| failure.exit), Some(Exit::Partly));
    }

    #[test]
    fn what_could_not_be_healed_is_named_and_is_a_failure() {
        let down = RepairingNode::with("b", RepairState::Skipped(SkipReason::Down), Value::Null);
        let outcome = summarize(&[over("a", report(2, 1, &["cat.jpg"])), down]);
        assert!(
            outcome.sentence.contains("1 could not be healed: photos/cat.jpg."),
            "{}",
            outcome.sentence
        );
        assert_eq!(outcome.failure.map(|failure| failure.exit), Some(Exit::Failed));
    }
}

//! Formats the layout and a preview as text. The node writes the sentences, so the console shows the same.

use holdfast_client::field;
use holdfast_client::rest::{AnswerField, RestAnswer};
use holdfast_client::types::layout::{
    ChangePhase, ChangePreview, ChangeProgress, LayoutStatus, MemberShare, PreviewedMember,
};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{escape_control, table};

use super::member_rows::{member_rows, name_cells, name_titles};
use super::witness::is_witness;

pub fn status_text(status: &RestAnswer<LayoutStatus>) -> String {
    let are_disks = status.members_are_disks;
    let is_witness = |member: &MemberShare| is_witness(&status.json()["members"], &member.id);
    let titles = ["role", "zone", "capacity", "share", "state", "to send"];
    let mut rows = table(&[name_titles(are_disks), &titles].concat());
    for row in member_rows(&status.members, are_disks, |one| {
        (&one.host, &one.role, &one.zone, !one.up, is_witness(one))
    }) {
        let bytes = |of: fn(&MemberShare) -> u64| size_cell(row.iter().copied().map(of).fold(0, u64::saturating_add));
        let share = |of: fn(&MemberShare) -> f64| row_share(&row, &status.members, of, are_disks);
        let names = name_cells(are_disks, &row[0].host, row.iter().map(|member| &member.name));
        rows.add(names.into_iter().chain([
            role_cell(&row[0].role, is_witness(row[0])),
            row[0].zone.clone(),
            bytes(|member| member.capacity_bytes),
            share_cell(share(|member| member.share_before), share(|member| member.share)),
            if row[0].up { "up" } else { "down" }.to_owned(),
            bytes(|member| member.bytes_left.unwrap_or_default()),
        ]));
    }
    let mut lines = vec![rows.to_string(), String::new(), escaped(&status.settings)];
    lines.extend(progress_lines(&status.progress));
    lines.join("\n")
}

pub fn progress_lines(progress: &ChangeProgress) -> Vec<String> {
    let waiting = progress
        .conversion
        .iter()
        .filter(|_| progress.phase != ChangePhase::Converting);
    let lines = [progress.sentence.as_str()]
        .into_iter()
        .chain(progress.stuck.as_deref())
        .chain(waiting.map(|conversion| conversion.sentence.as_str()));
    lines.map(escaped).collect()
}

pub fn preview_text(preview: &AnswerField<'_, ChangePreview>) -> String {
    let mut lines = Vec::new();
    if preview.members.iter().any(|member| member.edited) || !preview.buckets.is_empty() {
        lines.extend([
            previewed_members(&field!(preview.members), preview.members_are_disks),
            String::new(),
        ]);
    }
    lines.extend(preview.summary.iter().map(|sentence| escaped(sentence)));
    // A node of release 0.2.0 has one list for both outdated partitions and those without a copy.
    let kinds: &[_] = match field!(preview.partitions_outdated).if_sent() {
        Some(outdated) => &[
            (&preview.partitions_without_copy, "with no copy left"),
            (outdated, "perhaps outdated"),
        ],
        None => &[(&preview.partitions_at_risk, "at risk")],
    };
    for (partitions, kind) in kinds.iter().filter(|(partitions, _)| !partitions.is_empty()) {
        let runs = partitions.chunk_by(|one, next| one.checked_add(1) == Some(*next));
        let runs = runs.map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        });
        lines.push(format!("Partitions {kind}: {}", runs.collect::<Vec<_>>().join(" ")));
    }
    lines.extend(
        preview
            .warnings
            .iter()
            .map(|warning| format!("warning: {}", escaped(warning))),
    );
    lines.join("\n")
}

fn previewed_members(listed: &AnswerField<'_, Vec<PreviewedMember>>, are_disks: bool) -> String {
    let members = listed.typed();
    let is_witness = |member: &PreviewedMember| is_witness(listed.json(), &member.id);
    let titles = ["role", "zone", "capacity", "share", "sends", "receives", "free then"];
    let mut rows = table(&[name_titles(are_disks), &titles].concat());
    for row in member_rows(members, are_disks, |one| {
        (&one.host, one.edited, &one.role, &one.zone, is_witness(one))
    }) {
        let bytes =
            |of: fn(&PreviewedMember) -> u64| size_cell(row.iter().copied().map(of).fold(0, u64::saturating_add));
        let share = |of: fn(&PreviewedMember) -> f64| row_share(&row, members, of, are_disks);
        let names = name_cells(are_disks, &row[0].host, row.iter().map(|member| &member.name));
        rows.add(names.into_iter().chain([
            role_cell(&row[0].role, is_witness(row[0])),
            row[0].zone.clone(),
            bytes(|member| member.capacity_bytes),
            share_cell(share(|member| member.share_before), share(|member| member.share)),
            bytes(|member| member.sends_bytes),
            bytes(|member| member.receives_bytes),
            bytes(|member| member.free_bytes.unwrap_or_default()),
        ]));
    }
    rows.to_string()
}

fn role_cell(role: &str, is_witness: bool) -> String {
    match role {
        _ if !is_witness => role.to_owned(),
        "serving" => "witness".to_owned(),
        _ => format!("{role} witness"),
    }
}

/// A row's share of the data. For disks it is normalised, because the server's shares add up to the number of copies.
fn row_share<T>(row: &[&T], all: &[T], of: fn(&T) -> f64, are_disks: bool) -> f64 {
    let share: f64 = row.iter().copied().map(of).sum();
    let total: f64 = all.iter().map(of).sum();
    if are_disks && total > 0.0 { share / total } else { share }
}

fn share_cell(before: f64, after: f64) -> String {
    let [before, after] = [before, after].map(|share| format!("{:.0} %", share * 100.0));
    if before == after {
        after
    } else {
        format!("{before} -> {after}")
    }
}

fn size_cell(bytes: u64) -> String {
    if bytes == 0 { "-".to_owned() } else { show_bytes(bytes) }
}

fn escaped(text: &str) -> String {
    escape_control(text).into_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_disks_of_a_host_share_a_row_unless_they_differ() {
        let disk = |number: u32| {
            let host = format!("h{:02}", number / 12);
            json!({"name": format!("{host}-d{}", number % 12 + 1), "host": host, "role": "serving", "up": number != 2,
                   "zone": "z", "share": 0.01, "share_before": 0.01})
        };
        let rows = |are_disks: bool| {
            let status = json!({"members": Vec::from_iter((0..252).map(disk)), "members_are_disks": are_disks});
            let text = status_text(&RestAnswer::from_json(status).expect("readable"));
            let lines = text.lines().skip(1).take_while(|line| !line.is_empty());
            Vec::from_iter(lines.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")))
        };
        assert_eq!([rows(true).len(), rows(false).len()], [22, 252]);
        assert_eq!(
            rows(true)[..2],
            ["h00 11 disks serving z - 4 % up -", "h00 h00-d3 serving z - 0 % down -"]
        );
    }

    #[test]
    fn a_witness_has_its_own_row_and_role() {
        let member = |id: &str, role: &str, witness: bool| {
            json!({"id": id, "name": id, "host": "h", "role": role, "zone": "z", "up": true,
                   "witness": witness})
        };
        let members = [
            member("a", "serving", false),
            member("v", "spare", true),
            member("w", "serving", true),
        ];
        let status = json!({"members": members, "members_are_disks": true});
        let text = status_text(&RestAnswer::from_json(status).expect("readable"));
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        for row in ["h a serving z", "h w witness z", "h v spare witness z"] {
            assert!(text.contains(row), "{text}");
        }
    }
}

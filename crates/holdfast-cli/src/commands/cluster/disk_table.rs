//! The table of hosts and disks in `cluster status --details`.
//!
//! Each host has one row. A large cluster lists only the disks that need attention, so that it fits a screen.

use std::collections::BTreeMap;

use holdfast_client::rest::RestAnswer;
use holdfast_client::types::cluster::{ClusterJson, IdleDiskJson, MemberJson};
use holdfast_client::types::drive::Drive;
use holdfast_terminal::print::{TextTable, table};
use holdfast_terminal::wording::amount;

/// The disk table lists every disk if the cluster has at most this many.
const LISTED_ALL_MAX: usize = 16;

/// A refill can report this figure for minutes, for example during its final check, so the table omits it.
const REFILL_PERCENT_MAX: u64 = 99;

/// A row of the disk table: a member, an idle directory, or both.
struct DiskRow<'a> {
    member: Option<&'a MemberJson>,
    idle: Option<&'a IdleDiskJson>,
}

impl DiskRow<'_> {
    fn path(&self) -> &str {
        let idle = self.idle.map(|idle| idle.path.as_str());
        idle.or_else(|| self.member?.path.as_deref()).unwrap_or("-")
    }

    fn name(&self) -> &str {
        self.member.map_or("-", |member| &member.name)
    }

    fn is_up(&self) -> bool {
        self.idle.is_none() && self.member.is_some_and(|member| member.up)
    }

    fn state(&self, cluster: &RestAnswer<ClusterJson>) -> String {
        match self.idle {
            // Shows a retired disk as failed, because it was retired for failing repeatedly.
            Some(idle) if idle.cause == "retired" => "failed".to_owned(),
            Some(idle) => idle.cause.replace('_', " "),
            None => (self.member).map_or_else(String::new, |member| member_state(cluster, member)),
        }
    }
}

pub(super) fn disk_table(cluster: &RestAnswer<ClusterJson>, drives: &BTreeMap<String, Drive>) -> TextTable {
    let mut hosts: BTreeMap<&str, Vec<DiskRow<'_>>> = BTreeMap::new();
    for idle in &cluster.idle_disks {
        let id = idle.member.as_ref().map(|member| &member.id);
        hosts.entry(&idle.host).or_default().push(DiskRow {
            member: cluster.members.iter().find(|member| Some(&member.id) == id),
            idle: Some(idle),
        });
    }
    for member in &cluster.members {
        let disks = hosts.entry(&member.host).or_default();
        if disks
            .iter()
            .filter_map(|disk| disk.member)
            .all(|listed| listed.id != member.id)
        {
            disks.push(DiskRow {
                member: Some(member),
                idle: None,
            });
        }
    }
    let lists_all = hosts.values().map(Vec::len).sum::<usize>() <= LISTED_ALL_MAX;
    let mut rows = table(&["host", "disk", "name", "state", "used", "drive", "error"]);
    for (host, mut disks) in hosts {
        // Ordering by length first puts `d2` before `d10`.
        disks.sort_by_cached_key(|disk| (disk.path().len(), disk.path().to_owned(), disk.name().to_owned()));
        let up = disks.iter().filter(|disk| disk.is_up()).count();
        let state = match up {
            0 => "down".to_owned(),
            _ if up == disks.len() => "up".to_owned(),
            _ => format!("{up} up"),
        };
        // A dead disk and its replacement at the same path count as one of the host's disks.
        let is_swap = |pair: &&[DiskRow<'_>]| pair[0].path() != "-" && pair[0].path() == pair[1].path();
        let count = disks.len() - disks.windows(2).filter(is_swap).count();
        let count = match &disks[..] {
            [only] if only.member.is_some_and(|member| is_witness(cluster, member)) => "witness".to_owned(),
            _ => amount(count.max(up) as u64, "disk"),
        };
        rows.add([host, &count, "-", &state, &used(&disks), "", ""].map(str::to_owned));
        for disk in &disks {
            let state = disk.state(cluster);
            // Omits the members of a host that is down, because the host's row says enough.
            if disk.idle.is_some() || (up > 0 && (lists_all || state != "up")) {
                let (used, error) = (used([disk]), disk.idle.map_or("", |idle| &idle.error));
                let drive = disk.member.and_then(|member| drives.get(&member.id));
                let drive = drive.map(Drive::to_string).unwrap_or_default();
                rows.add([host, disk.path(), disk.name(), &state, &used, &drive, error].map(str::to_owned));
            }
        }
    }
    rows
}

/// Formats how full the disks that are up are together, in percent.
fn used<'a>(disks: impl IntoIterator<Item = &'a DiskRow<'a>>) -> String {
    let up = disks.into_iter().filter(|disk| disk.is_up());
    let facts = up.filter_map(|disk| disk.member?.facts.as_ref());
    let (used, total) = facts.fold((0, 0), |(used, total), facts| {
        (
            used + u128::from(facts.disk_used_bytes),
            total + u128::from(facts.disk_total_bytes),
        )
    });
    (used * 100)
        .checked_div(total)
        .map_or_else(|| "-".to_owned(), |percent| format!("{percent} %"))
}

/// Reads the field `witness`, which the released [`MemberJson`] cannot have.
fn is_witness(cluster: &RestAnswer<ClusterJson>, member: &MemberJson) -> bool {
    super::layout::witness::is_witness(&cluster.json()["members"], &member.id)
}

/// A member's state for the table. A member that is not connected is down, even if gossip has not noticed.
pub(super) fn member_state(cluster: &RestAnswer<ClusterJson>, member: &MemberJson) -> String {
    let state = if member.up || member.state == "stopped" {
        &*member.state
    } else {
        "down"
    };
    let notes = [
        Some(state.to_owned()),
        is_witness(cluster, member).then(|| "witness".to_owned()),
        member
            .role
            .as_deref()
            .filter(|role| *role != "serving")
            .map(str::to_owned),
        member.maintenance.then(|| "maintenance".to_owned()),
        member.disk_full.then(|| "disk full".to_owned()),
        member.refill.map(|refill| {
            if refill.percent < REFILL_PERCENT_MAX {
                format!("refilling {} %", refill.percent)
            } else {
                "refilling".to_owned()
            }
        }),
    ];
    notes.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The disks of host `h02` are down, and so is the third of `h01`.
    fn shown(hosts: u32, disks: u32) -> Vec<String> {
        let member = |host: u32, disk: u32| {
            json!({
                "id": format!("{host}.{disk}"), "name": format!("h{host:02}-d{disk}"), "host": format!("h{host:02}"),
                "path": format!("/mnt/d{disk}"), "up": host != 2 && (host, disk) != (1, 3), "state": "up",
                "facts": { "disk_used_bytes": 1, "disk_total_bytes": 4, "hinted_partitions": [] },
            })
        };
        let members = (1..=hosts).flat_map(|host| (1..=disks).rev().map(move |disk| member(host, disk)));
        let idle = json!({
            "host": "h01", "path": "/mnt/d3", "member": { "id": "1.3" }, "cause": "not_mounted", "error": "no\nway",
        });
        let answer = json!({ "members": Value::from_iter(members), "idle_disks": [idle] });
        let cluster = RestAnswer::<ClusterJson>::from_json(answer).expect("readable");
        let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
        disk_table(&cluster, &BTreeMap::new())
            .to_string()
            .lines()
            .map(words)
            .collect()
    }

    #[test]
    fn the_witness_is_marked_also_while_it_is_down() {
        for (up, rows) in [
            (true, &["w witness - up -", "w - w up, witness -"][..]),
            (false, &["w witness - down -"]),
        ] {
            let members = json!([
                { "id": "1", "name": "a", "host": "a", "up": true, "state": "up" },
                { "id": "2", "name": "w", "host": "w", "up": up, "state": "up", "witness": true },
            ]);
            let cluster = RestAnswer::<ClusterJson>::from_json(json!({ "members": members })).expect("readable");
            let text = disk_table(&cluster, &BTreeMap::new()).to_string();
            let lines = Vec::from_iter(
                text.lines()
                    .map(|line| Vec::from_iter(line.split_whitespace()).join(" ")),
            );
            assert_eq!(lines[1..3], ["a 1 disk - up -", "a - a up -"]);
            assert_eq!(lines[3..], *rows);
        }
    }

    #[test]
    fn a_refill_shows_no_figure_at_its_cap() {
        for (percent, state) in [(98, "up, refilling 98 %"), (99, "up, refilling")] {
            let members = json!([{ "id": "1", "up": true, "state": "up", "refill": { "percent": percent } }]);
            let cluster = RestAnswer::<ClusterJson>::from_json(json!({ "members": members })).expect("readable");
            assert_eq!(member_state(&cluster, &cluster.members[0]), state);
        }
    }

    #[test]
    fn a_small_cluster_lists_every_disk() {
        let lines = shown(1, 12);
        assert_eq!(lines.len(), 14);
        assert_eq!(lines[3], "h01 /mnt/d2 h01-d2 up 25 %");
        assert_eq!(lines[13], "h01 /mnt/d12 h01-d12 up 25 %");
    }

    #[test]
    fn a_large_cluster_lists_its_hosts_and_the_disks_in_trouble() {
        let lines = shown(21, 12);
        assert_eq!(lines.len(), 23);
        let expected = [
            "h01 12 disks - 11 up 25 %",
            "h01 /mnt/d3 h01-d3 not mounted - no\\x0away",
            "h02 12 disks - down -",
            "h03 12 disks - up 25 %",
        ];
        assert_eq!(lines[1..5], expected);
    }
}

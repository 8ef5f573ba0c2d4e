//! `dev status`: shows which nodes run, and which are ready.

use std::path::{Path, PathBuf};

use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::{Printer, table};
use serde_json::json;

use crate::dev::cluster::DevCluster;
use crate::dev::readiness::ReadinessProbe;

/// Prints the state of each test node and disk. The exit code is 4 if one of them is not ready.
pub async fn run(dir: &Path, json: bool) -> Result<(), Failure> {
    let cluster = DevCluster::existing(dir)?;
    let health = ReadinessProbe::new(&cluster)?;
    let mut out = Printer::new(json);
    let mut rows = table(&["node", "pid", "state", "s3", "rest"]);
    let (mut not_ready, mut log_of_idle_disk) = (Vec::new(), None);
    for node in cluster.nodes() {
        let pid = node.process().map(|process| process.pid);
        let state = match pid {
            None => "stopped".to_owned(),
            Some(_) => match health.check(&cluster, &node).await {
                Ok(()) => "ready".to_owned(),
                Err(reason) => reason.to_string(),
            },
        };
        if state != "ready" {
            not_ready.push(node.index);
        }
        let mut disks = Vec::new();
        for disk in node.disks() {
            if node.disk_count == 1 || pid.is_none() {
                break;
            }
            let state = match health.check_port(&cluster, disk.rest_port).await {
                Ok(()) => "ready".to_owned(),
                Err(_) if disk.has_left() => "removed".to_owned(),
                Err(reason) => {
                    log_of_idle_disk = Some(node.log());
                    reason.to_string()
                }
            };
            disks.push((disk.path, state));
        }
        let (s3, rest) = (cluster.s3_endpoint(&node), cluster.rest_endpoint(&node));
        if json {
            let mut line = json!({ "node": node.index, "pid": pid, "state": state, "s3": s3, "rest": rest });
            if node.disk_count > 1 {
                let disk =
                    |(path, state): &(PathBuf, String)| json!({ "path": path.to_string_lossy(), "state": state });
                line["disks"] = disks.iter().map(disk).collect();
            }
            out.line("", || line)?;
        } else {
            rows.add([
                node.name(),
                pid.map_or_else(String::new, |pid| pid.to_string()),
                state,
                cluster.for_people(&s3),
                cluster.for_people(&rest),
            ]);
            for (path, state) in disks {
                let disk = path.file_name().unwrap_or_default().to_string_lossy();
                let name = format!("{}/{disk}", node.name());
                rows.add([name, String::new(), state, String::new(), String::new()]);
            }
        }
    }
    if !json {
        out.lines(rows, || json!(null))?;
    }
    out.finish()?;
    match (not_ready.first(), log_of_idle_disk) {
        (None, None) => Ok(()),
        (None, Some(log)) => Err(Failure::new(
            "not all disks are ready",
            format!("see `holdfast cluster status`, or the log {}", log.display()),
        )
        .exit(Exit::Unavailable)),
        (Some(index), _) => Err(Failure::new(
            format!("{} of {} nodes are not ready", not_ready.len(), cluster.nodes().len()),
            format!(
                "start them, for example: holdfast dev start-node {index} --data {}",
                dir.display()
            ),
        )
        .exit(Exit::Unavailable)),
    }
}

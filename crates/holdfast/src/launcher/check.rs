//! `holdfast server --check` for several directories: says what would become of each, and tries all
//! ports.
//!
//! A refused directory is an error only if it would end the start. Otherwise a script that checks
//! before each start would let one dead disk keep the whole machine down.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use holdfast_terminal::failure::Failure;
use holdfast_terminal::runtime::client_runtime;
use holdfast_text::escape::escape_control;

use crate::config::volume::locate;
use crate::config::{ServerConfig, probe};
use crate::launcher::directories::{Directory, DiskContent, DiskVerdict, check_start, inspect, judge};
use crate::launcher::entry::first_entries;
use crate::launcher::origin::ExpectedOrigin;
use crate::launcher::shared_drives;
use crate::server::ports::open_failed;
use crate::server::preflight::Preflight;
use crate::server::{check, data_dir, master_key, warnings};

pub fn run(config: &ServerConfig, json: bool) -> Result<(), Failure> {
    check::print(&check::text(config))?;
    let answers = probe::each_within(&config.directories, probe::TIMEOUT, |path| {
        let data = locate(path);
        (inspect(&data), data_dir::is_in_use(&data))
    });
    let directories = config.directories.iter().zip(&answers).map(|(path, answer)| Directory {
        path,
        inspection: answer.as_ref().map(|(inspection, _)| inspection),
        is_running: answer.as_ref().is_some_and(|(_, is_in_use)| *is_in_use),
    });
    let directories: Vec<_> = directories.collect();
    let verdicts = judge(&directories, &ExpectedOrigin::of(config), config.allow_shared_disk);
    let has_member = verdicts.contains(&DiskVerdict::Member);
    let is_running = directories.iter().any(|directory| directory.is_running);
    let would_start = check_start(&directories, &verdicts, &config.bootstrap).is_ok();

    let mut found = Preflight::of_settings(config);
    found.warnings.extend(warnings::volatile_directories(config));
    if !config.allow_shared_disk {
        found.warnings.extend(shared_drives::warnings(&directories, &verdicts));
    }
    found.try_metadata(config);
    let mut member_data = None;
    let mut closed_ports = Vec::from_iter(try_tcp("S3", "--s3-bind", config.s3_bind));
    closed_ports.extend(try_tcp("REST", "--rest-bind", config.rest_bind));
    for (index, (directory, verdict)) in directories.iter().zip(&verdicts).enumerate() {
        let mut worker = config.for_disk(index);
        check::print(&disk_line(&worker, directory, verdict))?;
        match try_own_ports(&worker) {
            Some(Failure { what, advice, .. }) if has_member && !is_running => {
                let path = directory.path.display();
                found.warnings.push(format!("{path} would stay idle: {what}: {advice}"));
            }
            closed => closed_ports.extend(closed),
        }
        match verdict {
            DiskVerdict::Idle(refusal) if would_start => {
                let Failure { what, advice, .. } = refusal.failure(directory.path);
                found.warnings.push(format!("{what}: {advice}"));
            }
            DiskVerdict::Idle(refusal) => found.errors.push(refusal.failure(directory.path)),
            DiskVerdict::Member => {
                worker.data = locate(&worker.data);
                found.warnings.extend(data_dir::foreign_warning(&worker.data));
                found.try_identity(&worker);
                found.errors.extend(master_key::check(&worker).err());
                member_data = Some(worker.data);
            }
            DiskVerdict::New => {}
        }
    }
    if !has_member {
        found
            .errors
            .extend(first_entries(&config.bootstrap, directories.len(), None).err());
    }
    // Drops repeated errors, because without the master key every member fails with the same one.
    found.errors.dedup();
    if !is_running {
        found.errors.extend(closed_ports);
    } else if let Some(first) = closed_ports.first() {
        let warning = format!("{}; the server of these directories is running", first.what);
        found.warnings.push(warning);
    }
    client_runtime()?.block_on(found.try_cluster(config, !has_member));
    client_runtime()?.block_on(master_key::try_vault(config, member_data.as_deref(), &mut found));
    check::report(found, "", json)
}

fn disk_line(worker: &ServerConfig, directory: &Directory, verdict: &DiskVerdict) -> String {
    let state = match (verdict, directory.inspection.map(|found| &found.content)) {
        (DiskVerdict::Idle(refusal), _) => format!("refused: {}", refusal.error),
        (_, Some(DiskContent::Member { cluster, .. })) => format!("a member of cluster {cluster}"),
        (_, Some(DiskContent::Founding)) => "founding or joining".to_owned(),
        (_, Some(DiskContent::Missing)) => "will be created".to_owned(),
        _ => "empty".to_owned(),
    };
    let line = format!(
        "{} in {}, node {}, REST {}: {state}",
        worker.name,
        directory.path.display(),
        worker.node_advertise,
        worker.member_rest_advertise()
    );
    format!("{:16} {}\n", "disk", escape_control(&line))
}

/// Tries to bind a disk's own ports. Returns only the first failure, because one process usually holds all of them.
fn try_own_ports(config: &ServerConfig) -> Option<Failure> {
    const FLAG: &str = "--node-bind";
    let try_udp = || {
        let error = UdpSocket::bind(config.node_bind).err()?;
        Some(open_failed("UDP node", FLAG, config.node_bind, &error))
    };
    try_tcp("node", FLAG, config.node_bind)
        .or_else(try_udp)
        .or_else(|| try_tcp("disk's REST", FLAG, config.worker.as_ref()?.rest_bind))
}

fn try_tcp(port: &str, flag: &str, address: SocketAddr) -> Option<Failure> {
    let error = TcpListener::bind(address).err()?;
    Some(open_failed(port, flag, address, &error))
}

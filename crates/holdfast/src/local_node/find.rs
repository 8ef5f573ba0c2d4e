//! Finds the node that runs on this machine, by the settings of that node.
//!
//! Commands that run beside a node (`docker exec`, `kubectl exec`, a shell with the same
//! environment) read the same environment and configuration file as the node, and the keys and ports
//! in its data directory. So they need no flags.
//!
//! Of several directories, any may hang or hold outdated secrets. So one with a running worker is
//! preferred: a worker keeps these files current.

use std::path::{Path, PathBuf};

use clap::{Args, Command, FromArgMatches};
use holdfast_node::identity::is_removed;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::flags::with_common_rules;
use holdfast_terminal::local_node::LocalNode;

use crate::config::volume::{holds_node, locate};
use crate::config::{AUTHORITY_FILE, ServedPorts, ServerArgs, load_for_client, probe};
use crate::minio;
use crate::server::data_dir::is_in_use;

/// Finds the local node by the environment and its configuration file. The argument `data` overrides both.
pub fn find(file: Option<PathBuf>, data: Option<Vec<PathBuf>>) -> Result<LocalNode, Failure> {
    let without_flags = with_common_rules(ServerArgs::augment_args(Command::new("holdfast")));
    let matches = without_flags.try_get_matches_from(["holdfast"]);
    let mut server = matches
        .and_then(|matches| ServerArgs::from_arg_matches(&matches))
        .map_err(|error| {
            Failure::usage(
                format!(
                    "a HOLDFAST_… variable has an invalid value: {}",
                    error.to_string().trim()
                ),
                "correct the variable; `holdfast server --help-all` lists all settings",
            )
        })?;
    server.config = file.or(server.config);
    let is_named = data.is_some() || server.config.is_some();
    server.settings.data = data.or(server.settings.data);
    let mut config = load_for_client(server, minio::complete_settings)?;
    if config.needs_launcher() {
        config.data = best_directory(&config.directories)?;
    }
    config.data = locate(&config.data);
    if !is_named && !holds_node(&config.data) {
        config.data = minio::directory_of_container().unwrap_or(config.data);
    }
    let ServedPorts {
        s3,
        rest,
        tls,
        region,
        certificate,
    } = ServedPorts::find(&config);
    Ok(LocalNode {
        authority_file: config.data.join(AUTHORITY_FILE),
        certificate_file: certificate,
        data: config.data,
        s3_bind: s3,
        rest_bind: rest,
        has_tls: tls,
        region,
    })
}

/// How suitable a data directory is as the source of the machine's keys and ports, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Suitability {
    RunningMember,
    StoppedMember,
    /// The directory has no usable keys. Reading from it gives the user an error that names the cause.
    Other,
}

fn suitability(configured: &Path) -> Suitability {
    let data = &locate(configured);
    let has_secrets = std::fs::read(data.join("admin-token")).is_ok() && !is_removed(data);
    match (has_secrets, is_in_use(data)) {
        (true, true) => Suitability::RunningMember,
        (true, false) => Suitability::StoppedMember,
        (false, _) => Suitability::Other,
    }
}

fn best_directory(directories: &[PathBuf]) -> Result<PathBuf, Failure> {
    let mut answers = Vec::new();
    for (index, suitability) in probe::answers_within(directories, probe::TIMEOUT, suitability) {
        answers.push((suitability, index));
        if suitability == Suitability::RunningMember {
            break;
        }
    }
    let (_, index) = answers.into_iter().min().ok_or_else(|| {
        Failure::new(
            format!("none of the {} data directories answers", directories.len()),
            "check the kernel's log for errors of the disks or their controller",
        )
    })?;
    Ok(directories[index].clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_a_running_worker_is_preferred() {
        let root = std::env::temp_dir().join(format!("holdfast-local-{}", std::process::id()));
        let directories = ["missing", "stopped", "running"].map(|name| root.join(name));
        for member in &directories[1..] {
            std::fs::create_dir_all(member).expect("makes");
            std::fs::write(member.join("admin-token"), "token").expect("writes");
        }
        assert_eq!(best_directory(&directories).as_ref(), Ok(&directories[1]));
        let _running = crate::server::data_dir::DataDir::open(&directories[2]).expect("locks");
        assert_eq!(best_directory(&directories).as_ref(), Ok(&directories[2]));
        std::fs::remove_dir_all(root).expect("cleans up");
    }
}

//! Finds variables that do not mean what the operator thinks: misspelt ones, empty ones, and those of a test
//! cluster.

use std::collections::{BTreeMap, BTreeSet};

use clap::Command;
use holdfast_s3::admin::slips::close_word;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::flags::is_empty_variable;
use holdfast_terminal::local_node::has_token_flag;

use crate::config::NodeSettings;

const PREFIX: &str = "HOLDFAST_";

/// The variable that marks a test cluster's shell. Only the environment file of `holdfast dev` sets it.
const DEV_VARIABLE: &str = "HOLDFAST_PIDS";

pub const DEV_TOKEN_IGNORED: &str = "HOLDFAST_ADMIN_TOKEN is ignored, because this shell has read the environment file of \
    `holdfast dev`. If the token is meant for this cluster, unset HOLDFAST_PIDS";

/// The non-empty environment variables with `prefix`, except those that Kubernetes sets for each service.
pub fn variables(prefix: &str) -> BTreeMap<String, String> {
    let mut variables = all_variables(prefix);
    variables.retain(|name, value| !describes_service(name, value));
    variables
}

/// The non-empty environment variables whose names begin with `prefix`.
pub fn all_variables(prefix: &str) -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, value)| name.starts_with(prefix) && !value.is_empty())
        .collect()
}

/// Whether a variable looks like those that Kubernetes sets for each service.
pub fn describes_service(name: &str, value: &str) -> bool {
    name.contains("_SERVICE_") || name.contains("_TCP") || name.contains("_UDP") || value.starts_with("tcp://")
}

/// A warning for each `HOLDFAST_…` variable that no command of the program reads. Values may be
/// secret, and are not shown.
pub fn unknown_variables(program: &Command) -> Vec<String> {
    let mut known = BTreeSet::from([DEV_VARIABLE.to_owned()]);
    collect_variables(program, &mut known);
    let warning = |name: String| {
        // The common prefix is left out, because a longer word may have more mistakes.
        let endings = known.iter().filter_map(|known| known.strip_prefix(PREFIX));
        let advice = match close_word(&name[PREFIX.len()..], endings) {
            Some(nearest) => format!("did you mean {PREFIX}{nearest}?"),
            None => "`holdfast server --help-all` lists all settings".to_owned(),
        };
        format!("the variable {name} is unknown and has no effect: {advice}")
    };
    variables(PREFIX)
        .into_keys()
        .filter(|name| !known.contains(name))
        .map(warning)
        .collect()
}

/// Refuses to start a new node if an empty variable, taken as unset, would make it found a cluster by mistake.
/// `is_new` says whether the directories that would be used hold no node.
pub fn check_empty_variables(
    settings: &NodeSettings,
    has_file: bool,
    is_new: impl Fn() -> bool,
) -> Result<(), Failure> {
    let (lacks_data, lacks_cluster) = (
        settings.data.is_none(),
        settings.found.or(settings.cluster_of).is_none(),
    );
    let in_working_directory = "would keep its data in the working directory";
    let hazards = [
        ("HOLDFAST_DATA", lacks_data, in_working_directory),
        ("HOLDFAST_CONFIG", lacks_data && !has_file, in_working_directory),
        (
            "HOLDFAST_JOIN",
            lacks_cluster && settings.join.is_none() && settings.token.is_some(),
            "would found a cluster of its own, although it has a join token",
        ),
    ];
    match hazards
        .iter()
        .find(|(name, applies, _)| *applies && is_empty_variable(name))
    {
        Some((name, _, outcome)) if is_new() => Err(Failure::usage(
            format!("the variable {name} is empty, so this new node {outcome}"),
            format!("give {name} a value, or remove the variable if that is meant"),
        )),
        _ => Ok(()),
    }
}

/// A warning for each protection that the server lacks because an empty variable is taken as unset.
pub fn empty_variable_warnings(settings: &NodeSettings) -> Vec<String> {
    let protections = [
        (
            "master key from outside the cluster's own disks",
            ["HOLDFAST_MASTER_KEY_FILE", "HOLDFAST_MASTER_KEY_VAULT"],
            settings.master_key_file.is_some() || settings.master_key_vault.is_some(),
        ),
        (
            "TLS",
            ["HOLDFAST_TLS_CERT", "HOLDFAST_TLS_AUTO"],
            settings.tls_cert.is_some() || settings.tls_auto.is_some(),
        ),
    ];
    let warnings = protections.into_iter().filter_map(|(protection, names, is_set)| {
        let name = names.into_iter().find(|name| !is_set && is_empty_variable(name))?;
        Some(format!(
            "the variable {name} is empty and counts as unset, so this server has no {protection}: give it a value, or \
             remove it"
        ))
    });
    warnings.collect()
}

fn collect_variables(command: &Command, names: &mut BTreeSet<String>) {
    names.extend(
        command
            .get_arguments()
            .filter_map(|arg| Some(arg.get_env()?.to_str()?.to_owned())),
    );
    for command in command.get_subcommands() {
        collect_variables(command, names);
    }
}

/// Whether this process has its admin token from the environment file of a test cluster.
pub fn has_dev_token() -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    is_set(DEV_VARIABLE) && is_set("HOLDFAST_ADMIN_TOKEN") && !has_token_flag()
}

//! Finds variables that do not mean what the operator thinks: misspelt ones, and those of a test
//! cluster.

use std::collections::{BTreeMap, BTreeSet};

use clap::Command;
use holdfast_terminal::local_node::has_token_flag;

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
        let nearest = known
            .iter()
            .map(|known| (strsim::damerau_levenshtein(known, &name), known))
            .min();
        let advice = match nearest {
            Some((..=3, nearest)) => format!("did you mean {nearest}?"),
            _ => "`holdfast server --help` lists all settings".to_owned(),
        };
        format!("the variable {name} is unknown and has no effect: {advice}")
    };
    variables("HOLDFAST_")
        .into_keys()
        .filter(|name| !known.contains(name))
        .map(warning)
        .collect()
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
    let is_set = |name| std::env::var_os(name).is_some();
    is_set(DEV_VARIABLE) && is_set("HOLDFAST_ADMIN_TOKEN") && !has_token_flag()
}

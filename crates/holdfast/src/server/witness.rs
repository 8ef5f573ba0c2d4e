//! What `--witness` means for a server: small limits, the foundings that it rules out, and advice in the log.
//!
//! The setting decides what a node joins as, and how much memory it takes. Afterwards only the layout says whether a
//! member is a witness (rules W1, W5).
//!
//! A witness must run within 256 MiB. Its clients may take 80 MiB, the chunks that it holds for an absent server 64 MiB,
//! and its memtables and caches about as much again.

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::{COPIES_BESIDE_WITNESS, Layout, Member};
use holdfast_node::runtime::RunningNode;
use holdfast_store::Options;
use holdfast_terminal::failure::Failure;
use tracing::warn;

use crate::config::{BootstrapMode, ServerConfig};

/// A witness's default limit on client connections, which count as 32 MiB together.
pub const CONNECTIONS_MAX: u64 = 256;
/// A witness's default memory for bodies. It is enough for a few large uploads and downloads at a time.
pub const BODY_BYTES: u64 = 48 << 20;
/// The most threads of a witness's runtime, because the allocator keeps memory for each thread.
pub const THREADS_MAX: usize = 4;
/// The size of a witness's largest memtables. It has three, and each may be followed by one that is being flushed.
const MEMTABLE_BYTES: u64 = 8 << 20;
/// The bytes of chunks that may wait for a witness's disk. They pile up if it stands in for a server with faster disks.
const CHUNK_QUEUE_BYTES: usize = 64 << 20;

/// The options of the store that no other setting changes.
pub fn store_options(config: &ServerConfig) -> Options {
    if !config.is_witness {
        return Options::default();
    }
    Options {
        memtable_bytes_max: MEMTABLE_BYTES,
        chunk_queue_bytes_max: CHUNK_QUEUE_BYTES,
        ..Options::default()
    }
}

/// Refuses a new witness that would found a cluster with fewer than two other members.
pub fn check_founding(config: &ServerConfig) -> Result<(), Failure> {
    match config.bootstrap {
        BootstrapMode::Alone if config.is_witness => Err(Failure::usage(
            "the data directory is empty, and a witness cannot be a cluster by itself",
            "if this witness had data, mount its disk; if it is new, add --join and --token from `holdfast cluster token`",
        )),
        BootstrapMode::Found { members, .. } if config.is_witness && members as usize <= COPIES_BESIDE_WITNESS => {
            Err(Failure::usage(
                format!("a witness needs two other members, and the cluster is to have only {members} in all"),
                "give --found or --cluster-of 3 or more, or leave --witness out",
            ))
        }
        _ => Ok(()),
    }
}

/// Warns if the settings and the layout disagree on whether this member is a witness.
pub fn log_difference(config: &ServerConfig, node: &RunningNode) {
    if let Some(text) = node
        .layout()
        .member(node.node())
        .and_then(|own| difference(config, own))
    {
        warn!("{text}");
    }
}

fn difference(config: &ServerConfig, own: &Member) -> Option<String> {
    let name = quote(&own.name);
    // A machine with several directories cannot be given the setting.
    let add_setting = if config.worker.is_none() {
        "Add --witness, which lowers its use of memory. "
    } else {
        ""
    };
    match (own.is_witness, config.is_witness) {
        (true, false) => Some(format!(
            "this member stays a witness, as the layout says, although --witness is not set. {add_setting}To make it a \
             full member, run: holdfast cluster set {name} --witness off"
        )),
        (false, true) => Some(format!(
            "this member stays a full member, as the layout says, although --witness is set. Remove the setting, which \
             limits its memory. To make it a witness, run: holdfast cluster set {name} --witness on"
        )),
        _ => None,
    }
}

/// How to put the spare `own` to use, or `None` if neither it nor `former` is a witness. `former` is the serving member
/// that has the spare's name or address.
pub fn next_step(layout: &Layout, own: &Member, former: Option<&Member>) -> Option<String> {
    let name = quote(&own.name);
    if let Some(former) = former.filter(|former| former.is_witness != own.is_witness) {
        let (was, switch) = if former.is_witness {
            ("the witness", "on")
        } else {
            ("a full member", "off")
        };
        let former = quote(&former.name);
        return Some(format!(
            "this node is a spare with the name or address of {former}, but only that one is {was}. If its data are \
             lost, run `holdfast cluster set {name} --witness {switch}`, and then: holdfast cluster replace {former} {name}"
        ));
    }
    let step = match layout.witness().and_then(|witness| layout.member(witness)) {
        Some(witness) => format!(
            "To replace the present witness, run: holdfast cluster replace {} {name}",
            quote(&witness.name)
        ),
        None if layout.serving().count() < COPIES_BESIDE_WITNESS => {
            format!("It needs two other members. Let a second server join, and run: holdfast cluster add SERVER {name}")
        }
        None => format!("To use it, run: holdfast cluster add {name}"),
    };
    own.is_witness
        .then(|| format!("this node is a spare witness, and stores no objects yet. {step}"))
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::NodeId;

    use super::*;
    use crate::config::resolve;
    use crate::server::check;

    fn settings(lines: &str) -> Result<ServerConfig, Failure> {
        resolve(toml::from_str(lines).expect("settings"))
    }

    fn member(id: u64, is_witness: bool) -> Member {
        Member {
            id: NodeId(id),
            name: format!("m{id}"),
            zone: String::new(),
            host: format!("h{id}"),
            capacity_bytes: 1,
            is_witness,
        }
    }

    #[test]
    fn a_witness_has_one_directory_and_founds_only_with_two_others() {
        let several = settings("witness = true\ndata = '/mnt/d{1..2}'").expect_err("two directories");
        assert!(several.what.contains("one data directory"), "{several}");
        assert!(settings("witness = false\ndata = '/mnt/d{1..2}'").is_ok());
        for (lines, is_allowed) in [
            ("", false),
            ("found = 1", false),
            ("found = 2", false),
            ("found = 3", true),
            ("join = 'localhost:1'\ntoken = 't'", true),
        ] {
            // The settings alone are valid, because a member needs none for founding or joining.
            let config = settings(&format!("witness = true\n{lines}")).expect("valid");
            assert_eq!(check_founding(&config).is_ok(), is_allowed, "{lines}");
            assert!(check_founding(&settings(lines).expect("valid")).is_ok());
        }
    }

    #[test]
    fn the_check_shows_the_setting_only_for_a_witness() {
        let shown = |lines| check::text(&settings(lines).expect("valid"));
        assert!(shown("witness = true").contains("\nwitness          true\n"));
        assert!(!shown("").contains("\nwitness "));
    }

    #[test]
    fn a_setting_that_differs_from_the_layout_names_the_command_that_changes_the_layout() {
        let text = |lines, is_witness| difference(&settings(lines).expect("valid"), &member(1, is_witness));
        assert_eq!((text("witness = true", true), text("", false)), (None, None));
        assert!(text("", true).is_some_and(|text| text.ends_with("cluster set m1 --witness off")));
        assert!(text("witness = true", false).is_some_and(|text| text.ends_with("cluster set m1 --witness on")));
    }

    #[test]
    fn a_spare_is_advised_by_the_shape_of_the_cluster() {
        let layout = |count| Layout::new((1..=count).map(|id| member(id, id == 3)).collect(), 2);
        for (count, is_witness, former, words) in [
            (1, true, None, "cluster add SERVER m9"),
            (2, true, None, "cluster add m9"),
            (3, true, Some(3), "cluster replace m3 m9"),
            (3, false, Some(3), "set m9 --witness on"),
            (3, true, Some(1), "set m9 --witness off"),
        ] {
            let layout = layout(count);
            let step = next_step(
                &layout,
                &member(9, is_witness),
                former.and_then(|id| layout.member(NodeId(id))),
            );
            assert!(step.as_ref().is_some_and(|step| step.contains(words)), "{step:?}");
        }
        assert_eq!(next_step(&layout(3), &member(9, false), None), None);
    }
}

//! Prints the traffic of several clusters as the Markdown tables of `docs/internals/scale.md`.

use std::sync::Arc;

use holdfast_core::layout::Layout;

use super::chores::Chores;
use super::counts::{TrafficCounts, TrafficKind, Volume};
use super::{Traffic, WINDOW_S};

/// The largest is the most members that a cluster can have.
pub const SIZES: [usize; 3] = [10, 100, 255];

/// 1, 4, 8 and 21 hosts of twelve disks.
pub const SIZES_OF_DISKS: [usize; 4] = [12, 48, 96, 252];

/// Measures a cluster with each layout, and prints a table for each phase.
pub fn print(layouts: &[Arc<Layout>]) {
    let clusters: Vec<Traffic> = layouts.iter().cloned().map(Traffic::measure).collect();
    print_phase(&clusters, "start, in all", 1, |traffic| &traffic.start);
    print_phase(&clusters, "idle, a second", WINDOW_S, |traffic| &traffic.idle);
    print_phase(&clusters, "under load, a second", WINDOW_S, |traffic| &traffic.loaded);
    print_row(&clusters, "seconds until all know of a member's hints", |traffic| {
        traffic
            .news_s
            .map_or_else(|| format!("over {WINDOW_S}"), |seconds| seconds.to_string())
    });
    print_chores(layouts);
}

fn print_chores(layouts: &[Arc<Layout>]) {
    let clusters: Vec<Chores> = layouts.iter().cloned().map(Chores::measure).collect();
    println!();
    print_row(layouts, "one task, all members together", |layout| {
        format!("{} members", layout.members().len())
    });
    print_row(layouts, "---", |_| "---:".to_owned());
    print_row(&clusters, "a change of the registry", |of| cell(of.registry_change, 1));
    print_row(&clusters, "a read of it without a lease", |of| {
        cell(of.registry_read, 1)
    });
    print_row(&clusters, "a collection of one body", |of| cell(of.collection, 1));
    print_row(&clusters, "its round trips", |of| of.collection_round_trips.to_string());
}

/// Prints the messages and bytes of one node, divided by `seconds`. Kinds that nobody sent have no row.
fn print_phase(clusters: &[Traffic], title: &str, seconds: u64, counts_of: fn(&Traffic) -> &TrafficCounts) {
    println!();
    print_row(clusters, title, |traffic| format!("{} members", traffic.members));
    print_row(clusters, "---", |_| "---:".to_owned());
    let node_seconds = |traffic: &Traffic| seconds * traffic.members as u64;
    let mean = |traffic: &Traffic, kinds: &[TrafficKind]| cell(counts_of(traffic).total(kinds), node_seconds(traffic));
    for kind in TrafficKind::ALL {
        if clusters
            .iter()
            .any(|traffic| counts_of(traffic).total(&[kind]).messages > 0)
        {
            print_row(clusters, kind.name(), |traffic| mean(traffic, &[kind]));
        }
    }
    print_row(clusters, "all", |traffic| mean(traffic, &TrafficKind::ALL));
    print_row(clusters, "all, on the busiest node", |traffic| {
        cell(counts_of(traffic).busiest(&TrafficKind::ALL), seconds)
    });
    print_row(clusters, "batches written to the disk", |traffic| {
        format!(
            "{:.1}",
            counts_of(traffic).batches as f64 / node_seconds(traffic) as f64
        )
    });
}

fn print_row<T>(clusters: &[T], name: &str, cell_of: impl Fn(&T) -> String) {
    let cells: Vec<String> = clusters.iter().map(cell_of).collect();
    println!("| {name} | {} |", cells.join(" | "));
}

/// The messages, and their bytes in brackets.
fn cell(volume: Volume, divisor: u64) -> String {
    let messages = volume.messages as f64 / divisor as f64;
    format!("{messages:.1} ({} B)", volume.bytes / divisor)
}

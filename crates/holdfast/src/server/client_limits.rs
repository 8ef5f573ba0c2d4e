//! Chooses how many connections and how much memory clients may use, and what is reserved for the store. The rest stays
//! free for other nodes, and for an operator who looks for a problem.
//!
//! The limits follow from the open files and the memory that this process may have, and are chosen once, at the start.
//! docs/reference/limits.md says what a client meets at each.
//!
//! The workers of a launcher divide the machine's memory and connections equally (rule K5). Open files are limited for
//! each process, so they are not divided. A witness has fixed, small defaults instead.
//!
//! **Weak:** the share of an idle directory stays unused.

use std::fs;
use std::path::Path;

use holdfast_core::layout::MEMBERS_MAX;
use holdfast_terminal::input::byte_size::show_bytes;
use tracing::{info, warn};

use crate::config::ServerConfig;
use crate::server::witness;

/// The default limit on client connections, on a machine with plenty of open files and memory.
const CONNECTIONS_MAX: u64 = 16_384;
/// The default limit on client connections never falls below this, however little memory the machine has.
const CONNECTIONS_MIN: u64 = 64;
/// The memory that is counted for each connection: two blocks of 64 KiB, which a slow download holds without a
/// reservation. TLS, encryption and the socket add about a third, which must fit into the memory that no share takes.
const CONNECTION_BYTES: u64 = 128 << 10;
/// Open files reserved for the store's segments and journals, listeners, handshakes of nodes, and connections that are
/// being refused.
const FILES_KEPT: u64 = 980;
/// The store's tables may use the limit of open files divided by this number.
const TABLE_FILES_SHARE: u64 = 16;
/// The bounds on how many of the store's tables stay open. Ten million objects of 4 KiB make about 700.
const TABLE_FILES: std::ops::RangeInclusive<u64> = 300..=16_384;
/// Open files reserved for each other node: connections in both directions, for small and large messages, of the
/// present session and of one that is ending.
const FILES_PER_MEMBER: u64 = 24;
/// The cluster size for which open files are reserved, as the real one is not known yet. Most clusters are smaller.
const MEMBERS_ASSUMED: u64 = 32;
/// Request bodies may use the memory divided by this number, and connections as much again.
const SHARE: u64 = 4;
/// The bounds on the default memory for bodies. The upper bound applies to each worker.
const BODY_BYTES: std::ops::RangeInclusive<u64> = 64 << 20..=2 << 30;
/// The block cache gets the memory divided by this number. That is little, because the page cache is behind it.
const CACHE_SHARE: u64 = 128;
/// The bounds on the default size of the block cache.
const CACHE_BYTES: std::ops::RangeInclusive<u64> = 8 << 20..=2 << 30;
/// A `--cache-memory` below this gets a warning, because the operator has probably omitted the unit.
const CACHE_BYTES_PLAUSIBLE: u64 = 1 << 20;
/// A worker's threads, as a multiple of its share of the cores, because load is rarely spread evenly. Where this yields
/// one thread, a second would find no free core, and waking it would cost up to a tenth of a get.
const THREADS_PER_CORE: usize = 2;
/// The memory per disk below which the start warns. `tests/faults/test_file_systems.py` floods a machine of this size.
const DISK_MEMORY_BYTES_MIN: u64 = 256 << 20;
/// The memory size that is assumed if the system reports none.
const MEMORY_BYTES_UNKNOWN: u64 = 4 << 30;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientLimits {
    /// The most client connections, on the S3 and REST ports together.
    pub connections_max: usize,
    /// Memory for request and response bodies.
    pub body_bytes_max: u64,
    pub store: StoreLimits,
}

/// The memory and open files that are reserved for a node's store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    pub cache_bytes: u64,
    pub table_files_max: usize,
}

impl StoreLimits {
    pub fn log(self) {
        info!(
            cache_mib = self.cache_bytes >> 20,
            table_files_max = self.table_files_max,
            "what the store may take"
        );
    }
}

/// The open files and the memory that the system allows this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ProcessLimits {
    files_max: u64,
    memory_bytes: u64,
}

impl ProcessLimits {
    fn of_this_process(files_max: u64) -> Self {
        Self {
            files_max,
            memory_bytes: memory_bytes().unwrap_or(MEMORY_BYTES_UNKNOWN),
        }
    }
}

/// The memory for bodies and for the cache that this machine would get without a setting.
pub fn default_memory_bytes(config: &ServerConfig) -> (u64, u64) {
    let machine = ProcessLimits::of_this_process(0);
    default_memory(machine, config, config.directories.len() as u64)
}

fn default_memory(machine: ProcessLimits, config: &ServerConfig, process_count: u64) -> (u64, u64) {
    if config.is_witness {
        (witness::BODY_BYTES, *CACHE_BYTES.start())
    } else {
        (body_bytes(machine, process_count), cache_bytes(machine))
    }
}

/// A warning if `--cache-memory` is below 1 MiB, or above half of the available memory.
pub fn cache_warning(config: &ServerConfig) -> Option<String> {
    implausible_cache(config.cache_memory_bytes?, ProcessLimits::of_this_process(0))
}

fn implausible_cache(cache_bytes: u64, machine: ProcessLimits) -> Option<String> {
    let (size, memory) = (show_bytes(cache_bytes), show_bytes(machine.memory_bytes));
    if cache_bytes > machine.memory_bytes / 2 {
        Some(format!(
            "--cache-memory is {size}, and this process may use {memory}: it can be killed for lack of memory. \
             Choose less than half"
        ))
    } else {
        let warning = || format!("--cache-memory is only {size}, so gets will be slow. A usual size is 256MiB");
        (cache_bytes < CACHE_BYTES_PLAUSIBLE).then(warning)
    }
}

/// A warning if the machine has too little memory for its disks.
pub fn memory_warning(config: &ServerConfig) -> Option<String> {
    scarce_memory(config.directories.len() as u64, ProcessLimits::of_this_process(0))
}

fn scarce_memory(disk_count: u64, machine: ProcessLimits) -> Option<String> {
    let needed_bytes = disk_count * DISK_MEMORY_BYTES_MIN;
    (machine.memory_bytes < needed_bytes).then(|| {
        format!(
            "this server may use only {} of memory, so the kernel can kill it under load. Give it at least {}, which is {} for \
             each disk",
            show_bytes(machine.memory_bytes),
            show_bytes(needed_bytes),
            show_bytes(DISK_MEMORY_BYTES_MIN)
        )
    })
}

/// Chooses the limits on client connections and memory, and logs them.
pub fn choose(config: &ServerConfig, files_max: u64) -> ClientLimits {
    let machine = ProcessLimits::of_this_process(files_max);
    let bounds = share_of(machine, config);
    if let Some(warning) = config
        .cache_memory_bytes
        .and_then(|bytes| implausible_cache(bytes, machine))
    {
        warn!("{warning}");
    }
    if config
        .connections_max
        .is_some_and(|configured| configured / process_count(config) > bounds.connections_max as u64)
    {
        warn!(
            connections_max = bounds.connections_max,
            files_max,
            "--connections-max is more than the open files of this process allow: raise LimitNOFILE in systemd, or `ulimit -n`"
        );
    }
    info!(
        connections_max = bounds.connections_max,
        body_mib_max = bounds.body_bytes_max >> 20,
        files_max,
        memory_mib = machine.memory_bytes >> 20,
        "what clients may take"
    );
    bounds
}

/// The threads of the runtime of a worker or a witness. `None` for any other process, which keeps tokio's default.
pub fn runtime_threads(config: &ServerConfig) -> Option<usize> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    if config.is_witness {
        return Some(cores.min(witness::THREADS_MAX));
    }
    Some(worker_threads(cores, config.worker.as_ref()?.count))
}

fn worker_threads(cores: usize, worker_count: usize) -> usize {
    (THREADS_PER_CORE * cores).div_ceil(worker_count)
}

/// How many processes share the machine.
fn process_count(config: &ServerConfig) -> u64 {
    config.worker.as_ref().map_or(1, |worker| worker.count as u64)
}

fn share_of(machine: ProcessLimits, config: &ServerConfig) -> ClientLimits {
    let count = process_count(config);
    // Reserves files for the largest cluster on a machine with several disks, because each disk is a member.
    let members = if count > 1 { MEMBERS_MAX as u64 } else { MEMBERS_ASSUMED };
    let connections_max = match config.connections_max {
        Some(configured) => configured.div_ceil(count),
        None if config.is_witness => default_connections(machine).min(witness::CONNECTIONS_MAX),
        None => (default_connections(machine) / count).max(CONNECTIONS_MIN),
    };
    let (body_bytes, cache_bytes) = default_memory(machine, config, count);
    ClientLimits {
        connections_max: connections(machine, connections_max, FILES_PER_MEMBER * members),
        body_bytes_max: config.body_memory_bytes.unwrap_or(body_bytes) / count,
        store: StoreLimits {
            cache_bytes: config.cache_memory_bytes.unwrap_or(cache_bytes) / count,
            table_files_max: table_files(machine) as usize,
        },
    }
}

fn default_connections(machine: ProcessLimits) -> u64 {
    (machine.memory_bytes / SHARE / CONNECTION_BYTES).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
}

/// As many of the `wanted` connections as the open files allow.
fn connections(machine: ProcessLimits, wanted: u64, files_of_members: u64) -> usize {
    // Reserves at most half of the open files, so that a low limit still leaves some for clients.
    let kept = (FILES_KEPT + table_files(machine) + files_of_members).min(machine.files_max / 2);
    let by_files = machine.files_max.saturating_sub(kept);
    usize::try_from(wanted.min(by_files).max(1)).unwrap_or(usize::MAX)
}

fn body_bytes(machine: ProcessLimits, process_count: u64) -> u64 {
    (machine.memory_bytes / SHARE).clamp(*BODY_BYTES.start(), BODY_BYTES.end() * process_count)
}

fn cache_bytes(machine: ProcessLimits) -> u64 {
    (machine.memory_bytes / CACHE_SHARE).clamp(*CACHE_BYTES.start(), *CACHE_BYTES.end())
}

fn table_files(machine: ProcessLimits) -> u64 {
    (machine.files_max / TABLE_FILES_SHARE).clamp(*TABLE_FILES.start(), *TABLE_FILES.end())
}

/// Memory that this process may use: that of the machine or of its control group, whichever is
/// less.
fn memory_bytes() -> Option<u64> {
    let of_machine = fs::read_to_string("/proc/meminfo")
        .ok()
        .and_then(|text| total_of(&text));
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_groups = group_limits(Path::new("/sys/fs/cgroup"), &groups).into_iter().min();
    of_machine.into_iter().chain(of_groups).min()
}

/// Parses `MemTotal` from the text of `/proc/meminfo`, in bytes.
fn total_of(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Memory limits of the control groups in `/proc/self/cgroup`, and of their parents. In a
/// container, the file may name a group of the host, of which only the root is visible.
fn group_limits(root: &Path, groups: &str) -> Vec<u64> {
    let mut limits = Vec::new();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (root, files): (_, &[&str]) = match controllers {
            // Above `memory.high` the kernel throttles the group, so that is a limit, too.
            "" => (root.to_owned(), &["memory.max", "memory.high"]),
            "memory" => (root.join("memory"), &["memory.limit_in_bytes"]),
            _ => continue,
        };
        let mut group = Path::new(group.trim_start_matches('/'));
        loop {
            for file in files {
                let text = fs::read_to_string(root.join(group).join(file)).unwrap_or_default();
                // The value `max` means no limit, and is skipped because it does not parse.
                limits.extend(text.trim().parse::<u64>());
            }
            match group.parent() {
                Some(parent) => group = parent,
                None => break,
            }
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NodeSettings, resolve};

    const GIB: u64 = 1 << 30;

    const fn machine(files_max: u64, memory_bytes: u64) -> ProcessLimits {
        ProcessLimits {
            files_max,
            memory_bytes,
        }
    }

    fn node(connections_max: Option<u64>) -> ServerConfig {
        let settings = NodeSettings {
            connections_max,
            ..NodeSettings::default()
        };
        resolve(settings).expect("valid")
    }

    #[test]
    fn workers_divide_memory_connections_and_cores_but_not_files() {
        let share = |lines: &str, memory_bytes| {
            let settings = toml::from_str(&format!("data = '/d{{1..8}}'\n{lines}")).expect("settings");
            let worker = resolve(settings).expect("valid").for_disk(3);
            let limits = share_of(machine(65_536, memory_bytes), &worker);
            assert_eq!(limits.store.table_files_max, 4_096);
            (
                limits.connections_max,
                limits.body_bytes_max >> 20,
                limits.store.cache_bytes >> 20,
            )
        };
        assert_eq!(share("", 8 * GIB), (2_048, 256, 8));
        assert_eq!(share("", GIB / 2), (128, 16, 1));
        assert_eq!([24, 512].map(|gib| share("", gib * GIB).1), [768, 2_048]);
        let chosen = "connections_max = 80\nbody_memory = '1GiB'\ncache_memory = '2GiB'";
        assert_eq!(share(chosen, 8 * GIB), (10, 128, 256));
        assert_eq!([1, 6, 8, 32].map(|cores| worker_threads(cores, 12)), [1, 1, 2, 6]);
    }

    #[test]
    fn a_witness_stays_small_on_a_large_machine_unless_its_limits_are_set() {
        let limits = |lines: &str| {
            let config = resolve(toml::from_str(&format!("witness = true\n{lines}")).expect("settings"));
            let limits = share_of(machine(65_536, 64 * GIB), &config.expect("valid"));
            (
                limits.connections_max,
                limits.body_bytes_max >> 20,
                limits.store.cache_bytes >> 20,
            )
        };
        assert_eq!(limits(""), (256, 48, 8));
        let chosen = "connections_max = 900\nbody_memory = '1GiB'\ncache_memory = '2GiB'";
        assert_eq!(limits(chosen), (900, 1_024, 2_048));
    }

    #[test]
    fn connections_leave_files_and_memory_to_the_rest() {
        let connections = |machine, configured| share_of(machine, &node(configured)).connections_max;
        assert_eq!(connections(machine(65_536, 8 * GIB), None), 16_384);
        // A container of half a gigabyte.
        assert_eq!(connections(machine(65_536, GIB / 2), None), 1_024);
        // The default of most shells.
        assert_eq!(connections(machine(1_024, 8 * GIB), None), 512);
        // A setting counts as far as there are files.
        assert_eq!(connections(machine(65_536, GIB / 2), Some(10_000)), 10_000);
        assert_eq!(connections(machine(4_096, 8 * GIB), Some(10_000)), 2_048);
        assert_eq!(connections(machine(65_536, 8 * GIB), Some(0)), 1);
    }

    #[test]
    fn bodies_take_a_quarter_of_the_memory_within_reason() {
        assert_eq!(body_bytes(machine(0, 4 * GIB), 1), GIB);
        assert_eq!(body_bytes(machine(0, GIB / 8), 1), 64 << 20);
        assert_eq!(body_bytes(machine(0, 512 * GIB), 1), 2 * GIB);
    }

    #[test]
    fn the_cache_grows_with_the_memory_within_reason() {
        assert_eq!(cache_bytes(machine(0, 8 * GIB)), 64 << 20);
        assert_eq!(cache_bytes(machine(0, GIB / 2)), 8 << 20);
        assert_eq!(cache_bytes(machine(0, 1_024 * GIB)), 2 * GIB);
    }

    #[test]
    fn a_cache_without_a_unit_or_beyond_the_memory_gets_a_warning() {
        let warning = |cache_bytes| implausible_cache(cache_bytes, machine(0, 8 * GIB));
        assert_eq!((warning(1 << 20), warning(4 * GIB)), (None, None));
        assert!(warning(256).is_some_and(|text| text.contains("only 256 B")));
        assert!(warning(100 << 40).is_some_and(|text| text.contains("100 TiB, and this process may use 8.00 GiB")));
    }

    #[test]
    fn too_little_memory_for_the_disks_gets_a_warning() {
        assert_eq!(scarce_memory(2, machine(0, GIB / 2)), None);
        let warning = scarce_memory(12, machine(0, GIB / 2)).expect("too little");
        assert!(
            warning.contains("only 512 MiB") && warning.contains("at least 3.00 GiB"),
            "{warning}"
        );
    }

    #[test]
    fn open_tables_grow_with_the_files_and_connections_leave_them_free() {
        assert_eq!(table_files(machine(1_024, 0)), 300);
        assert_eq!(table_files(machine(65_536, 0)), 4_096);
        assert_eq!(table_files(machine(u64::MAX, 0)), 16_384);
        for files_max in [4_096, 8_192, 65_536, 1 << 20] {
            let machine = machine(files_max, 8 * GIB);
            let taken = connections(machine, u64::MAX, 768) as u64 + table_files(machine);
            assert_eq!(files_max - taken, FILES_KEPT + 768, "of {files_max} files");
        }
    }

    #[test]
    fn the_memory_of_this_machine_is_found_where_it_tells() {
        assert_eq!(
            total_of("MemTotal:        8000000 kB\nMemFree: 1 kB\n"),
            Some(8_192_000_000)
        );
        assert_eq!(total_of("nothing"), None);
        if Path::new("/proc/meminfo").exists() {
            assert!(memory_bytes().expect("it tells") > 64 << 20);
        }
    }

    #[test]
    fn the_tightest_group_counts() {
        let root = std::env::temp_dir().join(format!("holdfast-groups-{}", std::process::id()));
        let inner = root.join("outer/inner");
        fs::create_dir_all(&inner).expect("made");
        fs::write(root.join("outer/memory.max"), "1000\n").expect("written");
        fs::write(inner.join("memory.max"), "max\n").expect("written");
        assert_eq!(group_limits(&root, "0::/outer/inner\n"), [1_000]);
        fs::write(inner.join("memory.high"), "500\n").expect("written");
        assert_eq!(group_limits(&root, "0::/outer/inner\n"), [500, 1_000]);
        assert_eq!(group_limits(&root, "1:name=systemd:/\n"), [0; 0]);
        fs::remove_dir_all(&root).expect("removed");
    }
}

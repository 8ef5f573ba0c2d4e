//! The standard metrics of a process, from Linux's `/proc` (proc(5)). Other systems have none.

use std::fs;

use super::page::MetricsPage;
use crate::stats::memory_bytes;

/// The clock ticks per second in which `/proc` reports times, whatever the kernel's own rate is.
const TICKS_PER_S: f64 = 100.0;

pub(crate) fn write(page: &mut MetricsPage) {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // Fields are counted from the last `)`, because the second is the program's name, which may contain spaces.
    let field = |number: usize| {
        stat.rsplit_once(')')?
            .1
            .split_whitespace()
            .nth(number - 3)?
            .parse::<f64>()
            .ok()
    };
    let cpu_s = field(14)
        .zip(field(15))
        .map(|(user, system)| (user + system) / TICKS_PER_S);
    let started_s = number_after("/proc/stat", "btime")
        .zip(field(22))
        .map(|(boot_s, ticks)| boot_s + ticks / TICKS_PER_S);
    let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
    let open_max = number_after("/proc/self/limits", "Max open files");
    let resident = memory_bytes().map(|bytes| bytes as f64);
    for (name, help, value) in [
        ("process_cpu_seconds_total", "User and system CPU time.", cpu_s),
        ("process_start_time_seconds", "Start, in Unix time.", started_s),
        ("process_resident_memory_bytes", "Resident memory.", resident),
        ("process_virtual_memory_bytes", "Virtual memory.", field(23)),
        ("process_threads", "Threads.", field(20)),
        ("process_open_fds", "Open files and sockets.", open),
        ("process_max_fds", "Limit of open files and sockets.", open_max),
    ] {
        if let Some(value) = value {
            page.single(name, help, value);
        }
    }
}

fn number_after(path: &str, label: &str) -> Option<f64> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().next()?.parse().ok()
}

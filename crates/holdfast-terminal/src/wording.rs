//! Puts counts and durations into words, and holds the lines that one command prints and another reads.

/// `import DIR` notes this once all buckets and keys exist. A server that runs the command lets its clients in then.
pub const DIRECTORY_IS_SERVED: &str = "the buckets are served from now on, while their objects are copied";
/// `import DIR --keep-serving` notes this after its failure, instead of ending.
pub const DIRECTORY_STAYS_SERVED: &str = "the directory stays served, so that its buckets remain readable";

/// `1,204,311`.
pub fn grouped(count: u64) -> String {
    match count {
        ..1_000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1_000), count % 1_000),
    }
}

/// `1 key`, `1,200 keys`.
pub fn amount(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// `a, b`, or `a, b, c, d, e and 995 more`. A long list would bury the rest of a message.
pub fn some_of(names: &[String]) -> String {
    const NAMED_MAX: usize = 5;
    match names.split_at_checked(NAMED_MAX) {
        Some((named, others @ [_, ..])) => format!("{} and {} more", named.join(", "), grouped(others.len() as u64)),
        _ => names.join(", "),
    }
}

/// An estimate is rough, so it gets one unit.
pub fn rough_duration(seconds: u64) -> String {
    match seconds {
        ..90 => format!("{seconds} s"),
        90..5_400 => format!("{} min", (seconds + 30) / 60),
        5_400..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", seconds.saturating_add(43_200) / 86_400),
    }
}

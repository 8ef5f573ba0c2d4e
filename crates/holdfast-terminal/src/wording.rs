//! Puts counts and durations into words, and holds the lines that one command prints and another reads.

/// The message that `import DIR` prints once all buckets and keys exist. A server that runs the command admits its
/// clients when it reads this.
pub const DIRECTORY_IS_SERVED: &str = "the buckets are served from now on, while their objects are copied";
/// The message that `import DIR --keep-serving` prints after a failure, instead of exiting.
pub const DIRECTORY_STAYS_SERVED: &str = "the directory stays served, so that its buckets remain readable";

/// Formats a count with separators of thousands, such as `1,204,311`.
pub fn grouped(count: u64) -> String {
    match count {
        ..1_000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1_000), count % 1_000),
    }
}

/// Formats a count with its noun in singular or plural, such as `1 key` or `1,200 keys`.
pub fn amount(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// Joins at most five names, such as `a, b, c, d, e and 995 more`, because a long list would bury the rest of a
/// message.
pub fn some_of(names: &[String]) -> String {
    const NAMED_MAX: usize = 5;
    match names.split_at_checked(NAMED_MAX) {
        Some((named, others @ [_, ..])) => format!("{} and {} more", named.join(", "), grouped(others.len() as u64)),
        _ => names.join(", "),
    }
}

/// Formats an estimated duration in a single unit, such as `3 min`, because an estimate is rough.
pub fn rough_duration(seconds: u64) -> String {
    match seconds {
        ..90 => format!("{seconds} s"),
        90..5_400 => format!("{} min", (seconds + 30) / 60),
        5_400..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", seconds.saturating_add(43_200) / 86_400),
    }
}

//! Formats numbers, durations and lists of names for use in sentences.

use holdfast_core::types::garbage::GcBlocker;
use holdfast_text::escape::escape_control;

/// Formats a duration in a single unit.
pub(crate) fn duration_text(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0..90 => format!("{seconds} s"),
        90..5_400 => format!("{} min", (seconds + 30) / 60),
        5_400..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

pub(crate) fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", with_separators(count), if count == 1 { one } else { many })
}

/// A sentence to append, about the sum of some members' dead bytes. Empty if they have none.
pub(crate) fn dead_bytes_text(of_members: impl Iterator<Item = u64>) -> String {
    match of_members.fold(0, u64::saturating_add) {
        0 => String::new(),
        bytes => format!(
            " Deleted small objects still take about {} of disk space.",
            bytes_text(bytes)
        ),
    }
}

/// Capitalizes a clause and adds a full stop. The clause must begin with our own words, not with a name.
pub(crate) fn sentence(clause: &str) -> String {
    let mut text = format!("{clause}.");
    if let Some(initial) = text.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    text
}

pub(crate) fn copies_text(count: usize) -> String {
    counted(count as u64, "copy", "copies")
}

/// Formats a number with a comma every three digits.
fn with_separators(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Most names that a sentence lists. The rest is only counted.
const LISTED_MAX: usize = 4;

/// Joins names for a sentence: `a`, `a and b`, `a, b, c and d`, `a, b, c and 7 others`.
pub(crate) fn join_names(names: &[&str]) -> String {
    let mut names = names.to_vec();
    names.sort_unstable();
    match names.as_slice() {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [some @ .., last] if names.len() <= LISTED_MAX => format!("{} and {last}", some.join(", ")),
        _ => {
            let (some, others) = names.split_at(LISTED_MAX - 1);
            format!("{} and {} others", some.join(", "), others.len())
        }
    }
}

/// Makes outside text fit for sentences, labels and datagrams. Too long a text loses its middle, because the end
/// of a path names the disk, and the end of an error names the cause.
pub(crate) fn bounded_text(text: &str, bytes_max: usize) -> String {
    let text = escape_control(text);
    if text.len() <= bytes_max {
        return text.into_owned();
    }
    let half = bytes_max.saturating_sub('…'.len_utf8()) / 2;
    let is_boundary = |at: &usize| text.is_char_boundary(*at);
    let head_end = (0..=half).rfind(is_boundary).unwrap_or(0);
    let tail_start = (text.len() - half..text.len()).find(is_boundary).unwrap_or(text.len());
    format!("{}…{}", &text[..head_end], &text[tail_start..])
}

/// Formats a size with one decimal.
pub(crate) fn bytes_text(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes} B"),
        unit => format!(
            "{:.1} {}",
            bytes as f64 / 1024_u64.pow(unit) as f64,
            UNITS[unit as usize]
        ),
    }
}

pub(crate) fn progress_text(percent: u64, left_s: Option<u64>) -> String {
    match left_s {
        Some(left_s) => format!(
            "{percent} % done, about {} left",
            duration_text(left_s.saturating_mul(1_000))
        ),
        None => format!("{percent} % done"),
    }
}

/// Name of the reason why space cannot be freed.
pub(crate) const fn why_name(why: GcBlocker) -> &'static str {
    match why {
        GcBlocker::Away => "away",
        GcBlocker::Restarted => "restarted",
        GcBlocker::ClockOff => "clock off",
        GcBlocker::Hints => "holds hints",
        GcBlocker::Filling => "fills its disk",
        GcBlocker::Failed => "failed",
    }
}

#[cfg(test)]
mod tests {
    use super::bounded_text;

    #[test]
    fn outside_text_is_escaped_and_keeps_both_ends() {
        assert_eq!(bounded_text("a\nb", 6), "a\\x0ab");
        assert_eq!(bounded_text("/éééééé/d1", 11), "/é…/d1");
    }
}

//! Merges the metrics pages of a machine's workers into one.
//!
//! Prometheus' text format demands that all lines of a family stand together, under one `HELP` and one `TYPE`,
//! and that no series comes twice. So each sample gets the label `worker`, which no page uses itself.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::page::label_value;

#[derive(Default)]
struct Family<'a> {
    help: Option<&'a str>,
    kind: Option<&'a str>,
    samples: String,
}

/// Merges the workers' metrics pages, keeping the families for which `is_shown` holds.
pub(super) fn merge(pages: &BTreeMap<String, String>, is_shown: impl Fn(&str) -> bool) -> String {
    let mut families = BTreeMap::<&str, Family<'_>>::new();
    for (worker, page) in pages {
        let label = format!("worker=\"{}\"", label_value(worker));
        // The metric family of the last `HELP` or `TYPE` line. A histogram's samples have longer names than that.
        let mut described = "";
        for line in page.lines() {
            if let Some(comment) = line.strip_prefix("# ") {
                let mut words = comment.split(' ');
                let (Some(keyword @ ("HELP" | "TYPE")), Some(name)) = (words.next(), words.next()) else {
                    continue;
                };
                described = name;
                let Family { help, kind, .. } = families.entry(name).or_default();
                if keyword == "HELP" { help } else { kind }.get_or_insert(line);
            } else if let Some((name, rest)) = line.find(['{', ' ']).map(|end| line.split_at(end)) {
                let is_part = matches!(name.strip_prefix(described), Some("_bucket" | "_sum" | "_count"));
                let samples = &mut families
                    .entry(if is_part { described } else { name })
                    .or_default()
                    .samples;
                let _ = match rest.strip_prefix('{') {
                    Some(labels) => writeln!(samples, "{name}{{{label},{labels}"),
                    None => writeln!(samples, "{name}{{{label}}}{rest}"),
                };
            }
        }
    }
    let mut merged = String::new();
    for (_, family) in families.iter().filter(|(name, _)| is_shown(name)) {
        for comment in [family.help, family.kind].into_iter().flatten() {
            let _ = writeln!(merged, "{comment}");
        }
        merged.push_str(&family.samples);
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::merge;

    #[test]
    fn families_stand_together_under_one_head_and_samples_name_their_worker() {
        let first = "# HELP t Time.\n# TYPE t histogram\nt_bucket{le=\"1\"} 2\nt_sum 3\nt_count 2\n\n\
                     # HELP up Up.\n# TYPE up gauge\nup{member=\"a {b\"} 1\n# TYPE secret gauge\nsecret 1\n";
        let second =
            "# HELP up Up.\n# TYPE up gauge\nup{member=\"c\"} 0\n# HELP t Time.\n# TYPE t histogram\nt_sum 4\n";
        let pages = [("a", first), ("b\"", second)].map(|(worker, page)| (worker.to_owned(), page.to_owned()));
        let expected = r#"# HELP t Time.
# TYPE t histogram
t_bucket{worker="a",le="1"} 2
t_sum{worker="a"} 3
t_count{worker="a"} 2
t_sum{worker="b\""} 4
# HELP up Up.
# TYPE up gauge
up{worker="a",member="a {b"} 1
up{worker="b\"",member="c"} 0
"#;
        assert_eq!(merge(&pages.into(), |family| family != "secret"), expected);
    }
}

//! Writes Prometheus' text format. No family can be written without its help text.

use std::fmt::{Display, Write};

pub(crate) struct MetricsPage(pub(crate) String);

impl MetricsPage {
    /// Writes a metric family with one sample.
    pub(crate) fn single(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, help);
        let _ = writeln!(self.0, "{name} {value}");
    }

    /// Writes a metric family with one sample for each value of a label.
    pub(crate) fn labelled<'a, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (&'a str, V)>,
    ) {
        self.with_labels(
            name,
            help,
            [label],
            samples.into_iter().map(|(key, value)| ([key], value)),
        );
    }

    /// Writes a metric family with one sample for each combination of the values of several labels.
    pub(crate) fn with_labels<'a, V: Display, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = ([&'a str; N], V)>,
    ) {
        // Removes duplicates: two members may have the same name, and Prometheus refuses a repeated series.
        let samples = std::collections::BTreeMap::from_iter(samples);
        if !samples.is_empty() {
            self.head(name, help);
        }
        for (keys, value) in samples {
            let pairs = (labels.iter().zip(keys)).map(|(label, key)| format!("{label}=\"{}\"", label_value(key)));
            let _ = writeln!(self.0, "{name}{{{}}} {value}", Vec::from_iter(pairs).join(","));
        }
    }

    fn head(&mut self, name: &str, help: &str) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }
}

/// Escapes a text for the place between a label's quotes.
pub(super) fn label_value(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::MetricsPage;

    #[test]
    fn label_values_are_escaped_and_unique() {
        let mut page = MetricsPage(String::new());
        page.labelled("a", "Help.", "member", [("\"\\\n", 1), ("\"\\\n", 2)]);
        assert_eq!(page.0, "# HELP a Help.\n# TYPE a gauge\na{member=\"\\\"\\\\\\n\"} 2\n");
    }
}

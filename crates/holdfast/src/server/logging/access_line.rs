//! Formats the plain lines of the access log, at about half the cost of `tracing_subscriber`'s formatter.
//!
//! That formatter takes the name, the `=` and the value of each field through its code for colours, and
//! we would have to escape each of these pieces. Every request pays for twelve fields.
//!
//! **Invariant:** a line has the same bytes as that formatter would write.

use std::fmt::{self, Write};

use holdfast_api::http::ACCESS_TARGET;
use holdfast_node::escape::escape_control;
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{Format, FormatEvent, FormatFields, Full, Writer};
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::registry::LookupSpan;

/// Enough for the fields of a usual line, so that their buffer need not grow.
const FIELDS_BYTES: usize = 512;

pub(super) fn is_access(event: &Metadata<'_>) -> bool {
    event.target() == ACCESS_TARGET
}

/// Formats the access log itself. Other lines, and lines with colours or spans, go to `general`.
pub(super) struct PlainFormat<T> {
    timer: T,
    general: Format<Full, T>,
}

impl<T: Clone> PlainFormat<T> {
    pub(super) fn new(timer: T) -> Self {
        let general = Format::default().with_timer(timer.clone());
        Self { timer, general }
    }
}

impl<S, N, T> FormatEvent<S, N> for PlainFormat<T>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    T: FormatTime,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut line: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if !is_access(event.metadata()) || line.has_ansi_escapes() || context.parent_span().is_some() {
            return self.general.format_event(context, line, event);
        }
        let mut fields = Fields(String::with_capacity(FIELDS_BYTES));
        event.record(&mut fields);
        self.timer.format_time(&mut line)?;
        let (level, fields) = (event.metadata().level(), escape_control(&fields.0));
        writeln!(line, " {level:>5} {ACCESS_TARGET}:{fields}")
    }
}

/// ` name=value` for each field.
struct Fields(String);

impl Fields {
    /// Writes a number with at least this many digits.
    fn push_digits(&mut self, number: u64, digits_min: u32) {
        if number >= 10 || digits_min > 1 {
            self.push_digits(number / 10, digits_min.saturating_sub(1));
        }
        self.0.push(char::from(b'0' + (number % 10) as u8));
    }
}

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.extend([" ", field.name(), "="]);
        self.push_digits(value, 1);
    }

    /// Durations have three decimals, and need no search for the shortest form of a float.
    fn record_f64(&mut self, field: &Field, value: f64) {
        let thousandths = (value * 1e3 + 0.5) as u32;
        if thousandths == 0 || (f64::from(thousandths) / 1e3).to_bits() != value.to_bits() {
            return self.record_debug(field, &value);
        }
        self.record_u64(field, u64::from(thousandths / 1_000));
        self.0.push('.');
        match u64::from(thousandths % 1_000) {
            decimals if decimals.is_multiple_of(100) => self.push_digits(decimals / 100, 1),
            decimals if decimals.is_multiple_of(10) => self.push_digits(decimals / 10, 2),
            decimals => self.push_digits(decimals, 3),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if value.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            self.0.extend([" ", field.name(), "=\"", value, "\""]);
        } else {
            self.record_debug(field, &value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.extend([" ", field.name(), "="]);
        // A string takes any text.
        let _ = write!(self.0, "{value:?}");
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Mutex;

    use super::super::EscapedFields;
    use super::*;

    #[test]
    fn a_line_is_what_the_general_formatter_writes() {
        let timer: fn(&mut Writer<'_>) -> fmt::Result = |line| line.write_str("noon");
        let log = || {
            for text in ["GetObject", "", "-", "a \"b\\\u{9b}2J\n\u{202e}é"] {
                tracing::info!(target: ACCESS_TARGET, text, path = %text, status = 200_u16, ms = 0.25, whole = true);
            }
            for ms in [0.0, 0.001, 0.05, 0.1, 1.0, 12.345, 100.23, 0.1234, 5e9, -1.0] {
                tracing::info!(target: ACCESS_TARGET, ms, bytes = ms as u64);
            }
        };
        let subscriber = |writer| {
            let lines = tracing_subscriber::fmt().with_ansi(false).with_timer(timer);
            lines.with_writer(Mutex::new(writer)).fmt_fields(EscapedFields)
        };
        let [(general, to_general), (own, to_own)] = [(); 2].map(|()| io::pipe().expect("a pipe"));
        tracing::subscriber::with_default(subscriber(to_general).finish(), log);
        tracing::subscriber::with_default(subscriber(to_own).event_format(PlainFormat::new(timer)).finish(), log);
        let [general, own] = [general, own].map(|reader| io::read_to_string(reader).expect("text"));
        assert_eq!(own.lines().count(), 14);
        assert_eq!(own, general);
    }
}

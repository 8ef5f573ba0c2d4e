//! Log lines, on standard error: for people, or one JSON object each.
//!
//! **Invariant.** Control characters are escaped here, for all fields of all events, so no other code
//! needs to know whether its text comes from a client.

mod output;

pub use output::publish_drops;

use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use holdfast_api::http::LOG_DIRECTIVES;
use holdfast_terminal::failure::Failure;
use holdfast_text::escape::{escape_control, escape_control_in_json};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use crate::config::{LogFormat, ServerConfig};
use output::LogOutput;

/// How long a stop waits for a log that takes nothing. A launcher waits after its workers, and both waits and the
/// shutdown delay fit into the 10 s of `docker stop`.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);
/// The same after a failure or a panic, whose last lines are the only clue.
const FAILURE_FLUSH_WITHIN: Duration = Duration::from_secs(10);

/// Waits a moment for the queued log lines. Call this before the process exits.
pub fn flush() {
    output::flush(FLUSH_WITHIN);
}

/// Like [`flush`], but waits longer.
pub fn flush_failure() {
    output::flush(FAILURE_FLUSH_WITHIN);
}

/// Writes text to standard error without waiting for it. A process that handles SIGTERM itself must not write there
/// directly, because a full pipe would keep it from stopping.
pub fn print(text: &str) {
    // If no thread can be started, the text stays queued for the next call.
    let _ = output::start();
    output::print(text);
}

/// Ends the log of a command that has one. A failure is printed through it, and returned as already reported.
pub fn finish(ended: Result<(), Failure>, json: bool) -> Result<(), Failure> {
    match ended {
        Err(failure) if output::is_started() => {
            output::print(&failure.text(json));
            flush_failure();
            Err(Failure::already_reported(failure.exit))
        }
        ended => {
            flush();
            ended
        }
    }
}

/// Adds the field `disk` to every line of this process, because all workers share one log.
pub fn name_disk(path: &Path, format: LogFormat) {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let quoted = serde_json::json!(path.to_string_lossy()).to_string();
    let quoted = escape_control_in_json(&quoted);
    match format {
        LogFormat::Plain => output::replace_line_ends("\n", format!(" disk={quoted}\n")),
        LogFormat::Json => output::replace_line_ends("}\n", format!(",\"disk\":{quoted}}}\n")),
    }
}

pub fn start(config: &ServerConfig) -> Result<(), Failure> {
    let filter = filter(&config.log)?;
    output::start().map_err(|error| Failure::io("threads cannot be started", &error))?;
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_timer(write_time as fn(&mut Writer<'_>) -> fmt::Result)
        .with_ansi(std::io::stderr().is_terminal());
    let started = match config.log_format {
        LogFormat::Plain => lines.with_writer(LogOutput).fmt_fields(EscapedFields).try_init(),
        LogFormat::Json => lines
            .with_writer(EscapedJson(LogOutput))
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .try_init(),
    };
    started.map_err(|error| Failure::new(format!("logging cannot be started: {error}"), "report this as a bug"))?;
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::force_capture();
        tracing::error!(%backtrace, "a bug in Holdfast, please report it: {panic}");
        // Only a panic that ends the process waits for the log. Any other would hold up a thread that serves requests.
        if cfg!(panic = "abort") || std::thread::current().name() == Some("main") {
            flush_failure();
        }
    }));
    Ok(())
}

/// Writes a log line's timestamp in the format of `tracing_subscriber`'s own timer, at a fraction of its cost.
fn write_time(line: &mut Writer<'_>) -> fmt::Result {
    write!(line, "{:.6}", jiff::Timestamp::now())
}

/// Formats the fields of a plain line. The colours of time and level are added outside of it.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut EscapedText(writer)), fields)
    }
}

struct EscapedText<'writer>(Writer<'writer>);

impl fmt::Write for EscapedText<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write_str(&escape_control(text))
    }
}

/// Escapes control characters in JSON log lines. Each write is one whole line, so no character is split.
struct EscapedJson<W>(W);

impl<'a, W: MakeWriter<'a>> MakeWriter<'a> for EscapedJson<W> {
    type Writer = EscapedJson<W::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        EscapedJson(self.0.make_writer())
    }

    fn make_writer_for(&'a self, event: &tracing::Metadata<'_>) -> Self::Writer {
        EscapedJson(self.0.make_writer_for(event))
    }
}

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0
            .write_all(escape_control_in_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Quiets the storage engine, which logs each table it writes, and damaged blocks, which the store reports itself.
const STORE_DIRECTIVES: &str = "fjall=warn,lsm_tree=warn,lsm_tree::table::block=off";

/// Builds the log filter from `--log`, with default directives for the libraries that it does not mention.
pub fn filter(written: &str) -> Result<EnvFilter, Failure> {
    // In release 0.2.0, `holdfast_api` was also the target of all that `holdfast_objects` logs. A later
    // directive for the same target wins, so a filter can still name the two apart.
    let for_objects = written.split(',').filter(|one| one.starts_with("holdfast_api"));
    let for_objects: String = for_objects
        .map(|one| one.replacen("_api", "_objects", 1) + ",")
        .collect();
    let directives = format!("{STORE_DIRECTIVES},{LOG_DIRECTIVES},{for_objects}{written}");
    EnvFilter::try_new(directives).map_err(|error| {
        Failure::usage(
            format!("`{written}` is not a log filter: {error}"),
            "write for example info, warn or info,holdfast_node=debug",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_read_or_refused() {
        assert!(filter("info").is_ok());
        assert!(filter("warn,holdfast_node=debug").is_ok());
        assert!(filter("holdfast=loud").is_err());
    }

    #[test]
    fn a_directive_for_the_api_covers_the_objects_unless_they_have_their_own() {
        let shown = |written| filter(written).expect("a filter").to_string();
        assert!(shown("warn,holdfast_api=debug").contains("holdfast_objects=debug"));
        let both = shown("holdfast_objects=warn,holdfast_api=debug");
        assert!(both.contains("holdfast_objects=warn") && !both.contains("holdfast_objects=debug"));
    }

    /// The access log once kept the control characters of a stranger's path.
    #[test]
    fn no_field_of_a_line_has_a_control_character() {
        let (reader, writer) = io::pipe().expect("a pipe");
        let lines = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(std::sync::Mutex::new(writer));
        let path = "/a\u{9b}2J\nforged";
        tracing::subscriber::with_default(lines.fmt_fields(EscapedFields).finish(), || {
            tracing::info!(%path, "for {path}");
        });
        let line = io::read_to_string(reader).expect("text");
        assert!(line.ends_with("path=/a\\x9b2J\\x0aforged\n"), "{line}");
        assert!(!line.trim_end().contains(char::is_control), "{line}");

        let mut json = EscapedJson(Vec::new());
        io::Write::write_all(&mut json, "{\"path\":\"\u{9b}\"}\n".as_bytes()).expect("in memory");
        assert_eq!(json.0, b"{\"path\":\"\\u009b\"}\n");
    }
}

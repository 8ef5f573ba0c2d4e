//! Log lines, on standard error: for people, or one JSON object each.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::time::SystemTime;

use crate::config::{LogFormat, ServerConfig};
use crate::failure::Failure;

pub fn start(config: &ServerConfig) -> Result<(), Failure> {
    let filter = filter(&config.log)?;
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_timer(SystemTime)
        .with_ansi(std::io::stderr().is_terminal());
    let started = match config.log_format {
        LogFormat::Plain => lines.try_init(),
        LogFormat::Json => lines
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
    }));
    Ok(())
}

/// The storage engine logs every table that it writes.
const STORE_DIRECTIVES: &str = "fjall=warn,lsm_tree=warn";

/// The filter of the settings, and directives for libraries that it does not mention.
pub fn filter(written: &str) -> Result<EnvFilter, Failure> {
    let directives = format!("{STORE_DIRECTIVES},{},{written}", holdfast_api::serve::LOG_DIRECTIVES);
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
}

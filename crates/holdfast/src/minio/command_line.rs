//! MinIO's command line: its flags, as hidden flags of `holdfast server`, and the forms that clap would not read.

use std::ffi::OsString;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use holdfast_terminal::failure::Failure;

const PROGRAM: &str = "minio";
const FLAGS_WITH_VALUE: [&str; 8] = [
    "address",
    "console-address",
    "certs-dir",
    "S",
    "config-dir",
    "C",
    "ftp",
    "sftp",
];
/// MinIO's tuning flags, which take a value and are ignored. `--interface` is not ignored: it limits who can connect.
const IGNORED_FLAGS: [&str; 16] = [
    "conn-read-deadline",
    "conn-user-timeout",
    "conn-write-deadline",
    "crossdomain-xml",
    "dns-cache-ttl",
    "idle-timeout",
    "listeners",
    "log-dir",
    "log-prefix",
    "log-size",
    "max-idle-conns-per-host",
    "memlimit",
    "read-header-timeout",
    "recv-buf-size",
    "send-buf-size",
    "shutdown-timeout",
];
const SWITCHES: [&str; 6] = ["quiet", "anonymous", "json", "compat", "no-compat", "log-compress"];

// MinIO's flags are hidden, because they would duplicate Holdfast's own flags in the help.
#[derive(Args, Debug, Default, PartialEq, Eq)]
pub struct MinioArgs {
    #[arg(value_name = "DIR", hide = true)]
    pub directories: Vec<PathBuf>,
    /// The program was called `minio`
    #[arg(long, hide = true)]
    pub as_minio: bool,
    #[arg(long, hide = true)]
    pub address: Option<String>,
    #[arg(long, hide = true)]
    pub console_address: Option<String>,
    #[arg(long, short = 'S', hide = true)]
    pub certs_dir: Option<PathBuf>,
    #[arg(long, short = 'C', hide = true)]
    pub config_dir: Option<PathBuf>,
    #[arg(long, alias = "sftp", hide = true)]
    pub ftp: Vec<String>,
    #[arg(long, hide = true, action = clap::ArgAction::Count)]
    pub quiet: u8,
    /// These have no effect
    #[arg(long, aliases = ["compat", "no-compat", "log-compress"], hide = true, action = clap::ArgAction::Count)]
    pub anonymous: u8,
    /// The names of MinIO's flags that have no effect, and are warned of
    #[arg(long = "ignored-minio-flag", hide = true)]
    pub ignored_flags: Vec<String>,
    #[arg(long, env = "HOLDFAST_IMPORT_MINIO", hide = true)]
    pub import_minio: Option<String>,
    #[arg(long, env = "HOLDFAST_IMPORT_LEAVE_OUT", hide = true)]
    pub import_leave_out: Option<String>,
    #[arg(long, env = "HOLDFAST_IMPORT_FLAGS", hide = true)]
    pub import_flags: Option<String>,
}

impl MinioArgs {
    /// Whether these arguments select MinIO mode. Outside that mode, MinIO's flags are refused, not ignored.
    pub(super) fn selects_mode(&self) -> Result<bool, Failure> {
        if self.as_minio || !self.directories.is_empty() {
            return Ok(true);
        }
        let only_variables = Self {
            import_minio: self.import_minio.clone(),
            import_leave_out: self.import_leave_out.clone(),
            import_flags: self.import_flags.clone(),
            ..Self::default()
        };
        if *self == only_variables {
            return Ok(false);
        }
        Err(Failure::usage(
            "MinIO's flags need MinIO's command line, which names the directory without --data",
            "write `server DIR --address :9000`, or use --s3-bind, --rest-bind, --tls-cert and --tls-key",
        ))
    }
}

/// Rewrites a MinIO command line into Holdfast's, and leaves any other unchanged. Returns `Break` with the exit code if
/// it has answered the command itself.
pub fn rewrite_arguments(words: Vec<OsString>) -> ControlFlow<ExitCode, Vec<OsString>> {
    let other_command = match rewrite(words) {
        Ok(words) => return ControlFlow::Continue(words),
        Err(other_command) => other_command,
    };
    if ["--version", "-version", "-v"].contains(&other_command.as_str()) {
        let _ = writeln!(
            std::io::stdout(),
            "minio version {} (Holdfast)",
            env!("CARGO_PKG_VERSION")
        );
        return ControlFlow::Break(ExitCode::SUCCESS);
    }
    let failure = Failure::usage(
        format!("this is Holdfast, which knows only `minio server`, and not `minio {other_command}`"),
        "run `minio server DIR`, or see `holdfast --help`",
    );
    failure.report(false);
    ControlFlow::Break(ExitCode::from(failure.exit as u8))
}

/// Rewrites the arguments of `minio server`. Any other command of `minio` is returned as the error. It must not reach
/// clap, because Holdfast has a `gateway` too.
fn rewrite(words: Vec<OsString>) -> Result<Vec<OsString>, String> {
    let program = words.first().and_then(|path| Path::new(path).file_name());
    // Also accepts `minio` as the first argument, because entry points of containers pass the program's name on.
    let has_name_in_front = words.get(1).is_some_and(|word| word == PROGRAM);
    let is_minio = has_name_in_front || program.is_some_and(|name| name == PROGRAM);
    let first = 1 + usize::from(has_name_in_front);
    let mut at = first;
    while let Some(flag) = words.get(at).and_then(minio_flag) {
        at += 1 + usize::from(FLAGS_WITH_VALUE.contains(&flag) || IGNORED_FLAGS.contains(&flag));
    }
    let command = words.get(at).map(|word| word.to_string_lossy().into_owned());
    match command.as_deref() {
        Some("server") => {}
        _ if !is_minio => return Ok(words),
        None | Some("help" | "--help" | "-h") => {
            return Ok(["holdfast", "server", "--help"].map(OsString::from).into());
        }
        Some(other) => return Err(other.to_owned()),
    }
    let mut rewritten = vec![OsString::from("holdfast"), OsString::from("server")];
    rewritten.extend(is_minio.then(|| OsString::from("--as-minio")));
    let mut rest = words[first..at].iter().chain(&words[at + 1..]);
    while let Some(word) = rest.next() {
        let Some(flag) = minio_flag(word).filter(|flag| !flag.starts_with(['S', 'C'])) else {
            rewritten.push(word.clone());
            continue;
        };
        let (name, value) = flag
            .split_once('=')
            .map_or((flag, None), |(name, value)| (name, Some(value)));
        // Normalises Go's flag syntax, which allows one dash before a long flag, and a value after a switch.
        rewritten.push(match value.filter(|_| SWITCHES.contains(&name)) {
            Some("0" | "f" | "F" | "false" | "False" | "FALSE") => continue,
            Some("1" | "t" | "T" | "true" | "True" | "TRUE") => format!("--{name}").into(),
            // A flag that lacks its value stays as it is, so that clap refuses it.
            None if IGNORED_FLAGS.contains(&name) && (value.is_some() || rest.next().is_some()) => {
                format!("--ignored-minio-flag={name}").into()
            }
            _ => format!("--{flag}").into(),
        });
    }
    Ok(rewritten)
}

/// Strips the dashes from `word` and keeps any `=VALUE`. `None` unless it is one of MinIO's flags.
fn minio_flag(word: &OsString) -> Option<&str> {
    let flag = word.to_str()?.strip_prefix('-')?.trim_start_matches('-');
    let name = flag.split('=').next()?;
    (FLAGS_WITH_VALUE.contains(&name) || SWITCHES.contains(&name) || IGNORED_FLAGS.contains(&name)).then_some(flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(line: &str) -> Result<String, String> {
        let words = rewrite(line.split(' ').map(OsString::from).collect())?;
        Ok(Vec::from_iter(words.iter().map(|word| word.to_string_lossy())).join(" "))
    }

    #[test]
    fn minios_forms_become_holdfasts() {
        for (line, expected) in [
            ("/usr/bin/minio server /data", "--as-minio /data"),
            ("/holdfast minio server /data", "--as-minio /data"),
            ("minio --quiet -S server server d", "--as-minio --quiet -S server d"),
            ("minio server -address=:1 d -json", "--as-minio --address=:1 d --json"),
            ("holdfast --certs-dir=c -C x server d", "--certs-dir=c -C x d"),
            ("minio server --anonymous=true -json=0 d", "--as-minio --anonymous d"),
            (
                "minio server --idle-timeout 30s d -memlimit=1G",
                "--as-minio --ignored-minio-flag=idle-timeout d --ignored-minio-flag=memlimit",
            ),
            ("minio --quiet", "--help"),
        ] {
            assert_eq!(rewritten(line), Ok(format!("holdfast server {expected}")));
        }
        assert_eq!(rewritten("minio gateway s3"), Err("gateway".to_owned()));
        assert_eq!(rewritten("minio --version"), Err("--version".to_owned()));
    }

    #[test]
    fn holdfasts_own_lines_stay() {
        for line in [
            "holdfast",
            "holdfast server --data minio server --log debug",
            "holdfast --json ls minio",
            "holdfast --help server",
            "holdfast gateway --via minio",
        ] {
            assert_eq!(rewritten(line).as_deref(), Ok(line));
        }
    }
}

//! Makes `docs/reference/settings.md` from the definitions of the command line, and fails when the page is
//! out of date.

use std::fmt::Write;
use std::path::Path;

use clap::{Arg, Args, Command, Subcommand};

use crate::commands::ServerCommand;
use crate::config::NodeSettings;

const UPDATE_VARIABLE: &str = "UPDATE_SETTINGS_PAGE";
const UPDATE_COMMAND: &str = "UPDATE_SETTINGS_PAGE=1 cargo test -p holdfast --lib settings_page";

const NODE: &str = "\
`holdfast server` takes each setting from the first of these that has it: the flag, the environment
variable, the configuration file, the default. `--config` or `HOLDFAST_CONFIG` names the file, which
is TOML; an unknown key in it is an error. [`deploy/holdfast.toml`](../../deploy/holdfast.toml) is a file
to begin with. An empty variable counts as unset. In the file, a list may also be one text with commas.
A path may begin with `~/`, which is the home directory unless the path exists as it is written.

`holdfast server --check …` [tries the settings out](../operate/deploy.md#check-the-settings). A node reads them when
it starts. [Limits](limits.md) says what happens at each limit.
`holdfast server DIR` also takes [MinIO's flags and variables](minio.md).
";

const GATEWAY: &str = "\
`holdfast gateway` takes flags and environment variables, and has no configuration file.
";

const DEV: &str = "\
`holdfast dev` only takes flags. `--set KEY=VALUE` gives all nodes of a new cluster a setting from the
tables above, with its file key: `--set dead_wait_s=60`. `shutdown_delay_s` is 0 unless it is set.
";

/// Which columns a table of settings has in addition to the flag.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Columns {
    Flag,
    Variable,
    VariableAndKey,
}

fn page() -> String {
    let mut cli = ServerCommand::augment_subcommands(Command::new("holdfast"));
    cli.build();
    let command = |name: &str| cli.find_subcommand(name).expect("a command");
    let mut page = format!("<!-- Made from the code. Do not edit this page; run: {UPDATE_COMMAND} -->\n\n# Settings\n");
    for (title, text, name, columns) in [
        ("Nodes", NODE, "server", Columns::VariableAndKey),
        ("Gateways", GATEWAY, "gateway", Columns::Variable),
        ("Test clusters", DEV, "dev", Columns::Flag),
    ] {
        write!(page, "\n## {title}\n\n{text}").expect("a string");
        write_tables(&mut page, command(name), columns);
    }
    page
}

/// Writes a table for each heading of a command's help.
fn write_tables(page: &mut String, command: &Command, columns: Columns) {
    let is_setting = |arg: &&Arg| !arg.is_hide_set() && !matches!(arg.get_id().as_str(), "help");
    let settings: Vec<&Arg> = command.get_arguments().filter(is_setting).collect();
    let mut headings: Vec<Option<&str>> = Vec::new();
    for heading in settings.iter().map(|arg| arg.get_help_heading()) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings {
        if let Some(heading) = heading {
            write!(page, "\n### {heading}\n").expect("a string");
        }
        page.push_str(match columns {
            Columns::Flag => "\n| flag | default | meaning |\n|---|---|---|\n",
            Columns::Variable => "\n| flag | variable | default | meaning |\n|---|---|---|---|\n",
            Columns::VariableAndKey => "\n| flag | variable | file key | default | meaning |\n|---|---|---|---|---|\n",
        });
        for arg in settings.iter().filter(|arg| arg.get_help_heading() == heading) {
            page.push_str(&row(arg, columns));
        }
    }
}

fn row(arg: &Arg, columns: Columns) -> String {
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values());
    let separator = if arg.is_require_equals_set() { '=' } else { ' ' };
    let value = value
        .map(|names| format!("{separator}{}", names.join(" ")))
        .unwrap_or_default();
    let mut cells = vec![format!("`--{}{value}`", arg.get_long().expect("a flag"))];
    if columns != Columns::Flag {
        let variable = arg.get_env().map(|name| format!("`{}`", name.to_string_lossy()));
        cells.push(variable.unwrap_or_default());
    }
    if columns == Columns::VariableAndKey {
        let id = arg.get_id();
        let has_key = NodeSettings::augment_args(Command::new(""))
            .get_arguments()
            .any(|arg| arg.get_id() == id);
        cells.push(if has_key { format!("`{id}`") } else { String::new() });
    }
    let help = arg.get_help().expect("help").to_string();
    let (summary, default) = help.split_once(" [default: ").unwrap_or((&help, ""));
    cells.push(with_code(default.trim_end_matches(']')));
    let details = arg.get_long_help().map(ToString::to_string).unwrap_or_default();
    let mut meaning = summary.to_owned();
    for value in arg.get_possible_values() {
        if let Some(help) = value.get_help() {
            write!(meaning, ". `{}`: {help}", value.get_name()).expect("a string");
        }
    }
    if let Some((_, details)) = details.split_once("\n\n") {
        write!(meaning, ". {}", details.trim_end_matches('.')).expect("a string");
    }
    cells.push(with_code(&meaning));
    let mut row = String::from("|");
    for cell in &cells {
        row.push_str(if cell.is_empty() { "" } else { " " });
        row.push_str(cell);
        row.push_str(" |");
    }
    row.push('\n');
    row
}

/// Puts backticks around the flags in a help text that have none yet.
fn with_code(text: &str) -> String {
    let mark = |word: &str| {
        let flag = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        if flag.starts_with("--") {
            format!("`{flag}`{}", &word[flag.len()..])
        } else {
            word.to_owned()
        }
    };
    let pieces = text.split('`').enumerate().map(|(index, piece)| {
        if index % 2 == 1 {
            return piece.to_owned();
        }
        piece.split(' ').map(mark).collect::<Vec<_>>().join(" ")
    });
    pieces.collect::<Vec<_>>().join("`")
}

#[test]
fn settings_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let page = page();
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        std::fs::write(&path, page).expect("the page can be written");
        return;
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == page,
        "docs/reference/settings.md is out of date. Make it again with: {UPDATE_COMMAND}"
    );
}

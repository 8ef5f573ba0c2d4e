//! The shell at a terminal, with a prompt, history and completion.
//!
//! Ctrl-C cancels the line or the running command, and Ctrl-D on an empty line ends the shell. The
//! shell goes on after a command that failed, so it always ends with success.

use std::cell::RefCell;
use std::io::Write;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use holdfast_client::HfUri;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use tokio::runtime::Runtime;

use super::command::{self, ArgumentKind, COMMANDS};
use super::session::{Next, Session};

const HISTORY_LINES_MAX: usize = 1_000;
/// The timeout of a tab completion's request, because a user who types must not wait for a node that is down.
const COMPLETION_PATIENCE: Duration = Duration::from_millis(800);
const NAMES_MAX: u32 = 100;

pub fn run(session: Session, runtime: &Runtime) -> Result<(), Failure> {
    let session = Rc::new(RefCell::new(session));
    let mut editor = editor(Rc::clone(&session), runtime)?;
    let history = history_path();
    if let Some(path) = &history {
        // Ignores errors, because the first session has no history file.
        let _ = editor.load_history(path);
    }
    let hello = concat!("holdfast ", env!("CARGO_PKG_VERSION"), "; `help` lists the commands\n");
    std::io::stdout()
        .write_all(hello.as_bytes())
        .map_err(|error| Failure::io("cannot write to the terminal", &error))?;
    loop {
        let prompt = format!("{}> ", session.borrow().prompt_name());
        match editor.readline(&prompt) {
            Ok(line) if line.trim().is_empty() || line.trim_start().starts_with('#') => {}
            Ok(line) => {
                if let Some(path) = &history {
                    // Saves each line at once, so that a killed session keeps its history. Failures are ignored.
                    let _ = editor.append_history(path);
                }
                let done = runtime.block_on(command(&mut session.borrow_mut(), &line));
                match done {
                    Ok(Next::Continue) => {}
                    Ok(Next::Quit) => return Ok(()),
                    Err(failure) => failure.report(session.borrow().is_json()),
                }
            }
            Err(ReadlineError::Interrupted) => {}
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(no_terminal(&error)),
        }
    }
}

/// Runs one line of the shell, until it ends or the user presses Ctrl-C.
async fn command(session: &mut Session, line: &str) -> Result<Next, Failure> {
    tokio::select! {
        done = session.run(line) => done,
        _ = tokio::signal::ctrl_c() => Err(
            Failure::new("interrupted", "check what the command has done before you run it again")
                .exit(Exit::Interrupted)
                .changes(Changes::Unknown),
        ),
    }
}

fn no_terminal(error: &ReadlineError) -> Failure {
    Failure::new(
        format!("cannot use the terminal: {error}"),
        "run the commands from standard input: holdfast shell < script",
    )
}

fn editor(session: Rc<RefCell<Session>>, runtime: &Runtime) -> Result<Editor<LineHelper<'_>, FileHistory>, Failure> {
    let config = Config::builder()
        .auto_add_history(true)
        .history_ignore_space(true)
        .completion_type(CompletionType::List);
    let config = config.max_history_size(HISTORY_LINES_MAX);
    let config = config.and_then(|config| config.history_ignore_dups(true));
    let config = config.map_err(|error| no_terminal(&error))?.build();
    let mut editor = Editor::with_config(config).map_err(|error| no_terminal(&error))?;
    editor.set_helper(Some(LineHelper {
        session,
        runtime,
        files: FilenameCompleter::new(),
    }));
    Ok(editor)
}

fn history_path() -> Option<PathBuf> {
    let dir = holdfast_client::transfer::state_directory()?;
    std::fs::create_dir_all(&dir).ok()?;
    Some(dir.join("shell-history"))
}

/// The shell's tab completion of commands, buckets, keys and files.
struct LineHelper<'a> {
    session: Rc<RefCell<Session>>,
    runtime: &'a Runtime,
    files: FilenameCompleter,
}

impl LineHelper<'_> {
    /// The buckets or keys that begin with `start`. Empty if the cluster does not answer.
    fn names(&self, of: ArgumentKind, start: &str) -> Vec<String> {
        let session = self.session.borrow();
        let Ok(rest) = session.rest() else { return Vec::new() };
        let prefix = HfUri::new(&session.bucket, start);
        let request = async {
            let names: Vec<String> = if of == ArgumentKind::Bucket {
                let buckets = rest.buckets().await.ok()?.into_typed().buckets;
                buckets.into_iter().map(|bucket| bucket.name).collect()
            } else {
                let objects = rest.objects(&prefix, NAMES_MAX).await.ok()?.into_typed().objects;
                objects.into_iter().map(|object| object.key).collect()
            };
            Some(names)
        };
        let answer = self
            .runtime
            .block_on(async { tokio::time::timeout(COMPLETION_PATIENCE, request).await });
        let Ok(Some(names)) = answer else { return Vec::new() };
        let names = names.iter().map(String::as_str);
        names.filter(|name| name.starts_with(start)).map(quoted).collect()
    }
}

impl Completer for LineHelper<'_> {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, context: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (at, word_at) = word_at(&line[..pos]);
        let start = &line[at..pos];
        let names = match word_at {
            ArgumentKind::File => return self.files.complete(line, pos, context),
            ArgumentKind::Command => commands(start),
            ArgumentKind::Anything => Vec::new(),
            of => self.names(of, start),
        };
        let pair = |name: String| Pair {
            replacement: format!("{name} "),
            display: name,
        };
        Ok((at, names.into_iter().map(pair).collect()))
    }
}

/// Where the last word of a partial line begins, and what kind of argument it is.
fn word_at(line: &str) -> (usize, ArgumentKind) {
    let at = line.rfind(char::is_whitespace).map_or(0, |blank| blank + 1);
    let mut before = line[..at].split_whitespace();
    let of = match before.next() {
        None => ArgumentKind::Command,
        Some(name) => {
            command::find(name).map_or(ArgumentKind::Anything, |entry| entry.argument_kind_at(before.count()))
        }
    };
    (at, of)
}

fn commands(start: &str) -> Vec<String> {
    let names = COMMANDS.iter().map(|entry| entry.name);
    names
        .filter(|name| name.starts_with(start))
        .map(str::to_owned)
        .collect()
}

/// Escapes a name so that it is one word.
fn quoted(name: &str) -> String {
    let is_plain = |c: char| !c.is_whitespace() && !matches!(c, '\'' | '"' | '\\');
    if name.chars().all(is_plain) {
        return name.to_owned();
    }
    let mut text = String::with_capacity(name.len() + 8);
    for c in name.chars() {
        if !is_plain(c) {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

impl Helper for LineHelper<'_> {}
impl Highlighter for LineHelper<'_> {}
impl Validator for LineHelper<'_> {}
impl Hinter for LineHelper<'_> {
    type Hint = String;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repl::command_line::CommandLine;

    #[test]
    fn what_is_being_written_decides_what_completes_it() {
        assert_eq!(word_at(""), (0, ArgumentKind::Command));
        assert_eq!(word_at("sa"), (0, ArgumentKind::Command));
        assert_eq!(word_at("find ph"), (5, ArgumentKind::Key));
        assert_eq!(word_at("put a "), (6, ArgumentKind::Key));
        assert_eq!(word_at("put a"), (4, ArgumentKind::File));
        assert_eq!(word_at("rm a b c"), (7, ArgumentKind::Key));
        assert_eq!(word_at("save k te"), (7, ArgumentKind::Anything));
        assert_eq!(word_at("use b"), (4, ArgumentKind::Bucket));
        assert_eq!(word_at("nonsense k"), (9, ArgumentKind::Anything));
        assert_eq!(commands("re"), ["remove"]);
    }

    #[test]
    fn names_that_are_no_word_are_written_as_one() {
        for name in ["plain/é.jpg", "two words", "it's", r#"a "b" \c"#] {
            let line = format!("cat {}", quoted(name));
            assert_eq!(CommandLine::parse(&line).expect("whole").words(), ["cat", name]);
        }
    }
}

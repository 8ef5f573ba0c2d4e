//! The commands of the shell: their names, arguments and help.

use holdfast_s3::admin::slips::close_word;
use holdfast_terminal::failure::Failure;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplCommand {
    Connect,
    GetInfo,
    Save,
    Find,
    Remove,
    Path,
    Buckets,
    Mb,
    Rb,
    Use,
    Ls,
    Put,
    Update,
    Get,
    Cat,
    Stat,
    Rm,
    Members,
    Events,
    Help,
    Quit,
}

/// What kind of thing an argument of a shell command names, for tab completion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArgumentKind {
    /// An argument without tab completion.
    Anything,
    Key,
    Bucket,
    /// A local file.
    File,
    Command,
}

#[derive(Debug)]
pub struct CommandInfo {
    pub command: ReplCommand,
    pub name: &'static str,
    /// The arguments, as `help` shows them.
    pub arguments: &'static str,
    /// The fewest and the most arguments that the command takes.
    pub count: (usize, usize),
    /// What each argument names, for tab completion.
    pub argument_kinds: &'static [ArgumentKind],
    /// The command's description in one line, for `help`.
    pub summary: &'static str,
    /// Further text for `help COMMAND`. May be empty.
    pub details: &'static str,
}

const MANY: usize = usize::MAX;

/// All commands of the shell, in the order in which `help` shows them.
pub const COMMANDS: &[CommandInfo] = &[
    CommandInfo {
        command: ReplCommand::Connect,
        name: "connect",
        arguments: "ADDR",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Anything],
        summary: "connect to the node or gateway with this REST address",
        details: "ADDR is HOST:PORT or a URL. Objects then go through the S3 port of the same node.",
    },
    CommandInfo {
        command: ReplCommand::GetInfo,
        name: "get_info",
        arguments: "[all]",
        count: (0, 1),
        argument_kinds: &[ArgumentKind::Anything],
        summary: "show the connected node's place on the ring and its fingers, or with `all` the members",
        details: "Without a connected node, it also lists the members, with their ids and addresses.",
    },
    CommandInfo {
        command: ReplCommand::Save,
        name: "save",
        arguments: "KEY TEXT",
        count: (2, MANY),
        argument_kinds: &[ArgumentKind::Key],
        summary: "save a text under a new key, and print which nodes have it",
        details: "Fails if the key exists, and names the nodes that have it. Of two shells that save the same key \
                  at the same moment, one succeeds. Both may succeed only if the cluster cannot take a conditional write. The first `save` creates the \
                  default bucket.",
    },
    CommandInfo {
        command: ReplCommand::Find,
        name: "find",
        arguments: "KEY",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "print which node owns a key, and which others also store it",
        details: "Every key has an owner, even if nothing is saved under it.",
    },
    CommandInfo {
        command: ReplCommand::Remove,
        name: "remove",
        arguments: "KEY",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "delete a key, and print from which nodes",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Path,
        name: "path",
        arguments: "KEY",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "print each hop of the Chord lookup that finds a key from the connected node",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Buckets,
        name: "buckets",
        arguments: "",
        count: (0, 0),
        argument_kinds: &[],
        summary: "list the buckets",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Mb,
        name: "mb",
        arguments: "BUCKET",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Anything],
        summary: "create a bucket",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Rb,
        name: "rb",
        arguments: "BUCKET",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Bucket],
        summary: "delete an empty bucket",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Use,
        name: "use",
        arguments: "BUCKET",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Bucket],
        summary: "make this the current bucket",
        details: "At first, the current bucket is `shell`.",
    },
    CommandInfo {
        command: ReplCommand::Ls,
        name: "ls",
        arguments: "[PREFIX]",
        count: (0, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "list the keys in the current bucket",
        details: "Keys are grouped at the first slash. `ls photos/` lists such a group.",
    },
    CommandInfo {
        command: ReplCommand::Put,
        name: "put",
        arguments: "FILE [KEY]",
        count: (1, 2),
        argument_kinds: &[ArgumentKind::File, ArgumentKind::Key],
        summary: "store a file, by default under its own name",
        details: "Replaces an object with the same key.",
    },
    CommandInfo {
        command: ReplCommand::Update,
        name: "update",
        arguments: "FILE [KEY]",
        count: (1, 2),
        argument_kinds: &[ArgumentKind::File, ArgumentKind::Key],
        summary: "replace an existing object with a file",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Get,
        name: "get",
        arguments: "KEY [FILE]",
        count: (1, 2),
        argument_kinds: &[ArgumentKind::Key, ArgumentKind::File],
        summary: "copy an object into a file, by default with the name of the key",
        details: "The file appears when it is complete, and replaces one of the same name.",
    },
    CommandInfo {
        command: ReplCommand::Cat,
        name: "cat",
        arguments: "KEY",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "print an object",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Stat,
        name: "stat",
        arguments: "KEY",
        count: (1, 1),
        argument_kinds: &[ArgumentKind::Key],
        summary: "show an object's metadata, and the version vector of each node that has it",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Rm,
        name: "rm",
        arguments: "KEY...",
        count: (1, MANY),
        argument_kinds: &[ArgumentKind::Key],
        summary: "delete objects, whether or not they exist",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Members,
        name: "members",
        arguments: "",
        count: (0, 0),
        argument_kinds: &[],
        summary: "list all members with state, disk usage and addresses",
        details: "",
    },
    CommandInfo {
        command: ReplCommand::Events,
        name: "events",
        arguments: "[SECONDS]",
        count: (0, 1),
        argument_kinds: &[ArgumentKind::Anything],
        summary: "print events of the cluster for 10 seconds, or this many",
        details: "Ctrl-C ends it earlier.",
    },
    CommandInfo {
        command: ReplCommand::Help,
        name: "help",
        arguments: "[COMMAND]",
        count: (0, 1),
        argument_kinds: &[ArgumentKind::Command],
        summary: "list all commands, or describe one",
        details: "Put an argument with spaces into '…' or \"…\". A line that begins with # is a comment. Tab completes commands, \
                  keys, buckets and files. The arrow keys and Ctrl-R bring back earlier lines.",
    },
    CommandInfo {
        command: ReplCommand::Quit,
        name: "quit",
        arguments: "",
        count: (0, 0),
        argument_kinds: &[],
        summary: "end the shell, like Ctrl-D",
        details: "",
    },
];

pub fn find(name: &str) -> Result<&'static CommandInfo, Failure> {
    let wanted = if name == "exit" { "quit" } else { name };
    COMMANDS.iter().find(|entry| entry.name == wanted).ok_or_else(|| {
        let advice = match close_word(name, COMMANDS.iter().map(|entry| entry.name)) {
            Some(nearest) => format!("did you mean `{nearest}`? `help` lists all commands"),
            None => "`help` lists all commands".to_owned(),
        };
        Failure::usage(format!("there is no command `{name}`"), advice)
    })
}

impl CommandInfo {
    pub fn check(&self, count: usize) -> Result<(), Failure> {
        let (least, most) = self.count;
        let what = match count {
            _ if count < least => format!("`{}` needs more arguments", self.name),
            _ if count > most => format!("`{}` does not take that many arguments", self.name),
            _ => return Ok(()),
        };
        Err(Failure::usage(what, format!("write: {}", self.usage())))
    }

    pub fn argument_kind_at(&self, index: usize) -> ArgumentKind {
        let last = self
            .argument_kinds
            .last()
            .filter(|_| self.count.1 == MANY && self.command != ReplCommand::Save);
        *self
            .argument_kinds
            .get(index)
            .or(last)
            .unwrap_or(&ArgumentKind::Anything)
    }

    fn usage(&self) -> String {
        format!("{} {}", self.name, self.arguments).trim_end().to_owned()
    }
}

/// Lists all commands, or describes one.
pub fn help(name: Option<&str>) -> Result<String, Failure> {
    let Some(name) = name else {
        let lines: Vec<String> = COMMANDS
            .iter()
            .map(|entry| format!("{:19} {}", entry.usage(), entry.summary))
            .collect();
        return Ok(lines.join("\n"));
    };
    let entry = find(name)?;
    let details = entry.details.split_whitespace().collect::<Vec<_>>().join(" ");
    let text = format!("{}\n  {}\n  {details}", entry.usage(), entry.summary);
    Ok(text.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_found_by_its_own_name_only() {
        for entry in COMMANDS {
            let found = find(entry.name).expect("known");
            assert_eq!((found.command, found.name), (entry.command, entry.name));
            assert!(entry.count.0 <= entry.count.1 && !entry.summary.is_empty());
        }
        assert_eq!(find("exit").expect("known").command, ReplCommand::Quit);
    }

    #[test]
    fn a_mistyped_command_gets_a_suggestion() {
        for (typed, wanted) in [
            ("conect", "connect"),
            ("getinfo", "get_info"),
            ("SAVE", "save"),
            ("bucket", "buckets"),
        ] {
            let failure = find(typed).expect_err(typed);
            assert!(
                failure.advice.contains(&format!("`{wanted}`")),
                "{typed}: {}",
                failure.advice
            );
        }
        let failure = find("xyzzy").expect_err("unknown");
        assert!(!failure.advice.contains("did you mean"), "{}", failure.advice);
    }

    #[test]
    fn arguments_are_counted() {
        assert!(
            find("save")
                .expect("known")
                .check(1)
                .expect_err("too few")
                .advice
                .contains("save KEY TEXT")
        );
        assert!(find("save").expect("known").check(9).is_ok());
        assert!(find("quit").expect("known").check(1).is_err());
    }

    #[test]
    fn help_lists_all_commands_or_describes_one() {
        let all = help(None).expect("told");
        assert_eq!(all.lines().count(), COMMANDS.len());
        assert!(help(Some("save")).expect("told").contains("same moment"));
        assert!(help(Some("sav")).is_err());
    }
}

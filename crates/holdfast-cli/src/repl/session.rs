//! The state of the shell between two lines, and the execution of a line.

use std::io::{IsTerminal, Write};

use holdfast_client::HfUri;
use holdfast_client::rest::RestClient;
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::uri::check_key;
use holdfast_terminal::connection::{RestArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use serde_json::{Value, json};

use super::command::{self, ReplCommand};
use super::command_line::CommandLine;
use super::{buckets, chord, cluster, key_value, objects};

/// The bucket of a new session. The first `save` creates it.
pub const DEFAULT_BUCKET: &str = "shell";

pub struct Session {
    pub(super) s3: S3Args,
    pub(super) rest: RestArgs,
    pub(super) bucket: String,
    /// Name of the node that `connect` reached.
    pub(super) node: Option<String>,
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    Continue,
    Quit,
}

/// What a command prints: as text, and as JSON.
#[derive(Debug)]
pub struct Reply {
    pub text: String,
    pub value: Value,
}

impl Session {
    pub fn new(s3: S3Args, rest: RestArgs, json: bool) -> Self {
        Self {
            s3,
            rest,
            bucket: DEFAULT_BUCKET.to_owned(),
            node: None,
            json,
        }
    }

    pub fn is_json(&self) -> bool {
        self.json
    }

    /// The text of the shell's prompt: the connected node and the current bucket.
    pub fn prompt_name(&self) -> String {
        match &self.node {
            Some(node) => format!("{node}/{}", self.bucket),
            None => self.bucket.clone(),
        }
    }

    pub async fn run(&mut self, line: &str) -> Result<Next, Failure> {
        let line = CommandLine::parse(line)?;
        let words = line.words();
        let Some((name, arguments)) = words.split_first() else {
            return Ok(Next::Continue);
        };
        let entry = command::find(name)?;
        entry.check(arguments.len())?;
        let first = arguments.first().copied().unwrap_or_default();
        let second = arguments.get(1).copied();
        let reply = match entry.command {
            ReplCommand::Quit => return Ok(Next::Quit),
            ReplCommand::Help => help(arguments.first().copied())?,
            ReplCommand::Connect => cluster::connect(self, first).await?,
            ReplCommand::GetInfo => chord::get_info(self, arguments.first().copied()).await?,
            ReplCommand::Save => key_value::save(self, first, line.rest_from(2)).await?,
            ReplCommand::Find => key_value::find(self, first).await?,
            ReplCommand::Remove => key_value::remove(self, first).await?,
            ReplCommand::Path => chord::path(self, first).await?,
            ReplCommand::Use => buckets::switch(self, first).await?,
            ReplCommand::Stat => objects::stat(self, first).await?,
            // The remaining shell commands print their own output, as they do on the command line, and return no
            // `Reply`.
            ReplCommand::Buckets => return buckets::list(self).await.map(|()| Next::Continue),
            ReplCommand::Mb => return buckets::make(self, first).await.map(|()| Next::Continue),
            ReplCommand::Rb => return buckets::remove(self, first).await.map(|()| Next::Continue),
            ReplCommand::Ls => return objects::list(self, first).await.map(|()| Next::Continue),
            ReplCommand::Put => return objects::put(self, first, second).await.map(|()| Next::Continue),
            ReplCommand::Update => return objects::update(self, first, second).await.map(|()| Next::Continue),
            ReplCommand::Get => return objects::get(self, first, second).await.map(|()| Next::Continue),
            ReplCommand::Cat => return objects::cat(self, first).await.map(|()| Next::Continue),
            ReplCommand::Rm => return objects::remove(self, arguments).await.map(|()| Next::Continue),
            ReplCommand::Members => return cluster::members(self).await.map(|()| Next::Continue),
            ReplCommand::Events => return cluster::events(self, seconds(first)?).await.map(|()| Next::Continue),
        };
        self.print(reply)?;
        Ok(Next::Continue)
    }

    /// A client for the connected node, or for the endpoints of the environment.
    pub(super) fn rest(&self) -> Result<RestClient, Failure> {
        let given = [&self.rest.to.rest_endpoint, &self.rest.to.rest_endpoints];
        if given.into_iter().flatten().all(|text| text.trim().is_empty()) {
            return Err(Failure::usage(
                "the shell is connected to no node",
                "connect HOST:PORT connects to the REST port of a node, for example: connect 127.0.0.1:9001",
            ));
        }
        self.rest.client()
    }

    /// Validates a key, and returns its URI in the current bucket.
    pub(super) fn object(&self, key: &str) -> Result<HfUri, Failure> {
        check_key(key)
            .map_err(|why| Failure::usage(format!("`{key}` is not a valid key: {why}"), "choose another key"))?;
        Ok(HfUri::new(&self.bucket, key))
    }

    /// Prints a line break on a terminal after an object's bytes, so that the prompt begins on a new line.
    pub(super) fn end_line(&self) {
        let mut out = std::io::stdout();
        if out.is_terminal() {
            // Ignores a write error, because without a terminal there is nowhere to report it.
            let _ = out.write_all(b"\n");
        }
    }

    pub(super) fn print(&self, reply: Reply) -> Result<(), Failure> {
        let mut out = Printer::for_changes(self.json);
        out.lines(reply.text, || reply.value)?;
        out.finish()
    }
}

fn help(name: Option<&str>) -> Result<Reply, Failure> {
    let text = command::help(name)?;
    let value = json!({ "help": text });
    Ok(Reply { text, value })
}

fn seconds(text: &str) -> Result<u64, Failure> {
    match text {
        "" => Ok(10),
        text => text
            .parse()
            .map_err(|_| Failure::usage(format!("`{text}` is not a number of seconds"), "write: events 60")),
    }
}

/// The name of a node, or its id.
pub fn name(node: &NodeJson) -> &str {
    name_or_id(&node.name, &node.id)
}

pub fn name_or_id<'a>(name: &'a str, id: &'a str) -> &'a str {
    [name, id].into_iter().find(|text| !text.is_empty()).unwrap_or("?")
}

pub fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeJson>) -> String {
    nodes.into_iter().map(name).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repl::mock_node;

    #[tokio::test]
    async fn mistakes_are_told_and_nothing_else_happens() {
        let mut session = mock_node::session(None);
        for (line, what) in [
            ("frobnicate", "no command"),
            ("save onlykey", "needs more"),
            ("quit now", "that many"),
            ("save 'k", "not closed"),
            ("find k", "connected to no node"),
            ("events soon", "not a number of seconds"),
            ("put a ../b", "not a valid key"),
        ] {
            let failure = session.run(line).await.expect_err(line);
            assert!(failure.what.contains(what), "{line}: {}", failure.what);
        }
        assert_eq!(session.run("").await, Ok(Next::Continue));
        assert_eq!(session.run("quit").await, Ok(Next::Quit));
        assert_eq!(session.prompt_name(), DEFAULT_BUCKET);
    }

    #[tokio::test]
    async fn a_node_that_is_away_and_a_wrong_token_are_told() {
        let mut session = mock_node::session(None);
        let failure = session.run("connect 127.0.0.1:1").await.expect_err("closed");
        assert!(failure.what.contains("no node could be reached"), "{}", failure.what);
        assert_eq!(session.prompt_name(), DEFAULT_BUCKET, "it is connected to nobody");
        let denied =
            json!({"status": "failure", "error": "denied", "message": "this is not the admin token of the cluster"});
        let server = mock_node::MockNode::start(vec![("/v1/cluster", 403, denied)]).await;
        let failure = session
            .run(&format!("connect {}", server.address))
            .await
            .expect_err("denied");
        assert_eq!(failure.exit, holdfast_terminal::failure::Exit::Denied);
    }
}

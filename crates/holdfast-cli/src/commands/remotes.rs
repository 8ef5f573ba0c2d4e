//! `remote`: sets, lists and deletes other S3 stores, and opens them for other commands.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use holdfast_client::connection::{DEFAULT_REGION, parse_endpoint};
use holdfast_client::field;
use holdfast_client::rest::RestClient;
use holdfast_client::s3::{Method, S3Client, S3Request, WRONG_REGION};
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_remote::{RemoteClient, StoreKey};
use holdfast_s3::remote::RemoteOptions;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::input::secret_file::read_argument;
use holdfast_terminal::print::{Printer, note, print_warnings, table};
use serde_json::{Value, json};

/// How many buckets `remote set` tries its region on, because those of one AWS account may lie in several regions.
const BUCKETS_TRIED_MAX: usize = 5;

#[derive(Subcommand, Debug)]
pub enum RemoteCommand {
    /// Try the key to another S3 store, and keep it under a name
    Set {
        /// Name of the remote, for `holdfast import NAME` and for NAME:BUCKET/KEY in `cp` and `sync`
        name: String,
        /// The store's S3 endpoint, for example https://minio.example.org:9000. The nodes must reach it, too
        url: String,
        /// Id of an access key of that store
        #[arg(long, value_name = "ID")]
        access_key: String,
        /// File with the secret of that key
        #[arg(long = "secret-key-file", value_name = "FILE", value_parser = read_argument)]
        secret: String,
        /// Region of that store
        #[arg(long, value_name = "NAME", default_value = DEFAULT_REGION)]
        region: String,
        /// The authority of the store's certificate, in PEM. Without it, those of the system are trusted
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        #[command(flatten)]
        options: Box<RemoteOptionArgs>,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List all remotes, without their secrets
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Forget a remote and its key. Nothing changes in that store
    Delete {
        /// Name of the remote
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
}

#[derive(Args, Debug)]
pub struct RemoteOptionArgs {
    /// File with the token of a temporary key. Set the remote again before it expires
    #[arg(long = "session-token-file", value_name = "FILE", value_parser = read_argument)]
    session_token: Option<String>,
    /// Send all requests through this HTTP proxy, from the nodes and from commands
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// Address buckets as BUCKET.HOST rather than by path
    #[arg(long)]
    virtual_hosts: bool,
    /// Write objects without their tags, for a store that has none, such as R2, B2 or Garage
    #[arg(long)]
    no_tags: bool,
}

/// Another S3 store: its definition from the cluster, and a client for it.
pub struct RemoteStore {
    pub s3: Arc<S3Client>,
    pub remote: RemoteDefinition,
}

/// Fetches a remote's address and key from the cluster, and opens a client for it. `rest` must sign as an operator.
pub async fn open(rest: &RestClient, name: &str) -> Result<RemoteStore, Failure> {
    RemoteStore::new(name, rest.remote_definition(name).await?.into_typed().remote)
}

/// The client for a remote, or for the store of an archive.
pub fn connect(given: RemoteDefinition) -> Result<RemoteClient, Failure> {
    let options = RemoteOptions {
        proxy: given.proxy,
        virtual_hosts: given.virtual_hosts,
        no_tags: given.no_tags,
    };
    let key = StoreKey {
        key_id: given.access_key_id,
        secret: given.secret_access_key,
        session_token: given.session_token,
        region: given.region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
    };
    holdfast_remote::connect(given.url, given.ca.as_deref(), options, key)
        .map_err(|problem| Failure::usage(problem.what, problem.advice))
}

impl RemoteStore {
    pub fn new(name: &str, remote: RemoteDefinition) -> Result<Self, Failure> {
        let url = parse_endpoint(&remote.url)?;
        if url.as_str().strip_suffix('/') != Some(&url.origin().ascii_serialization()) {
            return Err(Failure::usage(
                "the URL of a remote has no bucket, path, user or password",
                format!("write {}", url.origin().ascii_serialization()),
            ));
        }
        let s3 = S3Client::over(name, connect(remote.clone())?, |warning| {
            note(format_args!("warning: {warning}"))
        });
        Ok(Self {
            s3: Arc::new(s3),
            remote,
        })
    }

    /// Tests the remote's key, and fails if the store refuses it. Returns a warning if it merely may not list buckets.
    async fn try_key(&self) -> Result<Option<String>, Failure> {
        let buckets = match self.s3.list_buckets().await {
            Err(error) if error.has_code("AccessDenied") => {
                return Ok(Some(format!(
                    "{error}; the key may not list the buckets, so `holdfast import` needs --bucket"
                )));
            }
            listed => listed?,
        };
        // Tests the region on a bucket, because MinIO lists its buckets for a signature of any region.
        let mut refusal = None;
        for bucket in buckets.iter().take(BUCKETS_TRIED_MAX) {
            let list = S3Request::bucket(Method::Get, &bucket.name).query("list-type", "2");
            match self.s3.send(list.query("max-keys", "1")).await {
                Err(error) if error.has_code(WRONG_REGION) => refusal = Some(error),
                _ => return Ok(None),
            }
        }
        refusal.map_or(Ok(None), |error| Err(error.into()))
    }
}

pub async fn run(command: RemoteCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        RemoteCommand::Set {
            name,
            url,
            access_key,
            secret,
            region,
            ca,
            options,
            rest,
        } => {
            let client = rest.client()?;
            let remote = RemoteDefinition {
                url: url.trim().to_owned(),
                region: Some(region),
                access_key_id: access_key.trim().to_owned(),
                secret_access_key: secret,
                ca: ca.as_deref().map(policy_file::text).transpose()?,
                session_token: options.session_token,
                proxy: options.proxy,
                virtual_hosts: options.virtual_hosts,
                no_tags: options.no_tags,
            };
            if ["status", "pause", "resume", "finish", "check", "help"].contains(&name.as_str()) {
                let why = format!("`holdfast import {name}` is a command, so no remote can have this name");
                return Err(Failure::usage(why, "choose another name, such as `old`"));
            }
            let store = RemoteStore::new(&name, remote)?;
            print_warnings(store.try_key().await?.as_slice());
            let answer = client.define_remote(&name, &store.remote).await?;
            for remote in field!(answer.remotes).items() {
                out.line(format!("{name} is {}", remote.url), || remote.json().clone())?;
            }
        }
        RemoteCommand::List { rest } => {
            let answer = rest.client()?.list_remotes().await?;
            let mut rows = table(&["remote", "url", "region", "access key"]);
            for remote in field!(answer.remotes).items() {
                if json {
                    out.line("", || remote.json().clone())?;
                }
                rows.add([&remote.name, &remote.url, &remote.region, &remote.access_key_id].map(String::clone));
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        RemoteCommand::Delete { name, rest } => {
            rest.client()?.delete_remote(&name).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

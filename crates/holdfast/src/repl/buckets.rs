//! The shell's commands for buckets: `buckets`, `mb`, `rb`, `use`.

use serde_json::json;

use super::session::{DEFAULT_BUCKET, Reply, Session};
use crate::client::bucket::{self, MbArgs, ModeArg, RbArgs};
use crate::client::list::{self, LsArgs};
use crate::client::uri::{HfUri, UriError};
use crate::failure::{Exit, Failure};

pub async fn list(session: &Session) -> Result<(), Failure> {
    let ls = LsArgs {
        uri: None,
        recursive: false,
        bytes: false,
        s3: session.s3.clone(),
    };
    list::run(ls, session.is_json()).await
}

pub async fn make(session: &Session, name: &str) -> Result<(), Failure> {
    let mb = MbArgs {
        uri: uri(name)?,
        mode: ModeArg::Available,
        s3: session.s3.clone(),
    };
    bucket::make(mb, session.is_json()).await
}

pub async fn remove(session: &Session, name: &str) -> Result<(), Failure> {
    let rb = RbArgs {
        uri: uri(name)?,
        force: false,
        s3: session.s3.clone(),
    };
    bucket::remove(rb, session.is_json()).await
}

pub async fn switch(session: &mut Session, name: &str) -> Result<Reply, Failure> {
    let name = uri(name)?.whole_bucket()?.to_owned();
    let found = session
        .rest()?
        .get_optional("no_such_bucket", &["buckets", &name], &[])
        .await?;
    // The first `save` creates the default bucket.
    if found.is_none() && name != DEFAULT_BUCKET {
        return Err(Failure::new(
            format!("there is no bucket {name}"),
            format!("create it with: mb {name}"),
        )
        .exit(Exit::NotFound));
    }
    session.bucket.clone_from(&name);
    Ok(Reply {
        text: format!("working in bucket {name}"),
        value: json!({ "bucket": name }),
    })
}

/// Accepts `photos` and `hf://photos`.
fn uri(name: &str) -> Result<HfUri, Failure> {
    name.parse()
        .map_err(|error: UriError| Failure::usage(error.to_string(), "write the name of a bucket"))
}

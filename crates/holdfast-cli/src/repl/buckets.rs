//! The shell's commands for buckets: `buckets`, `mb`, `rb`, `use`.

use holdfast_client::HfUri;
use holdfast_client::uri::UriError;
use holdfast_terminal::connection::RestUrlArgs;
use holdfast_terminal::failure::{Exit, Failure};
use serde_json::json;

use super::session::{DEFAULT_BUCKET, Reply, Session};
use crate::commands::buckets::{self, MbArgs, RbArgs};
use crate::commands::objects::list::{self, LsArgs};

pub async fn list(session: &Session) -> Result<(), Failure> {
    let ls = LsArgs {
        uri: None,
        recursive: false,
        bytes: false,
        versions: false,
        at: None,
        rest: RestUrlArgs::default(),
        s3: session.s3.clone(),
    };
    list::run(ls, session.is_json()).await
}

pub async fn make(session: &Session, name: &str) -> Result<(), Failure> {
    let mb = MbArgs {
        uri: uri(name)?,
        mode: None,
        replica: false,
        rest: RestUrlArgs::default(),
        s3: session.s3.clone(),
    };
    buckets::make(mb, session.is_json()).await
}

pub async fn remove(session: &Session, name: &str) -> Result<(), Failure> {
    let rb = RbArgs {
        all_versions: false,
        bypass_governance: false,
        yes: false,
        rest: RestUrlArgs::default(),
        uri: uri(name)?,
        force: false,
        s3: session.s3.clone(),
    };
    buckets::remove(rb, session.is_json()).await
}

pub async fn switch(session: &mut Session, name: &str) -> Result<Reply, Failure> {
    let name = uri(name)?.whole_bucket()?.to_owned();
    let exists = match session.rest()?.bucket(&name).await {
        Ok(_) => true,
        Err(error) if error.has_code("no_such_bucket") => false,
        Err(error) => return Err(error.into()),
    };
    // The default bucket need not exist yet, because the first `save` creates it.
    if !exists && name != DEFAULT_BUCKET {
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

/// Parses a bucket's name, as `photos` or `hf://photos`.
fn uri(name: &str) -> Result<HfUri, Failure> {
    name.parse()
        .map_err(|error: UriError| Failure::usage(error.to_string(), "write the name of a bucket"))
}

//! The shell's commands for objects in the current bucket: `ls`, `put`, `update`, `get`, `cat`,
//! `stat`, `rm`.

use std::path::Path;

use holdfast_client::types::objects::ClockEntry;
use holdfast_client::{HfUri, field};
use holdfast_terminal::connection::RestUrlArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::input::flags::local_path;
use serde_json::json;

use super::key_value::{exists, holders, names_of};
use super::session::{Reply, Session, name};
use crate::commands::objects::conditions::ConditionArgs;
use crate::commands::objects::copy::{self, CpArgs};
use crate::commands::objects::copy_encryption::EncryptionArgs;
use crate::commands::objects::list::{self, LsArgs};
use crate::commands::objects::remove::{self, RmArgs};
use crate::commands::objects::show::{self, CatArgs, StatArgs};
use crate::commands::objects::transfers::DirectArgs;

/// How many requests the shell's `put` and `get` make concurrently: the default of `holdfast cp`.
const PARALLEL: u32 = 4;

pub async fn list(session: &Session, prefix: &str) -> Result<(), Failure> {
    let ls = LsArgs {
        uri: Some(HfUri::new(&session.bucket, prefix)),
        recursive: false,
        bytes: false,
        versions: false,
        at: None,
        rest: RestUrlArgs::default(),
        s3: session.s3.clone(),
    };
    list::run(ls, session.is_json()).await
}

pub async fn put(session: &Session, file: &str, key: Option<&str>) -> Result<(), Failure> {
    let to = session.object(key.map_or_else(|| last_name(file), Ok)?)?;
    copy(session, PathOrUri::Path(local_path(file)?), PathOrUri::Uri(to)).await
}

/// Like `put`, but fails if the object does not exist.
pub async fn update(session: &Session, file: &str, key: Option<&str>) -> Result<(), Failure> {
    let to = session.object(key.map_or_else(|| last_name(file), Ok)?)?;
    if exists(&session.rest()?, &to).await?.is_none() {
        return Err(absent(&to));
    }
    copy(session, PathOrUri::Path(local_path(file)?), PathOrUri::Uri(to)).await
}

pub async fn get(session: &Session, key: &str, file: Option<&str>) -> Result<(), Failure> {
    let from = session.object(key)?;
    let file = file.map_or_else(|| last_name(key).map(Into::into), local_path)?;
    copy(session, PathOrUri::Uri(from), PathOrUri::Path(file)).await
}

fn absent(uri: &HfUri) -> Failure {
    let what = format!("{uri} does not exist");
    Failure::new(what, "`put` creates it; `ls` lists all keys").exit(Exit::NotFound)
}

async fn copy(session: &Session, from: PathOrUri, to: PathOrUri) -> Result<(), Failure> {
    let cp = CpArgs {
        from: vec![from],
        to,
        recursive: false,
        encryption: EncryptionArgs::default(),
        version_id: None,
        at: None,
        parallel: PARALLEL,
        content_type: None,
        conditions: ConditionArgs::default(),
        quiet: false,
        direct: DirectArgs {
            via_one_node: false,
            rest: RestUrlArgs {
                rest_endpoint: session.rest.to.rest_endpoint.clone(),
                rest_endpoints: session.rest.to.rest_endpoints.clone(),
            },
        },
        s3: session.s3.clone(),
    };
    copy::run(cp, session.is_json()).await
}

/// The last component of a path or key.
fn last_name(path: &str) -> Result<&str, Failure> {
    let name = Path::new(path).file_name().and_then(|name| name.to_str());
    name.ok_or_else(|| Failure::usage(format!("`{path}` does not end with a name"), "add a name for the copy"))
}

pub async fn cat(session: &Session, key: &str) -> Result<(), Failure> {
    let cat = CatArgs {
        uris: vec![session.object(key)?],
        version_id: None,
        s3: session.s3.clone(),
    };
    show::cat(cat).await?;
    session.end_line();
    Ok(())
}

/// Prints what S3 says about the object, then what its homes know.
pub async fn stat(session: &Session, key: &str) -> Result<Reply, Failure> {
    let uri = session.object(key)?;
    let rest = session.rest()?;
    let stat = StatArgs {
        uri: uri.clone(),
        version_id: None,
        s3: session.s3.clone(),
    };
    show::stat(stat, session.is_json()).await?;
    let meta = exists(&rest, &uri).await?;
    let meta = meta.ok_or_else(|| absent(&uri))?;
    let mut lines = vec![
        format!("answered by  {}", name(&meta.node)),
        format!("held by      {}", names_of(&holders(&meta))),
    ];
    for replica in &meta.clocks {
        let clock: Vec<String> = replica.clock.iter().map(life).collect();
        lines.push(format!("clock        {} [{}]", name(&replica.node), clock.join(", ")));
    }
    let value =
        json!({ "node": field!(meta.node).json(), "clocks": field!(meta.clocks).json(), "siblings": meta.siblings });
    Ok(Reply {
        text: lines.join("\n"),
        value,
    })
}

fn life(entry: &ClockEntry) -> String {
    format!("{}-{}:{}", entry.actor, entry.life, entry.tick)
}

pub async fn remove(session: &Session, keys: &[&str]) -> Result<(), Failure> {
    let places: Result<Vec<HfUri>, Failure> = keys.iter().map(|key| session.object(key)).collect();
    let rm = RmArgs {
        uris: places?,
        recursive: false,
        prefix: false,
        force: false,
        if_match: None,
        version_id: None,
        all_versions: false,
        bypass_governance: false,
        yes: false,
        rest: RestUrlArgs::default(),
        quiet: false,
        s3: session.s3.clone(),
    };
    remove::run(rm, session.is_json()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_keys_have_names_of_their_own() {
        assert_eq!(last_name("/a/b/kelp.jpg"), Ok("kelp.jpg"));
        assert_eq!(last_name("kelp.jpg"), Ok("kelp.jpg"));
        assert!(last_name("/").is_err());
        assert!(last_name("..").is_err());
    }
}

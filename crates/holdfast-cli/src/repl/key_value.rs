//! The shell's commands of a Chord key-value store: `save`, `find`, `remove`.
//!
//! `save` is one conditional write, so of two shells that save one key, one succeeds.
//!
//! **Weak**: during an upgrade, or with most homes of the key down, the cluster takes no conditions.
//! `save` then checks first and writes plainly, and says so.

use std::time::Duration;

use holdfast_client::rest::{AnswerField, RestAnswer, RestClient};
use holdfast_client::types::cluster::NodeJson;
use holdfast_client::types::objects::{KeyInfo, WriteResultJson};
use holdfast_client::{ErrorKind, HfUri, field};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::session::{DEFAULT_BUCKET, Reply, Session, name, names};

/// How long the shell waits for all homes of a key, before it falls back to an ordinary read.
const ALL_HOMES_PATIENCE: Duration = Duration::from_secs(2);

/// A read quorum above any number of homes, so that all homes are asked.
const ALL: u8 = u8::MAX;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// The error codes of a cluster that may accept a plain write, but no conditional one.
const WITHOUT_CONDITIONS: [&str; 3] = ["needs_upgrade", "not_implemented", "unavailable"];

/// Reads a key's metadata from all its homes, or by an ordinary read if one of them is down. `None` if the object or
/// its bucket does not exist.
pub async fn exists(rest: &RestClient, uri: &HfUri) -> Result<Option<RestAnswer<KeyInfo>>, Failure> {
    let meta = match timeout(ALL_HOMES_PATIENCE, rest.key_info(uri, Some(ALL))).await {
        Ok(Ok(meta)) => Ok(meta),
        Ok(Err(error)) if error.kind != ErrorKind::Unavailable => Err(error),
        Ok(Err(_)) | Err(_) => rest.key_info(uri, None).await,
    };
    match meta {
        Ok(meta) => Ok(meta.exists.then_some(meta)),
        Err(error) if error.has_code("no_such_bucket") => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The nodes that have a record of the key.
pub fn holders(meta: &RestAnswer<KeyInfo>) -> Vec<AnswerField<'_, NodeJson>> {
    let holding = field!(meta.clocks).items().filter(|replica| !replica.clock.is_empty());
    holding.map(|replica| field!(replica.node)).collect()
}

pub fn names_of(nodes: &[AnswerField<'_, NodeJson>]) -> String {
    names(nodes.iter().map(AnswerField::typed))
}

fn json_of(nodes: &[AnswerField<'_, NodeJson>]) -> Value {
    nodes.iter().map(|node| node.json().clone()).collect()
}

pub async fn save(session: &Session, key: &str, content: &str) -> Result<Reply, Failure> {
    let uri = session.object(key)?;
    let rest = session.rest()?;
    let create = || rest.create_object(&uri, PLAIN_TEXT, content.into());
    let (mut answer, mut text) = (create().await, String::new());
    // The bucket may be missing even after `not_implemented`: an earlier release refuses conditions before looking.
    let may_lack_bucket = answer
        .as_ref()
        .is_err_and(|error| error.has_code("no_such_bucket") || error.has_code("not_implemented"));
    if may_lack_bucket && uri.bucket == DEFAULT_BUCKET {
        if rest.create_bucket(&uri.bucket).await?.created_now {
            text = format!("made bucket {}\n", uri.bucket);
        }
        answer = create().await;
    }
    let is_exclusive = answer.is_ok();
    let written = match answer {
        Ok(written) => written,
        Err(refused) if refused.has_code("precondition_failed") => {
            return Err(exists_already(key, exists(&rest, &uri).await.ok().flatten()));
        }
        Err(refused)
            if WITHOUT_CONDITIONS.iter().any(|code| refused.has_code(code)) && refused.changes == Changes::None =>
        {
            match exists(&rest, &uri).await? {
                None => rest.put_object(&uri, PLAIN_TEXT, content.into()).await?,
                meta => return Err(exists_already(key, meta)),
            }
        }
        Err(refused) => return Err(refused.into()),
    };
    text.push_str(&format!("saved in {}", names_of(&written_in(&written))));
    text.push_str(&left_out(&written));
    if !is_exclusive {
        text.push_str("; the cluster could not rule out another save of this key");
    }
    let value = json!({
        "saved": key, "bucket": uri.bucket, "node": field!(written.node).json(), "in": json_of(&written_in(&written)),
        "pending": field!(written.pending).json(),
        "exclusive": is_exclusive,
    });
    Ok(Reply { text, value })
}

fn exists_already(key: &str, meta: Option<RestAnswer<KeyInfo>>) -> Failure {
    let place = meta.map(|meta| format!(", in {}", names_of(&holders(&meta))));
    Failure::new(
        format!("{key} exists already{}", place.unwrap_or_default()),
        format!("print it with: cat {key}; to replace it, delete it first with: remove {key}"),
    )
}

pub async fn find(session: &Session, key: &str) -> Result<Reply, Failure> {
    let uri = session.object(key)?;
    let rest = session.rest()?;
    let located = rest
        .locate(&uri)
        .await
        .map_err(|error| no_bucket_yet(error.into(), &uri))?;
    let meta = exists(&rest, &uri).await?;
    let preferred = &located.preference_list;
    let homes = usize::from(located.homes).min(preferred.len());
    let owner = preferred.first().map_or("nobody", name);
    let saved = match &meta {
        Some(meta) => format!("saved in  {}", names_of(&holders(meta))),
        None => "saved     no: nothing is kept under this key".to_owned(),
    };
    let text = format!(
        "{key} is owned by {owner}\nhomes     {}\nthen      {}\nposition  {}, partition {}\n{saved}",
        names(&preferred[..homes]),
        none_if_empty(names(&preferred[homes..])),
        located.position,
        located.partition,
    );
    let held_in = meta.as_ref().map(|meta| json_of(&holders(meta)));
    let value = json!({ "located": located.json(), "exists": meta.is_some(), "in": held_in });
    Ok(Reply { text, value })
}

pub async fn remove(session: &Session, key: &str) -> Result<Reply, Failure> {
    let uri = session.object(key)?;
    let rest = session.rest()?;
    if exists(&rest, &uri).await?.is_none() {
        return Err(Failure::new(
            format!("there is no {key} in bucket {}", uri.bucket),
            "`ls` lists all keys",
        )
        .exit(Exit::NotFound));
    }
    let written = rest.delete_object(&uri).await?;
    let text = format!("removed from {}{}", names_of(&written_in(&written)), left_out(&written));
    let value = json!({
        "removed": key, "bucket": uri.bucket, "node": field!(written.node).json(), "from": json_of(&written_in(&written)),
        "pending": field!(written.pending).json(),
    });
    Ok(Reply { text, value })
}

/// The nodes that have stored a write, including stand-ins.
fn written_in(written: &RestAnswer<WriteResultJson>) -> Vec<AnswerField<'_, NodeJson>> {
    let stand_ins = field!(written.hinted).items().map(|hint| field!(hint.at));
    field!(written.replicas_written).items().chain(stand_ins).collect()
}

/// Names the homes that have not stored a write yet, as a suffix of the shell's reply.
fn left_out(written: &WriteResultJson) -> String {
    let mut text = String::new();
    for (nodes, why) in [
        (&written.pending, "still on its way to"),
        (&written.down, "down, and told later:"),
    ] {
        if !nodes.is_empty() {
            text.push_str(&format!("; {why} {}", names(nodes)));
        }
    }
    text
}

fn none_if_empty(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}

fn no_bucket_yet(failure: Failure, uri: &HfUri) -> Failure {
    if failure.exit != Exit::NotFound {
        return failure;
    }
    let advice = if uri.bucket == DEFAULT_BUCKET {
        "the first `save` makes it, or choose another with: use BUCKET".to_owned()
    } else {
        format!("create it with: mb {}", uri.bucket)
    };
    Failure { advice, ..failure }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repl::mock_node;

    fn node(name: &str) -> Value {
        json!({ "id": format!("id-{name}"), "name": name })
    }

    fn meta(exists: bool) -> Value {
        json!({"status": "success", "exists": exists, "clocks": [
            {"node": node("node-3"), "clock": [{"actor": "a", "life": "b", "tick": "c"}]},
        ]})
    }

    #[tokio::test]
    async fn saving_is_one_conditional_write_and_names_the_nodes() {
        let written = json!({"status": "success", "node": node("node-1"),
            "replicas_written": [node("node-1")], "hinted": [{"for": node("node-2"), "at": node("node-4")}],
            "pending": [node("node-3")], "down": [node("node-2")]});
        let server = mock_node::MockNode::start(vec![("/v1/buckets/shell/objects/a%2Fb", 201, written)]).await;
        let session = mock_node::session(Some(&server));
        let said = save(&session, "a/b", "a text").await.expect("saved");
        assert_eq!(
            said.text,
            "saved in node-1, node-4; still on its way to node-3; down, and told later: node-2"
        );
        let asked = server.requests();
        let put = asked.last().expect("asked");
        assert!(asked.len() == 1 && put.contains("if-none-match: *"), "{asked:?}");
        assert!(
            put.starts_with("PUT /v1/buckets/shell/objects/a%2Fb ") && put.ends_with("\r\n\r\na text"),
            "{put}"
        );
    }

    #[tokio::test]
    async fn a_key_that_exists_is_not_saved_over() {
        let away = json!({"status": "failure", "error": "unavailable", "message": "a home is away"});
        let server = mock_node::MockNode::start(vec![
            ("PUT ", 412, json!({"error": "precondition_failed"})),
            ("/v1/buckets/shell/meta/k?r=255", 503, away),
            ("/v1/buckets/shell/meta/k", 200, meta(true)),
        ])
        .await;
        let session = mock_node::session(Some(&server));
        let failure = save(&session, "k", "v").await.expect_err("refused");
        assert_eq!(failure.what, "k exists already, in node-3");
        let asked = server.requests();
        assert_eq!(asked.iter().filter(|request| request.starts_with("PUT ")).count(), 1);
    }

    #[tokio::test]
    async fn saving_writes_plainly_only_if_the_condition_surely_had_no_effect() {
        for (code, state_changed, plain_writes) in [("needs_upgrade", json!(false), 1), ("unavailable", Value::Null, 0)]
        {
            let refusal = json!({"error": code, "state_changed": state_changed});
            let server = mock_node::MockNode::start(vec![("PUT ", 503, refusal), ("/meta/k", 404, meta(false))]).await;
            save(&mock_node::session(Some(&server)), "k", "v")
                .await
                .expect_err("the mock refuses all writes");
            let is_plain = |request: &&String| request.starts_with("PUT ") && !request.contains("if-none-match");
            assert_eq!(
                server.requests().iter().filter(is_plain).count(),
                plain_writes,
                "{code}"
            );
        }
    }

    #[tokio::test]
    async fn finding_names_the_owner_also_of_a_key_that_is_absent() {
        let located = json!({"status": "success", "position": "8f", "partition": 7, "homes": 2,
            "preference_list": [node("node-2"), node("node-3"), node("node-1")]});
        let server = mock_node::MockNode::start(vec![
            ("/v1/locate?bucket=shell&key=k", 200, located),
            ("/v1/buckets/shell/meta/k", 404, meta(false)),
        ])
        .await;
        let said = find(&mock_node::session(Some(&server)), "k").await.expect("found");
        assert!(
            said.text
                .starts_with("k is owned by node-2\nhomes     node-2, node-3\nthen      node-1\n"),
            "{}",
            said.text
        );
        assert!(said.text.ends_with("nothing is kept under this key"), "{}", said.text);
    }

    #[tokio::test]
    async fn removing_what_is_absent_says_so() {
        let server = mock_node::MockNode::start(vec![("/v1/buckets/shell/meta/k", 404, meta(false))]).await;
        let failure = remove(&mock_node::session(Some(&server)), "k")
            .await
            .expect_err("absent");
        assert_eq!(
            (failure.exit, failure.what.as_str()),
            (Exit::NotFound, "there is no k in bucket shell")
        );
    }

    #[test]
    fn only_who_knows_a_key_holds_it() {
        let mut meta = meta(true);
        let empty = json!({"node": node("node-1"), "clock": []});
        meta["clocks"].as_array_mut().expect("replicas").push(empty);
        let meta = RestAnswer::from_json(meta).expect("readable");
        assert_eq!(names_of(&holders(&meta)), "node-3");
    }
}

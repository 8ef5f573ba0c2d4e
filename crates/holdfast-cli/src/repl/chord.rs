//! The shell's commands for the Chord ring: `get_info` and `path`.

use holdfast_client::types::ring::{ChordNode, ChordRoute, ChordTableJson};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::table;
use serde_json::json;

use super::cluster::brief;
use super::session::{Reply, Session, name, names};

/// The error code of a node without a Chord table.
const UNKNOWN: &str = "no_such_resource";

/// Shows the connected node's place on the ring. Without a connection, or with `all`, lists the
/// members.
pub async fn get_info(session: &Session, what: Option<&str>) -> Result<Reply, Failure> {
    match what {
        Some("all") => members(session).await,
        None if session.node.is_none() => members(session).await,
        None => {
            let answer = session.rest()?.chord_table().await.map_err(chord_failed)?;
            Ok(Reply {
                text: table_text(&answer),
                value: answer.into_json(),
            })
        }
        Some(other) => Err(Failure::usage(
            format!("get_info does not take `{other}`"),
            "write: get_info, or: get_info all",
        )),
    }
}

async fn members(session: &Session) -> Result<Reply, Failure> {
    let view = session.rest()?.cluster().await?;
    let mut rows = table(&["node", "name", "address", "rest", "state"]);
    for member in &view.members {
        rows.add(
            [
                member.id.as_str(),
                &member.name,
                &member.address,
                &member.rest,
                &member.state,
            ]
            .map(str::to_owned),
        );
    }
    let value = json!({ "members": view.members.iter().map(brief).collect::<Vec<_>>() });
    Ok(Reply {
        text: rows.to_string(),
        value,
    })
}

/// Shows each hop of a lookup that begins at the connected node.
pub async fn path(session: &Session, key: &str) -> Result<Reply, Failure> {
    let uri = session.object(key)?;
    let route = session.rest()?.chord_lookup(&uri).await.map_err(chord_failed)?;
    Ok(Reply {
        text: path_text(key, &route),
        value: route.into_json(),
    })
}

fn chord_failed(error: holdfast_client::Error) -> Failure {
    if !error.has_code(UNKNOWN) {
        return error.into();
    }
    Failure::new(
        "this node cannot show its place on the ring: it runs an older version",
        "connect to another node, or upgrade this one; `members` and `find` still work",
    )
}

/// A node and its position on the ring.
fn point(entry: &ChordNode) -> String {
    format!("{} at {}", name(&entry.node), entry.position)
}

fn table_text(answer: &ChordTableJson) -> String {
    let successors = answer.successors.iter().map(point);
    let mut fingers = table(&["finger", "from", "node", "at"]);
    for finger in &answer.fingers {
        fingers.add([
            format!("2^{}", finger.power),
            finger.start.clone(),
            name(&finger.node).to_owned(),
            finger.position.clone(),
        ]);
    }
    let mut lines = vec![
        format!("node         {} (id {})", name(&answer.node), answer.node.id),
        format!("position     {}", answer.position),
        format!(
            "predecessor  {}",
            answer.predecessor.as_ref().map_or_else(|| "-".to_owned(), point)
        ),
    ];
    lines.extend(successors.enumerate().map(|(at, successor)| match at {
        0 => format!("successors   {successor}"),
        _ => format!("             {successor}"),
    }));
    lines.push(fingers.to_string());
    lines.join("\n")
}

fn path_text(key: &str, answer: &ChordRoute) -> String {
    let mut lines = vec![format!("{key} lies at {}", answer.position)];
    let hops = answer.path.iter().enumerate();
    lines.extend(hops.map(|(hop, entry)| format!("hop {hop:<3}  {}", point(entry))));
    lines.push(match &answer.found {
        None => "found    nobody: the lookup did not succeed; try again".to_owned(),
        Some(found) => format!("found    {}", point(found)),
    });
    let timeouts = answer.timeouts;
    if timeouts > 0 {
        lines.push(format!("waited   for {timeouts} nodes on the way that did not answer"));
    }
    if let Some(location) = &answer.location {
        let homes = location.preference_list.iter().take(location.homes.into());
        lines.push(format!("homes    {}", names(homes)));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use holdfast_client::rest::RestAnswer;
    use serde_json::Value;

    use super::*;
    use crate::repl::mock_node;

    fn at(name: &str, position: &str) -> Value {
        json!({ "node": { "id": format!("id-{name}"), "name": name }, "position": position })
    }

    fn connected(server: &mock_node::MockNode) -> Session {
        let mut session = mock_node::session(Some(server));
        session.node = Some("node-1".to_owned());
        session
    }

    #[tokio::test]
    async fn a_node_tells_its_place_and_fingers() {
        let mut answer = at("node-1", "10");
        answer["predecessor"] = Value::Null;
        answer["successors"] = json!([at("node-2", "20"), at("node-3", "30")]);
        answer["fingers"] =
            json!([{"power": 40, "start": "18", "node": {"id": "2", "name": "node-2"}, "position": "20"}]);
        let server = mock_node::MockNode::start(vec![("/v1/chord ", 200, answer)]).await;
        let said = get_info(&connected(&server), None).await.expect("told");
        let lines: Vec<&str> = said.text.lines().collect();
        assert_eq!(
            lines[..5],
            [
                "node         node-1 (id id-node-1)",
                "position     10",
                "predecessor  -",
                "successors   node-2 at 20",
                "             node-3 at 30",
            ]
        );
        let finger: Vec<&str> = lines[6].split_whitespace().collect();
        assert_eq!(finger, ["2^40", "18", "node-2", "20"]);
    }

    #[tokio::test]
    async fn without_a_node_all_members_are_listed() {
        let view = json!({"members": [
            {"id": "0a", "name": "node-1", "address": "a:9002", "rest": "a:9001", "state": "up"},
            {"id": "0b", "name": "node-2", "address": "b:9002", "rest": "b:9001", "state": "down"},
        ]});
        let server = mock_node::MockNode::start(vec![("/v1/cluster", 200, view)]).await;
        for (session, what) in [
            (mock_node::session(Some(&server)), None),
            (connected(&server), Some("all")),
        ] {
            let said = get_info(&session, what).await.expect("told");
            assert_eq!(said.text.lines().count(), 3);
            assert!(
                said.text.contains("0b") && said.text.contains("b:9002"),
                "{}",
                said.text
            );
        }
        assert!(get_info(&connected(&server), Some("some")).await.is_err());
    }

    #[tokio::test]
    async fn a_lookup_is_told_hop_by_hop() {
        let shown = |answer: &Value| {
            path_text(
                "k",
                &RestAnswer::<ChordRoute>::from_json(answer.clone()).expect("readable"),
            )
        };
        let mut answer = json!({
            "position": "2f", "path": [at("node-1", "10"), at("node-4", "28")], "timeouts": 1, "found": at("node-2", "30"),
            "location": {"homes": 1, "preference_list": [{"id": "2", "name": "node-2"}, {"id": "3", "name": "node-3"}]},
        });
        assert_eq!(
            shown(&answer),
            "k lies at 2f\nhop 0    node-1 at 10\nhop 1    node-4 at 28\nfound    node-2 at 30\n\
             waited   for 1 nodes on the way that did not answer\nhomes    node-2"
        );
        answer["found"] = Value::Null;
        assert!(shown(&answer).contains("found    nobody"));
        let server = mock_node::MockNode::start(vec![("/v1/chord/lookup?bucket=shell&key=k", 200, answer)]).await;
        assert!(path(&connected(&server), "k").await.is_ok());
    }

    #[tokio::test]
    async fn a_node_of_an_older_version_is_told_apart_from_a_missing_bucket() {
        let older =
            json!({"status": "failure", "error": "no_such_resource", "message": "there is nothing at this path"});
        let server = mock_node::MockNode::start(vec![("/v1/chord", 404, older)]).await;
        for failure in [
            get_info(&connected(&server), None).await.expect_err("older"),
            path(&connected(&server), "k").await.expect_err("older"),
        ] {
            assert_eq!(
                failure.what,
                "this node cannot show its place on the ring: it runs an older version"
            );
        }
        let missing = json!({"status": "failure", "error": "no_such_bucket", "message": "there is no bucket shell"});
        let server = mock_node::MockNode::start(vec![("/v1/chord", 404, missing)]).await;
        let failure = path(&connected(&server), "k").await.expect_err("no bucket");
        assert_eq!(failure.what, "there is no bucket shell");
    }
}

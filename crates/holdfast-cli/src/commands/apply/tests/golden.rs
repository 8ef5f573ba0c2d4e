//! Holds the exports, previews, requests and error messages of `apply` to the files in `tests/golden/apply`.
//!
//! Each `CLUSTER.json` has the status and body that a real node returned for each route. A stub on loopback replays them.
//! Only `older.json` is edited: it lacks the routes and fields that came with groups and named policies.
//!
//! A case in a `.txt` file is a line `=== CLUSTER [--prune]: title`, a declared file, a line `---`, and the expected output.
//! A case without a declared file runs `export`. `HOLDFAST_UPDATE_GOLDEN=1` rewrites the expected output.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use holdfast_client::connection::Endpoints;
use holdfast_client::rest::{Authentication, RestClient};
use holdfast_terminal::failure::Failure;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::commands::apply::difference::{EntryDifference, compare};
use crate::commands::apply::live::LiveReader;
use crate::commands::apply::source::Source;
use crate::commands::apply::state::Mistake;
use crate::commands::apply::steps::phases;
use crate::commands::apply::tables::Section;
use crate::commands::apply::{checks, declared, execution, export, identities, overlaps, preview, requests};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/apply/");
const NOW: &str = "2030-01-01T00:00:00Z";

/// Replays the recorded answers to GET requests. It logs every other request, and reports success.
struct StubNode {
    answers: BTreeMap<String, (u16, Value)>,
    writes: Mutex<Vec<String>>,
}

impl StubNode {
    fn start(cluster: &str) -> (Arc<Self>, RestClient) {
        let recorded = std::fs::read_to_string(format!("{DIRECTORY}{cluster}.json")).expect(cluster);
        let node = Arc::new(Self {
            answers: serde_json::from_str(&recorded).unwrap(),
            writes: Mutex::default(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoints = Endpoints::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let serving = node.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let node = serving.clone();
                std::thread::spawn(move || node.serve(&stream));
            }
        });
        let token = Authentication::BearerToken("token".to_owned());
        (node, RestClient::new(&endpoints, token).unwrap())
    }

    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        loop {
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let request = head.first()?.trim_end_matches(" HTTP/1.1");
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            reader.read_exact(&mut body).ok()?;
            let (status, answer) = self.answer(request, &String::from_utf8_lossy(&body));
            let answer = answer.to_string();
            let response = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
            stream.write_all(response.as_bytes()).ok()?;
        }
    }

    fn answer(&self, request: &str, body: &str) -> (u16, Value) {
        if let Some(path) = request.strip_prefix("GET ") {
            return self.answers.get(path).expect(path).clone();
        }
        let line = format!("{request} {body}");
        self.writes.lock().push(line.trim_end().to_owned());
        (200, json!({ "status": "success" }))
    }
}

/// The variables whose names begin with `UNSET` are not set. The recorded nodes have the values of the others as secrets.
fn variable(name: &str) -> Option<String> {
    match name {
        _ if name.starts_with("UNSET") => None,
        "SHORT" => Some("short".to_owned()),
        _ if name.ends_with("_URL") => Some(format!("https://hooks.example.org/{name}")),
        _ => Some(format!("value-of-{name}")),
    }
}

async fn exported(rest: &RestClient) -> Result<Vec<String>, Vec<Failure>> {
    let reader = LiveReader {
        rest,
        declared: None,
        prunes: false,
        json: true,
    };
    let live = reader.read().await.map_err(|failure| [failure])?;
    let (text, tree) = export::file_of(&live);
    let mut output = vec![text, format!("\n{tree}")];
    for (name, bucket) in &live.sections[&Section::Buckets] {
        output.extend((!bucket.denied.is_empty()).then(|| format!("denied in {name}: {}", bucket.denied.join(", "))));
    }
    Ok(output)
}

async fn applied(node: &StubNode, rest: &RestClient, text: &str, prunes: bool) -> Result<Vec<String>, Vec<Failure>> {
    let source =
        Source::parse("file".to_owned(), text.to_owned(), Path::new(DIRECTORY)).map_err(|failure| [failure])?;
    let refusal = |mut mistakes: Vec<Mistake>| {
        mistakes.sort_by_cached_key(|mistake| source.offset_of(mistake));
        Vec::from_iter(mistakes.iter().map(|mistake| source.failure(mistake)))
    };
    let declared = declared::read(&source, &variable).map_err(refusal)?;
    let reader = LiveReader {
        rest,
        declared: Some(&declared),
        prunes,
        json: true,
    };
    let live = reader.read().await.map_err(|failure| [failure])?;
    let mut all = compare(&declared, &live, prunes).map_err(refusal)?;
    identities::relate(&mut all, &live);
    let mistakes = checks::mistakes(&all, &declared, &live, NOW.parse().unwrap());
    if !mistakes.is_empty() {
        return Err(refusal(mistakes));
    }
    let mut output = Vec::new();
    for entry in all.iter().filter(|entry| !entry.unset.is_empty()) {
        output.push(format!("not compared in {}: {:?}", entry.title(), entry.unset));
    }
    let warnings = [checks::warnings(&all, &live), overlaps::warnings(&all)].concat();
    output.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    output.extend(preview::results(&all, false).into_iter().map(|(text, _)| text));
    output.extend(preview::results(&all, true).iter().map(|(_, value)| value.to_string()));
    output.extend(sent(node, rest, &all).await);
    Ok(output)
}

/// The requests of each phase. A real run sends those of different entries of one phase concurrently.
async fn sent(node: &StubNode, rest: &RestClient, all: &[EntryDifference]) -> Vec<String> {
    let mut output = Vec::new();
    for (number, phase) in (1..).zip(phases(all).iter().filter(|phase| !phase.is_empty())) {
        output.push(format!("phase {number}"));
        for planned in phase {
            for step in &planned.steps {
                // Only the request is compared, so it does not matter that some answers of the stub are incomplete.
                let _ = requests::send(rest, planned.entry, planned.entry.id(), step, &[].into()).await;
            }
            output.extend(node.writes.lock().drain(..).map(|request| format!("    {request}")));
        }
    }
    output.extend(execution::layout_change(all).map(|change| format!("layout {}", json!(change))));
    output
}

async fn check(name: &str) {
    let path = format!("{DIRECTORY}{name}.txt");
    let golden = std::fs::read_to_string(&path).expect(&path);
    let (mut nodes, mut found) = (BTreeMap::new(), String::new());
    for case in format!("\n{golden}").split("\n=== ").skip(1) {
        let input = case.split_once("\n---\n").map_or(case, |(input, _)| input).trim_end();
        let (title, text) = input.split_once('\n').unwrap_or((input, ""));
        let cluster = title.split([' ', ':']).next().unwrap().to_owned();
        let (node, rest) = nodes.entry(cluster).or_insert_with_key(|name| StubNode::start(name));
        let outcome = match text {
            "" => exported(rest).await,
            _ => applied(node, rest, text, title.contains("--prune:")).await,
        };
        let reported = |failure: &Failure| format!("{:?}: {}\n    {}", failure.exit, failure.what, failure.advice);
        let output = outcome.unwrap_or_else(|failures| failures.iter().map(reported).collect());
        found += &format!("=== {input}\n---\n{}\n\n", output.join("\n").replace(DIRECTORY, ""));
    }
    found.pop();
    if std::env::var_os("HOLDFAST_UPDATE_GOLDEN").is_some() {
        return std::fs::write(&path, found).unwrap();
    }
    for (number, (found, expected)) in (1..).zip(found.lines().zip(golden.lines())) {
        assert_eq!(found, expected, "{path}, line {number}");
    }
    assert_eq!(found.len(), golden.len(), "{path}");
}

#[tokio::test]
async fn exports() {
    check("exports").await;
}

#[tokio::test]
async fn creations() {
    check("creations").await;
}

#[tokio::test]
async fn changes() {
    check("changes").await;
}

#[tokio::test]
async fn removals() {
    check("removals").await;
}

#[tokio::test]
async fn mistakes() {
    check("mistakes").await;
}

//! A mock of a node's REST port, for tests.

use std::sync::Arc;

use holdfast_terminal::connection::{RestArgs, RestEndpointArgs, S3Args};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::session::Session;

/// A mock node's answers: text to match in a request's first line, and the status and body to return for it.
pub type MockAnswers = Vec<(&'static str, u16, Value)>;

pub struct MockNode {
    pub address: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockNode {
    /// Answers until the test's runtime ends. The first entry that matches a request counts.
    pub async fn start(answers: MockAnswers) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let request = answer(stream, &answers).await;
                received.lock().push(request);
            }
        });
        Self { address, requests }
    }

    /// All requests so far, with headers and bodies.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

async fn answer(mut stream: TcpStream, answers: &MockAnswers) -> String {
    let mut request = Vec::new();
    while !is_whole(&request) {
        if stream.read_buf(&mut request).await.unwrap_or(0) == 0 {
            break;
        }
    }
    let request = String::from_utf8_lossy(&request).into_owned();
    let line = request.lines().next().unwrap_or_default();
    let nothing = (
        404,
        json!({ "status": "failure", "error": "no_such_resource", "message": "there is nothing at this path" }),
    );
    let (status, body) = answers
        .iter()
        .find(|(text, ..)| line.contains(text))
        .map_or(nothing, |(_, status, body)| (*status, body.clone()));
    let body = body.to_string();
    let head = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
    let _ = stream.shutdown().await;
    request
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.and_then(|length| length.trim().parse().ok()).unwrap_or(0) <= body.len()
}

/// A session that is connected to the mock node, or to none.
pub fn session(server: Option<&MockNode>) -> Session {
    let rest = RestArgs {
        to: RestEndpointArgs {
            rest_endpoint: server.map(|server| format!("http://{}", server.address)),
            rest_endpoints: None,
            admin_token_from_file: None,
            root_key_file: None,
            send_admin_token: false,
            admin_token: Some("token of the tests".to_owned()),
        },
        ca_bundle: None,
    };
    let s3 = S3Args {
        endpoint: None,
        endpoints: None,
        access_key: None,
        secret_key: None,
        session_token: None,
        secret_key_from_file: None,
        region: "us-east-1".to_owned(),
        ca_bundle: None,
    };
    Session::new(s3, rest, false)
}

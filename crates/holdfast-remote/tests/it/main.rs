//! The client against a scripted store on loopback, which imitates the habits of other stores.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use holdfast_remote::{
    FailureClass, RemoteClient, RemoteConnection, RemoteError, RemoteRequest, StoreKey, StoreRefusal,
};
use holdfast_s3::remote::RemoteOptions;
use http::Method;

/// Sends one answer on each connection, in Latin-1. Returns its URL and the heads of the requests, which have no body.
fn serve(answers: &[&str]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, (seen, heads)) = (format!("http://{}", listener.local_addr().unwrap()), channel());
    let framed = |answer: &&str| format!("HTTP/1.1 {}", answer.replacen('\n', " X\nconnection: close\n", 1));
    let answers = Vec::from_iter(answers.iter().map(framed));
    std::thread::spawn(move || {
        for answer in answers {
            let (mut socket, _) = listener.accept().unwrap();
            let lines = BufReader::new(&socket).lines().map(Result::unwrap);
            let _ = seen.send(Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n"));
            let bytes = Vec::from_iter(answer.replace('\n', "\r\n").chars().map(|letter| letter as u8));
            socket.write_all(&bytes).unwrap();
        }
    });
    (url, heads)
}

fn client(url: &str, options: RemoteOptions) -> RemoteClient {
    let builder = reqwest::Client::builder().no_proxy().tls_certs_only([]);
    let key = StoreKey {
        key_id: "id".into(),
        secret: "secret".into(),
        session_token: Some("token".into()),
        region: "us-east-1".into(),
    };
    RemoteClient::new(RemoteConnection::new(builder, url, options).unwrap(), key)
}

fn store(answers: &[&str]) -> (RemoteClient, Receiver<String>) {
    let (url, heads) = serve(answers);
    (client(&url, RemoteOptions::default()), heads)
}

fn request(method: Method) -> RemoteRequest {
    RemoteRequest {
        method,
        bucket: "photos".into(),
        key: "k".into(),
        ..RemoteRequest::default()
    }
}

async fn body(client: &RemoteClient, request: RemoteRequest) -> Result<String, RemoteError> {
    Ok(client.send(request).await?.text().await?)
}

async fn refusal(answer: &str) -> Box<StoreRefusal> {
    match store(&[answer]).0.without_retries().send(request(Method::PUT)).await {
        Err(RemoteError::Refused(refusal)) => refusal,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn transient_failures_are_retried_whatever_their_status() {
    for (status, code) in [(400, "RequestTimeout"), (200, "InternalError"), (503, "SlowDown")] {
        let (client, _) = store(&[
            &format!("{status}\n\n  <Error><Code>{code}</Code></Error>"),
            "200\n\n<Done/>",
        ]);
        assert_eq!(body(&client, request(Method::POST)).await.unwrap(), "<Done/>");
    }
    let (client, _) = store(&["200\ncontent-length: 8\n\n<Error/>"]);
    assert_eq!(
        body(&client, request(Method::GET)).await.unwrap(),
        "<Error/>",
        "an object may hold any text"
    );
}

#[tokio::test]
async fn commands_and_jobs_honour_retry_after() {
    let (client, _) = store(&["429\nretry-after: 1\n\n", "200\n\n"]);
    let begun = Instant::now();
    client.send(request(Method::PUT)).await.unwrap();
    refusal("503\ndate: Sun, 06 Nov 1994 08:49:37 GMT\nretry-after: Sun, 06 Nov 1994 08:49:38 GMT\n\n").await;
    assert!(begun.elapsed() >= Duration::from_secs(2));
}

#[tokio::test]
async fn only_an_error_code_proves_absence() {
    for (document, is_proof) in [
        ("", false),
        ("<html><Code>NoSuchKey</Code></html>", false),
        ("<Error><Code>NoSuchBucket</Code></Error>", false),
        ("<s:Error xmlns:s='other'><s:Code>NoSuchKey</s:Code></s:Error>", true),
    ] {
        let class = refusal(&format!("404\n\n{document}")).await.class();
        assert_eq!(class == FailureClass::Absent, is_proof, "{document}");
    }
}

#[tokio::test]
async fn a_region_is_named_if_it_is_the_cause() {
    for (status, region, is_named) in [
        (301, "eu-west-1", true),
        (400, "eu-west-1", true),
        (400, "us-east-1", false),
        (403, "eu-west-1", false),
    ] {
        let (_, message) = refusal(&format!("{status}\nx-amz-bucket-region: {region}\n\n"))
            .await
            .summary();
        assert_eq!(
            message.contains(&format!("--region {region}")),
            is_named,
            "{status} {region}"
        );
    }
}

#[tokio::test]
async fn a_part_is_resumed_at_its_offset_in_the_object() {
    let (client, heads) = store(&[
        "206\netag: e\ncontent-range: bytes 10-15/20\ncontent-length: 6\n\nab",
        "503\n\n",
        "206\netag: e\ncontent-range: bytes 12-15/20\ncontent-length: 4\n\ncdef",
    ]);
    let mut part = request(Method::GET);
    part.query.push(("partNumber".into(), "2".into()));
    assert_eq!(body(&client.without_retries(), part).await.unwrap(), "abcdef");
    let last = heads.try_iter().last().unwrap();
    assert!(
        last.contains("range: bytes=12-15") && !last.contains("partNumber"),
        "{last}"
    );
}

#[tokio::test]
async fn a_body_never_continues_with_other_bytes() {
    for (rest, why) in [
        ("206\netag: new\ncontent-range: bytes 2-3/4\n\nCD", "has changed"),
        ("200\netag: e\ncontent-length: 4\n\nabcd", "does not serve the rest"),
    ] {
        let (client, _) = store(&["200\netag: e\ncontent-length: 4\n\nab", rest]);
        let error = body(&client, request(Method::GET)).await.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[tokio::test]
async fn an_object_arrives_as_it_is_stored() {
    for (second, expected) in [
        ("200\ncontent-encoding: gzip\ncontent-length: 6\n\nstored", "stored"),
        ("200\ncontent-encoding: gzip\n\ncompressed by a proxy", "plain"),
    ] {
        let (client, heads) = store(&["200\n\nplain", second]);
        assert_eq!(body(&client, request(Method::GET)).await.unwrap(), expected);
        // A signed header would also be named in `Authorization`.
        let mentions = heads.try_iter().map(|head| head.matches("accept-encoding").count());
        assert_eq!(Vec::from_iter(mentions), [0, 1]);
    }
}

#[tokio::test]
async fn a_header_in_latin_1_becomes_utf_8() {
    let (client, _) = store(&["200\ncontent-disposition: Müller\ncontent-length: 1\n\nx"]);
    let answer = client.send(request(Method::GET)).await.unwrap();
    assert_eq!(answer.headers()["content-disposition"].as_bytes(), "Müller".as_bytes());
    assert_eq!(answer.content_length(), Some(1));
}

#[tokio::test]
async fn options_change_the_address_the_route_and_the_headers() {
    let (url, heads) = serve(&["200\n\n"; 2]);
    let origin = url.replace("127.0.0.1", "localhost");
    let client = client(
        &origin,
        RemoteOptions {
            virtual_hosts: true,
            no_tags: true,
            proxy: Some(url),
        },
    );
    for (bucket, expected) in [
        ("photos", origin.replace("//", "//photos.")),
        ("a.b", format!("{origin}/a.b")),
    ] {
        let put = RemoteRequest {
            bucket: bucket.into(),
            headers: vec![("x-amz-tagging".into(), "a=b".into())],
            ..request(Method::PUT)
        };
        client.send(put).await.unwrap();
        let head = heads.recv().unwrap();
        assert!(head.starts_with(&format!("PUT {expected}/k ")), "{head}");
        assert!(
            head.contains(";x-amz-security-token") && !head.contains("tagging"),
            "{head}"
        );
    }
}

/// A bucket whose policy demands encryption refused the probe, and so got no key with two slashes in a row.
#[tokio::test]
async fn a_denied_probe_is_repeated_with_encryption() {
    let (client, heads) = store(&["403\n\n", "200\n\n", "200\ncontent-length: 0\n\n", "204\n\n"]);
    assert!(!client.keeps_apart("photos", "a//probe").await.unwrap());
    let asks = |head: String| head.contains("x-amz-server-side-encryption: AES256");
    assert_eq!(Vec::from_iter(heads.try_iter().map(asks)), [false, true, false, false]);
}

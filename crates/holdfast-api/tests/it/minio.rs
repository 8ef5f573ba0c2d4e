//! Requests that only MinIO defines.

use holdfast_core::wire::request::ReadFault;

use crate::client::exchange;
use crate::encryption::{SSE, named, ok};
use crate::rest::with_bucket;
use crate::server::Server;
use crate::sign::{Call, call};

fn probe(server: &Server, method: &str, name: &str) -> u16 {
    let request = format!("{method} /minio/health/{name} HTTP/1.1\r\nhost: holdfast.localhost\r\n\r\n");
    exchange(server.s3, request.as_bytes()).status
}

#[test]
fn probes_tell_whether_the_node_is_ready() {
    let [ready, failing, stopping] = [(); 3].map(|()| Server::start());
    failing.memory.fail_reads(Some(ReadFault::Damaged));
    stopping.shutdown.announce();
    for method in ["GET", "HEAD"] {
        for (name, otherwise) in [("live", 200), ("ready", 503), ("cluster", 503), ("cluster/read", 503)] {
            let statuses = [&ready, &failing, &stopping].map(|server| probe(server, method, name));
            assert_eq!(statuses, [200, otherwise, otherwise], "{method} {name}");
        }
    }
    assert_eq!(probe(&ready, "GET", "cluster?maintenance=true"), 501);
}

#[test]
fn the_admin_api_names_our_command_and_hides_no_object() {
    let server = Server::start();
    let set_quota = || call("PUT", "/minio/admin/v3/set-bucket-quota").body("{}");
    let refusal = set_quota().s3(&server).json();
    assert_eq!(refusal["Code"], "NotImplemented");
    assert!(refusal["Message"].as_str().unwrap().contains("holdfast bucket set"));
    assert_eq!(call("PUT", "/minio").s3(&server).status, 200);
    let by_mc = set_quota().header("user-agent", "MinIO (linux; amd64) madmin-go/3.0.70 mc/x");
    assert_eq!(by_mc.s3(&server).json(), refusal);
    for path in ["/minio/health/live", "/minio/admin/v3/info"] {
        assert_eq!(call("PUT", path).body("an object").s3(&server).status, 200);
        assert_eq!(call("GET", path).s3(&server).text(), "an object");
    }
}

/// minio-py took the listing that came back for an ended stream, and asked again without a pause.
#[test]
fn listening_for_events_is_not_implemented() {
    let server = Server::start();
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    for path in ["/things", "/"] {
        let listen = call("GET", path)
            .query("events", "s3:ObjectCreated:*")
            .query("prefix", "");
        assert_eq!(listen.s3(&server).code(), "NotImplemented");
    }
}

/// minio-go repeats the encryption headers, so all parts were stored and the completion was refused.
#[test]
fn a_completion_may_repeat_the_encryption_of_its_upload() {
    let server = &with_bucket("");
    let post = || call("POST", "/things/k");
    let kinds = [post().header(SSE, "AES256"), named(post(), "alias/aws/s3"), post()];
    for (index, kind) in kinds.iter().enumerate() {
        let id = ok(kind.clone().query("uploads", ""), server)
            .element("UploadId")
            .unwrap();
        let part = call("PUT", "/things/k").query("partNumber", "1").query("uploadId", &id);
        let part = ok(part.body("kelp"), server);
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            part.header("etag").unwrap()
        );
        let complete = |with: &Call| with.clone().query("uploadId", &id).body(parts.clone()).s3(server);
        for other in [&kinds[usize::from(index == 0)], &named(post(), "other")] {
            assert_eq!(complete(other).code(), "InvalidArgument");
        }
        assert_eq!([complete(kind).status, complete(kind).status], [200; 2]);
        assert_eq!(ok(call("GET", "/things/k"), server).text(), "kelp");
    }
}

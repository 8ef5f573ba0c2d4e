//! Small inputs and answers of S3 that Holdfast once got wrong.

use holdfast_core::wire::request::ReadFault;
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::operation::objects::ReadOptions;
use holdfast_s3::response::reads::{ObjectDescription, PartDescription};
use http::{HeaderMap, Method};
use serde_json::json;

use crate::encryption::ok;
use crate::rest::{request, with_bucket};
use crate::sign::call;

#[test]
fn a_plus_in_the_source_of_a_copy_is_a_space() {
    let server = with_bucket("");
    for key in ["a b", "a+b"] {
        assert_eq!(call("PUT", &format!("/things/{key}")).body(key).s3(&server).status, 200);
    }
    for (source, copied) in [("things/a+b", "a b"), ("things/a%20b", "a b"), ("things/a%2Bb", "a+b")] {
        let copy = call("PUT", "/things/copy").header("x-amz-copy-source", source);
        assert_eq!(copy.s3(&server).status, 200);
        assert_eq!(call("GET", "/things/copy").s3(&server).text(), copied);
    }
}

#[test]
fn harmless_requests_of_earlier_releases_work() {
    let server = &with_bucket("");
    for (sent, in_xml) in [("R%26D", "R&amp;D"), ("a,b", "a,b"), ("(draft)", "(draft)")] {
        let tag = format!("<Key>{in_xml}</Key><Value>{in_xml}</Value>");
        let tag_of = |path| {
            ok(call("GET", path).query("tagging", ""), server)
                .element("Tag")
                .unwrap()
        };
        ok(
            call("PUT", "/things/a").header("x-amz-tagging", &format!("{sent}={sent}")),
            server,
        );
        assert_eq!(tag_of("/things/a"), tag);
        ok(call("PUT", "/things/a"), server);
        for path in ["/things", "/things/a"] {
            let document = format!("<Tagging><TagSet><Tag>{tag}</Tag></TagSet></Tagging>");
            ok(call("PUT", path).query("tagging", "").body(document), server);
            assert_eq!(tag_of(path), tag);
        }
    }
    let redirect = "x-amz-website-redirect-location";
    let put = call("PUT", "/things/a").header(redirect, "about.html");
    ok(put.header("x-amz-sdk-checksum-algorithm", "CRC32"), server);
    let get = call("GET", "/things/a").query("id", "7").header("x-amz-meta-a", "b");
    let got = ok(get.header("x-amz-checksum-mode", "ENABLED"), server);
    assert_eq!(got.header(redirect), Some("about.html"));
    assert_eq!(got.header("x-amz-checksum-crc32"), Some("AAAAAA=="));
    let versions = || {
        call("GET", "/things")
            .query("versions", "")
            .query("version-id-marker", "x")
    };
    assert_eq!(ok(versions(), server).element("Key").unwrap(), "a");
    let list = "<Delete><Object><Key>a</Key></Object></Delete>";
    ok(call("POST", "/things").query("delete", "").body(list), server);
    assert_eq!(ok(versions(), server).element("Key"), None);
}

#[test]
fn bad_rules_are_refused_at_every_port() {
    let server = with_bucket("");
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><And/></Filter>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let put = call("PUT", "/things").query("lifecycle", "").body(rules);
    assert_eq!(put.s3(&server).code(), "MalformedXML");
    let twice = r#"[{"AllowedOrigins": ["https://a"], "AllowedMethods": ["GET"], "AllowedOrigins": ["https://b"]}]"#;
    for (kind, configuration, cause) in [
        ("lifecycle", json!(rules).to_string(), "empty And"),
        ("cors", json!(twice).to_string(), "AllowedOrigins stands twice"),
        ("cors", twice.to_owned(), "AllowedOrigins stands twice"),
    ] {
        let (path, body) = (
            format!("/v1/buckets/things/configurations/{kind}"),
            format!(r#"{{"configuration": {configuration}}}"#),
        );
        let refused = request(&server, "PUT", &path, &[], body.as_bytes());
        assert!(
            refused.status == 400 && refused.text().contains(cause),
            "{}",
            refused.text()
        );
    }
}

#[test]
fn empty_bucket_tags_are_no_tags() {
    let server = with_bucket("");
    let put = call("PUT", "/things")
        .query("tagging", "")
        .body("<Tagging><TagSet/></Tagging>");
    assert_eq!(put.s3(&server).status, 204);
    assert_eq!(
        call("GET", "/things").query("tagging", "").s3(&server).code(),
        "NoSuchTagSet"
    );
}

#[test]
fn the_checksum_of_a_part_comes_with_the_type_of_the_object() {
    let part = |number| PartDescription {
        number,
        size: 1,
        checksum: Checksum::stored(&[("x-amz-checksum-crc32".to_owned(), "AAAAAA==".to_owned())]),
    };
    for (whole, kind) in [("AAAAAA==-2", "COMPOSITE"), ("AAAAAA==", "FULL_OBJECT")] {
        let object = ObjectDescription {
            etag: "a-2",
            size: 2,
            modified_ms: 0,
            headers: &[("x-amz-checksum-crc32".to_owned(), whole.to_owned())],
            parts: vec![part(1), part(2)],
        };
        for part_number in [None, Some(2)] {
            let options = ReadOptions {
                part_number,
                with_checksum: true,
                ..ReadOptions::of(&Method::HEAD, &HeaderMap::new())
            };
            assert_eq!(object.read(options).unwrap().0.headers()["x-amz-checksum-type"], kind);
        }
    }
}

/// Terraform deleted all versions, and then retried the deletion of the bucket for ever.
#[test]
fn open_uploads_go_with_their_bucket_and_stay_with_it() {
    let server = &with_bucket("");
    let upload = || ok(call("GET", "/things").query("uploads", ""), server).element("Key");
    ok(call("POST", "/things/open").query("uploads", ""), server);
    ok(call("PUT", "/things/a"), server);
    assert_eq!(call("DELETE", "/things").s3(server).code(), "BucketNotEmpty");
    assert_eq!(upload().unwrap(), "open");
    ok(call("DELETE", "/things/a"), server);
    ok(call("DELETE", "/things"), server);
    ok(call("PUT", "/things"), server);
    assert_eq!(upload(), None);
    ok(call("POST", "/things/open").query("uploads", ""), server);
    assert_eq!(request(server, "DELETE", "/v1/buckets/things", &[], b"").status, 200);
}

/// A chunk that could not be read was reported as "0 of 1 needed", also where it needs four fragments.
#[test]
fn a_read_without_a_quorum_names_no_numbers() {
    let server = with_bucket("");
    assert_eq!(call("PUT", "/things/k").s3(&server).status, 200);
    for (needed, words) in [(1, "nodes that hold the data"), (2, "0 of 2 needed")] {
        let (reached, down) = (0, Vec::new());
        server
            .memory
            .fail_reads(Some(ReadFault::Unavailable { needed, reached, down }));
        let over_rest = request(&server, "GET", "/v1/buckets/things/objects/k", &[], b"");
        for reply in [call("GET", "/things/k").s3(&server), over_rest] {
            assert!(reply.status == 503 && reply.text().contains(words), "{}", reply.text());
        }
    }
}

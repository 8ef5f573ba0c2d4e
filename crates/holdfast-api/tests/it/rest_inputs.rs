//! What REST and gRPC once dropped or misread in a request.

use holdfast_proto::v1;
use holdfast_s3::model::checksum::Algorithm;
use tonic::Code;

use crate::client::Client;
use crate::grpc::{header, header_part, with_clients};
use crate::rest::{request, with_bucket};
use crate::sign::call;

const OBJECT: &str = "/v1/buckets/things/objects/k";
const UPLOAD: &str = "/v1/buckets/things/uploads/k";
const FORM: (&str, &str) = ("content-type", "multipart/form-data; boundary=b");
const FILE: &str = "--b\r\ncontent-disposition: form-data; name=\"f\"; filename=\"k\"\r\n";

/// Each header with the status that refuses it.
const UNKEPT: [(&str, &str, u16); 10] = [
    ("x-amz-server-side-encryption", "AES256", 501),
    ("x-amz-server-side-encryption-customer-key", "a2V5", 501),
    ("x-amz-tagging", "a=b", 501),
    ("x-amz-object-lock-legal-hold", "ON", 501),
    ("x-amz-expected-bucket-owner", "a", 501),
    ("x-amz-trailer", "x-amz-checksum-crc32", 501),
    ("content-range", "bytes 0-0/9", 501),
    ("if-unmodified-since", "x", 501),
    ("x-amz-copy-source", "things/other", 400),
    ("x-amz-checksum-md4", "AAAA", 400),
];

#[test]
fn rest_refuses_what_it_does_not_keep() {
    let server = with_bucket("");
    let id = request(&server, "POST", UPLOAD, &[], b"").json()["upload"].take();
    let upload = format!("{UPLOAD}?upload={}", id.as_str().unwrap());
    let part = format!("{upload}&part=1");
    assert_eq!(request(&server, "PUT", &part, &[], b"x").status, 200);
    let writes = [
        ("PUT", OBJECT),
        ("DELETE", OBJECT),
        ("POST", UPLOAD),
        ("PUT", &part),
        ("POST", &upload),
        ("PUT", "/v1/buckets/more"),
    ];
    for (name, value, status) in UNKEPT {
        for (method, path) in writes {
            let reply = request(&server, method, path, &[(name, value)], b"");
            let describes_object = ["tagging", "checksum", "encryption", "lock"]
                .iter()
                .any(|word| name.contains(word));
            let status = if method == "DELETE" && describes_object {
                200
            } else {
                status
            };
            assert_eq!(reply.status, status, "{method} {path} {name}");
        }
        let post = |form: String| request(&server, "POST", OBJECT, &[FORM], form.as_bytes()).status;
        let field = format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
        assert_eq!(post(format!("{field}{FILE}\r\nx\r\n--b--")), 400, "{name}");
        assert_eq!(
            post(format!("{FILE}{name}: {value}\r\n\r\nx\r\n--b--")),
            status,
            "{name}"
        );
    }
    for name in ["x-amz-checksum-crc32", "holdfast-context"] {
        assert_eq!(request(&server, "POST", &upload, &[(name, "1")], b"").status, 400);
    }
    assert_eq!(request(&server, "GET", OBJECT, &[], b"").status, 404);
    let harmless = [("x-amz-acl", "private"), ("x-amz-storage-class", "STANDARD")];
    assert_eq!(request(&server, "PUT", OBJECT, &harmless, b"").status, 201);
}

#[test]
fn grpc_refuses_what_it_does_not_keep() {
    with_clients(&with_bucket(""), async |mut clients| {
        let fields = ["x-amz-meta-a", "holdfast-context", "holdfast-request-id"].map(|name| (name, "1", 400));
        for (name, value, status) in UNKEPT.into_iter().chain(fields).chain([("if-none-match", "*", 501)]) {
            let mut put = tonic::Request::new(futures_util::stream::iter([header_part(header("k"))]));
            put.metadata_mut().insert(name, value.parse().unwrap());
            let code = if status == 501 {
                Code::Unimplemented
            } else {
                Code::InvalidArgument
            };
            assert_eq!(clients.objects.put(put).await.unwrap_err().code(), code, "{name}");
        }
        for (name, value, _) in UNKEPT {
            let refused = clients.put(with_header(name, value), b"").await.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument, "{name}");
        }
        assert!(!clients.stat("k").await.exists);
    });
}

/// Release 0.1.0 served these requests, and 0.2.0 refused them.
#[test]
fn inputs_whose_loss_harms_nobody_are_ignored() {
    let server = with_bucket("");
    let habits = [
        ("x-amz-meta-app", "kelp"),
        ("x-amz-storage-class", "STANDARD_IA"),
        ("x-amz-metadata-directive", "REPLACE"),
        ("x-amz-checksum-type", "FULL_OBJECT"),
        ("x-amz-checksum-algorithm", "CRC32"),
        ("x-amz-sdk-checksum-algorithm", "CRC32"),
        ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
    ];
    let id = request(&server, "POST", UPLOAD, &habits, b"").json()["upload"].take();
    let upload = format!("{UPLOAD}?upload={}", id.as_str().unwrap());
    for (method, path, status) in [
        ("PUT", "/v1/buckets/more", 201),
        ("PUT", &format!("{upload}&part=1&r=1"), 200),
        ("POST", &format!("{upload}&w=1"), 400),
        ("POST", &upload, 201),
        ("PUT", &format!("{OBJECT}?encoding-type=url"), 201),
        ("GET", &format!("{OBJECT}?prefix=a&limit=1&response-expires=0"), 200),
        ("GET", "/v1/buckets/things/objects?w=1&wait=all&list-type=2", 200),
        ("GET", "/v1/buckets/things/objects?start-after=k", 400),
        ("DELETE", &format!("{OBJECT}?prefix=a"), 400),
        ("DELETE", OBJECT, 200),
    ] {
        let reply = request(&server, method, path, &habits, b"");
        assert_eq!(reply.status, status, "{method} {path}: {}", reply.text());
    }
    with_clients(&server, async |mut clients| {
        let (bucket, key) = ("things".to_owned(), "k".to_owned());
        let mut stat = tonic::Request::new(v1::StatObjectRequest {
            bucket,
            key,
            ..Default::default()
        });
        let fields = ["holdfast-context", "holdfast-request-id", "range"].map(|name| (name, "1"));
        for (name, value) in habits.into_iter().chain(fields) {
            stat.metadata_mut().insert(name, value.parse().unwrap());
        }
        assert!(!clients.objects.stat(stat).await.unwrap().into_inner().exists);
    });
}

fn with_header(name: &str, value: &str) -> v1::PutHeader {
    let headers = [(name.to_owned(), value.to_owned())].into();
    v1::PutHeader { headers, ..header("k") }
}

/// A part that was sent to the path of the object replaced the object, and an abort deleted it.
#[test]
fn parameters_of_other_routes_are_refused() {
    let server = with_bucket("");
    request(&server, "PUT", OBJECT, &[], b"film");
    for query in ["upload=1&part=2", "partNumber=2", "tagging", "versionId=1", "p%61rt=2"] {
        for method in ["PUT", "POST", "DELETE", "GET"] {
            let reply = request(&server, method, &format!("{OBJECT}?{query}"), &[], b"");
            assert_eq!(reply.status, 400, "{method} {query}");
        }
    }
    assert_eq!(
        request(&server, "GET", &format!("{OBJECT}?_=1"), &[], b"").body,
        b"film"
    );
}

#[test]
fn all_ten_checksums_are_verified_and_kept() {
    let server = with_bucket("");
    let id = request(&server, "POST", UPLOAD, &[], b"").json()["upload"].take();
    let part = format!("{UPLOAD}?upload={}&part=1", id.as_str().unwrap());
    for algorithm in Algorithm::all() {
        let (name, value) = (algorithm.header(), &*algorithm.of(b"right").value);
        for path in [OBJECT, &part] {
            let put = |body| request(&server, "PUT", path, &[(name, value)], body).json();
            assert_eq!(put(b"wrong")["error"], "bad_digest", "{name}");
            assert_eq!(put(b"right")["status"], "success", "{name}");
        }
        assert_eq!(request(&server, "GET", OBJECT, &[], b"").header(name), Some(value));
        with_clients(&server, async |mut clients| {
            let refused = clients.put(with_header(name, value), b"wrong").await.unwrap_err();
            assert_eq!(crate::grpc::detail(&refused, "holdfast-error"), "bad_digest");
            clients.put(with_header(name, value), b"right").await.unwrap();
            assert_eq!(clients.stat("k").await.versions[0].headers[name], value);
        });
    }
}

#[test]
fn conditions_ranges_and_doubled_headers_follow_http() {
    let server = with_bucket("");
    let stored = [
        ("cache-control", "public"),
        ("cache-control", "max-age=9"),
        ("expires", "0"),
    ];
    let etag = request(&server, "PUT", OBJECT, &stored, b"").json()["etag"].to_string();
    let get = |headers: &[(&str, &str)]| request(&server, "GET", OBJECT, headers, b"");
    assert_eq!(get(&[("if-none-match", &format!("\"old\", {etag}"))]).status, 304);
    let cached = get(&[("if-none-match", "\"old\""), ("if-none-match", &etag)]);
    assert_eq!((cached.status, cached.header("expires")), (304, Some("0")));
    assert_eq!(cached.header("cache-control"), Some("public,max-age=9"));
    for (date, status) in [
        ("Sun, 06 Nov 1994 08:49:37 GMT", 412),
        ("Sunday, 06-Nov-94 08:49:37 GMT", 412),
        ("Sun Nov  6 08:49:37 1994", 412),
        ("yesterday", 200),
    ] {
        assert_eq!(get(&[("if-unmodified-since", date)]).status, status, "{date}");
    }
    assert_eq!(get(&[("range", "bytes=-8")]).status, 200);
    assert_eq!(get(&[("range", "bytes=-0")]).status, 416);
}

/// The hash was not compared if the body went on after the form's last boundary.
#[test]
fn a_form_is_stored_only_after_its_signed_hash_was_compared() {
    let server = with_bucket("");
    for (hash, status) in [(Some("0".repeat(64)), 400), (None, 201)] {
        assert_eq!(request(&server, "GET", OBJECT, &[], b"").status, 404);
        let mut post = call("POST", OBJECT)
            .header(FORM.0, FORM.1)
            .body(format!("{FILE}\r\nx\r\n--b--\r\n."));
        post.claimed_hash = hash;
        let mut client = Client::connect(server.rest);
        client.send(post.bytes().strip_suffix(b".").unwrap());
        std::thread::sleep(std::time::Duration::from_millis(200));
        client.send(b".");
        assert_eq!(client.reply(false).unwrap().status, status);
    }
}

//! The signed examples of the S3 API reference ("Authenticating Requests").

use holdfast_s3::error::ErrorCode;
use holdfast_s3::signature::sign::RequestSigner;

use crate::reader::{SIGNER, head, read};

pub const GET: &str = "GET /test.txt\nhost:examplebucket.s3.amazonaws.com\nrange:bytes=0-9\n\
    x-amz-content-sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n\
    x-amz-date:20130524T000000Z\n\
    authorization:AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
    SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
    Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";

pub const CHUNKED: &str = "PUT /examplebucket/chunkObject.txt\nhost:s3.amazonaws.com\nx-amz-date:20130524T000000Z\n\
    x-amz-storage-class:REDUCED_REDUNDANCY\nx-amz-content-sha256:STREAMING-AWS4-HMAC-SHA256-PAYLOAD\n\
    content-encoding:aws-chunked\nx-amz-decoded-content-length:66560\ncontent-length:66824\n\
    authorization:AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
    SignedHeaders=content-encoding;content-length;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;\
    x-amz-storage-class,Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";

#[test]
fn a_signed_get_verifies_and_a_changed_one_tells_what_was_signed() {
    assert_eq!(read(head(GET).unwrap(), b"", 1).unwrap().0, "examplebucket/test.txt");
    let error = read(head(GET.replace("f0e8", "0000")).unwrap(), b"", 1).unwrap_err();
    let details = format!("{:?}", error.details);
    assert!(details.contains("7344ae5b7ee6c3e7e6b0fe0640412a37625d1fbfff95c48bbb2dc43964946972"));
    assert!(
        details.contains("range:bytes=0-9") && !details.contains("f0e8"),
        "{details}"
    );
}

#[test]
fn signed_chunks_verify_in_pieces_of_any_size() {
    let chunks = [
        (
            65536,
            "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
        ),
        (1024, "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497"),
        (0, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9"),
    ];
    let body = chunks
        .map(|(size, signature)| format!("{size:x};chunk-signature={signature}\r\n{}\r\n", "a".repeat(size)))
        .concat();
    for piece_bytes in [1, 5000, body.len()] {
        let code = |body: &str| {
            read(head(CHUNKED).unwrap(), body.as_bytes(), piece_bytes)
                .unwrap_err()
                .code
        };
        let (.., payload) = read(head(CHUNKED).unwrap(), body.as_bytes(), piece_bytes).unwrap();
        assert!(payload == [b'a'; 66_560]);
        assert_eq!(code(&body.replacen("aaa", "aba", 1)), ErrorCode::SignatureDoesNotMatch);
        assert_eq!(code(&body[..body.len() - 86]), ErrorCode::IncompleteBody);
    }
}

#[test]
fn a_presigned_url_is_valid_until_it_expires() {
    let bucket = "https://examplebucket.s3.amazonaws.com";
    for bucket in [bucket, &format!("{bucket}:443")] {
        let url = SIGNER.presign(bucket, "test.txt", 86_400).unwrap();
        assert!(url.ends_with("aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404"));
    }
    let earlier = RequestSigner {
        now_s: SIGNER.now_s - 3600,
        ..SIGNER
    };
    let get = |expires_s| {
        read(
            head(format!("GET {}", earlier.presign(bucket, "a/../b", expires_s).unwrap())).unwrap(),
            b"",
            1,
        )
    };
    assert_eq!(get(3601).unwrap().0, "examplebucket/a/../b");
    assert_eq!(get(3599).unwrap_err().code, ErrorCode::AccessDenied);
}

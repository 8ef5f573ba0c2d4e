//! Writes the lines of S3's server access log, which tools such as Athena and Filebeat read.
//!
//! **Invariant**: whatever a client sends, a line has 26 fields, and holds no signature, token or key.
//!
//! It follows "Amazon S3 server access log format" in the S3 User Guide.

use std::borrow::Cow;
use std::fmt::Write;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::encoding::time::log_date;
use crate::encoding::url;
use crate::signature::{AuthType, SignatureFacts};

const IN_QUOTES: &AsciiSet = &CONTROLS.add(b'"').add(b'\\');
const BARE: &AsciiSet = &IN_QUOTES.add(b' ');

/// One line of the server access log. An empty text or a zero stands for a field that is unknown or does not apply.
#[derive(Default)]
pub struct ServerAccessLine<'a> {
    pub bucket_owner: &'a str,
    pub bucket: &'a str,
    pub received_ms: u64,
    pub address: &'a str,
    pub requester: &'a str,
    pub request_id: &'a str,
    /// The operation's name in the log, as [`logged_operation`] returns it.
    pub operation: &'a str,
    pub key: &'a str,
    /// The HTTP request line: method, target and version. The target must have passed [`without_credentials`].
    pub request: &'a str,
    pub status: u16,
    pub error: &'a str,
    pub bytes_sent: u64,
    pub object_size: Option<u64>,
    pub total_ms: Option<u64>,
    pub referer: &'a str,
    pub user_agent: &'a str,
    pub version: &'a str,
    pub signature: Option<SignatureFacts>,
    pub host: &'a str,
    /// The connection's TLS version, such as `1.3`.
    pub tls_version: Option<&'a str>,
}

impl ServerAccessLine<'_> {
    pub fn write(&self, out: &mut String) {
        let number = |number: Option<u64>| number.map(|number| number.to_string()).unwrap_or_default();
        let signature_version = self.signature.map(|facts| facts.signed_s.map_or("SigV2", |_| "SigV4"));
        let authentication = self.signature.map(|facts| match facts.auth_type {
            AuthType::Header => "AuthHeader",
            AuthType::Query => "QueryString",
            AuthType::Form => "",
        });
        let tls_version = self.tls_version.map(|version| format!("TLSv{version}"));
        let fields = [
            bare(self.bucket_owner),
            bare(self.bucket),
            format!("[{}]", log_date(self.received_ms)),
            bare(self.address),
            bare(self.requester),
            bare(self.request_id),
            bare(self.operation),
            // Percent-encodes a key that is a single dash, which the log would otherwise show as no key.
            bare(&if self.key == "-" {
                "%2D".into()
            } else {
                url::encode_path(self.key)
            }),
            quoted(self.request),
            bare(&number(Some(self.status.into()).filter(|status| *status > 0))),
            bare(self.error),
            bare(&number(Some(self.bytes_sent).filter(|bytes| *bytes > 0))),
            bare(&number(self.object_size)),
            bare(&number(self.total_ms)),
            // The field for the turn-around time stays empty.
            bare(""),
            quoted(self.referer),
            quoted(self.user_agent),
            bare(self.version),
            // The field for the host id stays empty.
            bare(""),
            bare(signature_version.unwrap_or_default()),
            // The field for the cipher suite stays empty.
            bare(""),
            bare(authentication.unwrap_or_default()),
            bare(self.host),
            bare(&tls_version.unwrap_or_default()),
            // The fields for the access point and for whether an ACL was required stay empty.
            bare(""),
            bare(""),
        ];
        let _ = writeln!(out, "{}", fields.join(" "));
    }
}

fn bare(text: &str) -> String {
    utf8_percent_encode(if text.is_empty() { "-" } else { text }, BARE).to_string()
}

fn quoted(text: &str) -> String {
    let text = if text.is_empty() { "-" } else { text };
    format!("\"{}\"", utf8_percent_encode(text, IN_QUOTES))
}

/// The query without the parameters that can carry a signature, a token or a customer's key.
#[must_use]
pub fn without_credentials(query: &str) -> String {
    let is_harmless = |pair: &&str| {
        let name = pair.split_once('=').map_or(*pair, |(name, _)| name);
        let name = url::decode(name).unwrap_or(Cow::Borrowed(name)).to_ascii_lowercase();
        !(name.starts_with("x-amz-") || name == "signature" || name == "awsaccesskeyid")
    };
    query.split('&').filter(is_harmless).collect::<Vec<_>>().join("&")
}

/// The log's name, such as `REST.PUT.OBJECT`, for the operation that S3's API calls `operation`.
#[must_use]
pub fn logged_operation(method: &str, operation: &str) -> String {
    let resource = match operation {
        "CopyObject" => return "REST.COPY.OBJECT".to_owned(),
        "UploadPartCopy" => return "REST.COPY.PART".to_owned(),
        "Website" => return format!("WEBSITE.{method}.OBJECT"),
        "GetObject" | "HeadObject" | "PutObject" | "PostObject" | "DeleteObject" => "OBJECT",
        "ListObjects" | "ListObjectsV2" | "HeadBucket" | "CreateBucket" | "DeleteBucket" => "BUCKET",
        "ListObjectVersions" => "BUCKETVERSIONS",
        "DeleteObjects" => "MULTI_OBJECT_DELETE",
        "CreateMultipartUpload" | "ListMultipartUploads" => "UPLOADS",
        "CompleteMultipartUpload" | "AbortMultipartUpload" | "ListParts" => "UPLOAD",
        "UploadPart" => "PART",
        "GetObjectAcl" | "PutObjectAcl" => "ACL",
        "GetBucketLogging" | "PutBucketLogging" => "LOGGING_STATUS",
        "GetBucketPolicy" | "PutBucketPolicy" | "DeleteBucketPolicy" => "BUCKETPOLICY",
        _ => {
            let verbs = ["Get", "Put", "Delete"];
            let noun = verbs.iter().find_map(|verb| operation.strip_prefix(verb));
            let noun = noun.unwrap_or(operation);
            let noun = noun.strip_prefix("Bucket").unwrap_or(noun);
            let mut name = format!("REST.{method}.");
            for (index, letter) in noun.strip_suffix("Configuration").unwrap_or(noun).char_indices() {
                name.extend((index > 0 && letter.is_ascii_uppercase()).then_some('_'));
                name.push(letter.to_ascii_uppercase());
            }
            return name;
        }
    };
    format!("REST.{method}.{resource}")
}

#[cfg(test)]
mod tests {
    use super::{ServerAccessLine, logged_operation, without_credentials};

    #[test]
    fn a_client_cannot_add_a_field_or_a_line() {
        let mut out = String::new();
        let line = ServerAccessLine {
            bucket: "b",
            received_ms: 1_549_411_238_000,
            key: "a b\n\"/c",
            status: 200,
            user_agent: "x\" \"y\n",
            host: "a b",
            ..ServerAccessLine::default()
        };
        line.write(&mut out);
        let expected = "- b [06/Feb/2019:00:00:38 +0000] - - - - a%20b%0A%22/c \"-\" 200 - - - - - \"-\" \
                        \"x%22 %22y%0A\" - - - - - a%20b - - -\n";
        assert_eq!(out, expected);
    }

    #[test]
    fn credentials_are_left_out() {
        let query = "x-id=1&X-Amz-Signature=s&%58-Amz-Security-Token=t&Signature=s&AWSAccessKeyId=k&uploads";
        assert_eq!(without_credentials(query), "x-id=1&uploads");
    }

    #[test]
    fn operations_are_named_by_method_and_resource() {
        assert_eq!(logged_operation("GET", "GetBucketVersioning"), "REST.GET.VERSIONING");
        assert_eq!(logged_operation("PUT", "PutObjectTagging"), "REST.PUT.OBJECT_TAGGING");
        assert_eq!(
            logged_operation("PUT", "PutBucketLifecycleConfiguration"),
            "REST.PUT.LIFECYCLE"
        );
    }
}

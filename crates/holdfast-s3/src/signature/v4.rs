//! Signature Version 4 ("Authenticating Requests" in the S3 API reference).
//!
//! The region of a signature is not checked: a cluster is one region, whatever clients call it.

use std::borrow::Cow;

use hmac::Mac;
use holdfast_digest::BodySha256;
use http::header::{AUTHORIZATION, DATE};
use http::request::Parts;
use sha2::{Digest, Sha256};

use super::key::{signing_key, signing_key_of_day};
use super::{
    AuthType, CONTENT_SHA256, KeyMaterial, SECURITY_TOKEN, Signature, Signed, SignedPayload, hmac, mismatch, v2,
};
use crate::encoding::binary::{from_hex, hex};
use crate::encoding::url::Parameters;
use crate::encoding::{headers, time, url};
use crate::error::ErrorCode::{
    self, AccessDenied, AuthorizationHeaderMalformed, AuthorizationQueryParametersError, InvalidArgument,
    RequestTimeTooSkewed,
};
use crate::error::{S3Error, S3Result};
use crate::form::FormFields;
use crate::limits::EXPIRES_S_MAX;
use crate::request;

pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(super) const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";
const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
/// Largest difference between the clocks of client and server.
pub(super) const SKEW_S_MAX: u64 = 15 * 60;
/// The initial capacities for the names of signed headers and for a canonical request. The requests of SDKs rarely
/// exceed them.
const USUAL_HEADERS_MAX: usize = 16;
const USUAL_REQUEST_BYTES_MAX: usize = 768;

/// Reads the signature in `Authorization`.
pub fn of_header(head: &Parts, query: &Parameters, now_s: u64) -> S3Result<Signature> {
    // Without `x-amz-content-sha256`, assumes the hash of an empty body, which old versions of curl sign without
    // sending it.
    let payload = headers::value(&head.headers, CONTENT_SHA256).unwrap_or(EMPTY_SHA256.into());
    of_service(head, query, "s3", &payload, now_s)
}

/// Reads the signature in `Authorization` for any service. `payload` is the signed hash of the body.
pub(crate) fn of_service(
    head: &Parts,
    query: &Parameters,
    service: &str,
    payload: &str,
    now_s: u64,
) -> S3Result<Signature> {
    let header = |name| headers::value(&head.headers, name);
    let value = headers::value(&head.headers, AUTHORIZATION).unwrap_or_default();
    let fields = value.strip_prefix(ALGORITHM).ok_or_else(v2::unsupported)?;
    let field = |name: &str| {
        let found = fields
            .split(',')
            .find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='));
        found.ok_or_else(|| AuthorizationHeaderMalformed.because(format!("The Authorization header lacks {name}.")))
    };
    let date = header("x-amz-date").or_else(|| {
        let date = headers::value(&head.headers, DATE)?;
        Some(time::parse_http_date(&date).map_or(date, |unix_s| time::amz_date(unix_s).into()))
    });
    let date = date.ok_or_else(|| AccessDenied.because("A signature needs the header x-amz-date or Date."))?;
    let (key_id, scope) = Scope::parse(field("Credential")?, &date, service, AuthorizationHeaderMalformed)?;
    if scope.signed_s.abs_diff(now_s) > SKEW_S_MAX {
        return Err(skewed(&scope.date, now_s));
    }
    let signed = SignedHead::new(head, query, scope, field("SignedHeaders")?, payload)?;
    Ok(Signature {
        key_id,
        session_token: headers::value(&head.headers, SECURITY_TOKEN).map(String::from),
        provided: field("Signature")?.to_owned(),
        auth_type: AuthType::Header,
        signed: Signed::HeadV4(signed),
    })
}

/// Reads the signature of a presigned URL.
pub(crate) fn of_url(head: &Parts, query: &Parameters, now_s: u64) -> S3Result<Signature> {
    of_service_url(head, query, "s3", UNSIGNED_PAYLOAD, now_s)
}

/// Reads the signature of a presigned URL for any service. `payload` is what was signed for the body.
pub(crate) fn of_service_url(
    head: &Parts,
    query: &Parameters,
    service: &str,
    payload: &str,
    now_s: u64,
) -> S3Result<Signature> {
    let code = AuthorizationQueryParametersError;
    let field = |name: &str| {
        query
            .get(name)
            .ok_or_else(|| code.because(format!("The presigned URL lacks {name}.")))
    };
    if field("X-Amz-Algorithm")? != ALGORITHM {
        return Err(code.because(format!("X-Amz-Algorithm must be {ALGORITHM}.")));
    }
    let Some(expires_s) = headers::number(field("X-Amz-Expires")?).filter(|seconds| *seconds <= EXPIRES_S_MAX) else {
        return Err(code.because(format!(
            "X-Amz-Expires must be a number of seconds up to {EXPIRES_S_MAX}: one week."
        )));
    };
    let (key_id, scope) = Scope::parse(field("X-Amz-Credential")?, field("X-Amz-Date")?, service, code)?;
    if scope.signed_s > now_s + SKEW_S_MAX {
        return Err(skewed(&scope.date, now_s));
    }
    refuse_expired(scope.signed_s + expires_s, now_s)?;
    let mut signed = SignedHead::new(head, query, scope, field("X-Amz-SignedHeaders")?, payload)?;
    // Honours `x-amz-content-sha256` although the URL does not sign the body, because the URL's holder may declare its
    // hash or framing.
    if let Some(payload) = headers::value(&head.headers, CONTENT_SHA256) {
        signed.payload = payload.into_owned();
    }
    Ok(Signature {
        key_id,
        session_token: headers::value(&head.headers, SECURITY_TOKEN).map(String::from),
        provided: field("X-Amz-Signature")?.to_owned(),
        auth_type: AuthType::Query,
        signed: Signed::HeadV4(signed),
    })
}

/// Reads the signature of a form. Its policy alone says how long it is valid.
pub(crate) fn of_form(form: &FormFields) -> S3Result<Signature> {
    if form.required("x-amz-algorithm")? != ALGORITHM {
        return Err(InvalidArgument.because(format!("x-amz-algorithm must be {ALGORITHM}.")));
    }
    let (key_id, scope) = Scope::parse(
        form.required("x-amz-credential")?,
        form.required("x-amz-date")?,
        "s3",
        InvalidArgument,
    )?;
    Ok(Signature {
        key_id,
        session_token: form.get(SECURITY_TOKEN).map(String::from),
        provided: form.required("x-amz-signature")?.to_owned(),
        auth_type: AuthType::Form,
        signed: Signed::PolicyV4(scope, form.required("policy")?.to_owned()),
    })
}

pub(super) fn refuse_expired(expires_s: u64, now_s: u64) -> S3Result<()> {
    if now_s < expires_s {
        return Ok(());
    }
    let error = AccessDenied
        .because("Request has expired")
        .with("Expires", time::iso_date(expires_s * 1000));
    Err(error.with("ServerTime", time::iso_date(now_s * 1000)))
}

/// The time and the credential scope of a SigV4 signature.
#[derive(Clone)]
pub(super) struct Scope {
    /// The time of signing, such as `20260102T030405Z`.
    date: String,
    pub(super) signed_s: u64,
    /// The credential scope, such as `20260102/us-east-1/s3/aws4_request`.
    pub(super) text: String,
}

impl Scope {
    /// Splits a credential into key id and scope.
    pub(super) fn parse(credential: &str, date: &str, service: &str, code: ErrorCode) -> S3Result<(String, Self)> {
        let signed_s = time::parse_iso_date(date).filter(|_| date.len() == 16);
        let signed_s = signed_s.ok_or_else(|| code.because("x-amz-date must look like 20260102T030405Z."))?;
        let (key_id, text) = credential.split_once('/').unwrap_or_default();
        match text
            .strip_suffix("/aws4_request")
            .and_then(|rest| rest.strip_suffix(service)?.strip_suffix('/')?.split_once('/'))
        {
            Some((day, region)) if date.get(..8) == Some(day) && !region.contains('/') => Ok((
                key_id.to_owned(),
                Self {
                    date: date.to_owned(),
                    signed_s,
                    text: text.to_owned(),
                },
            )),
            _ => Err(code.because(format!(
                "The credential must be KEY/DAY/REGION/{service}/aws4_request, with the day of x-amz-date."
            ))),
        }
    }

    pub(super) fn key(&self, material: KeyMaterial<'_>) -> SigningKey {
        SigningKey(match material {
            KeyMaterial::Secret(secret) => signing_key(secret, &self.text),
            KeyMaterial::DayKey(key) => signing_key_of_day(key, &self.text),
        })
    }

    fn string_to_sign(&self, kind: &str, hashes: &str) -> String {
        [ALGORITHM, kind, "\n", &self.date, "\n", &self.text, "\n", hashes].concat()
    }
}

pub(super) fn skewed(request_time: &str, now_s: u64) -> S3Error {
    RequestTimeTooSkewed
        .because("The clocks of client and server differ by more than 15 minutes.")
        .with("RequestTime", request_time)
        .with("ServerTime", time::iso_date(now_s * 1000))
        .with("MaxAllowedSkewMilliseconds", SKEW_S_MAX * 1000)
}

/// The SigV4 signing key of one credential scope.
pub(super) struct SigningKey([u8; 32]);

impl SigningKey {
    fn has_signed(&self, string_to_sign: &str, provided: &str) -> bool {
        from_hex(provided)
            .is_some_and(|mac: [u8; 32]| hmac::<Sha256>(&self.0, string_to_sign).verify_slice(&mac).is_ok())
    }

    pub(super) fn verify(&self, string_to_sign: &str, provided: &str) -> S3Result<()> {
        if self.has_signed(string_to_sign, provided) {
            Ok(())
        } else {
            Err(mismatch::of_text(string_to_sign, provided))
        }
    }
}

/// The head of a request, in the form in which it is signed.
pub(super) struct SignedHead {
    pub(super) scope: Scope,
    canonical_request: String,
    /// The canonical request with the path as it was sent, if that differs. Some clients sign `=` or `%2F` as they send
    /// it. Both forms name the same key.
    as_sent: Option<String>,
    /// The names of the signed headers, such as `host;x-amz-date`.
    pub(super) headers: String,
    pub(super) payload: String,
    /// Whether a proxy reports, by `X-Forwarded-Prefix`, that it has cut a sub-path off the path.
    is_under_prefix: bool,
    /// Whether the request has a body, but does not say which hash was signed for it.
    lacks_payload_header: bool,
}

impl SignedHead {
    pub(super) fn new(head: &Parts, query: &Parameters, scope: Scope, listed: &str, payload: &str) -> S3Result<Self> {
        let listed = listed.to_ascii_lowercase();
        let mut names = Vec::with_capacity(USUAL_HEADERS_MAX);
        names.extend(listed.split(';'));
        // Removes duplicate names, because a long header that is listed many times would make the canonical request
        // huge.
        names.sort_unstable();
        names.dedup();
        if !names.contains(&"host") {
            return Err(AccessDenied
                .because("The header host must be signed.")
                .with("HeadersNotSigned", "host"));
        }
        let decoded = url::decode(head.uri.path())?;
        let (method, path) = (head.method.as_str(), url::encode_path(&decoded));
        let mut request = String::with_capacity(USUAL_REQUEST_BYTES_MAX);
        request.extend([method, "\n", &path]);
        let path_end = request.len();
        request.extend(["\n", &canonical_query(query)]);
        for name in &names {
            let value = if *name == "host" {
                Some(request::host(head))
            } else {
                headers::value(&head.headers, *name)
            };
            request.extend(["\n", name, ":"]);
            for (at, word) in value.unwrap_or_default().split_ascii_whitespace().enumerate() {
                request.extend([if at == 0 { "" } else { " " }, word]);
            }
        }
        let headers = names.join(";");
        request.extend(["\n\n", &headers, "\n", payload]);
        Ok(Self {
            scope,
            as_sent: (path != head.uri.path() && url::has_valid_escapes(head.uri.path()))
                .then(|| [method, "\n", head.uri.path(), &request[path_end..]].concat()),
            canonical_request: request,
            headers,
            payload: payload.to_owned(),
            is_under_prefix: head
                .headers
                .get("x-forwarded-prefix")
                .is_some_and(|prefix| prefix.len() > 1),
            lacks_payload_header: false,
        })
    }

    /// Takes the body as unsigned, although the signature has the hash of an empty one. curl 7 signs its uploads so.
    pub(super) fn leave_body_unsigned(&mut self) {
        UNSIGNED_PAYLOAD.clone_into(&mut self.payload);
        self.lacks_payload_header = true;
    }

    fn string_to_sign(&self, canonical_request: &str) -> String {
        self.scope.string_to_sign("", &hex(&Sha256::digest(canonical_request)))
    }

    pub(super) fn sign(&self, secret: &str) -> String {
        let mac = hmac::<Sha256>(
            &self.scope.key(KeyMaterial::Secret(secret)).0,
            &self.string_to_sign(&self.canonical_request),
        );
        hex(&mac.finalize().into_bytes())
    }

    pub(super) fn verify(&self, material: KeyMaterial<'_>, provided: &str) -> S3Result<SignedPayload> {
        let key = self.scope.key(material);
        let fits = |request: &str| key.has_signed(&self.string_to_sign(request), provided);
        if !fits(&self.canonical_request) && !self.as_sent.as_deref().is_some_and(fits) {
            let (request, signed) = (&self.canonical_request, self.string_to_sign(&self.canonical_request));
            let mut error = mismatch::of_head(request, &signed, provided, self.is_under_prefix);
            if self.lacks_payload_header {
                let advice = mismatch::ADD_PAYLOAD_HEADER;
                error.message += &format!(" A signature that covers the body needs {CONTENT_SHA256}. {advice}");
            }
            return Err(error);
        }
        let (is_signed, has_trailer) = match self.payload.as_str() {
            UNSIGNED_PAYLOAD => return Ok(SignedPayload::Unsigned),
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => (false, true),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => (true, false),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => (true, true),
            hash => {
                let rule = "must be a SHA-256 in hex, UNSIGNED-PAYLOAD, or a STREAMING- value of SigV4";
                return from_hex(hash)
                    .map(SignedPayload::Sha256)
                    .ok_or_else(|| S3Error::invalid_argument(CONTENT_SHA256, hash, rule));
            }
        };
        let signatures = ChunkSignatures {
            scope: self.scope.clone(),
            key,
            previous: provided.to_owned(),
            hasher: BodySha256::default(),
        };
        Ok(SignedPayload::Chunked {
            signatures: is_signed.then(|| Box::new(signatures)),
            has_trailer,
        })
    }
}

fn canonical_query(query: &Parameters) -> String {
    let pairs = query.iter().filter(|(name, _)| *name != "X-Amz-Signature");
    let mut pairs: Vec<[Cow<'_, str>; 2]> = pairs
        .map(|(name, value)| [name, value].map(url::encode_component))
        .collect();
    pairs.sort_unstable();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

/// The chain of signatures in an aws-chunked body. Each covers a chunk and the signature before it.
pub struct ChunkSignatures {
    scope: Scope,
    key: SigningKey,
    previous: String,
    hasher: BodySha256,
}

impl ChunkSignatures {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    pub(crate) fn verify_chunk(&mut self, provided: String) -> S3Result<()> {
        let chunk_hash = hex(&std::mem::take(&mut self.hasher).finish());
        let hashes = [&self.previous, EMPTY_SHA256, &chunk_hash].join("\n");
        self.previous = provided;
        self.key
            .verify(&self.scope.string_to_sign("-PAYLOAD", &hashes), &self.previous)
    }

    pub(crate) fn verify_trailer(&self, lines: &str, provided: &str) -> S3Result<()> {
        let hashes = [self.previous.as_str(), &hex(&Sha256::digest(lines))].join("\n");
        self.key
            .verify(&self.scope.string_to_sign("-TRAILER", &hashes), provided)
    }
}

//! Finds the signature of a request or a browser form, and chooses the version that reads it.

use http::header::{AUTHORIZATION, CONTENT_LENGTH, TRANSFER_ENCODING};

use super::mismatch::ADD_PAYLOAD_HEADER;
use super::{CONTENT_SHA256, Signature, Signed, SignedPayload, v2, v4};
use crate::encoding::binary::from_hex;
use crate::error::ErrorCode::{AccessDenied, InvalidRequest};
use crate::error::S3Result;
use crate::form::FormFields;
use crate::request::{S3Endpoint, S3Head};

impl S3Head {
    /// Reads the request's signature from the query or from `Authorization`. Refuses a request without one, and a
    /// signature that is not valid at this time.
    pub fn signature(&self, endpoint: &S3Endpoint, now_s: u64) -> S3Result<Signature> {
        let signature = if self.query.get("Signature").is_some() {
            return v2::of_url(self, endpoint, now_s);
        } else if self.query.get("X-Amz-Signature").is_some() {
            v4::of_url(&self.head, &self.query, now_s)?
        } else if self.head.headers.contains_key(AUTHORIZATION) {
            let signature = v4::of_header(&self.head, &self.query, now_s)?;
            if !self.head.headers.contains_key(CONTENT_SHA256) {
                return Err(InvalidRequest.because(format!(
                    "Missing required header for this request: {CONTENT_SHA256}. {ADD_PAYLOAD_HEADER}"
                )));
            }
            signature
        } else {
            return Err(AccessDenied.because("Access Denied: the request is not signed."));
        };
        self.refuse_unsigned_headers(&signature)?;
        Ok(signature)
    }

    /// Like [`S3Head::signature`], but also reads two kinds of `Authorization` that MinIO accepts: SigV2, and SigV4
    /// without `x-amz-content-sha256`. Use it only for S3's own operations, because SigV2 covers no other parameters.
    pub fn signature_as_minio(&self, endpoint: &S3Endpoint, now_s: u64) -> S3Result<Signature> {
        let is_presigned = self
            .query
            .get("Signature")
            .or(self.query.get("X-Amz-Signature"))
            .is_some();
        let Some(authorization) = self.header(AUTHORIZATION).filter(|_| !is_presigned) else {
            return self.signature(endpoint, now_s);
        };
        if let Some(credentials) = authorization.strip_prefix("AWS ") {
            return v2::of_header(self, credentials, endpoint, now_s);
        }
        let mut signature = v4::of_header(&self.head, &self.query, now_s)?;
        if !self.head.headers.contains_key(CONTENT_SHA256)
            && (self.header(CONTENT_LENGTH).is_some_and(|length| length != "0")
                || self.head.headers.contains_key(TRANSFER_ENCODING))
            && let Signed::HeadV4(head) = &mut signature.signed
        {
            head.leave_body_unsigned();
        }
        self.refuse_unsigned_headers(&signature)?;
        Ok(signature)
    }

    /// Refuses `x-amz-` headers that a SigV4 signature does not cover. Otherwise the holder of a URL for one upload
    /// could add `x-amz-copy-source`, and read any object with the rights of the signer.
    fn refuse_unsigned_headers(&self, signature: &Signature) -> S3Result<()> {
        for (name, value) in &self.head.headers {
            let name = name.as_str();
            let is_covered = !name.starts_with("x-amz-")
                // `x-amz-content-sha256` and `x-amz-date` need not be listed, because the string to sign already covers
                // their values.
                || matches!(name, CONTENT_SHA256 | "x-amz-date")
                || signature.lists(name)
                || self.query.iter().any(|pair| pair.0.eq_ignore_ascii_case(name) && pair.1 == value);
            if !is_covered {
                let message = format!("There were headers present in the request which were not signed: {name}.");
                return Err(AccessDenied.because(message).with("HeadersNotSigned", name));
            }
        }
        Ok(())
    }

    /// What a request without a signature declares about its body. SDKs frame such a body as they would a signed one.
    pub fn unsigned_payload(&self) -> S3Result<SignedPayload> {
        match self.header(CONTENT_SHA256).filter(|_| !self.head.method.is_safe()).as_deref() {
            None | Some("UNSIGNED-PAYLOAD") => Ok(SignedPayload::Unsigned),
            Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER") => Ok(SignedPayload::Chunked {
                signatures: None,
                has_trailer: true,
            }),
            Some(hash) => from_hex(hash).map(SignedPayload::Sha256).ok_or_else(|| {
                AccessDenied.because(format!(
                    "Access Denied: the request is not signed, so {CONTENT_SHA256} must be a SHA-256 or an UNSIGNED value."
                ))
            }),
        }
    }
}

impl FormFields {
    /// Reads the signature of a browser form, which covers the form's policy.
    pub fn signature(&self, endpoint: &S3Endpoint) -> S3Result<Signature> {
        if self.get("x-amz-signature").or(self.get("x-amz-credential")).is_some() {
            v4::of_form(self)
        } else if self.get("signature").or(self.get("awsaccesskeyid")).is_some() {
            v2::of_form(self, endpoint)
        } else {
            Err(AccessDenied.because("Access Denied: the form is not signed."))
        }
    }
}

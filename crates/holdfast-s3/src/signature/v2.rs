//! Signature Version 2, in presigned URLs and browser forms, which boto3 and the aws command line still make by
//! default. MinIO mode also accepts it in `Authorization`.
//!
//! SigV2 covers neither body, region nor service, but refusing it would break a newcomer's first presigned URL. It can
//! go once those clients presign with SigV4. It is refused in a presigned DELETE on a bucket, because the holder could
//! remove a sub-resource and so get another operation.

use http::Method;

use super::v4::{SKEW_S_MAX, refuse_expired, skewed};
use super::{AuthType, SECURITY_TOKEN, Signature, Signed};
use crate::encoding::name_list::lists;
use crate::encoding::{headers, time};
use crate::error::ErrorCode::{AccessDenied, InvalidArgument, InvalidRequest};
use crate::error::{S3Error, S3Result};
use crate::form::FormFields;
use crate::limits::EXPIRES_S_MAX;
use crate::request::parameters::SUB_RESOURCES;
use crate::request::{S3Endpoint, S3Head};

/// The query parameters that a SigV2 signature covers, as botocore lists them.
const SIGNED_PARAMETERS: &str = "accelerate acl analytics cors delete inventory lifecycle location logging metrics \
    notification object-lock partNumber policy replication requestPayment response-* restore select select-type \
    tagging torrent uploadId uploads versionId versioning versions website";

pub(super) fn unsupported() -> S3Error {
    InvalidRequest
        .because("The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.")
}

pub(crate) fn of_url(request: &S3Head, endpoint: &S3Endpoint, now_s: u64) -> S3Result<Signature> {
    let S3Head { head, query, .. } = request;
    // Refuses SigV2 for any DELETE on a bucket. The signature does not cover newer sub-resources, so a URL for `DELETE
    // /bucket?encryption` would also delete the bucket.
    if !endpoint.accepts_sigv2 || (head.method == Method::DELETE && request.key.is_empty()) {
        return Err(unsupported());
    }
    refuse_unsigned_sub_resources(request)?;
    let expires = query.text("Expires");
    let expires_s = headers::number(&expires).filter(|expires_s| *expires_s <= now_s + EXPIRES_S_MAX + SKEW_S_MAX);
    let expires_s =
        expires_s.ok_or_else(|| AccessDenied.because("A presigned URL may be valid for seven days at most."))?;
    refuse_expired(expires_s, now_s)?;

    Ok(Signature {
        key_id: query.text("AWSAccessKeyId"),
        session_token: headers::value(&head.headers, SECURITY_TOKEN).map(String::from),
        provided: query.text("Signature"),
        signed: Signed::V2(strings_to_sign(request, &expires)),
        auth_type: AuthType::Query,
    })
}

/// Reads `KEY:SIGNATURE` from `Authorization`. Unlike a URL, such a request is not handed to others, so it may delete
/// a bucket.
pub(super) fn of_header(request: &S3Head, credentials: &str, endpoint: &S3Endpoint, now_s: u64) -> S3Result<Signature> {
    if !endpoint.accepts_sigv2 {
        return Err(unsupported());
    }
    let Some((key_id, provided)) = credentials.trim().rsplit_once(':') else {
        return Err(InvalidArgument.because("The Authorization header must look like AWS KEY:SIGNATURE."));
    };
    refuse_unsigned_sub_resources(request)?;
    // Only a real date counts, or the holder of a presigned URL could send its `Expires` as the date.
    let date_in = |name: &str| {
        let text = request.header(name)?;
        let unix_s = time::parse_http_date(&text).or_else(|| time::parse_iso_date(&text))?;
        Some((text, unix_s))
    };
    let (date, amz_date) = (date_in("date"), date_in("x-amz-date"));
    let Some((text, signed_s)) = amz_date.as_ref().or(date.as_ref()) else {
        return Err(AccessDenied.because("A signature needs a valid header x-amz-date or Date."));
    };
    if signed_s.abs_diff(now_s) > SKEW_S_MAX {
        return Err(skewed(text, now_s));
    }
    // Beside `x-amz-date`, AWS leaves the line of the date empty, whereas MinIO fills in `Date`. Either is accepted.
    let lines = [amz_date.as_ref().map(|_| ""), date.as_ref().map(|(text, _)| &**text)];
    let strings = lines
        .into_iter()
        .flatten()
        .flat_map(|line| strings_to_sign(request, line));
    Ok(Signature {
        key_id: key_id.to_owned(),
        session_token: request.header(SECURITY_TOKEN).map(String::from),
        provided: provided.to_owned(),
        signed: Signed::V2(strings.collect()),
        auth_type: AuthType::Header,
    })
}

/// The strings of which a client may have signed one. `date` is that of the request, or the expiry of a URL.
fn strings_to_sign(request: &S3Head, date: &str) -> Vec<String> {
    let S3Head { head, query, .. } = request;
    let header = |name: &str| request.header(name).unwrap_or_default();
    let mut text = format!(
        "{}\n{}\n{}\n{date}\n",
        head.method,
        header("content-md5"),
        header("content-type")
    );
    let mut names: Vec<&str> = head.headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    for name in names.into_iter().filter(|name| name.starts_with("x-amz-")) {
        text.extend([name, ":", header(name).trim(), "\n"]);
    }
    if request.is_virtual_hosted {
        text.extend(["/", &request.bucket]);
    }
    text.push_str(head.uri.path());

    let mut signed: Vec<_> = query
        .iter()
        .filter(|(name, value)| lists(SIGNED_PARAMETERS, name, value))
        .collect();
    signed.sort_by_key(|(name, _)| *name);
    let mut resources = String::new();
    for (at, (name, value)) in signed.into_iter().enumerate() {
        resources.extend([
            if at == 0 { "?" } else { "&" },
            name,
            if value.is_empty() { "" } else { "=" },
            value,
        ]);
    }
    let mut strings = vec![format!("{text}{resources}")];
    if request.key.is_empty() {
        // Also accepts a bucket's path with a trailing slash, because boto3 signs it with the slash and sends it
        // without.
        strings.push(format!("{text}/{resources}"));
    }
    strings
}

/// Refuses sub-resources that SigV2 does not sign, because the holder of a URL could add one, and turn a `CreateBucket`
/// into a `PutPublicAccessBlock`. The parameters of listings are not signed either, but refusing them would protect
/// nothing: the holder could remove a `prefix` just as well.
fn refuse_unsigned_sub_resources(request: &S3Head) -> S3Result<()> {
    for (name, value) in request.query.iter() {
        if lists(SUB_RESOURCES, name, value) && !lists(SIGNED_PARAMETERS, name, value) {
            return Err(AccessDenied.because(format!(
                "A signature of version 2 does not cover the parameter {name}. Sign it with AWS4-HMAC-SHA256; \
                 in boto3, set signature_version to s3v4."
            )));
        }
    }
    Ok(())
}

pub(crate) fn of_form(form: &FormFields, endpoint: &S3Endpoint) -> S3Result<Signature> {
    if !endpoint.accepts_sigv2 {
        return Err(unsupported());
    }
    Ok(Signature {
        key_id: form.required("awsaccesskeyid")?.to_owned(),
        session_token: form.get(SECURITY_TOKEN).map(String::from),
        provided: form.required("signature")?.to_owned(),
        signed: Signed::V2(vec![form.required("policy")?.to_owned()]),
        auth_type: AuthType::Form,
    })
}

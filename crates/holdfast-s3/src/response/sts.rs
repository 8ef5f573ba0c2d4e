//! Answers of the Security Token Service. IAM's have the same form, in another namespace.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, CACHE_CONTROL, CONTENT_TYPE,
};
use http::{HeaderMap, StatusCode};

use super::S3Response;
use crate::encoding::headers;
use crate::encoding::xml::XmlWriter;
use crate::error::{ErrorCode, S3Error};
use crate::model::names;
use crate::sts::{StsAction, StsRequest};

const NAMESPACE: &str = " xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"";

/// The user id and ARN by which STS describes a client to itself.
pub struct CallerIdentity {
    pub user_id: String,
    pub arn: String,
}

pub struct IssuedKey {
    pub id: String,
    pub secret: String,
    pub token: String,
    pub until_s: u64,
}

pub fn caller_identity(who: &CallerIdentity, request_id: &str) -> S3Response {
    result("GetCallerIdentity", request_id, |xml| {
        xml.text("Arn", &who.arn);
        xml.text("UserId", &who.user_id);
        xml.text("Account", names::ACCOUNT);
    })
}

/// The answer to an STS action that has issued a temporary key. `web` has the issuer, audience and subject of a web
/// identity.
pub fn issued(
    request: &StsRequest,
    key: &IssuedKey,
    who: &CallerIdentity,
    web: Option<[&str; 3]>,
    request_id: &str,
) -> S3Response {
    result(request.action_name, request_id, |xml| {
        xml.element("Credentials", |xml| {
            xml.text("AccessKeyId", &key.id);
            xml.text("SecretAccessKey", &key.secret);
            xml.text("SessionToken", &key.token);
            xml.date("Expiration", key.until_s * 1000);
        });
        if request.action != StsAction::GetSessionToken {
            xml.element("AssumedRoleUser", |xml| {
                xml.text("Arn", &who.arn);
                xml.text("AssumedRoleId", &who.user_id);
            });
        }
        if let Some([issuer, audience, subject]) = web {
            xml.text("Provider", issuer);
            xml.text("Audience", audience);
            xml.text("SubjectFromWebIdentityToken", subject);
        }
    })
}

pub fn error(error: &S3Error, request_id: &str) -> S3Response {
    error_in(NAMESPACE, error, request_id)
}

pub(crate) fn error_in(namespace: &str, error: &S3Error, request_id: &str) -> S3Response {
    let code = match error.code {
        ErrorCode::InvalidAccessKeyId | ErrorCode::InvalidToken => ErrorCode::InvalidClientTokenId,
        code => code,
    };
    // STS answers an expired key with 403, whereas S3 uses 400.
    let status = match code {
        ErrorCode::ExpiredToken => StatusCode::FORBIDDEN,
        _ => code.status(),
    };
    let mut response = document_in(namespace, "ErrorResponse", |xml| {
        xml.element("Error", |xml| {
            xml.text(
                "Type",
                if code.status().is_server_error() {
                    "Receiver"
                } else {
                    "Sender"
                },
            );
            xml.text("Code", code.name());
            xml.text("Message", &error.message);
        });
        xml.text("RequestId", request_id);
    });
    *response.status_mut() = status;
    response
}

/// The answer to a CORS preflight for STS, which pages of any origin may call. That is safe because STS reads no
/// cookie: a page must bring a signature or a provider's token.
pub fn preflight(sent: &HeaderMap) -> S3Response {
    let mut response = S3Response::default();
    let answer = response.headers_mut();
    headers::set(answer, ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    headers::set(answer, ACCESS_CONTROL_ALLOW_METHODS, "GET, POST");
    headers::set(answer, ACCESS_CONTROL_MAX_AGE, "3600");
    if let Some(wanted) = headers::value(sent, ACCESS_CONTROL_REQUEST_HEADERS) {
        headers::set(answer, ACCESS_CONTROL_ALLOW_HEADERS, wanted);
    }
    response
}

fn result(action: &str, request_id: &str, content: impl FnOnce(&mut XmlWriter)) -> S3Response {
    document_in(NAMESPACE, &format!("{action}Response"), |xml| {
        xml.element(&format!("{action}Result"), content);
        xml.element("ResponseMetadata", |xml| xml.text("RequestId", request_id));
    })
}

pub(crate) fn document_in(namespace: &str, root: &str, content: impl FnOnce(&mut XmlWriter)) -> S3Response {
    let mut response = S3Response::new(XmlWriter::document_in(namespace, root, content));
    headers::set(response.headers_mut(), CONTENT_TYPE, "text/xml");
    headers::set(response.headers_mut(), CACHE_CONTROL, "no-store");
    headers::set(response.headers_mut(), ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    // Exposes `Date` to scripts, because SDKs correct their clock by it.
    headers::set(
        response.headers_mut(),
        ACCESS_CONTROL_EXPOSE_HEADERS,
        "date, x-amz-request-id",
    );
    response
}

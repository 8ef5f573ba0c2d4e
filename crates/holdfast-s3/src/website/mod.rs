//! A bucket as a static website: which object a path means, and where a visitor is redirected. It
//! follows "Configuring a webpage redirect" in the S3 user guide.
//!
//! **Invariant**: a visitor's path never decides the host of a redirect.

mod hosts;

use http::header::{ALLOW, CONTENT_TYPE, LOCATION};
use http::request::Parts;
use http::{Method, Response, StatusCode};
use quick_xml::escape::escape;

use crate::configuration::website;
use crate::encoding::{headers, url};
use crate::error::ErrorCode::MethodNotAllowed;
use crate::error::{REASON_HEADER, S3Error, S3Result};
use crate::model::object_headers::{self, WEBSITE_REDIRECT};
use crate::request::{S3Endpoint, host};
use crate::response::{self, S3Response};
pub use hosts::WebsiteHosts;

/// A visitor's request for a page of a website. Websites ignore its signature, and its query selects nothing.
pub struct PageRequest<'a> {
    head: &'a Parts,
    scheme: &'static str,
    /// The requested path, decoded and without its first slash.
    path: String,
}

impl<'a> PageRequest<'a> {
    pub fn parse(head: &'a Parts, endpoint: &S3Endpoint) -> S3Result<Self> {
        endpoint.check_size(head)?;
        if !matches!(head.method, Method::GET | Method::HEAD) {
            let message = "A website answers only GET and HEAD. Send other requests to the S3 endpoint.";
            return Err(MethodNotAllowed.because(message).with("Method", &head.method));
        }
        let path = url::decode(head.uri.path().strip_prefix('/').unwrap_or_default())?.into_owned();
        Ok(Self {
            head,
            scheme: endpoint.scheme(head),
            path,
        })
    }

    fn is_folder(&self) -> bool {
        self.path.is_empty() || self.path.ends_with('/')
    }

    /// The redirect that adds the missing trailing slash to the path of a folder.
    pub fn redirect_to_folder(&self) -> S3Response {
        // Encodes the slashes of a path that begins with another slash, because browsers read `//a/` as the host `a`.
        let encode = if self.path.starts_with('/') {
            url::encode_component
        } else {
            url::encode_key
        };
        redirect(StatusCode::FOUND, &self.with_query(format!("/{}/", encode(&self.path))))
    }

    fn with_query(&self, path: String) -> String {
        match self.head.uri.query() {
            Some(query) if !path.contains('?') => format!("{path}?{query}"),
            _ => path,
        }
    }
}

impl website::Website {
    pub fn key_of(&self, request: &PageRequest<'_>) -> String {
        request.path.clone() + if request.is_folder() { &self.index } else { "" }
    }

    /// The key of the index document that would exist if the visitor meant a folder, and left out its trailing slash.
    pub fn folder_index(&self, request: &PageRequest<'_>) -> Option<String> {
        (!request.is_folder()).then(|| format!("{}/{}", request.path, self.index))
    }

    pub fn error_key(&self) -> Option<&str> {
        self.error_key.as_deref()
    }

    /// The redirect of the first routing rule that applies. `error` is `None` before the object is read, and the status
    /// after the read has failed.
    pub fn route(&self, request: &PageRequest<'_>, error: Option<StatusCode>) -> Option<S3Response> {
        let mut rules = self.rules.iter().filter(|rule| rule.error == error);
        let (rule, rest) = rules.find_map(|rule| Some((rule, request.path.strip_prefix(rule.prefix.as_str())?)))?;
        let path = match (&rule.new_key, &rule.new_prefix) {
            (Some(key), _) => key.clone(),
            (None, Some(prefix)) => request.with_query(format!("{prefix}{}", url::encode_key(rest))),
            (None, None) => {
                request.with_query(request.head.uri.path().strip_prefix('/').unwrap_or_default().to_owned())
            }
        };
        let scheme = rule.protocol.as_deref().unwrap_or(request.scheme);
        let host = rule.host.as_deref().map_or_else(|| host(request.head), Into::into);
        let status = rule.status.unwrap_or(StatusCode::MOVED_PERMANENTLY);
        Some(redirect(status, &format!("{scheme}://{host}/{path}")))
    }
}

/// The redirect that the stored headers of an object ask for.
pub fn object_redirect(stored: &[(String, String)]) -> Option<S3Response> {
    object_headers::get(stored, WEBSITE_REDIRECT).map(|location| redirect(StatusCode::MOVED_PERMANENTLY, location))
}

fn redirect(status: StatusCode, location: &str) -> S3Response {
    let mut response = response::empty(status);
    headers::set(response.headers_mut(), LOCATION, url::encode_location(location));
    response
}

/// Turns a page into the answer for an error, by setting the error's status and the `x-amz-error-*` headers.
pub fn mark_as_error<B>(page: &mut Response<B>, error: &S3Error) {
    *page.status_mut() = error.code.status();
    headers::set(page.headers_mut(), "x-amz-error-code", error.code.name());
    if error.message.is_ascii() {
        headers::set(page.headers_mut(), "x-amz-error-message", &error.message);
    }
}

/// The page for an error for which the website has no page of its own.
pub fn error_page(error: &S3Error, request_id: &str) -> S3Response {
    let facts = [("Code", error.code.name()), ("Message", error.message.as_str())].into_iter();
    let details = error.details.iter().filter(|(name, _)| *name != REASON_HEADER);
    let facts = facts.chain(details.map(|(name, value)| (*name, value.as_str())));
    let items: Vec<_> = facts
        .map(|(name, value)| format!("<li>{name}: {}</li>", escape(value)))
        .collect();
    let (status, items) = (error.code.status(), items.join("\n"));
    let page = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head><title>{status}</title></head>\n<body>\n<h1>{status}</h1>\n\
         <ul>\n{items}\n<li>RequestId: {request_id}</li>\n</ul>\n</body>\n</html>\n"
    );
    let mut response: S3Response = response::error(error, "", request_id).map(|_| page.into());
    mark_as_error(&mut response, error);
    headers::set(response.headers_mut(), CONTENT_TYPE, "text/html; charset=utf-8");
    if error.code == MethodNotAllowed {
        headers::set(response.headers_mut(), ALLOW, "GET, HEAD, OPTIONS");
    }
    response
}

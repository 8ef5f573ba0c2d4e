//! The CORS rules of a bucket: which pages of other origins a browser lets read its answers. The
//! rules allow nothing that policies refuse.
//!
//! **Invariant**: a preflight is refused in the same words whether or not the bucket exists.

use std::sync::Arc;

use http::header::{self, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method};

use crate::configuration::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::headers;
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::{AccessForbidden, BadRequest, InvalidRequest, NoSuchCORSConfiguration};
use crate::error::S3Result;

pub const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];
/// The CORS list of exposed headers that lets scripts read every header, as MinIO does. It names `ETag`, because
/// multipart uploads need it even in browsers that do not know the wildcard.
pub const ALL_EXPOSED: [&str; 2] = ["ETag", "*"];
/// The headers exposed to a page that sends credentials. They are listed by name, because the wildcard exposes nothing
/// to such a page.
const EXPOSED_WITH_CREDENTIALS: &str =
    "ETag, Date, Accept-Ranges, Content-Range, Content-Encoding, Content-Disposition, Retry-After, x-amz-version-id, *";
const RULES_MAX: usize = 100;
const ID_CHARACTERS_MAX: usize = 255;
/// The limits on the number and length of the default CORS origins, which must fit into one setting of the registry.
const DEFAULT_ORIGINS_MAX: usize = 100;
const DEFAULT_ORIGIN_BYTES_MAX: usize = 255;
/// The most headers that a preflight may ask for. It bounds the work, because each is compared with each allowed
/// header.
const REQUESTED_HEADERS_MAX: usize = 100;

pub const CORS: &ConfigurationKind = &ConfigurationKind {
    name: "cors",
    property: BucketProperty::Cors,
    get_action: "GetBucketCORS",
    put_action: "PutBucketCORS",
    delete_action: "PutBucketCORS",
    title: "CORS configuration",
    missing: Some(NoSuchCORSConfiguration),
    root: "CORSConfiguration",
    json: JsonForm {
        flat_lists: &[
            ("CORSRules", "CORSRule"),
            ("AllowedOrigins", "AllowedOrigin"),
            ("AllowedMethods", "AllowedMethod"),
            ("AllowedHeaders", "AllowedHeader"),
            ("ExposeHeaders", "ExposeHeader"),
        ],
        literals: &["MaxAgeSeconds"],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |root| Ok(Arc::new(CorsRules::parse(root)?)),
};

#[derive(Default)]
pub struct CorsRules(Vec<CorsRule>);

impl BucketConfiguration for CorsRules {
    const KIND: &'static ConfigurationKind = CORS;
}

struct CorsRule {
    origins: Vec<String>,
    methods: Vec<String>,
    /// The request headers that the rule allows, in lower case.
    headers: Vec<String>,
    exposed: Vec<String>,
    age_s_max: Option<u64>,
    allows_credentials: bool,
}

/// Whether the answer to a request depends on CORS rules.
pub fn applies_to(head: &Parts) -> bool {
    head.method == Method::OPTIONS || head.headers.contains_key(ORIGIN)
}

/// Extends the CORS headers of an allowed request to pages that send credentials, as MinIO does. Browsers accept no
/// wildcard for such requests (Fetch, "CORS protocol and credentials"). S3 itself reads no cookie, and shows none in an
/// error.
pub fn allow_credentials(allowed: &mut HeaderMap, head: &Parts) {
    let origin = headers::value(&head.headers, ORIGIN).unwrap_or_default();
    headers::set(allowed, header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers::set(allowed, header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
    headers::set(allowed, header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED_WITH_CREDENTIALS);
}

impl CorsRules {
    /// Creates CORS rules that allow `origins` every method and header, as MinIO does. They allow no credentials,
    /// because a proxy in front may admit clients by their cookies; see [`allow_credentials`].
    #[must_use]
    pub fn for_origins(origins: &[String]) -> Self {
        Self(vec![CorsRule {
            origins: origins.to_vec(),
            methods: METHODS.map(String::from).into(),
            headers: vec!["*".to_owned()],
            exposed: ALL_EXPOSED.map(String::from).into(),
            age_s_max: None,
            allows_credentials: false,
        }])
    }

    fn parse(mut root: Element) -> S3Result<Self> {
        let rules = root.take_all("CORSRule");
        root.finish()?;
        if !(1..=RULES_MAX).contains(&rules.len()) {
            return Err(malformed(format!("it must have 1 to {RULES_MAX} CORS rules")));
        }
        rules
            .into_iter()
            .map(CorsRule::parse)
            .collect::<S3Result<_>>()
            .map(Self)
    }

    /// The headers that the first matching CORS rule adds to the answer. A preflight is answered with the error, if
    /// there is one. Any other request then continues without the headers.
    pub fn response_headers(&self, head: &Parts) -> S3Result<HeaderMap> {
        let sent = |name: HeaderName| headers::value(&head.headers, name).filter(|value| !value.is_empty());
        let origin = sent(ORIGIN)
            .ok_or_else(|| BadRequest.because("Insufficient information. Origin request header needed."))?;
        // Honours the preflight headers in any request, not only in OPTIONS, as AWS does.
        let method = sent(header::ACCESS_CONTROL_REQUEST_METHOD);
        let method = method.as_deref().unwrap_or(head.method.as_str());
        if !METHODS.contains(&method) {
            return Err(
                BadRequest.because("Invalid Access-Control-Request-Method: send GET, HEAD, PUT, POST or DELETE.")
            );
        }
        let names = sent(header::ACCESS_CONTROL_REQUEST_HEADERS)
            .unwrap_or_default()
            .to_ascii_lowercase();
        let names: Vec<&str> = names
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .collect();
        if names.len() > REQUESTED_HEADERS_MAX || !names.iter().all(|name| is_header_name(name)) {
            return Err(BadRequest.because(format!(
                "Access-Control-Request-Headers must list at most {REQUESTED_HEADERS_MAX} names of headers."
            )));
        }
        self.0
            .iter()
            .find_map(|rule| rule.allow(&origin, method, &names))
            .ok_or_else(|| {
                let message = "CORSResponse: This CORS request is not allowed. The bucket needs a CORS rule with \
                this origin, this method and all requested headers.";
                AccessForbidden.because(message).with("Method", method)
            })
    }
}

impl CorsRule {
    fn parse(mut element: Element) -> S3Result<Self> {
        let seconds = |text: String| {
            let number = headers::number(text.trim()).filter(|number| i32::try_from(*number).is_ok());
            number.ok_or_else(|| malformed("MaxAgeSeconds must be a number from 0 to 2147483647"))
        };
        let mut rule = Self {
            origins: take_words(&mut element, "AllowedOrigin")?,
            methods: take_words(&mut element, "AllowedMethod")?,
            headers: take_words(&mut element, "AllowedHeader")?,
            exposed: take_words(&mut element, "ExposeHeader")?,
            age_s_max: element.take_text("MaxAgeSeconds")?.map(seconds).transpose()?,
            allows_credentials: true,
        };
        if element
            .take_text("ID")?
            .is_some_and(|id| id.chars().count() > ID_CHARACTERS_MAX)
        {
            return Err(malformed(format!("an ID may have {ID_CHARACTERS_MAX} characters")));
        }
        element.finish()?;
        if rule.origins.is_empty() || rule.methods.is_empty() {
            return Err(malformed("each rule needs an allowed origin and an allowed method"));
        }
        if let Some(method) = rule.methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
            return Err(InvalidRequest.because(format!(
                "Found unsupported HTTP method in CORS config. Unsupported method is {method:.100}"
            )));
        }
        if let Some(name) = rule
            .headers
            .iter()
            .chain(&rule.exposed)
            .find(|name| !is_header_name(name))
        {
            return Err(InvalidRequest.because(format!("\"{name:.100}\" is not the name of one header.")));
        }
        rule.headers.iter_mut().for_each(|name| name.make_ascii_lowercase());
        Ok(rule)
    }

    fn allow(&self, origin: &str, method: &str, names: &[&str]) -> Option<HeaderMap> {
        let is_for_all = find_pattern(&self.origins, origin)? == "*";
        if !self.methods.iter().any(|allowed| allowed == method)
            || names.iter().any(|name| find_pattern(&self.headers, name).is_none())
        {
            return None;
        }
        let origin = if is_for_all { "*" } else { origin };
        let credentials = if self.allows_credentials && !is_for_all {
            "true"
        } else {
            ""
        };
        let age_s_max = self.age_s_max.map(|seconds| seconds.to_string());
        let vary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
        let lines = [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, credentials.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_METHODS, self.methods.join(", ")),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, names.join(", ")),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, self.exposed.join(", ")),
            (header::ACCESS_CONTROL_MAX_AGE, age_s_max.unwrap_or_default()),
            (header::VARY, vary.to_owned()),
        ];
        let mut out = HeaderMap::new();
        for (name, value) in lines.into_iter().filter(|(_, value)| !value.is_empty()) {
            headers::set(&mut out, name, value);
        }
        Some(out)
    }
}

/// Normalises an origin, or a pattern for one, to the form that browsers send (RFC 6454 §6.2). Returns `None` if no
/// origin can match it.
pub fn normalized_origin(text: &str) -> Option<String> {
    let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
    let (scheme, host) = match text.split_once("://") {
        Some(both) => both,
        // Accepts two kinds of origin without a scheme: a pattern whose wildcard stands for the scheme, and `null`,
        // which sandboxed pages send.
        None if text.starts_with('*') || text.starts_with("http*") || text == "null" => ("", text.as_str()),
        None => return None,
    };
    let default_port = match scheme {
        "https" => ":443",
        "http" => ":80",
        _ => "",
    };
    (host.is_ascii() && !host.contains(['/', '?', '#', ' ', ',']))
        .then(|| text.strip_suffix(default_port).unwrap_or(&text).to_owned())
}

/// Validates and normalises the default origins, which apply to buckets without CORS rules.
pub fn default_origins(texts: &[String]) -> S3Result<Vec<String>> {
    if texts.len() > DEFAULT_ORIGINS_MAX {
        let message = format!("There may be {DEFAULT_ORIGINS_MAX} default origins. Join some by a wildcard.");
        return Err(InvalidRequest.because(message));
    }
    let is_valid = |origin: &String| {
        (1..=DEFAULT_ORIGIN_BYTES_MAX).contains(&origin.len())
            && origin.matches('*').count() <= 1
            && origin.chars().all(|c| c.is_ascii_graphic() && c != '"' && c != '\\')
    };
    let checked = |text: &String| {
        normalized_origin(text).filter(is_valid).ok_or_else(|| {
            InvalidRequest.because(format!(
                "No browser sends the origin {text:.100}. Write a protocol and a host with at most one *, such as \
                 https://app.example.org."
            ))
        })
    };
    texts.iter().map(checked).collect()
}

fn origins(root: &mut Element) -> impl Iterator<Item = &mut String> {
    let fields = root.children.iter_mut().flat_map(|rule| &mut rule.children);
    fields
        .filter(|field| field.name == "AllowedOrigin")
        .map(|field| &mut field.text)
}

pub(crate) fn normalize_origins(root: &mut Element) {
    for origin in origins(root) {
        if let Some(normalized) = normalized_origin(origin) {
            *origin = normalized;
        }
    }
}

/// Returns a warning for each allowed origin that no browser's request can match.
pub(crate) fn unmatchable_origins(root: &mut Element) -> Vec<String> {
    let warning = |origin: &mut String| {
        let advice = match normalized_origin(origin) {
            Some(normalized) if normalized == origin.trim() => return None,
            Some(normalized) => format!("{normalized:.100}"),
            None => "a protocol and a host without a path, such as https://app.example.org".to_owned(),
        };
        Some(format!("No browser sends the origin {origin:.100}. Write {advice}."))
    };
    origins(root).filter_map(warning).collect()
}

fn take_words(rule: &mut Element, name: &str) -> S3Result<Vec<String>> {
    let word_of = |element: Element| {
        let word = element.text.trim().to_owned();
        element.finish()?;
        if word.matches('*').count() > 1 {
            return Err(InvalidRequest.because(format!("{name} \"{word:.100}\" can not have more than one wildcard.")));
        }
        Ok(word)
    };
    rule.take_all(name).into_iter().map(word_of).collect()
}

fn find_pattern<'a>(patterns: &'a [String], text: &str) -> Option<&'a str> {
    patterns
        .iter()
        .map(String::as_str)
        .find(|pattern| match pattern.split_once('*') {
            Some((start, end)) => text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => *pattern == text,
        })
}

fn is_header_name(name: &str) -> bool {
    HeaderName::try_from(name).is_ok()
}

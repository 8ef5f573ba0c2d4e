//! Serves objects that the console's pages embed: images, audio, video and documents. Such elements
//! cannot send the console's header, so they have a path of their own.
//!
//! The path leads to the same read as `/v1/buckets/{bucket}/objects/{key}`. Anybody may have stored the
//! object, so the response is made harmless. It may load and run nothing, `sandbox` gives it no origin, and
//! the browser must not guess its type. An object whose type is not safe to display becomes a download. The
//! stored content type selects a type from a list and is never sent itself, because a browser might parse
//! it differently.

use http::header::{self, HeaderMap, HeaderValue};
use http::uri::{PathAndQuery, Uri};

/// Path prefix of embedded objects.
pub(crate) const PATH: &str = "/console/preview/";

/// Path prefix of the console's zip downloads, which exists because a link cannot send the console's header.
const ZIP_PATH: &str = "/console/zip/";

/// Whether the browser displays the object in the page or downloads it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Preview {
    Shown,
    Download,
}

/// Translates the URI of a preview into that of the equivalent REST read.
pub(crate) fn read(uri: &Uri) -> Option<(Uri, Preview)> {
    if let Some(bucket) = uri.path().strip_prefix(ZIP_PATH) {
        let fields = uri.query().unwrap_or_default().split('&');
        let query: Vec<_> = fields.filter(|field| !field.starts_with("token=")).collect();
        let path = format!("/v1/buckets/{bucket}/zip?{}", query.join("&"));
        return Some((
            with_path(uri, path).filter(|_| !bucket.contains('/'))?,
            Preview::Download,
        ));
    }
    let target = uri.path().strip_prefix(PATH)?;
    let (bucket, key) = target.split_once('/')?;
    let (mut selectors, mut how) = (Vec::new(), Preview::Shown);
    for field in uri.query().unwrap_or_default().split('&') {
        match field.split_once('=') {
            Some(("sibling" | "version_id", _)) => selectors.push(field),
            _ if field == "download" => how = Preview::Download,
            _ => {}
        }
    }
    let mut path = format!("/v1/buckets/{bucket}/objects/{key}");
    if !selectors.is_empty() {
        path.push('?');
        path.push_str(&selectors.join("&"));
    }
    Some((with_path(uri, path)?, how))
}

fn with_path(uri: &Uri, path: String) -> Option<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(path).ok()?);
    Uri::from_parts(parts).ok()
}

/// Content types that the console displays. They contain no code, or `sandbox` keeps it from running.
const SHOWN: [&str; 22] = [
    "image/png",
    "image/jpeg",
    "image/gif",
    "image/webp",
    "image/avif",
    "image/bmp",
    "image/svg+xml",
    "image/x-icon",
    "image/vnd.microsoft.icon",
    "audio/mpeg",
    "audio/ogg",
    "audio/wav",
    "audio/x-wav",
    "audio/mp4",
    "audio/flac",
    "audio/webm",
    "video/mp4",
    "video/webm",
    "video/ogg",
    "video/quicktime",
    TEXT,
    PDF,
];

const TEXT: &str = "text/plain";

/// Browsers display PDF in a viewer of their own, and some do not start it under `sandbox`. Code in
/// the document cannot reach our pages, but it can open a dialog. So the console starts the viewer
/// only when the user asks for it.
const PDF: &str = "application/pdf";

/// Replaces a response's headers so that the browser runs no code from the body.
pub(crate) fn make_harmless(headers: &mut HeaderMap, how: Preview) {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.unwrap_or_default().split(';').next().unwrap_or_default();
    let kind = kind.trim().to_ascii_lowercase();
    let shown = SHOWN.iter().find(|known| **known == kind).copied();
    let policy = if shown == Some(PDF) {
        "default-src 'none'; style-src 'unsafe-inline'; object-src 'self'; form-action 'none'; base-uri 'none'; \
         frame-ancestors 'self'"
    } else {
        "sandbox; default-src 'none'; img-src data:; media-src 'self'; style-src 'unsafe-inline'; frame-ancestors 'self'"
    };
    let disposition = match (how, shown) {
        (Preview::Shown, Some(_)) => "inline",
        _ => "attachment",
    };
    let content_type = match shown {
        None => "application/octet-stream",
        Some(TEXT) => "text/plain; charset=utf-8",
        Some(kind) => kind,
    };
    for (name, value) in [
        ("content-type", content_type),
        ("content-security-policy", policy),
        ("content-disposition", disposition),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "private, no-cache"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use http::header::{HeaderMap, HeaderValue};

    use super::{Preview, make_harmless, read};

    #[test]
    fn a_preview_is_a_read_of_the_same_key() {
        let uri = |text: &str| text.parse().unwrap();
        let (to, how) = read(&uri("/console/preview/photos/a%20b/c.png?sibling=1-2-3")).unwrap();
        assert_eq!(to, "/v1/buckets/photos/objects/a%20b/c.png?sibling=1-2-3");
        assert_eq!(how, Preview::Shown);
        let (to, how) = read(&uri("http://x/console/preview/photos/c?download")).unwrap();
        assert_eq!((to.path(), how), ("/v1/buckets/photos/objects/c", Preview::Download));
        assert_eq!(to.query(), None);
        let (to, _) = read(&uri("/console/preview/photos/c?token=t&version_id=null&download")).unwrap();
        assert_eq!(to, "/v1/buckets/photos/objects/c?version_id=null");
        let (to, _) = read(&uri("/console/zip/photos?token=t&select=a")).unwrap();
        assert_eq!(to, "/v1/buckets/photos/zip?select=a");
        for other in [
            "/console/zip/photos/objects/a",
            "/console/preview/photos",
            "/v1/buckets/a/objects/b",
            "/console/preview/",
        ] {
            assert!(read(&uri(other)).is_none(), "{other}");
        }
    }

    /// Content type, disposition and policy of a response for an object stored with this type.
    fn after(kind: &'static str, how: Preview) -> (String, String, String) {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static(kind));
        headers.insert(
            "content-disposition",
            HeaderValue::from_static("inline; filename=x.html"),
        );
        make_harmless(&mut headers, how);
        let text = |name: &str| headers[name].to_str().unwrap().to_owned();
        assert_eq!(text("x-content-type-options"), "nosniff");
        (
            text("content-type"),
            text("content-disposition"),
            text("content-security-policy"),
        )
    }

    /// If a header has several types, a browser uses the last. So an object stored as
    /// `application/pdf;x,text/html` would run as a page if we sent its type unchanged.
    #[test]
    fn previews_have_the_content_type_that_was_checked() {
        let kind = |stored| after(stored, Preview::Shown).0;
        assert_eq!(kind("application/pdf;x,text/html"), "application/pdf");
        assert_eq!(kind("Image/PNG; a=b, text/html"), "image/png");
        assert_eq!(kind("text/plain; charset=utf-7"), "text/plain; charset=utf-8");
        assert_eq!(kind("text/html, application/pdf"), "application/octet-stream");
    }

    #[test]
    fn active_content_is_downloaded_and_not_shown() {
        for kind in [
            "text/html",
            "application/xhtml+xml",
            "text/xml",
            "application/javascript",
            "",
            "x",
        ] {
            let (kind, disposition, policy) = after(kind, Preview::Shown);
            assert_eq!(
                (kind.as_str(), disposition.as_str()),
                ("application/octet-stream", "attachment")
            );
            assert!(policy.starts_with("sandbox;"), "{policy}");
        }
        let (kind, disposition, policy) = after("image/svg+xml; charset=utf-8", Preview::Shown);
        assert_eq!((kind.as_str(), disposition.as_str()), ("image/svg+xml", "inline"));
        assert!(policy.starts_with("sandbox;"), "{policy}");
        assert_eq!(after("image/png", Preview::Download).1, "attachment");
        let (_, _, policy) = after("application/pdf", Preview::Shown);
        assert!(
            policy.contains("default-src 'none'")
                && policy.contains("form-action 'none'")
                && !policy.contains("sandbox"),
            "{policy}"
        );
    }
}

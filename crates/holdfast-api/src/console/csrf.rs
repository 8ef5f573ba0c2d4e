//! Protects requests that carry the console's session cookie against cross-site request forgery.
//!
//! A browser sends cookies with every request, whichever page makes it, and treats all ports of a
//! host as one site. So the cookie alone proves nothing. The console's scripts add a header, which
//! another page cannot do without permission (Fetch, §3.2), and the headers `Origin` and
//! `Sec-Fetch-Site` must agree.

use http::header::{COOKIE, HOST, ORIGIN};
use http::request::Parts;

use super::session::{Session, Sessions};

/// The header that the console's scripts add to each request.
pub(crate) const HEADER: &str = "holdfast-console";

pub(crate) const COOKIE_NAME: &str = "holdfast_session";

/// What the session cookie of a request is worth.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SessionCookie {
    /// The request has no session cookie.
    Missing,
    /// The session has expired, was signed out, or is forged.
    Expired,
    /// Another page sent the request, or the console's header is missing.
    CrossOrigin,
    /// The session is valid.
    Valid(Session),
}

/// Checks a request of the console's scripts: its cookie, header and origin.
pub(crate) fn check_script(sessions: &Sessions, request: &Parts, now_ms: u64) -> SessionCookie {
    check(sessions, request, now_ms, request.headers.contains_key(HEADER))
}

/// Checks a request of an element in a console page, such as an image. An element cannot add the
/// header, so such a request may only read.
pub(crate) fn check_element(sessions: &Sessions, request: &Parts, now_ms: u64) -> SessionCookie {
    check(sessions, request, now_ms, request.method.is_safe())
}

fn check(sessions: &Sessions, request: &Parts, now_ms: u64, is_meant: bool) -> SessionCookie {
    let Some(cookie) = cookie(request, COOKIE_NAME) else {
        return SessionCookie::Missing;
    };
    if !is_meant || !is_same_origin(request) {
        return SessionCookie::CrossOrigin;
    }
    match sessions.open(cookie, now_ms) {
        Some(session) => SessionCookie::Valid(session),
        None => SessionCookie::Expired,
    }
}

/// Whether the browser's headers say that the request comes from our own pages. Old browsers do not
/// send them.
pub(crate) fn is_same_origin(request: &Parts) -> bool {
    let text = |name: &str| request.headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let site_agrees = text("sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"));
    let host = text(HOST.as_str()).or_else(|| request.uri.authority().map(http::uri::Authority::as_str));
    let origin_agrees = text(ORIGIN.as_str()).is_none_or(|origin| {
        let authority = origin.split_once("://").map(|(_, authority)| authority);
        authority.is_some() && authority == host
    });
    site_agrees && origin_agrees
}

pub(super) fn cookie<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    let lines = request.headers.get_all(COOKIE).iter();
    let pairs = lines
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(';'));
    let mut named = pairs.filter_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='));
    named.next()
}

#[cfg(test)]
mod tests {
    use http::Request;
    use http::request::Parts;

    use super::super::session::Sessions;
    use super::{SessionCookie, check_element, check_script};

    const NOW_MS: u64 = 1_767_323_045_678;

    fn request(method: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder()
            .method(method)
            .uri("/v1/buckets")
            .header("host", "a:9001");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn sessions_are_valid_only_for_requests_of_the_console() {
        let sessions = Sessions::new(None);
        let session = sessions.begin("AK".to_owned(), NOW_MS);
        let cookie = format!("other=1; holdfast_session={}", sessions.seal(&session));
        let cookie = ("cookie", cookie.as_str());
        let own = ("holdfast-console", "1");
        let script =
            |method: &str, headers: &[(&str, &str)]| check_script(&sessions, &request(method, headers), NOW_MS);
        let stands = SessionCookie::Valid(session.clone());
        assert_eq!(script("PUT", &[cookie, own]), stands);
        assert_eq!(script("PUT", &[cookie, own, ("origin", "http://a:9001")]), stands);
        assert_eq!(script("PUT", &[own]), SessionCookie::Missing);
        assert_eq!(script("PUT", &[cookie]), SessionCookie::CrossOrigin);
        assert_eq!(script("GET", &[cookie]), SessionCookie::CrossOrigin);
        for header in [
            ("origin", "http://a:8080"),
            ("origin", "https://evil.example"),
            ("origin", "null"),
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-site", "cross-site"),
        ] {
            assert_eq!(
                script("PUT", &[cookie, own, header]),
                SessionCookie::CrossOrigin,
                "{header:?}"
            );
        }
        let element =
            |method: &str, headers: &[(&str, &str)]| check_element(&sessions, &request(method, headers), NOW_MS);
        assert_eq!(element("GET", &[cookie, ("sec-fetch-site", "same-origin")]), stands);
        assert_eq!(
            element("GET", &[cookie, ("sec-fetch-site", "same-site")]),
            SessionCookie::CrossOrigin
        );
        assert_eq!(element("PUT", &[cookie]), SessionCookie::CrossOrigin);
        assert_eq!(
            script("GET", &[("cookie", "holdfast_session=00"), own]),
            SessionCookie::Expired
        );
    }
}

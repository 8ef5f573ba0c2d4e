//! Protects the console's session against other pages in the same browser, such as stored web pages.
//!
//! Cookies are not isolated by port or by sibling host (RFC 6265 §8.5, §8.6): such a page can make the
//! browser send ours, may learn them, and can set its own under our names. So a cookie proves nothing.
//! The console keeps a random *origin secret* in `localStorage`, which is isolated by origin, and sends
//! it in a header. A session is bound to the secret with which it began. `Origin` and `Sec-Fetch-Site`
//! must agree, too.
//!
//! A program sends a short value such as `1`, and gets an unbound session. The console never accepts
//! one, because it always shows its secret or a preview token.
//!
//! **Weak**: another page can still evict the cookie or flood the cookie jar, which signs the user out.

use http::header::{COOKIE, HOST, ORIGIN};
use http::request::Parts;

use super::session::{Session, SessionProof, Sessions};

/// The header that the console's scripts add to each request.
pub(crate) const HEADER: &str = "holdfast-console";
/// The minimum length of an origin secret. A shorter value of [`HEADER`] comes from a program.
pub(super) const SECRET_BYTES_MIN: usize = 32;
/// Limits the cookies that we verify, because each costs a MAC. Browsers keep fewer for one site.
const COOKIES_TRIED_MAX: usize = 256;
const COOKIE_NAME: &str = "holdfast_session";

/// The result of checking the session cookie of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SessionCookie {
    /// The request has no session cookie.
    Missing,
    /// The session has expired, was signed out, or is forged.
    Expired,
    /// Another page sent the request, or the console's header is missing.
    CrossOrigin,
    Valid(Session),
}

/// Checks a request of the console's scripts: its cookie, header and origin.
pub(crate) fn check_script(sessions: &Sessions, request: &Parts, now_ms: u64) -> SessionCookie {
    let is_meant = request.headers.contains_key(HEADER);
    check(sessions, request, script_proof(request), now_ms, is_meant)
}

/// Checks a request of an element in a console page, such as an image. An element cannot add the
/// header, so it has the session's preview token in its URL, and may only read.
pub(crate) fn check_element(sessions: &Sessions, request: &Parts, now_ms: u64) -> SessionCookie {
    let mut fields = request.uri.query().unwrap_or_default().split('&');
    let proof = match fields.find_map(|field| field.strip_prefix("token=")) {
        None => SessionProof::Absent,
        Some(token) => match blake3::Hash::from_hex(token) {
            Ok(token) => SessionProof::PreviewToken(token),
            Err(_) => return SessionCookie::Expired,
        },
    };
    check(sessions, request, proof, now_ms, request.method.is_safe())
}

fn check(sessions: &Sessions, request: &Parts, proof: SessionProof<'_>, now_ms: u64, is_meant: bool) -> SessionCookie {
    let mut candidates = cookies(request, COOKIE_NAME).peekable();
    if candidates.peek().is_none() {
        return SessionCookie::Missing;
    }
    if !is_meant || !is_same_origin(request) {
        return SessionCookie::CrossOrigin;
    }
    let session = candidates.find_map(|cookie| sessions.open(cookie, proof, now_ms));
    session.map_or(SessionCookie::Expired, SessionCookie::Valid)
}

pub(super) fn origin_secret(request: &Parts) -> Option<&[u8]> {
    let value = request.headers.get(HEADER)?.as_bytes();
    (value.len() >= SECRET_BYTES_MIN).then_some(value)
}

pub(super) fn script_proof(request: &Parts) -> SessionProof<'_> {
    origin_secret(request).map_or(SessionProof::Absent, SessionProof::OriginSecret)
}

/// Derives a cookie name for each origin, so that two nodes' consoles on one host do not sign each other out.
pub(super) fn session_cookie_name(request: &Parts) -> String {
    match origin_secret(request) {
        Some(secret) => format!("{COOKIE_NAME}_{}", &blake3::hash(secret).to_hex()[..8]),
        None => COOKIE_NAME.to_owned(),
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

/// Returns the values of all cookies whose names begin with `name`, because another page may have set the
/// first. A cookie with invalid text must not hide the others.
pub(super) fn cookies<'a>(request: &'a Parts, name: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = request.headers.get_all(COOKIE).iter();
    lines
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(move |pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.split_once('='))
        .map(|(_, value)| value)
        .take(COOKIES_TRIED_MAX)
}

#[cfg(test)]
mod tests {
    use http::Request;
    use http::request::Parts;

    use super::super::session::{SessionProof, Sessions};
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
        let session = sessions.begin("AK", "AK".to_owned(), SessionProof::Absent, NOW_MS);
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

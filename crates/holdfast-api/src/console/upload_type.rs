//! Guesses the type of an upload for which the browser has none, because its table depends on the operating system.

use std::borrow::Cow;
use std::path::Path;

use holdfast_client::transfer::guess_type;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue};

use super::csrf::{HEADER, SECRET_BYTES_MIN};

/// The headers of an upload, with a `Content-Type` if the console has sent none. A program's headers stay as they are.
pub(crate) fn with_guessed_type<'a>(headers: &'a HeaderMap, key: &str) -> Cow<'a, HeaderMap> {
    let is_from_console = headers
        .get(HEADER)
        .is_some_and(|secret| secret.len() >= SECRET_BYTES_MIN);
    let mut headers = Cow::Borrowed(headers);
    if is_from_console && !headers.contains_key(CONTENT_TYPE) {
        let guess = guess_type(Path::new(key)).and_then(|guess| HeaderValue::from_str(guess).ok());
        let guess = guess.unwrap_or(HeaderValue::from_static("application/octet-stream"));
        headers.to_mut().insert(CONTENT_TYPE, guess);
    }
    headers
}
